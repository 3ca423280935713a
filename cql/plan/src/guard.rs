//! Guardrails: thresholds that warn about or reject usage that harms a cluster.
//!
//! Invariant: guardrails inspect only data that the request already has, and cause no extra reads.
//! A CQL partition or a collection is therefore measured only as far as one request touches it.

use schema::{Alteration, IndexSpec, MetadataChange, RowKey, Snapshot, Table};

use super::error::PlanError;

/// The maximum number of warnings per request.
const WARNINGS_MAX: usize = 16;

/// A guardrail, configured by `guardrails.NAME_warn` and `guardrails.NAME_max`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Guardrail {
    /// Its name in the configuration.
    pub name: &'static str,
    /// Values above this trigger a warning. 0 disables the warning.
    pub warn: u64,
    /// Values above this are rejected. 0 disables the limit.
    pub max: u64,
}

/// All guardrails that have both a warning and a rejection threshold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Guardrails {
    /// Tables in the cluster.
    pub tables: Guardrail,
    /// Columns in a table.
    pub columns: Guardrail,
    /// Secondary indexes of a table.
    pub indexes: Guardrail,
    /// Elements that a statement writes into a collection.
    pub collection_items: Guardrail,
    /// Bytes that a statement writes into a collection.
    pub collection_bytes: Guardrail,
    /// Bytes of a partition key.
    pub partition_key_bytes: Guardrail,
    /// Bytes of a non-collection value or of a collection element.
    pub value_bytes: Guardrail,
    /// Rows or ranges of rows that the IN relations of a statement select.
    pub selected: Guardrail,
    /// Rows of one partition that a request reads.
    pub partition_rows: Guardrail,
    /// Bytes of one partition that a request reads.
    pub partition_bytes: Guardrail,
    /// Deleted or expired rows that one page reads.
    pub deleted_rows: Guardrail,
}

/// The warnings for a client, deduplicated and limited to [`WARNINGS_MAX`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Warnings(Vec<String>);

/// Refuses a value that cannot be in the key of a materialized view, which would then lack the row.
pub(super) fn check_view_keys(
    table: &Table,
    column: &schema::Column,
    value: &[u8],
) -> Result<(), PlanError> {
    let keys = table.views.iter().flat_map(|view| &view.key);
    for (_, kind) in keys.filter(|(id, _)| *id == column.id) {
        if value.len() > ring::KEY_BYTES_MAX {
            return Err(PlanError::KeyTooLong { len: value.len() });
        }
        if matches!(kind, schema::ColumnKind::Clustering(..)) && column.ty.is_empty_value(value) {
            return Err(PlanError::EmptyKey);
        }
    }
    Ok(())
}

impl Guardrail {
    /// Checks the size of a value that is written to a column.
    pub(super) fn check_value(
        &self,
        bytes: usize,
        (table, column): (&Table, &schema::Column),
        warnings: &mut Warnings,
    ) -> Result<(), PlanError> {
        self.check(bytes, warnings, || {
            format!("a value of {} in {} has {bytes} bytes", column.name, table.full_name())
        })
    }

    /// Whether either threshold is enabled.
    pub(super) fn is_on(self) -> bool {
        self.warn > 0 || self.max > 0
    }

    /// Whether `found` exceeds either threshold.
    fn is_met(self, found: u64) -> bool {
        (self.warn > 0 && found > self.warn) || (self.max > 0 && found > self.max)
    }

    /// Checks `found` against both thresholds.
    ///
    /// # Errors
    /// Returns [`PlanError::Guardrail`] if `found` exceeds `max`.
    pub(super) fn check(
        self,
        found: usize,
        warnings: &mut Warnings,
        what: impl Fn() -> String,
    ) -> Result<(), PlanError> {
        self.refuse(found, &what)?;
        self.warn(found, warnings, what);
        Ok(())
    }

    /// Checks `found` against the rejection threshold.
    ///
    /// # Errors
    /// Returns [`PlanError::Guardrail`] if `found` exceeds `max`.
    pub(super) fn refuse(
        self,
        found: usize,
        what: impl FnOnce() -> String,
    ) -> Result<(), PlanError> {
        if self.max > 0 && found as u64 > self.max {
            return Err(PlanError::Guardrail { what: what(), name: self.name, max: self.max });
        }
        Ok(())
    }

