//! `/api/console/overview`: the cluster's status, each node's load, and the points of the charts.
//!
//! A page first requests the whole hour. It then passes the time of its last point as `since_ms`,
//! and the members send only their last few samples.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::{Query, State};
use axum::response::{IntoResponse, Response};
use ring::HostId;
use serde::{Deserialize, Serialize};

use super::activity::{Activity, NodeState};
use super::cache::Cached;
use super::sampler::{INTERVAL_MS, SAMPLES_MAX};
use super::timeline::{Point, common_end, interval_start, points};
use crate::admin::status::{AdminState, Status};
use crate::front::MissingNode;

/// An interval is shown this long after its end, when all nodes have taken their samples.
const SETTLE_MS: i64 = 500;
/// The number of intervals that an open page needs to stay current.
const RECENT_SAMPLES: u32 = 6;

/// The cached overviews of the cluster.
pub(super) struct Overviews {
    state: AdminState,
    recent: Cached<Overview>,
    hour: Cached<Overview>,
}

/// The parameters of the route.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Parameters {
    /// Only later points are returned.
    since_ms: Option<i64>,
    /// The points are those of this node, and not of the cluster.
    node: Option<HostId>,
}

struct Overview {
    /// The end of the latest interval.
    end_ms: i64,
    /// The end of the latest interval that this node has sampled. `end_ms` may be one earlier.
    settled_ms: i64,
    status: Status,
    nodes: Vec<NodeOverview>,
    missing: Vec<MissingNode>,
    points: Vec<Point>,
}

#[derive(Serialize)]
struct NodeOverview {
    host_id: HostId,
    #[serde(flatten)]
    state: NodeState,
    latest: Option<Point>,
    #[serde(skip)]
    points: Vec<Point>,
}

#[derive(Serialize)]
struct Body<'a> {
    interval_ms: u32,
    end_ms: i64,
    /// The time until there is a newer overview.
    refresh_in_ms: u64,
    status: &'a Status,
    nodes: &'a [NodeOverview],
    missing: &'a [MissingNode],
    points: &'a [Point],
}

pub(super) async fn serve(
    State(overviews): State<Arc<Overviews>>,
    Query(parameters): Query<Parameters>,
) -> Response {
    let since_ms = parameters.since_ms.unwrap_or(i64::MIN);
    let overview = overviews.since(since_ms).await;
    let points = parameters.node.map_or(&overview.points[..], |host| {
        let node = overview.nodes.iter().find(|node| node.host_id == host);
        node.map_or(&[], |node| &node.points)
    });
    let body = Body {
        interval_ms: INTERVAL_MS,
        end_ms: overview.end_ms,
        refresh_in_ms: overviews.lifetime_ms(overview.settled_ms),
        status: &overview.status,
        nodes: &overview.nodes,
        missing: &overview.missing,
        points: &points[points.partition_point(|point| point.time_ms <= since_ms)..],
    };
    Json(body).into_response()
}

impl Overviews {
    pub(super) fn new(state: AdminState) -> Self {
        Self { state, recent: Cached::default(), hour: Cached::default() }
    }

    /// Returns an overview that has all points after `since_ms`.
    async fn since(&self, since_ms: i64) -> Arc<Overview> {
        let is_recent = since_ms >= self.now_ms() - i64::from(RECENT_SAMPLES * INTERVAL_MS);
        let (cache, samples) =
            if is_recent { (&self.recent, RECENT_SAMPLES) } else { (&self.hour, SAMPLES_MAX) };
        cache.get(self.state.clock.as_ref(), self.gather(samples)).await
    }

    async fn gather(&self, samples: u32) -> (Overview, Duration) {
        // A node that has just started waits here. The wait must not shift the ages of the samples.
        self.state.cluster.snapshot_with_liveness(self.state.clock.as_ref()).await;
        let now_ms = self.now_ms();
        let settled_ms = interval_start(now_ms - SETTLE_MS);
        // The margin keeps the oldest wanted interval complete if a member responds late.
        let gathered = self.state.reports.gather::<Activity>(&((samples + 2) * INTERVAL_MS)).await;
        let missing = gathered.missing.iter().map(MissingNode::from).collect();
        let each = || gathered.reports.iter().map(|(_, it)| &it.samples[..]);
        let end_ms = common_end(each(), now_ms, settled_ms);
        let all = points(each(), now_ms, end_ms);
        let nodes = gathered.reports.into_iter().map(|(member, activity)| {
            let points = points([&activity.samples[..]], now_ms, end_ms);
            let latest = points.last().cloned();
            NodeOverview { host_id: member.host, state: activity.node, latest, points }
        });
        let (status, nodes) = (self.state.status(), nodes.collect());
        let overview = Overview { end_ms, settled_ms, status, nodes, missing, points: all };
        (overview, Duration::from_millis(self.lifetime_ms(settled_ms)))
    }

    /// Returns the time until the interval after `end_ms` can be shown.
    fn lifetime_ms(&self, end_ms: i64) -> u64 {
        let interval_ms = i64::from(INTERVAL_MS);
        (end_ms + interval_ms + SETTLE_MS - self.now_ms()).clamp(0, interval_ms).unsigned_abs()
    }

    fn now_ms(&self) -> i64 {
        self.state.clock.wall_us() / 1_000
    }
}
