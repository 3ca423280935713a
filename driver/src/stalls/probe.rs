//! Probes one node, from its late response until it is no longer avoided.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::{Either, select};
use scylla::client::session::Session;
use scylla::cluster::Node;
use scylla::policies::load_balancing::{NodeIdentifier, SingleTargetLoadBalancingPolicy};
use scylla::policies::retry::FallthroughRetryPolicy;
use scylla::statement::Consistency;
use scylla::statement::unprepared::Statement;
use tokio::time::{sleep, timeout};

use super::health::{AVOID_MAX, ClusterHealth, NodeHealth, PROBE_INTERVAL, Standing};
use crate::pace::now;

/// It needs no permission, no disk and no other node.
const PROBE: &str = "SELECT key FROM system.local";

pub(super) struct Prober {
    pub(super) session: Arc<Session>,
    pub(super) health: Arc<ClusterHealth>,
    pub(super) node: Arc<Node>,
}

impl Prober {
    pub(super) async fn run(self) {
        let mut avoided_until = now();
        loop {
            let penalty = self.check().await;
            self.health.of(&self.node, |health| health.record_activity(now()));
            avoided_until = avoided_until.max(now() + penalty);
            sleep(avoided_until.saturating_duration_since(now()).min(PROBE_INTERVAL)).await;
            if now() >= avoided_until {
                return;
            }
        }
    }

    /// Sends one probe, and returns for how long to avoid the node from now on.
    async fn check(&self) -> Duration {
        let sent = now();
        let probe = pin!(self.probe(&self.node));
        let confirmed = pin!(self.confirm_stall(sent));
        let Either::Right(((), probe)) = select(probe, confirmed).await else {
            return Duration::ZERO;
        };
        self.health.of(&self.node, |health| health.standing = Standing::Stalled);
        probe.await;
        self.health.of(&self.node, |health| health.end_stall(sent.elapsed()))
    }

    /// Returns once another node has responded in time, while this one responded to nothing.
    async fn confirm_stall(&self, mut since: Instant) {
        let mut pause = self.health.of(&self.node, |health| health.limit());
        loop {
            sleep(pause).await;
            if self.is_silent(since)
                && self.is_another_node_prompt(pause / 4).await
                && self.is_silent(since)
            {
                return;
            }
            since = now();
            pause *= 2;
        }
    }

    fn is_silent(&self, since: Instant) -> bool {
        self.health.of(&self.node, |health| health.last_response <= Some(since))
    }

    async fn is_another_node_prompt(&self, limit_min: Duration) -> bool {
        let cluster = self.session.get_cluster_state();
        let nodes = cluster.get_nodes_info().iter();
        let others = nodes.filter(|node| node.host_id != self.node.host_id && node.is_connected());
        // A node that is being probed may have stalled at the same moment.
        let best = others.max_by_key(|node| {
            self.health.of(node, |health| (!health.has_prober, health.last_response))
        });
        let Some(other) = best else { return false };
        let sent = now();
        let limit = self.health.of(other, |health| health.limit()).max(limit_min);
        let is_prompt = timeout(limit, self.probe(other)).await == Ok(true);
        // If a delay of all nodes has just ended, the first probe's response is about to arrive.
        sleep(sent.elapsed()).await;
        is_prompt
    }

    /// Returns whether the probe succeeded.
    async fn probe(&self, node: &Node) -> bool {
        self.health.of(&self.node, NodeHealth::charge_probe);
        let only = SingleTargetLoadBalancingPolicy::new(NodeIdentifier::HostId(node.host_id), None);
        let mut statement = Statement::new(PROBE);
        statement.set_consistency(Consistency::One);
        statement.set_load_balancing_policy(Some(only));
        statement.set_retry_policy(Some(Arc::new(FallthroughRetryPolicy::new())));
        statement.set_request_timeout(Some(AVOID_MAX));
        Box::pin(self.session.query_unpaged(statement, ())).await.is_ok()
    }
}

/// The task is also dropped if its runtime ends before the session.
impl Drop for Prober {
    fn drop(&mut self) {
        self.health.of(&self.node, NodeHealth::end_probing);
    }
}
