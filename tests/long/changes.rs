//! The Python driver follows the change stream through kills, joins, decommissions and a lost disk.
//!
//! Each write has its own value, which must come in an event that is no repair. `CHANGES_WRITES`
//! sets the least number of acknowledged writes.

use std::path::Path;
use std::time::Duration;
use std::{fs, thread};

use anyhow::{Result, ensure};
use harness::cluster::READY_LIMIT;
use harness::python::{self, Python};
use harness::{Cluster, Consistency, Writer, Writers, place, threads, wait};
use parking_lot::Mutex;
use serde_json::json;

use crate::growth::leave;

/// The tables, which are named after their conflict modes.
const TABLES: [&str; 3] = ["siblings", "merge", "lww"];

const WRITERS: usize = 8;
/// The writers overwrite this many keys. No two writers share a key.
const KEYS: usize = 20 * WRITERS;
/// The writers pause, so that their writes take at least this long.
const SPREAD: Duration = Duration::from_secs(15);
/// The number of calls of [`Load::wait_share`].
const SHARES: usize = 6;

const LIMIT: Duration = Duration::from_mins(12);

/// The writers, and the values that were acknowledged.
struct Load {
    writers: Writers,
    writes_min: usize,
    values: Mutex<Vec<usize>>,
}

#[test]
fn the_python_driver_misses_no_write_through_kills_moves_and_a_lost_disk() -> Result<()> {
    let (driver, directory) = (Python::with(python::DRIVER)?, place::scratch("consumer")?);
    let directory = directory.path();
    let mut cluster = start_three_of_six()?;
    let load = Load {
        writers: Writers::new(WRITERS, Consistency::Quorum, cluster.addresses()),
        writes_min: wait::count_of("CHANGES_WRITES", 3_000)?,
        values: Mutex::default(),
    };
    let mut arguments = vec![cluster.addresses()[0].to_string(), directory.display().to_string()];
    arguments.extend(TABLES.map(str::to_owned));
    let write_and_disturb = || {
        wait::until_true("the consumer's positions", READY_LIMIT, || {
            Ok(directory.join("started").exists())
        })?;
        let write = |writer: &mut Writer<'_>| load.write(writer);
        let disturbed = load.writers.run_while(write, || disturb(&mut cluster, &load, directory));
        // This file ends the consumer, so it is written after a failure too.
        fs::write(directory.join("values"), serde_json::to_vec(&*load.values.lock())?)?;
        fs::rename(directory.join("values"), directory.join("acknowledged"))?;
        disturbed.inspect_err(|error| eprintln!("the faults ended with {error:#}"))
    };
    let consume = |_: &_| driver.run("changes.py", &arguments, LIMIT);
    let (found, ()) = threads::beside(consume, write_and_disturb)?;
    eprintln!("{}: {found}", load.writers.summary());
    ensure!(found["missing"] == json!([]), "{found}");
    ensure!(found["quiet"] == 0, "the moves have replayed a table: {found}");
    cluster.finish()
}

/// Also fills the table `quiet`, which gets no write after the consumer has started.
fn start_three_of_six() -> Result<Cluster> {
    let builder = Cluster::builder("changes-faults").shipped_timeouts().nodes(6).with_lanes();
    let mut cluster = builder.set("moves.settle=500ms").start_first(3)?;
    cluster.define_app(3, &[])?;
    for (table, mode) in TABLES.into_iter().zip(TABLES).chain([("quiet", "lww")]) {
        cluster.define(&[&format!(
            "CREATE TABLE app.{table} (k int PRIMARY KEY, v int) \
             WITH conflict = '{mode}' AND cdc = true"
        )])?;
    }
    let mut client = cluster.node(0).client()?;
    for k in 0..50 {
        client
            .run_at(&format!("INSERT INTO app.quiet (k, v) VALUES ({k}, 0)"), Consistency::All)?;
    }
    Ok(cluster)
}

fn disturb(cluster: &mut Cluster, load: &Load, directory: &Path) -> Result<()> {
    let kill = |cluster: &mut Cluster, node| {
        cluster.node(node).kill()?;
        load.wait_share()?;
        cluster.bring_up(node)
    };
    load.wait_share()?;
    kill(cluster, 0)?;
    (3..6).try_for_each(|node| cluster.node(node).start())?;
    cluster.wait_settled(6)?;
    load.wait_share()?;

    // Four of the six stores that log the following writes end before the consumer reads them.
    fs::write(directory.join("pause"), "")?;
    kill(cluster, 4)?;
    cluster.wait_alive()?;
    load.wait_share()?;
    (3..6).try_for_each(|node| leave(cluster, node))?;
    cluster.wait_settled(3)?;
    cluster.replace_disk(2)?;
    fs::remove_file(directory.join("pause"))?;
    kill(cluster, 1)?;
    cluster.wait_alive()
}

impl Load {
    /// Writes the next value of a writer, which uses all nodes in turn.
    fn write(&self, writer: &mut Writer<'_>) {
        let v = writer.number + WRITERS * writer.step;
        let table = TABLES[v % TABLES.len()];
        // Without a context, a second write would add a sibling and repeat the first value.
        let k = if table == "siblings" { v } else { v % KEYS };
        if writer.run(&format!("INSERT INTO app.{table} (k, v) VALUES ({k}, {v})")).is_ok() {
            self.values.lock().push(v);
        }
        if writer.step % 30 == 29 {
            writer.disconnect();
        }
        thread::sleep(SPREAD / u32::try_from(self.writes_min / WRITERS + 1).unwrap_or(u32::MAX));
    }

    /// Waits until one more share of the writes is acknowledged.
    fn wait_share(&self) -> Result<()> {
        self.writers.wait_acknowledged(self.writes_min.div_ceil(SHARES))
    }
}
