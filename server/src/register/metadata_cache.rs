//! The cache of chosen metadata. A value is written to disk and then installed for requests to
//! read. Missed values are fetched from peers.
//!
//! ```text
//! register: "chosen"              -> the newest chosen value, from ClusterMetadata::encode
//!           "epoch/" epoch u64 BE -> the value's digest, to check that an epoch has one value
//! ```
//!
//! Invariant: only chosen values are cached, never values that are merely accepted.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use ring::RingError;
use ring::register::{RegisterValue, Version};
use schema::{ClusterMetadata, DecodeError, EncodedMetadata, KeyRange, Order, Snapshot};
use tokio::time::{Instant, timeout_at};

use super::adoption::may_lack_changes;
use super::delta::{Deltas, MetadataRequest};
use super::kept_tables::KeptTables;
use super::spare_copy::{self, SPARE};
use crate::clock::Random;
use crate::faults::Faults;
use crate::peer::{Peers, Target};
use crate::store::commit::{CommitError, CommitHandle, Mutation, WriteTxn};
use crate::store::engine::{Engine, EngineError, Family};
use crate::store::records::dropped::{DroppedRecords, ForgetDropped};

/// The key of the newest chosen value. A restore reads it from the backups of all releases.
pub(crate) const CHOSEN: &[u8] = b"chosen";

pub(super) const EPOCH_PREFIX: &[u8] = b"epoch/";

/// The number of metadata epochs whose digests are kept.
const EPOCHS_KEPT: u64 = 10_000;

/// The timeout of one metadata fetch.
const FETCH_WAIT: Duration = Duration::from_secs(2);

/// How often the timeout of a background fetch doubles. The size of the value is not known before.
const FETCH_DOUBLINGS_MAX: u32 = 5;

/// Why the cached value cannot be loaded.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum LoadError {
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error(transparent)]
    Decode(#[from] DecodeError),
    #[error(transparent)]
    Ring(#[from] RingError),
    #[error("the list of kept tables is damaged")]
    KeptTables,
}

/// A metadata epoch and the digest of the value chosen for it.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct EpochRecord {
    /// The metadata epoch.
    pub epoch: u64,
    /// The digest, in hexadecimal.
    pub digest: String,
}

/// Caches the newest chosen value of the register.
#[derive(Debug)]
pub struct MetadataCache {
    pub(super) peers: Peers,
    pub(super) commits: CommitHandle,
    pub(super) faults: Faults,
    pub(super) random: Random,
    deltas: Deltas,
    /// Whether the store records the table epochs that end, and so keeps their rows.
    keeps_dropped: bool,
    /// Set by [`Self::load`].
    kept: OnceLock<KeptTables>,
    /// The number of background fetches in a row that have timed out.
    fetch_timeouts: AtomicU32,
    /// The highest epoch that a full disk has refused.
    refused_epoch: AtomicU64,
    /// One lock per peer, so that concurrent callers share the result of a single fetch.
    fetching: Mutex<BTreeMap<SocketAddr, FetchLock>>,
}

type FetchLock = Arc<tokio::sync::Mutex<()>>;

impl MetadataCache {
    /// Creates an empty cache. Call [`MetadataCache::load`] to read the value on disk.
    pub fn new(peers: Peers, commits: CommitHandle, random: Random) -> Self {
        let deltas = Deltas::new(Arc::clone(&peers.cluster), Arc::clone(&peers.pool));
        Self {
            peers,
            commits,
            faults: Faults::NONE,
            random,
            deltas,
            keeps_dropped: false,
            kept: OnceLock::new(),
            fetch_timeouts: AtomicU32::default(),
            refused_epoch: AtomicU64::default(),
            fetching: Mutex::default(),
        }
    }

    /// Injects faults.
    #[must_use]
    pub fn with_faults(self, faults: Faults) -> Self {
        Self { faults, ..self }
    }

    /// Sets whether the rows of truncated and dropped tables are kept.
    #[must_use]
    pub fn keeping_dropped(self, keeps_dropped: bool) -> Self {
        Self { keeps_dropped, ..self }
    }

    /// Returns the recent values against which messages are compressed.
    pub fn deltas(&self) -> &Deltas {
        &self.deltas
    }

    /// Installs the value on disk, if there is one.
    pub fn load(&self, engine: &Arc<dyn Engine>) -> Result<(), LoadError> {
        let kept = KeptTables::load(Arc::clone(engine))?;
        let kept = self.kept.get_or_init(|| kept);
        if let Some(value) = spare_copy::reconcile(engine.as_ref())? {
            let mut snapshot = Snapshot::new(value)?;
            snapshot.kept = kept.table_epochs();
            self.peers.cluster.install(snapshot);
        }
        Ok(())
    }

    /// Describes the tables whose rows this node keeps although its metadata lacks them.
    pub fn kept_problem(&self) -> Option<String> {
        let names = self.kept.get()?.names(&*self.peers.cluster.snapshot()?);
        (!names.is_empty()).then(|| {
            format!(
                "this node keeps rows of tables that the cluster metadata lacks ({}): `starling \
                 seed discard --force` deletes them",
                names.join(", ")
            )
        })
    }

