//! Tracks the causal contexts of rows that the shell has shown or written, and sends them with
//! later writes.
//!
//! A write's context says which versions its writer has seen. An application passes the context
//! from read to write itself. The shell does that for the user by rewriting statements before it
//! sends them:
//!
//! ```text
//! SELECT v FROM t WHERE k = 1    SELECT v, k, writetime(), writenode(), context(), sibling_count()
//!                                  FROM t WHERE k = 1
//! DELETE FROM t WHERE k = 1      DELETE FROM t USING CONTEXT 0x… WHERE k = 1
//!                                  RETURNING writetime(), writenode(), context(), sibling_count()
//! ```
//!
//! The statements in a BATCH get contexts too, unless one has `IF`. A BATCH or a write with `IF`
//! returns no contexts, so the shell then forgets those of the rows that it wrote.
//!
//! The static columns of a CQL partition count as a separate row. The server pairs their context
//! with that of a regular row. The shell stores the halves apart, and pairs them again for a write.
//!
//! Invariant: a context is kept only if every version that it covers was shown to the user or
//! written by this shell. A write of any other row reads it first (`execute::first_read`).
//!
//! The appended columns are not shown. [`rewrite`] decides which statements can be rewritten, and
//! [`observe`] extracts the contexts from their results. This module does no I/O.

mod observe;
mod rewrite;
mod split;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use driver::KeyColumn;
use lru::LruCache;

pub(crate) use observe::{Found, Read, Seen};
pub(crate) use rewrite::{
    RewrittenSelect, RewrittenWrite, add_context, add_null_context, context_marker, is_conditional,
    may_outdate, table_in_batch,
};
pub(crate) use split::{ChangingCalls, as_batch, by_partition, by_row, has_in};

/// A siblings table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SiblingsTable {
    /// Its name.
    pub(crate) name: TableName,
    /// The columns of its primary key, in order.
    pub(crate) key: Vec<KeyColumn>,
    /// How many of them form the partition key, which identifies the static columns.
    pub(crate) partition: usize,
    /// The names of its static columns.
    pub(crate) statics: BTreeSet<String>,
}

/// The full name of a table.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct TableName {
    pub(crate) keyspace: String,
    pub(crate) table: String,
}

/// Identifies a row by its table and serialized primary key. For static columns, the key is the
/// partition key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct RowName {
    pub(crate) table: TableName,
    pub(crate) key: Vec<Bytes>,
}

/// The default number of rows whose contexts are kept.
pub(crate) const CONTEXTS_MAX: usize = 10_000;

/// The contexts of the most recently shown or written rows.
#[derive(Debug)]
pub(crate) struct Contexts {
    /// The limit of each map. They allocate as they grow, because the user may set any limit.
    max: usize,
    /// Each context, with its table's count in `doubts` when it was stored.
    known: LruCache<RowName, (Seen, Option<u64>)>,
    /// Those of static columns that came with a row. They must not evict the contexts of rows.
    statics: LruCache<RowName, (Seen, Option<u64>)>,
    /// Rows whose contexts were evicted.
    forgotten: LruCache<RowName, ()>,
    /// How often the shell has written rows of each table without knowing their keys.
    doubts: BTreeMap<TableName, u64>,
}

/// The result of looking up a row's context.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Recall {
    /// The context is known.
    Known(Seen),
    /// The context is known, but the shell may have written the row since.
    Doubtful(Seen),
    /// The context was evicted to make room for others.
    Forgotten,
    /// The row has no known context.
    Unknown,
}

impl Contexts {
    /// Creates an empty cache for at most `max` contexts.
    pub(crate) fn new(max: usize) -> Self {
        Self {
            max,
            known: LruCache::unbounded(),
            statics: LruCache::unbounded(),
            forgotten: LruCache::unbounded(),
            doubts: BTreeMap::new(),
        }
    }

    /// Returns the capacity in rows.
    pub(crate) fn max(&self) -> usize {
        self.max
    }

    /// Looks up the context of a row.
    pub(crate) fn recall(&mut self, row: &RowName) -> Recall {
        let now = self.doubts.get(&row.table).copied();
        match self.known.get(row).or_else(|| self.statics.get(row)) {
            Some((seen, doubts)) if *doubts == now => Recall::Known(seen.clone()),
            Some((seen, _)) => Recall::Doubtful(seen.clone()),
            None if self.forgotten.get(row).is_some() => Recall::Forgotten,
            None => Recall::Unknown,
        }
    }

    /// Stores the latest context of a row.
    pub(crate) fn remember(&mut self, row: RowName, seen: Seen) {
        self.forget(&row);
        let doubts = self.doubts.get(&row.table).copied();
        self.known.put(row, (seen, doubts));
        if self.known.len() > self.max
            && let Some((oldest, _)) = self.known.pop_lru()
        {
            self.forgotten.put(oldest, ());
        }
        if self.forgotten.len() > self.max {
            self.forgotten.pop_lru();
        }
    }

    /// Stores the context of static columns that were shown or written together with a row.
    pub(crate) fn remember_static(&mut self, row: RowName, seen: Seen) {
        self.forget(&row);
        let doubts = self.doubts.get(&row.table).copied();
        self.statics.put(row, (seen, doubts));
        if self.statics.len() > self.max {
            self.statics.pop_lru();
        }
    }

    /// Discards the context of a row because it must no longer be sent.
    pub(crate) fn forget(&mut self, row: &RowName) {
        self.known.pop(row);
        self.statics.pop(row);
        self.forgotten.pop(row);
    }

    /// Discards the contexts of the tables that pass the test.
    pub(crate) fn forget_tables(&mut self, is_gone: impl Fn(&TableName) -> bool) {
        let rows = self.known.iter().chain(&self.statics).map(|(row, _)| row);
        for row in rows.filter(|row| is_gone(&row.table)).cloned().collect::<Vec<_>>() {
            self.forget(&row);
        }
    }

    /// Notes a write to unknown rows of a table. Its contexts stay, because most are still current.
    pub(crate) fn doubt(&mut self, table: TableName) {
        *self.doubts.entry(table).or_default() += 1;
    }

    /// Discards all contexts.
    pub(crate) fn clear(&mut self) {
        *self = Self::new(self.max);
    }
}

#[cfg(test)]
mod tests;
