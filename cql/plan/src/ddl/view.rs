//! Plans CREATE, ALTER and DROP MATERIALIZED VIEW.
//!
//! The metadata register checks the name, and the limit per table.

use std::collections::{BTreeMap, BTreeSet};

use schema::{
    CDC, CONDITIONAL_ONLY, Column, ColumnId, ColumnKind, IndexId, MaterializedView, MetadataChange,
    SLOPPY_READS, Table, TableOptions, ViewChange, ViewChangeError, ViewRelation,
};
use sql::{
    AlterView, CreateView, DropView, PrimaryKey, Properties, Qualified, Relation, Selector,
    Statement, Subject, Test,
};
use types::CqlType;

use super::kind::check_key;
use super::options::Options;
use super::table::at_most_columns_max;
use super::{created, dropped, new_table_name, own_keyspace, property, updated};
use crate::bind::{BoundValues, Markers};
use crate::catalog::PrepareContext;
use crate::context::BindContext;
use crate::error::{DefinitionError, PlanError, ViewError};
use crate::functions::Calls;
use crate::key::FilterPlan;
use crate::plan::SchemaPlan;
use crate::{column, kept};

pub(super) fn create(
    create: &CreateView,
    session: PrepareContext<'_>,
) -> Result<SchemaPlan, PlanError> {
    let keyspace = own_keyspace(session.keyspace_of(&create.view)?)?;
    if create.base.keyspace.as_ref().is_some_and(|of| of.text != keyspace) {
        return Err(ViewError::OtherKeyspace.into());
    }
    let name = new_table_name(&create.view.name.text)?;
    let table = create.base.name.text.clone();
    let Some(entry) = session.snapshot.keyspaces.get(&keyspace) else {
        return Err(PlanError::UnknownKeyspace { keyspace });
    };
    let Some(base) = entry.tables.get(&table) else {
        return Err(ViewError::NoBase { table }.into());
    };
    let (view, warnings) = match (define(create, base), entry.keyspace.view(&name)) {
        // Applications repeat the statement at each start, also after its table was altered.
        (Err(_), Some((of, view))) if create.if_not_exists && of.id == base.id => {
            (view.clone(), Vec::new())
        }
        (defined, _) => defined?,
    };
    let change = ViewChange::Create { base: base.id, view, if_not_exists: create.if_not_exists };
    let event = wire::Schema::Table { keyspace: keyspace.clone(), table: name };
    Ok(SchemaPlan { warnings, ..created(event, MetadataChange::View { keyspace, table, change }) })
}

/// Returns `None` if IF EXISTS makes the statement a no-op.
pub(super) fn alter(
    alter: &AlterView,
    session: PrepareContext<'_>,
) -> Result<Option<SchemaPlan>, PlanError> {
    let Some(view) = existing(&alter.view, alter.if_exists, session)? else { return Ok(None) };
    let (options, warnings) = options(&alter.properties, &view.options)?;
    if options.others.contains_key(kept::ID) {
        return Err(DefinitionError::TableIdFixed.into());
    }
    let change = ViewChange::Alter { name: view.name.clone(), options, if_exists: alter.if_exists };
    let (event, change) = of_view(view, change);
    Ok(Some(SchemaPlan { warnings, ..updated(event, change) }))
}

/// Returns `None` if IF EXISTS makes the statement a no-op.
pub(super) fn drop(
    drop: &DropView,
    session: PrepareContext<'_>,
) -> Result<Option<SchemaPlan>, PlanError> {
    let Some(view) = existing(&drop.view, drop.if_exists, session)? else { return Ok(None) };
    let change = ViewChange::Drop { name: view.name.clone(), if_exists: drop.if_exists };
    let (event, change) = of_view(view, change);
    Ok(Some(dropped(event, change)))
}

/// Rejects a definition with bind markers, and a statement that takes a view for a table.
pub(super) fn check_statement(
    statement: &Statement,
    session: PrepareContext<'_>,
) -> Result<(), ViewError> {
    let (name, error) = match statement {
        Statement::CreateView(_) if !statement.markers().is_empty() => {
            return Err(ViewError::Markers);
        }
        Statement::AlterTable(alter) => (&alter.table, ViewError::NotTable { verb: "ALTER" }),
        Statement::DropTable(drop) => (&drop.table, ViewError::NotTable { verb: "DROP" }),
        Statement::Truncate(table) => (table, ViewError::Truncated),
        Statement::CreateIndex(create) => (&create.table, ViewError::Indexed),
        _ => return Ok(()),
    };
    if existing(name, false, session).is_ok() { Err(error) } else { Ok(()) }
}

/// Evaluates the WHERE clause of a new view as a query would, so that no query fails on it.
pub(super) fn check_filter(
    change: &MetadataChange,
    request: &BindContext<'_>,
) -> Result<(), PlanError> {
    if let MetadataChange::View { change: ViewChange::Create { base, view, .. }, .. } = change
        && let Some(base) = request.snapshot.table_by_id(*base)
    {
        let filter = FilterPlan::default().within_view(&view.table(base), &mut Markers::none())?;
        filter.bind(&BoundValues::default().calling(Calls::of(request)))?;
    }
    Ok(())
}

