//! Watches the cluster for operators. It records the events that follow from the metadata and from
//! liveness, and learns the name and release of each member and since when it is down.
//!
//! A member is asked once for each of its starts, so a cluster at rest exchanges no messages here.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::join_all;
use ring::HostId;
use schema::{Member, Snapshot};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::console::version_of;
use super::events::changes;
use super::status::AdminState;
use crate::cluster::{Cluster, EventKind};
use crate::membership::reports::Names;
use crate::reports::{MissingReason, Report, Reporter};
use crate::store::identity::{Origin, RenewalReason};

/// The interval at which restarts of members and of the store are looked for.
const POLL: Duration = Duration::from_secs(1);

/// The members that a node has seen go down: since when, in milliseconds since the Unix epoch, and
/// their releases.
#[derive(Debug, Serialize, Deserialize)]
struct Outages(Vec<(HostId, i64, Option<String>)>);

impl Report for Outages {
    const NAME: &'static str = "outages/1";
    type Query = ();
}

#[async_trait]
impl Reporter<Outages> for Cluster {
    async fn report(&self, (): ()) -> Result<Outages, String> {
        let snapshot = self.snapshot();
        let hosts = snapshot.iter().flat_map(|it| &it.value.members).map(|member| member.host);
        let outage = |host| {
            let known = self.history_of(host);
            Some((host, known.down_since_ms?, known.version))
        };
        Ok(Outages(hosts.filter_map(outage).collect()))
    }
}

/// Runs until the task is dropped. `address` is this node's internode address, and `name` its name.
pub async fn observe(state: AdminState, address: String, name: Option<String>) {
    state.cluster.update_history(state.cluster.me(), |it| it.name = name);
    state.reports.register::<Names>(&state.cluster);
    state.reports.register::<Outages>(&state.cluster);
    let observer = Observer { state, address };
    let started = format!("started with release {}", observer.state.version);
    observer.note(EventKind::Node, observer.address.clone(), started);
    tokio::join!(observer.follow_metadata(), observer.follow_liveness(), observer.follow_starts());
}

struct Observer {
    state: AdminState,
    address: String,
}

impl Observer {
    async fn follow_metadata(&self) {
        let cluster = &self.state.cluster;
        let mut epochs = cluster.watch_epoch();
        let mut known = cluster.snapshot();
        while epochs.changed().await.is_ok() {
            let Some(now) = cluster.snapshot() else { continue };
            cluster.retain_history(|host| host == cluster.me() || now.member(host).is_some());
            if let Some(before) = known.replace(Arc::clone(&now)) {
                self.note_changes(&before, &now);
            }
        }
    }

    fn note_changes(&self, before: &Snapshot, after: &Snapshot) {
        let (cluster, wall_us) = (&self.state.cluster, self.state.clock.wall_us());
        // A forced reform of the seeds may lower the epoch.
        let epochs = Some(((before.epoch() + 1).min(after.epoch()), after.epoch()));
        let (before, after) = (&before.value, &after.value);
        for change in changes::of_schema(before, after) {
            cluster.note_event(wall_us, EventKind::Schema, change, epochs);
        }
        for change in changes::of_members(before, after) {
            cluster.note_event(wall_us, EventKind::Membership, change, epochs);
        }
    }

    async fn follow_liveness(&self) {
        let cluster = &self.state.cluster;
        let mut liveness = cluster.watch_liveness();
        let mut known: Arc<BTreeSet<HostId>> = cluster.alive();
        while liveness.changed().await.is_ok() {
            let before = std::mem::replace(&mut known, cluster.alive());
            let Some(snapshot) = cluster.snapshot() else { continue };
            for member in before.symmetric_difference(&known).filter_map(|it| snapshot.member(*it))
            {
                let is_down = before.contains(&member.host);
                let since_ms = is_down.then(|| self.state.clock.wall_us() / 1_000);
                let was_down = cluster.update_history(member.host, |it| {
                    std::mem::replace(&mut it.down_since_ms, since_ms).is_some()
                });
                // Peers that are first seen after this node's own start were not down.
                if is_down || was_down {
                    let description = if is_down { "is down" } else { "is up" };
                    let subject = changes::subject(&snapshot.value, member, is_down);
                    self.note(EventKind::Node, subject, description.into());
                }
            }
        }
    }