    /// Returns the table id above all that have rows in this store.
    pub(super) fn first_free_table_id(&self) -> Result<u32, EngineError> {
        self.kept.get().map_or(Ok(0), KeptTables::first_free_id)
    }

    /// Deletes the rows of those tables.
    pub fn discard_kept(&self) -> Result<(), LoadError> {
        let Some((kept, known)) = self.kept.get().zip(self.peers.cluster.snapshot()) else {
            return Ok(());
        };
        kept.discard(&known)?;
        let mut snapshot = Snapshot::new(known.value.clone())?;
        snapshot.kept = kept.table_epochs();
        self.peers.cluster.install(snapshot);
        Ok(())
    }

    /// Writes a chosen value to disk and installs it, unless this node has it or a newer one.
    pub async fn learn(&self, value: ClusterMetadata) -> Result<(), CommitError> {
        let known = self.peers.cluster.snapshot();
        if known.as_ref().is_some_and(|known| known.value.version() >= value.version()) {
            return Ok(());
        }
        if known.as_ref().is_some_and(|known| known.value.access.stage > value.access.stage) {
            let (epoch, stage) = (value.epoch, value.access.stage);
            tracing::error!(epoch, %stage, "ignored cluster metadata with a lower security stage");
            return Ok(());
        }
        let mut snapshot = match Snapshot::new(value.clone()) {
            Ok(snapshot) => snapshot,
            Err(error) => {
                tracing::error!(
                    epoch = value.epoch, %error,
                    "ignored inconsistent cluster metadata"
                );
                return Ok(());
            }
        };
        if let Some(kept) = self.kept.get() {
            let failed = |source| CommitError::Failed { source };
            if let Some(known) = &known {
                self.fence_if_rows_are_gone(known, &snapshot).await?;
                self.give_up_dropped_rows(kept, known, &snapshot).await?;
                kept.follow(known, &snapshot).map_err(failed)?;
            }
            let store = self.commits.store_identity().store;
            kept.keep_orphans(known.as_deref(), &snapshot, store).map_err(failed)?;
            snapshot.kept = kept.table_epochs();
        }
        let has_spare = spare_copy::is_alone(&value);
        let new = value;
        let value = EncodedMetadata::from(&new);
        let now_us = self.peers.clock.wall_us();
        let step = self.keeps_dropped.then(|| Step { known: known.clone(), new, now_us });
        self.commits.commit(Learn { value: value.clone(), has_spare, step }).await?;
        if has_spare && let Some((kept, known)) = self.kept.get().zip(known) {
            let engine = kept.engine.as_ref();
            spare_copy::protect_new_columns(engine, &known.value.schema, &snapshot.value.schema);
        }
        self.deltas.note_chosen(&value);
        if self.peers.cluster.install(snapshot) {
            tracing::info!(epoch = self.peers.cluster.epoch(), "installed new cluster metadata");
        }
        Ok(())
    }

    /// Fetches the metadata from the node at `from` if the `epoch` that it reported is newer.
    ///
    /// Returns whether this node now has that metadata epoch or a later one.
    pub async fn catch_up(&self, from: SocketAddr, epoch: u64, deadline: Instant) -> bool {
        let is_known = || self.peers.cluster.epoch() >= epoch;
        // Boxed, because every request's future embeds this one and almost none needs it.
        is_known() || Box::pin(self.fetch(from, deadline, FETCH_WAIT, is_known)).await
    }

    /// Like [`Self::catch_up`], but compares versions. This also covers a forced reform that
    /// started a new generation at a lower epoch than this node's.
    ///
    /// No request waits for this fetch. Its timeout doubles after each timeout, so that a large
    /// value arrives even over a slow link.
    pub async fn catch_up_with(&self, from: SocketAddr, version: Version) {
        let doublings = self.fetch_timeouts.load(Ordering::Relaxed).min(FETCH_DOUBLINGS_MAX);
        let wait = FETCH_WAIT * (1 << doublings);
        let deadline = self.peers.clock.now() + wait;
        let is_known = || self.peers.cluster.version() >= Some(version);
        if self.fetch(from, deadline, wait, is_known).await {
            self.fetch_timeouts.store(0, Ordering::Relaxed);
        } else if self.peers.clock.now() >= deadline {
            self.fetch_timeouts.store(doublings + 1, Ordering::Relaxed);
        }
    }

    async fn fetch(
        &self,
        from: SocketAddr,
        deadline: Instant,
        wait: Duration,
        is_known: impl Fn() -> bool,
    ) -> bool {
        if is_known() {
            return true;
        }
        let lock = self.fetch_lock(from);
        let Ok(_guard) = timeout_at(deadline, lock.lock()).await else { return is_known() };
        if is_known() {
            return true;
        }
        let deadline = deadline.min(self.peers.clock.now() + wait);
        let to = Target { address: from, host: None };
        match self.deltas.call(to, MetadataRequest::Fetch, Bytes::new(), deadline).await {
            Ok(Some(body)) if !body.is_empty() => self.take(from, &body).await,
            Ok(_) => {}
            Err(error) => tracing::debug!(%from, %error, "could not fetch cluster metadata"),
        }
        is_known()
    }

