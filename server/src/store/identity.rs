//! The identity of a store, and the actor epochs under which it mints dots.
//!
//! A node keeps its host id permanently. Its store id names one incarnation of its data directory.
//! A new store id is generated whenever another node could remember a dot of this store that the
//! store has lost: the directory is new, restored or damaged, or a peer has seen an epoch that was
//! never issued. The mechanism follows Riak's vnode ids with leased counters. `replica::write::stamp`
//! decides when a row needs a fresh epoch.
//!
//! Invariant: no epoch is issued twice under one store id. Epochs are leased in blocks. A lease is
//! on disk before its first epoch is used, and a restart skips the rest of the last lease.
//!
//! The end of the issued epochs is also stored, in the same batch as the rows that use them
//! (`issued`). This distinguishes a rollback within one lease from a crash. Rows are sent to other
//! replicas during their fsync, so after a crash peers may have seen up to [`EARLY_MAX`] more
//! epochs (`stop`). A rollback that lost no more than that is detected by the bound on write
//! timestamps (`membership`).
//!
//! The identity record is stored twice, and the copies must agree:
//!
//! ```text
//! local: "identity"   written first, in a batch    "STARLING", format u32, host 16 bytes,
//! file   identity     replaced afterwards          store 16 bytes, lease end u64, crc32
//! ```
//!
//! A crash between the two writes leaves the file behind the record. A file that is *ahead* of the
//! record means that the rows were rolled back.

mod issued;
mod stop;

use std::fmt;

use bytes::{Buf, BufMut, Bytes};
use ring::{HostId, StoreId};
use schema::KeyRange;

use super::directory::Directory;
use super::engine::{Batch, Durability, Engine, EngineError, Family, Recovery};
use super::records::{recovered, suspect_ranges};
use stop::ShutdownState;

/// The number of epochs in a lease. The lease is extended when half a block is left.
pub const LEASE_BLOCK: u64 = 1 << 20;

/// How many epochs may be sent to peers before they are recorded on disk. A row with a later epoch
/// is sent only after its fsync. Equals the default maximum number of mutations in a group.
pub const EARLY_MAX: u64 = 1 << 10;

/// The format of data directories that this release writes.
pub const FORMAT: u32 = 1;

pub(super) const NAME: &str = "identity";
const MAGIC: &[u8; 8] = b"STARLING";
const RECORD_BYTES: usize = 8 + 4 + 16 + 16 + 8 + 4;
const FIRST_EPOCH: u64 = 1;

/// Why the identity of a store cannot be determined.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum IdentityError {
    #[error("the data directory has format {found}; this release knows formats up to {known}")]
    NewerFormat { found: u32, known: u32 },
    /// The identity file and the rows belong to different nodes: two data directories were mixed.
    #[error("the file `identity` belongs to node {file}, but the rows to node {rows}")]
    TwoNodes { file: HostId, rows: HostId },
    #[error(transparent)]
    Engine(#[from] EngineError),
}

/// Why an epoch cannot be issued now. No dot was minted, and a retry may succeed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum EpochError {
    #[error("no peer has confirmed yet that this store was not rolled back")]
    Unconfirmed,
    #[error("the lease of write epochs is used up")]
    LeaseUsedUp,
    #[error("still recovering rows from the other replicas")]
    Fenced,
    /// The node no longer accepts rows, because it is leaving its cluster.
    #[error("about to leave the cluster")]
    Leaving,
}

/// Why a new store id was generated.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum RenewalReason {
    /// There was no store in the directory.
    NewDirectory,
    /// The identity file is missing.
    FileMissing,
    /// The identity file is corrupt.
    FileDamaged,
    /// The identity record in the rows is missing.
    RecordMissing,
    /// The identity record in the rows is corrupt.
    RecordDamaged,
    /// The file and the rows name different stores.
    StoresDiffer,
    /// The rows are older than the file.
    RolledBack,
    /// Synced writes are missing from the WAL.
    LogDamaged,
    /// The rows were salvaged from a damaged store.
    Salvaged,
    /// A peer has seen an epoch that this store has not issued, or other state that it lacks.
    PeerSawMore,
    /// The node requested a new store id.
    Asked,
}

