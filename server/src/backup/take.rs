//! Coordinates a backup: sends each of its [steps](super::steps) to all nodes.
//!
//! Invariant: no node receives a step before all nodes have responded to the previous one. A node
//! that fails a step receives no further step, and the others finish their parts. With
//! transactions, no node finishes its part unless all have taken part in one cut.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use api::{BackupRequest, Copied, TakenBackup};
use bytes::Bytes;
use futures::future::join_all;
use schema::{Member, Snapshot};

use super::decisions::DECISIONS_WAIT_MAX;
use super::error::BackupError;
use super::exports::Exports;
use super::last_backup::LastBackup;
use super::part_writer::{CopyOrder, checked, name_of};
use super::steps::{Coverage, PAUSE_MAX, Participant, RETAINED_BYTES_MAX, Step, StepOutcome};
use crate::clock::Random;
use crate::faults::Faults;
use crate::peer::{
    Call, CallFailure, Class, PeerAnswer, PeerRequest, Peers, Refusal, decode, encode,
};
use crate::register::MetadataCache;
use crate::replica::Replica;

/// The timeout for a checkpoint. Creating the hard links takes seconds.
const COPY_MAX: Duration = Duration::from_mins(2);

/// The timeout for writing the logged batches and the manifest.
const FINISH_MAX: Duration = Duration::from_secs(30);

/// The timeout for the steps that do not use the disk.
const STEP_MAX: Duration = Duration::from_secs(10);

/// How often the cut is tried, if it takes longer than its pause.
const CUTS_MAX: u32 = 3;

/// The dependencies of [`Backups`].
pub struct BackupServiceParts {
    /// Fetches newer metadata.
    pub metadata_cache: Arc<MetadataCache>,
    /// The other nodes.
    pub peers: Peers,
    /// The local replica.
    pub replica: Arc<Replica>,
    /// Generates backup ids.
    pub random: Random,
    /// The minimum time for which tombstones are kept.
    pub gc_age: Duration,
    /// The data directory, which holds the temporary parts of exports.
    pub data_dir: PathBuf,
    /// The planted bugs.
    pub faults: Faults,
}

/// Takes backups, and manages their files.
pub struct Backups {
    pub(super) parts: BackupServiceParts,
    pub(super) exports: Arc<Exports>,
    pub(super) last: Arc<LastBackup>,
    pub(super) participant: Participant,
}

/// Which members take part in a backup.
#[derive(Debug, Clone, Copy)]
pub(super) struct NodeChoice {
    pub(super) this_node: bool,
    pub(super) accept_missing: bool,
}

/// Where the nodes write their parts.
pub(super) enum Storage {
    /// In a directory that the operator has named.
    Folder { folder: String, resume: bool },
    /// In the temporary directories of an export.
    Temporary,
}

/// How far a node has come in a backup.
enum Progress {
    /// The node expects the next step.
    Running,
    Finished(Copied, Coverage),
    Failed(String),
}

impl Backups {
    /// Creates the backup service.
    pub fn new(parts: BackupServiceParts) -> Self {
        let Peers { cluster, clock, .. } = parts.peers.clone();
        let replica = Arc::clone(&parts.replica);
        let exports = Arc::new(Exports::new(parts.data_dir.clone(), Arc::clone(&clock)));
        let participant = Participant::new(
            cluster,
            replica,
            clock,
            parts.gc_age,
            Arc::clone(&exports),
            parts.faults,
        );
        let last = Arc::new(LastBackup::load(&parts.data_dir));
        Self { parts, exports, last, participant }
    }

    /// Has all members, or only this node, copy their stores into a directory on their own
    /// machines.
    ///
    /// # Errors
    /// [`BackupError`]. Some nodes may have made their copies anyway, but the backup is incomplete.
    pub async fn take(&self, request: BackupRequest) -> Result<TakenBackup, BackupError> {
        let BackupRequest { folder, this_node, accept_missing, resume } = request;
        checked(&folder)?;
        let snapshot = self.snapshot().await?;
        let members = self.live_members(&snapshot, NodeChoice { this_node, accept_missing })?;
        let backup = self.parts.random.next_u128();
        let storage = Storage::Folder { folder, resume };
        let taken = self.take_at(&snapshot, &members, backup, storage).await?;
        let taken_us = taken.parts.iter().map(|part| part.taken_us).min();
        if let Some(taken_us) = taken_us
            && members.len() == snapshot.value.members.len()
        {
            self.record_success(taken_us).await;
        }
        Ok(taken)
    }

