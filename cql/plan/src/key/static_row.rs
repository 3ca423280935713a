//! Which static rows a statement is about: of each partition there is at most one, for the columns that
//! all of its rows share.
//!
//! ```text
//! UPDATE t SET s = 1 WHERE k = 1              the static row alone
//! UPDATE t SET s = 1, v = 2 WHERE k = 1 …     a row, and the static row of its partition
//! DELETE FROM t WHERE k = 1                   all rows and the static row
//! DELETE FROM t WHERE k = 1 AND c > 0         rows
//! ```
//!
//! Law: whether a range has the static row follows from the text of the statement. A slice may hold every
//! clustering key there can be and is still none of the whole partition.

use std::sync::Arc;

use schema::{Column, Table};

use super::{Slice, TokenSlice, choices, partition_key_missing};
use crate::bind::Expression;
use crate::column::has_static;
use crate::error::{PlanError, StaticError};
use crate::key::KeyPlan;

impl KeyPlan {
    /// The static row of the partition that an INSERT names.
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
        })
    }

    /// The static rows of the partitions, in the place of rows.
    ///
    /// # Errors
    /// [`StaticError::Restricted`] where the statement, which begins with `verb`, names rows too.
    pub(crate) fn into_static(self, verb: &'static str) -> Result<Self, PlanError> {
        if self.has_clustering() {
            return Err(StaticError::Restricted { verb }.into());
        }
        Ok(Self { is_static: true, ..self })
    }

    /// Whether it is static rows that are meant, and no others.
    pub(crate) fn is_static(&self) -> bool {
        self.is_static
    }

    /// Whether ranges of partitions have their static rows: those of whole partitions.
    pub(super) fn takes_static_rows(&self) -> bool {
        has_static(&self.table) && !self.has_clustering()
    }
}
