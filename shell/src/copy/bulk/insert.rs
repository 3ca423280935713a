//! `INSERT [OR REPLACE] … SELECT`: feeds the rows of a query to the writer of `COPY FROM`.

use std::collections::VecDeque;
use std::mem;

use driver::Session;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use sql::{Attribute, Name, Qualified, Select, Selection, Selector, Statement};

use super::assignable::check_types;
use super::expiries::evaluate;
use super::key_set::KeySet;
use super::query::{Query, reads, reads_statics, restricts, selection_of};
use super::query_feed::{Collisions, Lifetime, QueryFeed, of_temporary};
use super::{BulkError, BulkRunner, RETRIES, is_changing, refuse};
use crate::common::clock::wall_us;
use crate::common::print::count_of_rows;
use crate::common::progress::Progress;
use crate::common::screen::warn;
use crate::common::table::{Column, Role, Scope, Table};
use crate::copy::CopyError;
use crate::copy::expiry::Expiry;
use crate::copy::form::{CopyCommand, Direction};
use crate::copy::frontier::FilePosition;
use crate::copy::import::write_units;
use crate::copy::ledger::Ledger;
use crate::copy::lookup::Lookup;
use crate::copy::options::{ExpiryRule, Options};
use crate::copy::record::Layout;
use crate::copy::target::Target;

pub(super) async fn insert(
    runner: BulkRunner<'_>,
    table: &Table,
    name: Qualified,
    names: &[Name],
    mut select: Select,
    replaces: bool,
) -> Result<String, BulkError> {
    table.allow_plain_writes(runner.session, RETRIES).await.map_err(CopyError::from)?;
    let given_lifetime = take_lifetime(runner.session, &mut select).await?;
    let source = runner.table(&select.table).await?;
    if source.id == table.id {
        return refuse("the scan would read its own writes: copy the rows into another table");
    }
    let columns = written_columns(table, names, &source, &mut select)?;
    runner.session.prepare(&Statement::Select(select.clone()).to_string()).await?;
    check_types(runner.session, &source, &select, &columns).await?;
    let is_grouped = !select.group_by.is_empty()
        || select.selections.iter().any(|it| it.selector.is_aggregate());
    let rows = if select.is_distinct { Scope::Statics } else { Scope::Rows };
    let scope = (!is_grouped).then_some(rows);
    let collisions = check_key(&source, scope, &select.selections, &columns)?;
    if table.keeps_siblings() && select.selections.iter().any(|it| is_changing(&it.selector)) {
        warn("a second run would add siblings, because uuid() or the clock gives other values");
    }
    let has_statics = reads_statics(&source, &select.selections);
    let has_expiries = !is_grouped && (has_statics || !select.is_distinct);
    let lifetime = given_lifetime.unwrap_or(if has_expiries {
        Lifetime::Kept
    } else {
        Lifetime::TableDefault
    });
    let options = Options { replaces, ..options(lifetime)? };
    let mut static_conflicts = KeySet::default();
    if source.keeps_siblings() && scope == Some(Scope::Rows) {
        static_conflicts = find_static_conflicts(runner.session, &source, &select).await?;
    }

    let layout = Layout::new(&options, columns);
    let lookup = Lookup::new(runner.session);
    let target = match Target::new(&lookup, table, &layout, &options).await {
        Err(CopyError::NoKey { column }) => {
            return refuse(format!("the statement must write the key column {column}"));
        }
        target => target?,
    };
    let expiring = (lifetime == Lifetime::Kept).then_some(0..select.selections.len());
    let query = Query::new(runner.session, &source, select, scope, expiring);
    let replacing = if replaces { ", replacing its values" } else { "" };
    let question = |rows: &str| format!("Copy {rows} into {}{replacing}?", table.shown());
    let total = runner.confirm(&query, |_| true, question).await?;

    let is_empty = !table.keeps_siblings() || lookup.is_empty(table, RETRIES).await?;
    let pages = query.pages(&query.parts[0]);
    let matches = pages.map_ok(|page| stream::iter(page).map(Ok)).try_flatten().boxed_local();
    let start_us = wall_us();
    let mut feed = QueryFeed {
        matches,
        source: &source,
        target: table,
        layout: layout.clone(),
        lifetime,
        collisions,
        static_conflicts,
        start_us,
        lines: 0,
        ready: VecDeque::new(),
    };
    let way = Direction::From;
    let copy = CopyCommand { table: name, columns: Vec::new(), way, file: None, options };
    let extent = (FilePosition::default(), None);
    let ledger = Ledger::open(&copy, table, layout, extent, is_empty, start_us)?;
    let progress = Progress::new(total);
    let imported = write_units(&target, &mut feed, ledger, &copy.options, progress).await?;
    if imported.outcome.conflicts > 0 {
        let other = if replaces {
            "another client wrote them"
        } else {
            "the table had other values, which INSERT OR REPLACE replaces"
        };
        let rows = count_of_rows(imported.outcome.conflicts);
        warn(&format!("INSERT left siblings in {rows}: the source has siblings, or {other}"));
    }
    match imported.summary(table) {
        // COPY advises an import of the error file, which would lose expiries and colliding rows.
        Err(CopyError::SomeFailed { failed, file, first, .. }) => {
            Err(BulkError::NotCopied { failed, file, first: first.unwrap_or_default() })
        }
        summary => Ok(format!("copied {}", summary?)),
    }
}