    /// Executes a [`PeerRequest::BackupStep`] and returns the body for [`PeerAnswer::Copied`].
    pub async fn step_for(&self, step: &[u8]) -> Result<Bytes, Refusal> {
        let outcome = self.participant.execute_for_peer(decode(step)?).await;
        Ok(encode(&outcome.map_err(|error| error.to_string())))
    }

    /// Frees the state of backups that their coordinators have abandoned. Never returns.
    pub async fn expire_sessions(&self) {
        self.participant.expire_sessions().await;
    }

    pub(super) async fn snapshot(&self) -> Result<Arc<Snapshot>, BackupError> {
        let snapshot =
            self.parts.peers.cluster.snapshot_with_liveness(self.parts.peers.clock.as_ref()).await;
        snapshot.ok_or(BackupError::NoCluster)
    }

    /// Returns the members that are live and those that are down, or only this node.
    pub(super) fn members<'a>(
        &self,
        snapshot: &'a Snapshot,
        this_node: bool,
    ) -> (Vec<&'a Member>, Vec<&'a Member>) {
        let (alive, me) = (self.parts.peers.cluster.alive(), self.parts.peers.cluster.me());
        let members = snapshot.value.members.iter().filter(|it| !this_node || it.host == me);
        members.partition(|member| member.host == me || alive.contains(&member.host))
    }

    /// Returns the chosen members that are live, unless others are down and may not be missing.
    pub(super) fn live_members<'a>(
        &self,
        snapshot: &'a Snapshot,
        choice: NodeChoice,
    ) -> Result<Vec<&'a Member>, BackupError> {
        let (live, down) = self.members(snapshot, choice.this_node);
        if down.is_empty() || choice.accept_missing {
            return Ok(live);
        }
        Err(BackupError::Down { nodes: down.iter().map(|it| it.internode.to_string()).collect() })
    }

    /// Has the `asked` members write their parts, and checks that the parts fit together.
    pub(super) async fn take_at(
        &self,
        snapshot: &Snapshot,
        asked: &[&Member],
        backup: u128,
        storage: Storage,
    ) -> Result<TakenBackup, BackupError> {
        let is_temporary = matches!(storage, Storage::Temporary);
        let (folder, resume) = match storage {
            Storage::Folder { folder, resume } => (folder, resume),
            Storage::Temporary => (String::new(), false),
        };
        tracing::info!(folder, nodes = asked.len(), "taking a backup");
        let members = snapshot.value.members.iter().map(name_of).collect();
        let order = CopyOrder { folder, backup, members, resume };
        let TakenBackup { parts, mut warnings } =
            self.run_steps(snapshot, asked, order, is_temporary).await?;
        let times = parts.iter().map(|copy| copy.taken_us);
        let (first_us, last_us) = (times.clone().min().unwrap_or(0), times.max().unwrap_or(0));
        if Duration::from_micros(last_us.abs_diff(first_us)) > self.parts.gc_age / 2 {
            return Err(BackupError::Apart);
        }
        let oldest = parts.iter().map(|copy| copy.epoch).min().unwrap_or(0);
        let now = self.parts.peers.cluster.snapshot().ok_or(BackupError::NoCluster)?;
        if now.value.has_moved_since(oldest) {
            return Err(BackupError::Moved);
        }
        for table in now.keyspaces.values().flat_map(|entry| entry.tables.values()) {
            if now.value.waits.of(table.id).is_stale(first_us, last_us, Duration::MAX) {
                warnings.push(format!(
                    "table {} cannot be restored from this backup, because the copies were made \
                     more than half of its gc_grace_seconds apart: take another backup",
                    table.full_name()
                ));
            }
        }
        Ok(TakenBackup { parts, warnings })
    }

    async fn run_steps(
        &self,
        snapshot: &Snapshot,
        members: &[&Member],
        order: CopyOrder,
        is_temporary: bool,
    ) -> Result<TakenBackup, BackupError> {
        let copy = if is_temporary { Step::CopyTemporarily } else { Step::Copy };
        let backup = order.backup;
        let lacks_members = members.len() < snapshot.value.members.len();
        // One node of several cannot keep transactions whole. It does not wait for them, so that
        // it can be backed up while the others are down.
        let is_alone = lacks_members && members.len() == 1;
        let keyspaces = if is_alone { BTreeSet::new() } else { with_transactions(snapshot) };
        let (begin, begin_max) = if keyspaces.is_empty() {
            (Step::Begin(backup), STEP_MAX)
        } else {
            let begin = Step::BeginWithTransactions(backup, keyspaces.clone());
            (begin, STEP_MAX + DECISIONS_WAIT_MAX)
        };
        let mut nodes: Vec<_> = members.iter().map(|it| (*it, Progress::Running)).collect();
        self.step_all(&mut nodes, begin, begin_max).await;
        self.step_all(&mut nodes, copy(order), COPY_MAX).await;
        let was_cut_late = !self.cut_all(&mut nodes, backup).await;
        // The responses have brought the metadata of every node that may have led a transaction.
        let now = self.parts.peers.cluster.snapshot();
        let keyspaces_now = with_transactions(now.as_deref().unwrap_or(snapshot));
        if !is_alone && let Err(error) = check_cut(&nodes, was_cut_late, &keyspaces, &keyspaces_now)
        {
            self.step_all(&mut nodes, Step::Abandon(backup), FINISH_MAX).await;
            return Err(error);
        }
        self.step_all(&mut nodes, Step::Finish(backup), FINISH_MAX).await;
        let is_kept = |(_, progress): &(&Member, Progress)| {
            matches!(progress, Progress::Finished(_, Coverage::EarlierAttempt))
        };
        let is_one_cut = !lacks_members && !nodes.iter().any(is_kept);
        let can_resume = !is_temporary && keyspaces_now.is_empty();
        let mut taken = summarize(nodes, was_cut_late, can_resume)?;
        if !is_one_cut && !keyspaces_now.is_empty() {
            taken.warnings.push(format!(
                "this backup may hold a part of a transaction, because its snapshots were not \
                 taken on all nodes together. A restore of these keyspaces needs \
                 --accept-split-transactions: {}",
                Vec::from_iter(keyspaces_now).join(", ")
            ));
        }
        Ok(taken)
    }

    /// Cuts on all nodes, up to [`CUTS_MAX`] times. Returns whether the last cut has reached every
    /// node before the first node's pause could end.
    async fn cut_all(&self, nodes: &mut [(&Member, Progress)], backup: u128) -> bool {
        let clock = &self.parts.peers.clock;
        for _ in 0..CUTS_MAX {
            let begun = clock.now();
            self.step_all(nodes, Step::Cut(backup), STEP_MAX).await;
            if nodes.len() <= 1 || clock.now() <= begun + PAUSE_MAX {
                return true;
            }
        }
        false
    }

    /// Has all running nodes execute a step, and waits for their responses.
    async fn step_all(&self, nodes: &mut [(&Member, Progress)], step: Step, timeout: Duration) {
        let mut steps = Vec::new();
        for (member, progress) in nodes {
            if matches!(progress, Progress::Running) {
                let step = &step;
                steps.push(async move { *progress = self.step_at(member, step, timeout).await });
            }
        }
        join_all(steps).await;
    }

    async fn step_at(&self, member: &Member, step: &Step, timeout: Duration) -> Progress {
        let outcome: Result<StepOutcome, String> = if member.host == self.parts.peers.cluster.me() {
            self.participant.execute(step.clone()).await.map_err(|error| error.to_string())
        } else {
            let call = Call::postcard(PeerRequest::BackupStep, step, PeerAnswer::Copied);
            self.call(member, &call.on(Class::Control), timeout).await.flatten()
        };
        match outcome {
            Ok(None) => Progress::Running,
            Ok(Some((copied, coverage))) => Progress::Finished(copied, coverage),
            Err(why) => Progress::Failed(why),
        }
    }

    /// Calls another member, and fetches its metadata, which may show that partitions have moved.
    pub(super) async fn call<R>(
        &self,
        member: &Member,
        call: &Call<R>,
        timeout: Duration,
    ) -> Result<R, String> {
        let BackupServiceParts { peers, metadata_cache, .. } = &self.parts;
        let deadline = peers.clock.now() + timeout;
        let reply = peers.send(member, call, deadline).await.map_err(|error| error.to_string())?;
        metadata_cache.catch_up(member.internode, reply.epoch, deadline).await;
        call.response(reply).map_err(|failure| failure.to_string())
    }
}