    fn fetch_lock(&self, from: SocketAddr) -> FetchLock {
        let mut fetching = self.fetching.lock();
        fetching.retain(|_, lock| Arc::strong_count(lock) > 1);
        Arc::clone(fetching.entry(from).or_default())
    }

    async fn take(&self, from: SocketAddr, body: &Bytes) {
        match ClusterMetadata::decode(body) {
            Ok(value) if !self.admits(&value, from).await => {}
            Ok(value) => {
                let epoch = value.epoch;
                match self.learn(value).await {
                    // `Stopped`: the node is shutting down and will learn the value again.
                    Ok(()) | Err(CommitError::Stopped) => {}
                    Err(error) if error.is_disk_full() => self.warn_of_full_disk(epoch, &error),
                    Err(error) => tracing::error!(%error, "could not store newer cluster metadata"),
                }
            }
            Err(error) => tracing::error!(
                %from, %error,
                "ignored unreadable cluster metadata from a peer"
            ),
        }
    }

    /// Warns once per epoch, because every request of a peer with that epoch causes a new fetch.
    fn warn_of_full_disk(&self, epoch: u64, error: &CommitError) {
        if self.refused_epoch.fetch_max(epoch, Ordering::Relaxed) < epoch {
            tracing::warn!(epoch, %error, "could not store newer cluster metadata, will fetch it again");
        }
    }

    /// Returns the digests of the recent chosen values that this node learned, oldest first.
    pub fn history(engine: &dyn Engine) -> Result<Vec<EpochRecord>, EngineError> {
        let mut records = Vec::new();
        let range = KeyRange::prefix(EPOCH_PREFIX);
        engine.scan(Family::Register, &range, Order::Forward, &mut |key, digest| {
            if let Ok(epoch) = key[EPOCH_PREFIX.len()..].try_into().map(u64::from_be_bytes) {
                records.push(EpochRecord { epoch, digest: hex::encode(digest) });
            }
            ControlFlow::Continue(())
        })?;
        Ok(records)
    }
}

/// Writes a chosen value if it is newer than the one on disk.
struct Learn {
    value: EncodedMetadata,
    has_spare: bool,
    /// Set if the store keeps dropped rows.
    step: Option<Step>,
}

/// What the record of dropped rows needs. The values are decoded outside the commit loop.
struct Step {
    known: Option<Arc<Snapshot>>,
    new: ClusterMetadata,
    now_us: i64,
}

impl Step {
    /// Records the table epochs of the `stored` value that the new one ends.
    fn record(&self, txn: &mut WriteTxn<'_>, stored: &EncodedMetadata) {
        let known = self.known.as_deref().map(|known| &known.value);
        let known = known.filter(|known| known.version() == stored.version());
        // A concurrent call has stored another value.
        let decoded =
            known.is_none().then(|| ClusterMetadata::decode(stored.bytes()).ok()).flatten();
        let Some(old) = known.or(decoded.as_ref()) else { return };
        if may_lack_changes(old, &self.new) {
            _ = ForgetDropped::of_table(None).run(txn);
        } else {
            DroppedRecords::add(txn, old, &self.new, self.now_us);
        }
    }
}

impl Mutation for Learn {
    type Answer = ();

    fn size(&self) -> usize {
        self.value.bytes().len() * (1 + usize::from(self.has_spare))
    }

    fn may_use_reserve(&self) -> bool {
        true
    }

    fn run(self, txn: &mut WriteTxn<'_>) {
        let known = txn.get(Family::Register, CHOSEN).ok().flatten();
        let known = known.and_then(|bytes| EncodedMetadata::new(bytes).ok());
        if known.as_ref().is_some_and(|known| known.version() >= self.value.version()) {
            return;
        }
        if let Some((step, known)) = self.step.zip(known) {
            step.record(txn, &known);
        }
        let bytes = self.value.bytes().clone();
        let digest: [u8; 32] = blake3::hash(&bytes).into();
        txn.put(Family::Register, epoch_key(self.value.epoch()), Bytes::copy_from_slice(&digest));
        if let Some(forgotten) = self.value.epoch().checked_sub(EPOCHS_KEPT) {
            txn.delete(Family::Register, epoch_key(forgotten));
        }
        if self.has_spare {
            txn.put(Family::Local, SPARE, bytes.clone());
        } else {
            txn.delete(Family::Local, SPARE);
        }
        txn.put(Family::Register, CHOSEN, bytes);
    }
}

fn epoch_key(epoch: u64) -> Vec<u8> {
    [EPOCH_PREFIX, &epoch.to_be_bytes()].concat()
}
