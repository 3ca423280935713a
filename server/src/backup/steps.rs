//! Executes the steps of a backup on one node.
//!
//! ```text
//! Begin    retain the log records of finished batches
//! Copy     write a checkpoint into the unfinished part
//! Cut      fix the set of logged batches, and pause the acknowledgement of new ones
//! Finish   end the pause, add the batches and the manifest, and rename the part
//! ```
//!
//! Each backup has its own session, so backups that overlap do not disturb each other. A session ends
//! when a step fails, when another backup resumes in its directory, or after [`SESSION_MAX`].
//!
//! Invariant: a node writes one part at a time, and only for a session that has not ended.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use api::Copied;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, OwnedMutexGuard};
use tokio::time::{Instant, sleep_until, timeout};

use super::error::BackupError;
use super::exports::Exports;
use super::logged_rows::encode_cut;
use super::part_writer::{CopyOrder, PartWriter, checked};
use crate::clock::Clock;
use crate::cluster::Cluster;
use crate::replica::{Replica, Retention};

/// How long a node waits for the last step. It exceeds the sum of the coordinator's timeouts.
pub(super) const SESSION_MAX: Duration = Duration::from_mins(3);

/// The maximum number of sessions. Each can hold [`RETAINED_BYTES_MAX`].
const SESSIONS_MAX: usize = 4;

/// The longest pause after a cut. It is below the timeout for storing a batch, and far below the
/// delay of a replay.
pub(super) const PAUSE_MAX: Duration = Duration::from_millis(500);

/// The limit on the retained records of finished batches.
pub(super) const RETAINED_BYTES_MAX: usize = 64 << 20;

/// A request from the coordinator of a backup. The number is the backup's id. Variants may only be
/// appended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Step {
    Begin(u128),
    Copy(CopyOrder),
    Cut(u128),
    Finish(u128),
    /// Like [`Step::Copy`], but into the temporary directory of an export with the backup's id.
    CopyTemporarily(CopyOrder),
}

/// The response to [`Step::Finish`]. The other steps respond with `None`.
pub(super) type StepOutcome = Option<(Copied, Coverage)>;

/// Which logged batches a part contains. Variants may only be appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Coverage {
    /// All that the node held during the backup.
    Complete,
    /// Some finished batches could not be retained.
    Gaps,
    /// The part is from an earlier attempt.
    EarlierAttempt,
}

/// This node's side of a backup.
pub(super) struct Participant {
    cluster: Arc<Cluster>,
    replica: Arc<Replica>,
    clock: Arc<dyn Clock>,
    gc_age: Duration,
    exports: Arc<Exports>,
    /// Held while this node writes into a part.
    writing: Arc<tokio::sync::Mutex<()>>,
    /// By the id of the backup.
    sessions: Mutex<BTreeMap<u128, Session>>,
    /// Notified when a session begins.
    begun: Notify,
}

/// The right to write into a part.
type WriteGuard = OwnedMutexGuard<()>;

/// The state of a backup between its steps.
struct Session {
    begun: Instant,
    retention: Retention,
    part: Option<PartWriter>,
}

impl Participant {
    pub(super) fn new(
        cluster: Arc<Cluster>,
        replica: Arc<Replica>,
        clock: Arc<dyn Clock>,
        gc_age: Duration,
        exports: Arc<Exports>,
    ) -> Self {
        let (writing, sessions, begun) = (Arc::default(), Mutex::default(), Notify::new());
        Self { cluster, replica, clock, gc_age, exports, writing, sessions, begun }
    }

    /// Executes one step.
    pub(super) async fn execute(&self, step: Step) -> Result<StepOutcome, BackupError> {
        let (backup, outcome) = match step {
            Step::Begin(backup) => (backup, self.begin(backup).map(|()| None)),
            Step::Copy(order) => {
                let folder = checked(&order.folder);
                (order.backup, self.copy(order, folder).await.map(|()| None))
            }
            Step::CopyTemporarily(order) => {
                let folder = self.exports.reserve(order.backup);
                (order.backup, self.copy(order, folder).await.map(|()| None))
            }
            Step::Cut(backup) => (backup, self.cut(backup).map(|()| None)),
            Step::Finish(backup) => (backup, self.finish(backup).await.map(Some)),
        };
        if outcome.is_err() {
            self.sessions.lock().remove(&backup);
        }
        outcome
    }

