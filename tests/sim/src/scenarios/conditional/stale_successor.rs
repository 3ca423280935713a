//! A replica that has missed writes becomes the proposer, and its clock is behind.
//!
//! ```text
//! 1. A's clock is ahead. A and C apply writes that do not reach B.
//! 2. A is cut off, and B takes over.
//! 3. B must evaluate conditions on C's rows, and must stamp its writes above A's.
//! ```

use anyhow::Result;

use super::{ALL, CLOCK_AHEAD_US, Script, reset_connections};

pub(super) async fn run(script: &mut Script<'_>) -> Result<()> {
    let (testbed, [a, b, c]) = (script.testbed, script.replicas);
    testbed.host(a).jump(CLOCK_AHEAD_US);
    testbed.part(&[a], &[b]);
    script.write_all(a).await?;
    // C keeps the latest proposals of each table, and B recovers them. These writes replace them.
    script.through(a, async |client| testbed.random.below(2) == 0 && client.write().await).await;
    testbed.part(&[a], &ALL);
    reset_connections(testbed, &[a], &[b]);
    script.write_all(b).await?;
    script.read_all(c).await
}
