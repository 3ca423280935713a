//! Sends the same requests to several clusters in lockstep, and compares their CPU time.
//!
//! Every cluster gets a window of requests, and the next window starts when all have responded.
//! The rates are therefore equal, and changes of the machine's speed affect all clusters alike.
//!
//! Invariant: every loop has a deadline, which it exceeds by at most one window.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::Range;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use harness::cluster::Builder;
use harness::cql::{self, Ask, Batch, BatchStatement, opcode};
use harness::{Client, Cluster, Consistency, TestRng, admin, wait};

use super::cassandra::Cassandra;
use super::{Programs, RATIO_MAX, cpu, sstables};

/// The keyspace, for which `$` stands in a statement.
pub(super) const KEYSPACE: &str = "starling_lockstep";

const BASELINE: &str = "baseline";

const SCHEMA_LIMIT: Duration = Duration::from_mins(1);
const FILL_LIMIT: Duration = Duration::from_mins(10);

/// How often a fill sends a window in which a request has failed.
const FILL_ATTEMPTS: usize = 3;

/// The numbers of measured requests start at the time in microseconds, modulo these 12 days.
const NUMBERS: usize = 1 << 40;

/// The page size of Cassandra's drivers.
const PAGE_ROWS: i32 = 5_000;

/// A request at QUORUM, with a timestamp as drivers send it.
pub(super) enum Request {
    Unprepared(String),
    Prepared(String, Vec<Vec<u8>>),
    Batch { is_logged: bool, statement: &'static str, rows: Vec<Vec<Vec<u8>>> },
}

/// The inputs from which a request is made. All sides get the same number and random values.
pub(super) struct Draw {
    pub(super) number: usize,
    pub(super) random: TestRng,
    /// The [`Side::size`] of the receiver.
    pub(super) size: usize,
}

/// A kind of request.
#[derive(Clone, Copy)]
pub(super) struct Workload {
    pub(super) name: &'static str,
    /// The number of requests in a window.
    in_flight: usize,
    request: fn(&mut Draw) -> Request,
}

/// One of the compared clusters, with a connection to each node.
pub(super) struct Side {
    pub(super) name: &'static str,
    /// The size of its data set, for workloads whose keys depend on it.
    pub(super) size: usize,
    servers: Servers,
    clients: Vec<Client>,
    prepared: BTreeMap<String, Vec<u8>>,
    last_timestamp_us: i64,
}

enum Servers {
    Starling(Box<Cluster>),
    Cassandra(Cassandra),
}

/// What the requests of a workload have taken.
#[derive(Clone, Default)]
pub(super) struct Usage {
    /// The number of requests to each side.
    requests: u32,
    elapsed: Duration,
    /// The CPU time of each side.
    cpu: Vec<CpuTime>,
}

/// The CPU time of all nodes of a side, in seconds.
#[derive(Clone, Copy, Default)]
struct CpuTime {
    total: f64,
    /// The part that flushes and compactions have taken. It is 0 for Cassandra.
    compaction: f64,
}

impl Request {
    pub(super) fn prepared(statement: &str, values: impl Into<Vec<Vec<u8>>>) -> Self {
        Self::Prepared(statement.to_owned(), values.into())
    }
}

impl Workload {
    pub(super) const fn new(
        name: &'static str,
        in_flight: usize,
        request: fn(&mut Draw) -> Request,
    ) -> Self {
        Self { name, in_flight, request }
    }
}

impl Draw {
    /// Returns a random `bigint` below `bound`.
    pub(super) fn key(&mut self, bound: usize) -> Vec<u8> {
        bigint(self.random.below(bound))
    }
}

impl Side {
    /// Starts a cluster of this build, and one of the baseline if there is one.
    pub(super) fn start(programs: &Programs, builder: fn(&str) -> Builder) -> Result<Vec<Self>> {
        let baseline = programs.baseline.iter().map(|program| (BASELINE, program));
        let start = |(name, program): (_, &String)| {
            let cluster = builder(program).start()?;
            Self::connect(name, &cluster.addresses(), Servers::Starling(Box::new(cluster)))
        };
        [("Starling", &programs.starling)].into_iter().chain(baseline).map(start).collect()
    }

    /// Connects to Cassandra, and drops the tables that an interrupted run has left.
    pub(super) fn cassandra(cassandra: &Cassandra) -> Result<Self> {
        cassandra.drop_tables()?;
        Self::connect("Cassandra", &cassandra.nodes, Servers::Cassandra(cassandra.clone()))
    }

