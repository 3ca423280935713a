//! Inspects the nodes' disks directly, without going through the nodes.

use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use harness::checkers::WriteOutcome;
use harness::checkers::replicas::{Copy, Difference, differences};
use ring::{HostId, StoreId};
use schema::{ClusterMetadata, Conflict, RowCopy, RowKey, Snapshot, TableEpoch, TableId};
use server::store::directory::Directory as _;
use server::store::engine::Family;
use server::store::simulated::MemoryDisk;

use crate::host::{Host, NODES, address};
use crate::ledger::{Ledger, RowId};
use crate::tables::{KEYSPACE, Table};

/// Key of the newest chosen metadata in the register's column family.
const CHOSEN: &[u8] = b"chosen";

/// Key prefix of logged batches in the node-local column family.
const BATCH_LOG: &[u8] = b"batch-log/";

/// The file with the host id and the store id.
const IDENTITY: &str = "identity";

/// Returns the store id of a disk. It follows the magic bytes, the format and the host id.
pub(crate) fn store(disk: &MemoryDisk) -> Option<StoreId> {
    let file = disk.read(IDENTITY).ok()??;
    Some(StoreId(u128::from_be_bytes(*file.get(8 + 4 + 16..)?.first_chunk()?)))
}

/// Returns the newest metadata on any node, or `None` before the cluster has formed.
pub(crate) fn metadata(hosts: &[Rc<Host>]) -> Option<Snapshot> {
    let values = hosts.iter().filter_map(|host| chosen(host));
    Snapshot::new(values.max_by_key(|value| value.epoch)?).ok()
}

/// Returns the metadata stored on a node.
pub(crate) fn chosen(host: &Host) -> Option<ClusterMetadata> {
    ClusterMetadata::decode(&chosen_bytes(host)?).ok()
}

/// Returns the metadata epoch stored on a node.
pub(crate) fn epoch(host: &Host) -> Option<u64> {
    Some(chosen(host)?.epoch)
}

/// Returns the encoded metadata stored on a node.
pub(crate) fn chosen_bytes(host: &Host) -> Option<Bytes> {
    host.disk().content(Family::Register).remove(CHOSEN)
}

/// Lists what has not converged after healing: rows that differ between replicas, rows on
/// non-replicas, hints, batch logs, unfinished moves and outdated metadata. Rows on non-replicas
/// count only if `awaits_cleanup`.
pub(crate) fn open_repairs(hosts: &[Rc<Host>], awaits_cleanup: bool) -> Vec<String> {
    let Some(metadata) = metadata(hosts) else { return Vec::new() };
    let mut open: Vec<_> = differing_metadata(hosts).into_iter().collect();
    open.extend(moving(&metadata));
    let mut groups = BTreeMap::new();
    for (node, host) in hosts.iter().enumerate() {
        for (key, row) in rows(host) {
            let Some((name, replicas)) = placed(&metadata, hosts, &key) else { continue };
            if !replicas.contains(&node) {
                if awaits_cleanup {
                    open.push(format!("node {node} has {name} but is not its replica"));
                }
                continue;
            }
            let copies: &mut BTreeMap<String, Copy> = groups.entry(replicas.clone()).or_default();
            for replica in replicas {
                copies.entry(replica.to_string()).or_default();
            }
            let copy = copies.get_mut(&node.to_string()).expect("every replica has an entry");
            copy.insert(key.to_vec(), row.to_vec());
        }
        let hints = host.disk().content(Family::Hints).len();
        open.extend((hints > 0).then(|| format!("{node} has {hints} hints")));
        let local = host.disk().content(Family::Local);
        let batches = local.keys().filter(|key| key.starts_with(BATCH_LOG)).count();
        open.extend((batches > 0).then(|| format!("{node} has {batches} logged batches")));
    }
    for difference in groups.values().flat_map(differences) {
        let Difference { key, lacking, contents } = difference;
        let placed = placed(&metadata, hosts, &key.into());
        let (name, replicas) = placed.expect("the key was placed above");
        open.push(format!(
            "{name} differs: {contents} contents at {replicas:?}, none at {lacking:?}"
        ));
    }
    open
}

/// Describes the first ring partition that has not reached its target layout, if any.
fn moving(metadata: &Snapshot) -> Option<String> {
    let value = &metadata.value;
    if value.is_settled() {
        return None;
    }
    let placement = &metadata.keyspaces.get(KEYSPACE)?.placement;
    let mut partition_states = metadata.ring.partitions().iter().zip(&value.partition_states);
    let moving = partition_states.find(|(_, state)| state.layout != value.goal());
    let moving = moving.map(|(partition, state)| {
        let [old, next] = [placement.old(partition), placement.next(partition)];
        format!("{partition} from {old:?} to {next:?}, {state:?}")
    });
    let going = &value.leaving;
    Some(format!("moves in progress: {moving:?}, leaving: {going:?}"))
}

