//! A bounded LRU map from each row that a session has touched to its latest causal context.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use lru::LruCache;
use tokio::sync::OwnedMutexGuard;

use super::token::{Seen, Token};
use crate::Context;
use crate::table::KeyCells;

/// A table name and a primary key.
pub(super) type RowName = (String, KeyCells);

/// The state of one row.
#[derive(Debug, Default)]
struct Slot {
    /// Serializes the session's requests for this row.
    turn: Arc<tokio::sync::Mutex<()>>,
    /// The latest context. Initially empty.
    seen: Mutex<Context>,
}

impl Slot {
    fn seen(&self) -> MutexGuard<'_, Context> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The contexts that a session has seen.
#[derive(Debug)]
pub(crate) struct Memory(Mutex<Rows>);

#[derive(Debug)]
struct Rows {
    count_max: usize,
    /// Unbounded, because its own eviction would also drop rows that are in use.
    slots: LruCache<RowName, Arc<Slot>>,
    forgotten: u64,
}

impl Memory {
    pub(crate) fn new(rows_max: usize) -> Self {
        let slots = LruCache::unbounded();
        Self(Mutex::new(Rows { count_max: rows_max.max(1), slots, forgotten: 0 }))
    }

    /// Locks the row, waiting for any other request of this session that holds it.
    pub(crate) async fn hold(&self, table: &str, key: &KeyCells) -> RowGuard {
        let slot = self.rows().slot((table.to_owned(), key.clone()));
        let turn = Arc::clone(&slot.turn).lock_owned().await;
        RowGuard(Some((slot, turn)))
    }

    pub(super) fn set_rows_max(&self, rows_max: usize) {
        let mut rows = self.rows();
        rows.count_max = rows_max.max(1);
        rows.shrink();
    }

    /// Imports another session's contexts. This memory must be empty.
    pub(super) fn learn(&self, token: &Token) {
        let mut rows = self.rows();
        for Seen { table, key, context } in token.seen() {
            rows.slot((table.clone(), key.clone())).seen().clone_from(context);
        }
    }

    /// Exports all contexts, most recently used last. Requests in flight are not included.
    pub(super) fn token(&self) -> Token {
        let rows = self.rows();
        let seen = rows.slots.iter().rev().filter_map(|(name, slot)| {
            let context = slot.seen().clone();
            let (table, key) = name.clone();
            (!context.is_nothing()).then_some(Seen { table, key, context })
        });
        Token::of(seen.collect())
    }

    pub(super) fn forgotten(&self) -> u64 {
        self.rows().forgotten
    }

    pub(super) fn clear(&self) {
        self.rows().slots.clear();
    }

    fn rows(&self) -> MutexGuard<'_, Rows> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Rows {
    /// Returns the slot of a row and marks it as most recently used.
    fn slot(&mut self, name: RowName) -> Arc<Slot> {
        let slot = Arc::clone(self.slots.get_or_insert(name, Arc::default));
        self.shrink();
        slot
    }

    /// Evicts least recently used rows down to the limit. Rows in use are never evicted.
    fn shrink(&mut self) {
        let excess = self.slots.len().saturating_sub(self.count_max);
        let idle = self.slots.iter().rev().filter(|(_, slot)| Arc::strong_count(slot) == 1);
        let oldest: Vec<RowName> = idle.take(excess).map(|(name, _)| name.clone()).collect();
        for name in oldest {
            self.slots.pop(&name);
            self.forgotten += 1;
        }
    }
}

/// A locked row and its latest context. Empty for a session without causal guarantees.
#[derive(Debug)]
pub(crate) struct RowGuard(Option<(Arc<Slot>, OwnedMutexGuard<()>)>);

impl RowGuard {
    /// The guard for a session without causal guarantees.
    pub(crate) fn nothing() -> Self {
        Self(None)
    }

    /// Whether the guard belongs to a causal session.
    pub(crate) fn is_causal(&self) -> bool {
        self.0.is_some()
    }

    /// Returns the latest context, or `None` if the session has not seen the row.
    pub(crate) fn context(&self) -> Option<Context> {
        let (slot, _) = self.0.as_ref()?;
        Some(slot.seen().clone()).filter(|context| !context.is_nothing())
    }

    /// Records a newer context.
    pub(crate) fn saw(&mut self, context: &Context) {
        if let Some((slot, _)) = &self.0 {
            slot.seen().clone_from(context);
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn key(name: &str) -> KeyCells {
        KeyCells(vec![Bytes::copy_from_slice(name.as_bytes())])
    }

    fn context(byte: u8) -> Context {
        Context::from_bytes(vec![byte])
    }

    async fn see(memory: &Memory, name: &str, byte: u8) {
        memory.hold("k.t", &key(name)).await.saw(&context(byte));
    }

    async fn seen(memory: &Memory, name: &str) -> Option<Context> {
        memory.hold("k.t", &key(name)).await.context()
    }

    #[tokio::test]
    async fn each_row_has_its_own_newest_context() {
        let memory = Memory::new(10);
        see(&memory, "a", 1).await;
        see(&memory, "b", 2).await;
        see(&memory, "a", 3).await;
        assert_eq!(seen(&memory, "a").await, Some(context(3)));
        assert_eq!(seen(&memory, "b").await, Some(context(2)));
        assert_eq!(seen(&memory, "c").await, None);
        memory.clear();
        assert_eq!((seen(&memory, "a").await, memory.forgotten()), (None, 0));
    }

    #[tokio::test]
    async fn the_row_that_was_used_least_recently_goes_first_and_is_counted() {
        let memory = Memory::new(2);
        see(&memory, "a", 1).await;
        see(&memory, "b", 2).await;
        seen(&memory, "a").await;
        see(&memory, "c", 3).await;
        assert_eq!(memory.forgotten(), 1);
        assert_eq!(seen(&memory, "a").await, Some(context(1)), "it was used after b");
        memory.set_rows_max(1);
        assert_eq!(memory.rows().slots.len(), 1);
    }

    #[tokio::test]
    async fn a_row_that_is_held_is_not_forgotten_and_stays_in_the_token() {
        let memory = Memory::new(1);
        let mut held = memory.hold("k.t", &key("a")).await;
        held.saw(&context(7));
        assert_eq!(memory.token().len(), 1);
        see(&memory, "b", 2).await;
        see(&memory, "c", 3).await;
        held.saw(&context(1));
        drop(held);
        assert_eq!(seen(&memory, "a").await, Some(context(1)));
    }

    #[tokio::test]
    async fn a_token_carries_the_remembered_contexts() {
        let memory = Memory::new(10);
        see(&memory, "a", 1).await;
        see(&memory, "b", 2).await;
        seen(&memory, "never written").await;
        let other = Memory::new(10);
        other.learn(&memory.token());
        assert_eq!(other.token(), memory.token());
        assert_eq!(seen(&other, "a").await, Some(context(1)));
        let narrow = Memory::new(1);
        narrow.learn(&memory.token());
        assert_eq!(seen(&narrow, "b").await, Some(context(2)), "the one that was used last");
        assert_eq!(narrow.forgotten(), 1);
    }

    #[test]
    fn a_session_without_guarantees_remembers_nothing() {
        let mut held = RowGuard::nothing();
        held.saw(&context(1));
        assert_eq!(held.context(), None);
    }
}
