//! One replica commits a proposal, and is cut off before the proposer learns that.
//!
//! ```text
//! 1. A's proposals reach only C, which commits them. C's responses are lost, and C is cut off.
//! 2. In one variant, D replaces A. D fetches the rows of A and B, which lack those writes.
//! 3. Clients read and write without C. They must see the writes, because C has them in its rows.
//! ```

use anyhow::{Result, bail};
use schema::MetadataChange;

use super::{ALL, CLOCK_AHEAD_US, Script, cut_one_way, reset_connections};
use crate::scenarios::{NotReached, member_at, replicas};

/// The number of times that the scenario proposes the move and waits for it. The metadata register
/// must first detect that C is down.
const MOVE_ATTEMPTS: usize = 3;

pub(super) async fn run(script: &mut Script<'_>) -> Result<()> {
    commit_only_at_c(script).await?;
    script.read_and_write_some(script.replicas[0]).await
}

pub(super) async fn run_with_move(script: &mut Script<'_>) -> Result<()> {
    let (testbed, [a, b, _]) = (script.testbed, script.replicas);
    let metadata = testbed.metadata()?;
    let host = member_at(&metadata, a)?.host;
    testbed.host(a).jump(CLOCK_AHEAD_US);
    commit_only_at_c(script).await?;
    testbed.host(a).set_weight(0);
    for _ in 0..MOVE_ATTEMPTS {
        testbed.order(b, MetadataChange::SetWeight { host, weight: 0 });
        let has_left = |_: &_| !replicas(&testbed.hosts, &testbed.ledger).contains(&a);
        if testbed.until(has_left).await.is_some() {
            return script.read_and_write_some(b).await;
        }
    }
    bail!(NotReached("the end of the move"))
}

async fn commit_only_at_c(script: &mut Script<'_>) -> Result<()> {
    let (testbed, [a, b, c]) = (script.testbed, script.replicas);
    script.write_all(a).await?;
    let interrupt = async {
        testbed.part(&[a], &[b]);
        testbed.part(&[c], &ALL);
        testbed.join(&[a], &[c]);
        cut_one_way(testbed, c, a);
    };
    script.interrupt_writes(interrupt).await;
    testbed.part(&[c], &ALL);
    reset_connections(testbed, &[a], &[b, c]);
    testbed.join(&[a], &[b]);
    Ok(())
}
