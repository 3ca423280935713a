//! Executes the steps of a backup on one node.
//!
//! ```text
//! Begin    retain the log records of finished batches; with transactions, also retain
//!          conditional writes, and wait for the older decisions
//! Copy     write a checkpoint into the unfinished part
//! Cut      fix the set of logged batches, and pause the acknowledgement of new ones
//! Finish   end the pause, add the batches and the manifest, and rename the part
//! Abandon  instead of Finish: end the pause, and remove the unfinished part
//! ```
//!
//! Each backup has its own session, so backups that overlap do not disturb each other. A session ends
//! when a step fails, when another backup resumes in its directory, or after [`SESSION_MAX`].
//!
//! Invariant: a node writes one part at a time, and only for a session that has not ended.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use api::Copied;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, OwnedMutexGuard};
use tokio::time::{Instant, sleep_until, timeout};

use super::decisions::wait_for_decisions;
use super::error::BackupError;
use super::exports::Exports;
use super::logged_rows::encode_cut;
use super::part_writer::{CopyOrder, PartWriter, checked};
use crate::clock::Clock;
use crate::cluster::Cluster;
use crate::faults::{Faults, plant};
use crate::replica::{CutRecords, Replica, Retention};

/// How long a node waits for the last step. It exceeds the sum of the coordinator's timeouts.
pub(super) const SESSION_MAX: Duration = Duration::from_mins(4);

/// The maximum number of sessions. Each can hold [`RETAINED_BYTES_MAX`].
const SESSIONS_MAX: usize = 4;

/// The longest pause after a cut. It is below the timeout for storing a batch, and far below the
/// delay of a replay.
pub(super) const PAUSE_MAX: Duration = Duration::from_millis(500);

