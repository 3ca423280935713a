//! Plans a SELECT: a single-row read by full primary key, or a paged read of partition ranges or a
//! token range.

use std::collections::BTreeMap;
use std::sync::Arc;

use schema::{Order, PartitionPrefix, Table};
use sql::{OrderBy, Select};
use types::Consistency;

use super::answer::ResultFormat;
use super::bind::{BoundValues, Expression, Markers};
use super::column::{self, order_of};
use super::context::BindContext;
use super::error::{ConditionError, PlanError};
use super::group::groups;
use super::key::{FilterPlan, KeyPlan, RowRange};
use super::limit::{bind_limit, limit, per_partition};
use super::nearest::NearestPlan;
use super::page::{FirstRangeStreak, PageOp, PageRequest, Sort, StaticRead};
use super::plan::{Plan, ReadPartitionPlan, ReadRowPlan};
use super::project::{Projection, ValueSource};
use super::seal::SealError;
use super::search::searches;
use super::static_read;
use super::using::{UsingPlan, Verb};
use super::view;

/// A SELECT from a user table.
#[derive(Debug, Clone)]
pub(super) struct SelectPlan {
    table: Arc<Table>,
    key: KeyPlan,
    filter: FilterPlan,
    using: UsingPlan,
    projection: Arc<Projection>,
    /// The GROUP BY expressions.
    groups: Option<Arc<Projection>>,
    order: Order,
    /// For an ORDER BY across CQL partitions, the number of leading clustering columns to sort by.
    sorted_columns: Option<usize>,
    nearest: Option<NearestPlan>,
    is_distinct: bool,
    limit: Option<Expression>,
    per_partition: Option<Expression>,
    statics: StaticRead,
    /// The statement's fingerprint, which paging states are sealed for.
    statement: [u8; 32],
    streak: FirstRangeStreak,
}

impl SelectPlan {
    pub(super) fn new(
        select: &Select,
        table: Arc<Table>,
        markers: &mut Markers,
    ) -> Result<Self, PlanError> {
        markers.set_table(&table);
        let projection = Arc::new(Projection::of(select, &table, markers)?);
        view::check_projection(&projection, &table)?;
        let using = UsingPlan::new(&select.using, &table, Verb::Select, markers)?;
        let (key, filter) = KeyPlan::of_select(&table, select, markers)?;
        let nearest = NearestPlan::new(select, &table, &projection, markers)?;
        let groups = groups(select, &table, markers)?;
        if select.is_distinct {
            check_distinct(&table, (&key, &filter), &projection)?;
        }
        let of = (projection.as_ref(), &filter);
        let statics = static_read::of(&table, &key, of, select.is_distinct)?;
        let asks_for_context = using.has_context() || projection.shows_context();
        let is_plain = groups.is_none() && filter.is_empty();
        let key =
            if asks_for_context && is_plain { static_read::row_of(key, statics)? } else { key };
        if using.has_context() && (!key.is_row() || groups.is_some()) {
            return Err(PlanError::NeedsRow { clause: "USING CONTEXT" });
        }
        let order_by = without_repeats(&select.order_by);
        let order = order(&table, &order_by, key.fixed())?;
        let sorted_columns = sorted_columns((select, &order_by), &table, &key)?;
        let per_partition = per_partition(select, &projection, markers)?;
        let limit = limit(select, markers)?;
        let filter = filter.within_view(&table, markers)?;
        let statement = fingerprint(select, &table);
        let is_distinct = select.is_distinct;
        Ok(Self {
            table,
            key,
            filter,
            using,
            projection,
            groups,
            order,
            sorted_columns,
            nearest,
            is_distinct,
            limit,
            per_partition,
            statics,
            statement,
            streak: FirstRangeStreak::default(),
        })
    }

    /// The table that is read.
    pub(super) fn table(&self) -> &Table {
        &self.table
    }

    /// The columns of the result.
    pub(super) fn columns(&self) -> &wire::Columns {
        &self.projection.columns
    }

    /// The marker index of each partition key column.
    pub(super) fn partition_markers(&self) -> Vec<u16> {
        self.key.partition_markers()
    }

