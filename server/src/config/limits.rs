//! Converts the configuration into the planner's per-statement limits.

use plan::{Guardrail, Guardrails, Limits};
use repair::version::SiblingLimits;
use schema::Conflict;

use super::{ByteSize, Config, DefaultConflict, GuardrailConfig};
use crate::durations::signed_micros;

impl Config {
    /// Returns the limits for one statement.
    pub fn limits(&self) -> Limits {
        let sealed_age_max = self.gc.age / 2;
        Limits {
            sealed_age_max_us: signed_micros(sealed_age_max),
            siblings: SiblingLimits {
                warn: self.siblings.warn as usize,
                max: self.siblings.max as usize,
                bytes_max: self.siblings.bytes_max.as_len(),
            },
            delete_rows_max: self.guardrails.delete_rows_max,
            page_rows_max: self.guardrails.page_rows_max,
            result_bytes_max: self.guardrails.result_bytes_max.as_len(),
            statement_bytes_max: self.guardrails.statement_bytes_max.as_len(),
            batch_statements_max: self.guardrails.batch_statements_max,
            batch_bytes_max: self.guardrails.batch_bytes_max.as_len(),
            future_max_us: signed_micros(self.clock.future_max),
            in_max: match self.guardrails.in_max {
                0 => u32::MAX,
                max => max,
            },
            guardrails: self.guardrails.guardrails(),
            default_conflict: match self.tables.default_conflict {
                DefaultConflict::Unset => None,
                DefaultConflict::Siblings => Some(Conflict::Siblings),
                DefaultConflict::Merge => Some(Conflict::Merge),
                DefaultConflict::Lww => Some(Conflict::Lww),
            },
        }
    }
}

impl GuardrailConfig {
    /// Returns the limits that have a warning threshold.
    fn guardrails(&self) -> Guardrails {
        let of = |name, warn: u64, max: u64| Guardrail { name, warn, max };
        let count = |name, warn: u32, max: u32| of(name, warn.into(), max.into());
        let size = |name, warn: ByteSize, max: ByteSize| of(name, warn.bytes(), max.bytes());
        Guardrails {
            tables: count("tables", self.tables_warn, self.tables_max),
            columns: count("columns", self.columns_warn, self.columns_max),
            indexes: count("indexes", self.indexes_warn, self.indexes_max),
            collection_items: count(
                "collection_items",
                self.collection_items_warn,
                self.collection_items_max,
            ),
            collection_bytes: size(
                "collection_bytes",
                self.collection_bytes_warn,
                self.collection_bytes_max,
            ),
            partition_key_bytes: size(
                "partition_key_bytes",
                self.partition_key_bytes_warn,
                self.partition_key_bytes_max,
            ),
            value_bytes: size("value_bytes", self.value_bytes_warn, self.value_bytes_max),
            partition_rows: count(
                "partition_rows",
                self.partition_rows_warn,
                self.partition_rows_max,
            ),
            partition_bytes: size(
                "partition_bytes",
                self.partition_bytes_warn,
                self.partition_bytes_max,
            ),
            deleted_rows: count("deleted_rows", self.deleted_rows_warn, self.deleted_rows_max),
            selected: count("in", self.in_warn, 0),
        }
    }
}
