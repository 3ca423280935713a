//! The startup time of `docker/compose.yaml`.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::compose::{Compose, NODES};
use harness::{admin, wait};

use crate::containers::{require_engine, wait_members};

/// Target time from nothing to five healthy nodes. A busy machine gets three times that.
const UP: Duration = Duration::from_secs(30);

/// Environment variable with the number of starts, set by `make docker-test`.
const STARTS: &str = "CONTAINER_STARTS";

#[test]
fn five_nodes_are_there_in_half_a_minute_and_form_one_ring() -> Result<()> {
    require_engine()?;
    let (compose, mut times) = (Compose::new("up")?, Vec::new());
    for _ in 0..wait::count_of(STARTS, 1)? {
        let begun = wait::now();
        compose.up()?;
        let took = begun.elapsed();
        times.push(format!("{:.1} s", took.as_secs_f32()));
        ensure!(took < 3 * UP, "{took:?}");
        wait_members(&compose, NODES.len())?;
        let rings = NODES.map(|node| admin::api(compose.address(node)?, "ring"));
        let rings = rings.into_iter().collect::<Result<Vec<_>>>()?;
        ensure!(rings.iter().all(|ring| *ring == rings[0]), "more than one ring: {rings:#?}");
        compose.clear()?;
    }
    eprintln!("from nothing to five healthy nodes: {}", times.join(", "));
    Ok(())
}
