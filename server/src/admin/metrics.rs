//! Renders the components' counters in the `OpenMetrics` text format.
//!
//! Each request builds a new registry. There is no global state, so several nodes in one process
//! have separate metrics.

mod certificates;
mod change_logs;
mod conditional;
mod memory;
mod staleness;

use std::sync::atomic::Ordering;
use std::time::Duration;

use prometheus_client::encoding::text::encode;
use prometheus_client::encoding::{EncodeMetric, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;

use super::status::AdminState;
use crate::auth::Event;
use crate::clock::cpu_time;
use crate::counter::Counter;
use crate::durations::DurationsSnapshot;
use crate::front::{Operation, RequestOutcome, Series};
use crate::store::commit::CommitCounters;

/// Renders all metrics of the node.
pub(super) async fn render(state: &AdminState) -> String {
    let mut registry = Registry::with_prefix("starling");
    store(&mut registry, state);
    cluster(&mut registry, state);
    conditional::register(&mut registry, state.front.serial_counters());
    coordination(&mut registry, state);
    hints(&mut registry, state);
    repair(&mut registry, state);
    staleness::register(&mut registry, state);
    change_logs::register(&mut registry, state).await;
    clients(&mut registry, state);
    memory::register(&mut registry, &state.front.memory_use());
    audit(&mut registry, state);
    let age = state.backups.last_age().map_or(f64::NAN, |age| age.as_secs_f64().floor());
    let help = "Age of the last complete backup of all nodes; NaN if this node knows of none";
    registry.register("backup_age_seconds", help, ConstGauge::new(age));
    let age = state.backups.attempt_age().map_or(f64::NAN, |age| age.as_secs_f64().floor());
    let help = "Age of the first attempt through this node since the last complete backup, or NaN";
    registry.register("backup_attempt_age_seconds", help, ConstGauge::new(age));
    certificates::register(&mut registry, state.security.as_deref());
    let mut text = String::new();
    encode(&mut text, &registry).expect("writing to a string does not fail");
    text
}

fn store(registry: &mut Registry, state: &AdminState) {
    let commits = state.commits.counters();
    counter(registry, "commit_groups", "Groups of writes committed", &commits.groups);
    counter(registry, "commit_mutations", "Row changes committed", &commits.mutations);
    let help = "Row changes per group commit";
    registry.register("commit_group_size", help, GroupSizes::of(commits));
    let waiting = state.commits.queued() as u64;
    gauge(registry, "commit_waiting", "Row changes queued for the commit loop", waiting);
    counter(registry, "commit_log_syncs", "WAL fsyncs by the commit loop", &commits.log_syncs);
    counter(registry, "commit_bytes", "Bytes of keys and values committed", &commits.bytes);
    counter(registry, "commit_overloads", "Changes refused: commit queue full", &commits.overloads);
    let full = &commits.refusals_for_space;
    counter(registry, "commit_refusals_for_space", "Changes refused: disk nearly full", full);
    let engine = state.replica.store_stats();
    total(registry, "store_reads", "Rows read by their key", engine.reads);
    total(registry, "store_rows_read", "Rows read by scans", engine.rows_read);
    total(registry, "store_operands_merged", "Merge operands applied", engine.operands_merged);
    if let Some(times) = state.engine.maintenance().sync_times() {
        let help = "Time to write and fsync a group commit";
        durations(registry, "commit_sync_seconds", help, times.counted());
    }
    let unreadable = engine.unreadable_operands;
    total(registry, "store_unreadable_operands", "Unreadable merge operands", unreadable);
    total(registry, "store_packed_blocks", "Blocks stored column by column", engine.packed_blocks);
    let help = "Blocks stored unpacked, because their packed form was wrong";
    total(registry, "store_pack_failures", help, engine.pack_failures);
    let pending = "Estimated bytes of SSTables pending compaction";
    gauge(registry, "store_compaction_pending_bytes", pending, engine.compaction_bytes);
    if let Ok(space) = state.engine.maintenance().space() {
        gauge(registry, "store_bytes", "Size of the store in bytes", space.used_bytes);
        gauge(registry, "disk_free_bytes", "Free bytes on the store's disk", space.free_bytes);
        gauge(registry, "disk_size_bytes", "Size of the store's disk in bytes", space.disk_bytes);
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
    let (alive, snapshot) = (state.cluster.alive(), state.cluster.snapshot());
    gauge(registry, "nodes_alive", "Live nodes, this one included", alive.len() as u64);
    let members = snapshot.iter().flat_map(|snapshot| &snapshot.value.members);
    let down = members.filter(|member| !alive.contains(&member.host)).count() as u64;
    gauge(registry, "members_down", "Members that this node considers down", down);
    let peers = state.peers.pool.counters();
    let not_sent = "Row requests that could not be sent to a peer";
    counter(registry, "peer_requests_not_sent", not_sent, &peers.not_sent);
    let lost = "Row requests whose connection broke before the response";
    counter(registry, "peer_requests_lost", lost, &peers.lost);
    let corrupt = "Internode connections closed because of corrupted data";
    counter(registry, "peer_connections_corrupt", corrupt, &peers.corrupt);
    let silent = "Internode connections closed because they timed out";
    counter(registry, "peer_connections_silent", silent, &peers.silent);
    let metadata = "Bytes of the votes and metadata fetches that this node requested from peers";
    counter(registry, "peer_metadata_bytes", metadata, &peers.metadata_bytes);
    let latencies = &state.latencies;
    let spares = "Speculative retries: reads sent to an additional replica";
    counter(registry, "speculative_reads", spares, &latencies.spares);
    let won = "Speculative retries in which the additional replica responded first";
    counter(registry, "speculative_reads_won", won, &latencies.spares_won);
    let taken = "Times a node was marked down";
    total(registry, "nodes_taken_for_dead", taken, state.cluster.deaths());
    let skews = state.skews.all().into_values().map(i64::unsigned_abs);
    let skew = Duration::from_micros(skews.max().unwrap_or(0)).as_secs_f64();
    let help = "Largest clock skew to any other node, in seconds";
    registry.register("clock_skew_seconds", help, ConstGauge::new(skew));
    let help = "CPU time used by the node, in seconds";
    registry.register("process_cpu_seconds", help, ConstCounter::new(cpu_time().as_secs_f64()));
    let ready = u64::from(state.unready_reason().is_none());
    gauge(registry, "ready", "1 if the node serves clients, else 0", ready);
}

fn coordination(registry: &mut Registry, state: &AdminState) {
    let done = &state.coordination;
    let sloppy = "that needed stand-ins (sloppy quorum)";
    counter(registry, "sloppy_writes", &format!("Writes {sloppy}"), &done.sloppy_writes);
    counter(registry, "sloppy_reads", &format!("Reads {sloppy}"), &done.sloppy_reads);
    let awaited = "Blocking read repairs: stale replicas repaired before the response";
    counter(registry, "read_repairs_awaited", awaited, &done.repairs_awaited);
    let behind = "Background read repairs: stale replicas repaired after the response";
    counter(registry, "read_repairs_behind", behind, &done.repairs_behind);
    let relayed = "Copies of writes that a relay delivered inside another data center";
    counter(registry, "relayed_copies", relayed, &done.relayed_copies);
    let resent = "Copies of writes sent directly because their relay failed or was late";
    counter(registry, "relay_resends", resent, &done.relay_resends);
    let forgone = "Writes for which no hint could be stored";
    counter(registry, "hints_forgone", forgone, &done.hints_forgone);
    let past = "Hints not stored: the replica has been down for longer than hints.window";
    counter(registry, "hints_past_window", past, &done.hints_past_window);
    let purged = &state.replica.counters().purged_rows;
    counter(registry, "purged_rows", "Tombstones purged", purged);
    let cells = &state.replica.counters().purged_cells;
    counter(registry, "purged_cells", "Null cells purged from live rows", cells);
    let replica = state.replica.counters();
    let hidden = "Hidden values of merge tables that a write has replaced";
    counter(registry, "hidden_values_overwritten", hidden, &replica.hidden_values_overwritten);
    let stored = "Receipts stored for increments with an idempotency key";
    counter(registry, "receipts_stored", stored, &replica.receipts_stored);
    let deleted = "Receipts deleted after counters.receipt_age";
    counter(registry, "receipts_deleted", deleted, &replica.receipts_deleted);
    let repeated = "Increments that were not counted again because they had a receipt";
    counter(registry, "increments_repeated", repeated, &replica.increments_repeated);
    let pooled = "Reads and prefetches that missed the caches and ran in the disk pool";
    counter(registry, "pooled_reads", pooled, &replica.pooled_reads);
    let hits = "Pages that the local replica served from the partition cache";
    counter(registry, "partition_cache_hits", hits, &replica.partition_cache_hits);
    let searches = "Searches of a secondary index on this node";
    counter(registry, "index_searches", searches, &replica.index_searches);
    let declined = "Index searches after which the coordinator had to scan the rows";
    counter(registry, "index_searches_declined", declined, &replica.index_searches_declined);
    let expired = &state.replica.counters().expired_bytes;
    counter(registry, "expired_bytes", "Bytes of expired values dropped", expired);
    let stretches = "Stretches of at least 16 dead rows that were purged together";
    counter(registry, "purged_stretches", stretches, &replica.purged_stretches);
    let purged = state.reclaimer.counters();
    counter(registry, "purge_rounds", "Rounds of tombstone purging", &purged.rounds);
    let waiting = purged.waiting.load(Ordering::Relaxed);
    gauge(registry, "purge_waiting", "Tombstones that await confirmation", waiting);
    let blocked = purged.blocked.load(Ordering::Relaxed);
    gauge(registry, "purge_blocked", "Ring partitions whose purge waits for a node", blocked);
    let backlog = purged.backlog.load(Ordering::Relaxed);
    gauge(registry, "purge_backlog", "Estimated dead rows that await a visit", backlog);
    let overdue = purged.overdue_s.load(Ordering::Relaxed);
    gauge(registry, "purge_overdue_seconds", "Longest time that dead rows have been due", overdue);
    let help = "Writes that were delayed or refused because purging was behind";
    counter(registry, "purge_throttled_writes", help, &state.replica.throttle().delayed);
    let given = &state.replica.counters().cleaned_up_rows;
    counter(registry, "moved_rows_given", "Rows removed by cleanup after streaming", given);
    let copied = "Bytes streamed to this node for moving ring partitions";
    counter(registry, "moved_bytes", copied, &state.moves.bytes);
    let waiting = state.moves.waiting.load(Ordering::Relaxed);
    gauge(registry, "moves_waiting", "Ring partitions left to stream to this node", waiting);
    let snapshot = state.cluster.snapshot();
    let partition_states = snapshot.iter().flat_map(|snapshot| &snapshot.value.partition_states);
    let joint = partition_states.filter(|placed| placed.joint.is_some()).count() as u64;
    gauge(registry, "moves_joint", "Ring partitions with both an old and a new replica set", joint);
    let batches = state.replica.batch_log().waiting().all as u64;
    gauge(
        registry,
        "logged_batches_waiting",
        "Incomplete batches in this node's batch log",
        batches,
    );
    let replayed = "Logged batches replayed from this node's batch log";
    counter(registry, "logged_batches_replayed", replayed, &done.batches_replayed);
    let contested = "Rows read again because another client had just written the same cells";
    counter(registry, "contested_rows", contested, &done.contested_rows);
    let evicted = "Announcements of range deletes dropped early for lack of memory";
    total(registry, "announcements_evicted", evicted, state.replica.announcements_evicted());
    let held = "Bytes of rows stored as a stand-in for other nodes";
    gauge(registry, "standin_bytes", held, state.replica.stand_in_quota().bytes());
}

fn hints(registry: &mut Registry, state: &AdminState) {
    let (delivered, bytes) = state.handoff.delivered();
    total(registry, "hints_delivered", "Hints delivered", delivered);
    total(registry, "hints_delivered_bytes", "Bytes of rows delivered from hints", bytes);
    let hints = state.front.views().hints();
    let pending = hints.iter().map(|it| it.pending).sum();
    gauge(registry, "hints_pending", "Hints waiting to be delivered", pending);
    let left = hints.iter().filter_map(|it| it.seconds_left).reduce(f64::max).unwrap_or(0.0);
    let help = "Estimated seconds until the slowest hinted handoff completes";
    registry.register("hints_seconds_left", help, ConstGauge::new(left));
}

fn repair(registry: &mut Registry, state: &AdminState) {
    let all = &state.anti_entropy;
    let counters = all.counters();
    counter(registry, "repair_rounds", "Anti-entropy rounds", &counters.rounds);
    let begun = &counters.exchanges;
    counter(registry, "repair_exchanges", "Repair sessions started", begun);
    counter(
        registry,
        "repair_failures",
        "Repair sessions that did not complete",
        &counters.failures,
    );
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
    let help = "Age in seconds of the oldest last repair, over all ring partitions and peers";
    gauge(registry, "repair_last_complete_age_seconds", help, oldest);
    let never = exchanges.iter().filter(|it| it.oldest_s.is_none()).count() as u64;
    let help = "Pairs of table and peer without a complete repair since startup";
    gauge(registry, "repair_never_complete", help, never);
    let lag = all.lag();
    let help = "Ring partitions whose stored rows await a comparison, counted once per peer";
    gauge(registry, "repair_hurried", help, lag.partitions as u64);
    gauge(registry, "repair_uncompared_bytes", "The size of those rows on disk", lag.bytes);
    let help = "Longest time for which the rounds with a live peer have been incomplete";
    gauge(registry, "repair_behind_seconds", help, lag.behind.as_secs());
    gauge(registry, "unreadable_rows", "Stored rows known to be unreadable", all.unreadable());
    gauge(registry, "fenced", "1 while lost rows are recovered", u64::from(all.fence().is_up()));
    let help = "1 while this node reports that acknowledged writes may be lost";
    gauge(registry, "loss_reported", help, u64::from(all.check_loss_reports()));
}

fn clients(registry: &mut Registry, state: &AdminState) {
    let counters = state.front.counters();
    let requests = &counters.requests_for_rows;
    for (operation, name, help) in [
        (Operation::ReadRow, "client_row_read_seconds", "Duration of single-row reads"),
        (Operation::ReadPage, "client_page_read_seconds", "Duration of page reads"),
        (Operation::Write, "client_write_seconds", "Duration of writes"),
    ] {
        durations(registry, name, help, requests.of(operation));
    }
    let connected = "Connected clients";
    gauge(registry, "clients_connected", connected, state.front.connected());
    let help = "Duration of reads and writes, by operation, consistency level and outcome";
    registry.register("requests_seconds", help, RequestTimes(requests.series().collect()));
    let help = "Reads and writes, by operation and outcome";
    registry.register("requests", help, RequestCounts(requests.counts().collect()));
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

fn audit(registry: &mut Registry, state: &AdminState) {
    for (event, name, help) in [
        (Event::Login, "logins", "Successful logins"),
        (Event::LoginFailed, "logins_failed", "Failed logins"),
        (
            Event::ConnectionRefused,
            "tls_refusals",
            "Connections refused: TLS failed or was missing",
        ),
        (Event::ConnectionDropped, "pending_connections_dropped", "Closed before their login"),
        (Event::Refused, "permission_refusals", "Requests refused for lack of a permission"),
    ] {
        total(registry, name, help, state.audit.count(event));
    }
}

/// A snapshot of a histogram of durations.
#[derive(Debug)]
struct ConstHistogram(DurationsSnapshot);

impl EncodeMetric for ConstHistogram {
    fn encode(&self, mut encoder: MetricEncoder) -> Result<(), std::fmt::Error> {
        let (sum_s, count, octaves) = (self.0.sum_s(), self.0.count(), self.0.octaves());
        encoder.encode_histogram::<NoLabelSet>(sum_s, count, &octaves, None)
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Histogram
    }
}

/// A histogram of the number of changes per group commit.
#[derive(Debug)]
struct GroupSizes {
    /// The upper bound of each bucket, and the number of groups in it.
    buckets: Vec<(f64, u64)>,
    changes: f64,
}

impl GroupSizes {
    #[expect(clippy::cast_precision_loss, reason = "a sum in a histogram is a float")]
    fn of(counters: &CommitCounters) -> Self {
        let sizes = counters.group_sizes.iter().map(Counter::get);
        // Bucket i counts groups of 2ⁱ to 2ⁱ⁺¹ - 1 changes. The last bucket is unbounded.
        let ends = (1..counters.group_sizes.len()).map(|bits| f64::from((1_u32 << bits) - 1));
        Self {
            buckets: ends.chain([f64::INFINITY]).zip(sizes).collect(),
            changes: counters.mutations.get() as f64,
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

/// One histogram for each combination of operation, level and outcome that has occurred.
#[derive(Debug)]
struct RequestTimes(Vec<(Series, DurationsSnapshot)>);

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

/// One counter for each combination of operation and outcome, even if it has not occurred.
/// Prometheus cannot compute an increase for the first sample of a series.
#[derive(Debug)]
struct RequestCounts(Vec<(Operation, RequestOutcome, u64)>);

impl EncodeMetric for RequestCounts {
    fn encode(&self, mut encoder: MetricEncoder) -> Result<(), std::fmt::Error> {
        for (operation, outcome, count) in &self.0 {
            let labels = [("operation", operation.name()), ("outcome", outcome.name())];
            encoder.encode_family(&labels)?.encode_counter::<NoLabelSet, _, u64>(count, None)?;
        }
        Ok(())
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Counter
    }
}

fn durations(registry: &mut Registry, name: &str, help: &str, counted: DurationsSnapshot) {
    registry.register(name, help, ConstHistogram(counted));
}

fn counter(registry: &mut Registry, name: &str, help: &str, value: &Counter) {
    total(registry, name, help, value.get());
}

fn total(registry: &mut Registry, name: &str, help: &str, value: u64) {
    registry.register(name, help, ConstCounter::new(value));
}

fn gauge(registry: &mut Registry, name: &str, help: &str, value: u64) {
    registry.register(name, help, ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX)));
}
