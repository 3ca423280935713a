//! Nodes of two releases detect each other's rollbacks, and take no upgrade for one.

use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::{log, place};

use super::{PREVIOUS, cluster_of, released, restart_with, start_and_wait};

/// Nodes announce a higher write time bound about every two seconds.
const LOST_TIME: Duration = Duration::from_secs(7);

#[test]
fn each_release_is_a_witness_of_the_other() -> Result<()> {
    let ((old, _directory), new) = (released(PREVIOUS)?, place::binary()?);
    let mut cluster = cluster_of(&old).nodes(2).listed(&[log::ROLLED_BACK]).start()?;
    for (round, [witness, victim]) in [[&new, &old], [&old, &new]].into_iter().enumerate() {
        restart_with(&mut cluster, 0, witness)?;
        cluster.node(1).stop()?;
        cluster.node(1).back_up()?;
        cluster.node(1).replace_program(victim.clone());
        start_and_wait(&mut cluster, 1)?;
        assert_eq!(cluster.node(1).log()?.matches(log::ROLLED_BACK).count(), round);
        thread::sleep(LOST_TIME);
        cluster.node(1).kill()?;
        cluster.node(1).go_back()?;
        start_and_wait(&mut cluster, 1)?;
    }
    restart_with(&mut cluster, 0, &new)?;
    assert_eq!(cluster.node(1).log()?.matches(log::ROLLED_BACK).count(), 2);
    ensure!(!cluster.node(0).log()?.contains(log::ROLLED_BACK), "an intact store was renewed");
    cluster.finish()
}
