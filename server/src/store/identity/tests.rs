use super::super::simulated::{MemoryDisk, MemoryEngine};
use super::*;
use crate::fixture::commit_synced;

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

    fn set_record(&self, bytes: Option<Bytes>) {
        commit_synced(&self.engine, |batch| match bytes {
            Some(bytes) => batch.put(Family::Local, NAME, bytes),
            None => batch.delete(Family::Local, NAME),
        });
    }

    fn record(&self) -> Record {
        match read(self.disk.read(NAME).unwrap().as_deref()) {
            RecordState::Record(record) => record,
            other => panic!("{other:?}"),
        }
    }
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
    let identity = lab.boot().unwrap();
    assert_eq!(drawn(&identity), (RenewalReason::NewDirectory, None));
    assert_eq!(identity.store_identity().host.0.get_version_num(), 4);
    assert_eq!(identity.store_identity().store, StoreId(2));
    assert!(identity.store_identity().is_confirmed);
}

#[test]
fn later_start_keeps_both_ids_and_waits_for_a_peer() {
    let mut lab = Lab::new();
    let first = lab.boot().unwrap().store_identity();
    lab.disk.crash(0);
    let second = lab.boot().unwrap().store_identity();
    assert_eq!(second, StoreIdentity { origin: Origin::Kept, is_confirmed: false, ..first });
}

#[test]
fn renewal_outlasts_a_crash_and_begins_one_generation() {
    let mut lab = Lab::new();
    let mut identity = lab.boot().unwrap();
    let old = identity.store_identity().store;
    identity.renew(&lab.engine, StoreId(78)).unwrap();
    assert_eq!(drawn(&identity), (RenewalReason::PeerSawMore, Some(old)));
    assert_eq!(identity.runs().report(&lab.engine).generation, 1);
    lab.disk.crash(0);
    let identity = lab.boot().unwrap();
    assert_eq!(identity.store_identity().store, StoreId(78));
    assert_eq!(identity.runs().report(&lab.engine).generation, 1);
}

#[test]
fn a_run_of_0_1_4_ends_the_trust_and_its_saved_journal_is_deleted() {
    let mut lab = Lab::new();
    lab.boot().unwrap();
    let trust = Bytes::from(crate::store::journal::TRUST);
    commit_synced(&lab.engine, |batch| batch.put(Family::Local, trust.clone(), "trust"));
    assert!(!lab.boot().unwrap().runs().follows_unlisted());
    assert!(lab.engine.get(Family::Local, &trust).unwrap().is_some());
    commit_synced(&lab.engine, |batch| batch.put(Family::Local, "journal/1", "saved"));
    lab.set_record(Some(Record { counter: 1 << 20, ..lab.record() }.encode()));
    let identity = lab.boot().unwrap();
    assert!(identity.runs().follows_unlisted() && identity.store_identity().is_kept());
    assert_eq!(lab.engine.get(Family::Local, &trust), Ok(None));
    assert_eq!(lab.engine.get(Family::Local, b"journal/1"), Ok(None));
}

#[test]
fn any_inconsistency_of_the_two_records_changes_the_store_id() {
    type Spoil = fn(&Lab, Record);
    let cases: [(RenewalReason, Spoil); 8] = [
        (RenewalReason::Declared, |lab, record| {
            assert_eq!(declare_rollback(&lab.disk, OldRows::Refuse), Ok(record.host));
        }),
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
            let counter = record.counter - 1;
            lab.set_record(Some(Record { counter, ..record }.encode()));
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
    let identity = lab.boot().unwrap();
    assert_eq!(identity.store_identity().store, store);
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
    let mut newer = b"STARLING\0\0\0\x03 with whatever comes to our successors' minds".to_vec();
    newer.extend_from_slice(&crc32fast::hash(&newer).to_be_bytes());
    let refused = IdentityError::NewerFormat { found: 3, known: 2 };
    lab.set_record(Some(newer.clone().into()));
    assert_eq!(lab.boot().err(), Some(refused.clone()));
    lab.disk.replace(NAME, &newer).unwrap();
    assert_eq!(lab.boot().err(), Some(refused.clone()));
    assert_eq!(refuse_newer_format(&lab.disk), Err(refused.clone()));
    assert!(refused.to_string().contains("format 3"));
}

#[test]
fn a_raised_format_keeps_the_store_id_and_is_never_lowered() {
    let mut lab = Lab::new();
    let mut identity = lab.boot().unwrap();
    let store = identity.store_identity().store;
    assert_eq!(refuse_newer_format(&lab.disk), Ok(Some(1)));
    identity.raise_format(&lab.engine).unwrap();
    let stored = lab.engine.get(Family::Local, NAME.as_bytes()).unwrap();
    assert_eq!(Record::decode(stored.as_deref()), Some(lab.record()));
    assert_eq!(refuse_newer_format(&lab.disk), Ok(Some(2)));
    drop(identity);
    assert_eq!(lab.boot().unwrap().store_identity().store, store);
    lab.disk.remove(NAME).unwrap();
    lab.boot().unwrap();
    assert_eq!(refuse_newer_format(&lab.disk), Ok(Some(2)));
}

#[test]
fn record_format_is_stable() {
    let host = HostId(uuid::Uuid::from_u128(0x0102));
    let record = Record { format: 1, host, store: StoreId(0x0304), counter: 0x0506 };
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
    let host = HostId(uuid::Uuid::nil());
    let record = Record { format: PACKED_FORMAT, host, store: StoreId(1), counter: 2 };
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
