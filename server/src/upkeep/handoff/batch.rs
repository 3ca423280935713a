//! A batch of hints for one host, with the current state of their rows and the receivers of each.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use bytes::Bytes;
use repair::hint::Hint;
use repair::journal::hash_of;
use repair::pieces::pieces;
use ring::HostId;
use schema::{EpochState, KeyRange, Order, RowKey, Snapshot, TableEpoch, TableId};

use crate::peer::RowList;
use crate::replica::{DeliveredHint, yield_between_rows};
use crate::store::engine::{Engine, EngineError, Family};

/// A batch ends at this size. A row above it is large, and ends the batch before it.
pub(super) const BATCH_BYTES: usize = 256 << 10;

/// The limit on row bytes in a batch of large rows and in a message. The last row may exceed it.
const BATCH_BYTES_MAX: usize = 1 << 20;

/// The most hints in a chunk.
const CHUNK_HINTS: usize = 256;

/// The keys and values of consecutive hints.
pub(super) type Chunk = Vec<(Bytes, Bytes)>;

/// Each receiver's messages, which must be applied in order.
pub(super) type Messages = BTreeMap<Receiver, Vec<RowList>>;

/// Hints with their rows.
pub(super) struct Batch {
    entries: Vec<Entry>,
    /// The number of hints examined.
    hints: usize,
    bytes: usize,
}

struct Entry {
    delivered: DeliveredHint,
    /// The row and its receivers. `None` if there is nothing left to deliver.
    row: Option<(Bytes, Vec<Receiver>)>,
}

/// A node that must receive a row.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Receiver {
    pub(super) host: HostId,
    /// The hosts for which the receiver must store hints with the row.
    pub(super) missed: Vec<HostId>,
}

/// The node that delivers the hints.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sender<'a> {
    pub(super) me: HostId,
    /// The live nodes, set only if the sender is leaving. It then passes rows for down replicas to
    /// one of these.
    pub(super) heirs: Option<&'a BTreeSet<HostId>>,
    /// Whether it has the memory for large rows now.
    pub(super) takes_large: bool,
}

impl Batch {
    /// Reads the rows of as many of the `hints` for `host` as fit in a batch. A hint whose row no
    /// longer exists gets an entry without a row. Hints for tables that are not in the metadata yet
    /// are left for later.
    ///
    /// # Errors
    /// A row cannot be read.
    pub(super) fn read(
        engine: &dyn Engine,
        snapshot: &Snapshot,
        sender: Sender<'_>,
        host: HostId,
        hints: &[(Bytes, Bytes)],
    ) -> Result<Self, EngineError> {
        let bytes_max = if sender.takes_large { BATCH_BYTES_MAX } else { BATCH_BYTES };
        let mut batch = Self { entries: Vec::with_capacity(hints.len()), hints: 0, bytes: 0 };
        for (key, value) in hints {
            if batch.bytes >= bytes_max {
                break;
            }
            yield_between_rows();
            // The value is only compared, so a hint is delivered even if that is unreadable.
            let row = key.slice(Hint::prefix(host).len()..);
            if is_future_table(snapshot, &row) {
                batch.hints += 1;
                continue;
            }
            let (owners, is_kept) = (owners(snapshot, &row), is_kept_by(snapshot, &row, sender.me));
            let stored = match &owners {
                Some(_) if is_kept => engine.get_stored(Family::Rows, &row)?,
                // The commit loop reads a stand-in row again, so it should be in the row cache.
                Some(_) => engine.get(Family::Rows, &row)?,
                None => None,
            };
            if !sender.takes_large && stored.as_ref().is_some_and(|it| it.len() > BATCH_BYTES) {
                break;
            }
            batch.hints += 1;
            let delivered = DeliveredHint {
                hint: key.clone(),
                hint_value: value.clone(),
                row,
                held: if is_kept { None } else { stored.clone() },
            };
            let row = stored.zip(owners).map(|(row, owners)| {
                batch.bytes += delivered.row.len() + row.len();
                (row, sender.receivers(snapshot, &owners, host))
            });
            batch.entries.push(Entry { delivered, row });
        }
        Ok(batch)
    }

    /// Returns the number of hints examined. It is 0 if the first row was too large.
    pub(super) fn hints(&self) -> usize {
        self.hints
    }

    /// Returns the total size of the keys and rows, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the journal's hashes of the rows that are sent and also stay on this node.
    pub(super) fn kept_hashes(&self) -> impl Iterator<Item = u64> {
        let kept = self.entries.iter().filter(|entry| entry.delivered.held.is_none());
        kept.filter_map(|entry| Some(hash_of(&entry.delivered.row, &entry.row.as_ref()?.0)))
    }

    /// Encodes the rows. A row larger than `row_bytes_max` is split into pieces.
    pub(super) fn sends(&self, row_bytes_max: usize) -> Messages {
        let mut lists = Messages::new();
        for entry in &self.entries {
            let Some((row, receivers)) = &entry.row else { continue };
            let pieces = pieces(row, row_bytes_max);
            for to in receivers {
                let lists = lists.entry(to.clone()).or_default();
                for piece in &pieces {
                    if lists.last().is_none_or(|list| list.len() >= BATCH_BYTES_MAX) {
                        lists.push(RowList::default());
                    }
                    let list = lists.last_mut().expect("a list was pushed above");
                    list.push(&entry.delivered.row, piece);
                }
            }
        }
        lists
    }

    /// Returns the receivers of all rows, with duplicates.
    pub(super) fn receivers(&self) -> impl Iterator<Item = &Receiver> {
        self.entries.iter().filter_map(|entry| entry.row.as_ref()).flat_map(|(_, to)| to)
    }

