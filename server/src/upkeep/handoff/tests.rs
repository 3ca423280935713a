//! Tests of which nodes receive a hinted row and when its hint is deleted.

use std::collections::BTreeSet;

use bytes::Bytes;
use repair::hint::Hint;
use ring::Token;
use schema::testing::{after, formed};
use schema::{KeyRange, Order, RowKey, Snapshot};

use super::batch::{Batch, Receiver, Sender};
use super::*;
use crate::fixture::{cell_row, commit_synced, with_table};
use crate::peer::RowList;
use crate::replica::DeliveredHint;
use crate::store::engine::{Batch as Changes, Durability, Engine, Family};
use crate::store::simulated::{MemoryDisk, MemoryEngine};

/// A three-node cluster with one table at replication factor 2.
fn snapshot() -> Snapshot {
    Snapshot::new(with_table(2)).unwrap()
}

fn row(snapshot: &Snapshot, token: i64) -> RowKey {
    let table = snapshot.table("app", "t").unwrap();
    let table_epoch = table.table_epoch();
    RowKey::new(table_epoch, Token::new(token), &token.to_be_bytes(), b"")
}

fn owners(snapshot: &Snapshot, row: &RowKey) -> Vec<HostId> {
    let partition = snapshot.ring.partition_of(row.token());
    snapshot.keyspaces["app"].placement.replicas(partition).to_vec()
}

/// Returns the node that is not a replica of the row.
fn outsider(snapshot: &Snapshot, row: &RowKey) -> HostId {
    let owners = owners(snapshot, row);
    let mut members = snapshot.value.members.iter().map(|member| member.host);
    members.find(|host| !owners.contains(host)).unwrap()
}

/// Creates a store with `rows`, a hint for `host` per row, and one hint whose row is missing.
fn hinted(
    snapshot: &Snapshot,
    host: HostId,
    rows: &[RowKey],
) -> (MemoryEngine, Vec<(Bytes, Bytes)>) {
    let engine = MemoryDisk::new().open();
    let mut changes = Changes::default();
    let gone = row(snapshot, i64::MAX);
    for row in rows {
        changes.put(Family::Rows, row.as_bytes().clone(), &b"the row"[..]);
    }
    for (row, sequence) in rows.iter().chain([&gone]).zip(1..) {
        let hint = Hint { host, row: row.as_ref(), sequence };
        changes.put(Family::Hints, hint.key(), hint.value().to_vec());
    }
    engine.commit(&changes, Durability::Synced).unwrap();
    let hints = engine.rows(Family::Hints, &KeyRange::all(), Order::Forward, 99).unwrap();
    (engine, hints)
}

/// Returns a snapshot, a row, and the row's two replicas.
fn placed_row() -> (Snapshot, RowKey, [HostId; 2]) {
    let snapshot = snapshot();
    let row = row(&snapshot, 7);
    let owners = owners(&snapshot, &row).try_into().unwrap();
    (snapshot, row, owners)
}

fn sent_to(batch: &Batch) -> BTreeSet<HostId> {
    batch.sends(1 << 20).into_keys().map(|to| to.host).collect()
}

/// A sender that is not leaving.
fn stays(me: HostId) -> Sender<'static> {
    Sender { me, heirs: None, takes_large: true }
}

/// Receivers that are not asked to store hints.
fn plain(hosts: &[HostId]) -> Vec<Receiver> {
    hosts.iter().map(|host| Receiver { host: *host, missed: Vec::new() }).collect()
}

#[test]
fn an_owner_sends_the_row_to_the_hint_target_and_keeps_its_copy() {
    let (snapshot, row, [me, other]) = placed_row();
    let (engine, hints) = hinted(&snapshot, other, &[row]);
    let batch = Batch::read(&engine, &snapshot, stays(me), other, &hints).unwrap();
    assert_eq!(sent_to(&batch), BTreeSet::from([other]));
    let delivered = batch.delivered_to(&plain(&[other]));
    assert_eq!(delivered.len(), 2, "the row that is gone needs no delivery");
    assert!(delivered.iter().all(|delivered| delivered.held.is_none()));
    assert_eq!(batch.delivered_to(&[]).len(), 1);
    assert_eq!(batch.kept_hashes().count(), 1);
}

