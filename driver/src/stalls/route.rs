//! The load-balancing policy of one request: the plan of another policy, with sound nodes first.
//!
//! Invariant: a request never leaves that plan, which has only one data center at a local level.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use scylla::cluster::{ClusterState, Node, NodeRef};
use scylla::errors::RequestAttemptError;
use scylla::policies::load_balancing::{FallbackPlan, LoadBalancingPolicy, RoutingInfo};
use scylla::routing::Shard;
use uuid::Uuid;

use super::health::{ClusterHealth, Standing};
use crate::pace::now;

type Target<'a> = (NodeRef<'a>, Option<Shard>);

/// Which coordinator a request prefers.
#[derive(Debug, Clone)]
pub(crate) enum Preference {
    Sound,
    /// The policy's choice, unless it is stalled right now. Other nodes would forward to it.
    Proposer,
    /// The node that has just responded to a read of the same row.
    Host(Uuid),
    /// A substitute for the node that got this read first.
    InsteadOf(Arc<Node>),
}

impl Preference {
    /// Whether the request may use this node although it has stalled recently.
    fn forgives(&self, host: Uuid) -> bool {
        match self {
            Self::Proposer => true,
            // It has just responded, while a sound node may have stalled unnoticed.
            Self::Host(preferred) => *preferred == host,
            Self::Sound | Self::InsteadOf(_) => false,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Route {
    health: Arc<ClusterHealth>,
    policy: Arc<dyn LoadBalancingPolicy>,
    preference: Preference,
    /// Whether a substitute is in the same data center, even if the plan has others.
    keeps_datacenter: bool,
    current: Mutex<Option<Arc<Node>>>,
}

impl Route {
    pub(super) fn new(
        health: Arc<ClusterHealth>,
        policy: Arc<dyn LoadBalancingPolicy>,
        preference: Preference,
        keeps_datacenter: bool,
    ) -> Self {
        Self { health, policy, preference, keeps_datacenter, current: Mutex::default() }
    }

    /// Returns the node of the latest attempt.
    pub(crate) fn current(&self) -> Option<Arc<Node>> {
        self.lock_current().clone()
    }

    /// Returns the route for the second copy of a read.
    pub(crate) fn instead_of(&self, node: Arc<Node>) -> Arc<Self> {
        let health = Arc::clone(&self.health);
        let policy = Arc::clone(&self.policy);
        Arc::new(Self::new(health, policy, Preference::InsteadOf(node), self.keeps_datacenter))
    }

    fn lock_current(&self) -> MutexGuard<'_, Option<Arc<Node>>> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn standing(&self, node: &Node) -> Standing {
        match self.health.of(node, |health| health.standing) {
            Standing::Avoided if self.preference.forgives(node.host_id) => Standing::Sound,
            standing => standing,
        }
    }

    /// Returns the first of the best nodes whose standing is better than `standing`.
    fn substitute<'a>(
        &'a self,
        replaced: &Node,
        standing: Standing,
        request: &'a RoutingInfo<'_>,
        cluster: &'a ClusterState,
    ) -> Option<Target<'a>> {
        let better = [Standing::Sound, Standing::Avoided].into_iter();
        better.filter(|wanted| *wanted < standing).find_map(|wanted| {
            self.policy.fallback(request, cluster).find(|(node, _)| {
                node.host_id != replaced.host_id
                    && (!self.keeps_datacenter || node.datacenter == replaced.datacenter)
                    && node.is_connected()
                    && self.standing(node) == wanted
            })
        })
    }
}

impl LoadBalancingPolicy for Route {
    fn pick<'a>(
        &'a self,
        request: &'a RoutingInfo<'_>,
        cluster: &'a ClusterState,
    ) -> Option<Target<'a>> {
        if let Preference::InsteadOf(node) = &self.preference {
            return self.substitute(node, Standing::Stalled, request, cluster);
        }
        let (mut node, shard) = self.policy.pick(request, cluster)?;
        if let Preference::Host(host) = self.preference
            && let Some(preferred) = cluster.get_node_by_host_id(host)
            && preferred.is_connected()
            // A sloppy read at ONE may have used a data center that this request must not use.
            && (preferred.datacenter == node.datacenter
                || self.policy.fallback(request, cluster).any(|(node, _)| node.host_id == host))
        {
            node = preferred;
        }
        let substitute = self.substitute(node, self.standing(node), request, cluster);
        let target = substitute.unwrap_or((node, shard));
        *self.lock_current() = Some(Arc::clone(target.0));
        Some(target)
    }

    fn fallback<'a>(
        &'a self,
        request: &'a RoutingInfo<'_>,
        cluster: &'a ClusterState,
    ) -> FallbackPlan<'a> {
        if matches!(self.preference, Preference::InsteadOf(_)) {
            return Box::new(std::iter::empty());
        }
        let mut plan: Vec<_> = self.policy.fallback(request, cluster).collect();
        for nearby in plan.chunk_by_mut(|left, right| left.0.datacenter == right.0.datacenter) {
            nearby.sort_by_cached_key(|(node, _)| self.standing(node));
        }
        Box::new(
            plan.into_iter().inspect(|(node, _)| *self.lock_current() = Some(Arc::clone(node))),
        )
    }

    fn on_request_success(&self, request: &RoutingInfo<'_>, took: Duration, node: NodeRef<'_>) {
        let now = now();
        self.health.of(node, |health| health.record_response(took, now));
        self.policy.on_request_success(request, took, node);
    }

    fn on_request_failure(
        &self,
        request: &RoutingInfo<'_>,
        took: Duration,
        node: NodeRef<'_>,
        error: &RequestAttemptError,
    ) {
        if matches!(error, RequestAttemptError::DbError(..)) {
            self.health.of(node, |health| health.record_activity(now()));
        }
        self.policy.on_request_failure(request, took, node, error);
    }

    fn name(&self) -> String {
        "Route".to_owned()
    }
}
