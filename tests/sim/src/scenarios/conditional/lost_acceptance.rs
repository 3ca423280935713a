//! The responses to a proposal are lost with their connections.
//!
//! ```text
//! 1. B and C accept and commit A's proposals. Their responses do not reach A.
//! 2. The connections are reset and the network heals, well before the statements' deadline.
//! 3. A must not evaluate the statements again: they would apply twice, or be reported as failed.
//! ```

use std::time::Duration;

use anyhow::Result;
use tokio::time::sleep;

use super::{SLOW_COMMIT, Script, cut_one_way, reset_connections};

/// Number of times that the responses are lost.
const ROUNDS: usize = 3;

pub(super) async fn run(script: &mut Script<'_>) -> Result<()> {
    let (testbed, [a, b, c]) = (script.testbed, script.replicas);
    for _ in 0..ROUNDS {
        script.write_all(a).await?;
        let interrupt = async {
            cut_one_way(testbed, b, a);
            cut_one_way(testbed, c, a);
            testbed.slow_down(&[a], Duration::ZERO);
            sleep(SLOW_COMMIT).await;
            reset_connections(testbed, &[a], &[b, c]);
            testbed.join(&[a], &[b, c]);
        };
        script.interrupt_writes(interrupt).await;
        script.read_all(a).await?;
    }
    Ok(())
}
