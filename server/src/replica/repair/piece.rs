//! Reads stored rows in pieces of a bounded size, for comparisons, streaming and purging.
//!
//! A piece is read from disk without filling the caches. Unreadable rows are left out, so that they
//! show up as a difference to another replica.

use std::collections::BTreeSet;
use std::ops::{ControlFlow, Range};
use std::sync::OnceLock;

use bytes::Bytes;
use parking_lot::Mutex;
use repair::compare::Span;
use repair::is_sound;
use repair::merkle::{Digest, PieceTree};
use schema::{KeyRange, Order};

use crate::replica::Replica;
use crate::replica::bulk::{without_yields, yield_between_rows};
use crate::row_list::RowList;
use crate::store::engine::{EngineError, Family};

/// The limits of a piece. A scan of one takes about ten milliseconds.
const PIECE_ROWS: usize = 8_192;
const PIECE_BYTES: usize = 2 << 20;

/// The same in the simulation, which has few rows.
const PIECE_ROWS_SIMULATED: usize = 8;

/// Rows are found by a scan if they are at least one in this many of the rows between them.
const SCANNED_DIVISOR: usize = 8;

/// The number of unreadable rows that a node keeps track of.
const UNREADABLE_MAX: usize = 1_024;

/// The size at which a piece ends. The last row may exceed the number of bytes.
#[derive(Debug, Clone, Copy)]
pub struct PieceSize {
    /// The number of rows.
    pub rows: usize,
    /// The size of the keys and values.
    pub bytes: usize,
}

/// The readable rows of a span, at one point in time.
#[derive(Debug)]
pub struct Piece {
    /// The keys that the piece covers.
    pub span: Span,
    /// The rest of the span that was asked for, if there are more rows.
    pub rest: Option<Span>,
    /// Whether the span has unreadable rows too.
    pub has_unreadable: bool,
    /// The rows, as a [`RowList`].
    body: Bytes,
    /// Where each row starts in `body`, and where the last one ends.
    offsets: Vec<usize>,
    tree: OnceLock<PieceTree>,
}

/// The keys of the rows that scans could not read.
#[derive(Default)]
pub(in crate::replica) struct UnreadableRows(Mutex<BTreeSet<Bytes>>);

impl PieceSize {
    /// Returns what is left of this size after `piece`, if anything.
    pub fn without(self, piece: &Piece) -> Option<Self> {
        let rows = self.rows.saturating_sub(piece.len());
        let bytes = self.bytes.saturating_sub(piece.bytes());
        (rows > 0 && bytes > 0 && piece.rest.is_none()).then_some(Self { rows, bytes })
    }
}

impl Piece {
    /// The number of rows.
    pub fn len(&self) -> usize {
        self.offsets.len() - 1
    }

    /// Whether there are no rows.
    pub fn is_empty(&self) -> bool {
        self.body.is_empty()
    }

    /// The size of the rows.
    pub fn bytes(&self) -> usize {
        self.body.len()
    }

    /// Returns the key and the value of a row. They keep the whole piece in memory.
    pub fn row(&self, index: usize) -> (Bytes, Bytes) {
        let entry = RowList::entries(&self.body[self.offsets[index]..]).next().flatten();
        let (key, value) = entry.expect("a row starts at each offset");
        (self.body.slice_ref(key), self.body.slice_ref(value))
    }

    /// Returns all rows.
    pub fn rows(&self) -> impl Iterator<Item = (Bytes, Bytes)> {
        (0..self.len()).map(|index| self.row(index))
    }

    /// Returns the number of rows before a key.
    pub fn count_before(&self, key: &[u8]) -> usize {
        let is_before = |offset: &usize| {
            RowList::entries(&self.body[*offset..])
                .next()
                .flatten()
                .is_some_and(|(entry_key, _)| entry_key < key)
        };
        self.offsets.partition_point(is_before)
    }

    /// Returns some rows as a [`RowList`].
    pub fn list(&self, rows: &Range<usize>) -> Bytes {
        self.body.slice(self.offsets[rows.start]..self.offsets[rows.end])
    }

    /// Returns the digest of all rows together. It is much cheaper than their tree.
    pub fn digest(&self) -> Digest {
        Digest::of_row(&[], &self.body)
    }

    /// Returns the key and the digest of each row.
    pub fn digests(&self) -> impl Iterator<Item = (Bytes, Digest)> {
        self.rows().map(|(key, value)| {
            let digest = Digest::of_row(&key, &value);
            (key, digest)
        })
    }

    /// Returns the Merkle tree for the comparisons that this node starts. It is built once.
    pub fn tree(&self) -> &PieceTree {
        self.tree.get_or_init(|| PieceTree::new(self.digests(), self.len()))
    }
}

impl Replica {
    /// Returns the usual size of a piece.
    pub fn piece_size(&self) -> PieceSize {
        let rows = self.piece_rows.map_or(PIECE_ROWS, |_| PIECE_ROWS_SIMULATED);
        PieceSize { rows, bytes: PIECE_BYTES }
    }

