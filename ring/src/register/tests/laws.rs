//! The register's invariants, checked by an observer that sees every result returned to a client.

use super::super::goal::EPOCHS_SKIPPED;
use super::super::{ProposeError, RegisterValue};
use super::value::{Rejected, Task, Value};

/// The description of an invariant violation.
pub(super) type Violation = String;

/// Every value that is known to be chosen, oldest first.
#[derive(Clone, Hash, Debug, Default)]
pub(super) struct Chosen(Vec<Value>);

impl Chosen {
    pub(super) fn newest(&self) -> Option<&Value> {
        self.0.last()
    }

    pub(super) fn newest_epoch(&self) -> u64 {
        self.newest().map_or(0, |value| value.epoch)
    }

    /// Records a chosen value. Checks that each version has one value, that each value extends all
    /// earlier ones, and that no change is applied twice.
    pub(super) fn note(&mut self, value: &Value) -> Result<(), Violation> {
        if self.0.contains(value) {
            return Ok(());
        }
        for (index, change) in value.changes.iter().enumerate() {
            if value.changes[..index].contains(change) {
                return Err(format!("{change} was applied twice: {value:?}"));
            }
        }
        if value.changes.len() as u64 != value.epoch % EPOCHS_SKIPPED {
            return Err(format!("an epoch without a change: {value:?}"));
        }
        for other in &self.0 {
            let (older, newer) =
                if other.version() < value.version() { (other, value) } else { (value, other) };
            if older.version() == newer.version() && older != newer {
                return Err(format!("one version, two values: {older:?}, {newer:?}"));
            }
            if !newer.changes.starts_with(&older.changes) {
                return Err(format!("{newer:?} does not contain {older:?}"));
            }
        }
        self.0.push(value.clone());
        self.0.sort_by_key(RegisterValue::version);
        Ok(())
    }

    /// Checks that a result contains the change and everything chosen before the request started.
    pub(super) fn check_answer(task: &Task, floor: u64, value: &Value) -> Result<(), Violation> {
        if task.change().is_some_and(|change| !value.remembers(change)) {
            return Err(format!("{task:?} was acknowledged by {value:?}"));
        }
        if !matches!(task, Task::Form(_)) && value.epoch < floor {
            return Err(format!("{task:?} went back from epoch {floor} to {value:?}"));
        }
        Ok(())
    }

    /// Checks that a rejection is based on a chosen value.
    pub(super) fn check_rejection(&self, reject: &Rejected) -> Result<(), Violation> {
        match reject {
            Rejected::Contains(change) if !self.0.iter().any(|value| value.remembers(*change)) => {
                Err(format!("refused because of {change}, which was never chosen"))
            }
            _ => Ok(()),
        }
    }
}

/// Rejects the errors that only a bug in the register can cause.
pub(super) fn check_failure(error: &ProposeError) -> Result<(), Violation> {
    match error {
        ProposeError::StateLost | ProposeError::BadChange { .. } => Err(error.to_string()),
        _ => Ok(()),
    }
}
