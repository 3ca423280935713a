//! Summarizes an outage: which nodes are down, and which consistency levels still work.
//!
//! Invariant: a level is said to work only if it does for every read and write of the keyspace.
//! Stand-ins and recovering replicas serve only some requests, so they are mentioned separately.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::join_all;
use ring::HostId;
use schema::{KeyspaceEntry, Member};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use types::Consistency;

use super::status::AdminState;
use super::views::Views;
use crate::coord::{ClusterView, Extent};
use crate::reports::{Report, Reporter};

/// The maximum number of nodes or keyspaces that the summary names in one list.
const NAMED_MAX: usize = 3;

/// How long the status waits for a node to say whether it is recovering.
const RECOVERING_WAIT: Duration = Duration::from_millis(300);

const ALL_WORK: &str = "every consistency level works";

/// Whether a node is behind its fence, and so serves no reads.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Recovering(bool);

impl Report for Recovering {
    const NAME: &'static str = "recovering/1";
    type Query = ();
}

#[async_trait]
impl Reporter<Recovering> for Views {
    async fn report(&self, (): ()) -> Result<Recovering, String> {
        Ok(Recovering(self.anti_entropy.fence().is_up()))
    }
}

/// Returns the live members that are recovering. They are asked only during an outage.
pub(super) async fn recovering_members(state: &AdminState) -> BTreeSet<HostId> {
    let Some(snapshot) = state.cluster.snapshot() else { return BTreeSet::new() };
    let alive = state.cluster.alive();
    let members = &snapshot.value.members;
    let live: Vec<_> = members.iter().filter(|member| alive.contains(&member.host)).collect();
    if live.len() == members.len() {
        return BTreeSet::new();
    }
    let ask = async |member: &Member| {
        let report = state.reports.request::<Recovering>(member, &());
        let report = timeout(RECOVERING_WAIT, report).await;
        matches!(report, Ok(Ok(Recovering(true)))).then_some(member.host)
    };
    let asked: Vec<_> = live.into_iter().map(ask).collect();
    join_all(asked).await.into_iter().flatten().collect()
}

/// Describes the current outage. Returns `None` if all nodes are live.
pub(super) fn outage(sight: ClusterView<'_>, recovering: &BTreeSet<HostId>) -> Option<String> {
    let down = addresses(sight, |host| !sight.alive.contains(&host));
    if down.is_empty() {
        return None;
    }
    let members = sight.snapshot.value.members.len();
    let are = if down.len() == 1 { "is" } else { "are" };
    let readable = sight.alive - recovering;
    let effects = effects(ClusterView { alive: &readable, ..sight });
    let mut sentences =
        vec![format!("{} of {members} nodes {are} down ({}): {effects}", down.len(), few(&down))];
    let recovering = addresses(sight, |host| recovering.contains(&host));
    if !recovering.is_empty() {
        sentences.push(format!("Recovering nodes ({}) count only for writes", few(&recovering)));
    }
    if !has_majority(sight) {
        sentences.push("Without a majority of the seeds, the schema cannot change".to_owned());
    }
    Some(sentences.join(". "))
}

/// Whether a majority of the seeds is live, which membership and schema changes require.
pub(super) fn has_majority(sight: ClusterView<'_>) -> bool {
    let seeds = sight.snapshot.value.acceptors.now();
    let members = sight.snapshot.value.members.iter();
    let alive = members.filter(|it| sight.alive.contains(&it.host) && seeds.contains(it.store));
    alive.count() >= seeds.majority()
}

/// What an outage means for a keyspace. The least affected keyspace sorts first.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Effect {
    failing_levels: usize,
    text: String,
}