    /// Adds a warning if `found` exceeds the warning threshold.
    pub(super) fn warn(self, found: usize, warnings: &mut Warnings, what: impl FnOnce() -> String) {
        if self.warn > 0 && found as u64 > self.warn {
            let Self { name, warn, .. } = self;
            warnings.add(format!("{}; guardrails.{name}_warn is {warn}", what()));
        }
    }
}

impl Warnings {
    pub(super) fn add(&mut self, warning: String) {
        if self.0.len() < WARNINGS_MAX && !self.0.contains(&warning) {
            self.0.push(warning);
        }
    }

    pub(super) fn into_vec(self) -> Vec<String> {
        self.0
    }
}

impl Guardrails {
    /// Checks the table, column and index counts that result from a schema change.
    pub(super) fn check_schema(
        &self,
        change: &MetadataChange,
        snapshot: &Snapshot,
        warnings: &mut Warnings,
    ) -> Result<(), PlanError> {
        let (keyspace, table, columns) = match change {
            MetadataChange::CreateTable { spec, .. }
                if snapshot.table(&spec.keyspace, &spec.name).is_none() =>
            {
                let keyspaces = snapshot.keyspaces.values();
                let tables = 1 + keyspaces.map(|keyspace| keyspace.tables.len()).sum::<usize>();
                self.tables.check(tables, warnings, || format!("there are {tables} tables"))?;
                (&spec.keyspace, &spec.name, spec.columns.len())
            }
            MetadataChange::AlterTable { keyspace, name, alteration, .. } => {
                let Some(table) = snapshot.table(keyspace, name) else { return Ok(()) };
                let Some(added) = added(alteration, table) else { return Ok(()) };
                (keyspace, name, table.columns.len() + added)
            }
            MetadataChange::CreateIndex { spec, .. } => {
                return self.check_index(spec, snapshot, warnings);
            }
            _ => return Ok(()),
        };
        let what = || format!("table {keyspace}.{table} has {columns} columns");
        self.columns.check(columns, warnings, what)
    }

    fn check_index(
        &self,
        spec: &IndexSpec,
        snapshot: &Snapshot,
        warnings: &mut Warnings,
    ) -> Result<(), PlanError> {
        let Some(table) = snapshot.table(&spec.keyspace, &spec.table) else { return Ok(()) };
        // Applications repeat CREATE INDEX IF NOT EXISTS at each start.
        if spec.existing_in(table).is_some() {
            return Ok(());
        }
        let count = table.indexes.len() + 1;
        let what = || format!("table {} has {count} indexes", table.full_name());
        self.indexes.check(count, warnings, what)
    }

    /// Checks the number of rows that a statement writes and the size of their partition keys.
    pub(super) fn check_keys(
        &self,
        keys: &[RowKey],
        table: &Table,
        warnings: &mut Warnings,
    ) -> Result<(), PlanError> {
        self.check_selected(keys.len(), warnings)?;
        for key in keys {
            // Cheap pre-check: a stored key is longer than the partition key that it contains.
            if self.partition_key_bytes.is_met(key.as_bytes().len() as u64) {
                let bytes = key.partition_key().len();
                self.partition_key_bytes.check(bytes, warnings, || {
                    format!("a partition key of {} has {bytes} bytes", table.full_name())
                })?;
            }
        }
        Ok(())
    }

    /// Checks the number of rows or ranges that a statement's IN relations select.
    pub(super) fn check_selected(
        &self,
        count: usize,
        warnings: &mut Warnings,
    ) -> Result<(), PlanError> {
        self.selected.check(count, warnings, || {
            format!("the IN relations select {count} rows or ranges of rows")
        })
    }
}

/// Returns the number of new columns, or `None` if the alteration is not an ADD.
fn added(alteration: &Alteration, table: &Table) -> Option<usize> {
    let Alteration::Add { columns, .. } = alteration else { return None };
    let is_new = |name: &str| table.column(name).is_none();
    Some(columns.iter().filter(|column| is_new(&column.0)).count())
}

#[cfg(test)]
mod tests;
