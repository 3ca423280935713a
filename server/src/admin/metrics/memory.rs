//! The metrics about memory, with one series per part of the budget.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use crate::memory::MemoryUse;

type Labels = [(&'static str, &'static str); 1];

/// Adds the metrics to `registry`.
pub(super) fn register(registry: &mut Registry, parts: &[MemoryUse]) {
    let mut gauge = |name, help, value: fn(&MemoryUse) -> usize| {
        let family = Family::<Labels, Gauge>::default();
        for part in parts {
            let value = value(part).try_into().unwrap_or(i64::MAX);
            family.get_or_create(&[("part", part.name)]).set(value);
        }
        registry.register(name, help, family);
    };
    gauge("memory_used_bytes", "Memory in use, by part of the budget", |it| it.used);
    gauge("memory_limit_bytes", "The limit of each part of the budget", |it| it.max);
    gauge("memory_waiting", "Operations that wait for memory", |it| it.waiting);
    let refused = Family::<Labels, Counter>::default();
    for part in parts {
        refused.get_or_create(&[("part", part.name)]).inc_by(part.refused);
    }
    registry.register("memory_refused", "Reservations of memory that have failed", refused);
}