    /// Ends the sessions that their coordinators have abandoned. Never returns.
    pub(super) async fn expire_sessions(&self) {
        let deadline = || self.sessions.lock().values().map(|it| it.begun + SESSION_MAX).min();
        loop {
            self.begun.notified().await;
            while let Some(deadline) = deadline() {
                sleep_until(deadline).await;
                let mut sessions = self.sessions.lock();
                for _ in sessions.extract_if(.., |_, it| it.begun + SESSION_MAX <= deadline) {
                    tracing::info!("gave up a backup that its coordinator did not finish");
                }
            }
        }
    }

    fn begin(&self, backup: u128) -> Result<(), BackupError> {
        let mut sessions = self.sessions.lock();
        if sessions.len() >= SESSIONS_MAX {
            return Err(BackupError::Busy);
        }
        let retention = self.replica.batch_log().retain(RETAINED_BYTES_MAX);
        sessions.insert(backup, Session { begun: self.clock.now(), retention, part: None });
        self.begun.notify_one();
        Ok(())
    }

    async fn copy(
        &self,
        order: CopyOrder,
        folder: Result<PathBuf, BackupError>,
    ) -> Result<(), BackupError> {
        let backup = order.backup;
        let guard = self.lock_for_writing().await?;
        // The rows of retained batches are as old as the session, like those of an earlier copy.
        let begun = self.with_session(backup, |session| session.begun)?;
        let wait = self.cluster.snapshot().map_or(self.gc_age, |it| it.shortest_wait(self.gc_age));
        if self.clock.now() > begun + wait / 2 {
            return Err(BackupError::Apart);
        }
        let (part, _guard) = self.checkpoint(guard, order, folder?).await?;
        self.with_session(backup, |session| session.part = Some(part))
    }

    fn cut(&self, backup: u128) -> Result<(), BackupError> {
        self.with_session(backup, |session| session.retention.cut(self.clock.now() + PAUSE_MAX))
    }

    async fn finish(&self, backup: u128) -> Result<(Copied, Coverage), BackupError> {
        self.with_session(backup, |session| session.retention.resume())?;
        let guard = self.lock_for_writing().await?;
        let session = self.sessions.lock().remove(&backup);
        let Some(Session { retention, part: Some(part), .. }) = session else {
            return Err(BackupError::Interrupted);
        };
        let cluster = Arc::clone(&self.cluster);
        let finished = write(guard, move || {
            if part.is_from_earlier_attempt() {
                return Ok((part.finish(&cluster, None)?, Coverage::EarlierAttempt));
            }
            let cut = retention.into_records()?;
            let coverage = if cut.has_gaps { Coverage::Gaps } else { Coverage::Complete };
            Ok((part.finish(&cluster, Some(&encode_cut(&cut.records)))?, coverage))
        });
        Ok(finished.await?.0)
    }

    async fn checkpoint(
        &self,
        guard: WriteGuard,
        order: CopyOrder,
        folder: PathBuf,
    ) -> Result<(PartWriter, WriteGuard), BackupError> {
        if self.replica.is_fenced() {
            return Err(BackupError::Recovering);
        }
        if order.resume {
            // The unfinished part of an earlier attempt is about to be replaced.
            let is_elsewhere = |part: &PartWriter| part.folder != folder;
            self.sessions.lock().retain(|_, it| it.part.as_ref().is_none_or(is_elsewhere));
        }
        let mut part =
            PartWriter::new(order, folder, &self.cluster, self.clock.wall_us(), self.gc_age)?;
        // A write that predates a new change log must be in the checkpoint. A full queue is no
        // reason to fail the backup, and a failed store fails the checkpoint.
        let _ = self.replica.wait_for_commits().await;
        let replica = Arc::clone(&self.replica);
        write(guard, move || part.checkpoint(&replica).map(|()| part)).await
    }

