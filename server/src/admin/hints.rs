//! `/api/hints`: the pending hints for each node, and the progress of hinted handoff.

use std::collections::BTreeMap;

use api::{ClusterHints, HintTarget, Hints, HintsResponse, MissingNode};
use async_trait::async_trait;
use axum::Json;
use axum::extract::{Query, State};
use axum::response::{IntoResponse, Response};
use plan::HintStats;
use ring::HostId;
use serde::{Deserialize, Serialize};

use super::status::AdminState;
use super::views::Views;
use crate::front::NodeViews as _;
use crate::reports::{Report, Reporter};

/// A member's part of [`ClusterHints`].
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct HintsReport {
    targets: BTreeMap<HostId, Backlog>,
    held_bytes: u64,
    delivered: u64,
    delivered_bytes: u64,
}

/// The hints for one target, on one node or on several.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct Backlog {
    pending: u64,
    delivered: u64,
    is_stuck: bool,
    seconds_left: Option<f64>,
}

/// The query of `GET /api/hints`.
#[derive(Debug, Deserialize)]
pub(super) struct HintsQuery {
    /// Whether to add the field `cluster`, which needs a request to every member.
    #[serde(default)]
    cluster: bool,
}

/// Serves `GET /api/hints`.
pub(super) async fn serve(
    State(state): State<AdminState>,
    Query(query): Query<HintsQuery>,
) -> Response {
    let local = state.hints();
    if query.cluster {
        Json(HintsResponse { local, cluster: state.cluster_hints().await }).into_response()
    } else {
        Json(local).into_response()
    }
}

impl Report for HintsReport {
    const NAME: &'static str = "hints/1";
    type Query = ();
}

#[async_trait]
impl Reporter<HintsReport> for Views {
    async fn report(&self, (): ()) -> Result<HintsReport, String> {
        let targets = self.hints().into_iter().map(|stats| {
            let HintStats { host, pending, delivered, is_stuck, seconds_left, .. } = stats;
            (host, Backlog { pending, delivered, is_stuck, seconds_left })
        });
        let (delivered, delivered_bytes) = self.handoff.delivered();
        let held_bytes = self.replica.stand_in_quota().bytes();
        Ok(HintsReport { targets: targets.collect(), held_bytes, delivered, delivered_bytes })
    }
}

impl Backlog {
    /// Adds the hints of another node. Nodes deliver concurrently, so the slowest sets the time.
    fn add(&mut self, other: Self) {
        self.pending += other.pending;
        self.delivered += other.delivered;
        self.is_stuck |= other.is_stuck;
        self.seconds_left = self.seconds_left.zip(other.seconds_left).map(|(a, b)| a.max(b));
    }
}

impl AdminState {
    /// Returns the hints stored on all nodes, or `None` before this node knows the members.
    pub async fn cluster_hints(&self) -> Option<ClusterHints> {
        let snapshot = self.cluster.snapshot()?;
        let gathered = self.reports.gather::<HintsReport>(&()).await;
        let (mut total, mut targets) = (Hints::default(), BTreeMap::<HostId, Backlog>::new());
        for (_, report) in &gathered.reports {
            total.held_bytes += report.held_bytes;
            total.delivered += report.delivered;
            total.delivered_bytes += report.delivered_bytes;
            for (host, backlog) in &report.targets {
                targets.entry(*host).and_modify(|sum| sum.add(*backlog)).or_insert(*backlog);
            }
        }
        let alive = self.cluster.alive();
        for (host, Backlog { pending, delivered, is_stuck, seconds_left }) in targets {
            let (address, is_up) =
                (snapshot.member(host).map(|it| it.internode), alive.contains(&host));
            let stats =
                HintStats { host, address, is_up, pending, delivered, is_stuck, seconds_left };
            total.targets.push(target(&stats));
        }
        let missing = gathered.missing.iter().map(MissingNode::from).collect();
        Some(ClusterHints { total, missing, warnings: Vec::from_iter(gathered.warning()) })
    }

    /// Returns the hints stored on this node.
    pub fn hints(&self) -> Hints {
        let (delivered, delivered_bytes) = self.handoff.delivered();
        Hints {
            targets: self.front.views().hints().iter().map(target).collect(),
            held_bytes: self.replica.stand_in_quota().bytes(),
            delivered,
            delivered_bytes,
        }
    }
}

fn target(shown: &HintStats) -> HintTarget {
    HintTarget {
        host_id: shown.host.to_string(),
        address: shown.address.map(|address| address.to_string()).unwrap_or_default(),
        state: if shown.is_up { "up" } else { "down" }.to_owned(),
        pending: shown.pending,
        delivered: shown.delivered,
        stuck: shown.is_stuck,
        seconds_left: shown.seconds_left,
    }
}
