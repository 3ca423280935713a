//! Scenarios in which a lock or an unlock is late.

use anyhow::{Result, ensure};
use futures::future::join;
use harness::Consistency;
use harness::checkers::serializable::Effect::{Check, Put};
use harness::checkers::serializable::Outcome;
use tokio::time::sleep;

use super::{ASKED_AFTER, Cast, LOCKED_AFTER, PUTS};
use crate::conditional::transactions::Transactor;
use crate::scenarios::NotReached;
use crate::scenarios::conditional::SLOW_COMMIT;

/// The number of transactions whose rows are late.
const ROUNDS: usize = 3;

/// The second lock is late, so the first grows old. It must last, and must stop a rival: first a
/// single statement, and then a transaction that writes the row which this one only checks.
pub(super) async fn delay_lock(
    cast: &Cast<'_>,
    client: &mut Transactor,
    rival: &mut Transactor,
) -> Result<()> {
    let [first, second] = cast.rows;
    rival.pin(Some(cast.proposer));
    let rounds = [(PUTS, vec![(first, Put)]), ([Check, Put], vec![(second, Check), (first, Put)])];
    for (effects, of_rival) in rounds {
        let faults = async {
            let release = async {
                sleep(ASKED_AFTER).await;
                cast.release(cast.leader, &[cast.proposer]);
            };
            join(rival.write(&of_rival), release).await;
            Ok(())
        };
        let outcome = cast.write_half_locked(client, effects, faults).await?;
        ensure!(outcome == Outcome::Applied, NotReached("a commit after a late lock"));
        cast.warm_up(client).await?;
    }
    Ok(())
}

/// The second unlock is late.
///
/// ```text
/// 1. A SERIAL read sees the first row. One of the second row must then wait for its lock.
/// 2. P asks L, and must get the rows.
/// 3. The unlock arrives while a rival has the lock of the second row. That lock must stay.
/// ```
pub(super) async fn delay_unlock(
    cast: &Cast<'_>,
    client: &mut Transactor,
    rival: &mut Transactor,
) -> Result<()> {
    let leader = cast.leader;
    let proposer = cast.proposer;
    let [first, second] = cast.rows;
    let faults = async {
        cast.stop_at_second_unlock().await?;
        for (node, row) in [(leader, first), (proposer, second)] {
            rival.pin(Some(node));
            rival.read(row, Consistency::Serial).await;
        }
        cast.release(proposer, &[leader]);
        cast.until_second_is_locked(false).await
    };
    cast.write_half_locked(client, PUTS, faults).await?;
    rival.read(second, Consistency::Serial).await;
    // P leads the rival, whose lock of the first row waits for the late unlock.
    cast.hold(proposer, &[leader]);
    let faults = async {
        sleep(LOCKED_AFTER).await;
        cast.release(leader, &[proposer]);
        sleep(ASKED_AFTER).await;
        cast.release(proposer, &[leader]);
    };
    let (outcome, ()) = join(rival.write(&[(second, Put), (first, Put)]), faults).await;
    ensure!(outcome == Outcome::Applied, NotReached("a commit after a late unlock"));
    Ok(())
}

/// One peer of P commits an unlock at once, P's disk is slow, and the other peer misses it. As soon
/// as the transaction is applied, its client reads from the two that lag. It must see the row.
pub(super) async fn delay_rows(cast: &Cast<'_>, client: &mut Transactor) -> Result<()> {
    let [proposer, quick, lagging]: [u8; 3] = cast.replicas[1][..].try_into()?;
    client.pin(Some(lagging));
    client.read(cast.rows[1], Consistency::Quorum).await;
    cast.hold(proposer, &[lagging]);
    cast.hold(lagging, &[quick]);
    cast.testbed.slow_down(&[proposer], SLOW_COMMIT);
    // At QUORUM, the level would make the leader wait for a second replica.
    client.level = Consistency::One;
    let mut has_read = false;
    for _ in 0..ROUNDS {
        let outcome = cast.write_beside(client, PUTS, async { Ok(()) }).await?;
        client.pin(Some(lagging));
        let is_read = client.read(cast.rows[1], Consistency::Quorum).await;
        has_read |= is_read && outcome == Outcome::Applied;
    }
    ensure!(has_read, NotReached("a read after an applied transaction"));
    Ok(())
}
