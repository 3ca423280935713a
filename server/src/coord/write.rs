//! The state machine of one write to one CQL partition. It performs no I/O.
//!
//! ```text
//! [base]  an UPDATE without a context reads the row, so that the stamp can tell whether it exists
//!         if that fails, the write may add a sibling, and gets a warning
//! [read]  a DELETE without a context first reads at its level; the result becomes its context
//!         so do most writes to a merge table; the result is merged before the stamp
//! [wait]  if the rows that were read are large, the write waits for memory
//! stamp   this node mints the dots and commits the merged rows atomically
//! [wait]  if it finds larger rows than it has memory for, it waits and stamps once more
//! [learn] if it lacks versions that a context covers, it fetches the rows and stamps once more
//! [read]  if it finds contested cells that the read has not, it reads and stamps once more
//! send    the rows go to every other live replica and stand-in, during the local fsync
//!         they cross to another data center once (`drive/relay`)
//! answer  when the level is met and the local fsync has ended, when the level can no longer be
//!         met, or at the deadline
//! hint    when all targets have responded, or at the deadline: hints for those that missed it
//! ```
//!
//! A write to a siblings table begins with [`WriteOp::start`], on a replica. If all replicas are
//! down and the table has a sloppy quorum, it begins on the first stand-in. Cells of
//! last-write-wins (LWW) tables in the same write are committed with the stamped rows.
//!
//! LWW cells and rows that are already stamped need no stamp. They begin at the send step, with
//! [`WriteOp::start_merge`], on any node. Merging is idempotent, so they may be sent twice.
//!
//! Invariants:
//! - A write is stamped at most once, and no node acknowledges it before its fsync.
//! - Sending continues after the client is answered, because every replica must get every write.
//! - A refusal such as [`WriteError::NotReady`] means that no node has applied the write.

pub(super) mod ack_tracker;
pub(super) mod drive;
mod relay_paths;
pub(super) mod staleness;

use bytes::Bytes;
use repair::version::{Siblings, StampError, Stamped, WriteWarnings};
use ring::HostId;
use smallvec::{SmallVec, smallvec};

use self::ack_tracker::{AckTracker, KeepHint, SendTo, WriteOutcome, WriteTargets};
use super::ack_count::{AckCount, StandInNames};
use super::error::{ReadError, RowError, WriteError};
use super::read::gather::Hosts;
use crate::replica::{StampedRows, WriteFailure};

/// The result of one change to a row of a siblings table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WrittenRow {
    /// The row after the write.
    pub row: RowState,
    /// How many versions the write replaced or removed.
    pub replaced: usize,
    /// Whether a sibling has the same content as the new version.
    pub has_equal_sibling: bool,
    /// Whether the row has so many siblings that the client gets a warning.
    pub is_crowded: bool,
}

/// A row that was written. Few callers need it, so it is decoded on demand.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RowState {
    /// The row.
    Decoded(Siblings),
    /// Its stored encoding.
    Stored(Bytes),
}

/// The result of a successful write.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct WriteResult {
    /// The result of each change to a siblings table, in order.
    pub written: Vec<WrittenRow>,
    /// How many replicas and stand-ins acknowledged the write.
    pub ack_count: AckCount,
    /// The stand-ins, if any were needed.
    pub stand_ins: StandInNames,
    /// What the client should be warned of.
    pub warnings: WriteWarnings,
}

impl WriteResult {
    /// Includes the result of another write of the same request, apart from its rows.
    pub fn include(&mut self, other: Self) {
        self.ack_count = self.ack_count.and(other.ack_count);
        self.stand_ins.add(other.stand_ins);
        self.warnings.insert(other.warnings);
    }
}

impl RowState {
    /// Returns the row, or `None` if another node has sent an unreadable one.
    pub fn into_siblings(self) -> Option<Siblings> {
        match self {
            Self::Decoded(row) => Some(row),
            Self::Stored(bytes) => Siblings::decode(&bytes).ok(),
        }
    }

