//! A random model of one row of a merge table on three replicas, with and without a counter.
//!
//! The faults are messages that are lost, late or repeated, crashes that drop what was not synced,
//! lost disks, rows that move away and back, restores, purges that some replicas miss, and clocks
//! that are far off. The real `stamp`, `apply` and `fold` run on each replica.
//!
//! Each copy also carries the set of statements that have reached it. The oracle computes from that
//! set, without dots or vectors, what the copy must hold and show.

mod oracle;
mod run;
mod statement;

use run::{Run, Setting, Shortcut};

const RUNS: u64 = 2_000;

const CELLS_QUORUM: Setting = Setting { has_counter: false, acks: 2 };
const CELLS_ONE: Setting = Setting { has_counter: false, acks: 1 };
const COUNTER_QUORUM: Setting = Setting { has_counter: true, acks: 2 };
const COUNTER_ONE: Setting = Setting { has_counter: true, acks: 1 };

#[test]
fn every_copy_holds_and_shows_what_its_statements_imply() {
    for setting in [CELLS_QUORUM, CELLS_ONE, COUNTER_QUORUM, COUNTER_ONE] {
        let mut with_conflicts = 0;
        for seed in 0..RUNS {
            match Run::new(seed, setting, None).run() {
                Ok(conflicts) => with_conflicts += u64::from(conflicts > 0),
                Err(why) => panic!("{setting:?}, seed {seed}: {why}"),
            }
        }
        assert!(setting.has_counter || with_conflicts > RUNS / 10, "{with_conflicts}");
    }
}

#[test]
fn each_shortcut_in_the_protocol_breaks_the_model() {
    for (setting, shortcut, expected) in [
        (CELLS_QUORUM, Shortcut::NoReadFirst, "an earlier acknowledged write was not replaced"),
        (CELLS_ONE, Shortcut::NoReadFirst, "an earlier acknowledged write was not replaced"),
        (CELLS_QUORUM, Shortcut::VectorWithoutCells, "a value is lost"),
        (COUNTER_QUORUM, Shortcut::SendBeforeFsync, "an increment was applied twice"),
        (CELLS_QUORUM, Shortcut::KeepWriterAfterCrash, "a value is lost"),
        (COUNTER_QUORUM, Shortcut::StampAgain, "an increment was applied twice"),
        (COUNTER_QUORUM, Shortcut::KeyAtAnyReplica, "an increment was applied twice"),
        (COUNTER_QUORUM, Shortcut::ReceiptInMemory, "an increment was applied twice"),
    ] {
        let breaks = |seed| Run::new(seed, setting, Some(shortcut)).run() == Err(expected);
        assert!((0..RUNS).any(breaks), "{shortcut:?} in {setting:?}");
    }
}
