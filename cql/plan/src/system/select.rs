//! Plans a SELECT from a system table.
//!
//! Any column may be restricted with `=` or IN, because system tables are small and are built for
//! each request. The first page has all rows, except for `system_views.conflicts`. The consistency
//! level is ignored.

use std::collections::BTreeSet;
use std::sync::Arc;

use sql::{
    Attribute, Comparison, InList, Name, Relation, Select, Selection, Selector, Subject, Test,
};
use types::CqlType;

use super::bound::{BoundProjection, BoundSelect};
use super::conflicts::ConflictsOp;
use super::node::NodeQuery;
use super::table::{NodeTable, Part, Rows, SystemColumn, SystemTable, View};
use super::{computed, tables_of};
use crate::answer::ResultFormat;
use crate::bind::{BoundValues, Expression, Markers};
use crate::context::BindContext;
use crate::error::PlanError;
use crate::group::groups;
use crate::limit::{bind_limit, limit};
use crate::project::{COLUMNS_MAX, Projection};
use crate::rows::LocalRows;

/// A SELECT from a system table.
#[derive(Debug, Clone)]
pub(crate) struct SystemSelect {
    table: &'static SystemTable,
    columns: wire::Columns,
    shown: SystemProjection,
    filters: Vec<Filter>,
    group_by: Vec<usize>,
    limit: Option<Expression>,
}

/// The projection.
#[derive(Debug, Clone)]
enum SystemProjection {
    /// These columns of the table.
    Columns(Vec<usize>),
    /// The row count.
    Count,
    /// Functions, casts or aggregates.
    Computed(Arc<Projection>),
}

/// The source of a system query's result.
#[derive(Debug)]
pub(crate) enum SystemAnswer {
    /// Rows that are already computed.
    Rows(LocalRows),
    /// This node's runtime state.
    Node(Box<NodeQuery>),
    /// A scan of this node's local data.
    Conflicts(Box<ConflictsOp>),
}

/// A restriction on one column.
#[derive(Debug, Clone)]
struct Filter {
    column: usize,
    allowed: Allowed,
}

/// The values that a restriction allows.
#[derive(Debug, Clone)]
enum Allowed {
    /// `= a` or `IN (a, b, …)`.
    Each(Vec<Expression>),
    /// `IN ?`, bound to a list.
    List(Expression),
}

impl SystemSelect {
    pub(crate) fn new(
        select: &Select,
        table: &'static SystemTable,
        markers: &mut Markers,
    ) -> Result<Self, PlanError> {
        if select.per_partition_limit.is_some() {
            return Err(PlanError::unsupported("PER PARTITION LIMIT on a system table"));
        }
        if !select.order_by.is_empty() {
            return Err(PlanError::unsupported("ORDER BY on a system table"));
        }
        for attribute in &select.using.attributes {
            let attribute = match attribute {
                Attribute::Consistency(..) => continue,
                Attribute::Ttl(_) => "TTL",
                Attribute::Expiry(_) => "EXPIRY",
                Attribute::Timestamp(_) => "TIMESTAMP",
                Attribute::Context(_) => "CONTEXT",
                Attribute::IdempotencyKey(_) => "IDEMPOTENCY KEY",
                Attribute::ChangesAfter(_) => "CHANGES AFTER",
            };
            return Err(PlanError::Attribute { attribute, verb: "SELECT from a system table" });
        }
        let (shown, columns) = shown(table, select, markers)?;
        let filter = |relation| Filter::new(table, relation, markers);
        let filters = select.relations.iter().map(filter).collect::<Result<_, _>>()?;
        let group_by = group_by(table, select, markers)?;
        let limit = limit(select, markers)?;
        Ok(Self { table, columns, shown, filters, group_by, limit })
    }

    /// The columns of the result.
    pub(crate) fn columns(&self) -> &wire::Columns {
        &self.columns
    }

    /// Keyspace and name of the table.
    pub(crate) fn table(&self) -> (String, String) {
        (self.table.keyspace.to_owned(), self.table.name.to_owned())
    }

    pub(crate) fn bind(
        &self,
        values: &BoundValues<'_>,
        request: &BindContext<'_>,
    ) -> Result<SystemAnswer, PlanError> {
        let limit = bind_limit(self.limit.as_ref(), "LIMIT", values)?.unwrap_or(usize::MAX);
        let bind = |filter: &Filter| Ok((filter.column, filter.allowed.bind(values)?));
        let filters = self.filters.iter().map(bind).collect::<Result<Vec<_>, PlanError>>()?;
        let shown = match &self.shown {
            SystemProjection::Columns(columns) => BoundProjection::Columns(columns.clone()),
            SystemProjection::Count => BoundProjection::Count,
            SystemProjection::Computed(shown) => {
                let answer = ResultFormat::new(shown, shown.bind(values)?, request);
                BoundProjection::Computed(Arc::clone(&shown.table), Box::new(answer))
            }
        };
        let (table, columns, group_by) = (self.table, self.columns.clone(), self.group_by.clone());
        let (page_size, bytes_max) = (request.page_size, request.limits.statement_bytes_max);
        let bound =
            BoundSelect { table, columns, shown, filters, group_by, limit, page_size, bytes_max };
        if let Rows::Node(NodeTable::Conflicts) = table.rows {
            return Ok(SystemAnswer::Conflicts(Box::new(ConflictsOp::new(bound, request)?)));
        }
        if let Some(state) = request.paging_state {
            return LocalRows::after(&self.columns, state).map(SystemAnswer::Rows);
        }
        let BindContext { snapshot, driver, local, peer_metadata, rights, .. } = *request;
        Ok(match table.rows {
            Rows::Of(records) => SystemAnswer::Rows(bound.rows(records(&View {
                snapshot,
                driver,
                local,
                peer_metadata: &peer_metadata.live_peers(),
                own: tables_of(snapshot).collect(),
                shows_hashes: rights.is_superuser(),
            }))?),
            Rows::Node(table) => SystemAnswer::Node(Box::new(NodeQuery::new(table, bound, rights))),
        })
    }
}

