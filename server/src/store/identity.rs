//! The identity of a store: its host id and its store id.
//!
//! A node keeps its host id permanently. Its store id names one incarnation of its data directory.
//! A new store id is generated whenever the store is known to have lost a synced write: the
//! directory is new, restored or damaged, or a peer knows a place that it lacks ([`super::runs`]).
//! Votes and acknowledgements bind only the store id under which they were given.
//!
//! The identity record is stored twice, and the copies must agree:
//!
//! ```text
//! local: "identity"   written first, in a batch    "STARLING", format u32, host 16 bytes,
//! file   identity     replaced afterwards          store 16 bytes, start counter u64, crc32
//! ```
//!
//! A crash between the two writes leaves the file behind the record. A file that is *ahead* of the
//! record means that the rows were rolled back.

use std::fmt;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use ring::{HostId, RunId, StoreId};
use schema::KeyRange;

use super::directory::Directory;
use super::engine::{Batch, Durability, Engine, EngineError, Family, Recovery};
use super::records::declared::{self, Declaration};
use super::records::dropped::DroppedRecords;
use super::records::old_copy::OldCopy;
use super::records::{lone_writes, recovered, suspect_ranges};
use super::runs::{RunStart, Runs};

/// The format of a new data directory.
const FIRST_FORMAT: u32 = 1;

/// The format of a data directory whose `SSTables` may have packed blocks. It is the newest one.
pub const PACKED_FORMAT: u32 = 2;

pub(crate) const NAME: &str = "identity";
const MAGIC: &[u8; 8] = b"STARLING";
const RECORD_BYTES: usize = 8 + 4 + 16 + 16 + 8 + 4;

/// [`declare_rollback`] puts one of these store ids into the file. Every release then finds that
/// the file and the rows differ, and generates a store id.
const DECLARED: StoreId = StoreId(u128::MAX);
const DECLARED_WITH_OLD_ROWS: StoreId = StoreId(u128::MAX - 1);
const DECLARED_WITHOUT_OLD_ROWS: StoreId = StoreId(u128::MAX - 2);

/// Stands for the tables of a stored refusal that names none.
const UNNAMED_TABLES: &str = "unknown tables (to drop all rows, remove the subdirectory `rows`)";

/// What a rolled-back store does with rows that may predate a purge.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OldRows {
    /// It refuses to run.
    Refuse,
    /// It runs with them.
    Keep,
    /// It deletes the rows of the tables that its last start has refused, where others have them.
    Drop,
}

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
    #[error("the file `identity` is missing or damaged")]
    NoIdentity,
    #[error(
        "the data directory has gone back by more than half of gc.age, or of the \
         gc_grace_seconds of an lww table, so it may hold rows whose deletions the other replicas \
         have purged, in: {tables}. Run `starling rolled-back DIR --drop-old-rows`, and the next \
         start replaces this node's rows of the named tables with those of the other replicas. It \
         keeps them, with a warning, where too many replicas have gone back too. If these rows \
         only expire and are never deleted or overwritten, --keep-old-rows is faster"
    )]
    PredatesPurge { tables: String },
    #[error(
        "{0}. Caution: this directory holds acknowledged writes that the node took while it \
         reached no peer. Those in the named tables survive only with --keep-old-rows"
    )]
    WithLoneWrites(Box<Self>),
    #[error(transparent)]
    Engine(#[from] EngineError),
}

impl IdentityError {
    /// Extends the refusal of an old copy, if the store has writes that no peer may have.
    #[must_use]
    pub fn with_lone_writes(self, engine: &dyn Engine) -> Self {
        if lone_writes::has_lone_writes(engine) {
            Self::WithLoneWrites(Box::new(self))
        } else {
            self
        }
    }
}