    fn encode(&self) -> Bytes {
        match self {
            Self::Decoded(row) => row.encode().into(),
            Self::Stored(bytes) => bytes.clone(),
        }
    }
}

impl WrittenRow {
    /// Returns the result of each change that a replica has stamped.
    fn all_of(stamp: &StampedRows) -> Vec<Self> {
        let without_row =
            |stamped: &Stamped| Self::from(Stamped { row: Siblings::default(), ..*stamped });
        let mut written: Vec<_> = stamp.stamped.iter().map(without_row).collect();
        for (at, (_, stored)) in stamp.last_results.iter().zip(&stamp.rows) {
            written[*at].row = RowState::Stored(stored.clone());
        }
        written
    }
}

impl From<Stamped> for WrittenRow {
    fn from(stamped: Stamped) -> Self {
        let Stamped { row, replaced, has_equal_sibling, is_crowded, .. } = stamped;
        Self { row: RowState::Decoded(row), replaced, has_equal_sibling, is_crowded }
    }
}

/// What the driver must do next for one write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WriteStep {
    /// Read the rows that UPDATE statements build on, and merge them locally.
    ReadBase,
    /// Read the rows whose changes replace what a read finds.
    Read,
    /// Read the rows again with their local copies, and decide which contested cells to replace.
    ReadContested,
    /// Reserve the memory for large rows.
    WaitForMemory {
        /// The estimated size of the rows.
        bytes: usize,
    },
    /// Let the write add siblings, and warn the client, because the base read has failed.
    RemoveGuards,
    /// Stamp the write on this node.
    Stamp {
        /// The replicas that are known to be down. Hints for them are stored with the rows.
        missed: Hosts,
    },
    /// Fetch the versions that the contexts cover from other replicas, and merge them locally.
    Learn,
    /// Send the rows to a node. If they need no stamp, that may be this node.
    Send(SendTo),
    /// Answer the client.
    Answer(Result<AckCount, WriteError>),
    /// Store hints for the replicas that missed the write. This is the last step.
    StoreHints(SmallVec<[KeepHint; 2]>),
}

/// The steps after one event.
pub type WriteSteps = SmallVec<[WriteStep; 4]>;

/// What a write needs before its stamp.
#[derive(Debug, Clone, Copy)]
pub struct StampNeeds {
    /// Whether a change builds on the newest version of its row.
    pub reads_base: bool,
    /// Whether a change replaces what a read finds.
    pub reads_first: bool,
    /// The most bytes of rows that the write may handle.
    pub size_max: usize,
}

impl StampNeeds {
    /// No read, and no limit.
    pub const NONE: Self = Self { reads_base: false, reads_first: false, size_max: usize::MAX };
}

/// One write. It turns events into steps, and neither sends nor waits.
#[derive(Debug, Clone)]
pub struct WriteOp {
    me: HostId,
    acks: AckTracker,
    needs: StampNeeds,
    has_learnt: bool,
    is_contested: bool,
    /// Whether any node may have the write.
    may_have_applied: bool,
    stage: Stage,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Stamping,
    Sending,
    Finished,
}

impl WriteOp {
    /// Starts a write that `me`, one of the `targets`, stamps.
    pub fn start(me: HostId, targets: &WriteTargets, needs: StampNeeds) -> (Self, WriteSteps) {
        // Without the local fsync, the next read on this node could miss the row.
        let acks = AckTracker::new(targets, me).waiting_for(me);
        let op = Self { needs, ..Self::new(me, acks, Stage::Stamping) };
        let first = if needs.reads_base { WriteStep::ReadBase } else { op.after_base(None) };
        (op, smallvec![first])
    }

