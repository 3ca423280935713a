//! Summarizes in one sentence which nodes are down and which requests fail as a result.

use std::fmt::Write as _;
use std::net::SocketAddr;

use schema::Member;
use types::Consistency;

use crate::coord::{ClusterView, Extent};

/// The maximum number of down nodes that the summary names.
const NAMED_MAX: usize = 3;

/// Describes the current outage. Returns `None` if all nodes are live.
pub(super) fn outage(sight: ClusterView<'_>) -> Option<String> {
    let members = &sight.snapshot.value.members;
    let is_down = |member: &&Member| !sight.alive.contains(&member.host);
    let mut down: Vec<SocketAddr> = members.iter().filter(is_down).map(|it| it.internode).collect();
    down.sort_unstable();
    if down.is_empty() {
        return None;
    }
    let are = if down.len() == 1 { "is" } else { "are" };
    let mut text = format!("{} of {} nodes {are} down (", down.len(), members.len());
    for (place, address) in down.iter().take(NAMED_MAX).enumerate() {
        let comma = if place == 0 { "" } else { ", " };
        write!(text, "{comma}{address}").expect("writing to a string does not fail");
    }
    text.push_str(if down.len() > NAMED_MAX { ", …): " } else { "): " });
    let consequences = consequences(sight);
    match consequences.as_slice() {
        [] => text.push_str("no request fails"),
        some => text.push_str(&some.join(", ")),
    }
    Some(text)
}

fn consequences(sight: ClusterView<'_>) -> Vec<String> {
    let failing = sight.failing_levels();
    let at = |wanted: Extent| {
        let levels = failing.iter().filter(|(_, extent)| *extent == wanted);
        levels.map(|(level, _)| *level).collect::<Vec<_>>()
    };
    let mut consequences = Vec::new();
    consequences.extend(failure(&at(Extent::All), ""));
    consequences.extend(failure(&at(Extent::Some), " for some rows"));
    if !has_majority(sight) {
        consequences.push("the schema cannot change".to_owned());
    }
    consequences
}

fn failure(levels: &[Consistency], whom: &str) -> Option<String> {
    let (last, others) = levels.split_last()?;
    if others.is_empty() {
        return Some(format!("{last} fails{whom}"));
    }
    let others = others.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    Some(format!("{others} and {last} fail{whom}"))
}

/// Whether a majority of the seeds is live, which membership and schema changes require.
pub(super) fn has_majority(sight: ClusterView<'_>) -> bool {
    let seeds = sight.snapshot.value.acceptors.now();
    let members = sight.snapshot.value.members.iter();
    let alive = members.filter(|it| sight.alive.contains(&it.host) && seeds.contains(it.store));
    alive.count() >= seeds.majority()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use schema::Snapshot;
    use schema::testing::member;

    use super::*;
    use crate::fixture::{create_table_with, metadata_of};

    fn summary_of(down: &[u8]) -> Option<String> {
        let table = create_table_with(|spec| spec.sloppy_quorum = Some(false));
        let snapshot = Snapshot::new(metadata_of(&[1, 2, 3].map(member), &[table])).unwrap();
        let alive = (1..=3).filter(|it| !down.contains(it)).map(|it| member(it).host);
        let alive: BTreeSet<_> = alive.collect();
        outage(ClusterView { snapshot: &snapshot, alive: &alive, me: member(1).host })
    }

    #[test]
    fn the_summary_names_down_nodes_and_failing_levels() {
        assert_eq!(summary_of(&[]), None);
        assert_eq!(summary_of(&[2]).unwrap(), "1 of 3 nodes is down (127.0.0.2:7000): ALL fails");
        assert_eq!(
            summary_of(&[2, 3]).unwrap(),
            "2 of 3 nodes are down (127.0.0.2:7000, 127.0.0.3:7000): QUORUM and ALL fail, \
             the schema cannot change"
        );
    }
}
