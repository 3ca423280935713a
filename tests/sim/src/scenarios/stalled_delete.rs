//! One client deletes a CQL partition while its earlier write is in flight.
//!
//! ```text
//! 1. A replica does not respond, so a DELETE at ALL is refused. The earlier write must stay.
//! 2. The earlier write waits for a stalled disk. The DELETE must remove it, or warn.
//! ```

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::future::join_all;
use harness::Consistency::{All, Quorum};
use harness::Reply;
use harness::cql::code::READ_TIMEOUT;
use tokio::time::sleep;

use super::Testbed;
use super::merge_table::{MergeTable, is_clean};
use crate::host::address;
use crate::session::Session;

const ROUNDS: usize = 7;

pub(super) async fn run(testbed: &Testbed) -> Result<()> {
    let mut table = MergeTable::create(testbed, ROUNDS).await?;
    let mut sessions = [0, 1, 2].map(|it| Session::named(it, "client", testbed));
    let [fast, slow, _] = table.replicas;
    let k = table.next_key().context("no key")?;

    testbed.fabric.hold_responses(address(slow), address(fast), true);
    let deleted = sessions[0].send((fast, All), 2, &table.delete(k, 0)).await;
    testbed.fabric.hold_responses(address(slow), address(fast), false);
    let deleted = deleted.context("the DELETE got no response")?.reply;
    let has_timed_out = matches!(&deleted, Reply::Refused(error) if error.code == READ_TIMEOUT);
    ensure!(has_timed_out, "a DELETE at ALL without a replica returns {deleted:?}");
    let written = sessions[0].send((fast, Quorum), 1, &table.set(k, 1)).await;
    ensure!(is_clean(written), "the write after a refused DELETE has an error or a warning");
    table.expect(testbed, k, &[1], "a refused DELETE has cancelled a write").await?;

    while let Some(k) = table.next_key() {
        // The first statement occupies the disk, so the second is neither stamped nor sent.
        let statements = [table.delete(k, 1), table.set(k, 1), table.delete(k, 0)];
        let level = testbed.any_write_level();
        let sent =
            (0..).zip(&mut sessions).zip(&statements).map(async |((turn, session), text)| {
                sleep(Duration::from_millis(30) * turn).await;
                let node = if turn < 2 { slow } else { fast };
                session.send((node, level), turn.into(), text).await
            });
        if is_clean(testbed.stall(slow, join_all(sent)).await.pop().flatten()) {
            table.expect(testbed, k, &[], "a DELETE has missed an earlier write").await?;
        }
    }
    Ok(())
}
