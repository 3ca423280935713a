//! Metrics of client connections and requests.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::requests::Requests;

/// The counters of the CQL port.
#[derive(Debug, Default)]
pub struct FrontCounters {
    /// Connections that were accepted.
    pub(super) connections: AtomicU64,
    /// Connections that were refused because `cql.connections_max` was reached.
    pub(super) connections_refused: AtomicU64,
    /// Requests that were received.
    pub(super) requests: AtomicU64,
    /// Events that were sent to clients.
    pub(super) events: AtomicU64,
    /// Requests that were answered with an error.
    pub(super) errors: AtomicU64,
    /// Rows that were written.
    pub(super) writes: AtomicU64,
    /// Writes that warned their client about siblings.
    pub(super) writes_leaving_siblings: AtomicU64,
    /// Writes that may have lost to another clock at their address.
    pub(super) writes_overtaken: AtomicU64,
    /// Writes that met a write with another clock at their address.
    pub(super) writes_clock_behind: AtomicU64,
    /// Writes whose read continued without a live replica.
    pub(super) writes_incomplete_read: AtomicU64,
    /// Writes that replaced contested cells without a quorum.
    pub(super) writes_unconfirmed: AtomicU64,
    /// Range deletes that may have missed a write in flight.
    pub(super) deletes_unswept: AtomicU64,
    /// Point reads.
    pub(super) row_reads: AtomicU64,
    /// Reads of a page of rows.
    pub(super) page_reads: AtomicU64,
    /// Deleted and expired rows that page reads have scanned.
    pub(super) deleted_rows: AtomicU64,
    /// Statements that were prepared.
    pub(super) prepares: AtomicU64,
    /// Schema changes that were requested.
    pub(super) schema_changes: AtomicU64,
    /// The outcomes and latencies of reads and writes.
    pub requests_for_rows: Arc<Requests>,
}

impl FrontCounters {
    pub(super) fn count(counter: &AtomicU64) {
        counter.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn add(counter: &AtomicU64, count: usize) {
        counter.fetch_add(count as u64, Ordering::Relaxed);
    }

    /// Returns the name, help text and value of each counter.
    pub fn all(&self) -> Vec<(&'static str, &'static str, u64)> {
        [
            ("client_connections", "Connections accepted", &self.connections),
            (
                "client_connections_refused",
                "Connections refused: cql.connections_max reached",
                &self.connections_refused,
            ),
            ("client_requests", "Requests read", &self.requests),
            ("client_events", "Events sent to clients", &self.events),
            ("client_errors", "Requests answered with an error", &self.errors),
            ("client_writes", "Rows written", &self.writes),
            (
                "client_writes_leaving_siblings",
                "Writes whose clients were warned of siblings",
                &self.writes_leaving_siblings,
            ),
            (
                "client_writes_overtaken",
                "Writes that may have lost to another clock at their address",
                &self.writes_overtaken,
            ),
            (
                "client_writes_clock_behind",
                "Writes that met a write with another clock at their address",
                &self.writes_clock_behind,
            ),
            (
                "client_writes_incomplete_read",
                "Writes whose read continued without a live replica",
                &self.writes_incomplete_read,
            ),
            (
                "client_writes_unconfirmed",
                "Writes that replaced contested cells without a quorum",
                &self.writes_unconfirmed,
            ),
            (
                "client_deletes_unswept",
                "Range deletes that may have missed a write in flight",
                &self.deletes_unswept,
            ),
            ("client_row_reads", "Reads of one row", &self.row_reads),
            ("client_page_reads", "Reads of pages of rows", &self.page_reads),
            (
                "client_deleted_rows_read",
                "Deleted or expired rows scanned by page reads",
                &self.deleted_rows,
            ),
            ("client_prepares", "Statements prepared", &self.prepares),
            ("client_schema_changes", "Schema changes requested", &self.schema_changes),
        ]
        .map(|(name, help, value)| (name, help, value.load(Ordering::Relaxed)))
        .to_vec()
    }
}
