//! Reads the wall clocks of the live members in turn, for [`Skews`].
//!
//! The probes use the gossip connections, so they must run on the gossip thread.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use ring::HostId;
use tokio::time::{sleep, timeout};

use crate::cluster::Skews;
use crate::peer::{Call, Class, PeerAnswer, PeerRequest, Peers};

/// The pause between two steps, and the timeout of a probe.
const PAUSE: Duration = Duration::from_secs(1);

/// A round over all members has at most this many steps.
const STEPS_MAX: usize = 10;

/// Runs forever.
pub async fn run(peers: Peers, skews: Arc<Skews>) {
    loop {
        let alive: Vec<_> = peers.cluster.alive().iter().copied().collect();
        // This node is always live, so each round pauses.
        for hosts in alive.chunks(alive.len().div_ceil(STEPS_MAX)) {
            sleep(PAUSE).await;
            join_all(hosts.iter().map(|host| probe(&peers, &skews, *host))).await;
        }
    }
}

async fn probe(peers: &Peers, skews: &Skews, host: HostId) {
    let Peers { cluster, clock, .. } = peers;
    if host == cluster.me() {
        return;
    }
    let Some(snapshot) = cluster.snapshot() else { return };
    let call = Call::<i64>::postcard(PeerRequest::ReadClock, &(), PeerAnswer::Pong);
    let call = call.on(Class::Gossip).at_epoch(0);
    let asked = clock.now();
    if let Ok(Ok(wall_us)) = timeout(PAUSE, peers.call_live(&snapshot, host, &call, PAUSE)).await {
        skews.note(host, wall_us, asked);
    }
}
