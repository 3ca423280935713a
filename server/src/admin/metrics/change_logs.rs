//! The metrics about change logs: totals of the node, and series for the largest logs.

use std::cmp::Reverse;

use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::{counter, gauge};
use crate::admin::status::AdminState;

/// Only this many logs, the largest, have their own series.
const TABLES_MAX: usize = 100;

type ByTable = Family<[(&'static str, String); 1], Gauge>;

/// Adds the metrics to `registry`.
pub(super) async fn register(registry: &mut Registry, state: &AdminState) {
    let counters = state.replica.counters();
    let help = "Bytes of change log entries removed after cdc.retention";
    counter(registry, "change_log_expired_bytes", help, &counters.change_bytes_expired);
    let help = "Bytes of change log entries removed early: cdc.bytes_max reached, or disk full";
    counter(registry, "change_log_evicted_bytes", help, &counters.change_bytes_evicted);

    // If the logs cannot be read, the other metrics are still useful.
    let Ok(mut logs) = state.front.views().change_logs().await else { return };
    let help = "Uncompressed size of all change logs, which cdc.bytes_max limits";
    gauge(registry, "change_log_bytes", help, logs.iter().map(|log| log.bytes).sum());
    logs.sort_by_key(|log| Reverse(log.bytes));
    let (sizes, ages, now_us) = (ByTable::default(), ByTable::default(), state.clock.wall_us());
    for log in logs.iter().take(TABLES_MAX) {
        let labels = [("table", format!("{}.{}", log.keyspace, log.table))];
        sizes.get_or_create(&labels).set(log.bytes.try_into().unwrap_or(i64::MAX));
        let age_us = log.oldest_us.map_or(0, |oldest_us| now_us.saturating_sub(oldest_us).max(0));
        ages.get_or_create(&labels).set(age_us / 1_000_000);
    }
    registry.register("change_log_table_bytes", "Uncompressed size of a table's change log", sizes);
    let help = "Age of the oldest entry in a table's change log, or 0 if it is empty";
    registry.register("change_log_table_age_seconds", help, ages);
}
