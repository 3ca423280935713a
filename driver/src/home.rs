//! A sticky load-balancing policy: one coordinator serves all requests while it is reachable.
//!
//! Applications spread their requests, but a shell user wants to know which node the shell uses.
//!
//! Invariant: requests go to the node that responded last. The policy switches only if that node is
//! disconnected or fails a retryable request, and it then stays with the new node.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use scylla::cluster::{ClusterState, Node, NodeRef};
use scylla::policies::load_balancing::{
    DefaultPolicy, FallbackPlan, LoadBalancingPolicy, RoutingInfo,
};
use scylla::routing::Shard;
use uuid::Uuid;

use crate::Coordinator;
use crate::routes::Routes;

/// Prefers the node that responded last.
#[derive(Debug)]
pub(crate) struct Home {
    node: Mutex<Option<Uuid>>,
    others: Arc<dyn LoadBalancingPolicy>,
}

impl Default for Home {
    fn default() -> Self {
        Self { node: Mutex::default(), others: Arc::new(DefaultPolicy::default()) }
    }
}

impl Home {
    /// Starts with the first of these nodes that is connected. If there is none, the first response
    /// decides.
    pub(crate) fn begin_at(&self, contacted: &[Arc<Node>]) {
        *self.node() = contacted.iter().find(|node| node.is_connected()).map(|node| node.host_id);
    }

    /// Returns the preferred node, if it is a member of the cluster.
    pub(crate) fn coordinator(
        &self,
        cluster: &ClusterState,
        routes: &Routes,
    ) -> Option<Coordinator> {
        let node = cluster.get_node_by_host_id((*self.node())?)?;
        Some(Coordinator { host: node.host_id, address: routes.dialed(node) })
    }

    fn node(&self) -> MutexGuard<'_, Option<Uuid>> {
        self.node.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl LoadBalancingPolicy for Home {
    fn pick<'a>(
        &'a self,
        request: &'a RoutingInfo<'_>,
        cluster: &'a ClusterState,
    ) -> Option<(NodeRef<'a>, Option<Shard>)> {
        let home = self.node().and_then(|node| cluster.get_node_by_host_id(node));
        let connected = home.filter(|node| node.is_connected());
        connected.map(|node| (node, None)).or_else(|| {
            // Fall back to the default policy to pick a node.
            self.others.pick(request, cluster)
        })
    }

    fn fallback<'a>(
        &'a self,
        request: &'a RoutingInfo<'_>,
        cluster: &'a ClusterState,
    ) -> FallbackPlan<'a> {
        self.others.fallback(request, cluster)
    }

    fn on_request_success(&self, _: &RoutingInfo<'_>, _: Duration, node: NodeRef<'_>) {
        *self.node() = Some(node.host_id);
    }

    fn name(&self) -> String {
        "Home".to_owned()
    }
}
