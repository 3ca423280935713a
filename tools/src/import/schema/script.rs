//! The statements that an import runs before or after it copies rows, and its warnings.

use driver::{Request, Session};
use shell::common::print::harmless_lines;
use shell::common::screen::note;

use super::error::SchemaError;
use super::query::refusal;

/// Statements in the order of their dependencies.
#[derive(Debug, Default)]
pub(super) struct Script {
    steps: Vec<Step>,
    /// What is left out or changed.
    pub(super) warnings: Vec<String>,
}

struct Step {
    statement: String,
    /// The name of an object that the import can do without, if the target refuses it.
    dispensable: Option<String>,
}

impl Script {
    pub(super) fn push(&mut self, statement: String) {
        self.steps.push(Step { statement, dispensable: None });
    }

    /// Adds a statement whose refusal only leaves `object` out.
    pub(super) fn attempt(&mut self, object: String, statement: String) {
        self.steps.push(Step { statement, dispensable: Some(object) });
    }

    pub(super) fn leave_out(&mut self, object: &str, why: &str) {
        self.warnings.push(left_out(object, why));
    }

    /// Returns the statements without password hashes.
    pub(super) fn statements(&self) -> Vec<String> {
        self.steps.iter().map(|step| format!("{};", step.shown())).collect()
    }

    /// Runs the statements, and prints the target's warnings.
    pub(super) async fn run(&self, target: &Session) -> Result<(), SchemaError> {
        for step in &self.steps {
            let warnings = match target.execute(Request::from(step.statement.clone())).await {
                Ok(answer) => answer.warnings,
                Err(error) => {
                    let Some((object, why)) = step.dispensable.as_ref().zip(refusal(&error)) else {
                        let why = sql::mask_hashes(&error.to_string()).into_owned();
                        return Err(SchemaError::Create { statement: step.shown(), why });
                    };
                    vec![left_out(object, &why)]
                }
            };
            for warning in warnings {
                note(&format!("warning: {}", harmless_lines(&warning)));
            }
        }
        Ok(())
    }
}

impl Step {
    fn shown(&self) -> String {
        sql::mask_hashes(&self.statement).into_owned()
    }
}

impl std::fmt::Debug for Step {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.shown())
    }
}

fn left_out(object: &str, why: &str) -> String {
    format!("{object} is left out: {why}")
}