/// Describes the effect on all keyspaces with tables, and names them if it differs between them.
fn effects(sight: ClusterView<'_>) -> String {
    let mut known = BTreeMap::new();
    let mut keyspaces: BTreeMap<Effect, Vec<String>> = BTreeMap::new();
    for entry in sight.snapshot.keyspaces.values().filter(|entry| !entry.tables.is_empty()) {
        let is_sloppy = entry.tables.values().any(|table| table.sloppy_quorum);
        // Many keyspaces may share a placement, which is checked only once.
        let effect = known
            .entry((Arc::as_ptr(&entry.placement), is_sloppy))
            .or_insert_with(|| effect_on(sight, entry, is_sloppy));
        keyspaces.entry(effect.clone()).or_default().push(entry.keyspace.name.clone());
    }
    if keyspaces.len() <= 1 {
        return keyspaces.into_keys().next().map_or(ALL_WORK.to_owned(), |effect| effect.text);
    }
    let sentences = keyspaces.iter().map(|(effect, names)| {
        let plural = if names.len() == 1 { "" } else { "s" };
        format!("keyspace{plural} {}: {}", few(names), effect.text)
    });
    format!("in {}", sentences.collect::<Vec<_>>().join(". In "))
}

/// `is_sloppy` says whether the keyspace has a table with `sloppy_quorum`.
fn effect_on(sight: ClusterView<'_>, entry: &KeyspaceEntry, is_sloppy: bool) -> Effect {
    let mut working = Vec::new();
    let mut partial = Vec::new();
    let mut failing = Vec::new();
    let mut with_stand_ins = Vec::new();
    for level in sight.usual_levels(entry) {
        let name = match sight.snapshot.member(sight.me) {
            Some(me) if level.is_local() => format!("{level} in {}", me.datacenter),
            _ => level.to_string(),
        };
        let extent = sight.extent_of_failure(entry, level, false);
        if is_sloppy && extent.is_some() && sight.extent_of_failure(entry, level, true).is_none() {
            with_stand_ins.push(name.clone());
        }
        match extent {
            None => working.push(name),
            Some(Extent::Some) => partial.push(name),
            Some(Extent::All) => failing.push(name),
        }
    }
    let failing_levels = partial.len() + failing.len();
    if failing_levels == 0 {
        return Effect { failing_levels, text: ALL_WORK.to_owned() };
    }
    if working.len() > 1 {
        // Every other level implies it.
        working.retain(|name| *name != Consistency::One.to_string());
    }
    let mut text = clauses(&working, &partial, &failing);
    if !with_stand_ins.is_empty() {
        let levels = listed(&with_stand_ins);
        text = format!("{text}; with sloppy_quorum, stand-ins still accept writes at {levels}");
    }
    Effect { failing_levels, text }
}

/// Says which levels work for all rows, for some and for none. The last clause calls them
/// consistency levels, because a bare "ALL" reads as "everything".
fn clauses(working: &[String], partial: &[String], failing: &[String]) -> String {
    let follows_working = !working.is_empty() && partial.is_empty();
    let fails =
        if follows_working { ["does not", "do not"] } else { ["does not work", "do not work"] };
    let mut groups = vec![
        (working, ["works", "work"]),
        (partial, ["works only for some rows", "work only for some rows"]),
        (failing, fails),
    ];
    groups.retain(|(levels, _)| !levels.is_empty());
    let clauses = groups.iter().enumerate().map(|(place, (levels, verbs))| {
        let number = usize::from(levels.len() > 1);
        let is_last = place + 1 == groups.len();
        let noun = if is_last { ["consistency level ", "consistency levels "][number] } else { "" };
        format!("{noun}{} {}", listed(levels), verbs[number])
    });
    clauses.collect::<Vec<_>>().join("; ")
}

/// Returns the internode addresses of some members, in order.
fn addresses(sight: ClusterView<'_>, is_wanted: impl Fn(HostId) -> bool) -> Vec<String> {
    let members = sight.snapshot.value.members.iter().filter(|member| is_wanted(member.host));
    let mut addresses: Vec<_> = members.map(|member| member.internode).collect();
    addresses.sort_unstable();
    addresses.iter().map(ToString::to_string).collect()
}

/// Returns "a, b, c, …".
fn few(names: &[String]) -> String {
    let more = if names.len() > NAMED_MAX { ", …" } else { "" };
    format!("{}{more}", names[..names.len().min(NAMED_MAX)].join(", "))
}

/// Returns "a, b and c".
fn listed(names: &[String]) -> String {
    match names {
        [others @ .., last] if !others.is_empty() => format!("{} and {last}", others.join(", ")),
        _ => names.concat(),
    }
}

#[cfg(test)]
mod tests;