    /// Creates the tables, and waits until all nodes know them. Cassandra has no conflict modes,
    /// and tables with counters have their own.
    pub(super) fn define(&mut self, mode: &str, tables: &[&str]) -> Result<()> {
        let factor = self.clients.len();
        let keyspace = cql::simple_keyspace(&format!("IF NOT EXISTS {KEYSPACE}"), factor);
        self.clients[0].run(&keyspace)?;
        for table in tables {
            let has_mode = self.cluster().is_ok() && !table.contains("counter");
            let option = if has_mode { format!("WITH conflict = '{mode}'") } else { String::new() };
            let create = format!("CREATE TABLE IF NOT EXISTS {KEYSPACE}.{table} {option}");
            self.clients[0].run(&create)?;
            let (name, _) = table.split_once(' ').context("a table has no columns")?;
            let select = format!("SELECT * FROM {KEYSPACE}.{name}");
            for client in &mut self.clients {
                wait::until_ok(&select, SCHEMA_LIMIT, || client.prepared_id(&select))?;
            }
        }
        match &self.servers {
            Servers::Starling(_) => Ok(()),
            Servers::Cassandra(cassandra) => cassandra.wait_schema(),
        }
    }

    pub(super) fn cluster(&mut self) -> Result<&mut Cluster> {
        match &mut self.servers {
            Servers::Starling(cluster) => Ok(cluster),
            Servers::Cassandra(_) => bail!("the benchmark has not started Cassandra's nodes"),
        }
    }

    /// Waits until the nodes have no compaction left to do. Cassandra first flushes `table`,
    /// because its memtables would keep all rows.
    pub(super) fn wait_compacted(&self, table: &str) -> Result<()> {
        match &self.servers {
            Servers::Starling(cluster) => sstables::wait_compacted(cluster),
            Servers::Cassandra(cassandra) => cassandra.flush(table).map(drop),
        }
    }

    /// Returns the size of one replica's SSTables of `table`, which must be the only table.
    pub(super) fn stored_bytes(&mut self, table: &str) -> Result<u64> {
        match &mut self.servers {
            Servers::Starling(cluster) => sstables::stored_bytes(cluster),
            Servers::Cassandra(cassandra) => cassandra.flush(table),
        }
    }

    /// Restarts all nodes, which then have nothing in memory that earlier requests have left.
    pub(super) fn restart(&mut self) -> Result<()> {
        let cluster = self.cluster()?;
        (0..cluster.nodes().len()).try_for_each(|index| cluster.node(index).stop())?;
        cluster.rejoin_all()?;
        self.clients =
            cluster.addresses().into_iter().map(Client::connect).collect::<Result<_>>()?;
        self.prepared.clear();
        Ok(())
    }

    /// Stops the nodes that the benchmark has started. Cassandra drops its tables instead, so that
    /// their compactions do not count for later workloads.
    pub(super) fn finish(self) -> Result<()> {
        match self.servers {
            Servers::Starling(cluster) => cluster.finish(),
            Servers::Cassandra(cassandra) => cassandra.drop_tables(),
        }
    }

    fn connect(name: &'static str, nodes: &[IpAddr], servers: Servers) -> Result<Self> {
        let clients = nodes.iter().copied().map(Client::connect).collect::<Result<_>>()?;
        let prepared = BTreeMap::new();
        Ok(Self { name, size: 0, servers, clients, prepared, last_timestamp_us: 0 })
    }

    fn cpu_time(&self) -> Result<CpuTime> {
        let mut time = CpuTime::default();
        match &self.servers {
            Servers::Starling(cluster) => {
                for node in cluster.nodes() {
                    time.total += admin::cpu_seconds(node.address())?;
                    time.compaction += cpu::compaction_seconds(node.process_id()?)?;
                }
            }
            Servers::Cassandra(cassandra) => time.total = cassandra.cpu_seconds()?,
        }
        Ok(time)
    }

    /// Returns the id of a statement, which is prepared on all nodes when it is first used.
    fn id_of(&mut self, statement: &str) -> Result<&[u8]> {
        if !self.prepared.contains_key(statement) {
            for client in &mut self.clients {
                let id = client.prepared_id(&statement.replace('$', KEYSPACE))?;
                self.prepared.insert(statement.to_owned(), id);
            }
        }
        Ok(&self.prepared[statement])
    }

