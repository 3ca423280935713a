//! The local change logs: the rows that this store has merged into tables with `cdc = true`.
//!
//! ```text
//! prefix   table u32 | metadata epoch u64 | low half of the store id u64
//! default: prefix | number u64    -> version 1 | flags u8 | end u64 | [origin: store u128 |
//!                                    number u64] | key length u32 | key | value
//! local:   "changes/" | prefix    -> version 1 | trimmed u64 | last u64 | start u64 | end u64
//! ```
//!
//! All logs share one sequence of numbers, which follows the wall clock in microseconds. `end` is
//! the size of a log up to an entry, so sizes need no scan. A new store id begins new logs, because
//! the old ones may lack entries.
//!
//! Invariant: an entry is in the same batch as its row. [`LocalLogs::last`] covers only synced
//! entries, because a crash may give the numbers of the others out again.

mod copied;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use bytes::{Buf, BufMut};
use parking_lot::Mutex;
use ring::StoreId;
use schema::{KeyRange, LogId, Order, Snapshot, TableId};

use super::engine::{Batch, Engine, EngineError, Family};
use crate::clock::Clock;
use crate::cluster::Cluster;

pub use copied::Checkpoint;
pub(crate) use copied::CopiedLog;

const VERSION: u8 = 1;
const HEAD_PREFIX: &[u8] = b"changes/";
const KEY_BYTES: usize = 4 + 8 + 8 + 8;

/// The flags of an entry.
const IS_REPAIR: u8 = 1;
const HAS_ORIGIN: u8 = 2;

/// Names the log of one table in one store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct LocalLogId {
    /// The table's log.
    pub log: LogId,
    store: u64,
}

/// The extent of a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LogHead {
    /// The number of the last entry that was removed.
    pub trimmed: u64,
    /// The number of the last entry that was appended.
    pub last: u64,
    /// The size of all entries that were removed.
    pub start: u64,
    /// The size of all entries that were appended.
    pub end: u64,
}

/// The content of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LoggedRow<'a> {
    /// Whether the row came by hint, repair or restore.
    pub is_repair: bool,
    /// The leaving store that has handed the entry over, and its number there.
    pub origin: Option<(StoreId, u64)>,
    /// The row's key.
    pub key: &'a [u8],
    /// The value that was merged.
    pub value: &'a [u8],
}

/// A decoded entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoredEntry<'a> {
    /// Its place in the log.
    pub number: u64,
    /// See [`LogHead::end`].
    pub end: u64,
    /// Its content.
    pub row: LoggedRow<'a>,
}

/// The committed state of all logs of the store.
#[derive(Default)]
pub struct LocalLogs {
    /// Nothing is logged without these.
    source: OnceLock<(Arc<Cluster>, Arc<dyn Clock>)>,
    committed: Mutex<Heads>,
}

/// The heads of some logs, and the last number in any of them.
#[derive(Debug, Default)]
pub(super) struct Heads {
    last: u64,
    /// A pending batch has `None` for a log that it deletes.
    logs: BTreeMap<LocalLogId, Option<LogHead>>,
}

impl LocalLogId {
    /// Names the log that `store` writes for a table.
    pub fn new(log: LogId, store: StoreId) -> Self {
        Self { log, store: u64::try_from(store.0 & u128::from(u64::MAX)).expect("it was masked") }
    }

    /// The keys of the entries with numbers above `after` and up to `until`.
    pub fn range(self, after: u64, until: u64) -> KeyRange {
        KeyRange::between(self.key(after.saturating_add(1)), self.key(until.saturating_add(1)))
    }

    fn key(self, number: u64) -> Vec<u8> {
        let mut key = Vec::with_capacity(KEY_BYTES);
        self.put_prefix(&mut key);
        key.put_u64(number);
        key
    }

    fn head_key(self) -> Vec<u8> {
        let mut key = HEAD_PREFIX.to_vec();
        self.put_prefix(&mut key);
        key
    }

    fn put_prefix(self, key: &mut Vec<u8>) {
        key.put_u32(self.log.table.0);
        key.put_u64(self.log.since);
        key.put_u64(self.store);
    }
}

impl LogHead {
    /// The size of the log's keys and values, before compression.
    pub fn bytes(&self) -> u64 {
        self.end - self.start
    }

    fn encode(&self) -> Vec<u8> {
        let numbers = [self.trimmed, self.last, self.start, self.end];
        [VERSION].into_iter().chain(numbers.into_iter().flat_map(u64::to_be_bytes)).collect()
    }