    /// Waits until no other backup writes.
    async fn lock_for_writing(&self) -> Result<WriteGuard, BackupError> {
        let guard = Arc::clone(&self.writing).lock_owned();
        timeout(SESSION_MAX, guard).await.map_err(|_| BackupError::Busy)
    }

    fn with_session<T>(
        &self,
        backup: u128,
        work: impl FnOnce(&mut Session) -> T,
    ) -> Result<T, BackupError> {
        self.sessions.lock().get_mut(&backup).map(work).ok_or(BackupError::Interrupted)
    }
}

/// Runs `work` on a thread that may block. It runs to completion and keeps the guard even if this
/// future is dropped.
async fn write<T: Send + 'static>(
    guard: WriteGuard,
    work: impl FnOnce() -> Result<T, BackupError> + Send + 'static,
) -> Result<(T, WriteGuard), BackupError> {
    let written = tokio::task::spawn_blocking(move || work().map(|written| (written, guard)));
    let written = written.await.map_err(|_| BackupError::Stopping)?;
    // Logged at info level, because the requester receives the error and handles it.
    written.inspect_err(|error| tracing::info!(%error, "could not copy the store for a backup"))
}

#[cfg(test)]
mod tests {
    use api::NodeName;

    use super::*;
    use crate::clock::SystemClock;
    use crate::fixture::{open_store, replica_of};
    use crate::peer::encode;
    use crate::store::commit::QueueLimits;
    use crate::store::simulated::MemoryDisk;

    #[tokio::test(start_paused = true)]
    async fn sessions_are_independent_limited_and_end_when_their_time_is_over() {
        let opened = open_store(&MemoryDisk::new(), 1);
        let (replica, _commit_loop) = replica_of(opened, QueueLimits::default());
        let cluster = Arc::new(Cluster::new(replica.store_identity().host));
        let replica = Arc::new(replica);
        let exports = Arc::new(Exports::new(PathBuf::new(), Arc::new(SystemClock)));
        let node = Participant::new(cluster, replica, Arc::new(SystemClock), SESSION_MAX, exports);
        let is_accepted = async |step| node.execute(step).await.is_ok();
        let mut job = std::pin::pin!(node.expire_sessions());
        assert!(is_accepted(Step::Begin(1)).await);
        timeout(SESSION_MAX / 3 * 2, &mut job).await.unwrap_err();
        for backup in 2..=5 {
            assert_eq!(is_accepted(Step::Begin(backup)).await, backup <= 4);
        }
        assert!(is_accepted(Step::Cut(1)).await);
        timeout(SESSION_MAX / 3 * 2, &mut job).await.unwrap_err();
        assert!(!is_accepted(Step::Cut(1)).await);
        assert!(is_accepted(Step::Cut(2)).await, "the first session's deadline does not apply");
        timeout(SESSION_MAX / 3 * 2, &mut job).await.unwrap_err();
        assert!(node.sessions.lock().is_empty());
    }

    #[test]
    fn steps_and_their_responses_keep_their_bytes() {
        let members = vec![NodeName { host: "h".into(), address: "a".into() }];
        let order = CopyOrder { folder: "/".into(), backup: 7, members, resume: true };
        assert_eq!(
            encode(&Step::CopyTemporarily(order.clone())),
            b"\x04\x01/\x07\x01\x01h\x01a\x01"[..]
        );
        let steps = [Step::Begin(7), Step::Copy(order), Step::Cut(7), Step::Finish(7)];
        let bytes: [&[u8]; 4] = [&[0, 7], b"\x01\x01/\x07\x01\x01h\x01a\x01", &[2, 7], &[3, 7]];
        assert_eq!(steps.map(|step| encode(&step)), bytes);
        let copied =
            Copied { node: "a".into(), folder: "/".into(), bytes: 2, epoch: 3, taken_us: 4 };
        let coverages = [Coverage::Complete, Coverage::Gaps, Coverage::EarlierAttempt];
        for (index, coverage) in (0..).zip(coverages) {
            let response: Result<StepOutcome, String> = Ok(Some((copied.clone(), coverage)));
            assert_eq!(encode(&response), [0, 1, 1, b'a', 1, b'/', 2, 3, 8, index][..]);
        }
    }
}
