//! Slows commits down while flushes or compactions are behind.
//!
//! RocksDB computes the rate at which it wants writes, but does not apply it to unordered writes.
//! They would continue at full speed until it stops them altogether.

use std::time::Duration;

use parking_lot::Mutex;
use rocksdb::{DB, properties};

/// A waiting commit reads the rate again after this time.
const STEP: Duration = Duration::from_millis(10);

/// The commits of all lanes share the rate, so they wait one after the other.
#[derive(Debug, Default)]
pub(super) struct Pacing(Mutex<()>);

impl Pacing {
    /// Blocks for as long as `bytes` take at the rate that RocksDB asks for, if it does.
    pub(super) fn wait(&self, db: &DB, bytes: usize) {
        let delayed_rate = || {
            let rate = db.property_int_value(properties::ACTUAL_DELAYED_WRITE_RATE);
            rate.ok().flatten().filter(|rate| *rate > 0)
        };
        let _turn = self.0.lock();
        let mut left = bytes as u64;
        while left > 0
            && let Some(rate) = delayed_rate()
        {
            let of_step = (rate / 1_000 * u64::from(STEP.subsec_millis())).clamp(1, left);
            std::thread::sleep(Duration::from_micros(of_step * 1_000_000 / rate));
            left -= of_step;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::Stopwatch;
    use crate::fixture::{batch_of, commit_unsynced, open_rocks};
    use crate::store::engine::{Durability, Engine, Family};
    use crate::store::rocks::{RocksEngine, RocksOptions};

    #[test]
    fn a_commit_is_delayed_while_level_0_has_too_many_tables() {
        let (_folder, engine) = open_rocks();
        let commit = |bytes: usize| {
            commit_unsynced(&engine, |batch| batch.put(Family::Rows, "key", vec![0; bytes]));
        };
        commit(1);
        engine.flush().unwrap();
        // Unless writes are delayed, RocksDB asserts that this is not below its compaction trigger.
        let slowdown = [("level0_slowdown_writes_trigger", "1")];
        engine.db.set_options_cf(engine.family(Family::Rows), &slowdown).unwrap();
        let rate = engine.db.property_int_value(properties::ACTUAL_DELAYED_WRITE_RATE);
        let stopwatch = Stopwatch::start();
        commit(usize::try_from(rate.unwrap().unwrap() / 4).unwrap());
        assert!(stopwatch.elapsed() >= Duration::from_millis(240));
    }

    #[test]
    fn a_stop_ends_the_calls_that_wait_for_a_compaction_and_loses_no_row() {
        let (folder, engine) = open_rocks();
        let commit = |value: &'static str| {
            engine.commit(
                &batch_of(|batch| batch.put(Family::Rows, "key", value)),
                Durability::Synced,
            )
        };
        commit("flushed").and_then(|()| engine.flush()).unwrap();
        commit("logged").unwrap();
        // One table starts no compaction, so this stall never ends.
        let stall = [("level0_stop_writes_trigger", "1")];
        engine.db.set_options_cf(engine.family(Family::Rows), &stall).unwrap();
        std::thread::scope(|scope| {
            let stalled = scope.spawn(|| commit("stalled"));
            std::thread::sleep(STEP);
            assert!(!stalled.is_finished());
            assert!(engine.maintenance().stop() && !engine.maintenance().stop());
            assert!(stalled.join().unwrap().is_err());
        });
        engine.maintenance().compact(&schema::KeyRange::all());
        assert_eq!(engine.property_of_rows(&properties::num_files_at_level(0)), 1);
        drop(engine);
        let engine = RocksEngine::open(folder.path(), RocksOptions::default()).unwrap();
        assert_eq!(engine.get(Family::Rows, b"key"), Ok(Some("logged".into())));
    }
}