    fn decode(key: &[u8], value: &[u8]) -> Option<(LocalLogId, Self)> {
        let mut key = key.strip_prefix(HEAD_PREFIX).filter(|rest| rest.len() == KEY_BYTES - 8)?;
        let mut value = value.strip_prefix(&[VERSION]).filter(|rest| rest.len() == 4 * 8)?;
        let log = LogId { table: TableId(key.get_u32()), since: key.get_u64() };
        let [trimmed, last, start, end] = [(); 4].map(|()| value.get_u64());
        let id = LocalLogId { log, store: key.get_u64() };
        (start <= end).then_some((id, Self { trimmed, last, start, end }))
    }
}

impl LoggedRow<'_> {
    /// Returns the stored value of an entry that follows `start` bytes, and its [`LogHead::end`].
    fn encode(&self, start: u64) -> (Vec<u8>, u64) {
        let len = 2 + 8 + self.origin.map_or(0, |_| 16 + 8) + 4 + self.key.len() + self.value.len();
        let mut out = Vec::with_capacity(len);
        let end = start + (KEY_BYTES + len) as u64;
        out.put_u8(VERSION);
        out.put_u8(
            if self.is_repair { IS_REPAIR } else { 0 } | self.origin.map_or(0, |_| HAS_ORIGIN),
        );
        out.put_u64(end);
        if let Some((store, number)) = self.origin {
            out.put_u128(store.0);
            out.put_u64(number);
        }
        out.put_u32(u32::try_from(self.key.len()).expect("keys are far below 4 GiB"));
        out.put_slice(self.key);
        out.put_slice(self.value);
        (out, end)
    }
}

impl<'a> StoredEntry<'a> {
    /// Decodes an entry of [`Family::Changes`].
    ///
    /// # Errors
    /// [`EngineError::Corrupt`] if it is malformed.
    pub fn decode(key: &[u8], value: &'a [u8]) -> Result<Self, EngineError> {
        let decoded = || {
            let number = u64::from_be_bytes(*key.last_chunk()?);
            let mut rest = value.strip_prefix(&[VERSION])?;
            let flags = rest.try_get_u8().ok()?;
            let end = rest.try_get_u64().ok()?;
            let origin = match flags & HAS_ORIGIN {
                0 => None,
                _ => Some((StoreId(rest.try_get_u128().ok()?), rest.try_get_u64().ok()?)),
            };
            let key_len = rest.try_get_u32().ok()?;
            let (key, value) = rest.split_at_checked(key_len as usize)?;
            let row = LoggedRow { is_repair: flags & IS_REPAIR != 0, origin, key, value };
            Some(Self { number, end, row })
        };
        decoded().ok_or_else(unreadable)
    }
}

impl LocalLogs {
    pub(super) fn load(engine: &dyn Engine) -> Result<Self, EngineError> {
        let mut heads = Heads::default();
        let range = KeyRange::prefix(HEAD_PREFIX);
        for (key, value) in engine.rows(Family::Local, &range, Order::Forward, usize::MAX)? {
            let (id, head) = LogHead::decode(&key, &value).ok_or_else(unreadable)?;
            heads.last = heads.last.max(head.last);
            heads.logs.insert(id, Some(head));
        }
        Ok(Self { source: OnceLock::new(), committed: Mutex::new(heads) })
    }

    /// Logs the tables that the metadata of `cluster` names from now on.
    pub fn follow(&self, cluster: Arc<Cluster>, clock: Arc<dyn Clock>) {
        self.source.get_or_init(|| (cluster, clock));
    }

    /// The current metadata, if any table is logged.
    pub fn snapshot(&self) -> Option<Arc<Snapshot>> {
        self.source.get()?.0.snapshot().filter(|snapshot| !snapshot.value.change_logs.is_empty())
    }

    /// Whether a table has a log. `None` stands for any table.
    pub(super) fn may_log(&self, table: Option<TableId>) -> bool {
        let has_log = |snapshot: Arc<Snapshot>| {
            table.is_none_or(|id| snapshot.value.change_logs.of(id).is_some())
        };
        self.snapshot().is_some_and(has_log)
    }

    /// The wall time, on the scale of the numbers.
    pub fn now_us(&self) -> u64 {
        self.source.get().map_or(0, |(_, clock)| clock.wall_us().try_into().unwrap_or(0))
    }

    /// The number of the last synced entry in any log. It never decreases, even across restarts.
    pub fn last(&self) -> u64 {
        self.committed.lock().last
    }

