//! A read returns a write that only part of the old replica set has; the next uses the new set.
//!
//! ```text
//! 1. A B C are becoming A D E. The partition is joint. D and E have B's rows; E waits for C.
//!    C has missed some of these rows.
//! 2. A write reaches only A and B, because all other disks are full. It is not acknowledged.
//! 3. A read finds it on A and B but not on D. It must not return until D has the write too.
//! 4. E reaches C, and only the new set counts. The disks then have space again.
//!    D must still have the rows that it streamed earlier.
//! 5. A read goes to D and E.
//! ```

use anyhow::{Context as _, Result, ensure};
use ring::PartitionId;
use schema::{MetadataChange, Snapshot};
use server::store::simulated::Room;
use tokio::time::timeout;

use super::roles::lists;
use super::{
    FETCHED_AFTER, NO_ROLES, NotReached, Testbed, placement, read, try_read, try_write, write,
};
use crate::host::NODES;
use crate::writer::Writer;

/// A move in which two replicas of a ring partition are replaced.
#[derive(Debug, Clone, Copy)]
struct Roles {
    partition: PartitionId,
    stays: u8,
    leave: [u8; 2],
    come: [u8; 2],
}

pub(super) async fn run(testbed: &Testbed, clients: &mut [Writer]) -> Result<()> {
    let (roles, [first, second]) = find(testbed)?;
    let Roles { partition, stays, leave, come } = roles;
    let mut rows = testbed.rows(partition, 2 * clients.len())?;
    let older = rows.split_off(clients.len());
    Writer::pin_all(clients, leave[0]);
    testbed.host(leave[1]).set_room(Room::ReserveOnly);
    write(clients, &older).await?;
    testbed.pause(FETCHED_AFTER).await;
    testbed.host(leave[1]).set_room(Room::Ample);
    let metadata = testbed.metadata()?;
    let had = testbed.count_at(&metadata, leave[0], &older);
    testbed.agree(stays, first).await?;
    testbed.order(stays, second);
    testbed.until_joint(partition).await?;
    testbed.part(&[come[1]], &[leave[1]]);
    // A node waits for a streaming source that it cannot reach before it compares the rows.
    testbed.pause(FETCHED_AFTER * 3).await;
    let full = [leave[1], come[0], come[1]];
    for node in &full {
        testbed.host(*node).set_room(Room::ReserveOnly);
    }
    try_write(clients, &rows).await;
    let count_at = |node| testbed.count_at(&metadata, node, &rows);
    let is_written = [stays, leave[0]].map(count_at) == [rows.len(); 2];
    let reads = try_read(clients, &rows).await;
    let is_joint = testbed
        .metadata()
        .is_ok_and(|now| placement(&now).is_some_and(|it| it.is_moving(partition)));
    if is_written && is_joint && reads.contains(&true) && come.map(count_at) == [0; 2] {
        testbed
            .ledger
            .record_violation("a read returned a write that a new quorum lacks".to_owned());
    }
    testbed.join(&[come[1]], &[leave[1]]);
    let make_room = || full.iter().for_each(|node| testbed.host(*node).set_room(Room::Ample));
    let new_set = [stays, come[0], come[1]];
    // With room, a source could bring E the write. Without, E may be unable to complete.
    if timeout(FETCHED_AFTER * 5, testbed.until_held(partition, &new_set)).await.is_err() {
        make_room();
    }
    let is_held = testbed.until_held(partition, &new_set).await;
    let is_lacking = |node: &u8| testbed.count_at(&metadata, *node, &older) < had;
    if is_held.is_ok() && come.iter().any(is_lacking) {
        testbed.ledger.record_violation("a new replica lacks rows that it had to fetch".to_owned());
    }
    let is_known = testbed.until_known(&come).await;
    testbed.part(&come, &[stays, leave[0], leave[1]]);
    make_room();
    is_held.and(is_known)?;
    Writer::pin_all(clients, come[0]);
    read(clients, &rows).await?;
    ensure!(is_written && is_joint, NotReached("a partial write in the joint state"));
    Ok(())
}

/// Finds two nodes whose weights can be set to zero, and a ring partition that both replicate.
fn find(testbed: &Testbed) -> Result<(Roles, [MetadataChange; 2])> {
    let (metadata, first) = (testbed.metadata()?, testbed.random.below(NODES.into()));
    let mut members = metadata.value.members.iter().cycle().skip(first);
    let one = members.next().context("no members")?.host;
    let others = members.take(usize::from(NODES) - 1);
    let changes = others
        .map(|other| [one, other.host].map(|host| MetadataChange::SetWeight { host, weight: 0 }));
    let mut changes: Vec<_> = changes.collect();
    changes.rotate_left(testbed.random.below(usize::from(NODES) - 1));
    let found = changes.into_iter().find_map(|changes| {
        let after = testbed.after(&[&changes[0], &changes[1]]).ok()?;
        let fitting = after.ring.partitions().iter().filter_map(|it| roles_in(&after, it));
        let fitting: Vec<Roles> = fitting.collect();
        Some((testbed.pick(&fitting).ok()?, changes))
    });
    found.context(NO_ROLES)
}

fn roles_in(metadata: &Snapshot, partition: PartitionId) -> Option<Roles> {
    let (old, new) = lists(metadata, partition)?;
    let stays = old.iter().copied().find(|node| new.contains(node))?;
    let without = |some: &[u8], others: &[u8]| -> Option<[u8; 2]> {
        let rest: Vec<u8> = some.iter().copied().filter(|node| !others.contains(node)).collect();
        rest.try_into().ok()
    };
    Some(Roles { partition, stays, leave: without(&old, &new)?, come: without(&new, &old)? })
}