    pub(super) fn bind(
        &self,
        values: &BoundValues<'_>,
        request: &BindContext<'_>,
    ) -> Result<Plan, PlanError> {
        let level = self.using.read_level(request.consistency)?;
        view::refuse(&self.table, "SERIAL", || level == Consistency::Serial)?;
        let limit = bind_limit(self.limit.as_ref(), "LIMIT", values)?;
        let per_partition = bind_limit(self.per_partition.as_ref(), "PER PARTITION LIMIT", values)?;
        let is_distinct = self.is_distinct && !self.key.is_static();
        let per_partition = if is_distinct { Some(1) } else { per_partition };
        let terms = self.projection.bind(values)?;
        let filter = self.filter.bind(values)?;
        let is_paged = !self.key.is_row()
            || self.groups.is_some()
            || self.nearest.is_some()
            || self.table.view_of.is_some()
            || self.pages_one_row(request);
        let may_search = is_paged
            && self.order == Order::Forward
            && level != Consistency::Serial
            && !self.is_distinct;
        let searches = match &filter {
            Some(filter) if may_search => searches(&self.table, filter, self.key.is_scan()),
            _ => Vec::new(),
        };
        let answer = ResultFormat::new(&self.projection, terms, request)
            .filtered(filter)
            .testing_static(self.filter.tests_static(&self.projection));
        let answer = match &self.groups {
            Some(groups) => answer.grouped(groups, groups.bind(values)?),
            None => answer,
        };
        if is_paged {
            let ranking =
                self.nearest.as_ref().map(|it| it.bind(limit, level, values)).transpose()?;
            let nearest = ranking.as_ref().map(|ranking| ranking.search.clone());
            let row_ranges = self.key.bind_ranges(values, request.limits.in_max)?;
            let serial_key = serial_key(level, &row_ranges)?;
            let sort = self.sort(limit, request)?;
            // The first rows of a sorted result are among the first rows of each partition.
            let (limit, per_partition) = match sort {
                Some(_) => (None, limit.into_iter().chain(per_partition).min()),
                None => (limit, per_partition),
            };
            let asked = PageRequest {
                table: &self.table,
                statement: &self.subject(values),
                row_ranges,
                streak: &self.streak,
                order: self.order,
                limit,
                per_partition,
                is_distinct: self.is_distinct,
                statics: self.statics,
                sort,
                ranking,
            };
            let page = PageOp::new(asked, answer.holding(values), request)?;
            let (table, order) = (Arc::clone(&self.table), self.order);
            let plan =
                ReadPartitionPlan { table, order, level, serial_key, searches, nearest, page };
            return Ok(Plan::ReadPartition(Box::new(plan)));
        }
        if request.paging_state.is_some() {
            return Err(PlanError::BadPagingState { source: SealError::Forged });
        }
        let key = self.key.bind_row(values)?;
        let answer = match answer.static_row_of(&key) {
            Some(row) => {
                let context = self.using.context_beside(values, &row, request)?;
                answer.static_at_least(context.map(|context| context.vector))
            }
            None => answer,
        };
        let at_least = self.using.context(values, &key, request)?;
        // LIMIT counts result rows, so it does not restrict the input of an aggregate.
        let limit = limit.filter(|_| !self.projection.is_total());
        let limit = limit.into_iter().chain(per_partition).min();
        let answer = answer.limited(limit.unwrap_or(usize::MAX)).holding(values);
        let shows_context = self.projection.shows_context()
            && !self.projection.is_total()
            && self.filter.is_empty();
        let answer = if shows_context { answer.always() } else { answer };
        let table = Arc::clone(&self.table);
        Ok(Plan::ReadRow(Box::new(ReadRowPlan { table, key, level, at_least, answer })))
    }

    /// Whether a read of one row takes the paged path, because the row fills its page. As in
    /// Cassandra, a table without clustering columns returns its one row without a paging state.
    fn pages_one_row(&self, request: &BindContext<'_>) -> bool {
        (request.page_size.is_some_and(|size| size.get() == 1) || request.paging_state.is_some())
            && self.table.clustering_key().next().is_some()
            && !(self.using.has_context() || self.projection.shows_context())
    }

    /// Returns how to sort the result, if ORDER BY applies to several CQL partitions.
    fn sort(
        &self,
        limit: Option<usize>,
        request: &BindContext<'_>,
    ) -> Result<Option<Sort>, PlanError> {
        let Some(key_columns) = self.sorted_columns else { return Ok(None) };
        if request.page_size.is_some() {
            return Err(PlanError::OrderByOfPartitions);
        }
        let is_one_row = self.projection.is_total() && self.groups.is_none();
        Ok((!is_one_row).then(|| Sort {
            table: Arc::clone(&self.table),
            key_columns,
            order: self.order,
            limit,
        }))
    }

    /// Returns the subject that this execution's paging states are sealed for. The ranges already
    /// reflect their bound values. Filters and groups do not, so then the values are hashed in.
    fn subject(&self, values: &BoundValues<'_>) -> [u8; 32] {
        if self.filter.is_empty() && self.groups.is_none() {
            return self.statement;
        }
        let mut hasher = blake3::Hasher::new();
        hasher.update(&self.statement);
        values.feed(&mut |bytes| {
            hasher.update(bytes);
        });
        hasher.finalize().into()
    }
}