/// Why an epoch cannot be issued now. No dot was minted, and a retry may succeed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum EpochError {
    #[error("no peer has confirmed yet that this store was not rolled back")]
    Unconfirmed,
    #[error("still recovering rows from the other replicas")]
    Fenced,
    /// The node no longer accepts rows, because it is leaving its cluster or dropping old rows.
    #[error("about to leave the cluster, or to drop old rows")]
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
    /// A peer has seen a state that this store lacks.
    PeerSawMore,
    /// The operator has run `starling rolled-back`.
    Declared,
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
            Self::Declared => "the operator has declared it rolled back",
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
    /// Whether the store may mint dots and vote. Always true for a newly generated store id, and
    /// otherwise true once a peer has had the chance to report a rollback.
    pub is_confirmed: bool,
}

/// The identity of a store. The commit lanes share it.
pub struct Identity {
    files: Box<dyn Directory>,
    format: u32,
    current: StoreIdentity,
    counter: u64,
    runs: Arc<Runs>,
    /// Whether the store refuses rows because the node is about to leave or to drop old rows.
    pub(super) is_closed: bool,
}

/// The identity record on disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Record {
    /// The format of the data directory. It is the higher one if the two copies differ.
    pub(super) format: u32,
    pub(super) host: HostId,
    pub(super) store: StoreId,
    /// Rises with every start.
    pub(super) counter: u64,
}

/// The result of reading one of the two copies of the record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum RecordState {
    Nothing,
    Damage,
    Newer { format: u32 },
    Record(Record),
}

/// Rejects a data directory that a later release wrote, and otherwise returns the format in its
/// file, if that is readable. Call this before the rows are opened.
pub fn refuse_newer_format(files: &dyn Directory) -> Result<Option<u32>, IdentityError> {
    match read(files.read(NAME)?.as_deref()) {
        RecordState::Newer { format } => {
            Err(IdentityError::NewerFormat { found: format, known: PACKED_FORMAT })
        }
        RecordState::Record(record) => Ok(Some(record.format)),
        RecordState::Nothing | RecordState::Damage => Ok(None),
    }
}

/// Declares that a stopped node's directory is an older copy, so that its next start generates a
/// store id.
///
/// # Errors
/// [`IdentityError::NoIdentity`] if this may not be a data directory.
pub fn declare_rollback(files: &dyn Directory, old_rows: OldRows) -> Result<HostId, IdentityError> {
    refuse_newer_format(files)?;
    let RecordState::Record(record) = read(files.read(NAME)?.as_deref()) else {
        return Err(IdentityError::NoIdentity);
    };
    let store = match old_rows {
        OldRows::Refuse => DECLARED,
        OldRows::Keep => DECLARED_WITH_OLD_ROWS,
        OldRows::Drop => DECLARED_WITHOUT_OLD_ROWS,
    };
    files.replace(NAME, &Record { store, ..record }.encode())?;
    Ok(record.host)
}

