//! `system_views.events`: gathers the events of all members, and merges those that several saw.

pub(super) mod changes;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use async_trait::async_trait;
use plan::ClusterEvent;
use serde::{Deserialize, Serialize};

use super::views::Views;
use crate::cluster::{BY_ROLE, EVENTS_MAX, Event, EventKind};
use crate::front::Coverage;
use crate::reports::{Report, Reporter};

/// How many events of one kind are requested from all members together.
const GATHERED_MAX: usize = 4_000;
/// How many events of one kind are requested from a member, however many members there are.
const EACH_MIN: usize = 10;
/// Nodes notice the same failure within this many milliseconds, including their clock skew.
const SAME_WITHIN_MS: i64 = 30_000;

/// One node's latest events.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct EventsReport(Vec<Event>);

impl Report for EventsReport {
    const NAME: &'static str = "events/1";

    /// The number of events wanted of each kind.
    type Query = usize;
}

#[async_trait]
impl Reporter<EventsReport> for Views {
    async fn report(&self, each_max: usize) -> Result<EventsReport, String> {
        Ok(EventsReport(self.cluster.events(each_max)))
    }
}

impl Views {
    /// Returns the events of the cluster, newest first.
    pub(super) async fn gather_events(&self) -> (Vec<ClusterEvent>, Coverage) {
        let members = self.cluster.snapshot().map_or(1, |it| it.value.members.len());
        let each_max = (GATHERED_MAX / members).clamp(EACH_MIN, EVENTS_MAX);
        let gathered = self.reports.gather::<EventsReport>(&each_max).await;
        let seen = gathered.reports.into_iter().flat_map(|(member, EventsReport(events))| {
            events.into_iter().map(move |event| (member.internode, event))
        });
        (merge(seen.collect()), Coverage { missing: gathered.missing, limits: Vec::new() })
    }
}

/// An event with the nodes that saw it.
struct Merged {
    /// The earliest observation. Its epochs are those that all observations have in common.
    event: Event,
    first: SocketAddr,
    nodes: BTreeSet<SocketAddr>,
}

impl Merged {
    fn new(node: SocketAddr, event: Event) -> Self {
        Self { event, first: node, nodes: BTreeSet::from([node]) }
    }

    /// Whether the metadata epoch of an [`EventKind::Author`] may have made this event.
    fn is_made_by(&self, author: &Event) -> bool {
        let both = self.event.epochs.zip(author.epochs);
        both.is_some_and(|((first, last), (epoch, _))| (first..=last).contains(&epoch))
    }

    /// Adds a later observation with the same text, unless it is of another occurrence.
    fn add(&mut self, node: SocketAddr, event: &Event) -> bool {
        let both = self.event.epochs.zip(event.epochs);
        let common = both.map(|(one, other)| (one.0.max(other.0), one.1.min(other.1)));
        let is_same = match common {
            Some((first, last)) => first <= last,
            None => event.time_ms.saturating_sub(self.event.time_ms) <= SAME_WITHIN_MS,
        };
        let is_added = is_same && self.nodes.insert(node);
        if is_added {
            self.event.epochs = common;
        }
        is_added
    }
}

