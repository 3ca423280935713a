//! Keeps copies of the samples of a few other nodes, so that the charts keep the past of a node
//! that is down, has restarted or was removed.
//!
//! Each node copies the samples of the [`COPIES`] members that follow it in the order of host ids.
//! Its traffic and memory therefore do not grow with the cluster. A copy expires after an hour.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use async_trait::async_trait;
use futures::future::join_all;
use parking_lot::Mutex;
use ring::HostId;
use schema::Member;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::activity::Activity;
use super::sampler::{INTERVAL_MS, SAMPLES_MAX, Sample, until_next_sample};
use crate::admin::status::AdminState;
use crate::reports::{Report, Reporter};

/// The number of nodes that keep a copy of a node's samples.
const COPIES: usize = 4;
/// The maximum number of nodes whose samples one node keeps. Changes of the members add some.
const NODES_MAX: usize = 4 * COPIES;
/// The samples are copied this long after the nodes have taken them.
const DELAY: Duration = Duration::from_millis(300);
const HOUR_MS: u32 = SAMPLES_MAX * INTERVAL_MS;

/// The copies that one node keeps: for each host, its samples with their ages in milliseconds.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct KeptSamples(pub(super) Vec<(HostId, Vec<(u32, Sample)>)>);

/// Which copies are wanted. Ages are in milliseconds.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct KeptQuery {
    pub(super) age_max_ms: u32,
    /// For the hosts that have reported samples themselves, the age up to which these reach.
    pub(super) covered_ms: BTreeMap<HostId, u32>,
}

impl Report for KeptSamples {
    const NAME: &'static str = "console-kept-samples/1";
    type Query = KeptQuery;
}

/// The samples of each node with their end times, oldest first.
type Copies = BTreeMap<HostId, VecDeque<(Instant, Sample)>>;

/// This node's copies of the samples of other nodes.
pub(super) struct Keeper {
    state: AdminState,
    copies: Mutex<Copies>,
}

impl Keeper {
    pub(super) fn new(state: AdminState) -> Self {
        Self { state, copies: Mutex::default() }
    }

    /// Copies the new samples after each interval. Never returns.
    pub(super) async fn run(&self) {
        let (cluster, clock) = (&self.state.cluster, self.state.clock.as_ref());
        loop {
            sleep(until_next_sample(clock) + DELAY).await;
            let Some(snapshot) = cluster.snapshot() else { continue };
            let members = snapshot.value.members.iter();
            let later = members.clone().filter(|member| member.host > cluster.me());
            let next = later.chain(members.filter(|member| member.host < cluster.me()));
            let requests: Vec<_> = next.take(COPIES).map(|member| self.copy(member)).collect();
            join_all(requests).await;
            expire(&mut self.copies.lock(), clock.now());
        }
    }

    async fn copy(&self, member: &Member) {
        let now = self.state.clock.now();
        let newest = self.copies.lock().get(&member.host).and_then(|it| Some(it.back()?.0));
        // Ages vary with the delay of a response, so a known sample may look slightly newer.
        let age_max_ms =
            newest.map_or(HOUR_MS, |end| age_ms(now, end).saturating_sub(INTERVAL_MS / 2));
        let Ok(activity) = self.state.reports.request::<Activity>(member, &age_max_ms).await else {
            return;
        };
        let samples = activity.samples.into_iter().filter_map(|(age_ms, sample)| {
            Some((now.checked_sub(Duration::from_millis(age_ms.into()))?, sample))
        });
        self.copies.lock().entry(member.host).or_default().extend(samples);
    }
}

#[async_trait]
impl Reporter<KeptSamples> for Keeper {
    async fn report(&self, query: KeptQuery) -> Result<KeptSamples, String> {
        let (now, mut kept) = (self.state.clock.now(), Vec::new());
        for (host, samples) in &*self.copies.lock() {
            let wanted = query.covered_ms.get(host).copied().unwrap_or(0)..=query.age_max_ms;
            let aged = samples.iter().map(|(end, sample)| (age_ms(now, *end), sample));
            let aged = aged.filter(|(age_ms, _)| wanted.contains(age_ms));
            kept.push((*host, aged.map(|(age_ms, sample)| (age_ms, sample.clone())).collect()));
        }
        Ok(KeptSamples(kept))
    }
}

/// Removes the samples that are older than an hour, and the nodes beyond [`NODES_MAX`].
fn expire(copies: &mut Copies, now: Instant) {
    copies.retain(|_, samples| {
        samples.retain(|(end, _)| age_ms(now, *end) <= HOUR_MS);
        !samples.is_empty()
    });
    while copies.len() > NODES_MAX {
        let stalest = copies.iter().min_by_key(|(_, samples)| samples.back().map(|it| it.0));
        let stalest = stalest.map(|(host, _)| *host);
        copies.retain(|host, _| Some(*host) != stalest);
    }
}

/// Returns the milliseconds from `then` to `now`.
pub(super) fn age_ms(now: Instant, then: Instant) -> u32 {
    u32::try_from(now.saturating_duration_since(then).as_millis()).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use schema::testing::host;

    use super::*;
    use crate::clock::{Clock, SystemClock};

    #[test]
    fn the_copies_are_bounded_by_age_and_by_the_number_of_nodes() {
        let start = SystemClock.now();
        let at = |minutes: u8| start + Duration::from_mins(minutes.into());
        let node = |it: u8| (host(it.into()), VecDeque::from([(at(it), Sample::default())]));
        let mut copies: Copies = (0..20).map(node).collect();
        expire(&mut copies, at(20));
        assert!(copies.keys().copied().eq((4..20).map(host)));
        expire(&mut copies, at(78));
        assert!(copies.keys().copied().eq((18..20).map(host)));
    }
}
