//! Reads the rows that a bulk statement matches, each with its key, its expiries and its siblings.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use driver::{Answer, ExecuteError, Request, Row, Session};
use futures::stream::{self, Stream, StreamExt as _, TryStreamExt as _};
use sql::{
    At, Comparison, Literal, Name, Relation, Select, Selection, Selector, Statement, Subject, Test,
};
use types::Value;

use super::RETRIES;
use super::expiries::ExpiryColumns;
use crate::common::progress::Progress;
use crate::common::screen::warn;
use crate::common::table::{Column, Role, Scope, Table};
use crate::copy::expiry::{Expiries, Expiry};
use crate::copy::scan::Scan;

/// How many different warnings of the nodes one statement prints.
const WARNINGS_MAX: usize = 8;

/// A SELECT that also returns the key, the expiries and the number of versions of each row.
pub(super) struct Query<'a> {
    session: &'a Session,
    /// The statements, which return disjoint rows and run concurrently.
    pub(super) parts: Vec<Select>,
    /// The number of selected values, after which the key begins.
    width: usize,
    /// The selections that read nothing of the row. One such as `uuid()` still differs by version.
    terms: Vec<usize>,
    key_len: usize,
    expiries: Option<ExpiryColumns>,
    /// Where a result row has the number of versions.
    count_at: usize,
    warnings: RefCell<BTreeSet<String>>,
}

/// A row that a query has found.
pub(super) struct Match {
    pub(super) key: Vec<Option<Bytes>>,
    /// The versions that match, newest first. Those with equal values count as one.
    pub(super) versions: Vec<Version>,
    /// How many live versions the query has not returned.
    missing: i32,
}

/// What a query returns for one version of a row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Version {
    pub(super) values: Vec<Option<Bytes>>,
    pub(super) expiries: Expiries,
}

impl Match {
    /// Whether all live versions of the row match.
    pub(super) fn is_complete(&self) -> bool {
        self.missing <= 0
    }

    /// Whether it stands for a CQL partition that has static values, but no row.
    pub(super) fn has_only_statics(&self) -> bool {
        self.key.contains(&None)
    }

    /// Adds an older version. Of equal values, the one that expires last counts.
    fn add(&mut self, older: Version) {
        self.missing -= 1;
        let Some(equal) = self.versions.iter_mut().find(|known| known.values == older.values)
        else {
            return self.versions.push(older);
        };
        equal.expiries.row = equal.expiries.row.max(older.expiries.row);
        for (expiry, older) in equal.expiries.values.iter_mut().zip(older.expiries.values) {
            expiry.last = expiry.last.max(older.last);
        }
    }
}

impl<'a> Query<'a> {
    /// Creates the query. `scope` is `None` if its results are groups of rows. With `expiring`, it
    /// reads the expiries of the rows, and of the selections with these indexes.
    pub(super) fn new(
        session: &'a Session,
        table: &Table,
        mut select: Select,
        scope: Option<Scope>,
        expiring: Option<Range<usize>>,
    ) -> Self {
        let selections = &mut select.selections;
        let width = selections.len();
        let is_term = |place: &usize| matches!(selections[*place].selector, Selector::Term(_));
        let terms = (0..width).filter(is_term).collect();
        let key = scope.map_or(&[][..], |scope| table.key(scope.key()));
        selections.extend(key.iter().map(selection_of));
        let expiries = expiring.map(|values| ExpiryColumns::select(table, selections, values));
        let count_at = selections.len();
        // The keys of partitions alone have no versions.
        let has_versions = match scope {
            Some(Scope::Statics) => reads_statics(table, selections),
            scope => scope.is_some(),
        };
        if has_versions && table.keeps_siblings() {
            selections.push(Selector::call("sibling_count").into());
        }
        let warnings = RefCell::default();
        Self {
            session,
            parts: vec![select],
            width,
            terms,
            key_len: key.len(),
            expiries,
            count_at,
            warnings,
        }
    }

    /// Counts the rows that pass a test, and shows the progress.
    pub(super) async fn count(&self, passes: fn(&Match) -> bool) -> Result<u64, ExecuteError> {
        let progress = Progress::new(None);
        let mut pages = stream::select_all(self.parts.iter().map(|part| self.pages(part)));
        let mut rows = 0;
        while let Some(page) = pages.try_next().await? {
            rows += page.iter().filter(|row| passes(row)).count() as u64;
            progress.at(rows, rows);
        }
        Ok(rows)
    }

