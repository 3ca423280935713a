//! A load-balancing policy for conditional statements: the replicas of the key, in ring order.
//!
//! The first live replica proposes the key's conditional statements. Any other coordinator would
//! forward them to it.

use scylla::cluster::{ClusterState, NodeRef};
use scylla::policies::load_balancing::{
    DefaultPolicy, FallbackPlan, LoadBalancingPolicy, RoutingInfo,
};
use scylla::routing::Shard;

/// Prefers the proposer of the key.
#[derive(Debug, Default)]
pub(crate) struct ProposerFirst(DefaultPolicy);

impl LoadBalancingPolicy for ProposerFirst {
    fn pick<'a>(
        &'a self,
        request: &'a RoutingInfo<'_>,
        cluster: &'a ClusterState,
    ) -> Option<(NodeRef<'a>, Option<Shard>)> {
        // The `scylla` crate sets this flag only for servers that it takes for ScyllaDB.
        let mut conditional = request.clone();
        conditional.is_confirmed_lwt = true;
        let (node, shard) = self.0.pick(&conditional, cluster)?;
        Some((cluster.get_node_by_host_id(node.host_id)?, shard))
    }

    fn fallback<'a>(
        &'a self,
        request: &'a RoutingInfo<'_>,
        cluster: &'a ClusterState,
    ) -> FallbackPlan<'a> {
        self.0.fallback(request, cluster)
    }

    fn name(&self) -> String {
        "ProposerFirst".to_owned()
    }
}