    fn encode(&mut self, stream: i16, request: Request) -> Result<Vec<u8>> {
        self.last_timestamp_us = wait::wall_us().max(self.last_timestamp_us + 1);
        let timestamp_us = self.last_timestamp_us;
        let level = Consistency::Quorum;
        let (opcode, body) = match request {
            Request::Unprepared(text) => {
                let ask = Ask { timestamp_us: Some(timestamp_us), ..Ask::at(level) };
                (opcode::QUERY, cql::query_body(&text.replace('$', KEYSPACE), &ask))
            }
            Request::Prepared(statement, values) => {
                (opcode::EXECUTE, execute_body(self.id_of(&statement)?, &values, timestamp_us)?)
            }
            Request::Batch { is_logged, statement, rows } => {
                let id = BatchStatement::Prepared(self.id_of(statement)?);
                let bind = |row: Vec<_>| (id, row.into_iter().map(Some).collect());
                let statements = rows.into_iter().map(bind).collect();
                let kind = u8::from(!is_logged);
                let batch = Batch { kind, statements, level, timestamp: Some(timestamp_us) };
                (opcode::BATCH, cql::batch_body(&batch))
            }
        };
        Ok(cql::frame_bytes(4, stream, opcode, &body))
    }
}

impl Usage {
    /// Returns the CPU time of one request on a side.
    pub(super) fn cpu_us(&self, side: usize) -> f64 {
        self.cpu[side].total * 1e6 / f64::from(self.requests)
    }

    /// Returns the CPU time of the first side as a share of another's.
    fn share_of(&self, side: usize) -> f64 {
        self.cpu[0].total / self.cpu[side].total
    }

    /// Like [`Self::share_of`], but without flushes and compactions.
    fn foreground_share_of(&self, side: usize) -> f64 {
        let seconds = |time: CpuTime| time.total - time.compaction;
        seconds(self.cpu[0]) / seconds(self.cpu[side])
    }

    fn add(&mut self, other: &Self) {
        self.requests += other.requests;
        self.elapsed += other.elapsed;
        self.cpu.resize(other.cpu.len(), CpuTime::default());
        for (sum, time) in self.cpu.iter_mut().zip(&other.cpu) {
            sum.total += time.total;
            sum.compaction += time.compaction;
        }
    }

