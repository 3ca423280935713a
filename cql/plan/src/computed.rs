//! Arithmetic on the current value of a column: `SET n = n + 1 … IF …`.
//!
//! Only a conditional statement may do this, because only its proposer reads and writes in one
//! step. The statement is bound like an assignment of the operand. The proposer then replaces that
//! value with the result (see `changes::deferred`).

use bytes::Bytes;
use schema::{Column, Table};

use super::error::PlanError;
use super::functions::{Calls, Function};
use super::guard::{Guardrail, Warnings, check_view_keys};

/// The bound arithmetic of one statement on one column.
#[derive(Debug, Clone)]
pub(super) struct ComputedColumn {
    pub(super) column: Column,
    /// The operators and their right operands, in statement order.
    pub(super) steps: Vec<(Function, Vec<u8>)>,
    /// Limits the result, because a text grows with each statement.
    pub(super) value_bytes: Guardrail,
}

impl ComputedColumn {
    /// Returns the new value of the column. Null stays null, as in Cassandra.
    pub(super) fn result(
        &self,
        (table, current): (&Table, Option<Vec<u8>>),
        calls: &Calls,
        warnings: &mut Warnings,
    ) -> Result<Option<Bytes>, PlanError> {
        let mut value = current;
        for (operator, operand) in &self.steps {
            value = operator.call(&[value, Some(operand.clone())], calls)?;
            calls.budget().spend(value.as_ref().map_or(0, Vec::len))?;
        }
        let bytes = value.as_ref().map_or(0, Vec::len);
        self.value_bytes.check_value(bytes, (table, &self.column), warnings)?;
        value.iter().try_for_each(|it| check_view_keys(table, &self.column, it))?;
        Ok(value.map(Bytes::from))
    }
}
