use std::collections::BTreeMap;

use proptest::prelude::*;

use super::super::simulated::{MemoryDisk, MemoryEngine, Room};
use super::*;

/// A disk with a node on it, and a source of "random" numbers that never repeats.
struct Lab {
    disk: MemoryDisk,
    engine: MemoryEngine,
    drawn: u128,
}

impl Lab {
    fn new() -> Self {
        let disk = MemoryDisk::new();
        let engine = disk.open();
        Self { disk, engine, drawn: 0 }
    }

    fn boot(&mut self) -> Result<Identity, IdentityError> {
        self.engine = self.disk.open();
        let drawn = &mut self.drawn;
        Identity::boot(&self.engine, Box::new(self.disk.clone()), &mut || {
            *drawn += 1;
            *drawn
        })
    }

    /// Boots, and confirms the store with a peer that has seen none of its epochs.
    fn confirmed(&mut self) -> Identity {
        let mut identity = self.boot().unwrap();
        let store = identity.store_identity().store;
        identity.confirm(&self.engine, store, None, StoreId(0)).unwrap();
        identity
    }

    fn commit(&self, identity: &mut Identity) -> Result<bool, EngineError> {
        let mut batch = Batch::default();
        let staged = identity.stage(0, &mut batch);
        self.engine.commit(&batch, Durability::Synced).inspect_err(|_| identity.abandon(staged))?;
        identity.committed(staged)
    }

    fn set_record(&self, bytes: Option<Bytes>) {
        let mut batch = Batch::default();
        match bytes {
            Some(bytes) => batch.put(Family::Local, NAME, bytes),
            None => batch.delete(Family::Local, NAME),
        }
        self.engine.commit(&batch, Durability::Synced).unwrap();
    }

    fn record(&self) -> Record {
        match read(self.disk.read(NAME).unwrap().as_deref()) {
            RecordState::Record(record) => record,
            other => panic!("{other:?}"),
        }
    }
}

fn take(identity: &mut Identity, count: u64) -> (u64, u64) {
    let first = identity.next_epoch().unwrap();
    let last = (1..count).fold(first, |_, _| identity.next_epoch().unwrap());
    (first, last)
}

fn drawn(identity: &Identity) -> (RenewalReason, Option<StoreId>) {
    match identity.store_identity().origin {
        Origin::Generated { reason, retired } => (reason, retired),
        Origin::Kept => panic!("the store id was kept"),
    }
}

#[test]
fn new_directory_generates_both_ids_and_may_mint_immediately() {
    let mut lab = Lab::new();
    let mut identity = lab.boot().unwrap();
    assert_eq!(drawn(&identity), (RenewalReason::NewDirectory, None));
    assert_eq!(identity.store_identity().host.0.get_version_num(), 4);
    assert_eq!(identity.store_identity().store, StoreId(2));
    assert_eq!(identity.next_epoch(), Ok(FIRST_EPOCH));
}

#[test]
fn later_start_keeps_both_ids_and_skips_the_rest_of_the_lease() {
    let mut lab = Lab::new();
    let mut first = lab.boot().unwrap();
    let (_, last) = take(&mut first, 3);
    lab.disk.crash(0);
    let mut second = lab.confirmed();
    assert_eq!(second.store_identity().origin, Origin::Kept);
    assert_eq!(second.store_identity().host, first.store_identity().host);
    assert_eq!(second.store_identity().store, first.store_identity().store);
    assert_eq!(second.next_epoch(), Ok(1 + LEASE_BLOCK));
    assert!(last < 1 + LEASE_BLOCK);
}

#[test]
fn kept_store_mints_nothing_until_a_peer_has_answered() {
    let mut lab = Lab::new();
    let mut identity = lab.boot().unwrap();
    let store = identity.store_identity().store;
    let (_, last) = take(&mut identity, 3);
    lab.commit(&mut identity).unwrap();
    let mut identity = lab.boot().unwrap();
    assert_eq!(identity.next_epoch(), Err(EpochError::Unconfirmed));
    identity.confirm(&lab.engine, StoreId(77), Some(u64::MAX), StoreId(78)).unwrap();
    assert_eq!(identity.next_epoch(), Err(EpochError::Unconfirmed), "a report about another store");
    identity.confirm(&lab.engine, store, Some(last), StoreId(78)).unwrap();
    assert_eq!(identity.next_epoch(), Ok(1 + LEASE_BLOCK));
    assert_eq!(identity.store_identity().store, store);
}

