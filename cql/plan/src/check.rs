//! Plans a CHECK: a conditional statement that tests a row and changes nothing.

use sql::{Check, Using};

use super::bind::Markers;
use super::catalog::PrepareContext;
use super::condition::ConditionPlan;
use super::error::{ConditionError, PlanError};
use super::key::KeyPlan;
use super::using::{UsingPlan, Verb};
use super::write::WriteTarget;

/// Returns the row that the statement tests, with its condition.
pub(super) fn target(
    check: &Check,
    session: PrepareContext<'_>,
    markers: &mut Markers,
) -> Result<WriteTarget, PlanError> {
    let table = session.stored(&check.table)?;
    markers.set_table(&table);
    let using = Using::default();
    let condition = ConditionPlan::new(Some(&check.condition), (&using, &[]), &table, markers)?;
    let mut key = KeyPlan::of_relations(&table, &check.relations, Verb::Check, markers)?;
    let is_static =
        matches!(&condition, Some(it @ ConditionPlan::Columns(_)) if !it.tests_regular());
    if is_static && !key.has_clustering() {
        key = key.into_static(Verb::Check.name())?;
    }
    if !key.is_rows() {
        return Err(ConditionError::CheckRange.into());
    }
    let target = WriteTarget::new(Verb::Check, table, key, UsingPlan::default(), &[], markers)?;
    target.with_condition(condition)
}
