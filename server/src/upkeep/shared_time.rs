//! Keeps the [`SharedTime`] equal to that of the data center's live node with the lowest host id.
//!
//! That node takes the time from the next one when it starts, so the time survives its restart. No
//! probes are sent until the cluster has a merge table.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::clock::Clock;
use crate::cluster::{Cluster, SharedTime};
use crate::peer::{Body, Call, Peers, Target};

/// The pause between two probes doubles from the first value to the second.
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Runs forever.
pub async fn keep(peers: Peers, time: Arc<SharedTime>) {
    let Peers { cluster, clock, .. } = &peers;
    let ping = Call::ping().at_epoch(0);
    let mut epochs = cluster.watch_epoch();
    while !has_merge_table(cluster) {
        _ = epochs.changed().await;
    }
    cluster.snapshot_with_liveness(clock.as_ref()).await;
    let mut pause = PAUSE_MIN;
    loop {
        let peer = first_peer(cluster);
        let leads = peer.is_none_or(|peer| Some(cluster.me()) < peer.host);
        if let Some(peer) = peer
            && !(leads && time.is_set())
        {
            let sent = clock.now();
            if let Ok(Ok(body)) = timeout(PAUSE_MAX, peers.call(peer, &ping, PAUSE_MAX)).await
                && let Ok(bytes) = body[..].try_into()
            {
                time.correct(i64::from_be_bytes(bytes), sent, clock.now());
            }
        }
        if leads {
            time.set();
        }
        sleep(pause).await;
        pause = PAUSE_MAX.min(pause * 2);
    }
}

/// Returns the body of the response to a probe. It is empty until the time is set.
pub fn response(time: &SharedTime, clock: &dyn Clock) -> Body {
    let now = || time.shared_us(time.local_us(clock.now())).to_be_bytes().to_vec().into();
    time.is_set().then(now).into_iter().collect()
}

fn has_merge_table(cluster: &Cluster) -> bool {
    let snapshot = cluster.snapshot();
    let keyspaces = snapshot.iter().flat_map(|it| it.keyspaces.values());
    keyspaces.flat_map(|it| it.tables.values()).any(|table| table.conflict.is_merge())
}

fn first_peer(cluster: &Cluster) -> Option<Target> {
    let (snapshot, alive) = (cluster.snapshot()?, cluster.alive());
    let own = snapshot.member(cluster.me())?;
    let mut members = alive.iter().filter_map(|host| snapshot.member(*host));
    let first = members.find(|it| it.host != own.host && it.datacenter == own.datacenter)?;
    Some(first.into())
}
