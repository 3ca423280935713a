//! Tells the contacted node how a backup or a restore has ended, for its events and metrics.
//!
//! Errors are ignored, because the node may be down.

use std::fmt::Display;
use std::time::Duration;

use api::{BackupFailure, RestoreOutcome};

use super::AdminArgs;
use super::http::Answer;

/// The longest delay of the command's exit.
const LIMIT: Duration = Duration::from_secs(10);

/// Reports that a backup could not be taken.
pub(super) fn report_failure(admin: &AdminArgs, why: &dyn Display) {
    let failure = BackupFailure { error: why.to_string() };
    let _ = Answer::post_within(admin, "/api/backup/export/failed", &failure, LIMIT);
}

/// Reports the end of a restore whose tables the node has prepared.
pub(super) fn report_restore(admin: &AdminArgs, outcome: &RestoreOutcome) {
    let _ = Answer::post_within(admin, "/api/restore/ended", outcome, LIMIT);
}
