use std::collections::BTreeMap;
use std::sync::mpsc;
use std::thread;

use bytes::Bytes;
use proptest::prelude::*;
use schema::KeyRange;

use super::super::engine::Family;
use super::super::identity::Origin;
use super::super::open;
use super::super::rocks::RocksOptions;
use super::super::simulated::{MemoryDisk, Room};
use super::super::suite::row_key;
use super::*;
use crate::faults::Fault;
use crate::fixture::{open_counting, open_store};

const K: &[u8] = b"k";

/// The mutations of these tests; a row holds a number.
#[derive(Clone, Copy, Debug)]
enum Op {
    /// Increments the row and returns the new number.
    Add(&'static [u8]),
    /// Returns the number.
    Read(&'static [u8]),
    /// Deletes the row if it holds this number, and returns 1 if it did.
    DeleteIf(&'static [u8], u64),
    /// Deletes the row.
    Forget(&'static [u8]),
    /// Issues an actor epoch. Returns 0 if none is available.
    Mint,
    /// Returns the group's sequence number.
    Sequence(&'static [u8]),
    /// Writes two rows, and returns 1 if they were known to be absent.
    Append([u8; 2]),
    Panic,
}

impl Mutation for Op {
    type Answer = u64;

    fn size(&self) -> usize {
        100
    }

    fn may_use_reserve(&self) -> bool {
        matches!(self, Self::DeleteIf(..) | Self::Forget(_))
    }

    fn run(self, txn: &mut WriteTxn<'_>) -> u64 {
        match self {
            Self::Add(key) => {
                let sum = number(txn, key) + 1;
                txn.put(Family::Rows, key, sum.to_be_bytes().to_vec());
                sum
            }
            Self::Read(key) => number(txn, key),
            Self::DeleteIf(key, seen) => {
                txn.delete_if(Family::Rows, key, &seen.to_be_bytes()).unwrap().into()
            }
            Self::Forget(key) => {
                txn.delete(Family::Rows, key);
                0
            }
            Self::Mint => txn.next_epoch().unwrap_or_default(),
            Self::Sequence(key) => {
                txn.put(Family::Derived, key, txn.sequence().to_be_bytes().to_vec());
                txn.sequence()
            }
            Self::Append(rows) => {
                let keys = rows.map(row_key);
                let are_absent = txn.are_absent(keys.iter());
                for key in keys {
                    txn.put(Family::Rows, key, "row");
                }
                are_absent.into()
            }
            Self::Panic => panic!("planted"),
        }
    }
}

fn number(txn: &WriteTxn<'_>, key: &[u8]) -> u64 {
    txn.get(Family::Rows, key).unwrap().map_or(0, |value| read_number(&value))
}

fn read_number(value: &[u8]) -> u64 {
    u64::from_be_bytes(value.try_into().unwrap())
}

fn stored(disk: &MemoryDisk) -> BTreeMap<Bytes, u64> {
    let rows = disk.open().rows(Family::Rows, &KeyRange::all(), schema::Order::Forward, 99);
    rows.unwrap().into_iter().map(|(key, value)| (key, read_number(&value))).collect()
}

fn committer(disk: &MemoryDisk, faults: Faults) -> Committer {
    Committer::new(open_counting(disk, 0), faults).unwrap()
}

fn running(disk: &MemoryDisk, limits: QueueLimits) -> (CommitHandle, CommitLoop) {
    queue(open_store(disk, 7), limits, Faults::NONE).unwrap()
}

fn jobs<const N: usize>(ops: [Op; N]) -> ([Job; N], [Pending<u64>; N]) {
    let mut answers = Vec::new();
    let jobs = ops.map(|op| {
        let (job, answer) = Job::new(op);
        answers.push(answer);
        job
    });
    (jobs, answers.try_into().unwrap())
}

fn syncs(committer: &Committer) -> u64 {
    committer.engine.maintenance().stats().log_syncs
}

#[test]
fn writers_of_one_row_in_one_group_see_one_another_and_share_an_fsync() {
    let mut committer = committer(&MemoryDisk::new(), Faults::NONE);
    let before = syncs(&committer);
    let (group, answers) = jobs([Op::Add(K); 5]);
    committer.run_group(group).unwrap();
    assert_eq!(answers.map(|answer| answer.into_ready().unwrap()), [1, 2, 3, 4, 5]);
    assert_eq!(syncs(&committer), before + 1);
    assert_eq!(committer.counters().group_sizes[2].get(), 1);
}

#[test]
fn a_store_on_a_full_disk_is_stopped_without_a_failure() {
    let disk = MemoryDisk::new();
    let mut committer = committer(&disk, Faults::NONE);
    committer.run(Op::Add(K)).unwrap();
    disk.set_room(Room::None);
    assert_eq!(committer.finish(), Ok(()));
}

/// Reports each callback, with the number of fsyncs at that time.
struct Witness(mpsc::Sender<(&'static str, u64)>, Arc<dyn Engine>);

impl Listener<u64> for Witness {
    fn before_sync(&mut self, _: &u64) -> bool {
        self.0.send(("made", self.1.maintenance().stats().log_syncs)).unwrap();
        true
    }

    fn on_complete(self, outcome: Result<u64, CommitError>) {
        let with_callback = if outcome.is_ok() { "durable" } else { "refused" };
        self.0.send((with_callback, self.1.maintenance().stats().log_syncs)).unwrap();
    }
}

#[test]
fn writes_grouped_with_an_early_send_may_survive_a_full_disk() {
    let disk = MemoryDisk::new();
    let mut committer = committer(&disk, Faults::NONE);
    let (tell, received) = mpsc::channel();
    let with_callback = Job::with_callback(Op::Mint, Witness(tell, Arc::clone(&committer.engine)));
    let (other, answer) = Job::new(Op::Add(K));
    let mut jobs = [with_callback, other].into_iter();
    let group = committer.make_group(LaneMode::Exclusive, |_| jobs.next()).unwrap();
    disk.set_room(Room::None);
    committer.commit_group(group).unwrap();
    assert_eq!(
        received.try_iter().map(|(with_callback, _)| with_callback).collect::<Vec<_>>(),
        ["made", "refused"]
    );
    assert!(answer.into_ready().unwrap_err().may_have_applied());
}

#[test]
fn writes_are_sent_before_the_fsync_and_a_failed_one_ends_the_writer_id() {
    let disk = MemoryDisk::new();
    let mut committer = committer(&disk, Faults::NONE);
    let (tell, received) = mpsc::channel();
    let run = |committer: &mut Committer, op| {
        let witness = Witness(tell.clone(), Arc::clone(&committer.engine));
        let before = syncs(committer);
        committer.run_group([Job::with_callback(op, witness)]).unwrap();
        received
            .try_iter()
            .map(|(with_callback, syncs)| (with_callback, syncs - before))
            .collect::<Vec<_>>()
    };
    assert_eq!(run(&mut committer, Op::Add(K)), [("made", 0), ("durable", 1)]);
    let writer = committer.shared.writer.lock().id();
    disk.set_room(Room::None);
    assert!(committer.run(Op::Forget(K)).is_err());
    assert_eq!(committer.shared.writer.lock().id(), writer, "nothing was sent");
    assert_eq!(run(&mut committer, Op::DeleteIf(K, 0)), [("made", 0), ("durable", 0)]);
    assert_eq!(run(&mut committer, Op::Forget(K)), [("made", 0), ("refused", 0)]);
    assert_ne!(committer.shared.writer.lock().id(), writer);
}

#[test]
fn group_that_writes_nothing_needs_no_fsync() {
    let mut committer = committer(&MemoryDisk::new(), Faults::NONE);
    let before = syncs(&committer);
    assert_eq!(committer.run(Op::Read(K)), Ok(0));
    assert_eq!(committer.run(Op::DeleteIf(K, 3)), Ok(0));
    assert_eq!(syncs(&committer), before);
}

#[test]
fn a_read_succeeds_only_if_its_group_is_durable() {
    let disk = MemoryDisk::new();
    let mut committer = committer(&disk, Faults::NONE);
    disk.set_syncs_fail(true);
    let (group, [wrote, read]) = jobs([Op::Add(K), Op::Read(K)]);
    let failure = committer.run_group(group).unwrap_err();
    for answer in [wrote, read] {
        let lost = answer.into_ready().unwrap_err();
        assert_eq!(lost, CommitError::Failed { source: failure.clone() });
        assert!(lost.may_have_applied());
    }
}

#[test]
fn failed_sync_ends_all_writing_even_if_the_next_would_succeed() {
    let disk = MemoryDisk::new();
    let mut committer = committer(&disk, Faults::NONE);
    disk.set_syncs_fail(true);
    committer.run(Op::Add(K)).unwrap_err();
    disk.set_syncs_fail(false);
    assert_eq!(committer.run(Op::Add(K)), Err(CommitError::Stopped));
    assert_eq!(committer.run(Op::Read(K)), Err(CommitError::Stopped));
}

#[test]
fn full_disk_refuses_its_group_and_writing_resumes_when_there_is_room() {
    let disk = MemoryDisk::new();
    let mut committer = committer(&disk, Faults::NONE);
    committer.run(Op::Add(K)).unwrap();
    disk.set_room(Room::ReserveOnly);
    let refused = committer.run(Op::Add(K)).unwrap_err();
    assert!(matches!(refused, CommitError::NoSpace { .. }) && !refused.may_have_applied());
    assert_eq!(committer.run(Op::DeleteIf(K, 1)), Ok(1), "deletes still succeed");
    disk.set_room(Room::None);
    assert!(matches!(committer.run(Op::DeleteIf(K, 1)), Ok(0)), "nothing to write");
    disk.set_room(Room::Ample);
    committer.run(Op::Add(K)).unwrap();
    disk.set_room(Room::None);
    let refused = committer.run(Op::DeleteIf(K, 1)).unwrap_err();
    assert!(matches!(refused, CommitError::NoSpace { .. }));
    disk.set_room(Room::Ample);
    assert_eq!(committer.run(Op::Add(K)), Ok(2), "what was refused left no trace");
    assert_eq!(committer.counters().refusals_for_space.get(), 1);
}

#[test]
fn row_is_deleted_only_if_it_is_unchanged() {
    let mut committer = committer(&MemoryDisk::new(), Faults::NONE);
    committer.run(Op::Add(K)).unwrap();
    let (group, answers) = jobs([Op::Add(K), Op::DeleteIf(K, 1), Op::DeleteIf(K, 2), Op::Read(K)]);
    committer.run_group(group).unwrap();
    assert_eq!(answers.map(|answer| answer.into_ready().unwrap()), [2, 0, 1, 0]);
    assert_eq!(committer.run(Op::Read(K)), Ok(0));
}

#[test]
fn sequence_of_a_group_is_above_all_that_was_on_disk_before_it() {
    let mut committer = committer(&MemoryDisk::new(), Faults::NONE);
    for key in [b"a", b"b"] {
        let before = committer.engine.sequence();
        let (group, answers) = jobs([Op::Sequence(key), Op::Sequence(K)]);
        committer.run_group(group).unwrap();
        let [first, second] = answers.map(|answer| answer.into_ready().unwrap());
        assert_eq!(first, second);
        assert!(before < first && first <= committer.engine.sequence());
    }
}

/// Writes four times, cuts the power, and returns the number of acknowledged writes that were lost.
fn lost_writes(faults: Faults) -> u64 {
    let disk = MemoryDisk::new();
    let mut committer = committer(&disk, faults);
    let acknowledged = (0..4).filter_map(|_| committer.run(Op::Add(K)).ok()).max().unwrap();
    disk.crash(0);
    acknowledged - stored(&disk).get(K).copied().unwrap_or_default()
}

#[test]
fn power_cut_exposes_an_acknowledgement_before_the_sync() {
    assert_eq!(lost_writes(Faults::NONE), 0);
    assert!(lost_writes(Faults::only(Fault::AcknowledgeBeforeSync)) > 0);
}

#[test]
fn loop_commits_all_queued_mutations_as_one_group() {
    let disk = MemoryDisk::new();
    let (handle, mut commit_loop) = running(&disk, QueueLimits::default());
    let answers: Vec<_> = (0..10).map(|_| handle.submit(Op::Add(K)).unwrap()).collect();
    assert_eq!(handle.queued(), 10);
    assert_eq!(commit_loop.step(), Ok(true));
    assert_eq!(commit_loop.step(), Ok(false));
    assert_eq!((handle.queued(), handle.counters().groups.get()), (0, 1));
    let answers: Vec<_> = answers.into_iter().map(|answer| answer.into_ready().unwrap()).collect();
    assert_eq!(answers, (1..=10).collect::<Vec<_>>());
}

#[test]
fn groups_are_bounded_by_count_and_by_bytes() {
    for (group_max, group_bytes_max) in [(4, 1 << 20), (1000, 301)] {
        let limits = QueueLimits { group_max, group_bytes_max, ..QueueLimits::default() };
        let (handle, mut commit_loop) = running(&MemoryDisk::new(), limits);
        let _answers: Vec<_> = (0..10).map(|_| handle.submit(Op::Add(K)).unwrap()).collect();
        while commit_loop.step().unwrap() {}
        assert_eq!(handle.counters().groups.get(), 3);
    }
}

#[test]
fn lanes_on_a_real_disk_lose_nothing_and_ordered_mutations_see_all_earlier_writes() {
    const WRITES: u64 = 2_000;
    const KEYS: [&[u8]; 3] = [b"table---token--1", b"table---token--2", b"table---token--3"];
    let home = tempfile::tempdir().unwrap();
    let opened = open(home.path(), &RocksOptions::default(), &mut || 7).unwrap();
    let limits = QueueLimits { lanes: 3, group_max: 16, ..QueueLimits::default() };
    let (handle, commit_loop) = queue(opened, limits, Faults::NONE).unwrap();
    let thread = commit_loop.spawn(|failure| panic!("{failure}")).unwrap();
    let write = |key: &'static [u8]| {
        let route = Route::of_rows([&Bytes::from_static(key)].into_iter(), false);
        for count in 1..=WRITES {
            handle.submit_with_callback(route, Op::Add(key), drop);
            if count % 250 == 0 {
                assert_eq!(handle.submit(Op::Read(key)).unwrap().wait(), Ok(count));
            }
        }
    };
    thread::scope(|scope| _ = KEYS.map(|key| scope.spawn(move || write(key))));
    drop(handle);
    thread.join().unwrap();
    let engine = open(home.path(), &RocksOptions::default(), &mut || 8).unwrap().engine;
    let kept = KEYS.map(|key| read_number(&engine.get(Family::Rows, key).unwrap().unwrap()));
    assert_eq!(kept, [WRITES; 3]);
}

#[test]
fn full_queue_refuses_at_once_and_takes_more_when_it_was_emptied() {
    for (queue_max, queue_bytes_max) in [(3, 1 << 20), (1000, 399)] {
        let limits = QueueLimits { queue_max, queue_bytes_max, ..QueueLimits::default() };
        let (handle, mut commit_loop) = running(&MemoryDisk::new(), limits);
        for _ in 0..2 {
            let waiting: Vec<_> = (0..3).map(|_| handle.submit(Op::Add(K)).unwrap()).collect();
            let refused = handle.submit(Op::Add(K)).unwrap_err();
            assert_eq!(refused, CommitError::Overloaded { queued: 3, queued_bytes: 300 });
            assert!(!refused.may_have_applied());
            assert_eq!(commit_loop.step(), Ok(true));
            assert!(waiting.into_iter().all(|answer| answer.into_ready().is_ok()));
        }
        assert_eq!(handle.counters().overloads.get(), 2);
    }
}

#[tokio::test]
async fn stopped_loop_commits_earlier_mutations_and_refuses_later_ones() {
    let disk = MemoryDisk::new();
    let (handle, commit_loop) = running(&disk, QueueLimits::default());
    let before = handle.submit(Op::Add(K)).unwrap();
    handle.stop();
    let after = handle.submit(Op::Add(K)).unwrap();
    assert_eq!(commit_loop.run().await, Ok(()));
    assert_eq!(before.await, Ok(1));
    assert_eq!(after.await, Err(CommitError::Stopped));
    assert_eq!(handle.submit(Op::Add(K)).unwrap_err(), CommitError::Stopped);
    assert_eq!(handle.renew(StoreId(1)).await, Err(CommitError::Stopped));
}

#[tokio::test]
async fn loop_ends_when_the_last_handle_is_gone() {
    let (handle, commit_loop) = running(&MemoryDisk::new(), QueueLimits::default());
    let clone = handle.clone();
    let answer = clone.submit(Op::Add(K)).unwrap();
    drop((handle, clone));
    assert_eq!(commit_loop.run().await, Ok(()));
    assert_eq!(answer.await, Ok(1));
}

#[tokio::test]
async fn store_that_was_kept_mints_once_it_is_confirmed() {
    let disk = MemoryDisk::new();
    assert_eq!(committer(&disk, Faults::NONE).run(Op::Mint), Ok(1));
    let (handle, commit_loop) = running(&disk, QueueLimits::default());
    let kept = handle.store_identity();
    assert_eq!((kept.origin, kept.is_confirmed), (Origin::Kept, false));
    let mut changes = handle.watch_store_identity();
    let calls = async {
        assert_eq!(handle.submit(Op::Mint).unwrap().await, Ok(0));
        handle.confirm().await.unwrap();
        assert!(changes.borrow_and_update().is_confirmed);
        assert!(handle.submit(Op::Mint).unwrap().await.unwrap() > 1);
        let writer = handle.writer().id();
        let moved = handle.renew(StoreId(8)).await.unwrap();
        assert_eq!((moved.store, moved), (StoreId(8), handle.store_identity()));
        assert!(handle.submit(Op::Mint).unwrap().await.unwrap() > 1);
        assert_ne!(handle.writer().id(), writer);
        assert_eq!(handle.renew(StoreId(9)).await.unwrap().store, StoreId(9));
        handle.stop();
    };
    let (ended, ()) = tokio::join!(commit_loop.run(), calls);
    assert_eq!(ended, Ok(()));
}

/// Runs the loop on a thread with an operation that makes it fail. Returns the loop's failure, the
/// operation's error, and the error of a write that was still queued.
fn failure_of(op: Op) -> (CommitFailure, CommitError, CommitError) {
    let disk = MemoryDisk::new();
    let limits = QueueLimits { group_max: 1, ..QueueLimits::default() };
    let (handle, commit_loop) = running(&disk, limits);
    let (tell, received) = mpsc::channel();
    let answer = handle.submit(op).unwrap();
    let waiting = handle.submit(Op::Add(K)).unwrap();
    disk.set_syncs_fail(true);
    let thread = commit_loop.spawn(move |failure| tell.send(failure).unwrap()).unwrap();
    thread.join().unwrap();
    assert_eq!(handle.submit(Op::Add(K)).unwrap_err(), CommitError::Stopped);
    (received.recv().unwrap(), answer.wait().unwrap_err(), waiting.wait().unwrap_err())
}

#[test]
fn failed_sync_acknowledges_nothing_and_calls_on_failure() {
    let (failure, answer, waiting) = failure_of(Op::Add(K));
    assert!(matches!(failure, CommitFailure::Log(EngineError::SyncFailed { .. })));
    assert!(matches!(answer, CommitError::Failed { .. }));
    assert_eq!(waiting, CommitError::Stopped);
}

#[test]
fn panic_in_a_mutation_calls_on_failure() {
    let failure = (CommitFailure::Panicked, CommitError::Lost, CommitError::Lost);
    assert_eq!(failure_of(Op::Panic), failure);
}

#[test]
fn concurrent_writers_on_a_real_disk_share_fsyncs_and_lose_nothing() {
    const WRITERS: u64 = 64;
    const WRITES: u64 = 20;
    let home = tempfile::tempdir().unwrap();
    let opened = open(home.path(), &RocksOptions::default(), &mut || 7).unwrap();
    let engine = Arc::clone(&opened.engine);
    let before = engine.maintenance().stats().log_syncs;
    // The writers queue up during each commit, however fast the disk is.
    let limits =
        QueueLimits { delay: std::time::Duration::from_millis(10), ..QueueLimits::default() };
    let (handle, commit_loop) = queue(opened, limits, Faults::NONE).unwrap();
    let thread = commit_loop.spawn(|failure| panic!("{failure}")).unwrap();
    let write = || handle.submit(Op::Add(K)).unwrap().wait().unwrap();
    let write_all = || (0..WRITES).map(|_| write()).collect::<Vec<_>>();
    let mut answers: Vec<u64> = thread::scope(|scope| {
        let writers: Vec<_> = (0..WRITERS).map(|_| scope.spawn(write_all)).collect();
        writers.into_iter().flat_map(|writer| writer.join().unwrap()).collect()
    });
    drop(handle);
    thread.join().unwrap();
    answers.sort_unstable();
    assert_eq!(answers, (1..=WRITERS * WRITES).collect::<Vec<_>>());
    let syncs = engine.maintenance().stats().log_syncs - before;
    println!("{} writes by {WRITERS} writers: {syncs} fsyncs", WRITERS * WRITES);
    assert!(syncs < WRITERS * WRITES / 2);
    drop(engine);
    let engine = open(home.path(), &RocksOptions::default(), &mut || 8).unwrap().engine;
    let kept = engine.get(Family::Rows, K).unwrap().unwrap();
    assert_eq!(read_number(&kept), WRITERS * WRITES);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn acknowledged_writes_survive_every_crash(
        groups in prop::collection::vec((1..6_usize, 0..3_usize, any::<bool>(), 0..80_usize), 1..20),
    ) {
        const KEYS: [&[u8]; 3] = [b"a", b"b", b"c"];
        let disk = MemoryDisk::new();
        let mut committer = committer(&disk, Faults::NONE);
        let mut acknowledged = BTreeMap::new();
        for (size, first, fails, cut) in groups {
            disk.set_syncs_fail(fails);
            let mut group = Vec::new();
            let mut answers = Vec::new();
            for index in 0..size {
                let key = KEYS[(first + index) % KEYS.len()];
                let (job, answer) = Job::new(Op::Add(key));
                group.push(job);
                answers.push((key, answer));
            }
            prop_assert_eq!(committer.run_group(group).is_err(), fails);
            for (key, answer) in answers {
                if let Ok(sum) = answer.into_ready() {
                    acknowledged.insert(key, sum);
                }
            }
            if fails {
                disk.set_syncs_fail(false);
                disk.crash(cut);
                let kept = stored(&disk);
                for (key, sum) in &acknowledged {
                    prop_assert!(kept.get(*key).is_some_and(|kept| kept >= sum));
                }
                committer = self::committer(&disk, Faults::NONE);
            }
        }
    }
}

#[test]
fn rows_of_the_pending_batch_are_not_absent() {
    let (jobs, answers) = jobs([[3, 4], [4, 5], [2, 3], [6, 7]].map(Op::Append));
    committer(&MemoryDisk::new(), Faults::NONE).run_group(jobs).unwrap();
    assert_eq!(answers.map(|answer| answer.into_ready().unwrap()), [1, 0, 0, 1]);
}
