//! `INSERT … SELECT`: feeds the rows of a query to the writer of `COPY FROM`.

use std::mem;

use bytes::Bytes;
use driver::ExecuteError;
use futures::stream::{self, LocalBoxStream, StreamExt as _, TryStreamExt as _};
use sql::{Attribute, Comparison, Name, Qualified, Select, Selection, Selector, Statement};
use types::CqlType;

use super::query::{Match, Query, restricts, selection_of, token_relation};
use super::{BulkError, BulkRunner, RETRIES, is_changing, refuse};
use crate::common::clock::wall_us;
use crate::common::print::count_of_rows;
use crate::common::progress::Progress;
use crate::common::screen::warn;
use crate::common::table::{Column, Role, Scope, Table};
use crate::copy::CopyError;
use crate::copy::feed::{Content, Line, Unit};
use crate::copy::form::{CopyCommand, Direction};
use crate::copy::frontier::FilePosition;
use crate::copy::import::{Units, write_units};
use crate::copy::ledger::Ledger;
use crate::copy::lookup::Lookup;
use crate::copy::options::Options;
use crate::copy::record::Layout;
use crate::copy::repeats::RepeatWarning;
use crate::copy::target::Target;

pub(super) async fn insert(
    runner: BulkRunner<'_>,
    table: &Table,
    name: Qualified,
    names: &[Name],
    mut select: Select,
) -> Result<String, BulkError> {
    let options = take_options(&mut select)?;
    let source = runner.table(&select.table).await?;
    if source.id == table.id {
        return refuse("the scan would read its own writes: copy the rows into another table");
    }
    let columns = written_columns(table, names, &source, &mut select)?;
    runner.session.prepare(&Statement::Select(select.clone()).to_string()).await?;
    check_types(runner, &source, &select, &columns).await?;
    let is_grouped = !select.group_by.is_empty()
        || select.selections.iter().any(|it| it.selector.is_aggregate());
    let (scope, expiring) = match (is_grouped, select.is_distinct) {
        (true, _) => (None, &[][..]),
        (false, true) => (Some(Scope::Statics), &[Role::Static][..]),
        (false, false) => (Some(Scope::Rows), &[Role::Static, Role::Regular][..]),
    };
    let old_key = scope.map_or(&[][..], |scope| source.key(scope.key()));
    check_key(old_key, &select.selections, &columns)?;
    if table.keeps_siblings() && select.selections.iter().any(|it| is_changing(&it.selector)) {
        warn("a second run would add siblings, because uuid() or the clock gives other values");
    }
    if source.keeps_siblings() && !select.is_distinct {
        check_statics(runner, &source, &select).await?;
    }

    let layout = Layout::new(&options, columns);
    let lookup = Lookup::new(runner.session);
    let target = match Target::new(&lookup, table, &layout, &options).await {
        Err(CopyError::NoKey { column }) => {
            return refuse(format!("the statement must write the key column {column}"));
        }
        target => target?,
    };
    let query = Query::new(runner.session, &source, select, scope, expiring);
    let question = |rows: &str| format!("Copy {rows} into {}?", table.shown());
    let total = runner.confirm(&query, question).await?;

    let is_empty = !table.keeps_siblings() || lookup.is_empty(table, RETRIES).await?;
    let pages = query.pages(&query.parts[0]);
    let matches = pages.map_ok(|page| stream::iter(page).map(Ok)).try_flatten().boxed_local();
    let start_us = wall_us();
    let mut feed = QueryFeed {
        matches,
        layout: layout.clone(),
        start_us,
        warns_of_ttls: options.ttl.is_none(),
        rows: 0,
        with_siblings: 0,
        with_ttl: 0,
    };
    let way = Direction::From;
    let copy = CopyCommand { table: name, columns: Vec::new(), way, file: None, options };
    let extent = (FilePosition::default(), None);
    let ledger = Ledger::open(&copy, table, layout, extent, is_empty, start_us)?;
    let progress = Progress::new(total);
    let repeats = RepeatWarning::new(None);
    let imported =
        write_units(&target, &mut feed, ledger, &copy.options, progress, repeats).await?;
    if imported.outcome.conflicts > 0 {
        warn(&format!(
            "INSERT left siblings in {}: the table had other values, or the query repeats keys",
            count_of_rows(imported.outcome.conflicts)
        ));
    }
    if imported.outcome.there > 0 && copy.options.ttl.is_some() {
        warn("the rows that were already present keep their TTL, if any: delete them first");
    }
    Ok(format!("copied {}", imported.summary(table)?))
}

