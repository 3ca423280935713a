//! Replicas lose power while a proposal waits for their disks.
//!
//! ```text
//! 1. The disks of B and C hang, and sometimes A's too. Clients write through A.
//! 2. The nodes with hanging disks lose power and restart.
//! 3. A is cut off. B and C must have every write that was acknowledged.
//! ```

use anyhow::Result;

use super::{ALL, Script};
use crate::conditional::Contender;
use crate::scenarios::{HANGS, RESTARTED_AFTER};

pub(super) async fn run(script: &mut Script<'_>) -> Result<()> {
    let (testbed, replicas @ [a, b, _]) = (script.testbed, script.replicas);
    let hanging = &replicas[testbed.random.below(2)..];
    script.write_all(a).await?;
    testbed.slow_down(hanging, HANGS);
    script.through(a, Contender::write).await;
    testbed.cut_power(hanging).await?;
    testbed.pause(RESTARTED_AFTER).await;
    testbed.part(&[a], &ALL);
    script.read_and_write_some(b).await
}
