//! `/api/console/overview`: the cluster's status, each node's load, and the points of the charts.
//!
//! A page first requests the whole hour. It then passes the time of its last point as `since_ms`,
//! and the members send only their last few samples.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use api::{MissingNode, Status};
use axum::Json;
use axum::extract::{Query, State};
use axum::response::{IntoResponse, Response};
use futures::future::{join, join_all};
use ring::HostId;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::activity::{Activity, NodeState};
use super::backups::BackupOverview;
use super::cache::Cached;
use super::keeper::{KeptQuery, KeptSamples, age_ms};
use super::sampler::{INTERVAL_MS, SAMPLES_MAX, Sample};
use super::timeline::{Point, common_end, interval_start, points, sample_time};
use crate::admin::status::AdminState;
use crate::reports::Gathered;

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
    /// The points of each node, including nodes that have not reported.
    node_points: BTreeMap<HostId, Vec<Point>>,
    backups: BackupOverview,
}

/// The samples of each node, with their ages in milliseconds.
type Samples = BTreeMap<HostId, Vec<(u32, Sample)>>;

#[derive(Serialize)]
struct NodeOverview {
    host_id: HostId,
    #[serde(flatten)]
    state: NodeState,
    latest: Option<Point>,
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
    backups: &'a BackupOverview,
}

pub(super) async fn serve(
    State(overviews): State<Arc<Overviews>>,
    Query(parameters): Query<Parameters>,
) -> Response {
    let since_ms = parameters.since_ms.unwrap_or(i64::MIN);
    let overview = overviews.since(since_ms).await;
    let points = parameters.node.map_or(&overview.points[..], |host| {
        overview.node_points.get(&host).map_or(&[], Vec::as_slice)
    });
    let body = Body {
        interval_ms: INTERVAL_MS,
        end_ms: overview.end_ms,
        refresh_in_ms: overviews.lifetime_ms(overview.settled_ms),
        status: &overview.status,
        nodes: &overview.nodes,
        missing: &overview.missing,
        points: &points[points.partition_point(|point| point.time_ms <= since_ms)..],
        backups: &overview.backups,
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
        let (now, now_ms) = (self.state.clock.now(), self.now_ms());
        let settled_ms = interval_start(now_ms - SETTLE_MS);
        // The margin keeps the oldest wanted interval complete if a member responds late.
        let age_max_ms = (samples + 2) * INTERVAL_MS;
        let reports = &self.state.reports;
        let (gathered, backups) =
            join(reports.gather::<Activity>(&age_max_ms), BackupOverview::gather(reports)).await;
        let missing = gathered.missing.iter().map(MissingNode::from).collect();
        let own = gathered.reports.iter().map(|(_, it)| &it.samples[..]);
        let end_ms = common_end(own, now_ms, settled_ms);
        let mut each = Samples::new();
        if samples == SAMPLES_MAX || !gathered.missing.is_empty() {
            each = self.kept_samples(&gathered, age_max_ms, now, now_ms).await;
        }
        let mut states = Vec::new();
        for (member, activity) in gathered.reports {
            each.entry(member.host).or_default().extend(activity.samples);
            states.push((member.host, activity.node));
        }
        let all = points(each.values().map(Vec::as_slice), now_ms, end_ms);
        let node_points = each.iter().map(|(host, it)| (*host, points([&it[..]], now_ms, end_ms)));
        let node_points: BTreeMap<_, _> = node_points.collect();
        let nodes = states.into_iter().map(|(host_id, state)| {
            let latest = node_points.get(&host_id).and_then(|points| points.last().cloned());
            NodeOverview { host_id, state, latest }
        });
        let nodes = nodes.collect();
        let status = self.state.status_with_obstacles().await;
        let overview = Overview {
            end_ms,
            settled_ms,
            status,
            nodes,
            missing,
            points: all,
            node_points,
            backups,
        };
        (overview, Duration::from_millis(self.lifetime_ms(settled_ms)))
    }

    /// Returns the samples that only other nodes still have, with their ages at `now`.
    async fn kept_samples(
        &self,
        gathered: &Gathered<Activity>,
        age_max_ms: u32,
        now: Instant,
        now_ms: i64,
    ) -> Samples {
        let late_ms = age_ms(self.state.clock.now(), now);
        let covered = gathered.reports.iter().filter_map(|(member, activity)| {
            let oldest_ms = activity.samples.iter().map(|(age_ms, _)| *age_ms).max()?;
            Some((member.host, oldest_ms.saturating_add(late_ms).saturating_add(INTERVAL_MS / 2)))
        });
        let age_max_ms = age_max_ms.saturating_add(late_ms);
        let query = KeptQuery { age_max_ms, covered_ms: covered.collect() };
        let members = gathered.reports.iter().map(|(member, _)| member);
        let requests: Vec<_> =
            members.map(|it| self.state.reports.request::<KeptSamples>(it, &query)).collect();
        // Several nodes keep the same sample, which must count once.
        let mut distinct = BTreeMap::new();
        for (host, samples) in join_all(requests).await.into_iter().flatten().flat_map(|it| it.0) {
            for (age_ms, sample) in samples {
                let age_ms = age_ms.saturating_sub(late_ms);
                distinct.insert((host, sample_time(now_ms, age_ms)), (age_ms, sample));
            }
        }
        let mut kept = Samples::new();
        for ((host, _), sample) in distinct {
            kept.entry(host).or_default().push(sample);
        }
        kept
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