/// Turns the USING at the end of the statement into the options of the writer.
fn take_options(select: &mut Select) -> Result<Options, BulkError> {
    let mut given = Vec::new();
    for attribute in mem::take(&mut select.using.attributes) {
        let Attribute::Ttl(seconds) = attribute else {
            return refuse("the only attribute of INSERT … SELECT is USING TTL");
        };
        given.push(("TTL".to_owned(), seconds.to_string()));
    }
    Options::new(Direction::From, None, given).or_else(|error| refuse(error.to_string()))
}

/// Returns the column that each selection is written to, and spells out `*`.
fn written_columns(
    table: &Table,
    names: &[Name],
    source: &Table,
    select: &mut Select,
) -> Result<Vec<Column>, BulkError> {
    if select.is_json {
        return refuse("INSERT cannot take the rows of SELECT JSON");
    }
    if let Some(at) = select.selections.iter().position(|it| it.selector == Selector::All) {
        // The order of `*` is not that of CREATE TABLE, so a list would swap columns silently.
        if !names.is_empty() {
            return refuse("with *, columns are matched by name: omit the list of columns");
        }
        select.selections.splice(at..=at, source.columns.iter().map(selection_of));
    }
    let mut names: Vec<String> = names.iter().map(|name| name.text.clone()).collect();
    if names.is_empty() {
        for selection in &select.selections {
            let ((Some(name), _) | (None, Selector::Column(name))) =
                (&selection.alias, &selection.selector)
            else {
                return refuse(format!("name the column for {} with AS", selection.selector));
            };
            names.push(name.text.clone());
        }
    }
    let selected = select.selections.len();
    if names.len() != selected {
        return refuse(format!("INSERT names {} columns, but SELECT has {selected}", names.len()));
    }
    Ok(table.named(&names)?)
}

/// Checks the types of the selections, because the values are copied as bytes.
async fn check_types(
    runner: BulkRunner<'_>,
    source: &Table,
    select: &Select,
    columns: &[Column],
) -> Result<(), BulkError> {
    let mut probe = Select::new(select.selections.clone(), select.table.clone());
    probe.relations.push(token_relation(source, Comparison::Greater, i64::MAX));
    let text = Statement::Select(probe).to_string();
    let answer = RETRIES.of(|| runner.session.execute(text.as_str())).await?;
    for (given, Column { name, kind, .. }) in answer.columns.iter().zip(columns) {
        if !given.kind.as_ref().is_some_and(|given| is_assignable(given, kind)) {
            let found = given.kind.as_ref().map_or_else(|| "unknown".into(), ToString::to_string);
            return refuse(format!(
                "column {name} has type {kind}, but {} has type {found}: convert it, for example \
                 with CAST",
                given.name
            ));
        }
    }
    Ok(())
}

/// Whether the bytes of a value of type `given` mean the same as `wanted`. Two keyspaces can have
/// equal user-defined types.
fn is_assignable(given: &CqlType, wanted: &CqlType) -> bool {
    use CqlType::{Ascii, List, Map, Set, Text, Timeuuid, Tuple, User, Uuid, Vector};
    let all = |given: &[CqlType], wanted: &[CqlType]| {
        given.len() == wanted.len() && given.iter().zip(wanted).all(|(a, b)| is_assignable(a, b))
    };
    match (given.thawed(), wanted.thawed()) {
        (Ascii, Text) | (Timeuuid, Uuid) => true,
        (List(a), List(b)) | (Set(a), Set(b)) => is_assignable(a, b),
        (Vector(a, a_len), Vector(b, b_len)) => a_len == b_len && is_assignable(a, b),
        (Map(a_key, a), Map(b_key, b)) => is_assignable(a_key, b_key) && is_assignable(a, b),
        (Tuple(a), Tuple(b)) => all(a, b),
        (User(a), User(b)) => a.names == b.names && all(&a.kinds, &b.kinds),
        (given, wanted) => given == wanted,
    }
}

