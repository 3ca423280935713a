//! What this node has observed since it started: events, and members' names, releases and outages.
//!
//! Invariant: each kind of event has its own limit, so a burst of schema changes does not evict
//! the failure of a node.

use std::collections::{BTreeMap, VecDeque};

use ring::HostId;
use serde::{Deserialize, Serialize};

use super::{Cluster, TRACKED_MAX};

/// The number of events of each kind that a node keeps.
pub const EVENTS_MAX: usize = 200;

/// The maximum length of an event's description, in characters.
const DESCRIPTION_CHARS_MAX: usize = 300;

/// Separates the description of a change from the role in an [`EventKind::Author`].
pub const BY_ROLE: &str = " by role ";

/// What an event is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum EventKind {
    /// A node has started, or was marked down or up.
    Node,
    /// The members, their roles or the seeds have changed.
    Membership,
    /// A keyspace, a table or a type has changed.
    Schema,
    /// A hinted handoff has finished or was interrupted.
    Handoff,
    /// A node has salvaged or replaced its store.
    Store,
    /// A backup or a restore has started or ended.
    Backup,
    /// A role has made a schema change through this node. The view shows it as part of that event.
    Author,
}

/// An event as one node saw it. It is part of a report, so its encoding never changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// The time, in milliseconds since the Unix epoch.
    pub time_ms: i64,
    /// The name of its [`EventKind`]. A later release may send other names.
    pub kind: String,
    /// The node, keyspace, table or type.
    pub subject: String,
    /// What happened to the subject.
    pub description: String,
    /// For a change of the metadata: the first and the last metadata epoch that may have made it.
    /// They differ if the node has skipped epochs.
    pub epochs: Option<(u64, u64)>,
}

/// What this node knows about another one beyond the metadata.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeHistory {
    /// Its `node.name`, or else its host name.
    pub name: Option<String>,
    /// The release that it last ran.
    pub version: Option<String>,
    /// When it was marked down, in milliseconds since the Unix epoch.
    pub down_since_ms: Option<i64>,
}

#[derive(Debug, Default)]
pub(super) struct History {
    /// Oldest first.
    events: BTreeMap<EventKind, VecDeque<Event>>,
    /// `admin/observer` adds members, and removes former ones.
    nodes: BTreeMap<HostId, NodeHistory>,
    /// The gossip generation of each node, which changes when it restarts.
    generations: BTreeMap<HostId, u64>,
}

impl EventKind {
    /// The value of [`Event::kind`].
    pub fn name(self) -> &'static str {
        match self {
            Self::Node => "node",
            Self::Membership => "membership",
            Self::Schema => "schema",
            Self::Handoff => "handoff",
            Self::Store => "store",
            Self::Backup => "backup",
            Self::Author => "author",
        }
    }
}

impl Cluster {
    /// Records an event at the wall clock time `wall_us`. See [`Event`] for the other arguments.
    pub fn note_event(
        &self,
        wall_us: i64,
        kind: EventKind,
        (subject, description): (String, String),
        epochs: Option<(u64, u64)>,
    ) {
        let description = description.chars().take(DESCRIPTION_CHARS_MAX).collect();
        let mut history = self.history.lock();
        let events = history.events.entry(kind).or_default();
        if events.len() >= EVENTS_MAX {
            events.pop_front();
        }
        let (time_ms, kind) = (wall_us / 1_000, kind.name().to_owned());
        events.push_back(Event { time_ms, kind, subject, description, epochs });
    }

    /// Records that `role` has made a schema change, which took effect at the metadata `epoch`.
    pub fn note_author(&self, wall_us: i64, change: (String, String), role: &str, epoch: u64) {
        let (subject, description) = change;
        let text = (subject, format!("{description}{BY_ROLE}{role}"));
        self.note_event(wall_us, EventKind::Author, text, Some((epoch, epoch)));
    }

    /// Returns the latest `each_max` events of each kind. Those of one kind are oldest first.
    pub fn events(&self, each_max: usize) -> Vec<Event> {
        let history = self.history.lock();
        let kinds = history.events.values();
        kinds.flat_map(|it| it.iter().skip(it.len().saturating_sub(each_max))).cloned().collect()
    }

    /// Returns a member's name and release, and since when it is down.
    pub fn history_of(&self, host: HostId) -> NodeHistory {
        let mut known = self.history.lock().nodes.get(&host).cloned().unwrap_or_default();
        known.down_since_ms.take_if(|_| self.alive().contains(&host));
        known
    }

    /// Changes what is known about a member.
    pub fn update_history<T>(&self, host: HostId, update: impl FnOnce(&mut NodeHistory) -> T) -> T {
        update(self.history.lock().nodes.entry(host).or_default())
    }

    /// Forgets the nodes that are not members.
    pub fn retain_history(&self, is_member: impl Fn(HostId) -> bool) {
        let mut history = self.history.lock();
        history.nodes.retain(|host, _| is_member(*host));
        history.generations.retain(|host, _| is_member(*host));
    }

    /// Records the gossip generation of a node.
    pub fn note_generation(&self, host: HostId, generation: u64) {
        let generations = &mut self.history.lock().generations;
        if generations.len() < TRACKED_MAX || generations.contains_key(&host) {
            generations.insert(host, generation);
        }
    }

    /// Returns a number that changes when the node restarts, if its gossip has arrived.
    pub fn generation_of(&self, host: HostId) -> Option<u64> {
        self.history.lock().generations.get(&host).copied()
    }
}

#[cfg(test)]
mod tests {
    use schema::testing::host;

    use super::*;

    #[test]
    fn a_burst_of_one_kind_evicts_only_its_own_oldest_events() {
        let cluster = Cluster::new(host(1));
        let note = |ms: i64, kind| cluster.note_event(ms * 1_000, kind, <_>::default(), None);
        note(0, EventKind::Node);
        (1..=1_000).for_each(|ms| note(ms, EventKind::Schema));
        let times = |max| cluster.events(max).into_iter().map(|event| event.time_ms);
        assert!(times(usize::MAX).eq([0].into_iter().chain(801..=1_000)));
        assert!(times(2).eq([0, 999, 1_000]));
    }
}
