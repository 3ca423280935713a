//! The staleness views. `staleness` is built from this node's report, and `cluster_staleness` from
//! the reports of all members.
//!
//! Nodes send histograms instead of quantiles, because quantiles cannot be added up.

use std::collections::BTreeMap;

use async_trait::async_trait;
use plan::{LocalRows, NodeQuery, NodeTable, StalenessStats, records};
use repair::completeness::{CompletenessByPeer, complete_as_of_us};
use ring::HostId;
use schema::Member;
use serde::{Deserialize, Serialize};
use types::Consistency;
use wire::ErrorReply;

use super::Front;
use super::views::Coverage;
use crate::coord::DelayHistogram;
use crate::reports::{Report, Reporter};

/// What one node knows about the staleness of all replicas.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StalenessReport {
    /// The delays of the last minute, by replica and write level.
    delays: BTreeMap<(HostId, Consistency), DelayHistogram>,
    /// The number of hints that the node stores for each replica.
    hints: BTreeMap<HostId, u64>,
    completeness: CompletenessByPeer,
}

impl Report for StalenessReport {
    const NAME: &'static str = "staleness/1";
    type Query = ();
}

#[async_trait]
impl Reporter<StalenessReport> for Front {
    async fn report(&self, (): ()) -> Result<StalenessReport, String> {
        Ok(self.staleness_report())
    }
}

impl Front {
    /// Executes a query of one of the two views, and returns the members that it lacks.
    pub(super) async fn staleness_rows(
        &self,
        query: NodeQuery,
    ) -> Result<(LocalRows, Coverage), ErrorReply> {
        let (snapshot, now_us) = (self.snapshot()?, self.parts.clock.wall_us());
        let (reports, missing) = if query.table() == NodeTable::ClusterStaleness {
            let gathered = self.parts.reports.gather::<StalenessReport>(&()).await;
            let reports = gathered.reports.into_iter().map(|(it, report)| (it.host, report));
            (reports.collect(), gathered.missing)
        } else {
            (vec![(self.parts.cluster.me(), self.staleness_report())], Vec::new())
        };
        let members = snapshot.value.members.iter();
        let stats: Vec<_> = members.flat_map(|it| add_up(it, &reports, now_us)).collect();
        let rows = query.answer(records::staleness(&stats))?;
        Ok((rows, Coverage { missing, ..Coverage::default() }))
    }

    fn staleness_report(&self) -> StalenessReport {
        let hints = self.parts.views.hints();
        let now = self.parts.clock.now().into_std();
        StalenessReport {
            delays: self.parts.coordinator.counters.delays.recent(now),
            hints: hints.iter().map(|it| (it.host, it.pending)).collect(),
            completeness: self.parts.views.completeness(),
        }
    }
}

/// Returns a row of `replica` for each write level, or a single row if it had no writes.
fn add_up(
    replica: &Member,
    reports: &[(HostId, StalenessReport)],
    now_us: i64,
) -> Vec<StalenessStats> {
    let host = replica.host;
    let mut by_level: BTreeMap<Option<Consistency>, DelayHistogram> = BTreeMap::new();
    for (_, report) in reports {
        for level in Consistency::every() {
            if let Some(delays) = report.delays.get(&(host, level)) {
                by_level.entry(Some(level)).or_default().add(delays);
            }
        }
    }
    if by_level.is_empty() {
        by_level.insert(None, DelayHistogram::default());
    }
    let hints = reports.iter().filter_map(|(_, report)| report.hints.get(&host));
    let hints_pending = hints.copied().fold(0, u64::saturating_add);
    let nodes = reports.iter().map(|(node, report)| (*node, &report.completeness)).collect();
    let complete_as_of_us = complete_as_of_us(host, &nodes, now_us);
    let row = |(level, delays): (_, DelayHistogram)| StalenessStats {
        host,
        address: replica.internode,
        level,
        writes: delays.writes(),
        quantiles: [500, 990, 999].map(|per_mille| delays.quantile(per_mille)),
        fresh: delays.fresh,
        missed: delays.missed,
        late_us: delays.late_us,
        hints_pending,
        complete_as_of_us,
    };
    by_level.into_iter().map(row).collect()
}

#[cfg(test)]
mod tests {
    use repair::completeness::Completeness;

    use super::*;

    #[test]
    fn the_encoding_of_a_report_is_stable() {
        let host = HostId(uuid::Uuid::from_bytes([9; 16]));
        let delays = DelayHistogram { fresh: 2, late_us: [(64, 3)].into(), missed: 5 };
        let report = StalenessReport {
            delays: [((host, Consistency::Quorum), delays)].into(),
            hints: [(host, 6)].into(),
            completeness: [(host, Completeness { sent_us: Some(7), received_us: None })].into(),
        };
        let host = postcard::to_stdvec(&host).unwrap();
        let parts: [&[u8]; 7] =
            [&[1], &host, &[4, 2, 1, 64, 3, 5, 1], &host, &[6, 1], &host, &[1, 14, 0]];
        assert_eq!(postcard::to_stdvec(&report).unwrap(), parts.concat());
    }
}
