//! Scenarios in which L or P only stands in for the first replica of its list.
//!
//! ```text
//! 1. That replica's disk is full, so other nodes prefer its successor. Its own term stays idle.
//! 2. A transaction commits and writes its first row. The requests between L and P are held.
//! 3. The disk counts as healthy again, so the next question or unlock goes to that replica. It
//!    knows nothing of the transaction, and must not answer as if that had ended.
//! ```

use std::time::Duration;

use anyhow::Result;
use harness::checkers::serializable::Effect;
use schema::MetadataChange;
use server::store::simulated::Room;
use tokio::time::sleep;

use super::{ASKED_AFTER, Cast, PUTS};
use crate::conditional::transactions::Transactor;
use crate::host::address;
use crate::scenarios::ALL;
use crate::tables::KEYSPACE;

/// The time in which all nodes learn that a disk is full.
const SICK_AFTER: Duration = Duration::from_secs(2);

/// Most of the time for which other nodes still take a disk for sick when it has room again.
const ALMOST_RECOVERED_AFTER: Duration = Duration::from_secs(3);

/// The replica `former` has a term that its successor replaces.
pub(super) async fn return_to(cast: &Cast<'_>, client: &mut Transactor, former: u8) -> Result<()> {
    commit_without(cast, client, former).await?;
    let has_ended = || !cast.has_decision() || !cast.stores_hold(cast.proposer, cast.tables[1]);
    cast.until("a request to the former proposer", has_ended).await?;
    discard_unlocks(cast).await
}

/// The first replica of the first row has missed a `TRUNCATE` of the second row's table, and cannot
/// fetch the metadata. It leads a transaction of its own, and so recovers L's decision.
pub(super) async fn return_to_outdated(
    cast: &Cast<'_>,
    client: &mut Transactor,
    rival: &mut Transactor,
) -> Result<()> {
    let testbed = cast.testbed;
    let outdated = cast.replicas[0][0];
    let others: Vec<u8> = ALL.into_iter().filter(|node| *node != outdated).collect();
    rival.pin(Some(outdated));
    rival.write_until_applied(&cast.neighbors).await?;
    cast.until_released().await?;
    let keyspace = KEYSPACE.to_owned();
    let name = cast.rows[1].0.name().to_owned();
    testbed.fabric.refuse_metadata(address(outdated), true);
    testbed.agree(cast.leader, MetadataChange::Truncate { keyspace, name }).await?;
    testbed.until_known(&others).await?;
    cast.warm_up(client).await?;
    let faults = async {
        cast.stop_at_second_unlock().await?;
        cast.hold(cast.proposer, &cast.replicas[0]);
        rival.write(&cast.neighbors.map(|row| (row, Effect::Check))).await;
        // The decision must stay for as long as that replica cannot send the unlock.
        sleep(3 * ASKED_AFTER).await;
        Ok(())
    };
    cast.write_half_locked(client, PUTS, faults).await?;
    discard_unlocks(cast).await
}

/// L would otherwise write the second row, and hide that the decision was released too early.
async fn discard_unlocks(cast: &Cast<'_>) -> Result<()> {
    cast.testbed.cut_power(&[cast.leader]).await
}

async fn commit_without(cast: &Cast<'_>, client: &mut Transactor, sick: u8) -> Result<()> {
    let host = cast.testbed.host(sick);
    host.set_room(Room::ReserveOnly);
    sleep(SICK_AFTER).await;
    cast.warm_up(client).await?;
    host.set_room(Room::Ample);
    sleep(ALMOST_RECOVERED_AFTER).await;
    let faults = async {
        cast.stop_at_second_unlock().await?;
        // P reaches no other replica of the decision.
        let others: Vec<u8> = cast.replicas[0].iter().copied().filter(|it| *it != sick).collect();
        cast.hold(cast.proposer, &others);
        Ok(())
    };
    cast.write_half_locked(client, PUTS, faults).await.map(drop)
}
