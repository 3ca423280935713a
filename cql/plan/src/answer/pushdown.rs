//! Implements [`Pushdown`]: which parts of stored rows a statement needs, and how a replica selects
//! them.
//!
//! ```text
//! count(*)              the replica sends the count, and no rows
//! a filter              it omits the live rows that fail the filter
//! unused collections    it sends only one element of each; see `repair::cells::RowPart`
//! ```
//!
//! Invariant: a replica evaluates with the code, the table definition and the time that the
//! coordinator would use. If it cannot, it sends the whole page.

use std::sync::Arc;

use bytes::Bytes;
use repair::cells::RowPart;
use schema::{Analyzer, Omitted, Pushdown, RowCopy, RowKey, Secret, StoredRow, Table};
use serde::{Deserialize, Serialize};
use sql::{Selection, Selector};

use super::{FormatInputs, ResultFormat};
use crate::bind::Markers;
use crate::filter::{Filter, Predicate, RowTest};
use crate::project::{Projection, ResolvedSelector, ValueSource};
use crate::writers::Writers;

/// Larger filters stay on the coordinator, because the replica evaluates without yielding and
/// receives the filter again for each page.
const TESTS_MAX: usize = 16;
const MESSAGE_BYTES_MAX: usize = 16 << 10;

/// What a replica may leave out of a page.
#[derive(Debug)]
pub struct SelectPushdown {
    table: Arc<Table>,
    request: PushdownRequest,
    message: Bytes,
}

/// A [`SelectPushdown`] as nodes send it. The order of the fields is part of the internode protocol.
#[derive(Debug, Serialize, Deserialize)]
struct PushdownRequest {
    /// The read time.
    now_us: i64,
    /// The budget for the values of one row.
    row_bytes_max: usize,
    wanted: Wanted,
    /// The ids of the collections that the statement does not use.
    unused: Vec<u32>,
    tests: Vec<ColumnsTest>,
}

/// What the coordinator needs of the rows that pass. A replica that cannot decode this sends the
/// whole page.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum Wanted {
    Rows,
    /// The number of their siblings. It is never sent or evaluated, and only reserves its number.
    SiblingCount,
    RowCount,
}

/// A [`RowTest`] of plain columns.
#[derive(Debug, Serialize, Deserialize)]
struct ColumnsTest {
    /// Indexes into the table's columns.
    columns: Vec<usize>,
    passes: Predicate,
    is_negated: bool,
    analyzer: Analyzer,
}

impl ResultFormat {
    /// Returns the part of an LWW row that the statement uses.
    pub fn row_part(&self) -> RowPart {
        let mut unused = self.execution.projection.unused.clone();
        unused.retain(|id| {
            let is_it =
                |of: &ValueSource| of.column() == Some(*id) || *of == ValueSource::RowExpiry;
            let mut tested = self.filter.iter().flat_map(|it| it.tests()).flat_map(|it| &it.of);
            !tested.any(|selector| selector.has(&is_it))
                && self.by.as_ref().is_none_or(|by| !by.projection.shows(&is_it))
        });
        RowPart { unused, now: self.execution.now_us }
    }

    /// Returns what a replica may leave out of its pages. Whole rows can be left out only if they
    /// `are_independent`: the result of each depends on no other row. With `may_count`, their number
    /// can replace them.
    pub(crate) fn pushdown(
        &self,
        are_independent: bool,
        may_count: bool,
    ) -> Option<SelectPushdown> {
        let Projection { table, .. } = &*self.execution.projection;
        let tests = match &self.filter {
            _ if !are_independent => None,
            Some(filter) => ColumnsTest::of_filter(filter, table),
            None => Some(Vec::new()),
        };
        let counts =
            may_count && tests.is_some() && self.is_total() && self.execution.projection.is_count();
        let RowPart { unused, now } = self.row_part();
        let (tests, row_bytes_max) = (tests.unwrap_or_default(), self.row_bytes_max);
        if !counts && unused.is_empty() && tests.is_empty() {
            return None;
        }
        let wanted = if counts { Wanted::RowCount } else { Wanted::Rows };
        let request = PushdownRequest { now_us: now, row_bytes_max, wanted, unused, tests };
        let message =
            postcard::to_stdvec(&request).ok().filter(|it| it.len() <= MESSAGE_BYTES_MAX)?;
        Some(SelectPushdown { table: Arc::clone(table), request, message: message.into() })
    }
}

impl SelectPushdown {
    /// Decodes the [message](Pushdown::message) of a coordinator that has the same `table`.
    pub fn decode(table: &Arc<Table>, message: Bytes) -> Option<Self> {
        let request: PushdownRequest = postcard::from_bytes(&message).ok()?;
        let is_known = request.wanted != Wanted::SiblingCount;
        is_known.then(|| Self { table: Arc::clone(table), request, message })
    }