    /// Asks each member that has started since it was last asked, and notes this node's new stores.
    async fn follow_starts(&self) {
        let cluster = &self.state.cluster;
        let version = Some(self.state.version.to_owned());
        cluster.update_history(cluster.me(), |it| it.version = version);
        let mut liveness = cluster.watch_liveness();
        let (mut asked, mut store) = (BTreeMap::<HostId, u64>::new(), None);
        loop {
            let identity = self.state.commits.store_identity();
            if store.replace(identity.store) != Some(identity.store) {
                self.note_store(identity.origin);
            }
            if let Some(snapshot) = cluster.snapshot() {
                asked.retain(|host, _| snapshot.member(*host).is_some());
                let (alive, mut requests) = (cluster.alive(), Vec::new());
                for member in snapshot.value.members.iter().filter(|it| it.host != cluster.me()) {
                    if let Some(generation) = cluster.generation_of(member.host)
                        && alive.contains(&member.host)
                        && asked.get(&member.host) != Some(&generation)
                    {
                        requests.push(self.ask(&snapshot, member, generation));
                    }
                }
                asked.extend(join_all(requests).await.into_iter().flatten());
            }
            let _ = timeout(POLL, liveness.changed()).await;
        }
    }

    /// Learns a member's release, and the outages that began before this node started. Returns the
    /// member and `generation` if it has responded.
    async fn ask(
        &self,
        snapshot: &Snapshot,
        member: &Member,
        generation: u64,
    ) -> Option<(HostId, u64)> {
        let AdminState { cluster, reports, .. } = &self.state;
        let version = version_of(reports, member).await?;
        cluster.update_history(member.host, |it| it.version = Some(version));
        let is_down = |host: HostId| !cluster.alive().contains(&host);
        let is_unexplained =
            |it: &Member| is_down(it.host) && cluster.history_of(it.host).down_since_ms.is_none();
        if snapshot.value.members.iter().any(is_unexplained)
            && let Ok(Outages(outages)) = reports.request(member, &()).await
        {
            for (host, since_ms, version) in outages {
                if is_down(host) && snapshot.member(host).is_some() {
                    cluster.update_history(host, |it| {
                        it.down_since_ms.get_or_insert(since_ms);
                        it.version = it.version.take().or(version);
                    });
                }
            }
        }
        self.learn_names(snapshot, member).await.then_some((member.host, generation))
    }

    /// Learns a member's name from it, and the unknown names of the members that are down. Returns
    /// false if the member must be asked again.
    async fn learn_names(&self, snapshot: &Snapshot, member: &Member) -> bool {
        let AdminState { cluster, reports, .. } = &self.state;
        let alive = cluster.alive();
        let is_wanted = |host: &HostId| {
            *host == member.host
                || (!alive.contains(host) && cluster.history_of(*host).name.is_none())
        };
        let hosts: Vec<_> =
            snapshot.value.members.iter().map(|it| it.host).filter(is_wanted).collect();
        let names = match reports.request::<Names>(member, &hosts).await {
            Ok(Names(names)) => names,
            Err(missing) => return missing.reason == MissingReason::Unsupported,
        };
        for (host, name) in hosts.into_iter().zip(names).filter(|(host, _)| is_wanted(host)) {
            cluster.update_history(host, |it| it.name = name);
        }
        true
    }

    fn note_store(&self, origin: Origin) {
        let description = match origin {
            Origin::Kept | Origin::Generated { reason: RenewalReason::NewDirectory, .. } => return,
            Origin::Generated { reason: RenewalReason::Salvaged, .. } => {
                "salvaged the readable rows of its damaged store".to_owned()
            }
            Origin::Generated { reason, .. } => format!("replaced its store, because {reason}"),
        };
        self.note(EventKind::Store, self.address.clone(), description);
    }

    fn note(&self, kind: EventKind, subject: String, description: String) {
        let wall_us = self.state.clock.wall_us();
        self.state.cluster.note_event(wall_us, kind, (subject, description), None);
    }
}