    /// Returns the entries that can be deleted once the receivers in `reached` have acknowledged.
    pub(super) fn delivered_to(&self, reached: &[Receiver]) -> Vec<DeliveredHint> {
        let is_delivered = |entry: &&Entry| match &entry.row {
            None => true,
            Some((_, receivers)) => receivers.iter().all(|to| reached.contains(to)),
        };
        self.entries.iter().filter(is_delivered).map(|entry| entry.delivered.clone()).collect()
    }
}

/// Returns the first hints of `range`, and the rest of it if more may follow.
///
/// # Errors
/// Hints cannot be read.
pub(super) fn list(
    engine: &dyn Engine,
    range: &KeyRange,
) -> Result<(Chunk, Option<KeyRange>), EngineError> {
    let (mut hints, mut bytes, mut rest) = (Chunk::new(), 0, None);
    // This fills the cache, from which the commit loop later compares the hints.
    engine.scan(Family::Hints, range, Order::Forward, &mut |key, value| {
        hints.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
        bytes += key.len();
        rest = (hints.len() == CHUNK_HINTS || bytes >= BATCH_BYTES).then(|| range.after(key));
        if rest.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    Ok((hints, rest))
}

/// Returns the size in bytes of the hinted rows that `me` holds as a stand-in.
///
/// # Errors
/// A row cannot be read.
pub(super) fn held_bytes(
    engine: &dyn Engine,
    snapshot: &Snapshot,
    me: HostId,
    hints: &[(Bytes, Bytes)],
) -> Result<u64, EngineError> {
    let mut bytes = 0;
    for (key, value) in hints {
        let Ok(hint) = Hint::read(key, value) else { continue };
        let row = key.slice_ref(hint.row);
        if owners(snapshot, &row).is_some_and(|owners| !owners.contains(&me)) {
            let stored = engine.get(Family::Rows, &row)?;
            bytes += stored.map_or(0, |stored| row.len() + stored.len()) as u64;
        }
    }
    Ok(bytes)
}

/// Returns whether the row's table epoch is newer than the metadata, so that its owners are
/// unknown.
fn is_future_table(snapshot: &Snapshot, row: &Bytes) -> bool {
    let table_epoch = RowKey::read(row.clone()).map(|key| key.table_epoch());
    table_epoch.is_ok_and(|table_epoch| {
        snapshot.epoch_state(TableId(table_epoch.table), table_epoch.epoch) == EpochState::Future
    })
}

/// Returns whether `host` owns a row or is to own it. Its peers then rely on it keeping the row.
pub(super) fn is_kept_by(snapshot: &Snapshot, row: &[u8], host: HostId) -> bool {
    let is_kept = || {
        let table = snapshot.table_by_id(TableId(TableEpoch::of_key(row)?.table))?;
        let placement = &snapshot.keyspaces.get(&table.keyspace)?.placement;
        Some(placement.is_kept_by(snapshot.ring.partition_of(RowKey::token_of(row)?), host))
    };
    is_kept() == Some(true)
}

/// Returns the key after all hints for the same host and ring partition, if `me` owns the hint's row.
pub(super) fn after_owned(snapshot: &Snapshot, me: HostId, hint: &(Bytes, Bytes)) -> Option<Bytes> {
    let Hint { host, row, .. } = Hint::read(&hint.0, &hint.1).ok()?;
    owners(snapshot, &hint.0.slice_ref(row)).filter(|owners| owners.contains(&me))?;
    let partition = snapshot.ring.partition_of(RowKey::token_of(row)?);
    let rows =
        TableEpoch::of_key(row)?.range_of_tokens(&snapshot.ring.partitions().tokens_of(partition));
    Some([&Hint::prefix(host)[..], rows.end()?].concat().into())
}

/// Returns the current owners of a row, or `None` if its table epoch has ended.
fn owners(snapshot: &Snapshot, row: &Bytes) -> Option<Vec<HostId>> {
    let key = RowKey::read(row.clone()).ok()?;
    let table_epoch = key.table_epoch();
    let id = TableId(table_epoch.table);
    if snapshot.epoch_state(id, table_epoch.epoch) == EpochState::Ended {
        return None;
    }
    let table = snapshot.table_by_id(id)?;
    let keyspace = snapshot.keyspaces.get(&table.keyspace)?;
    let partition = snapshot.ring.partition_of(key.token());
    Some(keyspace.placement.replicas(partition).to_vec())
}

impl Sender<'_> {
    /// Returns the receivers of a row that `host` missed. If the sender and `host` both own the
    /// row, only `host` receives it. Otherwise all other owners do.
    fn receivers(self, snapshot: &Snapshot, owners: &[HostId], host: HostId) -> Vec<Receiver> {
        let others = owners.iter().copied().filter(|owner| *owner != self.me);
        let wanted: Vec<HostId> = if owners.contains(&self.me) && owners.contains(&host) {
            vec![host]
        } else {
            others.clone().collect()
        };
        let heir = self.heirs.and_then(|alive| {
            let stays =
                |it: &HostId| alive.contains(it) && !snapshot.value.leaving.contains_key(it);
            Some((alive, others.clone().find(stays)?))
        });
        let plain = |host| Receiver { host, missed: Vec::new() };
        let Some((alive, heir)) = heir else { return wanted.into_iter().map(plain).collect() };
        let (living, missed): (Vec<_>, Vec<_>) =
            wanted.into_iter().partition(|host| alive.contains(host));
        let has_heir = !missed.is_empty();
        let living = living.into_iter().filter(|host| !has_heir || *host != heir).map(plain);
        living.chain(has_heir.then_some(Receiver { host: heir, missed })).collect()
    }
}