/// The limit on the retained records of finished batches and conditional writes.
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
    /// Like [`Step::Begin`], with the keyspaces that have decision groups. All nodes of a cluster
    /// with such a keyspace know this step and the next.
    BeginWithTransactions(u128, BTreeSet<String>),
    Abandon(u128),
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
    faults: Faults,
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
        faults: Faults,
    ) -> Self {
        let (writing, sessions, begun) = (Arc::default(), Mutex::default(), Notify::new());
        Self { cluster, replica, clock, gc_age, exports, faults, writing, sessions, begun }
    }

    /// Executes one step.
    pub(super) async fn execute(&self, step: Step) -> Result<StepOutcome, BackupError> {
        let (backup, outcome) = match step {
            Step::Begin(backup) => (backup, self.begin(backup, BTreeSet::new()).map(|()| None)),
            Step::BeginWithTransactions(backup, keyspaces) => {
                (backup, self.begin_with_transactions(backup, keyspaces).await.map(|()| None))
            }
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
            Step::Abandon(backup) => (backup, self.abandon(backup).await.map(|()| None)),
        };
        if outcome.is_err() {
            self.sessions.lock().remove(&backup);
        }
        outcome
    }

    /// Like [`Self::execute`], for another node. That node may have failed to fetch this node's
    /// metadata, and thus not know of a keyspace's first transaction.
    pub(super) async fn execute_for_peer(&self, step: Step) -> Result<StepOutcome, BackupError> {
        if let Step::Finish(backup) = step
            && let Some(keyspace) = self.unretained_keyspace(backup)
        {
            self.execute(Step::Abandon(backup)).await?;
            return Err(BackupError::FirstTransaction { keyspace });
        }
        self.execute(step).await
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

    /// Ends a session that has no part, and returns its cut.
    #[cfg(any(test, feature = "faults"))]
    pub(super) fn finish_without_part(&self, backup: u128) -> Result<CutRecords, BackupError> {
        let session = self.sessions.lock().remove(&backup);
        read_cut(session.ok_or(BackupError::Interrupted)?.retention)
    }

    fn begin(&self, backup: u128, keyspaces: BTreeSet<String>) -> Result<(), BackupError> {
        let mut sessions = self.sessions.lock();
        if sessions.len() >= SESSIONS_MAX {
            return Err(BackupError::Busy);
        }
        let retention = self.replica.batch_log().retain(RETAINED_BYTES_MAX, keyspaces);
        sessions.insert(backup, Session { begun: self.clock.now(), retention, part: None });
        self.begun.notify_one();
        Ok(())
    }

    async fn begin_with_transactions(
        &self,
        backup: u128,
        keyspaces: BTreeSet<String>,
    ) -> Result<(), BackupError> {
        // The order matters: a decision that the retention misses is already stored.
        self.begin(backup, keyspaces)?;
        plant!(self.faults, BackupWithoutWait, return Ok(()));
        wait_for_decisions(&self.replica).await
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
        let mut pause = PAUSE_MAX;
        plant!(self.faults, BackupWithoutPause, pause = Duration::ZERO);
        self.with_session(backup, |session| session.retention.cut(self.clock.now() + pause))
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
            let cut = read_cut(retention).inspect_err(|_| part.discard())?;
            let coverage = if cut.has_gaps { Coverage::Gaps } else { Coverage::Complete };
            Ok((part.finish(&cluster, Some(&encode_cut(&cut.records)))?, coverage))
        });
        Ok(finished.await?.0)
    }

    async fn abandon(&self, backup: u128) -> Result<(), BackupError> {
        self.with_session(backup, |session| session.retention.resume())?;
        let guard = self.lock_for_writing().await?;
        let part = self.sessions.lock().remove(&backup).and_then(|session| session.part);
        let part = part.ok_or(BackupError::Interrupted)?;
        let discard = move || {
            part.discard();
            Ok(())
        };
        write(guard, discard).await.map(drop)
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

    /// Returns a keyspace with decision groups whose conditional writes a session does not retain.
    fn unretained_keyspace(&self, backup: u128) -> Option<String> {
        let snapshot = self.cluster.snapshot()?;
        let sessions = self.sessions.lock();
        let retention = &sessions.get(&backup)?.retention;
        let mut keyspaces = snapshot.value.decision_groups.keyspaces();
        keyspaces.find(|keyspace| !retention.has_keyspace(keyspace)).map(str::to_owned)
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

/// Returns the records of a cut. With transactions, a gap is an error. Blocks on the disk.
fn read_cut(retention: Retention) -> Result<CutRecords, BackupError> {
    let has_transactions = retention.has_keyspaces();
    let cut = retention.into_records()?;
    if has_transactions && cut.has_gaps { Err(BackupError::Gap) } else { Ok(cut) }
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
    use repair::logged::BatchId;

    use super::*;
    use crate::clock::SystemClock;
    use crate::fixture::{open_store, running_replica};
    use crate::peer::encode;
    use crate::row_list::RowList;
    use crate::store::simulated::MemoryDisk;

    fn participant() -> Participant {
        let replica = Arc::new(running_replica(open_store(&MemoryDisk::new(), 1)));
        let cluster = Arc::new(Cluster::new(replica.store_identity().host));
        let exports = Arc::new(Exports::new(PathBuf::new(), Arc::new(SystemClock)));
        let clock = Arc::new(SystemClock);
        Participant::new(cluster, replica, clock, SESSION_MAX, exports, Faults::NONE)
    }

    #[tokio::test]
    async fn with_transactions_a_gap_fails_the_backup() {
        let node = participant();
        let log = node.replica.batch_log();
        for (row_bytes, fits) in [(1, true), (RETAINED_BYTES_MAX, false)] {
            let begin = Step::BeginWithTransactions(1, BTreeSet::from(["app".to_owned()]));
            node.execute(begin).await.unwrap();
            let rows = RowList::from_iter([("k", vec![0_u8; row_bytes])]).into_body();
            log.retain_conditional("app", BatchId::new(1, 1), &[rows]).await;
            node.execute(Step::Cut(1)).await.unwrap();
            match node.finish_without_part(1) {
                Ok(cut) => assert!(fits && cut.records.len() == 1),
                Err(error) => assert!(!fits && matches!(error, BackupError::Gap), "{error}"),
            }
            assert!(!log.retains_conditional("app"));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn sessions_are_independent_limited_and_end_when_their_time_is_over() {
        let node = participant();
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
        let begin = Step::BeginWithTransactions(7, BTreeSet::from(["k".to_owned()]));
        assert_eq!(encode(&begin), b"\x05\x07\x01\x01k"[..]);
        assert_eq!(encode(&Step::Abandon(7)), b"\x06\x07"[..]);
        let copied =
            Copied { node: "a".into(), folder: "/".into(), bytes: 2, epoch: 3, taken_us: 4 };
        let coverages = [Coverage::Complete, Coverage::Gaps, Coverage::EarlierAttempt];
        for (index, coverage) in (0..).zip(coverages) {
            let response: Result<StepOutcome, String> = Ok(Some((copied.clone(), coverage)));
            assert_eq!(encode(&response), [0, 1, 1, b'a', 1, b'/', 2, 3, 8, index][..]);
        }
    }
}