#[test]
fn store_whose_peers_saw_a_later_epoch_takes_a_new_id() {
    let mut lab = Lab::new();
    let old = lab.boot().unwrap().store_identity().store;
    let mut identity = lab.boot().unwrap();
    identity.confirm(&lab.engine, old, Some(1 + LEASE_BLOCK), StoreId(78)).unwrap();
    assert_eq!(drawn(&identity), (RenewalReason::PeerSawMore, Some(old)));
    assert_eq!(identity.next_epoch(), Ok(FIRST_EPOCH));
    assert_eq!(lab.boot().unwrap().store_identity().store, StoreId(78));
}

/// Boots a copy of `disk` and confirms it with a peer that has seen epoch `seen`. Returns why the
/// store id was replaced, if it was.
fn given_up(disk: &MemoryDisk, seen: u64) -> Option<RenewalReason> {
    let mut lab = Lab { disk: disk.copy(), engine: disk.copy().open(), drawn: 50 };
    let mut identity = lab.boot().unwrap();
    let store = identity.store_identity().store;
    identity.confirm(&lab.engine, store, Some(seen), StoreId(78)).unwrap();
    match identity.store_identity().origin {
        Origin::Kept => None,
        Origin::Generated { reason, .. } => Some(reason),
    }
}

#[test]
fn store_restored_within_one_lease_takes_a_new_id_and_one_that_crashed_keeps_its_own() {
    let mut lab = Lab::new();
    let mut identity = lab.boot().unwrap();
    let unused = lab.disk.copy();
    let (_, before) = take(&mut identity, 3);
    lab.commit(&mut identity).unwrap();
    let earlier = lab.disk.copy();
    let (_, last) = take(&mut identity, EARLY_MAX + 1);
    lab.commit(&mut identity).unwrap();
    lab.disk.crash(0);
    assert_eq!(given_up(&lab.disk, last), None);
    assert_eq!(given_up(&earlier, before), None, "no peer saw the lost epochs");
    assert_eq!(given_up(&earlier, last), Some(RenewalReason::PeerSawMore));
    assert_eq!(given_up(&unused, last), Some(RenewalReason::PeerSawMore));
}

#[test]
fn crashed_store_keeps_its_id_if_peers_have_rows_that_it_sent_early() {
    let mut lab = Lab::new();
    let mut identity = lab.boot().unwrap();
    let (_, early) = take(&mut identity, EARLY_MAX);
    assert!(identity.may_send_early());
    let (late, _) = take(&mut identity, 1);
    assert!(!identity.may_send_early());
    lab.disk.crash(0);
    assert_eq!(given_up(&lab.disk, early), None);
    assert_eq!(given_up(&lab.disk, late), Some(RenewalReason::PeerSawMore));
}

#[test]
fn old_epochs_stay_safe_after_a_clean_shutdown_but_not_after_a_crash() {
    let mut lab = Lab::new();
    let mut identity = lab.boot().unwrap();
    let (first, _) = take(&mut identity, 3);
    lab.commit(&mut identity).unwrap();
    identity.stop(&lab.engine).unwrap();
    let identity = lab.boot().unwrap();
    assert!(identity.first_safe_epoch() <= first);
    let mut identity = lab.confirmed();
    let crashed = identity.first_safe_epoch();
    assert!(first < crashed && crashed <= identity.next_epoch().unwrap());
    lab.commit(&mut identity).unwrap();
    identity.stop(&lab.engine).unwrap();
    assert_eq!(
        lab.boot().unwrap().first_safe_epoch(),
        crashed,
        "older rows were not stamped since"
    );
}

#[test]
fn rollback_after_idle_restarts_is_detected() {
    let mut lab = Lab::new();
    let mut identity = lab.boot().unwrap();
    let (_, before) = take(&mut identity, 3);
    lab.commit(&mut identity).unwrap();
    lab.boot().unwrap();
    let mut identity = lab.confirmed();
    let earlier = lab.disk.copy();
    let (lost, _) = take(&mut identity, 1);
    lab.commit(&mut identity).unwrap();
    assert_eq!(given_up(&lab.disk, lost), None);
    assert_eq!(given_up(&earlier, before), None);
    assert_eq!(given_up(&earlier, lost), Some(RenewalReason::PeerSawMore));
}