/// Returns the name and the replica set of the row at `key`, or `None` for any other key.
fn placed(metadata: &Snapshot, hosts: &[Rc<Host>], key: &Bytes) -> Option<(String, Vec<usize>)> {
    let key = RowKey::read(key.clone()).ok()?;
    let TableEpoch { table, epoch } = key.table_epoch();
    // A write that was in flight during a TRUNCATE stays on the disk for minutes.
    let table = metadata.table_by_id(TableId(table)).filter(|table| table.epoch == epoch)?;
    let number = i32::from_be_bytes(key.partition_key().try_into().ok()?);
    let partition = metadata.ring.partition_of(key.token());
    let replicas = metadata.keyspaces.get(&table.keyspace)?.placement.replicas(partition);
    let node = |host: &HostId| {
        let at = metadata.member(*host)?.internode.ip();
        (0..NODES).position(|node| address(node) == at).filter(|node| *node < hosts.len())
    };
    let replicas = replicas.iter().map(node).collect::<Option<_>>()?;
    Some((format!("{} {number}", table.name), replicas))
}

/// Reports rows whose version vectors have grown beyond their bound.
pub(crate) fn excesses(hosts: &[Rc<Host>]) -> Vec<String> {
    let is_long = |row: &Bytes| match RowCopy::decode(Conflict::Siblings, row) {
        Ok(RowCopy::Siblings(row)) => row.vector().is_long(),
        _ => false,
    };
    let long = |host: &Rc<Host>| rows(host).values().filter(|row| is_long(row)).count();
    let long: usize = hosts.iter().map(long).sum();
    (long > 0).then(|| format!("{long} rows have oversized version vectors")).into_iter().collect()
}

/// Checks that no writer id has several actors in a row of the strict counter table. This holds
/// until a replica drops or loses the row.
pub(crate) fn check_counter_actors(hosts: &[Rc<Host>], ledger: &Ledger) {
    let Some(metadata) = metadata(hosts) else { return };
    let stored: BTreeMap<_, _> = hosts.iter().flat_map(|host| rows(host)).collect();
    for (key, bytes) in stored {
        if let Some(row @ (Table::Hits, _)) = row_of(&metadata, &key)
            && !ledger.is_damaged(row)
            && let Ok(RowCopy::Siblings(copy)) = RowCopy::decode(Conflict::Siblings, &bytes)
            && copy.vector().actors().any(|actor| copy.vector().dots_of(actor.store).count() > 1)
        {
            ledger.wrong(row, format_args!("a writer has several actors: {:?}", copy.vector()));
        }
    }
}

/// Reports the nodes' metadata epochs if their metadata differs.
fn differing_metadata(hosts: &[Rc<Host>]) -> Option<String> {
    let values: Vec<_> = hosts.iter().map(|host| chosen(host)).collect();
    let epochs: Vec<_> = values.iter().map(|value| Some(value.as_ref()?.epoch)).collect();
    let differ = values.iter().any(|value| *value != values[0]);
    differ.then(|| format!("nodes differ in their metadata, of epochs {epochs:?}"))
}

/// Checks that the final metadata contains every acknowledged table and no rejected one.
pub(crate) fn check_metadata(hosts: &[Rc<Host>], ledger: &Ledger) {
    let Some(metadata) = metadata(hosts) else { return };
    for (name, fate) in ledger.definitions.borrow().iter() {
        match (fate, metadata.table(KEYSPACE, name).is_some()) {
            (WriteOutcome::Acknowledged, false) => {
                ledger.record_violation(format!("lost table {name}"));
            }
            (WriteOutcome::Refused, true) => {
                ledger.record_violation(format!("phantom table {name}"));
            }
            _ => {}
        }
    }
}

/// Decodes a stored key to a table and row number. Returns `None` for any other key.
pub(crate) fn row_of(metadata: &Snapshot, key: &Bytes) -> Option<RowId> {
    let key = RowKey::read(key.clone()).ok()?;
    let table = metadata.table_by_id(TableId(key.table_epoch().table))?;
    let number = i32::from_be_bytes(key.partition_key().try_into().ok()?);
    Some((Table::named(&table.name)?, usize::try_from(number).ok()?))
}

/// The rows of one node, by stored key.
pub(crate) fn rows(host: &Host) -> BTreeMap<Bytes, Bytes> {
    host.disk().content(Family::Rows)
}

/// Returns the keys of the rows that changed since the disk snapshot `earlier`.
pub(crate) fn changed(host: &Host, earlier: &MemoryDisk) -> Vec<Bytes> {
    let before = earlier.content(Family::Rows);
    let now = rows(host).into_iter();
    now.filter(|(key, row)| before.get(key) != Some(row)).map(|(key, _)| key).collect()
}

/// Whether the other replicas together contain everything that `node` stores at `key`. Copies on
/// stand-ins do not count: a stand-in that has delivered a row may be about to delete it.
pub(crate) fn is_held_elsewhere(
    metadata: &Snapshot,
    hosts: &[Rc<Host>],
    node: usize,
    key: &Bytes,
) -> bool {
    let table = RowKey::read(key.clone()).ok().map(|key| TableId(key.table_epoch().table));
    let Some(table) = table.and_then(|table| metadata.table_by_id(table)) else { return false };
    let Some((_, replicas)) = placed(metadata, hosts, key) else { return false };
    let copy = |host: &Rc<Host>| RowCopy::decode(table.conflict, rows(host).get(key)?).ok();
    let mut others = RowCopy::new(table.conflict);
    for other in replicas.into_iter().filter(|other| *other != node) {
        if let Some(copy) = copy(&hosts[other]) {
            others.merge(&copy);
        }
    }
    let mut all = others.clone();
    if let Some(copy) = copy(&hosts[node]) {
        all.merge(&copy);
    }
    all == others
}