    /// Starts a write that needs no stamp. It goes to all `targets` at once, `me` first.
    pub fn start_merge(me: HostId, targets: &WriteTargets) -> (Self, WriteSteps) {
        let mut op = Self::new(me, AckTracker::new(targets, me), Stage::Sending);
        let local = op.local_send().cloned().map(WriteStep::Send);
        let steps: WriteSteps = local.into_iter().chain(op.remote_sends()).collect();
        let steps = if steps.is_empty() { op.give_up() } else { steps };
        (op, steps)
    }

    /// The base read has ended. `large_bytes` estimates the size of its rows, if they are large.
    pub fn on_base_read(
        &mut self,
        outcome: &Result<(), ReadError>,
        large_bytes: Option<usize>,
    ) -> WriteSteps {
        let next = self.after_base(large_bytes);
        match outcome {
            Ok(()) => smallvec![next],
            Err(ReadError::OverLimit { .. }) => self.refuse(WriteError::TooLarge),
            Err(_) => smallvec![WriteStep::RemoveGuards, next],
        }
    }

    /// Like [`Self::on_base_read`], for any other read before the stamp.
    pub fn on_read(
        &mut self,
        outcome: &Result<(), ReadError>,
        large_bytes: Option<usize>,
    ) -> WriteSteps {
        match outcome {
            Ok(()) => smallvec![self.after_reads(large_bytes)],
            Err(ReadError::OverLimit { .. }) => self.refuse(WriteError::TooLarge),
            Err(ReadError::Overloaded) => self.refuse(WriteError::Overloaded),
            Err(_) => self.give_up(),
        }
    }

    /// The wait for memory has ended.
    pub fn on_memory(&mut self, is_reserved: bool) -> WriteSteps {
        if is_reserved { smallvec![self.stamp()] } else { self.refuse(WriteError::Overloaded) }
    }

    /// The rows that the contexts cover were merged locally, or one could not be fetched.
    pub fn on_learnt(&mut self, are_learnt: bool) -> WriteSteps {
        self.has_learnt = true;
        if are_learnt { smallvec![self.stamp()] } else { self.give_up() }
    }

    /// The stamp has stopped at rows of `bytes`, because only `reserved` bytes were reserved.
    pub fn on_stamp_over_limit(&mut self, bytes: usize, reserved: Option<usize>) -> WriteSteps {
        if reserved.is_some_and(|reserved| reserved >= self.needs.size_max) {
            return self.refuse(WriteError::TooLarge);
        }
        smallvec![self.wait_for_memory(bytes)]
    }

    /// The write was stamped. The local fsync is reported later, like any other acknowledgement.
    pub fn on_stamped(&mut self) -> WriteSteps {
        self.stage = Stage::Sending;
        self.may_have_applied = true;
        self.remote_sends().collect()
    }

    /// The write was not stamped.
    pub fn on_stamp_failed(&mut self, failure: &WriteFailure) -> WriteSteps {
        // Each of the two remedies is tried once, which bounds the number of stamps.
        let error = match failure {
            WriteFailure::Row(StampError::MissingHistory) if !self.has_learnt => {
                return smallvec![WriteStep::Learn];
            }
            WriteFailure::Row(StampError::Contested) if !self.is_contested => {
                self.is_contested = true;
                return smallvec![WriteStep::ReadContested];
            }
            WriteFailure::Row(error) => match RowError::of(error) {
                Some(refused) => WriteError::Invalid(refused),
                None => return self.give_up(),
            },
            WriteFailure::Receipt(error) => WriteError::Invalid(RowError::Receipt(*error)),
            WriteFailure::Epoch(_) | WriteFailure::Withdrawn => WriteError::NotReady,
            WriteFailure::Overloaded => WriteError::Overloaded,
            WriteFailure::OverLimit { .. } => WriteError::TooLarge,
            WriteFailure::NoSpace => WriteError::NoSpace,
            // A timeout is how the protocol says that a write may have been applied.
            WriteFailure::NoSpaceAfterSending => return self.give_up(),
            WriteFailure::Damaged => WriteError::Damaged,
            WriteFailure::Store => WriteError::Store,
        };
        self.refuse(error)
    }

