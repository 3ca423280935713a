//! Metrics of client connections and requests.

use std::sync::Arc;

use super::requests::Requests;
use crate::counter::Counter;

/// The counters of the CQL port.
#[derive(Debug, Default)]
pub struct FrontCounters {
    /// Connections that were accepted.
    pub(super) connections: Counter,
    /// Connections that were refused because `cql.connections_max` was reached.
    pub(super) connections_refused: Counter,
    /// Requests that were received.
    pub(super) requests: Counter,
    /// Events that were sent to clients.
    pub(super) events: Counter,
    /// Requests that were answered with an error.
    pub(super) errors: Counter,
    /// Rows that were written.
    pub(super) writes: Counter,
    /// Writes that warned their client about siblings.
    pub(super) writes_leaving_siblings: Counter,
    /// Writes that may have lost to another clock at their address.
    pub(super) writes_overtaken: Counter,
    /// Writes that met a write with another clock at their address.
    pub(super) writes_clock_behind: Counter,
    /// Writes whose read continued without a live replica.
    pub(super) writes_incomplete_read: Counter,
    /// Writes that replaced contested cells without a quorum.
    pub(super) writes_unconfirmed: Counter,
    /// Range deletes that may have missed a write in flight.
    pub(super) deletes_unswept: Counter,
    /// Writes that a node stamped before it had reached a peer.
    pub(super) writes_stamped_alone: Counter,
    pub(super) writes_no_effect: Counter,
    /// Point reads.
    pub(super) row_reads: Counter,
    /// Reads of a page of rows.
    pub(super) page_reads: Counter,
    /// Deleted and expired rows that page reads have scanned.
    pub(super) deleted_rows: Counter,
    /// Statements that were prepared.
    pub(super) prepares: Counter,
    /// Schema changes that were requested.
    pub(super) schema_changes: Counter,
    /// The outcomes and latencies of reads and writes.
    pub requests_for_rows: Arc<Requests>,
}

impl FrontCounters {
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
            (
                "client_writes_stamped_alone",
                "Writes that a restarted node took before it had reached a peer",
                &self.writes_stamped_alone,
            ),
            (
                "client_writes_no_effect",
                "Writes that left a row unchanged for lack of a context",
                &self.writes_no_effect,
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
        .map(|(name, help, value)| (name, help, value.get()))
        .to_vec()
    }
}
