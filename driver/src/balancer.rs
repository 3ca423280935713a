//! The default load-balancing policy: the replicas of the key first, and then the other nodes.
//!
//! A local consistency level counts the replicas in the coordinator's data center.
//!
//! Invariant: requests at local levels go to one data center while that has members, even if they
//! are all down. Elsewhere, a read could miss the session's earlier writes.

use scylla::cluster::{ClusterState, Node, NodeRef};
use scylla::policies::load_balancing::{
    DefaultPolicy, FallbackPlan, LoadBalancingPolicy, RoutingInfo,
};
use scylla::routing::Shard;

use crate::request::ours;

/// The plan of `DefaultPolicy`, which is limited to one data center at local levels.
#[derive(Debug, Default)]
pub(crate) struct Balancer {
    everywhere: DefaultPolicy,
    datacenter: Option<String>,
    prefers_proposer: bool,
}

impl Balancer {
    /// Uses the data center of this node for local levels, or else all data centers.
    pub(crate) fn near(node: Option<NodeRef<'_>>) -> Self {
        Self { datacenter: node.and_then(|node| node.datacenter.clone()), ..Self::default() }
    }

    /// Picks the first live replica in ring order, which proposes the key's conditional statements.
    /// Any other coordinator would forward them to it.
    pub(crate) fn proposer_first(self) -> Self {
        Self { prefers_proposer: true, ..self }
    }

    /// Whether this node may coordinate the request.
    pub(crate) fn allows(
        &self,
        node: &Node,
        request: &RoutingInfo<'_>,
        cluster: &ClusterState,
    ) -> bool {
        let Some(datacenter) = &self.datacenter else { return true };
        !ours(request.consistency).is_local()
            || node.datacenter == self.datacenter
            || cluster.replica_locator().unique_nodes_in_datacenter_ring(datacenter).is_none()
    }
}

impl LoadBalancingPolicy for Balancer {
    fn pick<'a>(
        &'a self,
        request: &'a RoutingInfo<'_>,
        cluster: &'a ClusterState,
    ) -> Option<(NodeRef<'a>, Option<Shard>)> {
        // The `scylla` crate sets this flag only for servers that it takes for ScyllaDB.
        let mut flagged = request.clone();
        flagged.is_confirmed_lwt |= self.prefers_proposer;
        let (node, shard) = self.everywhere.pick(&flagged, cluster)?;
        if !self.allows(node, request, cluster) {
            return self.fallback(request, cluster).next();
        }
        Some((cluster.get_node_by_host_id(node.host_id)?, shard))
    }

    fn fallback<'a>(
        &'a self,
        request: &'a RoutingInfo<'_>,
        cluster: &'a ClusterState,
    ) -> FallbackPlan<'a> {
        let plan = self.everywhere.fallback(request, cluster);
        Box::new(plan.filter(move |(node, _)| self.allows(node, request, cluster)))
    }

    fn name(&self) -> String {
        "Balancer".to_owned()
    }
}
