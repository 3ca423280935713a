//! Records the [waits](schema::Waits) of the tables in the metadata, as `gc_grace_seconds` changes.
//!
//! Invariant: the waits change only when all members obey them, and know the previous ones.

use std::sync::Arc;
use std::time::Duration;

use schema::{MetadataChange, Snapshot};

use crate::config::GcConfig;
use crate::peer::Peers;
use crate::register::Proposals;

/// The interval between checks.
const PAUSE: Duration = Duration::from_secs(1);

/// The timeout of one change.
const CHANGE_MAX: Duration = Duration::from_secs(10);

/// Runs until the task is dropped.
pub async fn keep(peers: Peers, proposals: Arc<Proposals>, gc: GcConfig) {
    let (bounds, mut settled_epoch) = (gc.age_min..gc.age, None);
    loop {
        tokio::time::sleep(PAUSE).await;
        let Some(snapshot) = peers.cluster.snapshot() else { continue };
        let (value, epoch) = (&snapshot.value, snapshot.epoch());
        if settled_epoch == Some(epoch) || !may_propose(&peers, &snapshot) {
            continue;
        }
        let next = || value.waits.next(&value.schema, &bounds, peers.clock.wall_us());
        let deadline = peers.clock.now() + CHANGE_MAX;
        if next() == value.waits {
            settled_epoch = Some(epoch);
        } else if proposals.spread(epoch, deadline).await.is_ok() {
            let change = MetadataChange::SetWaits { epoch, waits: next() };
            if let Err(error) = proposals.propose(change, deadline).await {
                tracing::debug!(%error, "could not apply gc_grace_seconds yet, will retry");
            }
        }
    }
}

/// Only the first member proposes, so nodes with different settings do not undo each other's
/// changes. Nothing is purged while a member is down, so no other needs to take over.
fn may_propose(peers: &Peers, snapshot: &Snapshot) -> bool {
    let alive = peers.cluster.alive();
    let mut hosts = snapshot.value.members.iter().map(|member| member.host);
    hosts.next() == Some(peers.cluster.me()) && hosts.all(|host| alive.contains(&host))
}
