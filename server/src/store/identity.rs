//! Whose store this is, and the epochs under which it mints dots.
//!
//! A node keeps its host id permanently. Its store id names one life of one data directory: it is
//! drawn again whenever somebody could remember a dot of this store that the store itself does not,
//! because the directory is new, was restored or damaged, or a peer has seen an epoch that was
//! never dealt out. Epochs are leased in blocks; a block is on disk before its first epoch is
//! used, and a start skips the rest of the last one: no epoch of one store id is dealt out twice.
//!
//! How far a block was used is on disk too, with the rows that use it (`issued`): that tells a store
//! that was rolled back within one lease from one that merely crashed. Rows leave while they are being
//! synced, so after a crash others may have seen up to [`EARLY_MAX`] epochs more (`stop`). A rollback that lost
//! no more than that is told by the bound of write times (`upkeep/membership`).
//!
//! The same record is kept twice, and the two must agree:
//!
//! ```text
//! local: "identity"   rides in a commit batch, first       "STARLING", format u32, host 16 bytes,
//! file   identity     replaced after it                     store 16 bytes, lease end u64, crc32
//! ```
//!
//! A crash between the two leaves the file behind the record; a file *ahead* of its record means
//! that the rows went back in time. Source: Riak's vnode ids with leased counters; `replica::stamp`
//! says when a row needs a fresh epoch. Callers: [`super::open`], the commit loop.

mod issued;
mod stop;

use std::fmt;

use bytes::{Buf, BufMut, Bytes};
use ring::{HostId, StoreId};
use schema::KeyRange;

use super::directory::Directory;
use super::engine::{Batch, Durability, Engine, EngineError, Family, Recovery};
use super::suspect_ranges;
use stop::Left;

/// How many epochs are leased at a time; the next block is leased when half of one is left.
pub const LEASE_BLOCK: u64 = 1 << 20;

/// How many epochs may be in use before the disk has them: a row that needs a later one is sent when it is
/// synced. As many as a group has mutations.
pub const EARLY_MAX: u64 = 1 << 10;

/// The format of data directories that this release writes.
pub const FORMAT: u32 = 1;

const NAME: &str = "identity";
const MAGIC: &[u8; 8] = b"STARLING";
const RECORD_BYTES: usize = 8 + 4 + 16 + 16 + 8 + 4;
const FIRST_EPOCH: u64 = 1;

/// Why it cannot be said whose store this is.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum IdentityError {
    /// A later release wrote the data directory.
    #[error("the data directory has format {found}; this release knows formats up to {known}")]
    NewerFormat {
        /// The format found.
        found: u32,
        /// The newest that this release knows.
        known: u32,
    },
    /// The file and the rows belong to two nodes: somebody mixed two data directories.
    #[error("the file `identity` belongs to node {file}, but the rows to node {rows}")]
    TwoNodes {
        /// The host in the file.
        file: HostId,
        /// The host in the rows.
        rows: HostId,
    },
    /// The disk failed.
    #[error(transparent)]
    Engine(#[from] EngineError),
}

/// Why an epoch cannot be dealt out now. Nothing was minted; later it may be.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EpochError {
    /// No peer has said yet which epochs of this store it has seen.
    #[error("no peer has confirmed yet that this store was not rolled back")]
    Unconfirmed,
    /// The lease is used up and could not be renewed.
    #[error("the lease of write epochs is used up")]
    LeaseUsedUp,
    /// The store is behind its fence.
    #[error("still recovering rows from the other replicas")]
    Fenced,
    /// The node takes no rows any more, for it leaves its cluster.
    #[error("about to leave the cluster")]
    Leaving,
}

/// Why a store id was drawn.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Renewal {
    /// There was no store in the directory.
    NewDirectory,
    /// The file is missing.
    FileMissing,
    /// The file cannot be read.
    FileDamaged,
    /// The rows do not say whose they are.
    RecordMissing,
    /// What the rows say of it cannot be read.
    RecordDamaged,
    /// The file and the rows name different stores.
    StoresDiffer,
    /// The rows are older than the file.
    RolledBack,
    /// Something that was synced is missing from the log.
    LogDamaged,
    /// The rows are what could be read of a damaged store.
    Salvaged,
    /// A peer has seen an epoch that this store has not dealt out, or something else that it lacks.
    PeerSawMore,
    /// The node asked for it.
    Asked,
}

