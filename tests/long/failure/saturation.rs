//! CPU saturation does not get any node marked down.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::{Cluster, Consistency, Writer, Writers, threads, wait};

use super::{TABLES, assert_all_live_on, hosts, wait_all_up};

/// Duration of the load. `SATURATION_S` overrides it.
const BUSY: Duration = Duration::from_secs(20);

/// How many loops compete with the nodes for each core.
const LOOPS_A_CORE: usize = 2;

/// How many clients write and read without a pause.
const CLIENTS: usize = 16;

#[test]
fn no_node_is_marked_down_while_all_cores_are_busy() -> Result<()> {
    let time = wait::duration_of("SATURATION_S", BUSY)?;
    let cluster = Cluster::builder("saturation").shipped_timeouts().start_app(TABLES)?;
    let hosts = hosts(&cluster)?;
    wait_all_up(&cluster, &hosts)?;
    let cores = thread::available_parallelism()?.get();
    let spin = |stop: &AtomicBool| {
        while !stop.load(Ordering::Relaxed) {
            std::hint::spin_loop();
        }
        Ok(())
    };
    let step = |writer: &mut Writer<'_>| {
        let client = writer.number;
        let key = writer.step % 1_000;
        writer.write(&format!("UPDATE app.load SET v = 'client {client}' WHERE k = {key}"));
        writer.read(&format!("SELECT v FROM app.load WHERE k = {key}"));
    };
    let writers = Writers::new(CLIENTS, Consistency::Quorum, cluster.addresses());
    let lived_on = threads::beside(
        |stop| threads::each(0..cores * LOOPS_A_CORE, |_| spin(stop)),
        || writers.run_while(step, || assert_all_live_on(&cluster, &hosts, time)),
    );
    eprintln!("{time:?} on {cores} busy cores: {}", writers.summary());
    lived_on?;
    ensure!(writers.acknowledged() > 0, "the cluster did nothing");
    cluster.finish()
}
