//! Plans LIMIT and PER PARTITION LIMIT, for both user tables and system tables.

use sql::Select;
use types::CqlType;

use super::bind::{BoundValues, Expression, Markers};
use super::error::PlanError;
use super::project::Projection;

/// Plans the operand of PER PARTITION LIMIT.
pub(super) fn per_partition(
    select: &Select,
    shown: &Projection,
    markers: &mut Markers,
) -> Result<Option<Expression>, PlanError> {
    let Some(term) = &select.per_partition_limit else { return Ok(None) };
    if select.is_distinct {
        return Err(PlanError::PerPartitionLimit { clause: "SELECT DISTINCT" });
    }
    if shown.is_total() && select.group_by.is_empty() {
        return Err(PlanError::PerPartitionLimit { clause: "aggregate" });
    }
    markers.expression(term, "[per_partition_limit]", &CqlType::Int).map(Some)
}

/// Plans the operand of LIMIT.
pub(super) fn limit(
    select: &Select,
    markers: &mut Markers,
) -> Result<Option<Expression>, PlanError> {
    let limit = select.limit.as_ref();
    limit.map(|term| markers.expression(term, "[limit]", &CqlType::Int)).transpose()
}

/// Binds a limit. Returns `None` if the clause is absent or its value is unset.
pub(super) fn bind_limit(
    limit: Option<&Expression>,
    clause: &'static str,
    values: &BoundValues<'_>,
) -> Result<Option<usize>, PlanError> {
    let Some(limit) = limit.map(|limit| limit.bind_int(values)).transpose()?.flatten() else {
        return Ok(None);
    };
    match usize::try_from(limit) {
        Ok(limit) if limit > 0 => Ok(Some(limit)),
        _ => Err(PlanError::Limit { clause }),
    }
}
