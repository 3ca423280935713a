//! Metrics in the text format of `OpenMetrics`, from the counters that the parts keep anyway.
//!
//! Each node object has its own registry, made for one answer: nothing here is global, so several
//! nodes in one process do not mix.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use prometheus_client::encoding::text::encode;
use prometheus_client::encoding::{EncodeMetric, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;

use super::status::AdminState;
use crate::clock::cpu_time;
use crate::durations::Counted;
use crate::front::{Operation, Series};
use crate::store::commit::CommitCounters;

/// All metrics of a node.
pub(super) async fn render(state: &AdminState) -> String {
    let mut registry = Registry::with_prefix("starling");
    store(&mut registry, state);
    cluster(&mut registry, state);
    coordination(&mut registry, state);
    hints(&mut registry, state).await;
    repair(&mut registry, state);
    clients(&mut registry, state);
    let mut text = String::new();
    encode(&mut text, &registry).expect("writing to a string does not fail");
    text
}

fn store(registry: &mut Registry, state: &AdminState) {
    let commits = state.commits.counters();
    counter(registry, "commit_groups", "Groups of writes committed", &commits.groups);
    counter(registry, "commit_mutations", "Row changes committed", &commits.mutations);
    let help = "Row changes that are committed together";
    registry.register("commit_group_size", help, GroupSizes::of(commits));
    let waiting = state.commits.queued() as u64;
    gauge(registry, "commit_waiting", "Row changes that wait for the commit loop", waiting);
    counter(registry, "commit_log_syncs", "Fsyncs of the log by commits", &commits.log_syncs);
    counter(registry, "commit_bytes", "Bytes of keys and values committed", &commits.bytes);
    counter(registry, "commit_overloads", "Changes refused: too many waiting", &commits.overloads);
    let full = &commits.refusals_for_space;
    counter(registry, "commit_refusals_for_space", "Changes refused: disk nearly full", full);
    counter(registry, "lease_renewals", "Leases of write epochs renewed", &commits.lease_renewals);
    let engine = state.engine.stats();
    total(registry, "store_reads", "Rows read by their key", engine.reads);
    total(registry, "store_rows_read", "Rows read by scans", engine.rows_read);
    total(registry, "store_operands_merged", "Merge operands applied", engine.operands_merged);
    if let Some(times) = state.engine.sync_times() {
        let help = "Time to write and sync a group";
        durations(registry, "commit_sync_seconds", help, times.counted());
    }
    let unreadable = engine.unreadable_operands;
    total(registry, "store_unreadable_operands", "Unreadable merge operands", unreadable);
    let pending = "Bytes of table files that are to be compacted, approximately";
    gauge(registry, "store_compaction_pending_bytes", pending, engine.compaction_bytes);
    if let Ok(space) = state.engine.space() {
        gauge(registry, "store_bytes", "Bytes that the store holds", space.used_bytes);
        gauge(registry, "disk_free_bytes", "Bytes free on the disk of the store", space.free_bytes);
    }
    total(registry, "store_salvages", "Times the store was found damaged", engine.salvages);
    let replica = state.replica.counters();
    let dots = &replica.duplicate_dots;
    counter(registry, "duplicate_dots", "Dots received twice with different contents", dots);
    counter(registry, "damaged_rows", "Unreadable rows found by reads", &replica.damaged_rows);
    let mended = &replica.repaired_rows;
    counter(registry, "mended_rows", "Unreadable rows that were repaired", mended);
    counter(registry, "long_vectors", "Rows written with over 64 actors", &replica.long_vectors);
}

fn cluster(registry: &mut Registry, state: &AdminState) {
    gauge(registry, "metadata_epoch", "Epoch of the cluster metadata", state.cluster.epoch());
    let alive = state.cluster.alive().len() as u64;
    gauge(registry, "nodes_alive", "Live nodes, this one included", alive);
    let peers = &state.peers;
    let not_sent = "Row requests that could not be sent to a peer";
    counter(registry, "peer_requests_not_sent", not_sent, &peers.not_sent);
    let lost = "Row requests whose connection broke before the answer";
    counter(registry, "peer_requests_lost", lost, &peers.lost);
    let corrupt = "Connections between nodes closed because of corrupted data";
    counter(registry, "peer_connections_corrupt", corrupt, &peers.corrupt);
    let silent = "Connections between nodes closed because they timed out";
    counter(registry, "peer_connections_silent", silent, &peers.silent);
    let latencies = &state.latencies;
    let spares = "Reads that asked one more replica because others were slow";
    counter(registry, "speculative_reads", spares, &latencies.spares);
    let won = "Reads in which the additional replica answered first";
    counter(registry, "speculative_reads_won", won, &latencies.spares_won);
    let taken = "Times a node was marked down";
    total(registry, "nodes_taken_for_dead", taken, state.cluster.deaths());
    let skews = state.skews.all().into_values().map(i64::unsigned_abs);
    let skew = Duration::from_micros(skews.max().unwrap_or(0)).as_secs_f64();
    let help = "Largest difference to the clock of another node, in seconds";
    registry.register("clock_skew_seconds", help, ConstGauge::new(skew));
    let help = "CPU time used by the node, in seconds";
    registry.register("process_cpu_seconds", help, ConstCounter::new(cpu_time().as_secs_f64()));
    let ready = u64::from(state.unready_because().is_none());
    gauge(registry, "ready", "1 if the node serves clients, else 0", ready);
}

fn coordination(registry: &mut Registry, state: &AdminState) {
    let done = &state.coordination;
    let sloppy = "acknowledged with the help of stand-ins";
    counter(registry, "sloppy_writes", &format!("Writes {sloppy}"), &done.sloppy_writes);
    counter(registry, "sloppy_reads", &format!("Reads {sloppy}"), &done.sloppy_reads);
    let awaited = "Stale replicas repaired before a read was answered";
    counter(registry, "read_repairs_awaited", awaited, &done.repairs_awaited);
    let behind = "Stale replicas repaired after a read was answered";
    counter(registry, "read_repairs_behind", behind, &done.repairs_behind);
    let forgone = "Writes for which no hint could be stored";
    counter(registry, "hints_forgone", forgone, &done.hints_forgone);
    let past = "Hints not stored: the replica has been down for too long";
    counter(registry, "hints_past_window", past, &done.hints_past_window);
    let purged = &state.replica.counters().purged_rows;
    counter(registry, "purged_rows", "Tombstones purged", purged);
    counter(registry, "purge_rounds", "Rounds of tombstone purging", &state.purged.rounds);
    let waiting = state.purged.waiting.load(Ordering::Relaxed);
    gauge(registry, "purge_waiting", "Tombstones that await confirmation", waiting);
    let blocked = state.purged.blocked.load(Ordering::Relaxed);
    gauge(registry, "purge_blocked", "Partitions whose purge waits for a node", blocked);
    let given = &state.replica.counters().cleaned_up_rows;
    counter(registry, "moved_rows_given", "Rows removed here because other nodes hold them", given);
    let copied = "Bytes copied of partitions that moved to this node";
    counter(registry, "moved_bytes", copied, &state.moves.bytes);
    let waiting = state.moves.waiting.load(Ordering::Relaxed);
    gauge(registry, "moves_waiting", "Partitions that this node has still to copy", waiting);
    let snapshot = state.cluster.snapshot();
    let places = snapshot.iter().flat_map(|snapshot| &snapshot.value.places);
    let joint = places.filter(|place| place.joint.is_some()).count() as u64;
    gauge(registry, "moves_joint", "Partitions whose old and new replicas both count", joint);
    let batches = state.replica.batch_log().waiting().all as u64;
    gauge(registry, "logged_batches_waiting", "Logged batches kept here and not done", batches);
    let replayed = "Logged batches carried out here without their coordinator";
    counter(registry, "logged_batches_replayed", replayed, &done.batches_replayed);
    let held = "Bytes of rows held for other nodes";
    gauge(registry, "standin_bytes", held, state.replica.stand_in_quota().bytes());
}

async fn hints(registry: &mut Registry, state: &AdminState) {
    let (delivered, bytes) = state.handoff.delivered();
    total(registry, "hints_delivered", "Hints delivered", delivered);
    total(registry, "hints_delivered_bytes", "Bytes of rows delivered from hints", bytes);
    // Without them the other metrics are worth as much.
    let Ok(hints) = state.front.views().hints().await else { return };
    let pending = hints.iter().map(|it| it.pending).sum();
    gauge(registry, "hints_pending", "Rows that other nodes have missed", pending);
    let left = hints.iter().filter_map(|it| it.seconds_left).reduce(f64::max).unwrap_or(0.0);
    let help = "Seconds until the slowest delivery of hints is done";
    registry.register("hints_seconds_left", help, ConstGauge::new(left));
}

fn repair(registry: &mut Registry, state: &AdminState) {
    let all = &state.anti_entropy;
    let counters = all.counters();
    counter(registry, "repair_rounds", "Rounds of repair", &counters.rounds);
    let begun = &counters.exchanges;
    counter(registry, "repair_exchanges", "Repairs with another replica started", begun);
    counter(registry, "repair_failures", "Repairs that did not complete", &counters.failures);
    let differences = &counters.differences;
    counter(registry, "repair_differences", "Rows that differed between replicas", differences);
    let came = &counters.rows_received;
    counter(registry, "repair_rows_received", "Rows received by repair", came);
    counter(registry, "repair_rows_sent", "Rows sent by repair", &counters.rows_sent);
    let bytes = &counters.bytes_received;
    counter(registry, "repair_bytes_received", "Bytes received by repair", bytes);
    counter(registry, "repair_bytes_sent", "Bytes sent by repair", &counters.bytes_sent);
    let exchanges = all.exchanges();
    let oldest = exchanges.iter().filter_map(|it| it.oldest_s).max().unwrap_or(0);
    let help = "Seconds since the least recent complete repair of any partition with any replica";
    gauge(registry, "repair_last_complete_age_seconds", help, oldest);
    let never = exchanges.iter().filter(|it| it.oldest_s.is_none()).count() as u64;
    let help = "Tables and peers not yet repaired completely since the start";
    gauge(registry, "repair_never_complete", help, never);
    gauge(
        registry,
        "repair_hurried",
        "Partitions that the next repair compares first",
        all.urgent().waiting() as u64,
    );
    gauge(registry, "unreadable_rows", "Stored rows known to be unreadable", all.unreadable());
    gauge(registry, "fenced", "1 while lost rows are recovered", u64::from(all.fence().is_up()));
}

fn clients(registry: &mut Registry, state: &AdminState) {
    let counters = state.front.counters();
    let requests = &counters.requests_for_rows;
    for (operation, name, help) in [
        (Operation::ReadRow, "client_row_read_seconds", "Duration of reads of one row"),
        (Operation::ReadPage, "client_page_read_seconds", "Duration of reads of pages"),
        (Operation::Write, "client_write_seconds", "Duration of writes"),
    ] {
        durations(registry, name, help, requests.of(operation));
    }
    let connected = "Clients that are connected";
    gauge(registry, "clients_connected", connected, state.front.connected());
    let help = "Duration of requests for rows, by operation, consistency level and outcome";
    registry.register("requests_seconds", help, RequestTimes(requests.series().collect()));
    total(
        registry,
        "slow_queries",
        "Requests that took longer than traces.slow",
        state.front.slow_count(),
    );
    for (name, help, value) in counters.all() {
        registry.register(name, help, ConstCounter::new(value));
    }
}

/// A histogram at one moment.
#[derive(Debug)]
struct ConstHistogram(Counted);

impl EncodeMetric for ConstHistogram {
    fn encode(&self, mut encoder: MetricEncoder) -> Result<(), std::fmt::Error> {
        let (sum_s, count, octaves) = (self.0.sum_s(), self.0.count(), self.0.octaves());
        encoder.encode_histogram::<NoLabelSet>(sum_s, count, &octaves, None)
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Histogram
    }
}

/// How many changes each group had that was committed.
#[derive(Debug)]
struct GroupSizes {
    /// The largest size of each bucket, and how many groups lie in it.
    buckets: Vec<(f64, u64)>,
    changes: f64,
}

impl GroupSizes {
    #[expect(clippy::cast_precision_loss, reason = "a sum in a histogram is a float")]
    fn of(counters: &CommitCounters) -> Self {
        let sizes = counters.group_sizes.iter().map(|size| size.load(Ordering::Relaxed));
        // Those of 2ⁱ up to 2ⁱ⁺¹ - 1 changes; the last has no end.
        let ends = (1..counters.group_sizes.len()).map(|bits| f64::from((1_u32 << bits) - 1));
        Self {
            buckets: ends.chain([f64::INFINITY]).zip(sizes).collect(),
            changes: counters.mutations.load(Ordering::Relaxed) as f64,
        }
    }
}

impl EncodeMetric for GroupSizes {
    fn encode(&self, mut encoder: MetricEncoder) -> Result<(), std::fmt::Error> {
        let count = self.buckets.iter().map(|(_, count)| count).sum();
        encoder.encode_histogram::<NoLabelSet>(self.changes, count, &self.buckets, None)
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Histogram
    }
}

/// A histogram for each kind of request that there was.
#[derive(Debug)]
struct RequestTimes(Vec<(Series, Counted)>);

impl EncodeMetric for RequestTimes {
    fn encode(&self, mut encoder: MetricEncoder) -> Result<(), std::fmt::Error> {
        for (series, counted) in &self.0 {
            let labels = [
                ("operation", series.operation.name().to_owned()),
                ("level", series.level.to_string()),
                ("outcome", series.ending.name().to_owned()),
            ];
            let (sum_s, count, octaves) = (counted.sum_s(), counted.count(), counted.octaves());
            let mut encoder = encoder.encode_family(&labels)?;
            encoder.encode_histogram::<NoLabelSet>(sum_s, count, &octaves, None)?;
        }
        Ok(())
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Histogram
    }
}

fn durations(registry: &mut Registry, name: &str, help: &str, counted: Counted) {
    registry.register(name, help, ConstHistogram(counted));
}

fn counter(registry: &mut Registry, name: &str, help: &str, value: &AtomicU64) {
    total(registry, name, help, value.load(Ordering::Relaxed));
}

fn total(registry: &mut Registry, name: &str, help: &str, value: u64) {
    registry.register(name, help, ConstCounter::new(value));
}

fn gauge(registry: &mut Registry, name: &str, help: &str, value: u64) {
    registry.register(name, help, ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX)));
}
