//! Server-pushed events: schema changes, nodes that join or leave, and nodes that go up or down.
//!
//! A registered connection keeps the cluster state that its client last learned. When the node's
//! state changes, the difference between the two becomes the events:
//!
//! ```text
//! announced  {snapshot of epoch 7, nodes up}  -difference->  events, between two replies
//! now        {snapshot of epoch 9, nodes up}  replaces `announced`
//! ```
//!
//! Events are never queued. A client that stops reading costs only one old state, and gets the net
//! difference when it resumes. The same applies if the node skips metadata epochs.
//!
//! Invariant: a client that has received all events knows the schema and the nodes that this node
//! plans with. No event announces a schema that this node does not use yet.

mod difference;

use std::collections::BTreeSet;
use std::sync::Arc;

use ring::HostId;
use schema::Snapshot;
use tokio::sync::watch;
use wire::{Event, EventKind};

pub(crate) use self::difference::schema as schema_changes;
use crate::cluster::Cluster;

/// The event kinds that one connection has registered for, and the state that its client knows.
#[derive(Debug)]
pub(super) struct Subscription {
    cluster: Arc<Cluster>,
    kinds: BTreeSet<EventKind>,
    epochs: watch::Receiver<u64>,
    liveness: watch::Receiver<u64>,
    announced: ClientTopology,
}

/// The cluster as a client knows it.
#[derive(Debug, Clone)]
struct ClientTopology {
    snapshot: Arc<Snapshot>,
    /// The other nodes that are live and serve clients.
    up: BTreeSet<HostId>,
}

impl Subscription {
    /// Creates a subscription to no event kinds, starting from the current state. Returns `None` if
    /// the node has no metadata yet.
    pub(super) fn new(cluster: &Arc<Cluster>) -> Option<Self> {
        // Subscribe before reading the state, so that no change is missed in between.
        let (epochs, liveness) = (cluster.watch_epoch(), cluster.watch_liveness());
        let announced = ClientTopology::now(cluster)?;
        let cluster = Arc::clone(cluster);
        Some(Self { cluster, kinds: BTreeSet::new(), epochs, liveness, announced })
    }

    /// Adds event kinds to the subscription.
    pub(super) fn add(&mut self, kinds: &BTreeSet<EventKind>) {
        self.kinds.extend(kinds);
    }

    /// Waits until there may be new events.
    pub(super) async fn changed(&mut self) {
        let changed = tokio::select! {
            biased;
            changed = self.epochs.changed() => changed,
            changed = self.liveness.changed() => changed,
        };
        changed.expect("the cluster is not dropped before its subscriptions");
    }

    /// Returns the events since the last call.
    pub(super) fn take(&mut self) -> Vec<Event> {
        let Some(now) = ClientTopology::now(&self.cluster) else { return Vec::new() };
        let mut events = difference::events(&self.announced, &now, self.cluster.me());
        self.announced = now;
        events.retain(|event| self.kinds.contains(&event.kind()));
        events
    }
}

impl ClientTopology {
    fn now(cluster: &Cluster) -> Option<Self> {
        Some(Self { snapshot: cluster.snapshot()?, up: cluster.serving() })
    }
}

#[cfg(test)]
pub(super) mod tests;
