//! A plain read follows a write that two replicas commit slowly.
//!
//! ```text
//! 1. The disks of A and C are slow, and C cannot reach B.
//! 2. B accepts and commits A's proposals, which are then chosen.
//! 3. As soon as a write is acknowledged, its client reads from C and A. It must see the write.
//! ```

use anyhow::{Result, ensure};

use super::{SLOW_COMMIT, Script};
use crate::conditional::Contender;

/// Number of writes per key.
const ROUNDS: usize = 3;

pub(super) async fn run(script: &mut Script<'_>) -> Result<()> {
    let (testbed, [a, b, c]) = (script.testbed, script.replicas);
    script.through(c, Contender::read_quorum).await;
    script.write_all(a).await?;
    testbed.part(&[b], &[c]);
    testbed.slow_down(&[a], SLOW_COMMIT);
    // C must lag behind A, and still store a read repair within the read timeout.
    testbed.slow_down(&[c], 2 * SLOW_COMMIT);
    let write_and_read = async |client: &mut Contender| {
        let is_applied = client.write().await;
        client.pin(Some(c));
        client.read_quorum().await && is_applied
    };
    let mut reads = Vec::new();
    for _ in 0..ROUNDS {
        reads.extend(script.through(a, write_and_read).await);
    }
    ensure!(reads.contains(&true), "no read has succeeded after an applied write");
    Ok(())
}
