//! Reads the rows that a bulk statement matches, each with its key, its TTL and its siblings.

use std::cell::RefCell;
use std::collections::BTreeSet;

use bytes::Bytes;
use driver::{Answer, ExecuteError, Request, Row, Session};
use futures::stream::{self, Stream, StreamExt as _, TryStreamExt as _};
use sql::{
    At, Comparison, Literal, Name, Relation, Select, Selection, Selector, Statement, Subject, Test,
};
use types::{CqlType, Value};

use super::RETRIES;
use crate::common::progress::Progress;
use crate::common::screen::warn;
use crate::common::table::{Column, Role, Scope, Table};
use crate::copy::scan::Scan;

/// How many different warnings of the nodes one statement prints.
const WARNINGS_MAX: usize = 8;

/// A SELECT that also returns the key, the TTLs and the number of versions of each row.
pub(super) struct Query<'a> {
    session: &'a Session,
    /// The statements, which return disjoint rows and run concurrently.
    pub(super) parts: Vec<Select>,
    /// The number of selected values, after which the key begins.
    width: usize,
    key_len: usize,
    ttls_len: usize,
    warnings: RefCell<BTreeSet<String>>,
}

/// A row that a query has found.
pub(super) struct Match {
    /// The selected values of the newest version that matches.
    pub(super) values: Vec<Option<Bytes>>,
    pub(super) key: Vec<Option<Bytes>>,
    pub(super) has_ttl: bool,
    /// The number of live versions, including those that do not match.
    pub(super) versions: i32,
    /// How many of them match and have these values.
    pub(super) equal_versions: i32,
}

impl<'a> Query<'a> {
    /// Creates the query. `scope` is `None` if its results are groups of rows. It reads the TTLs of
    /// the columns that have one of the `expiring` roles.
    pub(super) fn new(
        session: &'a Session,
        table: &Table,
        mut select: Select,
        scope: Option<Scope>,
        expiring: &[Role],
    ) -> Self {
        let width = select.selections.len();
        let key = scope.map_or(&[][..], |scope| table.key(scope.key()));
        select.selections.extend(key.iter().map(selection_of));
        let mut ttls_len = 0;
        for column in table.columns.iter().filter(|column| expiring.contains(&column.role)) {
            let arguments = vec![selection_of(column).selector];
            select.selections.push(Selector::Call { function: "ttl".into(), arguments }.into());
            ttls_len += 1;
        }
        if scope.is_some() && table.keeps_siblings() {
            select.selections.push(Selector::call("sibling_count").into());
        }
        let warnings = RefCell::default();
        Self { session, parts: vec![select], width, key_len: key.len(), ttls_len, warnings }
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
        for version in answer.rows.iter().map(|row| self.version(row)) {
            match matches.last_mut() {
                Some(newest) if newest.versions > 1 && newest.key == version.key => {
                    newest.has_ttl |= version.has_ttl;
                    newest.equal_versions += i32::from(newest.values == version.values);
                }
                _ => matches.push(version),
            }
        }
        *open = matches.pop_if(|last| last.equal_versions < last.versions);
        matches
    }

    fn version(&self, row: &Row) -> Match {
        let ttls_at = self.width + self.key_len;
        let count_at = ttls_at + self.ttls_len;
        let cell = |at: usize| row.raw(at).cloned();
        let versions = match row.value(count_at) {
            Ok(Some(Value::Int(count))) => count,
            _ => 1,
        };
        Match {
            values: (0..self.width).map(cell).collect(),
            key: (self.width..ttls_at).map(cell).collect(),
            has_ttl: (ttls_at..count_at).any(|at| is_ttl(row, at)),
            versions,
            equal_versions: 1,
        }
    }
}

/// Selects a column.
pub(super) fn selection_of(column: &Column) -> Selection {
    Selector::Column(Name::new(&column.name)).into()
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

/// Whether a result of `ttl()` shows a TTL. For a collection, it is a list that has null for each
/// element without one.
fn is_ttl(row: &Row, at: usize) -> bool {
    const NULL_ELEMENT: [u8; 4] = [0xff; 4];
    let Some(bytes) = row.raw(at) else { return false };
    let is_list = matches!(row.columns()[at].kind, Some(CqlType::List(_)));
    // The first four bytes are the number of elements.
    !is_list || bytes.chunks(4).skip(1).any(|element| element != NULL_ELEMENT)
}