#[test]
fn epochs_of_a_refused_batch_raise_no_alarm() {
    let mut lab = Lab::new();
    let mut identity = lab.boot().unwrap();
    let (_, seen) = take(&mut identity, 3);
    lab.commit(&mut identity).unwrap();
    take(&mut identity, 3);
    lab.disk.set_room(Room::None);
    lab.commit(&mut identity).unwrap_err();
    lab.disk.set_room(Room::Ample);
    assert_eq!(given_up(&lab.disk, seen), None);
    let (_, seen) = take(&mut identity, 1);
    lab.commit(&mut identity).unwrap();
    assert_eq!(given_up(&lab.disk, seen), None);
}

/// Simulates a store from a release that recorded only the lease.
#[test]
fn store_without_an_issued_record_may_have_used_the_whole_lease() {
    let mut lab = Lab::new();
    lab.boot().unwrap();
    lab.disk.lose(Family::Local, b"dealt-epochs");
    assert_eq!(given_up(&lab.disk, LEASE_BLOCK), None);
    assert_eq!(given_up(&lab.disk, 1 + LEASE_BLOCK), Some(RenewalReason::PeerSawMore));
    lab.boot().unwrap();
    assert_eq!(given_up(&lab.disk, LEASE_BLOCK), None, "the next start still knows it");
    assert_eq!(given_up(&lab.disk, 1 + LEASE_BLOCK + EARLY_MAX), Some(RenewalReason::PeerSawMore));
}

#[test]
fn peer_that_saw_what_was_just_minted_proves_nothing() {
    let mut lab = Lab::new();
    let mut identity = lab.boot().unwrap();
    let store = identity.store_identity().store;
    let (_, last) = take(&mut identity, 10);
    identity.confirm(&lab.engine, store, Some(last), StoreId(78)).unwrap();
    assert_eq!(identity.store_identity().store, store);
    identity.confirm(&lab.engine, store, Some(last + 1), StoreId(78)).unwrap();
    assert_eq!(identity.store_identity().store, StoreId(78));
}

#[test]
fn lease_is_renewed_at_half_and_never_runs_out_between_commits() {
    let mut lab = Lab::new();
    let mut identity = lab.boot().unwrap();
    take(&mut identity, LEASE_BLOCK / 2);
    assert_eq!(lab.commit(&mut identity), Ok(false), "half is left");
    take(&mut identity, 1);
    assert_eq!(lab.commit(&mut identity), Ok(true));
    assert_eq!(lab.record().lease_end, 1 + 2 * LEASE_BLOCK);
    assert_eq!(lab.commit(&mut identity), Ok(false));
    take(&mut identity, LEASE_BLOCK);
}

#[test]
fn exhausted_lease_issues_nothing_until_it_is_renewed_on_disk() {
    let mut lab = Lab::new();
    let mut identity = lab.boot().unwrap();
    take(&mut identity, LEASE_BLOCK);
    assert_eq!(identity.next_epoch(), Err(EpochError::LeaseUsedUp));
    lab.disk.set_replaces_fail(true);
    assert_eq!(lab.commit(&mut identity), Ok(false));
    assert_eq!(identity.next_epoch(), Err(EpochError::LeaseUsedUp));
    lab.disk.set_replaces_fail(false);
    lab.disk.set_room(Room::None);
    assert!(matches!(lab.commit(&mut identity), Err(EngineError::NoSpace { .. })));
    assert_eq!(identity.next_epoch(), Err(EpochError::LeaseUsedUp));
    lab.disk.set_room(Room::Ample);
    assert_eq!(lab.commit(&mut identity), Ok(true));
    assert_eq!(identity.next_epoch(), Ok(1 + LEASE_BLOCK));
}

