//! Determines which static rows a statement addresses. Each CQL partition has at most one static
//! row, which holds its static columns.
//!
//! ```text
//! UPDATE t SET s = 1 WHERE k = 1              only the static row
//! UPDATE t SET s = 1, v = 2 WHERE k = 1 …     a row, and the static row of its partition
//! DELETE FROM t WHERE k = 1                   all rows and the static row
//! DELETE FROM t WHERE k = 1 AND c > 0         only regular rows
//! ```
//!
//! Invariant: the statement's text alone determines whether a range includes the static row. A
//! slice excludes it even if the slice covers every possible clustering key.

use std::sync::Arc;

use schema::{Column, Table};

use super::{Slice, TokenSlice, choices, partition_key_missing};
use crate::bind::Expression;
use crate::column::has_static;
use crate::error::{PlanError, StaticError};
use crate::key::KeyPlan;

impl KeyPlan {
    /// Plans the key of an INSERT that writes only the static row.
    pub(crate) fn of_static_row(
        table: &Arc<Table>,
        value_of: impl Fn(&Column) -> Option<Expression>,
    ) -> Result<Self, PlanError> {
        let partition = table.partition_key().collect();
        Ok(Self {
            table: Arc::clone(table),
            partition: Some(choices(partition, &value_of, partition_key_missing)?),
            tokens: TokenSlice::default(),
            clustering: Vec::new(),
            slice: Slice::default(),
            is_static: true,
            is_read: false,
        })
    }

    /// Makes the plan address the static rows of its partitions instead of regular rows.
    ///
    /// # Errors
    /// Returns [`StaticError::Restricted`] for `verb` if the statement restricts clustering
    /// columns.
    pub(crate) fn into_static(self, verb: &'static str) -> Result<Self, PlanError> {
        if self.has_clustering() {
            return Err(StaticError::Restricted { verb }.into());
        }
        Ok(Self { is_static: true, ..self })
    }

    /// Whether the plan addresses only static rows.
    pub(crate) fn is_static(&self) -> bool {
        self.is_static
    }

    /// Whether the ranges include static rows, which is so if they cover whole partitions.
    pub(super) fn takes_static_rows(&self) -> bool {
        has_static(&self.table) && !self.has_clustering()
    }
}