/// Returns the keyspaces that have run a transaction.
fn with_transactions(snapshot: &Snapshot) -> BTreeSet<String> {
    snapshot.value.decision_groups.keyspaces().map(str::to_owned).collect()
}

/// Checks that the cut keeps all transactions whole. `retained` are the keyspaces that had
/// transactions when the backup began, and `keyspaces` those that have them now.
fn check_cut(
    nodes: &[(&Member, Progress)],
    was_cut_late: bool,
    retained: &BTreeSet<String>,
    keyspaces: &BTreeSet<String>,
) -> Result<(), BackupError> {
    if keyspaces.is_empty() {
        return Ok(());
    }
    let failure = |(member, progress): &(&Member, Progress)| {
        let Progress::Failed(why) = progress else { return None };
        Some(format!("{}: {why}", member.internode))
    };
    let failures: Vec<_> = nodes.iter().filter_map(failure).collect();
    if !failures.is_empty() {
        return Err(BackupError::Failed { nodes: failures, can_resume: false });
    }
    if let Some(keyspace) = keyspaces.difference(retained).next() {
        return Err(BackupError::FirstTransaction { keyspace: keyspace.clone() });
    }
    if was_cut_late { Err(BackupError::LateCut) } else { Ok(()) }
}

/// Returns the parts and the warnings, or the errors of all nodes that made no part.
fn summarize(
    nodes: Vec<(&Member, Progress)>,
    was_cut_late: bool,
    can_resume: bool,
) -> Result<TakenBackup, BackupError> {
    let (mut parts, mut causes, mut failures) = (Vec::new(), Vec::new(), Vec::new());
    for (member, progress) in nodes {
        let node = member.internode;
        match progress {
            Progress::Finished(copied, coverage) => {
                parts.push(copied);
                causes.extend(gap_in(coverage).map(|gap| format!("{node} {gap}")));
            }
            Progress::Failed(why) => failures.push(format!("{node}: {why}")),
            Progress::Running => failures.push(format!("{node}: {}", CallFailure::BadResponse)),
        }
    }
    if !failures.is_empty() {
        let can_resume = can_resume && !parts.is_empty();
        return Err(BackupError::Failed { nodes: failures, can_resume });
    }
    if was_cut_late {
        causes.push(format!(
            "a node took more than {PAUSE_MAX:?} to respond. Take another backup under less load"
        ));
    }
    let warning = |cause| {
        format!("a logged batch that ran during the backup may be restored only in part: {cause}")
    };
    Ok(TakenBackup { parts, warnings: causes.into_iter().map(warning).collect() })
}