impl fmt::Display for Renewal {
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

/// Where the present store id comes from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Origin {
    /// It was this store's already.
    Kept,
    /// It was drawn since this process began.
    Drawn {
        /// Why.
        reason: Renewal,
        /// The store id in whose place it came, if that is known.
        retired: Option<StoreId>,
    },
}

/// Whose store it is, as everybody may know it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StoreIdentity {
    /// The node; it never changes.
    pub host: HostId,
    /// The store, for this life of the data directory.
    pub store: StoreId,
    /// Where the store id comes from.
    pub origin: Origin,
    /// Whether the store may mint dots: always under a drawn store id, else once a peer has said
    /// which epochs it saw.
    pub is_confirmed: bool,
}

/// Whose store it is, and the epochs that it may still deal out. The commit loop owns it.
pub struct Identity {
    files: Box<dyn Directory>,
    current: StoreIdentity,
    next_epoch: u64,
    lease_end: u64,
    /// The first epoch after all that were dealt out. After a start it lies before `next_epoch`,
    /// by what is left of earlier leases.
    issued_end: u64,
    /// The same, as the disk has it.
    noted_end: u64,
    /// The first epoch in which rows may count on.
    first_safe_epoch: u64,
    /// The end of the lease that the batch being built asks for.
    staged_end: Option<u64>,
    is_lease_failing: bool,
    /// Whether no more rows are taken, for the node is about to leave its cluster.
    pub(super) is_closed: bool,
}

/// What is kept on disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Record {
    host: HostId,
    store: StoreId,
    /// The first epoch that was certainly never dealt out.
    lease_end: u64,
}

/// What was found in one of the two places.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Found {
    Nothing,
    Damage,
    Newer { format: u32 },
    Record(Record),
}

/// Refuses a data directory that a later release wrote, before its rows are opened.
pub fn refuse_newer_format(files: &dyn Directory) -> Result<(), IdentityError> {
    match read(files.read(NAME)?.as_deref()) {
        Found::Newer { format } => Err(IdentityError::NewerFormat { found: format, known: FORMAT }),
        Found::Nothing | Found::Damage | Found::Record(_) => Ok(()),
    }
}

impl StoreIdentity {
    /// The store id in whose place the present one came since this process began.
    pub fn retired(&self) -> Option<StoreId> {
        match self.origin {
            Origin::Kept => None,
            Origin::Drawn { retired, .. } => retired,
        }
    }

    /// Whether the node itself is as new as its store: nobody can count on anything that it had.
    pub fn is_of_new_node(&self) -> bool {
        matches!(self.origin, Origin::Drawn { reason: Renewal::NewDirectory, retired: None })
    }
}

impl Identity {
    /// Finds out whose store it is, and leases the first block of epochs.
    ///
    /// `fresh` gives 128 random bits, for a store id and, in a new directory, for a host id.
    pub fn boot(
        engine: &dyn Engine,
        files: Box<dyn Directory>,
        fresh: &mut dyn FnMut() -> u128,
    ) -> Result<Self, IdentityError> {
        let file = read(files.read(NAME)?.as_deref());
        let record = read(engine.get(Family::Local, NAME.as_bytes())?.as_deref());
        let (current, next_epoch, used) = match judge(file, record, engine.recovery())? {
            Verdict::Keep(kept) => {
                let used = Used::found(engine, &kept)?;
                (stand(kept.host, kept.store, Origin::Kept), kept.lease_end, used)
            }
            Verdict::Draw { reason, old } => {
                if !matches!(reason, Renewal::NewDirectory | Renewal::Salvaged) {
                    suspect_ranges::note(engine, vec![KeyRange::all()])?;
                }
                let host = old.map_or_else(|| draw_host(fresh()), |old| old.host);
                let origin = Origin::Drawn { reason, retired: old.map(|old| old.store) };
                (stand(host, StoreId(fresh()), origin), FIRST_EPOCH, Used::NONE)
            }
        };
        let lease_end = next_epoch + LEASE_BLOCK;
        let record = Record { host: current.host, store: current.store, lease_end };
        persist(engine, files.as_ref(), record, used)?;
        Ok(Self {
            files,
            current,
            next_epoch,
            lease_end,
            issued_end: used.issued_end,
            noted_end: used.issued_end,
            first_safe_epoch: used.first_safe_epoch,
            staged_end: None,
            is_lease_failing: false,
            is_closed: false,
        })
    }

    /// Whose store it is.
    pub fn store_identity(&self) -> StoreIdentity {
        self.current
    }