impl fmt::Display for RenewalReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NewDirectory => "the data directory is new",
            Self::FileMissing => "the file `identity` is missing",
            Self::FileDamaged => "the file `identity` is damaged",
            Self::RecordMissing => "the rows carry no node id",
            Self::RecordDamaged => "the node id in the rows is damaged",
            Self::StoresDiffer => "the file `identity` and the rows name different stores",
            Self::RolledBack => "the rows are older than the file `identity`",
            Self::LogDamaged => "the write-ahead log lacks synced writes",
            Self::Salvaged => "the rows were recovered from a damaged store",
            Self::PeerSawMore => "a peer has seen a newer state of this store",
            Self::Asked => "the node asked for a new store id",
        })
    }
}

/// Where the current store id comes from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Origin {
    /// It was read from disk at startup.
    Kept,
    /// This process generated it.
    Generated {
        /// Why it was generated.
        reason: RenewalReason,
        /// The store id that it replaced, if known.
        retired: Option<StoreId>,
    },
}

/// The public identity of a store.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StoreIdentity {
    /// The node's host id, which never changes.
    pub host: HostId,
    /// The id of this incarnation of the data directory.
    pub store: StoreId,
    /// Where the store id comes from.
    pub origin: Origin,
    /// Whether the store may mint dots. Always true for a newly generated store id, and otherwise
    /// true once a peer has reported which epochs it saw.
    pub is_confirmed: bool,
}

/// The identity of a store and its lease of actor epochs. The commit lanes share it.
pub struct Identity {
    files: Box<dyn Directory>,
    current: StoreIdentity,
    next_epoch: u64,
    lease_end: u64,
    /// One past the last issued epoch. After a restart it is below `next_epoch` by the unused rest
    /// of earlier leases.
    issued_end: u64,
    /// The value of `issued_end` on disk.
    noted_end: u64,
    /// The first epoch under which a row's counter may still be incremented.
    first_safe_epoch: u64,
    /// Whether a pending batch has a lease extension.
    is_renewing: bool,
    is_lease_failing: bool,
    /// Whether the store refuses rows because the node is about to leave its cluster.
    pub(super) is_closed: bool,
}

/// What a pending batch records of the epochs.
#[derive(Clone, Copy)]
pub(super) struct StagedEpochs {
    issued_end: u64,
    /// The end of the extended lease, if the batch has one.
    lease_end: Option<u64>,
}

/// The identity record on disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Record {
    host: HostId,
    store: StoreId,
    /// No epoch from this one on has ever been issued.
    lease_end: u64,
}

/// The result of reading one of the two copies of the record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum RecordState {
    Nothing,
    Damage,
    Newer { format: u32 },
    Record(Record),
}

/// Rejects a data directory that a later release wrote. Call this before the rows are opened.
pub fn refuse_newer_format(files: &dyn Directory) -> Result<(), IdentityError> {
    match read(files.read(NAME)?.as_deref()) {
        RecordState::Newer { format } => {
            Err(IdentityError::NewerFormat { found: format, known: FORMAT })
        }
        RecordState::Nothing | RecordState::Damage | RecordState::Record(_) => Ok(()),
    }
}

/// Returns the store id in an identity record, or `None` if the record is missing or unreadable.
pub(super) fn store_in(record: Option<&[u8]>) -> Option<StoreId> {
    match read(record) {
        RecordState::Record(record) => Some(record.store),
        RecordState::Nothing | RecordState::Damage | RecordState::Newer { .. } => None,
    }
}

impl StoreIdentity {
    /// Returns the store id that this process replaced with the current one, if any.
    pub fn retired(&self) -> Option<StoreId> {
        match self.origin {
            Origin::Kept => None,
            Origin::Generated { retired, .. } => retired,
        }
    }

    /// Whether the store id was read from disk, so that an earlier process has used it.
    pub fn is_kept(&self) -> bool {
        self.origin == Origin::Kept
    }

    /// Whether the host id is new too, so that no other node relies on data that this node once
    /// had.
    pub fn is_of_new_node(&self) -> bool {
        matches!(
            self.origin,
            Origin::Generated { reason: RenewalReason::NewDirectory, retired: None }
        )
    }
}

