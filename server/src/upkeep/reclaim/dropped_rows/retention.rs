//! Deletes the records of dropped rows that are too old, too many, or in the way of new data.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use super::eviction::{MeasuredRecord, evicted};
use crate::durations::signed_micros;
use crate::store::engine::{Engine, EngineError};
use crate::store::records::dropped::{
    DroppedRecord, DroppedRecords, ForgetDropped, free_bytes_min,
};
use crate::upkeep::JobContext;
use crate::upkeep::steady_time::SteadyTime;

/// The state of the rules between rounds.
pub(super) struct Retention {
    keep: Duration,
    time: SteadyTime,
    /// When this run first saw each record. That ends one from a clock that was ahead.
    first_seen: BTreeMap<u64, Instant>,
}

impl Retention {
    pub(super) fn new(node: &JobContext, keep: Duration) -> Self {
        Self { keep, time: SteadyTime::new(node.clock.as_ref()), first_seen: BTreeMap::new() }
    }

    /// Deletes the records that are due.
    pub(super) async fn apply(&mut self, node: &JobContext) -> anyhow::Result<()> {
        let (numbers, cause) = self.due(node)?;
        if !numbers.is_empty() {
            let tables = node.replica.commits().commit(ForgetDropped::numbered(numbers)).await??;
            tracing::info!(?tables, cause, "a TRUNCATE or DROP can no longer be undone");
        }
        Ok(())
    }

    /// Returns the numbers of those records, and the cause.
    fn due(&mut self, node: &JobContext) -> Result<(BTreeSet<u64>, &'static str), EngineError> {
        let engine = node.replica.engine().as_ref();
        let now = node.clock.now();
        let now_us = self.time.advance(node.clock.as_ref());
        let Some(stored) = DroppedRecords::load(engine)? else {
            self.first_seen.clear();
            return Ok(Default::default());
        };
        let numbers: BTreeSet<_> = stored.records.iter().map(|record| record.number).collect();
        if !stored.are_of(node.replica.store_identity().store, node.faults) {
            return Ok((numbers, "the store has a new id"));
        }
        self.first_seen.retain(|number, _| numbers.contains(number));
        let now_us = node.cluster.witnessed_us(now_us);
        let is_expired = |record: &&DroppedRecord| {
            let expires_us = record.dropped_us.saturating_add(signed_micros(self.keep));
            let seen = self.first_seen.get(&record.number);
            now_us >= Some(expires_us) || seen.is_some_and(|seen| now - *seen >= self.keep)
        };
        let expired = stored.records.iter().filter(is_expired).map(|record| record.number);
        let expired: BTreeSet<_> = expired.collect();
        if !expired.is_empty() {
            return Ok((expired, "store.keep_dropped has passed"));
        }
        let space = engine.maintenance().space()?;
        let is_short = space.free_bytes < free_bytes_min(space);
        if !is_short && self.first_seen.len() == numbers.len() {
            return Ok(Default::default());
        }
        let measured = stored.records.iter().map(|record| measure(engine, record));
        let measured: Vec<_> = measured.collect::<Result<_, _>>()?;
        for number in numbers {
            self.first_seen.entry(number).or_insert(now);
        }
        let cause = if is_short { "the disk is nearly full" } else { "newer statements followed" };
        Ok((evicted(&measured, is_short), cause))
    }
}

fn measure(engine: &dyn Engine, record: &DroppedRecord) -> Result<MeasuredRecord, EngineError> {
    let mut measured = MeasuredRecord { number: record.number, names: BTreeSet::new(), bytes: 0 };
    for table in &record.tables {
        measured.names.insert(table.full_name());
        measured.bytes = measured.bytes.saturating_add(table.measure(engine)?);
    }
    Ok(measured)
}