/// Returns the CQL partition of a read at SERIAL, and rejects a read of several.
fn serial_key(
    level: Consistency,
    row_ranges: &[RowRange],
) -> Result<Option<PartitionPrefix>, PlanError> {
    let (Consistency::Serial, [RowRange::Partition { partition, .. }, ..]) = (level, row_ranges)
    else {
        return Ok(None);
    };
    if !row_ranges.iter().all(|range| range.is_of(partition)) {
        return Err(ConditionError::SerialPartitions.into());
    }
    Ok(Some(partition.clone()))
}

/// Rejects a SELECT DISTINCT of anything but the full partition key and static columns.
fn check_distinct(
    table: &Table,
    (key, filter): (&KeyPlan, &FilterPlan),
    shown: &Projection,
) -> Result<(), PlanError> {
    let is_other = |of: &ValueSource| !static_read::is_of_partition(shown, of);
    if shown.shows(&is_other) {
        return Err(PlanError::DistinctOther { name: "another column".to_owned() });
    }
    for (at, column) in table.partition_key().enumerate().filter(|_| key.is_scan()) {
        if !shown.shows(&|of| *of == ValueSource::Partition(at)) {
            return Err(PlanError::DistinctPart { column: column.name.clone() });
        }
    }
    let is_of_partitions = !key.has_clustering() && filter.is_of_partitions(shown);
    if is_of_partitions { Ok(()) } else { Err(PlanError::DistinctClustering) }
}

/// Gives a column that ORDER BY repeats its first position and its last direction, as in Cassandra.
fn without_repeats(order_by: &[OrderBy]) -> Vec<&OrderBy> {
    let (mut items, mut places) = (Vec::new(), BTreeMap::new());
    for item in order_by {
        let (OrderBy::Column { column, .. } | OrderBy::Nearest { column, .. }) = item;
        let place = *places.entry(&column.text).or_insert(items.len());
        match items.get_mut(place) {
            Some(earlier) => *earlier = item,
            None => items.push(item),
        }
    }
    items
}

/// Returns the number of leading clustering columns by which the rows of several CQL partitions are
/// sorted, or `None` if they are read in the order of the result.
fn sorted_columns(
    (select, order_by): (&Select, &[&OrderBy]),
    table: &Table,
    key: &KeyPlan,
) -> Result<Option<usize>, PlanError> {
    let Some(OrderBy::Column { column: last, .. }) = order_by.last() else {
        return Ok(None);
    };
    if key.is_scan() {
        return Err(PlanError::OrderByOfScan);
    }
    if !key.has_partitions() {
        return Ok(None);
    }
    if select.is_distinct {
        return Err(PlanError::DistinctOther { name: last.text.clone() });
    }
    Ok(table.clustering_key().position(|column| column.name == last.text).map(|at| at + 1))
}

/// Returns the read direction for ORDER BY. It must list a prefix of the clustering columns, all in
/// declared order or all reversed. Any of the first `fixed` columns, which have a single value,
/// may be omitted.
fn order(table: &Table, order_by: &[&OrderBy], fixed: usize) -> Result<Order, PlanError> {
    let mut clustering = (0..).zip(table.clustering_key());
    let mut ways = order_by.iter().map(|item| {
        let (name, order) = match item {
            OrderBy::Column { column, order } => (column, *order),
            OrderBy::Nearest { .. } => return Ok(Order::Forward),
        };
        let column = column::named(table, name)?;
        if !table.clustering_key().any(|key| key.id == column.id) {
            return Err(PlanError::OrderByOther { column: column.name.clone() });
        }
        let next = clustering.find(|(at, next)| next.id == column.id || *at >= fixed);
        if next.is_none_or(|(_, next)| next.id != column.id) {
            return Err(PlanError::OrderBy);
        }
        Ok(if order == order_of(column) { Order::Forward } else { Order::Reverse })
    });
    let first = ways.next().transpose()?.unwrap_or(Order::Forward);
    for way in ways {
        if way? != first {
            return Err(PlanError::OrderBy);
        }
    }
    Ok(first)
}

/// Hashes the table id and the statement. Equal text gives the same hash on every node.
fn fingerprint(select: &Select, table: &Table) -> [u8; 32] {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&table.id.0.to_be_bytes());
    if let Some(source) = &table.view_of {
        hasher.update(&source.view.id.0.to_be_bytes());
    }
    hasher.update(select.to_string().as_bytes());
    hasher.finalize().into()
}