impl Identity {
    /// Determines the store's identity and leases the first block of epochs.
    ///
    /// `fresh` returns 128 random bits, for a store id and, in a new directory, for a host id.
    pub fn boot(
        engine: &dyn Engine,
        files: Box<dyn Directory>,
        fresh: &mut dyn FnMut() -> u128,
    ) -> Result<Self, IdentityError> {
        let file = read(files.read(NAME)?.as_deref());
        let record = read(engine.get(Family::Local, NAME.as_bytes())?.as_deref());
        let (current, next_epoch, used) =
            match judge(file, record, engine.maintenance().recovery())? {
                BootDecision::Keep(kept) => {
                    let used = EpochUsage::found(engine, &kept)?;
                    (stand(kept.host, kept.store, Origin::Kept), kept.lease_end, used)
                }
                BootDecision::Draw { reason, old } => {
                    if !matches!(reason, RenewalReason::NewDirectory | RenewalReason::Salvaged) {
                        suspect_ranges::note(engine, vec![KeyRange::all()])?;
                    }
                    let host = old.map_or_else(|| draw_host(fresh()), |old| old.host);
                    let origin = Origin::Generated { reason, retired: old.map(|old| old.store) };
                    (stand(host, StoreId(fresh()), origin), FIRST_EPOCH, EpochUsage::NONE)
                }
            };
        let lease_end = next_epoch + LEASE_BLOCK;
        persist(engine, files.as_ref(), current, lease_end, used)?;
        Ok(Self {
            files,
            current,
            next_epoch,
            lease_end,
            issued_end: used.issued_end,
            noted_end: used.issued_end,
            first_safe_epoch: used.first_safe_epoch,
            is_renewing: false,
            is_lease_failing: false,
            is_closed: false,
        })
    }

    /// The store's current identity.
    pub fn store_identity(&self) -> StoreIdentity {
        self.current
    }

    /// Fault injection: continues under the retired store id, from its first epoch. The records on
    /// disk stay correct.
    pub fn reuse_retired(&mut self) {
        if let Some(retired) = self.current.retired() {
            self.current.store = retired;
        }
    }

    /// Issues an epoch that has never been issued under this store id.
    pub fn next_epoch(&mut self) -> Result<u64, EpochError> {
        if !self.current.is_confirmed {
            return Err(EpochError::Unconfirmed);
        }
        if self.next_epoch >= self.lease_end {
            return Err(EpochError::LeaseUsedUp);
        }
        let epoch = self.next_epoch;
        self.next_epoch += 1;
        self.issued_end = self.next_epoch;
        Ok(epoch)
    }

    /// The first epoch under which a row's counter may still be incremented.
    pub fn first_safe_epoch(&self) -> u64 {
        self.first_safe_epoch
    }

    /// Whether the rows stamped so far may be sent before their fsync. After a crash, the store
    /// allows for peers having seen only [`EARLY_MAX`] more epochs than its disk records.
    pub(super) fn may_send_early(&self) -> bool {
        self.issued_end - self.noted_end <= EARLY_MAX
    }

    /// Called if stamped rows were not stored, although peers may have them. Every row then needs a
    /// fresh epoch.
    pub(super) fn forget_stamped(&mut self) {
        self.first_safe_epoch = self.next_epoch;
    }

    /// Records a clean shutdown: all stamped rows are on disk.
    pub(super) fn stop(&self, engine: &dyn Engine) -> Result<(), EngineError> {
        let mut batch = Batch::default();
        let left =
            ShutdownState { in_use: false, since: 0, first_safe_epoch: self.first_safe_epoch };
        stop::note(&mut batch, self.current.store, left);
        // An earlier release reads only the record of lane 0.
        issued::note(&mut batch, 0, self.current.store, self.issued_end);
        engine.commit(&batch, Durability::Synced)
    }

    /// Checks `store` against `seen`, the highest of its epochs that a peer has seen.
    ///
    /// An epoch that was never issued, such as [`u64::MAX`], proves that the store was rolled back,
    /// and `fresh` becomes its id. A report about an earlier store id is ignored.
    pub fn confirm(
        &mut self,
        engine: &dyn Engine,
        store: StoreId,
        seen: Option<u64>,
        fresh: StoreId,
    ) -> Result<(), EngineError> {
        if store != self.current.store {
            return Ok(());
        }
        if seen.is_some_and(|epoch| epoch >= self.issued_end) {
            return self.renew(engine, RenewalReason::PeerSawMore, fresh);
        }
        self.current.is_confirmed = true;
        Ok(())
    }

    /// Replaces the current store id with `fresh`.
    pub fn renew(
        &mut self,
        engine: &dyn Engine,
        reason: RenewalReason,
        fresh: StoreId,
    ) -> Result<(), EngineError> {
        suspect_ranges::note(engine, vec![KeyRange::all()])?;
        let origin = Origin::Generated { reason, retired: Some(self.current.store) };
        let current = stand(self.current.host, fresh, origin);
        let lease_end = FIRST_EPOCH + LEASE_BLOCK;
        persist(engine, self.files.as_ref(), current, lease_end, EpochUsage::NONE)?;
        self.current = current;
        self.next_epoch = FIRST_EPOCH;
        self.lease_end = lease_end;
        self.issued_end = FIRST_EPOCH;
        self.noted_end = FIRST_EPOCH;
        self.first_safe_epoch = 0;
        Ok(())
    }

