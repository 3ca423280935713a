//! Runs 64 writers through 20 power cuts. Acknowledged writes must survive, and the test must
//! detect a commit loop that acknowledges before the fsync.

use repair::version::SafeRule;
use starling_server::faults::{Fault, Faults};
use starling_server::replica::Stamp;
use starling_server::store::commit::{Job, Mutation, Pending};

use super::store::{Store, insert, key};

const WRITERS: u64 = 64;
const CUTS: u64 = 20;

/// Writes one row per writer, in group commits of `group` rows. Returns the acknowledged rows.
fn one_round(store: &mut Store, round: u64, group: usize) -> Vec<u64> {
    let rows: Vec<u64> = (0..WRITERS).map(|writer| round * WRITERS + writer).collect();
    let mut acknowledged = Vec::new();
    for rows in rows.chunks(group) {
        let (jobs, answers): (Vec<_>, Vec<_>) = rows.iter().map(|row| job(store, *row)).unzip();
        store.committer.run_group(jobs).expect("the commit succeeds");
        for (row, answer) in rows.iter().zip(answers) {
            if matches!(answer.wait(), Ok(Ok(_))) {
                acknowledged.push(*row);
            }
        }
    }
    acknowledged
}

fn job(store: &Store, row: u64) -> (Job, Pending<<Stamp as Mutation>::Answer>) {
    let changes = vec![schema::ReplicaMutation::Versioned { key: key(row), write: insert("x") }];
    Job::new(store.stamp_mutation(changes, SafeRule))
}

/// Returns the number of acknowledged rows that were lost, and the total acknowledged.
fn lost(faults: Faults) -> (usize, usize) {
    let mut store = Store::with_faults(1, faults);
    let mut acknowledged = Vec::new();
    for round in 0..CUTS {
        let group = usize::try_from(1 + round * 7 % WRITERS).expect("a small number");
        acknowledged.extend(one_round(&mut store, round, group));
        // Sometimes part of the unsynced data survives, and it may end in the middle of a record.
        let unsynced = store.disk.unsynced_bytes();
        store.disk.crash(unsynced * usize::try_from(round % 3).expect("a small number") / 4);
        store = store.restarted();
        store.committer.confirm();
    }
    let gone = acknowledged.iter().filter(|row| store.row(&key(**row)).is_none()).count();
    (gone, acknowledged.len())
}

#[test]
fn no_acknowledged_write_is_lost_to_a_power_cut() {
    let (gone, acknowledged) = lost(Faults::NONE);
    assert_eq!(gone, 0, "of {acknowledged}");
    assert_eq!(acknowledged as u64, WRITERS * CUTS);
}

#[test]
fn an_acknowledgement_before_the_fsync_loses_writes() {
    let (gone, acknowledged) = lost(Faults::only(Fault::AcknowledgeBeforeSync));
    eprintln!("{gone} of {acknowledged} acknowledged writes lost");
    assert!(gone > 0);
}