/// Takes the USING at the end of the statement.
async fn take_lifetime(
    session: &Session,
    select: &mut Select,
) -> Result<Option<Lifetime>, BulkError> {
    Ok(match &mem::take(&mut select.using.attributes)[..] {
        [] => None,
        [Attribute::Expiry(instant)] => Some(Lifetime::Until(evaluate(session, instant).await?)),
        [Attribute::Ttl(seconds)] => match seconds.to_string().parse() {
            Ok(0) => Some(Lifetime::Until(Expiry::Never)),
            Ok(seconds) => Some(Lifetime::Ttl(seconds)),
            Err(_) => {
                return refuse(format!("invalid TTL {seconds}: expected a number of seconds"));
            }
        },
        _ => return refuse("INSERT … SELECT takes one attribute: USING TTL or USING EXPIRY"),
    })
}

/// Returns the options of the writer.
fn options(lifetime: Lifetime) -> Result<Options, BulkError> {
    let options = Options::new(Direction::From, None, Vec::new());
    let mut options = options.or_else(|error| refuse(error.to_string()))?;
    options.is_of_query = true;
    match lifetime {
        Lifetime::Kept | Lifetime::Until(_) => options.expiry_rule = ExpiryRule::OfRows,
        Lifetime::Ttl(seconds) => {
            options.ttl = Some(seconds);
            options.expiry_rule = ExpiryRule::Renewed;
        }
        Lifetime::TableDefault => {}
    }
    Ok(options)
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

/// Refuses a new key that differs in each run. Returns the checks for the collisions that it
/// allows. `scope` is `None` if the results are groups of rows.
fn check_key(
    source: &Table,
    scope: Option<Scope>,
    selections: &[Selection],
    columns: &[Column],
) -> Result<Collisions, BulkError> {
    let selectors = |is_wanted: fn(Role) -> bool| -> Vec<&Selector> {
        let written = selections.iter().zip(columns).filter(|(_, column)| is_wanted(column.role));
        written.map(|(selection, _)| &selection.selector).collect()
    };
    let new_key = selectors(Role::is_key);
    if let Some(selector) = new_key.iter().find(is_changing) {
        return refuse(format!("{selector} cannot be in the key: a second run would add new rows"));
    }
    let includes = |new_key: &[&Selector], old_key: &[Column]| {
        old_key.iter().all(|column| new_key.contains(&&selection_of(column).selector))
    };
    let has_old_key = scope.is_some_and(|scope| includes(&new_key, source.key(scope.key())));
    let new_partition_key = selectors(|role| role == Role::Partition);
    let is_shared = |selector: &Selector| {
        let mut unshared = source.columns.iter().filter(|column| !column.role.is_shared());
        scope.is_some()
            && includes(&new_partition_key, source.key(Role::Partition))
            && !unshared.any(|column| reads(selector, column))
    };
    let shares_statics = selectors(|role| role == Role::Static).into_iter().all(is_shared);
    Ok(Collisions {
        keys: (!has_old_key).then(KeySet::default),
        statics: (!shares_statics).then(KeySet::default),
    })
}

/// Finds the CQL partitions whose siblings differ in a static column that the query reads. A query
/// of rows shows only their newest version.
async fn find_static_conflicts(
    session: &Session,
    source: &Table,
    select: &Select,
) -> Result<KeySet, BulkError> {
    let is_read = |column: &&Column| {
        let is_filtered = select.relations.iter().any(|relation| restricts(relation, column));
        let is_selected = select.selections.iter().any(|one| reads(&one.selector, column));
        column.role == Role::Static && (is_filtered || is_selected)
    };
    let statics: Vec<_> = source.columns.iter().filter(is_read).map(selection_of).collect();
    let mut conflicts = KeySet::default();
    if statics.is_empty() {
        return Ok(conflicts);
    }
    let mut distinct = Select::new(statics, select.table.clone());
    distinct.is_distinct = true;
    distinct.allow_filtering = true;
    let key = source.key(Role::Partition);
    distinct.relations.clone_from(&select.relations);
    distinct.relations.retain(|relation| key.iter().any(|column| restricts(relation, column)));
    let query = Query::new(session, source, distinct, Some(Scope::Statics), None);
    let progress = Progress::new(None);
    let mut partitions = 0;
    let mut pages = query.pages(&query.parts[0]);
    while let Some(page) = pages.try_next().await? {
        for partition in page.iter().filter(|partition| partition.versions.len() > 1) {
            conflicts.insert(&partition.key.as_slice()).map_err(of_temporary)?;
        }
        partitions += page.len() as u64;
        progress.at(partitions, partitions);
    }
    Ok(conflicts)
}