#[test]
fn failed_sync_of_the_file_is_fatal() {
    let mut lab = Lab::new();
    let mut identity = lab.boot().unwrap();
    take(&mut identity, LEASE_BLOCK);
    let mut batch = Batch::default();
    let staged = identity.stage(0, &mut batch);
    lab.engine.commit(&batch, Durability::Synced).unwrap();
    lab.disk.set_syncs_fail(true);
    assert!(matches!(identity.committed(staged), Err(EngineError::SyncFailed { .. })));
    assert_eq!(identity.next_epoch(), Err(EpochError::LeaseUsedUp));
}

#[test]
fn any_inconsistency_of_the_two_records_changes_the_store_id() {
    type Spoil = fn(&Lab, Record);
    let cases: [(RenewalReason, Spoil); 7] = [
        (RenewalReason::FileMissing, |lab, _| lab.disk.remove_file(NAME)),
        (RenewalReason::FileDamaged, |lab, _| lab.disk.replace(NAME, b"").unwrap()),
        (RenewalReason::RecordMissing, |lab, _| lab.set_record(None)),
        (RenewalReason::RecordDamaged, |lab, _| {
            lab.set_record(Some(Bytes::from_static(b"STARLING")));
        }),
        (RenewalReason::StoresDiffer, |lab, record| {
            lab.set_record(Some(Record { store: StoreId(99), ..record }.encode()));
        }),
        (RenewalReason::RolledBack, |lab, record| {
            let lease_end = record.lease_end - LEASE_BLOCK;
            lab.set_record(Some(Record { lease_end, ..record }.encode()));
        }),
        (RenewalReason::LogDamaged, |lab, _| lab.disk.damage()),
    ];
    for (reason, spoil) in cases {
        let mut lab = Lab::new();
        let old = lab.boot().unwrap().store_identity();
        lab.boot().unwrap();
        spoil(&lab, lab.record());
        let new = lab.boot().unwrap();
        let (found, retired) = drawn(&new);
        assert_eq!(found, reason);
        assert!(retired.is_some(), "{reason}");
        assert_eq!(new.store_identity().host, old.host, "{reason}");
        assert_ne!(new.store_identity().store, old.store, "{reason}");
        assert_eq!(
            lab.boot().unwrap().store_identity().origin,
            Origin::Kept,
            "settled after {reason}"
        );
    }
}

#[test]
fn file_that_lags_after_a_crash_keeps_the_store_id() {
    let mut lab = Lab::new();
    let store = lab.boot().unwrap().store_identity().store;
    lab.disk.set_replaces_fail(true);
    for _ in 0..3 {
        assert!(lab.boot().is_err(), "a start fails if it cannot write the file");
    }
    lab.disk.set_replaces_fail(false);
    let mut identity = lab.confirmed();
    assert_eq!(identity.store_identity().store, store);
    assert_eq!(identity.next_epoch(), Ok(1 + 4 * LEASE_BLOCK));
}

#[test]
fn mixed_directories_of_two_nodes_are_rejected() {
    let mut lab = Lab::new();
    let host = lab.boot().unwrap().store_identity().host;
    let other = HostId(uuid::Uuid::from_u128(5));
    lab.disk.replace(NAME, &Record { host: other, ..lab.record() }.encode()).unwrap();
    let refused = lab.boot().err().unwrap();
    assert_eq!(refused, IdentityError::TwoNodes { file: other, rows: host });
    assert!(refused.to_string().contains(&other.to_string()));
}

#[test]
fn newer_format_is_rejected() {
    let mut lab = Lab::new();
    lab.boot().unwrap();
    let mut newer = b"STARLING\0\0\0\x02 with whatever comes to our successors' minds".to_vec();
    newer.extend_from_slice(&crc32fast::hash(&newer).to_be_bytes());
    let refused = IdentityError::NewerFormat { found: 2, known: 1 };
    lab.set_record(Some(newer.clone().into()));
    assert_eq!(lab.boot().err(), Some(refused.clone()));
    lab.disk.replace(NAME, &newer).unwrap();
    assert_eq!(lab.boot().err(), Some(refused.clone()));
    assert_eq!(refuse_newer_format(&lab.disk), Err(refused.clone()));
    assert!(refused.to_string().contains("format 2"));
}