    /// Continues under the store id that was just given up, from its first epoch: a bug that tests
    /// plant. On disk all is as it should be.
    pub fn reuse_retired(&mut self) {
        if let Some(retired) = self.current.retired() {
            self.current.store = retired;
        }
    }

    /// An epoch that was never dealt out under this store id.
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

    /// The first epoch in which rows may count on.
    pub fn first_safe_epoch(&self) -> u64 {
        self.first_safe_epoch
    }

    /// Whether rows that were stamped so far may leave before they are synced: after a crash this store
    /// knows that others have seen this many epochs more than its disk.
    pub(super) fn may_send_early(&self) -> bool {
        self.issued_end - self.noted_end <= EARLY_MAX
    }

    /// What was stamped is not on disk, but others may have it.
    pub(super) fn forget_stamped(&mut self) {
        self.first_safe_epoch = self.next_epoch;
    }

    /// The store is stopped in order: all that it has stamped is on disk.
    pub(super) fn stop(&self, engine: &dyn Engine) -> Result<(), EngineError> {
        let mut batch = Batch::default();
        let left = Left { in_use: false, since: 0, first_safe_epoch: self.first_safe_epoch };
        stop::note(&mut batch, self.current.store, left);
        engine.commit(&batch, Durability::Synced)
    }

