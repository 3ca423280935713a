//! Two or three clients each pipeline two writes of one row, which must end with a second write.
//!
//! Each replica gets one client's second write, and then the first write of the next client. Most
//! rounds stall disks. Afterwards, another client's DELETE must remove all that is left.

use std::time::Duration;

use anyhow::{Result, ensure};
use futures::future::{join, join_all};
use tokio::time::sleep;

use super::Testbed;
use super::merge_table::{MergeTable, is_clean};
use crate::session::Session;

const ROUNDS: usize = 20;
const STALL: Duration = Duration::from_millis(200);

pub(super) async fn run(testbed: &Testbed) -> Result<()> {
    let (mut table, random) = (MergeTable::create(testbed, ROUNDS).await?, &testbed.random);
    let names = (0..).zip(["a", "a", "b", "b", "c", "c"]);
    let mut sessions: Vec<_> = names.map(|(it, id)| Session::named(it, id, testbed)).collect();
    let mut deleter = Session::named(6, "d", testbed);
    let mut checked_rounds = 0;
    while let Some(k) = table.next_key() {
        let (clients, level) = (2 + random.below(4) / 3, testbed.any_write_level());
        let now_us = testbed.host(0).wall_us();
        let writes = sessions[..2 * clients].iter_mut().enumerate().map(async |(at, session)| {
            let (is_first, turn) = (at % 2 == 0, i64::try_from(at).ok()?);
            let statement = match random.below(8) {
                kind @ 0..3 if is_first => table.delete(k, kind),
                3 if is_first => {
                    format!("BEGIN BATCH {}; {}; APPLY BATCH", table.set(k, turn), table.set(at, 0))
                }
                _ => table.set(k, turn),
            };
            sleep(random.up_to(Duration::from_millis(60)) * u32::from(is_first)).await;
            let node = table.replicas[(at / 2 + usize::from(is_first)) % clients];
            session.send((node, level), now_us + turn, &statement).await
        });
        let any = table.replicas[random.below(3)];
        let responses = match random.below(8) {
            0 => testbed.stall(any, join_all(writes)).await,
            1 | 2 => join_all(writes).await,
            _ => {
                // While all disks are busy with another row, the writes read and queue their stamps.
                testbed.slow_down(&table.replicas, STALL);
                let other_row = format!("DELETE FROM {} WHERE k = {k} AND c = 1", table.name);
                let queued = async {
                    sleep(STALL / 3).await;
                    testbed.slow_down(&table.replicas, Duration::ZERO);
                    join_all(writes).await
                };
                join(deleter.send((any, level), 0, &other_row), queued).await.1
            }
        };
        if responses.into_iter().all(is_clean) {
            checked_rounds += 1;
            table.expect(testbed, k, &[1, 3, 5], "clients have cancelled each other").await?;
            if is_clean(deleter.send((any, level), 0, &table.delete(k, random.below(3))).await) {
                table.expect(testbed, k, &[], "a DELETE has kept an earlier write").await?;
            }
        }
    }
    ensure!(checked_rounds > 0, "each round had an error or a warning");
    Ok(())
}
