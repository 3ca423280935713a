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
use super::views::Views;
use crate::cluster::{Cluster, SEEDS_PAGE};
use crate::coord::ClusterView;
use crate::membership::reports::Downtime;
use crate::replica::Fence;
use crate::reports::{Report, Reporter};
use crate::upkeep::moves::{Wait, Waiting, waits};

/// The maximum number of nodes that a sentence names, and whose obstacles are shown.
const NAMED_MAX: usize = 5;
/// How long the status waits for a node's obstacles.
const OBSTACLES_WAIT: Duration = Duration::from_millis(300);

/// What holds up the moves on one node, with the node as the subject left out.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Obstacles(Vec<String>);

impl Report for Obstacles {
    const NAME: &'static str = "move-obstacles/1";
    type Query = ();
}

#[async_trait]
impl Reporter<Obstacles> for Views {
    async fn report(&self, (): ()) -> Result<Obstacles, String> {
        let mut obstacles = self.moves.obstacles();
        let recovery = recovery(&self.cluster, self.anti_entropy.fence());
        obstacles.extend(recovery.map(|it| format!("is {it}")));
        Ok(Obstacles(obstacles))
    }
}

#[async_trait]
impl Reporter<Downtime> for Views {
    async fn report(&self, host: HostId) -> Result<Downtime, String> {
        if self.cluster.snapshot().is_none_or(|it| it.member(host).is_none()) {
            return Err(format!("{host} is not a member"));
        }
        let downtime = Downtime(self.cluster.down_for(host, self.clock.now()));
        recovery(&self.cluster, self.anti_entropy.fence()).map_or(Ok(downtime), Err)
    }
}

/// Describes this node's recovery and the replica that it waits for, while the fence is up.
pub(super) fn recovery(cluster: &Cluster, fence: &Fence) -> Option<String> {
    const RECOVERING: &str = "recovering rows from the other replicas";
    let snapshot = cluster.snapshot().filter(|_| fence.is_up())?;
    let value = &snapshot.value;
    let is_awaited = |it: &&Member| {
        fence.awaited.load().contains(&it.host)
            && !cluster.alive().contains(&it.host)
            && !value.is_given_up(it.host)
    };
    let awaited = value.members.iter().filter(is_awaited).max_by_key(|it| value.is_lost(it.host));
    let Some(Member { internode, host, .. }) = awaited else { return Some(RECOVERING.to_owned()) };
    Some(format!(
        "{RECOVERING}, and waits for {internode}, which is down and may have the only copy of a \
         write: start it, or if its disk is lost, run `starling remove {host} --accept-loss`"
    ))
}

/// Returns one sentence for each node that joins or leaves, and for each reason to wait.
pub(super) fn describe(cluster: &Cluster, snapshot: &Snapshot) -> Vec<String> {
    let alive = cluster.alive();
    let mut sentences = progress(snapshot);
    let waits = waits(snapshot, &alive);
    sentences.extend(waits.iter().map(|(wait, it)| waiting_for(snapshot, &alive, *wait, it)));
    let members = snapshot.value.members.iter();
    sentences.extend(members.filter_map(|member| departure_wait(snapshot, &alive, member)));
    let view = ClusterView { snapshot, alive: &alive, me: cluster.me() };
    if !sentences.is_empty() && !has_majority(view) {
        sentences.push(format!("the moves wait for most seeds: start them, or see {SEEDS_PAGE}"));
    }
    sentences
}

/// Asks the live nodes that moves wait for what holds them up, and returns one sentence for each.
pub(super) async fn obstacles(state: &AdminState) -> Vec<String> {
    let Some(snapshot) = state.cluster.snapshot() else { return Vec::new() };
    let mut waits = waits(&snapshot, &state.cluster.alive());
    waits.retain(|wait, _| matches!(wait, Wait::Copy | Wait::CatchUp));
    let hosts: BTreeSet<HostId> = waits.into_values().flat_map(|it| it.hosts).collect();
    let value = &snapshot.value;
    // Any source of a move may be recovering, and wait for a member that was removed.
    let asks_all = value.leaving.values().any(|it| *it == Leaving::Lost { accepts_loss: false });
    let ask = async |member: &Member| {
        let report = timeout(OBSTACLES_WAIT, state.reports.request::<Obstacles>(member, &())).await;
        let obstacles = report.ok().and_then(Result::ok).map_or(Vec::new(), |it| it.0);
        obstacles.iter().map(|it| format!("{} {it}", member.internode)).collect::<Vec<_>>()
    };
    let members = value.members.iter().filter(|it| asks_all || hosts.contains(&it.host));
    let members = members.take(if asks_all { usize::MAX } else { NAMED_MAX });
    let asked: Vec<_> = members.map(ask).collect();
    let mut reports = join_all(asked).await;
    reports.retain(|obstacles| !obstacles.is_empty());
    // A way out must not be among the reports that are left out.
    reports.sort_by_key(|obstacles| !obstacles.iter().any(|it| it.contains("`starling ")));
    reports.truncate(NAMED_MAX);
    reports.concat()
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

/// The commands name host ids, because a member and its successor may have the same address.
fn waiting_for(
    snapshot: &Snapshot,
    alive: &BTreeSet<HostId>,
    wait: Wait,
    waiting: &Waiting,
) -> String {
    let members = waiting.hosts.iter().filter_map(|host| snapshot.member(*host));
    let mut members: Vec<_> = members.collect();
    members.sort_by_key(|member| member.internode);
    let mut names: Vec<_> =
        members.iter().take(NAMED_MAX).map(|it| it.internode.to_string()).collect();
    if members.len() > NAMED_MAX {
        names.push(format!("and {} more", members.len() - NAMED_MAX));
    }
    let first = members.first().map_or(String::new(), |member| member.host.to_string());
    let names = names.join(", ");
    let what = match wait {
        Wait::Down if members.len() == 1 => {
            format!("{names}, which is down: {}", way_out(snapshot, alive, members[0]))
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

/// Returns the advice for a member that is down and blocks a move.
fn way_out(snapshot: &Snapshot, alive: &BTreeSet<HostId>, down: &Member) -> String {
    let value = &snapshot.value;
    let has_returned = |old: &&Member| {
        let is_predecessor =
            old.internode == down.internode || value.predecessor_of(down.host) == Some(old.host);
        is_predecessor && value.is_lost(old.host) && alive.contains(&old.host)
    };
    match value.members.iter().find(has_returned) {
        Some(old) => format!(
            "the member that it replaces is up again, so cancel the removal with \
             `starling stay {}`",
            old.host
        ),
        None => format!("start it, or run `starling remove {}`", down.host),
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
        let way_out = way_out(snapshot, alive, member);
        return Some(format!("{address} cannot finish leaving while it is down: {way_out}"));
    }
    let votes = |it: &Member| value.acceptors.now().contains(it.store);
    let may_vote = |it: &Member| alive.contains(&it.host) && !value.leaving.contains_key(&it.host);
    (votes(member) && !value.members.iter().any(|it| may_vote(it) && !votes(it))).then(|| {
        format!(
            "{address} is a seed, and waits for a node without a vote to be up and take its vote"
        )
    })
}