    /// Takes in what a peer has seen of `store`: its highest epoch, if it saw any.
    ///
    /// An epoch that was never dealt out, [`u64::MAX`] for one, proves that the store was rolled back,
    /// and `fresh` becomes its id. Word of an earlier store id changes nothing.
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
            return self.renew(engine, Renewal::PeerSawMore, fresh);
        }
        self.current.is_confirmed = true;
        Ok(())
    }

    /// Gives up the present store id for `fresh`.
    pub fn renew(
        &mut self,
        engine: &dyn Engine,
        reason: Renewal,
        fresh: StoreId,
    ) -> Result<(), EngineError> {
        suspect_ranges::note(engine, vec![KeyRange::all()])?;
        let origin = Origin::Drawn { reason, retired: Some(self.current.store) };
        let current = stand(self.current.host, fresh, origin);
        let lease_end = FIRST_EPOCH + LEASE_BLOCK;
        let record = Record { host: current.host, store: current.store, lease_end };
        persist(engine, self.files.as_ref(), record, Used::NONE)?;
        self.current = current;
        self.next_epoch = FIRST_EPOCH;
        self.lease_end = lease_end;
        self.issued_end = FIRST_EPOCH;
        self.noted_end = FIRST_EPOCH;
        self.first_safe_epoch = 0;
        Ok(())
    }

    /// Notes in `batch` which epochs were dealt out since the last one, and puts the record of a
    /// longer lease into it when half of the present one is used.
    pub(super) fn stage(&mut self, batch: &mut Batch) {
        if self.issued_end != self.noted_end {
            issued::note(batch, self.current.store, self.issued_end);
        }
        let is_low = self.lease_end.saturating_sub(self.next_epoch) < LEASE_BLOCK / 2;
        self.staged_end = is_low.then_some(self.lease_end + LEASE_BLOCK);
        if let Some(end) = self.staged_end {
            batch.put(Family::Local, NAME, self.record(end).encode());
        }
    }

    /// The batch is on disk: the longer lease counts once the file says so too.
    ///
    /// Returns whether a lease was renewed. A file that cannot be written now is tried again with
    /// the next batch, for as long as the old lease lasts.
    pub(super) fn committed(&mut self) -> Result<bool, EngineError> {
        self.noted_end = self.issued_end;
        let Some(end) = self.staged_end.take() else { return Ok(false) };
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

/// How far the epochs of a store are used.
#[derive(Clone, Copy)]
struct Used {
    /// The first epoch that nobody can have seen.
    issued_end: u64,
    /// The first one in which rows may count on.
    first_safe_epoch: u64,
}

impl Used {
    /// Those of a new store.
    const NONE: Self = Self { issued_end: FIRST_EPOCH, first_safe_epoch: 0 };

    /// Those of a store that was there, by what its rows say.
    fn found(engine: &dyn Engine, kept: &Record) -> Result<Self, EngineError> {
        // Where the rows do not say, the whole lease may have been dealt out.
        let issued_end = issued::read(engine, kept.store)?.unwrap_or(kept.lease_end);
        let left = stop::read(engine, kept.store)?;
        if !left.in_use {
            return Ok(Self { issued_end, first_safe_epoch: left.first_safe_epoch });
        }
        // Where the first epoch of that life lay further away than that, it was not sent early. Never beyond
        // the lease: the next life of this very store begins there.
        let early_end = issued_end + EARLY_MAX;
        let seen = if early_end <= left.since { issued_end } else { early_end };
        let issued_end = issued_end.max(kept.lease_end.min(seen));
        Ok(Self { issued_end, first_safe_epoch: kept.lease_end })
    }
}

/// Keeps `record` in both places, and in the rows how far epochs were used, and that the store is in use;
/// whatever damage was found before concerns them no more.
fn persist(
    engine: &dyn Engine,
    files: &dyn Directory,
    record: Record,
    used: Used,
) -> Result<(), EngineError> {
    let bytes = record.encode();
    let mut batch = Batch::default();
    batch.put(Family::Local, NAME, bytes.clone());
    issued::note(&mut batch, record.store, used.issued_end);
    let since = record.lease_end - LEASE_BLOCK;
    let left = Left { in_use: true, since, first_safe_epoch: used.first_safe_epoch };
    stop::note(&mut batch, record.store, left);
    engine.commit(&batch, Durability::Synced)?;
    files.replace(NAME, &bytes)?;
    if engine.recovery() == Recovery::Whole { Ok(()) } else { engine.settle() }
}

/// What the two records and the log say together.
enum Verdict {
    Keep(Record),
    Draw { reason: Renewal, old: Option<Record> },
}

fn judge(file: Found, rows: Found, recovery: Recovery) -> Result<Verdict, IdentityError> {
    use Found::{Damage, Newer, Nothing, Record};
    let draw = |reason, old| Ok(Verdict::Draw { reason, old });
    match (file, rows) {
        (Newer { format }, _) | (_, Newer { format }) => {
            Err(IdentityError::NewerFormat { found: format, known: FORMAT })
        }
        (Record(file), Record(rows)) => {
            if file.host != rows.host {
                Err(IdentityError::TwoNodes { file: file.host, rows: rows.host })
            } else if file.store != rows.store {
                draw(Renewal::StoresDiffer, Some(rows))
            } else if file.lease_end > rows.lease_end {
                draw(Renewal::RolledBack, Some(rows))
            } else {
                match recovery {
                    Recovery::Damaged => draw(Renewal::LogDamaged, Some(rows)),
                    Recovery::Salvaged => draw(Renewal::Salvaged, Some(rows)),
                    Recovery::Whole => Ok(Verdict::Keep(rows)),
                }
            }
        }
        (Nothing, Record(rows)) => draw(Renewal::FileMissing, Some(rows)),
        (Damage, Record(rows)) => draw(Renewal::FileDamaged, Some(rows)),
        (Record(file), Nothing) => draw(Renewal::RecordMissing, Some(file)),
        (Record(file), Damage) => draw(Renewal::RecordDamaged, Some(file)),
        (Nothing, Nothing) => draw(Renewal::NewDirectory, None),
        (Damage, Nothing | Damage) => draw(Renewal::FileDamaged, None),
        (Nothing, Damage) => draw(Renewal::RecordDamaged, None),
    }
}

/// A drawn store id is confirmed from the start: nobody can have seen an epoch of it.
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

/// Reads a record. Every format begins with the magic word and its number, and ends with the
/// checksum of all that stands before it.
fn read(bytes: Option<&[u8]>) -> Found {
    let Some(bytes) = bytes else { return Found::Nothing };
    let Some((mut body, mut checksum)) = bytes.split_at_checked(bytes.len().saturating_sub(4))
    else {
        return Found::Damage;
    };
    if checksum.try_get_u32() != Ok(crc32fast::hash(body)) || !body.starts_with(MAGIC) {
        return Found::Damage;
    }
    body.advance(MAGIC.len());
    match body.try_get_u32() {
        Ok(FORMAT) if bytes.len() == RECORD_BYTES => {
            let host = HostId(uuid::Uuid::from_u128(body.get_u128()));
            let (store, lease_end) = (StoreId(body.get_u128()), body.get_u64());
            // So that no lease ever reaches the end of the numbers; 2⁴³ starts lie below it.
            if lease_end > u64::MAX / 2 {
                return Found::Damage;
            }
            Found::Record(Record { host, store, lease_end })
        }
        Ok(format) if format > FORMAT => Found::Newer { format },
        _ => Found::Damage,
    }
}

#[cfg(test)]
mod tests;
