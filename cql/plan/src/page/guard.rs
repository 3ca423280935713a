//! Read guardrails: the rows and bytes that a page reads from one CQL partition, and the deleted
//! rows that it reads.

use std::sync::Arc;

use bytes::Bytes;
use schema::{PartitionPrefix, RowCopy, Table};

use crate::context::BindContext;
use crate::error::PlanError;
use crate::guard::{Guardrail, Warnings};
use crate::key::RowRange;

/// Tracks the read guardrails of one page.
#[derive(Debug, Clone)]
pub(super) struct PageGuard {
    table: Arc<Table>,
    partition_rows: Guardrail,
    partition_bytes: Guardrail,
    deleted_rows: Guardrail,
    /// The current CQL partition, whose rows and bytes are counted. Scans are not counted.
    partition: Option<PartitionPrefix>,
    rows: usize,
    bytes: usize,
    warnings: Warnings,
}

impl PageGuard {
    /// Creates the guard for a request that selects `ranges` row ranges.
    pub(super) fn new(
        table: &Arc<Table>,
        ranges: usize,
        request: &BindContext<'_>,
    ) -> Result<Self, PlanError> {
        let guardrails = &request.limits.guardrails;
        let mut warnings = Warnings::default();
        // Check the IN relations only on the first page, to avoid repeating the warning.
        if request.paging_state.is_none() {
            guardrails.check_selected(ranges, &mut warnings)?;
        }
        Ok(Self {
            table: Arc::clone(table),
            partition_rows: guardrails.partition_rows,
            partition_bytes: guardrails.partition_bytes,
            deleted_rows: guardrails.deleted_rows,
            partition: None,
            rows: 0,
            bytes: 0,
            warnings,
        })
    }

    /// Counts the rows of a round and checks the partition limits.
    pub(super) fn meet(
        &mut self,
        row_range: Option<&RowRange>,
        rows: &[(Bytes, RowCopy)],
    ) -> Result<(), PlanError> {
        let sized = if self.partition_bytes.is_on() { rows } else { &[] };
        let bytes = sized.iter().map(|(key, row)| key.len() + row.bytes());
        self.count(row_range, rows.len(), bytes)
    }

    /// Like [`Self::meet`], given the number of rows and their sizes.
    pub(super) fn count(
        &mut self,
        row_range: Option<&RowRange>,
        rows: usize,
        bytes: impl IntoIterator<Item = usize>,
    ) -> Result<(), PlanError> {
        if !self.add(row_range, rows, bytes) {
            return Ok(());
        }
        self.partition_rows.refuse(self.rows, || self.read(self.rows, "rows"))?;
        self.partition_bytes.refuse(self.bytes, || self.read(self.bytes, "bytes"))
    }

    /// Counts rows without a check. Returns `false` for a scan.
    pub(super) fn add(
        &mut self,
        row_range: Option<&RowRange>,
        rows: usize,
        bytes: impl IntoIterator<Item = usize>,
    ) -> bool {
        let Some(RowRange::Partition { partition, .. }) = row_range else { return false };
        if self.partition.as_ref() != Some(partition) {
            self.leave_partition();
            self.partition = Some(partition.clone());
        }
        self.rows = self.rows.saturating_add(rows);
        self.bytes = bytes.into_iter().fold(self.bytes, usize::saturating_add);
        true
    }

    /// Fails if the page has read too many deleted rows.
    pub(super) fn check_deleted(&self, deleted: usize) -> Result<(), PlanError> {
        self.deleted_rows.refuse(deleted, || self.deleted(deleted))
    }

    /// Returns all warnings for the client.
    pub(super) fn finish(mut self, deleted: usize) -> Vec<String> {
        self.leave_partition();
        let mut warnings = std::mem::take(&mut self.warnings);
        self.deleted_rows.warn(deleted, &mut warnings, || self.deleted(deleted));
        warnings.into_vec()
    }

    fn leave_partition(&mut self) {
        let mut warnings = std::mem::take(&mut self.warnings);
        self.partition_rows.warn(self.rows, &mut warnings, || self.read(self.rows, "rows"));
        self.partition_bytes.warn(self.bytes, &mut warnings, || self.read(self.bytes, "bytes"));
        self.warnings = warnings;
        (self.partition, self.rows, self.bytes) = (None, 0, 0);
    }

    fn read(&self, amount: usize, unit: &str) -> String {
        format!("{amount} {unit} of one partition of {} were read", self.table.full_name())
    }

    fn deleted(&self, deleted: usize) -> String {
        format!("{deleted} deleted rows of {} were read", self.table.full_name())
    }
}
