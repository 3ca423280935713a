//! Bounds the connections of a port that are not authenticated yet.
//!
//! They have their own limit, so a flood cannot take the places of clients and nodes. At the
//! limit, the oldest connection of the address with the most connections is closed.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use schema::access::Actor;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::audit::{Audit, Event};
use super::throttle::network_of;

/// How long a connection may take for its TLS handshake and its login together.
const PENDING_TIME_MAX: Duration = Duration::from_secs(10);

/// The connections of one port that have not logged in.
#[derive(Debug)]
pub struct PendingConnections {
    max: usize,
    /// The port's name in the audit log.
    port: &'static str,
    audit: Arc<Audit>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    by_network: BTreeMap<IpAddr, BTreeMap<u64, CancellationToken>>,
    count: usize,
    next: u64,
}

/// A connection's place among the pending ones. Dropping it frees the place.
#[derive(Debug)]
pub struct Ticket {
    pending: Arc<PendingConnections>,
    network: IpAddr,
    number: u64,
    evicted: CancellationToken,
    is_released: AtomicBool,
}

impl PendingConnections {
    /// Allows `max` pending connections, and at least one.
    pub fn up_to(max: u32, port: &'static str, audit: Arc<Audit>) -> Arc<Self> {
        Arc::new(Self { max: max.max(1) as usize, port, audit, state: Mutex::default() })
    }

    /// Adds a connection, and evicts another if there are too many.
    pub fn enter(self: &Arc<Self>, client: IpAddr) -> Arc<Ticket> {
        let (network, evicted) = (network_of(client), CancellationToken::new());
        let mut state = self.state.lock();
        if state.count >= self.max {
            state.evict();
        }
        let number = state.next;
        state.by_network.entry(network).or_default().insert(number, evicted.clone());
        (state.count, state.next) = (state.count + 1, number + 1);
        let is_released = AtomicBool::new(false);
        Arc::new(Ticket { pending: Arc::clone(self), network, number, evicted, is_released })
    }
}

impl State {
    fn evict(&mut self) {
        let oldest = self.by_network.iter().filter_map(|(network, connections)| {
            Some((
                std::cmp::Reverse(connections.len()),
                *connections.first_key_value()?.0,
                *network,
            ))
        });
        if let Some((_, number, network)) = oldest.min()
            && let Some(evicted) = self.remove(network, number)
        {
            evicted.cancel();
        }
    }

    fn remove(&mut self, network: IpAddr, number: u64) -> Option<CancellationToken> {
        let connections = self.by_network.get_mut(&network)?;
        let removed = connections.remove(&number)?;
        if connections.is_empty() {
            self.by_network.remove(&network);
        }
        self.count -= 1;
        Some(removed)
    }
}

impl Ticket {
    /// Runs a connection. Returns `None`, and drops it, if it is evicted or runs out of time before
    /// [`Self::release`] is called.
    pub async fn limit<T>(&self, connection: impl Future<Output = T>) -> Option<T> {
        let mut connection = std::pin::pin!(connection);
        let limited = self.evicted.run_until_cancelled(&mut connection);
        let why = match timeout(PENDING_TIME_MAX, limited).await {
            Ok(Some(outcome)) => return Some(outcome),
            _ if self.is_released() => return Some(connection.await),
            Ok(None) => "too many connections have not logged in (cql.pending_max)",
            Err(_) => "the connection has not logged in within 10 s",
        };
        let PendingConnections { audit, port, .. } = &*self.pending;
        let detail = format_args!("{port} port: {why}");
        audit.record(Event::ConnectionDropped, &Actor::Anonymous, self.network, &detail);
        None
    }

    /// Lifts the limits, because the connection is authenticated.
    pub fn release(&self) {
        if !self.is_released.swap(true, Ordering::Relaxed) {
            self.pending.state.lock().remove(self.network, self.number);
        }
    }

    /// Whether the limits are lifted.
    pub fn is_released(&self) -> bool {
        self.is_released.load(Ordering::Relaxed)
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.release();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::SystemClock;

    fn up_to(max: u32) -> Arc<PendingConnections> {
        PendingConnections::up_to(max, "test", Arc::new(Audit::new(Arc::new(SystemClock))))
    }

    #[test]
    fn the_oldest_connection_of_the_busiest_network_makes_room() {
        let pending = up_to(100);
        let client = pending.enter([10, 0, 0, 1].into());
        // One machine has a whole IPv6 network.
        let stranger = |last| pending.enter([0xfd00, 0, 0, 0, 0, 0, 0, last].into());
        let strangers: Vec<_> = (0..1_000).map(stranger).collect();
        let is_evicted = |ticket: &Arc<Ticket>| ticket.evicted.is_cancelled();
        assert!(!is_evicted(&client));
        assert!(
            strangers[..901].iter().all(is_evicted) && !strangers[901..].iter().any(is_evicted)
        );
        drop((client, strangers));
        assert!(pending.state.lock().count == 0 && pending.state.lock().by_network.is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_released_connection_outlives_the_time_limit() {
        let pending = up_to(1);
        let slow = || tokio::time::sleep(2 * PENDING_TIME_MAX);
        assert_eq!(pending.enter([10, 0, 0, 1].into()).limit(slow()).await, None);
        assert_eq!(pending.audit.count(Event::ConnectionDropped), 1);
        let ticket = pending.enter([10, 0, 0, 1].into());
        ticket.release();
        let _other = pending.enter([10, 0, 0, 1].into());
        assert_eq!(ticket.limit(slow()).await, Some(()));
    }
}
