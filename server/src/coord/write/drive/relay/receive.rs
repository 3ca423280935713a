//! The remote side of a relayed write: the relay passes the rows on, and each receiver matches them
//! with the coordinator's request. Either may arrive first.
//!
//! Invariant: relayed rows are merged only on the coordinator's request. Without one, they are
//! dropped at the write's deadline.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ring::HostId;
use tokio::sync::oneshot;
use tokio::time::timeout;
use uuid::Uuid;

use super::OVERHEAD_BYTES;
use crate::coord::Coordinator;
use crate::memory::Reservation;
use crate::peer::{Body, Class, PeerRequest};

/// A receiver waits for one part in this many of the write's remaining time. The request and the
/// rows cross the same link, so the wait does not depend on its delay.
const WAIT_DIVISOR: u32 = 10;

/// The same for large rows, whose transmission takes longer than that of the request.
const LARGE_WAIT_DIVISOR: u32 = 4;

/// A receiver keeps rows only within one part in this many of the memory for peer queues. That is
/// more than its own writes can take.
const RECEIVED_DIVISOR: usize = 2;

/// The writes of which only one half has arrived, by their ids.
pub(super) type Arrivals = BTreeMap<Uuid, Arrival>;

/// The half of a relayed write that has arrived first.
#[derive(Debug)]
pub(super) enum Arrival {
    Request(oneshot::Sender<(Bytes, Reservation)>),
    Rows {
        rows: (Bytes, Reservation),
        /// Dropping it ends the task that would remove the rows.
        _expiry: oneshot::Sender<()>,
    },
}

impl Coordinator {
    /// Passes rows on, as their relay. The receivers report a failure.
    pub(crate) fn relay_rows(&self, id: Uuid, receivers: &[HostId], rows: &Bytes, wait: Duration) {
        let snapshot = self.metadata();
        let class = Class::of_rows(rows.len() > self.memory().large_bytes);
        for member in receivers.iter().filter_map(|host| snapshot.member(*host)) {
            let body = Body::from_iter([rows.clone()]);
            self.pool.cast(member.internode, class, PeerRequest::RelayedRows { id }, body, wait);
        }
    }

    /// Gives rows from a relay to their request, or keeps them for up to `wait`.
    pub(crate) fn on_relayed_rows(&self, id: Uuid, rows: Bytes, wait: Duration) {
        let budget = self.memory();
        let memory = budget.peer_queues.spare(rows.len() + OVERHEAD_BYTES, RECEIVED_DIVISOR);
        let mut arrivals = self.writes.relays.arrivals.lock();
        let first = arrivals.remove(&id);
        // Without memory, a waiting request is dropped, and so fails at once.
        let Some(memory) = memory else { return };
        if let Some(Arrival::Request(request)) = first {
            return drop(request.send((rows, memory)));
        }
        // A small slice would keep the connection's whole buffer.
        let is_large = rows.len() > budget.large_bytes;
        let rows = if is_large { rows } else { Bytes::copy_from_slice(&rows) };
        let (expiry, taken) = oneshot::channel();
        arrivals.insert(id, Arrival::Rows { rows: (rows, memory), _expiry: expiry });
        drop(arrivals);
        let writes = Arc::clone(&self.writes);
        self.spawn(async move {
            if timeout(wait, taken).await.is_err() {
                writes.relays.arrivals.lock().remove(&id);
            }
        });
    }

    /// Returns the rows of a request and their memory, or `None` if they do not arrive in time.
    /// `wait` is the time until the write's deadline.
    pub(crate) async fn wait_for_relay(
        &self,
        id: Uuid,
        is_large: bool,
        wait: Duration,
    ) -> Option<(Bytes, Reservation)> {
        let arrivals = &self.writes.relays.arrivals;
        let (request, arrived) = oneshot::channel();
        let first = arrivals.lock().insert(id, Arrival::Request(request));
        let rows = if let Some(Arrival::Rows { rows, .. }) = first {
            Some(rows)
        } else {
            let wait = wait / if is_large { LARGE_WAIT_DIVISOR } else { WAIT_DIVISOR };
            timeout(wait, arrived).await.ok().and_then(Result::ok)
        };
        arrivals.lock().remove(&id);
        rows
    }
}