    /// The head of a log. [`LogHead::trimmed`] is raised before entries are deleted.
    pub fn head(&self, id: LocalLogId) -> LogHead {
        self.committed.lock().logs.get(&id).copied().flatten().unwrap_or_default()
    }

    /// The heads of all logs, including those that have ended.
    pub fn all(&self) -> Vec<(LocalLogId, LogHead)> {
        self.committed.lock().logs.iter().filter_map(|(id, head)| Some((*id, (*head)?))).collect()
    }

    pub(super) fn append(
        &self,
        pending: &mut Heads,
        batch: &mut Batch,
        id: LocalLogId,
        row: &LoggedRow<'_>,
    ) {
        let last = if pending.last == 0 { self.last() } else { pending.last };
        pending.last = self.now_us().max(last + 1);
        let head = pending.logs.entry(id).or_insert_with(|| Some(self.head(id)));
        let head = head.get_or_insert_default();
        let (value, end) = row.encode(head.end);
        (head.last, head.end) = (pending.last, end);
        batch.put(Family::Changes, id.key(head.last), value);
    }

    /// Removes the entries up to `number`, whose [`StoredEntry::end`] is `end`.
    pub(super) fn trim(
        &self,
        pending: &mut Heads,
        batch: &mut Batch,
        id: LocalLogId,
        number: u64,
        end: u64,
    ) {
        let mut committed = self.committed.lock();
        let Some(Some(head)) = committed.logs.get_mut(&id) else { return };
        (head.trimmed, head.start) = (head.trimmed.max(number), head.start.max(end));
        if let Some(new) = pending.logs.entry(id).or_insert(Some(*head)) {
            (new.trimmed, new.start) = (head.trimmed, head.start);
        }
        batch.remove_range(Family::Changes, id.range(0, head.trimmed));
    }

    /// Removes a log that has ended. The head with the store's last number stays, to keep that.
    pub(super) fn remove(&self, pending: &mut Heads, batch: &mut Batch, id: LocalLogId) {
        let head = self.head(id);
        self.trim(pending, batch, id, head.last, head.end);
        if head.last < self.last() && pending.logs.get(&id) == Some(&Some(self.head(id))) {
            pending.logs.insert(id, None);
        }
    }

    pub(super) fn committed(&self, pending: &mut Heads) {
        if pending.logs.is_empty() {
            return;
        }
        let Heads { last, logs } = std::mem::take(pending);
        let mut committed = self.committed.lock();
        committed.last = committed.last.max(last);
        for (id, head) in logs {
            match head {
                Some(_) => committed.logs.insert(id, head),
                None => committed.logs.remove(&id),
            };
        }
    }
}

impl Heads {
    /// Adds the heads that a group has changed to its batch.
    pub(super) fn stage(&self, batch: &mut Batch) {
        for (id, head) in &self.logs {
            match head {
                Some(head) => batch.put(Family::Local, id.head_key(), head.encode()),
                None => batch.delete(Family::Local, id.head_key()),
            }
        }
    }
}

fn unreadable() -> EngineError {
    EngineError::Corrupt { reason: "a record of a change log cannot be read".to_owned() }
}

#[cfg(test)]
mod tests {
    use schema::testing::golden;

    use super::*;

    #[test]
    fn the_stored_formats_are_stable() {
        let id = LocalLogId::new(LogId { table: TableId(1), since: 2 }, StoreId((9 << 64) + 3));
        let prefix = "00000001 0000000000000002 0000000000000003";
        assert_eq!(id.key(4), golden(&format!("{prefix} 0000000000000004")));
        assert_eq!(id.head_key(), [HEAD_PREFIX, &golden(prefix)].concat());

        let origin = Some((StoreId(5), 6));
        let row = LoggedRow { is_repair: true, origin, key: b"k", value: b"v" };
        let bytes = golden(
            "01 03 0000000000000144 00000000000000000000000000000005 0000000000000006 \
             00000001 6b 76",
        );
        assert_eq!(row.encode(0x100), (bytes.clone(), 0x144));
        let entry = StoredEntry { number: 4, end: 0x144, row };
        assert_eq!(StoredEntry::decode(&id.key(4), &bytes), Ok(entry));
        assert_eq!(StoredEntry::decode(&id.key(4), &bytes[..38]), Err(unreadable()));

        let head = LogHead { trimmed: 1, last: 2, start: 3, end: 4 };
        let bytes = "01 0000000000000001 0000000000000002 0000000000000003 0000000000000004";
        assert_eq!(head.encode(), golden(bytes));
        assert_eq!(LogHead::decode(&id.head_key(), &golden(bytes)), Some((id, head)));
    }
}