/// Refuses a new key that differs in each run, and warns of one that several rows can share.
fn check_key(
    old_key: &[Column],
    selections: &[Selection],
    columns: &[Column],
) -> Result<(), BulkError> {
    let new_key = selections.iter().zip(columns).filter(|(_, it)| it.role <= Role::Clustering);
    let new_key: Vec<&Selector> = new_key.map(|(selection, _)| &selection.selector).collect();
    if let Some(selector) = new_key.iter().find(is_changing) {
        return refuse(format!("{selector} cannot be in the key: a second run would add new rows"));
    }
    let lacking = old_key.iter().filter(|it| !new_key.contains(&&selection_of(it).selector));
    let lacking: Vec<&str> = lacking.map(|column| column.name.as_str()).collect();
    if !lacking.is_empty() {
        let lacking = lacking.join(", ");
        warn(&format!("the new key lacks {lacking}, so several rows can become one"));
    }
    Ok(())
}

/// Warns if selected static columns have siblings. A query of rows shows only their newest version.
async fn check_statics(
    runner: BulkRunner<'_>,
    source: &Table,
    select: &Select,
) -> Result<(), BulkError> {
    let is_selected = |column: &&Column| {
        let selector = selection_of(column).selector;
        select.selections.iter().any(|it| it.selector.has(&|part| *part == selector))
    };
    let mut statics = source.columns.iter().filter(|column| column.role == Role::Static);
    let Some(column) = statics.find(is_selected) else { return Ok(()) };
    let mut distinct = Select::new(vec![selection_of(column)], select.table.clone());
    distinct.is_distinct = true;
    distinct.allow_filtering = true;
    let key = source.key(Role::Partition);
    distinct.relations.clone_from(&select.relations);
    distinct.relations.retain(|relation| key.iter().any(|column| restricts(relation, column)));
    let query = Query::new(runner.session, source, distinct, Some(Scope::Statics), &[]);
    let partitions = query.count(|row| row.versions > 1).await?;
    if partitions > 0 {
        warn(&format!(
            "static columns have siblings in {partitions} of the CQL partitions: only the newest \
             is copied"
        ));
    }
    Ok(())
}

/// Presents the rows of a query like the records of a file. It prints its warnings when it is
/// dropped, as Ctrl-C does too.
struct QueryFeed<'a> {
    matches: LocalBoxStream<'a, Result<Match, ExecuteError>>,
    layout: Layout,
    start_us: i64,
    warns_of_ttls: bool,
    rows: u64,
    with_siblings: u64,
    with_ttl: u64,
}

impl Units for QueryFeed<'_> {
    async fn next_unit(&mut self) -> Result<Option<Unit>, CopyError> {
        let Some(row) = self.matches.try_next().await? else { return Ok(None) };
        let first = self.rows;
        self.rows += 1;
        self.with_siblings += u64::from(row.versions > 1);
        self.with_ttl += u64::from(row.has_ttl);
        // The error file needs the row as text.
        let mut text = Vec::new();
        self.layout
            .put_row(&row.values.iter().map(Option::as_ref).collect::<Vec<_>>(), &mut text)?;
        let content = if let Err(error) = self.layout.check_key(&row.values) {
            Content::Refused { text, reason: error.to_string() }
        } else {
            // The writer remembers some values, and a slice would keep its whole page in memory.
            let values = row.values.iter().map(|it| it.as_deref().map(Bytes::copy_from_slice));
            let line = Line {
                text,
                values: values.collect(),
                context: None,
                was_refused: false,
                may_have_counted: false,
                time_us: self.start_us.saturating_add_unsigned(first),
            };
            let bytes = line.bytes();
            Content::Rows(vec![line], bytes)
        };
        // The progress bar shows `bytes`.
        let end = FilePosition { rows: self.rows, bytes: self.rows, lines: self.rows };
        Ok(Some(Unit { first, end, content }))
    }

    fn layout(&self) -> &Layout {
        &self.layout
    }
}

impl Drop for QueryFeed<'_> {
    fn drop(&mut self) {
        if self.with_siblings > 0 {
            let rows = count_of_rows(self.with_siblings);
            warn(&format!("{rows} had siblings: the newest one that matches was copied"));
        }
        if self.with_ttl > 0 && self.warns_of_ttls {
            let rows = count_of_rows(self.with_ttl);
            warn(&format!("{rows} had a TTL, which was not copied: USING TTL seconds sets one"));
        }
    }
}
