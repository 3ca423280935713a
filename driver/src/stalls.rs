//! Keeps a node that stalls from stalling the application.
//!
//! When a response is late, a task probes the node with a trivial request. The node has *stalled*
//! if the probe is late too, while a probe of another node is not. Requests then avoid the node,
//! and its late reads are also sent to another one (hedged requests, as in "The Tail at Scale").
//!
//! Invariant: a slow statement, a slow client or a slow cluster marks no node as stalled.

mod health;
mod probe;
mod route;

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use scylla::client::session::Session;
use scylla::cluster::Node;
use scylla::policies::load_balancing::LoadBalancingPolicy;
use tokio::task::JoinSet;
use tokio::time::sleep;

use self::health::{ClusterHealth, LATE_MIN, NextStep, PROBE_INTERVAL};
use self::probe::Prober;
pub(crate) use self::route::{Preference, Route};
use crate::pace::now;

/// Finds the stalled nodes of one session.
#[derive(Debug)]
pub(crate) struct StallDetector {
    session: Arc<Session>,
    health: Arc<ClusterHealth>,
    policy: Arc<dyn LoadBalancingPolicy>,
    /// Whether the application has configured `policy`, which then chooses the data center.
    is_configured: bool,
    /// At most one task per node. They end with the session.
    probers: Mutex<JoinSet<()>>,
}

impl StallDetector {
    pub(crate) fn new(session: Arc<Session>, is_configured: bool) -> Self {
        let profile = session.get_default_execution_profile_handle().to_profile();
        let policy = Arc::clone(profile.get_load_balancing_policy());
        Self { session, health: Arc::default(), policy, is_configured, probers: Mutex::default() }
    }

    /// Returns the route of one request. `policy` overrides that of the session.
    pub(crate) fn route(
        &self,
        policy: Option<&Arc<dyn LoadBalancingPolicy>>,
        preference: Preference,
    ) -> Arc<Route> {
        let policy = Arc::clone(policy.unwrap_or(&self.policy));
        Arc::new(Route::new(Arc::clone(&self.health), policy, preference, self.is_configured))
    }

    /// Runs beside a request, and probes its node if the response is late. Returns that node once
    /// it has stalled. `may_scan` is called only if the response takes a while.
    pub(crate) async fn stalled(
        &self,
        route: &Route,
        may_scan: impl FnOnce() -> bool,
    ) -> Arc<Node> {
        let sent = now();
        sleep(LATE_MIN).await;
        let may_scan = may_scan();
        let mut pause = Duration::ZERO;
        loop {
            sleep(pause).await;
            // The pauses grow, because thousands of requests may be waiting.
            pause = (sent.elapsed() / 4).min(PROBE_INTERVAL);
            let has_others = self.session.get_cluster_state().get_nodes_info().len() > 1;
            let Some(node) = route.current().filter(|_| has_others) else { continue };
            let step = self.health.of(&node, |health| health.next_step(sent, now(), may_scan));
            match step {
                NextStep::Wait(time) => pause = pause.max(time),
                NextStep::Probe => self.start_prober(node),
                NextStep::Leave => return node,
            }
        }
    }

    fn start_prober(&self, node: Arc<Node>) {
        self.health.forget_former_members(&self.session.get_cluster_state());
        let prober =
            Prober { session: Arc::clone(&self.session), health: Arc::clone(&self.health), node };
        let mut probers = self.probers.lock().unwrap_or_else(PoisonError::into_inner);
        while probers.try_join_next().is_some() {}
        probers.spawn(prober.run());
    }
}