/// Returns one entry for each occurrence, newest first.
fn merge(mut seen: Vec<(SocketAddr, Event)>) -> Vec<ClusterEvent> {
    seen.sort_by_key(|(_, event)| event.time_ms);
    let (authors, seen): (Vec<_>, Vec<_>) =
        seen.into_iter().partition(|(_, event)| event.kind == EventKind::Author.name());
    let mut merged: Vec<Merged> = Vec::new();
    let mut by_text: BTreeMap<_, Vec<usize>> = BTreeMap::new();
    for (node, event) in seen {
        let text = (event.kind.clone(), event.subject.clone(), event.description.clone());
        let earlier = by_text.entry(text).or_default();
        if !earlier.iter().rev().any(|at| merged[*at].add(node, &event)) {
            earlier.push(merged.len());
            merged.push(Merged::new(node, event));
        }
    }
    for (node, mut author) in authors {
        EventKind::Schema.name().clone_into(&mut author.kind);
        let change = author.description.split(BY_ROLE).next().unwrap_or_default();
        let text = (author.kind.clone(), author.subject.clone(), change.to_owned());
        let unnamed = by_text.entry(text).or_default();
        match unnamed.iter().position(|at| merged[*at].is_made_by(&author)) {
            Some(place) => merged[unnamed.remove(place)].event.description = author.description,
            // Nodes that skip metadata epochs see two changes of a table as one, or as none.
            None => merged.push(Merged::new(node, author)),
        }
    }
    merged.sort_by_key(|entry| entry.event.time_ms);
    let shown = |Merged { event, first, nodes }: Merged| ClusterEvent {
        time_ms: event.time_ms,
        kind: event.kind,
        subject: event.subject,
        description: event.description,
        first_seen_by: first,
        seen_by: nodes.len(),
    };
    merged.into_iter().rev().map(shown).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(time_ms: i64, epochs: Option<(u64, u64)>) -> Event {
        let [kind, subject, description] = ["k", "s", "d"].map(str::to_owned);
        Event { time_ms, kind, subject, description, epochs }
    }

    /// Merges equal texts, and returns the time and the number of observers of each result.
    fn merged<const N: usize>(seen: [(u8, Event); N]) -> Vec<(i64, usize)> {
        let seen = seen.map(|(node, event)| (SocketAddr::from(([10, 0, 0, node], 7000)), event));
        merge(seen.into()).iter().map(|event| (event.time_ms, event.seen_by)).collect()
    }

    #[test]
    fn each_failure_of_a_flapping_node_is_one_event() {
        let seen = [(1, 0), (2, 400), (2, 6_000), (1, 6_300), (3, 90_000)];
        let seen = seen.map(|(node, time_ms)| (node, event(time_ms, None)));
        assert_eq!(merged(seen), [(90_000, 1), (6_000, 2), (0, 2)]);
    }

    #[test]
    fn a_change_that_a_node_learns_late_is_the_same_event() {
        let seen = [(1, 0, (5, 5)), (2, 1, (6, 6)), (1, 2, (6, 6)), (3, 900_000, (3, 5))];
        let seen = seen.map(|(node, time_ms, epochs)| (node, event(time_ms, Some(epochs))));
        assert_eq!(merged(seen), [(1, 2), (0, 2)]);
    }

    #[test]
    fn a_role_is_added_only_to_the_change_that_it_made() {
        let seen = |node: u8, time_ms, kind: EventKind, description: &str, epochs| {
            let kind = kind.name().to_owned();
            let description = description.to_owned();
            let event = Event { kind, description, ..event(time_ms, Some(epochs)) };
            (SocketAddr::from(([10, 0, 0, node], 7000)), event)
        };
        let events = merge(vec![
            seen(1, 0, EventKind::Schema, "truncated", (4, 4)),
            seen(1, 1, EventKind::Schema, "truncated", (5, 6)),
            seen(2, 2, EventKind::Schema, "truncated", (5, 6)),
            seen(2, 3, EventKind::Author, "truncated by role ann", (5, 5)),
            seen(1, 4, EventKind::Author, "truncated by role bob", (6, 6)),
            seen(1, 5, EventKind::Schema, "truncated", (7, 7)),
        ]);
        assert!(events.iter().all(|event| event.kind == "schema"));
        let shown: Vec<_> =
            events.iter().map(|event| (event.description.as_str(), event.seen_by)).collect();
        let named = [("truncated by role bob", 1), ("truncated by role ann", 2)];
        assert_eq!(shown, [("truncated", 1), named[0], named[1], ("truncated", 1)]);
    }

    #[test]
    fn the_encoding_never_changes() {
        let encoded = postcard::to_stdvec(&EventsReport(vec![event(1, Some((3, 4)))])).unwrap();
        assert_eq!(encoded, [1, 2, 1, b'k', 1, b's', 1, b'd', 1, 3, 4]);
    }
}