#[test]
fn record_format_is_stable() {
    let host = HostId(uuid::Uuid::from_u128(0x0102));
    let record = Record { host, store: StoreId(0x0304), lease_end: 0x0506 };
    let mut golden = b"STARLING\0\0\0\x01".to_vec();
    golden.extend_from_slice(b"\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x01\x02");
    golden.extend_from_slice(b"\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x03\x04");
    golden.extend_from_slice(b"\0\0\0\0\0\0\x05\x06");
    golden.extend_from_slice(&[0xc6, 0x23, 0x9f, 0x7c]);
    assert_eq!(record.encode().as_ref(), golden);
    assert_eq!(read(Some(&golden)), RecordState::Record(record));
}

#[test]
fn every_corrupt_byte_of_a_record_is_detected() {
    let record = Record { host: HostId(uuid::Uuid::nil()), store: StoreId(1), lease_end: 2 };
    let good = record.encode();
    for index in 0..good.len() {
        for flip in [1_u8, 0x80, 0xFF] {
            let mut bad = good.to_vec();
            bad[index] ^= flip;
            assert_eq!(read(Some(&bad)), RecordState::Damage);
        }
        assert_eq!(read(Some(&good[..index])), RecordState::Damage);
    }
}

/// What may happen to a store from one step to the next.
#[derive(Clone, Copy, Debug)]
enum Event {
    Mint(u64),
    Commit,
    CommitWithoutFile,
    CommitWithoutRoom,
    Crash,
    Rollback,
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        4 => (1..LEASE_BLOCK / 3).prop_map(Event::Mint),
        4 => Just(Event::Commit),
        1 => Just(Event::CommitWithoutFile),
        1 => Just(Event::CommitWithoutRoom),
        2 => Just(Event::Crash),
        1 => Just(Event::Rollback),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    /// This holds even if the whole directory is restored from a backup, as long as a peer
    /// remembers. The store id is replaced only if the backup lacks an epoch that a peer has seen.
    #[test]
    fn no_epoch_of_a_store_is_issued_twice(events in prop::collection::vec(event(), 1..30)) {
        let mut lab = Lab::new();
        let mut identity = lab.boot().unwrap();
        // The highest epoch that was issued, the highest that was sent to peers, and the highest
        // sent epoch that the backup contains.
        let mut issued = BTreeMap::<StoreId, u64>::new();
        let mut seen = BTreeMap::new();
        let (mut backup, mut known) = (lab.disk.copy(), BTreeMap::new());
        for event in events {
            let store = identity.store_identity().store;
            match event {
                Event::Mint(count) => {
                    for _ in 0..count {
                        let Ok(epoch) = identity.next_epoch() else { break };
                        let highest = issued.entry(store).or_default();
                        prop_assert!(epoch > *highest, "{epoch} after {highest}");
                        *highest = epoch;
                    }
                }
                Event::Commit => {
                    lab.commit(&mut identity).unwrap();
                    seen.clone_from(&issued);
                }
                Event::CommitWithoutFile => {
                    lab.disk.set_replaces_fail(true);
                    prop_assert_eq!(lab.commit(&mut identity), Ok(false));
                    lab.disk.set_replaces_fail(false);
                    seen.clone_from(&issued);
                }
                Event::CommitWithoutRoom => {
                    lab.disk.set_room(Room::None);
                    lab.commit(&mut identity).unwrap_err();
                    lab.disk.set_room(Room::Ample);
                }
                Event::Crash | Event::Rollback => {
                    if matches!(event, Event::Rollback) {
                        lab.disk = backup.copy();
                    } else {
                        lab.disk.crash(0);
                        (backup, known) = (lab.disk.copy(), seen.clone());
                    }
                    // Epochs that were never sent may be issued again.
                    issued.clone_from(&seen);
                    identity = lab.boot().unwrap();
                    let kept = identity.store_identity().store;
                    if matches!(event, Event::Crash) {
                        prop_assert_eq!(kept, store);
                    }
                    lab.drawn += 1;
                    let fresh = StoreId(lab.drawn);
                    identity.confirm(&lab.engine, kept, seen.get(&kept).copied(), fresh).unwrap();
                    let is_whole = seen.get(&kept) <= known.get(&kept);
                    prop_assert_eq!(identity.store_identity().store == kept, is_whole);
                }
            }
        }
    }
}