    /// A node has merged and fsynced the rows.
    pub fn on_acknowledged(&mut self, from: HostId) -> WriteSteps {
        self.may_have_applied = true;
        let answer = self.acks.on_acknowledged(from);
        self.steps_after(answer)
    }

    /// A node has merged and fsynced the rows, but its metadata names another replica set.
    pub fn on_outdated(&mut self, from: HostId) -> WriteSteps {
        self.may_have_applied = true;
        let answer = self.acks.on_outdated(from);
        self.steps_after(answer)
    }

    /// A node failed or is unreachable. It may have merged the rows.
    pub fn on_failed(&mut self, from: HostId) -> WriteSteps {
        self.may_have_applied = true;
        let answer = self.acks.on_failed(from);
        self.steps_after(answer)
    }

    /// A node refused the rows and has not merged them. If every node does, the client gets the
    /// last node's `reason` instead of a timeout.
    pub fn on_refused(&mut self, from: HostId, reason: &WriteError) -> WriteSteps {
        let answer = self.acks.on_failed(from);
        let answer =
            answer.map(|result| if self.may_have_applied { result } else { Err(reason.clone()) });
        self.steps_after(answer)
    }

    /// The deadline has passed.
    pub fn on_deadline(&mut self) -> WriteSteps {
        self.give_up()
    }

    /// Whether the client was answered and no response is outstanding.
    pub fn is_finished(&self) -> bool {
        self.stage == Stage::Finished
    }

    /// Returns a live replica that has responded or failed, and whether it has the write. Each is
    /// returned once.
    pub fn take_response(&mut self) -> Option<(HostId, bool)> {
        self.acks.take_response()
    }

    fn new(me: HostId, acks: AckTracker, stage: Stage) -> Self {
        Self {
            me,
            acks,
            needs: StampNeeds::NONE,
            has_learnt: false,
            is_contested: false,
            may_have_applied: false,
            stage,
        }
    }

    fn local_send(&self) -> Option<&SendTo> {
        self.acks.all().find(|send| send.to == self.me)
    }

    fn remote_sends(&self) -> impl Iterator<Item = WriteStep> {
        self.acks.all().filter(|send| send.to != self.me).cloned().map(WriteStep::Send)
    }

    fn after_base(&self, large_bytes: Option<usize>) -> WriteStep {
        if self.needs.reads_first { WriteStep::Read } else { self.after_reads(large_bytes) }
    }

    fn after_reads(&self, large_bytes: Option<usize>) -> WriteStep {
        large_bytes.map_or_else(|| self.stamp(), |bytes| self.wait_for_memory(bytes))
    }

    fn wait_for_memory(&self, bytes: usize) -> WriteStep {
        // `bytes` is an estimate, so only the stamp can tell that the write is too large.
        WriteStep::WaitForMemory { bytes: bytes.min(self.needs.size_max) }
    }

    fn stamp(&self) -> WriteStep {
        let missed = self.local_send().map(|send| send.missed.clone());
        WriteStep::Stamp { missed: missed.unwrap_or_default() }
    }

    fn refuse(&mut self, error: WriteError) -> WriteSteps {
        let answer = self.acks.answer(Err(error));
        self.steps_after(answer)
    }

    fn give_up(&mut self) -> WriteSteps {
        let answer = self.acks.give_up();
        self.steps_after(answer)
    }

    fn steps_after(&mut self, answer: Option<WriteOutcome>) -> WriteSteps {
        let mut steps: WriteSteps = answer.into_iter().map(WriteStep::Answer).collect();
        match self.stage {
            // The write has failed before it was sent, so it needs no hints.
            Stage::Stamping if !steps.is_empty() => self.stage = Stage::Finished,
            Stage::Sending if self.acks.is_over() => {
                self.stage = Stage::Finished;
                steps.push(WriteStep::StoreHints(self.acks.hints()));
            }
            _ => {}
        }
        steps
    }
}

#[cfg(test)]
mod tests;