    /// Returns the format of `count(*)` with the filter, or `None` if that does not fit the table.
    fn counting_format(&self) -> Option<ResultFormat> {
        let Self { table, request, .. } = self;
        let tests = request.tests.iter().map(|test| test.resolve(table));
        let filter = Some(tests.collect::<Option<Vec<_>>>()?).filter(|it| !it.is_empty());
        let count = [Selection::from(Selector::CountRows)];
        let projection = Arc::new(Projection::new(table, &count, &Markers::none()).ok()?);
        // Nothing is sealed, and no function is called.
        let inputs = FormatInputs {
            secret: Secret { id: 0, key: [0; 32] },
            wall_us: request.now_us,
            operation: 0,
            statement_bytes_max: request.row_bytes_max,
        };
        let at = (request.now_us, Writers::default());
        let format = ResultFormat::of_inputs(&projection, Vec::new(), inputs, at);
        Some(format.filtered(filter.map(Filter::new)))
    }
}

impl Pushdown for SelectPushdown {
    fn message(&self) -> &Bytes {
        &self.message
    }

    fn helps_locally(&self) -> bool {
        self.request.wanted == Wanted::RowCount || !self.request.unused.is_empty()
    }

    fn evaluate(
        &self,
        rows: &mut dyn Iterator<Item = StoredRow>,
    ) -> Option<(Vec<(Bytes, RowCopy)>, Omitted)> {
        let PushdownRequest { now_us, wanted, ref unused, ref tests, .. } = self.request;
        let counts = wanted == Wanted::RowCount;
        let format = if counts || !tests.is_empty() { Some(self.counting_format()?) } else { None };
        let part = RowPart { unused: unused.clone(), now: now_us };
        let (mut kept, mut omitted) = (Vec::new(), Omitted::default());
        for StoredRow { key, value, deletion } in rows {
            let (mut row, skipped) =
                RowCopy::decode_part(self.table.conflict, &value, &part).ok()?;
            omitted.bytes += skipped;
            if let (RowCopy::Cells(row), Some(timestamp)) = (&mut row, deletion) {
                row.delete(timestamp);
            }
            let key = omitted.last.insert(key);
            if let Some(format) = format.as_ref().filter(|_| !RowKey::is_of_static_row(key)) {
                let bytes = key.len() + row.bytes();
                format.fold(&mut row);
                let passes = format.count(key, &row).ok()? > 0;
                let is_deleted = !passes && format.living(&row) == 0;
                // A page may end within a round, and counts only the deleted rows before its end.
                if counts || (!passes && !is_deleted) {
                    omitted.rows += 1;
                    omitted.deleted += usize::from(is_deleted);
                    omitted.counted += usize::from(passes);
                    omitted.bytes += bytes;
                    continue;
                }
            }
            kept.push((key.clone(), row));
        }
        Some((kept, omitted))
    }
}

impl ColumnsTest {
    /// Converts all tests of a filter. Returns `None` if a replica cannot evaluate them.
    fn of_filter(filter: &Filter, table: &Table) -> Option<Vec<Self>> {
        let index_of = |selector: &ResolvedSelector| {
            let column = match selector.of {
                ValueSource::Partition(at) => table.partition_key().nth(at),
                ValueSource::Clustering(at) => table.clustering_key().nth(at),
                ValueSource::Regular(id) => {
                    table.columns.iter().find(|it| !it.kind.is_key() && it.id.0 == id)
                }
                _ => None,
            };
            let column =
                column.filter(|it| ResolvedSelector::of_column(it).as_ref() == Some(selector))?;
            table.columns.iter().position(|it| std::ptr::eq(it, column))
        };
        let convert = |test: &RowTest| {
            let columns = test.of.iter().map(index_of).collect::<Option<_>>()?;
            let RowTest { is_negated, analyzer, .. } = *test;
            Some(Self { columns, passes: test.passes.clone(), is_negated, analyzer })
        };
        Some(filter.tests()).filter(|it| it.len() <= TESTS_MAX)?.iter().map(convert).collect()
    }

    fn resolve(&self, table: &Table) -> Option<RowTest> {
        let of = self.columns.iter().map(|at| ResolvedSelector::of_column(table.columns.get(*at)?));
        let (of, passes) = (of.collect::<Option<_>>()?, self.passes.clone());
        let Self { is_negated, analyzer, .. } = *self;
        Some(RowTest { of, passes, is_negated, index: None, analyzer })
    }
}
