//! Describes the moves of ring partitions for the status: their progress, and what they wait for.

use std::collections::BTreeSet;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::join_all;
use ring::HostId;
use schema::{Copies, Leaving, Member, Snapshot};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::outage::has_majority;
use super::status::AdminState;
use crate::cluster::Cluster;
use crate::coord::ClusterView;
use crate::reports::{Report, Reporter};
use crate::upkeep::moves::{MoveProgress, Wait, Waiting, waits};

/// The maximum number of nodes that a sentence names, and that are asked for their obstacles.
const NAMED_MAX: usize = 5;
/// How long the status waits for a node's obstacles.
const OBSTACLES_WAIT: Duration = Duration::from_millis(300);

/// The result of [`MoveProgress::obstacles`] on one node.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Obstacles(Vec<String>);

impl Report for Obstacles {
    const NAME: &'static str = "move-obstacles/1";
    type Query = ();
}

#[async_trait]
impl Reporter<Obstacles> for MoveProgress {
    async fn report(&self, (): ()) -> Result<Obstacles, String> {
        Ok(Obstacles(self.obstacles()))
    }
}

/// Returns one sentence for each node that joins or leaves, and for each reason to wait.
pub(super) fn describe(cluster: &Cluster, snapshot: &Snapshot) -> Vec<String> {
    let alive = cluster.alive();
    let mut sentences = progress(snapshot);
    let waits = waits(snapshot, &alive);
    sentences.extend(waits.iter().map(|(wait, waiting)| waiting_for(snapshot, *wait, waiting)));
    let members = snapshot.value.members.iter();
    sentences.extend(members.filter_map(|member| departure_wait(snapshot, &alive, member)));
    let view = ClusterView { snapshot, alive: &alive, me: cluster.me() };
    if !sentences.is_empty() && !has_majority(view) {
        sentences.push(
            "the moves wait for a majority of the seeds: start them, or run `starling seed reform`"
                .to_owned(),
        );
    }
    sentences
}

/// Asks the live nodes that moves wait for what holds them up, and returns one sentence for each.
pub(super) async fn obstacles(state: &AdminState) -> Vec<String> {
    let Some(snapshot) = state.cluster.snapshot() else { return Vec::new() };
    let mut waits = waits(&snapshot, &state.cluster.alive());
    waits.retain(|wait, _| matches!(wait, Wait::Copy | Wait::CatchUp));
    let hosts: BTreeSet<HostId> = waits.into_values().flat_map(|it| it.hosts).collect();
    let ask = async |member: &Member| {
        let report = timeout(OBSTACLES_WAIT, state.reports.request::<Obstacles>(member, &())).await;
        let obstacles = report.ok().and_then(Result::ok).map_or(Vec::new(), |it| it.0);
        obstacles.iter().map(|it| format!("{} {it}", member.internode)).collect::<Vec<_>>()
    };
    let members: Vec<_> = hosts.iter().filter_map(|it| snapshot.member(*it)).collect();
    let asked: Vec<_> = members.into_iter().take(NAMED_MAX).map(ask).collect();
    join_all(asked).await.concat()
}

/// Describes the progress of each member that is receiving ring partitions or leaving.
fn progress(snapshot: &Snapshot) -> Vec<String> {
    let copies = snapshot.copies();
    let members = snapshot.value.members.iter().filter_map(|member| {
        let Copies { held, planned, to_copy } =
            copies.get(&member.host).copied().unwrap_or_default();
        let address = member.internode;
        let (has, gives) = (planned - to_copy, held.saturating_sub(planned - to_copy));
        match snapshot.value.leaving.get(&member.host) {
            Some(Leaving::Decommissioning) if gives == 0 => {
                let logs = if snapshot.value.change_logs.is_empty() { "" } else { ", change logs" };
                Some(format!(
                    "{address} is leaving: it is handing off its hints{logs} and remaining rows"
                ))
            }
            Some(Leaving::Decommissioning) => {
                Some(format!("{address} is leaving: it has {gives} copies left to stream"))
            }
            Some(Leaving::Lost { .. }) => {
                Some(format!("{address} is lost: {gives} of its copies are left to rebuild"))
            }
            None if to_copy > 0 => Some(format!("{address} has {has} of {planned} copies")),
            None => None,
        }
    });
    members.collect()
}

fn waiting_for(snapshot: &Snapshot, wait: Wait, waiting: &Waiting) -> String {
    let members = waiting.hosts.iter().filter_map(|host| snapshot.member(*host));
    let mut addresses: Vec<_> = members.map(|member| member.internode).collect();
    addresses.sort_unstable();
    let mut names: Vec<_> = addresses.iter().take(NAMED_MAX).map(ToString::to_string).collect();
    if addresses.len() > NAMED_MAX {
        names.push(format!("and {} more", addresses.len() - NAMED_MAX));
    }
    let (first, names) = (names.first().cloned().unwrap_or_default(), names.join(", "));
    let what = match wait {
        Wait::Down if addresses.len() == 1 => {
            format!("{names}, which is down: start it, or run `starling remove {names}`")
        }
        Wait::Down => {
            format!("{names}, which are down: start them, or run `starling remove` for each")
        }
        Wait::Loss => format!(
            "a decision, because more than half of the replicas in a data center are lost \
             ({names}): run `starling remove {first} --accept-loss`"
        ),
        Wait::Copy => format!("{names} to copy the rows"),
        Wait::CatchUp => format!("{names} to catch up with the latest writes"),
    };
    match waiting.partitions {
        1 => format!("1 ring partition waits for {what}"),
        count => format!("{count} ring partitions wait for {what}"),
    }
}

/// Says why a leaving or lost member cannot go, apart from its ring partitions.
fn departure_wait(
    snapshot: &Snapshot,
    alive: &BTreeSet<HostId>,
    member: &Member,
) -> Option<String> {
    let (value, address) = (&snapshot.value, member.internode);
    if *value.leaving.get(&member.host)? == Leaving::Decommissioning
        && !alive.contains(&member.host)
    {
        return Some(format!(
            "{address} cannot finish leaving while it is down: start it, or run \
             `starling remove {address}`"
        ));
    }
    let votes = |it: &Member| value.acceptors.now().contains(it.store);
    let may_vote = |it: &Member| alive.contains(&it.host) && !value.leaving.contains_key(&it.host);
    (votes(member) && !value.members.iter().any(|it| may_vote(it) && !votes(it))).then(|| {
        format!(
            "{address} is a seed, and waits for a node without a vote to be up and take its vote"
        )
    })
}