/// Says why a node's part may lack logged batches, and what to do about it.
fn gap_in(coverage: Coverage) -> Option<String> {
    Some(match coverage {
        Coverage::Complete => return None,
        Coverage::Gaps => format!(
            "could not retain all finished batches (limit {} MiB). Take another backup under less \
             load",
            RETAINED_BYTES_MAX >> 20
        ),
        Coverage::EarlierAttempt => {
            "kept its part from an earlier attempt. Take a backup into a new folder".to_owned()
        }
    })
}

#[cfg(test)]
mod tests {
    use schema::testing::member;

    use super::*;

    #[test]
    fn with_transactions_no_part_is_finished_unless_the_cut_is_complete() {
        let member = member(1);
        let names = |names: &[&str]| -> BTreeSet<String> {
            names.iter().copied().map(str::to_owned).collect()
        };
        let check = |progress, was_cut_late, retained: &[&str], now: &[&str]| {
            check_cut(&[(&member, progress)], was_cut_late, &names(retained), &names(now))
        };
        let failed = || Progress::Failed("full".to_owned());
        check(failed(), true, &[], &[]).unwrap();
        check(Progress::Running, false, &["a", "dropped"], &["a"]).unwrap();
        let late = check(Progress::Running, true, &["a"], &["a"]);
        assert!(matches!(late, Err(BackupError::LateCut)), "{late:?}");
        let first = check(Progress::Running, false, &["a"], &["a", "b"]).unwrap_err().to_string();
        assert!(first.starts_with("keyspace b ran its first transaction"), "{first}");
        let error = check(failed(), false, &["a"], &["a"]).unwrap_err().to_string();
        assert!(error.ends_with("full. Fix the cause, and run it again"), "{error}");
    }

    #[test]
    fn the_timeouts_of_all_steps_fit_into_a_session() {
        let begin = STEP_MAX + DECISIONS_WAIT_MAX;
        let all = begin + COPY_MAX + CUTS_MAX * STEP_MAX + FINISH_MAX;
        assert!(all < super::super::steps::SESSION_MAX, "{all:?}");
    }

    #[test]
    fn every_gap_in_the_logged_batches_is_a_warning() {
        let member = member(1);
        let warnings = |coverage, was_cut_late| {
            let (node, folder) = (String::new(), String::new());
            let copied = Copied { node, folder, bytes: 0, epoch: 0, taken_us: 0 };
            let nodes = vec![(&member, Progress::Finished(copied, coverage))];
            summarize(nodes, was_cut_late, false).unwrap().warnings.concat()
        };
        assert_eq!(warnings(Coverage::Complete, false), "");
        assert!(warnings(Coverage::Complete, true).contains("more than 500ms"));
        for (coverage, cause) in [
            (Coverage::Gaps, "could not retain all finished batches (limit 64 MiB)"),
            (Coverage::EarlierAttempt, "kept its part"),
        ] {
            let warning = warnings(coverage, false);
            assert!(warning.contains(&format!("{} {cause}", member.internode)), "{warning}");
        }
    }
}
