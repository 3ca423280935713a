//! A seed node forgets its vote for a metadata change that only one other node knows.
//!
//! ```text
//! 1. A B C vote on the metadata. A and B are cut off, and create a table.
//! 2. B loses the end of its WAL, and then reaches all nodes but A.
//! 3. B must not vote. It would otherwise choose metadata without that table, together with C.
//! ```

use anyhow::{Context as _, Result, ensure};

use super::roles::proposer;
use super::{ALL, DOWN_AFTER, Testbed};
use crate::host::SEEDS;
use crate::writer::Writer;

pub(super) async fn run(testbed: &Testbed, client: &mut Writer) -> Result<()> {
    let a = proposer(&testbed.metadata()?).context("no proposer")?;
    let b = (a + 1) % SEEDS;
    testbed.part(&[a, b], &ALL);
    testbed.join(&[a], &[b]);
    let earlier = testbed.host(b).disk().copy();
    client.speak_to(a);
    client.define().await?;
    ensure!(testbed.ledger.defined() == 1, "two of three seed nodes have not created a table");
    testbed.host(b).request_rollback(earlier);
    testbed.until_restarted(b).await?;
    testbed.part(&[a], &[b]);
    testbed.pause(DOWN_AFTER).await;
    client.speak_to((b + 1) % SEEDS);
    client.define().await
}