/// Returns the grouping columns. The result is empty without GROUP BY or DISTINCT.
fn group_by(
    table: &SystemTable,
    select: &Select,
    markers: &mut Markers,
) -> Result<Vec<usize>, PlanError> {
    let column = |selector: &Selector| match selector {
        Selector::Column(name) => position(table, name),
        other => Err(PlanError::unsupported(format!("grouping by {other} on a system table"))),
    };
    if !select.group_by.is_empty() {
        groups(select, &computed::as_stored(table), markers)?;
    }
    if !select.is_distinct {
        return select.group_by.iter().map(column).collect();
    }
    let of_partition = |selection: &Selection| match column(&selection.selector)? {
        at if table.columns[at].part == Part::Partition => Ok(at),
        at => Err(PlanError::DistinctOther { name: table.columns[at].name.to_owned() }),
    };
    select.selections.iter().map(of_partition).collect()
}

impl Filter {
    fn new(
        table: &'static SystemTable,
        relation: &Relation,
        markers: &mut Markers,
    ) -> Result<Self, PlanError> {
        let other = || PlanError::unsupported("a relation other than = or IN on a system table");
        let Subject::Column(name) = &relation.subject else { return Err(other()) };
        let column = position(table, name)?;
        let SystemColumn { name, .. } = table.columns[column];
        let kind = table.columns[column].kind();
        let allowed = match &relation.test {
            Test::Compare(Comparison::Equal, term) => {
                Allowed::Each(vec![markers.expression(term, name, &kind)?])
            }
            Test::In(InList::Terms(terms)) => {
                let each = terms.iter().map(|term| markers.expression(term, name, &kind));
                Allowed::Each(each.collect::<Result<_, _>>()?)
            }
            Test::In(InList::Marker(marker)) => {
                let kind = CqlType::List(Box::new(kind));
                Allowed::List(markers.marker(marker, &format!("in({name})"), &kind))
            }
            _ => return Err(other()),
        };
        Ok(Self { column, allowed })
    }
}

impl Allowed {
    fn bind(&self, values: &BoundValues<'_>) -> Result<BTreeSet<Vec<u8>>, PlanError> {
        match self {
            Self::Each(each) => {
                each.iter().map(|value| Ok(value.bind_value(values)?.into_owned())).collect()
            }
            Self::List(list) => Ok(list.bind_elements(values)?.into_iter().collect()),
        }
    }
}

/// Resolves the selection list into a projection and its result columns.
fn shown(
    table: &'static SystemTable,
    select: &Select,
    markers: &mut Markers,
) -> Result<(SystemProjection, wire::Columns), PlanError> {
    let mut computed = || -> Result<(SystemProjection, wire::Columns), PlanError> {
        let shown = Projection::of(select, &computed::as_stored(table), markers)?;
        let columns = shown.columns.clone();
        Ok((SystemProjection::Computed(Arc::new(shown)), columns))
    };
    if select.is_json {
        return computed();
    }
    let mut shown = Vec::new();
    let mut named: Vec<(String, CqlType)> = Vec::new();
    let name_of = |selection: &Selection, name: &str| {
        selection.alias.as_ref().map_or(name, |alias| &alias.text).to_owned()
    };
    for selection in &select.selections {
        match &selection.selector {
            Selector::All => {
                let all = all(table);
                named.extend(
                    all.iter()
                        .map(|at| (table.columns[*at].name.to_owned(), table.columns[*at].kind())),
                );
                shown.extend(all);
            }
            Selector::Column(name) => {
                let column = position(table, name)?;
                shown.push(column);
                let SystemColumn { name, .. } = table.columns[column];
                named.push((name_of(selection, name), table.columns[column].kind()));
            }
            Selector::CountRows if select.selections.len() == 1 => {
                let named = [(name_of(selection, "count"), CqlType::Bigint)];
                return Ok((SystemProjection::Count, result_columns(table, &named)));
            }
            _ => return computed(),
        }
        if shown.len() > COLUMNS_MAX {
            return Err(PlanError::TooManySelections { max: COLUMNS_MAX });
        }
    }
    Ok((SystemProjection::Columns(shown), result_columns(table, &named)))
}

/// Expands `*`: key columns first, then the others by name, then the appended ones as declared.
fn all(table: &SystemTable) -> Vec<usize> {
    let mut all: Vec<usize> = (0..table.columns.len()).collect();
    all.sort_by_key(|at| {
        let column = &table.columns[*at];
        (column.is_appended.then_some(*at), (column.part == Part::Regular).then_some(column.name))
    });
    all
}

fn result_columns(table: &SystemTable, named: &[(String, CqlType)]) -> wire::Columns {
    let (keyspace, table) = (table.keyspace, table.name);
    let spec = |(name, ty)| wire::ColumnSpec { keyspace, table, name, ty };
    wire::Columns::new(&named.iter().map(|(name, ty)| spec((name, ty))).collect::<Vec<_>>())
}

fn position(table: &SystemTable, name: &Name) -> Result<usize, PlanError> {
    let found = table.columns.iter().position(|column| column.name == name.text);
    found.ok_or_else(|| PlanError::UnknownColumn {
        column: name.text.clone(),
        table: format!("{}.{}", table.keyspace, table.name),
    })
}