    /// Records in a lane's `batch` the epochs that are not on disk yet. Also adds a lease extension
    /// if less than half a block is left, and no other lane is committing one.
    pub(super) fn stage(&mut self, lane: u8, batch: &mut Batch) -> StagedEpochs {
        if self.issued_end != self.noted_end {
            issued::note(batch, lane, self.current.store, self.issued_end);
        }
        let is_low = self.lease_end.saturating_sub(self.next_epoch) < LEASE_BLOCK / 2;
        let lease_end = (is_low && !self.is_renewing).then_some(self.lease_end + LEASE_BLOCK);
        if let Some(end) = lease_end {
            self.is_renewing = true;
            batch.put(Family::Local, NAME, self.record(end).encode());
        }
        StagedEpochs { issued_end: self.issued_end, lease_end }
    }

    /// Called when the commit of a batch has failed.
    pub(super) fn abandon(&mut self, staged: StagedEpochs) {
        self.is_renewing &= staged.lease_end.is_none();
    }

    /// Called when the batch is on disk. A lease extension takes effect once the file has it too.
    ///
    /// Returns whether the lease was renewed. If the file cannot be written, this is retried after
    /// the next batch, and the old lease is used meanwhile.
    pub(super) fn committed(&mut self, staged: StagedEpochs) -> Result<bool, EngineError> {
        self.noted_end = self.noted_end.max(staged.issued_end);
        let Some(end) = staged.lease_end else { return Ok(false) };
        self.is_renewing = false;
        match self.files.replace(NAME, &self.record(end).encode()) {
            Ok(()) => {
                self.lease_end = end;
                self.is_lease_failing = false;
                Ok(true)
            }
            Err(error @ EngineError::Io { .. }) => {
                if !std::mem::replace(&mut self.is_lease_failing, true) {
                    tracing::warn!(%error, "could not renew the lease of write epochs, will retry");
                }
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }

    fn record(&self, lease_end: u64) -> Record {
        Record { host: self.current.host, store: self.current.store, lease_end }
    }
}

/// How far a store has used its epochs.
#[derive(Clone, Copy)]
struct EpochUsage {
    /// The first epoch that no peer can have seen.
    issued_end: u64,
    /// The first epoch under which a row's counter may still be incremented.
    first_safe_epoch: u64,
}

impl EpochUsage {
    /// The state of a new store.
    const NONE: Self = Self { issued_end: FIRST_EPOCH, first_safe_epoch: 0 };

    /// Reads the state of an existing store from its records.
    fn found(engine: &dyn Engine, kept: &Record) -> Result<Self, EngineError> {
        // Without a record, the whole lease may have been issued.
        let issued_end = issued::read(engine, kept.store)?.unwrap_or(kept.lease_end);
        let left = stop::read(engine, kept.store)?;
        if !left.in_use {
            return Ok(Self { issued_end, first_safe_epoch: left.first_safe_epoch });
        }
        // If the last run's first epoch was beyond the early-send window, that run sent nothing
        // early. Cap the result at the lease end, where this run's epochs begin.
        let early_end = issued_end + EARLY_MAX;
        let seen = if early_end <= left.since { issued_end } else { early_end };
        let issued_end = issued_end.max(kept.lease_end.min(seen));
        Ok(Self { issued_end, first_safe_epoch: kept.lease_end })
    }
}

/// Writes both copies of the identity record, and records the epoch usage and that the store is in
/// use. Then clears any damage found at startup, which does not affect the new record.
fn persist(
    engine: &dyn Engine,
    files: &dyn Directory,
    identity: StoreIdentity,
    lease_end: u64,
    used: EpochUsage,
) -> Result<(), EngineError> {
    let record = Record { host: identity.host, store: identity.store, lease_end };
    let bytes = record.encode();
    let mut batch = Batch::default();
    batch.put(Family::Local, NAME, bytes.clone());
    if identity.is_of_new_node() {
        // After a restart, nothing else would show that this store has lost no rows.
        recovered::note_new(&mut batch, record.store);
    }
    issued::note(&mut batch, 0, record.store, used.issued_end);
    let since = record.lease_end - LEASE_BLOCK;
    let left = ShutdownState { in_use: true, since, first_safe_epoch: used.first_safe_epoch };
    stop::note(&mut batch, record.store, left);
    engine.commit(&batch, Durability::Synced)?;
    files.replace(NAME, &bytes)?;
    if engine.maintenance().recovery() == Recovery::Whole {
        Ok(())
    } else {
        engine.maintenance().settle()
    }
}

/// The decision based on the two copies of the record and the state of the WAL.
enum BootDecision {
    Keep(Record),
    Draw { reason: RenewalReason, old: Option<Record> },
}

fn judge(
    file: RecordState,
    rows: RecordState,
    recovery: Recovery,
) -> Result<BootDecision, IdentityError> {
    use RecordState::{Damage, Newer, Nothing, Record};
    let draw = |reason, old| Ok(BootDecision::Draw { reason, old });
    match (file, rows) {
        (Newer { format }, _) | (_, Newer { format }) => {
            Err(IdentityError::NewerFormat { found: format, known: FORMAT })
        }
        (Record(file), Record(rows)) => {
            if file.host != rows.host {
                Err(IdentityError::TwoNodes { file: file.host, rows: rows.host })
            } else if file.store != rows.store {
                draw(RenewalReason::StoresDiffer, Some(rows))
            } else if file.lease_end > rows.lease_end {
                draw(RenewalReason::RolledBack, Some(rows))
            } else {
                match recovery {
                    Recovery::Damaged => draw(RenewalReason::LogDamaged, Some(rows)),
                    Recovery::Salvaged => draw(RenewalReason::Salvaged, Some(rows)),
                    Recovery::Whole => Ok(BootDecision::Keep(rows)),
                }
            }
        }
        (Nothing, Record(rows)) => draw(RenewalReason::FileMissing, Some(rows)),
        (Damage, Record(rows)) => draw(RenewalReason::FileDamaged, Some(rows)),
        (Record(file), Nothing) => draw(RenewalReason::RecordMissing, Some(file)),
        (Record(file), Damage) => draw(RenewalReason::RecordDamaged, Some(file)),
        (Nothing, Nothing) => draw(RenewalReason::NewDirectory, None),
        (Damage, Nothing | Damage) => draw(RenewalReason::FileDamaged, None),
        (Nothing, Damage) => draw(RenewalReason::RecordDamaged, None),
    }
}

/// A new store id is confirmed from the start, because no peer can have seen any of its epochs.
fn stand(host: HostId, store: StoreId, origin: Origin) -> StoreIdentity {
    StoreIdentity { host, store, origin, is_confirmed: origin != Origin::Kept }
}

fn draw_host(random: u128) -> HostId {
    HostId(uuid::Builder::from_random_bytes(random.to_be_bytes()).into_uuid())
}

impl Record {
    fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(RECORD_BYTES);
        out.put_slice(MAGIC);
        out.put_u32(FORMAT);
        out.put_u128(self.host.0.as_u128());
        out.put_u128(self.store.0);
        out.put_u64(self.lease_end);
        out.put_u32(crc32fast::hash(&out));
        out.into()
    }
}

/// Decodes a record. Every format starts with the magic bytes and the format number, and ends with
/// a checksum of all preceding bytes.
fn read(bytes: Option<&[u8]>) -> RecordState {
    let Some(bytes) = bytes else { return RecordState::Nothing };
    let Some((mut body, mut checksum)) = bytes.split_at_checked(bytes.len().saturating_sub(4))
    else {
        return RecordState::Damage;
    };
    if checksum.try_get_u32() != Ok(crc32fast::hash(body)) || !body.starts_with(MAGIC) {
        return RecordState::Damage;
    }
    body.advance(MAGIC.len());
    match body.try_get_u32() {
        Ok(FORMAT) if bytes.len() == RECORD_BYTES => {
            let host = HostId(uuid::Uuid::from_u128(body.get_u128()));
            let (store, lease_end) = (StoreId(body.get_u128()), body.get_u64());
            // Keeps leases from overflowing. The limit allows 2⁴³ restarts.
            if lease_end > u64::MAX / 2 {
                return RecordState::Damage;
            }
            RecordState::Record(Record { host, store, lease_end })
        }
        Ok(format) if format > FORMAT => RecordState::Newer { format },
        _ => RecordState::Damage,
    }
}

#[cfg(test)]
mod tests;
