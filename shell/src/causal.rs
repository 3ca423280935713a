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
//! The statements in a BATCH get contexts too. A BATCH returns no rows, so the shell then forgets
//! the contexts of the rows that it wrote. A statement or a batch with `IF` is sent unchanged.
//!
//! Invariant: a context is kept only if every version that it covers was shown to the user or
//! written by this shell. A write therefore never replaces a version that the user could not have
//! seen.
//!
//! The appended columns are not shown. [`rewrite`] decides which statements can be rewritten, and
//! [`observe`] extracts the contexts from their results. This module does no I/O.

mod observe;
mod rewrite;
mod split;

use bytes::Bytes;
use driver::KeyColumn;
use lru::LruCache;

pub(crate) use observe::{Read, Seen};
pub(crate) use rewrite::{
    RewrittenSelect, RewrittenWrite, add_context, context_marker, is_conditional, level_of,
    table_in_batch,
};
pub(crate) use split::{as_batch, by_row};

/// A siblings table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SiblingsTable {
    /// Its name.
    pub(crate) name: TableName,
    /// The columns of its primary key, in order.
    pub(crate) key: Vec<KeyColumn>,
    /// How many of them form the partition key, which identifies the static columns.
    pub(crate) partition: usize,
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
    key: Vec<Bytes>,
}

/// The default number of rows whose contexts are kept.
pub(crate) const CONTEXTS_MAX: usize = 10_000;

/// The contexts of the most recently shown or written rows.
#[derive(Debug)]
pub(crate) struct Contexts {
    /// The limit of both maps. They allocate as they grow, because the user may set any limit.
    max: usize,
    known: LruCache<RowName, Seen>,
    /// Rows whose contexts were evicted.
    forgotten: LruCache<RowName, ()>,
}

/// The result of looking up a row's context.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Recall {
    /// The context is known.
    Known(Seen),
    /// The context was evicted to make room for others.
    Forgotten,
    /// The row has no known context.
    Unknown,
}

impl Contexts {
    /// Creates an empty cache for at most `max` contexts.
    pub(crate) fn new(max: usize) -> Self {
        Self { max, known: LruCache::unbounded(), forgotten: LruCache::unbounded() }
    }

    /// Returns the capacity in rows.
    pub(crate) fn max(&self) -> usize {
        self.max
    }

    /// Looks up the context of a row.
    pub(crate) fn recall(&mut self, row: &RowName) -> Recall {
        match self.known.get(row) {
            Some(seen) => Recall::Known(seen.clone()),
            None if self.forgotten.get(row).is_some() => Recall::Forgotten,
            None => Recall::Unknown,
        }
    }

    /// Stores the latest context of a row.
    pub(crate) fn remember(&mut self, row: RowName, seen: Seen) {
        self.forgotten.pop(&row);
        self.known.put(row, seen);
        if self.known.len() > self.max
            && let Some((oldest, _)) = self.known.pop_lru()
        {
            self.forgotten.put(oldest, ());
        }
        if self.forgotten.len() > self.max {
            self.forgotten.pop_lru();
        }
    }

    /// Discards the context of a row because it must no longer be sent.
    pub(crate) fn forget(&mut self, row: &RowName) {
        self.known.pop(row);
        self.forgotten.pop(row);
    }

    /// Like [`Self::forget`], for several rows.
    pub(crate) fn forget_all(&mut self, rows: &[RowName]) {
        for row in rows {
            self.forget(row);
        }
    }

    /// Discards all contexts.
    pub(crate) fn clear(&mut self) {
        self.known.clear();
        self.forgotten.clear();
    }
}

#[cfg(test)]
mod tests;
