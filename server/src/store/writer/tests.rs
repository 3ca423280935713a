use uuid::Uuid;

use super::*;
use crate::fixture::{commit_synced, open_store};
use crate::store::OpenStore;
use crate::store::engine::Family;
use crate::store::simulated::MemoryDisk;

const TICKET: Ticket = Ticket { notary: HostId(Uuid::from_bytes([0xaa; 16])), number: 9 };

/// The store id and the writer id of [`stopped`].
const FIRST: StoreId = StoreId(1);

fn stop(mut opened: OpenStore) {
    opened.writer.note_deposit(TICKET);
    opened.writer.stop(opened.engine.as_ref()).unwrap();
}

/// A disk whose first process has issued one epoch and stopped cleanly.
fn stopped() -> MemoryDisk {
    let disk = MemoryDisk::new();
    let mut opened = open_store(&disk, FIRST.0);
    assert_eq!(opened.writer.next_epoch(), 1);
    stop(opened);
    disk
}

fn confirmed_id(opened: &mut OpenStore) -> StoreId {
    opened.writer.id_for(StoreIdentity { is_confirmed: true, ..opened.identity.store_identity() })
}

#[test]
fn approved_restarts_keep_the_id_and_continue_its_epochs() {
    let disk = stopped();
    for run in 2..=1_000_u64 {
        let mut opened = open_store(&disk, run.into());
        assert_eq!(opened.writer.unredeemed(), Some(TICKET));
        assert_eq!(opened.writer.id_for(opened.identity.store_identity()), FIRST);
        opened.writer.keep();
        assert_eq!((confirmed_id(&mut opened), opened.writer.next_epoch()), (FIRST, run));
        stop(opened);
    }
}

#[test]
fn the_id_ends_if_the_store_is_confirmed_before_the_approval() {
    let mut opened = open_store(&stopped(), 2);
    let id = confirmed_id(&mut opened);
    assert_ne!(id, FIRST);
    opened.writer.keep();
    assert_eq!(confirmed_id(&mut opened), id);
}

#[test]
fn a_new_store_id_ends_an_approved_id() {
    let mut opened = open_store(&stopped(), 2);
    opened.writer.keep();
    let store = StoreId(5 << 64);
    let renewed = StoreIdentity { store, ..opened.identity.store_identity() };
    assert!(opened.writer.id_for(renewed).is_writer_of(store));
}

#[test]
fn the_id_ends_after_a_crash_an_unapproved_run_a_downgrade_or_damage() {
    let overwrite = |disk: &MemoryDisk, key: &'static str| {
        commit_synced(&disk.open(), |batch| batch.put(Family::Local, key, vec![1]));
    };
    let disks = [(); 4].map(|()| stopped());
    open_store(&disks[0], 2).writer.keep();
    disks[0].crash(0);
    stop(open_store(&disks[1], 2));
    overwrite(&disks[2], "in-use");
    overwrite(&disks[3], "stopped/1");
    for disk in &disks {
        let writer = open_store(disk, 3).writer;
        assert_eq!((writer.unredeemed(), writer.id()), (None, StoreId(3)));
    }
}

#[test]
fn the_stored_form_is_stable() {
    let engine = stopped().open();
    let get = |key: &str| engine.get(Family::Local, key.as_bytes()).unwrap().unwrap();
    assert_eq!(get("stopped/1"), [&[1, 2, 16][..], &[0xaa; 16], &[9]].concat());
    assert_eq!(get("in-use"), [&[1][..], &[0; 15], &[1, 1], &[0; 16]].concat());
}
