//! What each error or warning says about a conditional statement or a read.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use harness::Refusal;
use harness::checkers::linearizable::{Outcome, ReadKind};
use harness::cql::code;

use crate::client::Response;
use crate::host::{CONDITIONAL_SKEW_MAX, WRITE_TIMEOUT};

/// A proposer drops a forwarded statement that is this much older than the write timeout.
const FORWARDING_GRACE: Duration = Duration::from_secs(10);

/// The part of an error message that only the proposer of a statement produces.
const REPORTED_BY_PROPOSER: &str = "too few replicas confirmed";

/// Returns the outcome of a write that may still be on its way to the proposer at `end`.
pub(super) fn in_transit(end: Duration) -> Outcome {
    Outcome::Unknown { proposed_by: end + WRITE_TIMEOUT + FORWARDING_GRACE + CONDITIONAL_SKEW_MAX }
}

/// Returns the outcome of a write that has received an error at `end`.
///
/// # Errors
/// If a conditional write must not receive this error.
pub(super) fn of_error(
    error: &Refusal,
    write_type: Option<&str>,
    end: Duration,
) -> Result<Outcome> {
    Ok(match (error.code, write_type) {
        _ if is_rejection(error) => Outcome::Refused,
        (code::WRITE_TIMEOUT, Some("SIMPLE")) => Outcome::Chosen,
        (code::WRITE_TIMEOUT, Some("CAS")) if error.message.contains(REPORTED_BY_PROPOSER) => {
            Outcome::Unknown { proposed_by: end }
        }
        (code::WRITE_TIMEOUT, Some("CAS")) => in_transit(end),
        _ => bail!("unexpected error {error:?} with write type {write_type:?}"),
    })
}

/// Returns the guarantee of a read at QUORUM, which is weaker if it has used stand-ins.
pub(super) fn kind_of_quorum(response: &Response) -> ReadKind {
    let used_stand_ins = response.warnings.iter().any(|warning| warning.contains("stand-in"));
    if used_stand_ins { ReadKind::Sloppy } else { ReadKind::Quorum }
}

/// Fails if a read must not receive this error.
pub(super) fn check_read_error(error: &Refusal) -> Result<()> {
    ensure!(is_rejection(error) || error.code == code::READ_TIMEOUT, "unexpected error {error:?}");
    Ok(())
}

/// Whether the error says that the statement was not executed.
fn is_rejection(error: &Refusal) -> bool {
    // A node may learn of a new table slightly later than others.
    matches!(error.code, code::UNAVAILABLE | code::OVERLOADED | code::BOOTSTRAPPING)
        || error.message.starts_with("unconfigured table")
}