/// Looks up a view. The planner does this, because the permission is that of the base table.
fn existing<'a>(
    name: &Qualified,
    if_exists: bool,
    session: PrepareContext<'a>,
) -> Result<Option<&'a Table>, PlanError> {
    let found = session.keyspace_of(name).and_then(own_keyspace).and_then(|keyspace| {
        let view = name.name.text.clone();
        match session.snapshot.view(&keyspace, &view) {
            Some(table) => Ok(&**table),
            None => Err(ViewError::Change(ViewChangeError::Missing { keyspace, view }).into()),
        }
    });
    if if_exists { Ok(found.ok()) } else { found.map(Some) }
}

fn of_view(view: &Table, change: ViewChange) -> (wire::Schema, MetadataChange) {
    let (keyspace, table) = (view.keyspace.clone(), view.base().name.clone());
    let event = wire::Schema::Table { keyspace: keyspace.clone(), table: view.name.clone() };
    (event, MetadataChange::View { keyspace, table, change })
}

/// Returns the definition, and warnings about its parts that have no effect.
fn define(create: &CreateView, base: &Table) -> Result<(MaterializedView, Vec<String>), PlanError> {
    if base.conflict.has_counters() {
        return Err(ViewError::Counters.into());
    }
    at_most_columns_max(create.selections.len().max(create.relations.len()))?;
    let (options, mut warnings) = options(&create.properties, &BTreeMap::new())?;
    let mut selected = selected(create, base)?;
    let key = key(create, base)?;
    warnings.extend(check_order(create, base)?);
    if let Some(selected) = &mut selected {
        selected.extend(key.iter().map(|(id, _)| *id));
    }
    let view = MaterializedView {
        id: IndexId(0),
        name: create.view.name.text.clone(),
        key,
        selected,
        relations: relations(create, base)?,
        comment: options.comment.unwrap_or_default(),
        speculative_retry: options.speculative_retry.unwrap_or_default(),
        options: options.others,
    };
    let restricted: BTreeSet<_> = view.relations.iter().flat_map(|it| it.columns.clone()).collect();
    let may_be_null = |column: &Column| !column.kind.is_key() && !restricted.contains(&column.id);
    if let Some(columns) = names(base, |it| view.has_in_key(it.id) && may_be_null(it)) {
        return Err(ViewError::Unrestricted { columns }.into());
    }
    let ignored = names(base, |it| restricted.contains(&it.id) && !view.has_in_key(it.id));
    warnings.extend(ignored.map(|columns| {
        format!("IS NOT NULL has no effect outside the view's primary key (got {columns})")
    }));
    Ok((view, warnings))
}

/// Returns the selected columns, or `None` for `*`.
fn selected(create: &CreateView, base: &Table) -> Result<Option<BTreeSet<ColumnId>>, PlanError> {
    let mut ids = BTreeSet::new();
    for selection in &create.selections {
        match (&selection.selector, &selection.alias) {
            (Selector::Column(name), None) => _ = ids.insert(column::named(base, name)?.id),
            (Selector::All, None) if create.selections.len() == 1 => {}
            _ => return Err(ViewError::Selection { selection: selection.to_string() }.into()),
        }
    }
    if let Some(column) = base.statics().find(|it| ids.is_empty() || ids.contains(&it.id)) {
        let (column, view) = (column.name.clone(), create.view.name.text.clone());
        return Err(ViewError::Static { column, view }.into());
    }
    Ok((!ids.is_empty()).then_some(ids))
}

/// Resolves the primary key. A column that CLUSTERING ORDER omits has its order in the base table.
fn key(create: &CreateView, base: &Table) -> Result<Vec<(ColumnId, ColumnKind)>, PlanError> {
    let PrimaryKey { partition, clustering } = &create.primary_key;
    let (view, orders) = (create.view.name.text.clone(), &create.clustering_order);
    let (mut columns, mut ids) = (Vec::new(), BTreeSet::new());
    for name in partition.iter().chain(clustering) {
        let Some(column) = base.column(&name.text) else {
            return Err(ViewError::UnknownKeyColumn { column: name.text.clone(), view }.into());
        };
        if !ids.insert(column.id) {
            return Err(ViewError::KeyColumnTwice { column: name.text.clone(), view }.into());
        }
        check_key(&column.name, &column.ty)?;
        columns.push(column);
    }
    if let Some(columns) = names(base, |it| it.kind.is_key() && !ids.contains(&it.id)) {
        return Err(ViewError::BaseKeyMissing { view, columns, table: base.name.clone() }.into());
    }
    let regular = columns.iter().filter(|column| !column.kind.is_key());
    let regular: Vec<_> = regular.map(|column| column.name.as_str()).collect();
    if regular.len() > 1 {
        return Err(ViewError::RegularKeyColumns { columns: regular.join(", ") }.into());
    }
    let (partition, clustering) = columns.split_at(partition.len());
    let is_moved = |column: &Column| match column.kind {
        ColumnKind::Partition(_) => clustering.contains(&column),
        ColumnKind::Clustering(..) => partition.contains(&column),
        ColumnKind::Regular | ColumnKind::Static => false,
    };
    if let Some(columns) = names(base, |it| is_moved(it) && has_decimal(&it.ty)) {
        return Err(ViewError::DecimalMoved { columns }.into());
    }
    let partition = (0..).zip(partition).map(|(at, it)| (it.id, ColumnKind::Partition(at)));
    let clustering = (0_u16..).zip(clustering).map(|(at, it)| {
        let given = orders.iter().find(|(name, _)| name.text == it.name);
        let order = given.map_or(column::order_of(it), |(_, order)| *order);
        (it.id, ColumnKind::Clustering(at, order))
    });
    Ok(partition.chain(clustering).collect())
}

