//! Guardrails: from where on a client is warned of what makes clusters ill, and from where on it is
//! refused.
//!
//! Law: what is looked at is at hand anyway. No guardrail reads or asks anything, so a partition or a
//! collection counts as far as one request meets it. Callers: `ddl`, `write`, `page`. Pure.

use schema::{Alteration, MetadataChange, RowKey, Snapshot, Table};

use super::error::PlanError;

/// How many warnings of one request are kept.
const WARNINGS_MAX: usize = 16;

/// A guardrail, which the configuration has as `guardrails.NAME_warn` and `guardrails.NAME_max`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Guardrail {
    /// Its name in the configuration.
    pub name: &'static str,
    /// More than this is warned of; 0: nothing is.
    pub warn: u64,
    /// More than this is refused; 0: nothing is.
    pub max: u64,
}

/// All guardrails with two limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Guardrails {
    /// Tables of the cluster.
    pub tables: Guardrail,
    /// Columns of a table.
    pub columns: Guardrail,
    /// Elements that a statement writes into a collection.
    pub collection_items: Guardrail,
    /// Bytes that a statement writes into a collection.
    pub collection_bytes: Guardrail,
    /// Bytes of a partition key.
    pub partition_key_bytes: Guardrail,
    /// Bytes of a value that is no collection, or of an element.
    pub value_bytes: Guardrail,
    /// Rows or ranges of rows that the IN relations of a statement select.
    pub selected: Guardrail,
    /// Rows of one partition that a request reads.
    pub partition_rows: Guardrail,
    /// Bytes of one partition that a request reads.
    pub partition_bytes: Guardrail,
    /// Rows that a page reads although nothing of them lives.
    pub deleted_rows: Guardrail,
}

/// What a client is warned of: each thing once, and no more than it can take in.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Warnings(Vec<String>);

impl Guardrail {
    /// Whether there is something to look at.
    pub(super) fn is_on(self) -> bool {
        self.warn > 0 || self.max > 0
    }

    /// Whether so many are worth a word.
    fn is_met(self, found: u64) -> bool {
        (self.warn > 0 && found > self.warn) || (self.max > 0 && found > self.max)
    }

    /// Refuses too many, and warns of many.
    ///
    /// # Errors
    /// [`PlanError::Guardrail`] where there are more than may be.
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

    /// Refuses too many.
    ///
    /// # Errors
    /// [`PlanError::Guardrail`] where there are more than may be.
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

    /// Warns of many.
    pub(super) fn warn(self, found: usize, warnings: &mut Warnings, what: impl FnOnce() -> String) {
        if self.warn > 0 && found as u64 > self.warn {
            let Self { name, warn, .. } = self;
            warnings.add(format!("{}; guardrails.{name}_warn is {warn}", what()));
        }
    }
}

impl Warnings {
    fn add(&mut self, warning: String) {
        if self.0.len() < WARNINGS_MAX && !self.0.contains(&warning) {
            self.0.push(warning);
        }
    }

    pub(super) fn into_vec(self) -> Vec<String> {
        self.0
    }
}

impl Guardrails {
    /// Looks at a change of the schema.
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
            _ => return Ok(()),
        };
        let what = || format!("table {keyspace}.{table} has {columns} columns");
        self.columns.check(columns, warnings, what)
    }

    /// Looks at the rows that a statement writes.
    pub(super) fn check_keys(
        &self,
        keys: &[RowKey],
        table: &Table,
        warnings: &mut Warnings,
    ) -> Result<(), PlanError> {
        self.check_selected(keys.len(), warnings)?;
        for key in keys {
            // A stored key is longer than the partition key in it.
            if self.partition_key_bytes.is_met(key.as_bytes().len() as u64) {
                let bytes = key.partition_key().len();
                self.partition_key_bytes.check(bytes, warnings, || {
                    format!("a partition key of {} has {bytes} bytes", table.full_name())
                })?;
            }
        }
        Ok(())
    }

    /// Looks at how much the IN relations of a statement select.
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

/// How many columns an alteration adds; none where it adds none.
fn added(alteration: &Alteration, table: &Table) -> Option<usize> {
    let Alteration::Add { columns, .. } = alteration else { return None };
    let is_new = |name: &str| table.column(name).is_none();
    Some(columns.iter().filter(|column| is_new(&column.0)).count())
}

#[cfg(test)]
mod tests;