    /// Reads the first rows of `span`.
    ///
    /// # Errors
    /// The disk cannot be read.
    pub fn read_piece(&self, span: &Span, size: PieceSize) -> Result<Piece, EngineError> {
        let mut list = RowList::default();
        let mut offsets = vec![0];
        let mut unreadable = Vec::new();
        let mut next = None;
        let mut visit = |key: &[u8], value: &[u8]| {
            if offsets.len() + unreadable.len() > size.rows || list.len() >= size.bytes {
                next = Some(Bytes::copy_from_slice(key));
                return ControlFlow::Break(());
            }
            if is_sound(value) {
                list.push(key, value);
                offsets.push(list.len());
            } else {
                unreadable.push(Bytes::copy_from_slice(key));
            }
            yield_between_rows();
            ControlFlow::Continue(())
        };
        let range = KeyRange::between(span.start.clone(), span.end.clone());
        if range.is_single_key() {
            // A point read uses the Bloom filters.
            let value = self.engine.get_stored(Family::Rows, &span.start)?;
            _ = value.map(|value| visit(&span.start, &value));
        } else {
            self.engine.scan_once(Family::Rows, &range, Order::Forward, &mut visit)?;
        }
        let has_unreadable = !unreadable.is_empty();
        if has_unreadable {
            self.unreadable.add(unreadable);
        }
        Ok(Piece {
            span: span.start.clone()..next.clone().unwrap_or_else(|| span.end.clone()),
            rest: next.map(|next| next..span.end.clone()),
            has_unreadable,
            body: list.into_body(),
            offsets,
            tree: OnceLock::new(),
        })
    }

    /// Visits the index and the stored value of those of the `wanted` rows that exist. Unreadable ones
    /// may be left out.
    ///
    /// # Errors
    /// The disk cannot be read.
    pub(in crate::replica) async fn visit_rows<A>(
        &self,
        wanted: &[(Bytes, A)],
        mut visit: impl FnMut(usize, &Bytes),
    ) -> Result<(), EngineError> {
        let mut done = 0;
        let mut is_dense = wanted.is_sorted_by(|one, next| one.0 < next.0);
        // A scan is cheaper per row than a lookup. It continues while the wanted rows are dense.
        while is_dense && let rest @ [(first, _), .., (last, _)] = &wanted[done..] {
            let span = first.clone()..[last, &[0][..]].concat().into();
            let rows = PIECE_ROWS.min(rest.len() * SCANNED_DIVISOR);
            let size = PieceSize { rows, bytes: PIECE_BYTES };
            let piece = without_yields(|| self.read_piece(&span, size))?;
            let inside = &rest[..rest.partition_point(|row| row.0 < piece.span.end)];
            for (key, value) in piece.rows() {
                if let Ok(index) = inside.binary_search_by(|(other_key, _)| other_key.cmp(&key)) {
                    visit(done + index, &value);
                }
            }
            done += inside.len();
            is_dense = !inside.is_empty() && inside.len() * SCANNED_DIVISOR >= piece.len();
            tokio::task::yield_now().await;
        }
        for (index, (key, _)) in wanted.iter().enumerate().skip(done) {
            self.engine.get_stored(Family::Rows, key)?.inspect(|value| visit(index, value));
        }
        Ok(())
    }

    /// Returns the stored value of a row, or `None` if it is missing or unreadable.
    ///
    /// # Errors
    /// The disk cannot be read.
    pub fn readable_row(&self, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        yield_between_rows();
        Ok(self.engine.get_stored(Family::Rows, key)?.filter(|value| is_sound(value)))
    }

    /// Returns the keys of the rows that scans could not read, and that are still unreadable.
    pub fn unreadable_rows(&self) -> Vec<Bytes> {
        let keys = self.unreadable.0.lock().iter().cloned().collect();
        self.recheck_unreadable(keys)
    }

    /// Returns how many rows were unreadable when they were last read. It reads nothing.
    pub fn count_unreadable(&self) -> usize {
        self.unreadable.0.lock().len()
    }

    /// Returns the keys of those `rows` whose local row was unreadable.
    pub(super) fn unreadable_among(&self, rows: &[(Bytes, Bytes)]) -> Vec<Bytes> {
        let known = self.unreadable.0.lock();
        rows.iter().filter_map(|(key, _)| known.get(key).cloned()).collect()
    }

    /// Returns the keys whose rows are still unreadable, and forgets the others.
    pub(super) fn recheck_unreadable(&self, mut keys: Vec<Bytes>) -> Vec<Bytes> {
        let is_readable = |key: &mut Bytes| {
            let stored = self.engine.get_stored(Family::Rows, key);
            stored.is_ok_and(|value| value.is_none_or(|value| is_sound(&value)))
        };
        for key in keys.extract_if(.., is_readable) {
            self.unreadable.0.lock().remove(&key);
        }
        keys
    }
}

impl UnreadableRows {
    fn add(&self, found: Vec<Bytes>) {
        let mut keys = self.0.lock();
        let before = keys.len();
        for key in found {
            if keys.len() < UNREADABLE_MAX {
                keys.insert(key);
            }
        }
        let count = keys.len() - before;
        if count > 0 {
            tracing::error!(count, "rows cannot be read: repair will replace them");
        }
    }
}
