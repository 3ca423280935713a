//! A sticky load-balancing policy: one coordinator serves all requests while it is reachable.
//!
//! Applications spread their requests, but a shell user wants to know which node the shell uses.
//!
//! Invariant: requests go to the node that responded last. The policy switches only if that node is
//! disconnected or fails a retryable request, and it then stays with the new node. It prefers a
//! node in the same data center. A request at a local consistency level never leaves the data
//! center of the first node.

use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use scylla::cluster::{ClusterState, NodeRef};
use scylla::policies::load_balancing::{
    DefaultPolicy, FallbackPlan, LoadBalancingPolicy, RoutingInfo,
};
use scylla::routing::Shard;
use uuid::Uuid;

use crate::balancer::Balancer;

/// Prefers the node that responded last.
#[derive(Debug, Default)]
pub(crate) struct Home {
    node: Mutex<Option<Uuid>>,
    others: DefaultPolicy,
    /// The policy near the first node.
    balancer: OnceLock<Arc<Balancer>>,
}

impl Home {
    /// Starts with this node. If there is none, the first response decides.
    pub(crate) fn begin_at(&self, node: Option<NodeRef<'_>>) {
        if let Some(node) = node {
            self.move_to(node);
        }
    }

    /// Returns the policy for requests that go to a replica instead of the preferred node.
    pub(crate) fn balancer(&self) -> Arc<Balancer> {
        self.balancer.get().cloned().unwrap_or_default()
    }

    /// Returns the preferred node, if it is a member of the cluster.
    pub(crate) fn member<'a>(&self, cluster: &'a ClusterState) -> Option<NodeRef<'a>> {
        cluster.get_node_by_host_id((*self.node())?)
    }

    fn move_to(&self, node: NodeRef<'_>) {
        self.balancer.get_or_init(|| Arc::new(Balancer::near(Some(node))));
        *self.node() = Some(node.host_id);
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
        let connected = self.member(cluster).filter(|node| node.is_connected());
        let allowed = connected.filter(|node| self.balancer().allows(node, request, cluster));
        allowed.map(|node| (node, None)).or_else(|| self.fallback(request, cluster).next())
    }

    fn fallback<'a>(
        &'a self,
        request: &'a RoutingInfo<'_>,
        cluster: &'a ClusterState,
    ) -> FallbackPlan<'a> {
        let datacenter = self.member(cluster).map(|node| &node.datacenter);
        let mut plan: Vec<_> = self.others.fallback(request, cluster).collect();
        let balancer = self.balancer();
        plan.retain(|(node, _)| balancer.allows(node, request, cluster));
        plan.sort_by_cached_key(|(node, _)| {
            (!node.is_connected(), Some(&node.datacenter) != datacenter)
        });
        Box::new(plan.into_iter())
    }

    fn on_request_success(&self, _: &RoutingInfo<'_>, _: Duration, node: NodeRef<'_>) {
        self.move_to(node);
    }

    fn name(&self) -> String {
        "Home".to_owned()
    }
}
