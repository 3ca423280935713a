//! One sick node of five neither fails requests nor undoes writes.
//!
//! Each node has one client for each conflict mode. The clients share their rows, send no timestamps,
//! and check every read against the history of the writes.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicI64};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::checkers::WriteOutcome;
use harness::checkers::refusals::fate;
use harness::checkers::table::{FoundRows, RowChange, RowKey, TableHistory};
use harness::cluster::READY_LIMIT;
use harness::cql::Ask;
use harness::sickness::Sickness;
use harness::{Client, Cluster, Consistency, Node, TestRng, Writer, Writers, wait};
use parking_lot::Mutex;

const NODES: usize = 5;
const VICTIM: usize = 1;
const MODES: [&str; 3] = ["siblings", "merge", "lww"];
const PARTITIONS: usize = 20;

/// Requests through healthy nodes may fail for this long after a fault has begun.
const GRACE: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_secs(10);

/// Each client takes this many steps after the grace period, and again after the healing.
const STEPS: usize = 25;
const THINK: Duration = Duration::from_millis(40);

/// The clients of one fault.
#[derive(Default)]
struct Load {
    /// The clustering key of their rows.
    row: usize,
    histories: [Mutex<TableHistory>; MODES.len()],
    /// Orders the events of the histories.
    ticks: AtomicI64,
    /// Whether requests through the healthy nodes must succeed.
    is_strict: AtomicBool,
    /// Whether the victim's LWW writes may win against later ones.
    is_clock_wrong: AtomicBool,
    problems: Mutex<Vec<String>>,
}

#[test]
fn each_kind_of_sick_node_fails_no_request_and_undoes_no_write() -> Result<()> {
    // The timeout allows for a busy machine. A fault lasts until the requests have ended.
    let builder = Cluster::builder("sick-node").shipped_timeouts().set("timeouts.write=4s");
    let builder = builder.nodes(NODES).without_lag().with_sickness(VICTIM);
    let cluster = builder.start_app(&[])?;
    for mode in MODES {
        cluster.define(&[&format!(
            "CREATE TABLE app.{mode} (p int, c int, v bigint, PRIMARY KEY (p, c)) \
             WITH conflict = '{mode}' AND sloppy_quorum = false"
        )])?;
    }
    let faults = [
        Sickness::FullDisk(1 << 20),
        Sickness::HangingSync,
        Sickness::Pause,
        Sickness::ClockAhead(240),
    ];
    for (row, sickness) in faults.into_iter().enumerate() {
        let is_clock_wrong = matches!(sickness, Sickness::ClockAhead(_)).into();
        let load = Load { row, is_clock_wrong, ..Load::default() };
        load.run(&cluster, sickness).with_context(|| format!("with {sickness:?}"))?;
    }
    cluster.finish()
}

#[test]
fn a_full_disk_warns_once_of_metadata_that_it_cannot_store() -> Result<()> {
    let builder = Cluster::builder("full-metadata").nodes(3).with_sickness(VICTIM);
    let cluster = builder.start_app(&["CREATE TABLE app.t (k int PRIMARY KEY)"])?;
    let victim = &cluster.nodes()[VICTIM];
    let full_disk = Sickness::FullDisk(1 << 20);
    full_disk.begin(victim)?;
    victim.wait_logged("is_full=true")?;
    let mut client = cluster.nodes()[0].client()?;
    client.run("ALTER TABLE app.t ADD v int")?;
    for key in 0..100 {
        client.run_at(&format!("INSERT INTO app.t (k) VALUES ({key})"), Consistency::One)?;
    }
    let warning = "could not store newer cluster metadata";
    victim.wait_logged(warning)?;
    full_disk.end(victim)?;
    cluster.wait_schema()?;
    let output = victim.log()?;
    let details: Vec<_> = output.lines().filter_map(|it| Some(it.split_once(warning)?.1)).collect();
    let epochs: BTreeSet<_> = details.iter().map(|it| it.split("error=").next()).collect();
    ensure!(details.len() == epochs.len(), "{details:#?}");
    cluster.finish()
}

