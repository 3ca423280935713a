//! Clients without a `CLIENT_ID` share an address, and the nodes' clocks differ.
//!
//! ```text
//! 1. One client pipelines writes of a row through all nodes, with delays. The last one must win.
//! 2. Another client, whose clock is behind, changes or deletes the row. That must take effect.
//! ```

use std::time::Duration;

use anyhow::Result;
use futures::future::join_all;
use tokio::time::sleep;

use super::Testbed;
use super::merge_table::MergeTable;
use crate::host::NODES;
use crate::session::{Session, accepted};

const ROUNDS: usize = 10;

pub(super) async fn run(testbed: &Testbed) -> Result<()> {
    let (mut table, random) = (MergeTable::create(testbed, ROUNDS).await?, &testbed.random);
    let mut sessions: Vec<_> = (0..NODES).map(|it| Session::new(it, testbed)).collect();
    let mut behind = Session::new(NODES, testbed);
    let behind_us = [1_000_000, 3_000_000, 30_000_000][random.below(3)];
    let now_us = || testbed.host(0).wall_us();
    let select = format!("SELECT v FROM {} WHERE k = 0", table.name);
    while let Some(k) = table.next_key() {
        let (level, first_us) = (testbed.any_write_level(), now_us());
        let writes = (0..NODES).zip(&mut sessions).map(async |(node, session)| {
            for _ in 0..2 {
                accepted(session.send((node, level), now_us(), &select).await)?;
            }
            sleep(random.up_to(Duration::from_millis(300))).await;
            let turn = i64::from(node);
            accepted(session.send((node, level), first_us + turn, &table.set(k, turn)).await)
                .map(drop)
        });
        join_all(writes).await.into_iter().collect::<Result<()>>()?;
        let last = i64::from(NODES) - 1;
        table.expect(testbed, k, &[last], "one client's writes were reordered").await?;

        let (statement, left) = match random.below(6) {
            kind @ 0..3 => (table.delete(k, kind), &[][..]),
            _ => (table.set(k, 9), &[9][..]),
        };
        let node = u8::try_from(random.below(NODES.into()))?;
        accepted(behind.send((node, level), now_us() - behind_us, &statement).await)?;
        table.expect(testbed, k, left, "a write has lost to another client's clock").await?;
    }
    Ok(())
}
