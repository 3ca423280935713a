//! The options of a table handle that decide what its writes store.

use bytes::Bytes;

use super::TableRef;
use super::cells::Cells;

/// What [`TableRef::edits_only`], [`TableRef::sloppy`] and [`TableRef::ttl`] have set.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct WriteOptions {
    pub(super) is_edits_only: bool,
    pub(super) is_sloppy: bool,
    pub(super) ttl_s: Option<u32>,
}

impl TableRef<'_> {
    /// Makes [`change`](crate::RowRef::change) write only the columns, elements, fields and list
    /// appends that its function has edited. On a merge table, it then undoes no concurrent edit.
    ///
    /// - Every field must accept null, because an edit can outlive a concurrent delete.
    /// - Reads of a merge table return its hidden values as further versions, for the resolver.
    /// - On a siblings table, a change also writes the columns in which the versions differ. It
    ///   fails if the type lacks one of them, or if it edits only static columns with siblings.
    /// - `read`, `change` and `delete` also work on a last-write-wins table.
    ///
    /// ```no_run
    /// fn example(session: &starling_driver::Session) {
    ///     let carts = session.table("shop.carts").edits_only();
    /// }
    /// ```
    #[must_use]
    pub fn edits_only(mut self) -> Self {
        self.options.is_edits_only = true;
        self
    }

    /// Keeps rows writable while their replicas are down, and implies [`TableRef::edits_only`]. If
    /// its consistency level is unavailable, a row is read at ONE, or else counts as empty.
    /// [`Versions::warnings`](crate::Versions::warnings) then says so.
    ///
    /// Use it only for edits that do not depend on the row: `n += 1` can turn 100 into 1. The table
    /// needs `sloppy_quorum`. On a siblings table, the resolver must merge every column, and none
    /// may be a `CausalSet`. A last-write-wins table is refused. A `CausalSession` keeps its
    /// guarantees, so it fails while no replica has what it has seen.
    ///
    /// ```no_run
    /// fn example(session: &starling_driver::Session) {
    ///     let carts = session.table("shop.carts").edits_only().sloppy();
    /// }
    /// ```
    #[must_use]
    pub fn sloppy(mut self) -> Self {
        self.options.is_sloppy = true;
        self.edits_only()
    }

    /// Lets the written values expire after this many seconds, like `USING TTL`; 0 means never.
    /// With [`TableRef::edits_only`], the values that a change has not edited keep their expiry.
    ///
    /// ```no_run
    /// fn example(session: &starling_driver::Session) {
    ///     let logins = session.table("shop.logins").ttl(3_600);
    /// }
    /// ```
    #[must_use]
    pub fn ttl(mut self, seconds: u32) -> Self {
        self.options.ttl_s = Some(seconds);
        self
    }
}

impl WriteOptions {
    /// Returns the USING clause with the attribute `first` and the TTL, and its bind values.
    pub(super) fn using(self, first: Option<(&str, Option<Bytes>)>) -> (String, Cells) {
        // The nodes refuse a TTL far below `i32::MAX`.
        let ttl = self.ttl_s.map(|ttl_s| i32::try_from(ttl_s).unwrap_or(i32::MAX).to_be_bytes());
        let ttl = ttl.map(|ttl| ("TTL", Some(Bytes::copy_from_slice(&ttl))));
        let (names, values): (Vec<_>, Cells) = first.into_iter().chain(ttl).unzip();
        if names.is_empty() {
            return (String::new(), values);
        }
        (format!(" USING {} ?", names.join(" ? AND ")), values)
    }
}