#[test]
fn a_stand_in_sends_to_all_owners_and_deletes_the_row_only_when_all_have_it() {
    let (snapshot, row, both) = placed_row();
    let me = outsider(&snapshot, &row);
    let (engine, hints) = hinted(&snapshot, both[0], &[row]);
    let batch = Batch::read(&engine, &snapshot, stays(me), both[0], &hints).unwrap();
    assert_eq!(sent_to(&batch), both.iter().copied().collect());
    assert_eq!(batch.kept_hashes().count(), 0, "it will not have the row");
    let is_held = |delivered: &DeliveredHint| delivered.held.is_some();
    assert!(!batch.delivered_to(&plain(&both[..1])).iter().any(is_held));
    let delivered = batch.delivered_to(&plain(&both));
    assert_eq!(delivered.iter().filter(|it| is_held(it)).count(), 1);
    let bytes = batch::held_bytes(&engine, &snapshot, me, &hints).unwrap();
    assert_eq!(bytes, (hints[0].0.len() - 16 + b"the row".len()) as u64);
}

#[test]
fn a_row_hinted_for_a_former_owner_goes_to_the_current_owners() {
    let (snapshot, row, [me, other]) = placed_row();
    let gone = HostId(uuid::Uuid::from_u128(99));
    let (engine, hints) = hinted(&snapshot, gone, &[row]);
    let batch = Batch::read(&engine, &snapshot, stays(me), gone, &hints).unwrap();
    assert_eq!(sent_to(&batch), BTreeSet::from([other]));
}

#[test]
fn a_leaving_node_passes_hints_for_down_nodes_to_a_live_replica() {
    let (snapshot, row, [one, dead]) = placed_row();
    let me = outsider(&snapshot, &row);
    let (engine, hints) = hinted(&snapshot, dead, &[row]);
    let read = |alive: &[HostId]| {
        let alive = alive.iter().copied().collect();
        let sender = Sender { heirs: Some(&alive), ..stays(me) };
        Batch::read(&engine, &snapshot, sender, dead, &hints).unwrap()
    };
    let batch = read(&[me, one]);
    let heir = Receiver { host: one, missed: vec![dead] };
    assert!(batch.sends(1 << 20).into_keys().eq([heir.clone()]));
    assert_eq!(
        batch.delivered_to(&plain(&[one])).len(),
        1,
        "the receiver must also store the hint"
    );
    assert!(batch.delivered_to(&[heir]).iter().any(|delivered| delivered.held.is_some()));
    // No hint is passed on if the target is live again, or if all owners are down.
    assert!(read(&[me, one, dead]).receivers().all(|to| to.missed.is_empty()));
    assert!(read(&[me]).receivers().all(|to| to.missed.is_empty()));
}

#[test]
fn hints_of_a_dropped_table_are_deleted_and_those_of_a_table_that_is_not_known_yet_wait() {
    let (snapshot, row, [me, other]) = placed_row();
    let (engine, hints) = hinted(&snapshot, other, &[row]);
    let dropped = after(with_table(2), &[schema::testing::drop_table(false)]);
    for (value, deleted) in [(dropped, 2), (formed(), 0)] {
        let snapshot = Snapshot::new(value).unwrap();
        let batch = Batch::read(&engine, &snapshot, stays(me), other, &hints).unwrap();
        assert_eq!((sent_to(&batch).len(), batch.delivered_to(&[]).len()), (0, deleted));
    }
}

#[test]
fn a_batch_ends_at_its_byte_limit_and_oversized_rows_are_split() {
    let snapshot = snapshot();
    let rows: Vec<_> = (0..3).map(|token| row(&snapshot, token)).collect();
    let (me, both) = (outsider(&snapshot, &rows[0]), owners(&snapshot, &rows[0]));
    let (engine, hints) = hinted(&snapshot, both[0], &rows);
    let mut value = repair::cells::Row::default();
    (0..3).for_each(|column| value.merge(&cell_row(column, 1, vec![7; 250 << 10])));
    for row in rows {
        commit_synced(&engine, |batch| batch.put(Family::Rows, row, value.encode()));
    }
    let batch = Batch::read(&engine, &snapshot, stays(me), both[0], &hints).unwrap();
    assert_eq!(batch.hints(), 2, "the third one waits");
    let sender = Sender { takes_large: false, ..stays(me) };
    let small = Batch::read(&engine, &snapshot, sender, both[0], &hints).unwrap();
    assert_eq!((small.hints(), small.bytes()), (0, 0), "large rows wait for their turn");
    assert_eq!(batch.delivered_to(&plain(&both)).len(), 2);
    for (row_bytes_max, pieces) in [(1 << 20, 1), (300 << 10, 3)] {
        let sends = batch.sends(row_bytes_max);
        assert_eq!(sends.len(), 2);
        for messages in sends.into_values() {
            let rows = messages.into_iter().flat_map(|it| RowList::read(it.into_body()).unwrap());
            assert_eq!(rows.count(), 2 * pieces);
        }
    }
}