impl Load {
    fn run(&self, cluster: &Cluster, sickness: Sickness) -> Result<()> {
        let writers = Writers::new(NODES * MODES.len(), Consistency::Quorum, cluster.addresses());
        let writers = writers.pinned();
        let random = Mutex::new(TestRng::new("the clients"));
        let step = |writer: &mut Writer<'_>| {
            let random = random.lock().split();
            self.step(writer, random);
            Ok(())
        };
        let disturbed = writers.try_run_while(step, || self.disturb(cluster, sickness, &writers));
        // A failed request explains a lack of progress.
        self.check().and(disturbed)?;
        let mut client = cluster.nodes()[VICTIM].client()?;
        for table in 0..MODES.len() {
            for partition in 0..=PARTITIONS {
                self.read(&mut client, table, partition, "=")?;
            }
        }
        self.check()
    }

    fn disturb(&self, cluster: &Cluster, sickness: Sickness, writers: &Writers) -> Result<()> {
        let victim = &cluster.nodes()[VICTIM];
        let mut early_client = victim.client()?;
        writers.wait_requests(5, |_| true)?;
        sickness.begin(victim)?;
        let began = wait::now();
        if sickness == Sickness::Pause {
            self.send_to_paused(&mut early_client)?;
        }
        thread::sleep(GRACE);
        sickness.begin(victim)?;
        self.is_strict.store(true, SeqCst);
        self.write_last_partition(&cluster.nodes()[0])?;
        writers.wait_requests(STEPS, |it| sickness != Sickness::Pause || it % NODES != VICTIM)?;
        match sickness {
            Sickness::Pause => thread::sleep(PAUSE.saturating_sub(began.elapsed())),
            Sickness::FullDisk(_) => ensure!(victim.log()?.contains("is_full=true")),
            Sickness::HangingSync => ensure!(victim.log()?.contains("is_stalled=true")),
            Sickness::ClockAhead(_) => ensure!(is_ahead(victim)?),
            Sickness::FailingSync | Sickness::FailingReads => unreachable!("the node would exit"),
        }
        sickness.end(victim)?;
        if self.is_clock_wrong.load(SeqCst) {
            wait::until_true("right timestamps", 2 * GRACE, || Ok(!is_ahead(victim)?))?;
            self.is_clock_wrong.store(false, SeqCst);
        }
        // Otherwise the other nodes would avoid the victim before its next fault.
        wait::until_true("a healthy disk", READY_LIMIT, || {
            let log = victim.log()?;
            Ok(log.rfind("the disk is sick") <= log.rfind("the disk has recovered"))
        })?;
        cluster.wait_alive()?;
        writers.wait_requests(STEPS, |_| true)
    }

    /// Sends writes that are not in the histories, because the node must never execute them.
    fn send_to_paused(&self, client: &mut Client) -> Result<()> {
        for (stream, mode) in (1..).zip(MODES) {
            let update =
                format!("UPDATE app.{mode} SET v = -1 WHERE p = {PARTITIONS} AND c = {}", self.row);
            client.send_query(stream, &update, &Ask::at(Consistency::Quorum))?;
        }
        Ok(())
    }

    /// Writes the rows that the clients leave alone, so that nothing hides a late write.
    fn write_last_partition(&self, node: &Node) -> Result<()> {
        let mut client = node.client()?;
        let key = (PARTITIONS, self.row);
        (0..MODES.len()).try_for_each(|table| self.write(&mut client, table, key, false))
    }

    fn check(&self) -> Result<()> {
        let problems = self.problems.lock();
        ensure!(problems.is_empty(), "{problems:#?}");
        Ok(())
    }

    /// Reads and writes a row of the client's table through the client's node.
    fn step(&self, writer: &mut Writer<'_>, mut random: TestRng) {
        let node = writer.number % NODES;
        let table = writer.number / NODES;
        let must_succeed = node != VICTIM && self.is_strict.load(SeqCst);
        let mut partition = random.below(PARTITIONS);
        if node == VICTIM && MODES[table] == "lww" && self.is_clock_wrong.load(SeqCst) {
            // No row is written twice with timestamps that may be wrong.
            partition = PARTITIONS + 1 + writer.step;
        }
        let outcome = writer.request(|client| {
            self.read(client, table, partition, ["=", ">="][random.below(2)])?;
            self.write(client, table, (partition, self.row), random.below(5) == 0)
        });
        if must_succeed && let Err(error) = outcome {
            self.problems.lock().push(format!("through node {node}: {error:#}"));
        }
        thread::sleep(THINK);
    }

    fn write(&self, client: &mut Client, table: usize, key: RowKey, deletes: bool) -> Result<()> {
        let mode = MODES[table];
        let row = format!("WHERE p = {} AND c = {}", key.0, key.1);
        let value = self.tick();
        let mut using = String::new();
        if mode == "siblings" && !deletes {
            let context = client.context_of(&format!("app.{mode} {row}"))?;
            using = format!("USING CONTEXT {context}");
        }
        let (change, statement) = if deletes {
            (RowChange::Delete, format!("DELETE FROM app.{mode} {row}"))
        } else {
            (RowChange::Set(value), format!("UPDATE app.{mode} {using} SET v = {value} {row}"))
        };
        let number = self.histories[table].lock().begin(&[key], change, value);
        let reply = client.query_at(&statement, Consistency::Quorum)?;
        self.histories[table].lock().end(number, fate(&reply), self.tick());
        ensure!(fate(&reply) == WriteOutcome::Acknowledged, "{statement}: {reply:?}");
        Ok(())
    }

    /// Checks a row. The `relation` makes it a point read or a range read.
    fn read(&self, client: &mut Client, table: usize, p: usize, relation: &str) -> Result<()> {
        let c = self.row;
        let select =
            format!("SELECT v FROM app.{} WHERE p = {p} AND c {relation} {c}", MODES[table]);
        let began = self.tick();
        let rows = client.rows_at(&select, Consistency::Quorum)?;
        let during = began..self.tick();
        let mut found = FoundRows::new();
        for row in 0..rows.count() {
            found.entry((p, c)).or_default().push(rows.integer_at(row, 0)?);
        }
        let keys = (p, c)..(p, c + 1);
        let wrong = self.histories[table].lock().check(keys, &|_| true, &during, &during, &found);
        self.problems.lock().extend(wrong.iter().map(|it| format!("{select}: {it}")));
        Ok(())
    }

    fn tick(&self) -> i64 {
        self.ticks.fetch_add(1, SeqCst)
    }
}

/// Whether a node gives a write a timestamp of the future.
fn is_ahead(node: &Node) -> Result<bool> {
    let mut client = node.client()?;
    let row = format!("WHERE p = -1 AND c = {}", wait::wall_us() % i64::from(i32::MAX));
    client.run_at(&format!("UPDATE app.lww SET v = 0 {row}"), Consistency::Quorum)?;
    let select = format!("SELECT writetime(v) FROM app.lww {row}");
    Ok(client.rows_at(&select, Consistency::Quorum)?.integer_at(0, 0)? > wait::wall_us())
}