    fn print(&self, name: &str, baseline: Option<usize>) {
        let sides = 0..self.cpu.len();
        let costs = sides.clone().map(|side| format!("{:.1} µs", self.cpu_us(side)));
        let shares = sides.skip(1).map(|side| self.share_of(side));
        let shares = shares.chain(baseline.map(|side| self.foreground_share_of(side)));
        let cells: Vec<_> = costs.chain(shares.map(|share| format!("{share:.2}"))).collect();
        let rate = f64::from(self.requests) / self.elapsed.as_secs_f64();
        println!("| {name} | {rate:.0} | {} |", cells.join(" | "));
    }
}

/// Encodes a `bigint` or a `timestamp`.
pub(super) fn bigint(number: usize) -> Vec<u8> {
    (number as u64).to_be_bytes().to_vec()
}

/// Prints the head of a Markdown table.
pub(super) fn print_head(columns: &[String]) {
    println!("\n| {} |\n|{}", columns.join(" | "), " --- |".repeat(columns.len()));
}

/// Sends the requests with these numbers, which must all succeed.
pub(super) fn fill(sides: &mut [Side], workload: &Workload, numbers: Range<usize>) -> Result<()> {
    let Workload { name, in_flight, .. } = *workload;
    let begun = wait::now();
    for first in numbers.clone().step_by(in_flight) {
        ensure!(
            begun.elapsed() < FILL_LIMIT,
            "{name}: the fill of {numbers:?} has only reached {first} after {FILL_LIMIT:?}"
        );
        let window = first..numbers.end.min(first + in_flight);
        for attempt in 1..=FILL_ATTEMPTS {
            let Some(failure) = exchange(sides, workload, &window)?.pop() else { break };
            ensure!(attempt < FILL_ATTEMPTS, "{name}: cannot fill the table: {failure}");
        }
    }
    Ok(())
}

/// Runs a workload for this time. Fails if more than one request in a hundred fails.
pub(super) fn measure(sides: &mut [Side], workload: &Workload, time: Duration) -> Result<Usage> {
    let sample = |sides: &[Side]| sides.iter().map(Side::cpu_time).collect::<Result<Vec<_>>>();
    let before = sample(sides)?;
    let begun = wait::now();
    let mut sent = 0;
    let mut failures = Vec::new();
    // The numbers rise from turn to turn and from run to run, so that appended rows are new.
    let first = usize::try_from(wait::wall_us())? % NUMBERS;
    while sent == 0 || begun.elapsed() < time {
        let window = first + sent..first + sent + workload.in_flight;
        failures.extend(exchange(sides, workload, &window)?);
        sent += workload.in_flight;
    }
    let elapsed = begun.elapsed();
    let between = |(start, end): (CpuTime, CpuTime)| CpuTime {
        total: end.total - start.total,
        compaction: end.compaction - start.compaction,
    };
    let cpu = before.into_iter().zip(sample(sides)?).map(between).collect();
    if let Some(first) = failures.first() {
        let text = format!("{}: {} of {sent} failed, first {first}", workload.name, failures.len());
        ensure!(failures.len() * 100 <= sent, text);
        eprintln!("{text}");
    }
    Ok(Usage { requests: u32::try_from(sent)?, elapsed, cpu })
}

/// Gives each workload a turn in each pass, and returns the total of each.
pub(super) fn take_turns(
    title: &str,
    sides: &mut [Side],
    workloads: &[Workload],
    passes: u32,
    turn: Duration,
) -> Result<Vec<Usage>> {
    let mut usages = vec![Usage::default(); workloads.len()];
    for pass in 1..=passes {
        eprintln!("{title}: pass {pass} of {passes}");
        for (workload, usage) in workloads.iter().zip(&mut usages) {
            usage.add(&measure(sides, workload, turn)?);
        }
    }
    Ok(usages)
}

/// Lets the workloads [take turns](take_turns), and prints the totals.
///
/// Returns the workloads that exceed [`RATIO_MAX`], each named after `title`. The sides flush and
/// compact in different turns, so that time counts only for the sum of all workloads.
pub(super) fn compare(
    title: &str,
    sides: &mut [Side],
    workloads: &[Workload],
    passes: u32,
    turn: Duration,
) -> Result<Vec<String>> {
    let mut usages = take_turns(title, sides, workloads, passes, turn)?;
    let mut all = Usage::default();
    for usage in &usages {
        all.add(usage);
    }
    let costs = sides.iter().map(|side| format!("CPU, {}", side.name));
    let shares = sides.iter().skip(1).map(|side| format!("share of {}", side.name));
    let head = [title.to_owned(), "a second".to_owned()].into_iter().chain(costs).chain(shares);
    let baseline = sides.iter().position(|side| side.name == BASELINE);
    let foreground = baseline.map(|_| format!("share of {BASELINE}, without compactions"));
    print_head(&head.chain(foreground).collect::<Vec<_>>());

    let is_slower =
        |usage: &Usage| baseline.is_some_and(|side| usage.foreground_share_of(side) > RATIO_MAX);
    let mut slower = Vec::new();
    for (workload, usage) in workloads.iter().zip(&mut usages) {
        if is_slower(usage) {
            // More time tells noise from a loss.
            usage.add(&measure(sides, workload, turn * passes)?);
        }
        slower.extend(is_slower(usage).then(|| format!("{title}: {}", workload.name)));
        usage.print(workload.name, baseline);
    }
    all.print("all workloads", baseline);
    if baseline.is_some_and(|side| all.share_of(side) > RATIO_MAX) {
        slower.push(format!("{title}: all workloads"));
    }
    Ok(slower)
}

/// Sends one window to every side, and waits for all responses. Returns the errors among them.
fn exchange(sides: &mut [Side], workload: &Workload, window: &Range<usize>) -> Result<Vec<String>> {
    let mut random = TestRng::of(wait::wall_us().cast_unsigned());
    let mut connections = Vec::new();
    for side in sides {
        let mut draw = Draw { number: 0, random: random.clone(), size: side.size };
        let count = side.clients.len();
        let mut frames = vec![Vec::new(); count];
        for (stream, number) in (0..).zip(window.clone()) {
            draw.number = number;
            frames[number % count].push(side.encode(stream, (workload.request)(&mut draw))?);
        }
        let name = side.name;
        let clients = side.clients.iter_mut().zip(frames);
        connections.extend(clients.map(|(client, frames)| (name, client, frames)));
    }
    // Otherwise the same side would always find the cores idle.
    random.shuffle(&mut connections);
    for (_, client, frames) in &mut connections {
        client.send(&frames.concat())?;
    }
    let mut failures = Vec::new();
    for (name, client, frames) in connections {
        for _ in frames {
            let response =
                client.receive().with_context(|| format!("{name}, {}", workload.name))?;
            if response.opcode == opcode::ERROR {
                let refusal = cql::read_reply(&response)?.0.refusal()?;
                failures.push(format!("on {name}: {}", refusal.message));
            }
        }
    }
    Ok(failures)
}

fn execute_body(id: &[u8], values: &[Vec<u8>], timestamp_us: i64) -> Result<Vec<u8>> {
    /// Values, no metadata in the result, a page size and a timestamp.
    const FLAGS: u8 = 0x27;
    let mut body = u16::try_from(id.len())?.to_be_bytes().to_vec();
    body.extend(id);
    body.extend(Consistency::Quorum.code().to_be_bytes());
    body.push(FLAGS);
    body.extend(u16::try_from(values.len())?.to_be_bytes());
    for value in values {
        body.extend(u32::try_from(value.len())?.to_be_bytes());
        body.extend_from_slice(value);
    }
    body.extend(PAGE_ROWS.to_be_bytes());
    body.extend(timestamp_us.to_be_bytes());
    Ok(body)
}
