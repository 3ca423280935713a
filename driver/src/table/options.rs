//! The options of a table handle that decide what its writes store.

use super::TableRef;

/// What [`TableRef::sloppy`] and [`TableRef::ttl`] have set.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct WriteOptions {
    pub(super) is_sloppy: bool,
    pub(super) ttl_s: Option<u32>,
}

impl TableRef<'_> {
    /// Keeps additions possible while a row's replicas are down. If its consistency level is
    /// unavailable, a row is read at ONE, or else counts as empty.
    /// [`Versions::warnings`](crate::Versions::warnings) then says so.
    ///
    /// After such a read, [`change`](crate::RowRef::change) fails with
    /// [`TableError::Unavailable`](crate::TableError::Unavailable) unless it only adds to sets or
    /// appends to lists. The table needs `sloppy_quorum`. A siblings table needs a rule for every
    /// column, and none may be a `CausalSet`. A last-write-wins table is refused. A `CausalSession`
    /// keeps its guarantees, so it fails while no replica has what it has seen.
    ///
    /// ```no_run
    /// fn example(session: &starling_driver::Session) {
    ///     let carts = session.table("shop.carts").sloppy();
    /// }
    /// ```
    #[must_use]
    pub fn sloppy(mut self) -> Self {
        self.options.is_sloppy = true;
        self
    }

    /// Lets the written values expire after this many seconds, like `USING TTL`; 0 means never.
    ///
    /// [`change`](crate::RowRef::change) renews an expiring row whole, even if it edits nothing,
    /// and never shortens it. In a permanent row, only the edit expires. A siblings table has one
    /// expiry per collection, so `change` refuses to add to one that would outlive the TTL.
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