    /// Returns the pages of one part. A page is read when the previous one has been taken.
    pub(super) fn pages(
        &'a self,
        part: &Select,
    ) -> impl Stream<Item = Result<Vec<Match>, ExecuteError>> + Unpin + use<'a> {
        let request = Request::from(Statement::Select(part.clone()).to_string()).idempotent();
        let scan = Scan::new(self.session, request, RETRIES);
        let next = move |(mut scan, mut open): (Scan<'a>, Option<Match>)| async move {
            let page = match scan.next().await? {
                Some(answer) => Some(self.matches(&answer, &mut open)),
                None => open.take().map(|last| vec![last]),
            };
            Ok(page.map(|page| (page, (scan, open))))
        };
        stream::try_unfold((scan, None), next).boxed_local()
    }

    /// Returns the row of a response to a query by the full primary key.
    pub(super) fn only_match(&self, answer: &Answer) -> Option<Match> {
        let mut open = None;
        self.matches(answer, &mut open).pop().or(open)
    }

    /// Prints the warnings of a response that are new.
    pub(super) fn report_warnings(&self, answer: &Answer) {
        let mut printed = self.warnings.borrow_mut();
        for warning in &answer.warnings {
            if printed.len() < WARNINGS_MAX && printed.insert(warning.clone()) {
                warn(warning);
            }
        }
    }

    /// Joins the adjacent versions of each row. `open` is a row whose versions may continue on the
    /// next page.
    fn matches(&self, answer: &Answer, open: &mut Option<Match>) -> Vec<Match> {
        self.report_warnings(answer);
        let mut matches: Vec<Match> = open.take().into_iter().collect();
        for row in &answer.rows {
            let cells = |places: Range<usize>| places.map(|at| row.raw(at).cloned()).collect();
            let key: Vec<_> = cells(self.width..self.width + self.key_len);
            let mut version =
                Version { values: cells(0..self.width), expiries: self.expiries(row) };
            match matches.last_mut() {
                Some(last) if !last.is_complete() && last.key == key => {
                    for place in &self.terms {
                        version.values[*place].clone_from(&last.versions[0].values[*place]);
                    }
                    last.add(version);
                }
                _ => {
                    let missing = match row.value(self.count_at) {
                        Ok(Some(Value::Int(count))) => count - 1,
                        _ => 0,
                    };
                    matches.push(Match { key, versions: vec![version], missing });
                }
            }
        }
        *open = matches.pop_if(|last| !last.is_complete());
        matches
    }

    fn expiries(&self, row: &Row) -> Expiries {
        let unread = || Expiries { row: Expiry::Never, values: Vec::new() };
        self.expiries.as_ref().map_or_else(unread, |columns| columns.decode(row))
    }
}

/// Formats a primary key for a message.
pub(super) fn shown_key(table: &Table, key: &[Option<Bytes>]) -> String {
    let shown = table.columns.iter().zip(key.iter().flatten());
    let shown = shown.filter_map(|(column, bytes)| Value::decode(&column.kind, bytes).ok());
    format!("({})", shown.map(|value| value.to_string()).collect::<Vec<_>>().join(", "))
}

/// Selects a column.
pub(super) fn selection_of(column: &Column) -> Selection {
    Selector::Column(Name::new(&column.name)).into()
}

/// Whether a selector reads a column.
pub(super) fn reads(selector: &Selector, column: &Column) -> bool {
    selector.has(&|part| matches!(part, Selector::Column(name) if name.text == column.name))
}

/// Whether some selection reads a static column.
pub(super) fn reads_statics(table: &Table, selections: &[Selection]) -> bool {
    let mut statics = table.columns.iter().filter(|column| column.role == Role::Static);
    statics.any(|column| selections.iter().any(|selection| reads(&selection.selector, column)))
}

/// Whether a relation is about a column.
pub(super) fn restricts(relation: &Relation, column: &Column) -> bool {
    match &relation.subject {
        Subject::Tuple(names) | Subject::Token(names) => {
            names.iter().any(|name| name.text == column.name)
        }
        Subject::Column(name)
        | Subject::Element { column: name, .. }
        | Subject::Field { column: name, .. } => name.text == column.name,
    }
}

/// Compares the token of a row with a constant.
pub(super) fn token_relation(table: &Table, comparison: Comparison, token: i64) -> Relation {
    let key = table.key(Role::Partition).iter().map(|column| Name::new(&column.name));
    let test = Test::Compare(comparison, Literal::Integer(token.to_string()).into());
    Relation { subject: Subject::Token(key.collect()), test, at: At::default() }
}