/// Returns the store id in an identity record, or `None` if the record is missing or unreadable.
pub(super) fn store_in(record: Option<&[u8]>) -> Option<StoreId> {
    Record::decode(record).map(|record| record.store)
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
    /// Determines the store's identity, and begins a run.
    ///
    /// `fresh` returns 128 random bits, for each id that is generated.
    pub fn boot(
        engine: &dyn Engine,
        files: Box<dyn Directory>,
        fresh: &mut dyn FnMut() -> u128,
    ) -> Result<Self, IdentityError> {
        let file = read(files.read(NAME)?.as_deref());
        let rows = read(engine.get(Family::Local, NAME.as_bytes())?.as_deref());
        let current = match judge(file, rows, engine.maintenance().recovery())? {
            BootDecision::Keep(kept) => stand(kept.host, kept.store, Origin::Kept),
            BootDecision::Draw { reason, old } => {
                let host = old.map_or_else(|| draw_host(fresh()), |old| old.host);
                let origin = Origin::Generated { reason, retired: old.map(|old| old.store) };
                stand(host, StoreId(fresh()), origin)
            }
        };
        let found_counter = rows.record().map(|record| record.counter);
        let counter = found_counter.unwrap_or(0) + 1;
        let mark = file.record().map(|record| record.store);
        let old_copy = OldCopy::load(engine)?;
        let refused = old_copy.as_ref().and_then(OldCopy::refused_names);
        let was_allowed = old_copy.as_ref().map_or(Ok(false), |copy| copy.may_drop(engine))?;
        let is_allowed = mark == Some(DECLARED_WITHOUT_OLD_ROWS) && refused.is_some();
        let keeps_old_rows = mark == Some(DECLARED_WITH_OLD_ROWS);
        let start = RunStart {
            id: RunId(uuid::Uuid::from_u128(fresh()).as_u64_pair().1),
            store: current.store,
            found_counter,
            counter,
            keeps_old_rows,
            drops_old_rows: !keeps_old_rows && (is_allowed || was_allowed),
        };
        let mut batch = Batch::default();
        let runs = Arc::new(Runs::begin(engine, start, &mut batch)?);
        if start.keeps_old_rows {
            OldCopy::forget(&mut batch);
        } else if let Some(old_copy) = old_copy
            && start.drops_old_rows
        {
            if is_allowed {
                old_copy.allow_drop(&mut batch);
            }
        } else if runs.is_refused() || refused.is_some() {
            let tables = refused.unwrap_or_else(|| UNNAMED_TABLES.to_owned());
            return Err(IdentityError::PredatesPurge { tables }.with_lone_writes(engine));
        }
        if let Origin::Generated { reason, .. } = current.origin
            && !current.is_of_new_node()
        {
            let is_declared = reason == RenewalReason::Declared;
            declared::set(&mut batch, is_declared.then_some(Declaration::RolledBack));
        }
        if runs.follows_unlisted() {
            // The journal lacks the writes of that run.
            batch.delete(Family::Local, super::journal::TRUST);
            super::legacy::delete_saved_journal(&mut batch);
        }
        DroppedRecords::resume(engine, counter, &mut batch)?;
        let records = [file, rows].into_iter().filter_map(RecordState::record);
        let format = records.map(|record| record.format).max().unwrap_or(FIRST_FORMAT);
        let is_closed = start.drops_old_rows;
        let identity = Self { files, format, current, counter, runs, is_closed };
        identity.persist(engine, current, batch)?;
        Ok(identity)
    }

    /// The store's current identity.
    pub fn store_identity(&self) -> StoreIdentity {
        self.current
    }

    /// The number of starts, including this one.
    pub fn start_counter(&self) -> u64 {
        self.counter
    }

    /// The store's runs.
    pub fn runs(&self) -> &Arc<Runs> {
        &self.runs
    }

    /// Records that a peer has had the chance to report a rollback.
    pub fn confirm(&mut self) {
        self.current.is_confirmed = true;
    }

    /// Replaces the store id with `fresh`, because a peer has seen a state that the store lacks.
    pub fn renew(&mut self, engine: &dyn Engine, fresh: StoreId) -> Result<(), EngineError> {
        let reason = RenewalReason::PeerSawMore;
        let retired = Some(self.current.store);
        let current = stand(self.current.host, fresh, Origin::Generated { reason, retired });
        self.persist(engine, current, Batch::default())?;
        self.current = current;
        self.runs.note_renewal(fresh);
        Ok(())
    }

    /// Gives the data directory [`PACKED_FORMAT`].
    pub fn raise_format(&mut self, engine: &dyn Engine) -> Result<(), EngineError> {
        if self.format < PACKED_FORMAT {
            let StoreIdentity { host, store, .. } = self.current;
            let record = Record { format: PACKED_FORMAT, host, store, counter: self.counter };
            self.write_copies(engine, record, Batch::default())?;
            self.format = PACKED_FORMAT;
        }
        Ok(())
    }

    /// Writes both copies of the identity record, the first one with `batch`. Then clears any
    /// damage found at startup, which does not affect the new record.
    fn persist(
        &self,
        engine: &dyn Engine,
        identity: StoreIdentity,
        mut batch: Batch,
    ) -> Result<(), EngineError> {
        let StoreIdentity { host, store, origin, .. } = identity;
        if identity.is_of_new_node() {
            // After a restart, nothing else would show that this store has lost no rows.
            recovered::note_new(&mut batch, store);
        } else if let Origin::Generated { reason, .. } = origin
            && reason != RenewalReason::Salvaged
        {
            suspect_ranges::note(engine, vec![KeyRange::all()])?;
        }
        let record = Record { format: self.format, host, store, counter: self.counter };
        self.write_copies(engine, record, batch)?;
        if engine.maintenance().recovery() == Recovery::Whole {
            Ok(())
        } else {
            engine.maintenance().settle()
        }
    }

    fn write_copies(
        &self,
        engine: &dyn Engine,
        record: Record,
        mut batch: Batch,
    ) -> Result<(), EngineError> {
        let bytes = record.encode();
        batch.put(Family::Local, NAME, bytes.clone());
        engine.commit(&batch, Durability::Synced)?;
        self.files.replace(NAME, &bytes)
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
            Err(IdentityError::NewerFormat { found: format, known: PACKED_FORMAT })
        }
        (Record(file), Record(rows)) => {
            if file.host != rows.host {
                Err(IdentityError::TwoNodes { file: file.host, rows: rows.host })
            } else if (DECLARED_WITHOUT_OLD_ROWS..=DECLARED).contains(&file.store) {
                draw(RenewalReason::Declared, Some(rows))
            } else if file.store != rows.store {
                draw(RenewalReason::StoresDiffer, Some(rows))
            } else if file.counter > rows.counter {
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

/// A new store id is confirmed from the start, because it has promised nothing yet.
fn stand(host: HostId, store: StoreId, origin: Origin) -> StoreIdentity {
    StoreIdentity { host, store, origin, is_confirmed: origin != Origin::Kept }
}

fn draw_host(random: u128) -> HostId {
    HostId(uuid::Builder::from_random_bytes(random.to_be_bytes()).into_uuid())
}

impl RecordState {
    fn record(self) -> Option<Record> {
        if let Self::Record(record) = self { Some(record) } else { None }
    }
}

impl Record {
    pub(super) fn decode(bytes: Option<&[u8]>) -> Option<Self> {
        read(bytes).record()
    }

    pub(super) fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(RECORD_BYTES);
        out.put_slice(MAGIC);
        out.put_u32(self.format);
        out.put_u128(self.host.0.as_u128());
        out.put_u128(self.store.0);
        out.put_u64(self.counter);
        repair::seal(&mut out);
        out.into()
    }
}

/// Decodes a record. Every format starts with the magic bytes and the format number, and ends with
/// a checksum of all preceding bytes.
fn read(bytes: Option<&[u8]>) -> RecordState {
    let Some(bytes) = bytes else { return RecordState::Nothing };
    let Ok(content) = repair::unseal(bytes) else { return RecordState::Damage };
    let Some(mut body) = content.strip_prefix(MAGIC) else { return RecordState::Damage };
    match body.try_get_u32() {
        Ok(format @ FIRST_FORMAT..=PACKED_FORMAT) if bytes.len() == RECORD_BYTES => {
            let host = HostId(uuid::Uuid::from_u128(body.get_u128()));
            let store = StoreId(body.get_u128());
            let counter = body.get_u64();
            // Keeps the counter from overflowing.
            if counter > u64::MAX / 2 {
                return RecordState::Damage;
            }
            RecordState::Record(Record { format, host, store, counter })
        }
        Ok(format) if format > PACKED_FORMAT => RecordState::Newer { format },
        _ => RecordState::Damage,
    }
}

#[cfg(test)]
mod tests;