/// Checks CLUSTERING ORDER, which may name any columns in any sequence, as in Cassandra 3. Returns
/// a warning if it suggests another order than the view has.
fn check_order(create: &CreateView, base: &Table) -> Result<Option<String>, PlanError> {
    let mut named = BTreeSet::new();
    for (name, _) in &create.clustering_order {
        if !named.insert(column::named(base, name)?.id) {
            return Err(ViewError::OrderedTwice { column: name.text.clone() }.into());
        }
    }
    let ordered: Vec<_> = create.clustering_order.iter().map(|(it, _)| it.text.as_str()).collect();
    let key: Vec<_> = create.primary_key.clustering.iter().map(|it| it.text.as_str()).collect();
    Ok((!key.starts_with(&ordered)).then(|| {
        format!(
            "the view is sorted by its clustering columns ({}), and CLUSTERING ORDER BY sets only \
             their directions: to sort by ({}), change the PRIMARY KEY",
            key.join(", "),
            ordered.join(", ")
        )
    }))
}

fn has_decimal(ty: &CqlType) -> bool {
    *ty == CqlType::Decimal || ty.parts().into_iter().any(has_decimal)
}

/// Resolves the WHERE clause. It is never empty, because drivers parse its text.
fn relations(create: &CreateView, base: &Table) -> Result<Vec<ViewRelation>, PlanError> {
    if !create.relations.is_empty() {
        return create.relations.iter().map(|it| relation(it, base)).collect();
    }
    let not_null = |column: &Column| ViewRelation {
        columns: vec![column.id],
        is_tuple: false,
        test: Test::IsNotNull.to_string(),
    };
    Ok(base.partition_key().chain(base.clustering_key()).map(not_null).collect())
}

fn relation(relation: &Relation, base: &Table) -> Result<ViewRelation, PlanError> {
    let (named, is_tuple) = match &relation.subject {
        Subject::Column(name) => (std::slice::from_ref(name), false),
        Subject::Tuple(names) => (&names[..], true),
        Subject::Token(_) => return Err(ViewError::Relation { what: "token" }.into()),
        Subject::Element { .. } => return Err(ViewError::Relation { what: "an element" }.into()),
        Subject::Field { .. } => return Err(ViewError::Relation { what: "a field" }.into()),
    };
    let mut columns = Vec::new();
    for name in named {
        let column = column::named(base, name)?;
        if !column.kind.is_key() && relation.test != Test::IsNotNull {
            return Err(ViewError::RegularRestricted { column: column.name.clone() }.into());
        }
        columns.push(column.id);
    }
    Ok(ViewRelation { columns, is_tuple, test: relation.test.to_string() })
}

/// Reads the options of a view that has the options `before`, and returns them with any warnings.
fn options(
    properties: &Properties,
    before: &BTreeMap<String, String>,
) -> Result<(TableOptions, Vec<String>), PlanError> {
    let mut of_tables = ["conflict", "sloppy_quorum", SLOPPY_READS, CONDITIONAL_ONLY].into_iter();
    if let Some(given) = of_tables.find_map(|name| properties.find(name)) {
        return Err(property::unknown(given).into());
    }
    let options = Options::read(&properties.properties)?;
    options.check_together(before)?;
    if options.default_ttl.is_some_and(|seconds| seconds > 0) {
        return Err(ViewError::DefaultTtl.into());
    }
    let Options { comment, speculative_retry, kept: others, .. } = options;
    let cdc = others.get(CDC).filter(|value| *value == "true");
    let warning = cdc.map(|_| "cdc has no effect on a view: set it on the base table".to_owned());
    let options = TableOptions { comment, speculative_retry, others, ..TableOptions::default() };
    Ok((options, Vec::from_iter(warning)))
}

/// Lists the columns that pass a test, if there are any.
fn names(table: &Table, passes: impl Fn(&Column) -> bool) -> Option<String> {
    let columns = table.columns.iter().filter(|column| passes(column));
    let names: Vec<_> = columns.map(|column| column.name.as_str()).collect();
    (!names.is_empty()).then(|| names.join(", "))
}
