//! Plans the protocol's BATCH request, whose statements were prepared separately.

use std::sync::Arc;

use sql::BatchKind;

use super::batch::{statement_of, together};
use super::context::BindContext;
use super::error::PlanError;
use super::plan::Plan;
use super::prepared::Prepared;
use super::using::UsingPlan;

/// Plans a BATCH request from its statements and their values.
///
/// # Errors
/// Returns [`PlanError`] if a statement is invalid or is not allowed in a batch.
pub fn bind_batch(
    kind: wire::BatchKind,
    statements: &[(Arc<Prepared>, wire::Values)],
    request: &BindContext<'_>,
) -> Result<Plan, PlanError> {
    let level = UsingPlan::default().write_level(request.consistency)?;
    let request = BindContext { consistency: level, ..*request };
    let mut bound = Vec::with_capacity(statements.len());
    for (number, (prepared, values)) in (0..).zip(statements) {
        bound.push(prepared.modification(values, &statement_of(&request, number))?);
    }
    let kind = match kind {
        wire::BatchKind::Logged => BatchKind::Logged,
        wire::BatchKind::Unlogged => BatchKind::Unlogged,
        wire::BatchKind::Counter => BatchKind::Counter,
    };
    together(kind, bound.iter().map(|(statement, values)| (*statement, values)), &request)
}
