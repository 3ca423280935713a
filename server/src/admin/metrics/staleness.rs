//! The metrics about staleness, with one series per replica.
//!
//! Unlike the views they have no label for the write level. The number of series in a cluster
//! already grows with the square of its size.

use std::fmt;

use prometheus_client::encoding::{EncodeMetric, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;
use schema::Member;

use crate::admin::status::AdminState;
use crate::coord::DelayTotals;

type Labels = [(&'static str, String); 2];

/// Adds the metrics to `registry`.
pub(super) fn register(registry: &mut Registry, state: &AdminState) {
    let snapshot = state.cluster.snapshot();
    let members = snapshot.as_ref().map_or(&[][..], |snapshot| &snapshot.value.members);
    let delays = members.iter().map(|it| (labels(it), state.coordination.delays.totals(it.host)));
    let help = "Time from a write's answer to a replica's acknowledgement; infinite if missed";
    registry.register("replication_delay_seconds", help, Delays(delays.collect()));

    let mut unverified = state.anti_entropy.unverified_seconds();
    // A node lacks none of its own writes. With this series, the metric exists on every node.
    unverified.insert(state.cluster.me(), 0.0);
    let ages = members.iter().filter_map(|it| Some((labels(it), *unverified.get(&it.host)?)));
    let help = "Seconds since the start of the last complete anti-entropy round with a replica";
    registry.register("replica_unverified_seconds", help, Ages(ages.collect()));
}

/// The host id tells a node from its replacement at the same address.
fn labels(member: &Member) -> Labels {
    [("replica", member.internode.ip().to_string()), ("host_id", member.host.0.to_string())]
}

#[derive(Debug)]
struct Delays(Vec<(Labels, DelayTotals)>);

impl EncodeMetric for Delays {
    fn encode(&self, mut encoder: MetricEncoder) -> fmt::Result {
        for (labels, DelayTotals { fresh, late, missed }) in &self.0 {
            let mut buckets = late.octaves();
            buckets.insert(0, (0.0, *fresh));
            if let Some((_, infinite)) = buckets.last_mut() {
                *infinite += missed;
            }
            let count = fresh + late.count() + missed;
            let mut encoder = encoder.encode_family(labels)?;
            encoder.encode_histogram::<NoLabelSet>(late.sum_s(), count, &buckets, None)?;
        }
        Ok(())
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Histogram
    }
}

#[derive(Debug)]
struct Ages(Vec<(Labels, f64)>);

impl EncodeMetric for Ages {
    fn encode(&self, mut encoder: MetricEncoder) -> fmt::Result {
        for (labels, seconds) in &self.0 {
            encoder.encode_family(labels)?.encode_gauge(seconds)?;
        }
        Ok(())
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Gauge
    }
}
