//! One run: forms a cluster, runs the clients under faults, heals, and checks the result.

use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context as _, Result, anyhow, ensure};
use parking_lot::Mutex;
use server::clock::Random;
use server::faults::{Fault, Faults};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::format::Writer as Line;
use tracing_subscriber::fmt::time::FormatTime;
use tracing_subscriber::layer::{Layer as _, SubscriberExt as _};
use tracing_subscriber::util::SubscriberInitExt as _;

use crate::Options;
use crate::changes;
use crate::chaos::Chaos;
use crate::conditional::{self, transactions};
use crate::copies;
use crate::fabric::Fabric;
use crate::faults::LATENCY_MAX;
use crate::figures::RunStats;
use crate::host::{Host, NODES, address};
use crate::indexed;
use crate::ledger::{Ledger, Stage};
use crate::plan::Plan;
use crate::record::Tracer;
use crate::scenarios::{NotReached, Testbed};
use crate::staleness;
use crate::writer::{self, WRITERS, Writer};

/// The time slice of each host. A message takes one or more ticks.
const TICK: Duration = Duration::from_millis(5);

/// Maximum simulated duration of a run.
const RUN_MAX: Duration = Duration::from_mins(5);

/// Minimum wait after healing, which lets restarted nodes request their weight. `SETTLE_MAX` is the
/// deadline for all replicas to converge and all hints to be delivered.
const SETTLE: Duration = Duration::from_secs(1);
const SETTLE_OF_MOVES: Duration = Duration::from_secs(5);
const SETTLE_MAX: Duration = Duration::from_mins(1);

/// Interval between convergence checks.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Memory limit of a run, generous for its few rows.
const MEMORY_MIB_MAX: u64 = 80;

/// The staleness experiment may use one more MiB for this many rows.
const ROWS_PER_MIB: u64 = 200;

/// Faults continue until the clients finish and at least this many have been injected.
const FAULTS_MIN: u32 = 5;

/// Logged errors that the injected faults are expected to cause.
const LISTED: [&str; 5] = [
    "one data directory is a copy",
    "no other replica has them",
    "testing.planted: this node has a deliberate bug",
    "testing.forget_hints: replicas will miss",
    "error=the disk is full",
];

/// Runs one seed and returns its statistics.
pub(crate) fn run(options: &Options) -> Result<RunStats> {
    let errors = log(options)?;
    let record = Tracer::new(options.trace.is_some());
    let outcome = match options.staleness {
        Some(rows) => staleness::simulate(options, rows, &record),
        None => simulate(options, &record),
    };
    if let Some(path) = &options.trace {
        std::fs::write(path, record.text())?;
    }
    let figures = outcome?;
    let errors = errors.text();
    let unlisted = errors.lines().find(|line| !LISTED.iter().any(|listed| line.contains(listed)));
    ensure!(unlisted.is_none(), "a node logged {}", unlisted.unwrap_or_default());
    let figures = figures.with_costs();
    let memory_mib = figures.memory_mib;
    let for_rows_mib = options.staleness.map_or(0, |rows| u64::from(rows) / ROWS_PER_MIB);
    ensure!(
        memory_mib < MEMORY_MIB_MAX + for_rows_mib,
        "the nodes took {memory_mib} MiB of memory"
    );
    Ok(figures)
}

fn simulate(options: &Options, record: &Tracer) -> Result<RunStats> {
    let (seed, planted) = (options.seed, options.planted.map(|(fault, _)| fault));
    let mut sim = turmoil::Builder::new()
        .rng_seed(seed)
        .epoch(UNIX_EPOCH)
        .simulation_duration(RUN_MAX)
        .tick_duration(TICK)
        .max_message_latency(LATENCY_MAX)
        .tcp_capacity(1_024)
        .enable_random_order()
        .build();
    let fabric = Fabric::new(seed, record.clone());
    let hosts: Vec<Rc<Host>> =
        (0..NODES).map(|node| Host::new(node, seed, planted, fabric.clone())).collect();
    for (node, host) in (0..).zip(&hosts) {
        let host = Rc::clone(host);
        sim.host(address(node), move || Rc::clone(&host).run());
    }
    let ledger = Ledger::new(record.clone());
    let testbed = Testbed {
        hosts: hosts.clone(),
        fabric: fabric.clone(),
        ledger: Rc::clone(&ledger),
        record: record.clone(),
        random: Random::seeded(seed.rotate_left(48)),
        is_merging: Plan::merges(seed),
    };
    start_clients(&mut sim, seed, planted, testbed);
    let mut chaos =
        Chaos::new(seed, hosts.clone(), fabric.clone(), Rc::clone(&ledger), record.clone());
    let faults_min = if Plan::of(seed).is_scenario() { 0 } else { FAULTS_MIN };
    let mut settling: Option<Settling> = None;
    loop {
        fabric.pass_time(sim.elapsed());
        for (node, _) in (0..).zip(&hosts).filter(|(_, host)| host.take_restart()) {
            sim.bounce(address(node));
        }
        if ledger.stage.get() == Stage::Working {
            match &mut settling {
                None if ledger.done.get() < WRITERS || chaos.count < faults_min => {
                    chaos.pass_time(&mut sim);
                }
                None => {
                    chaos.end(&mut sim);
                    settling = Some(Settling::since(sim.elapsed(), seed));
                }
                Some(settling) => {
                    let is_settled = chaos.is_settled(&mut sim);
                    if settling.is_over(sim.elapsed(), is_settled, &hosts, &ledger, record) {
                        ledger.stage.set(Stage::Checking);
                    }
                }
            }
        }
        let stepped = sim.step().map_err(|error| with_violations(&*error, &hosts, &ledger));
        if stepped.with_context(|| format!("after {:?}", sim.elapsed()))? {
            break;
        }
    }
    copies::check_metadata(&hosts, &ledger);
    if Plan::of(seed).moves(seed) == 0 && Plan::of(seed).purge_age().is_none() {
        copies::check_counter_actors(&hosts, &ledger);
    }
    for (node, _) in hosts.iter().enumerate().filter(|(_, host)| host.has_renewed_needlessly()) {
        ledger.record_violation(format!(
            "node {node} has a new store id, although its disk is intact"
        ));
    }
    for excess in copies::excesses(&hosts) {
        ledger.record_violation(excess);
    }
    let wrong = ledger.wrong.borrow();
    ensure!(wrong.is_empty(), "{} promises broken: {}", wrong.len(), wrong.join("; "));
    let not_reached = ledger.scenario_error.take().map(anyhow::Error::downcast::<NotReached>);
    Ok(RunStats {
        not_reached: not_reached.transpose().with_context(|| format!("{:?}", Plan::of(seed)))?,
        acknowledged: ledger.acknowledged.get(),
        statements: ledger.statements.get(),
        faults: chaos.count,
        stream: ledger.stream.get(),
        simulated: sim.elapsed(),
        settled: settling.map(|settling| settling.took).unwrap_or_default(),
        ..RunStats::default()
    })
}

/// Starts the workload of the seed.
fn start_clients(sim: &mut turmoil::Sim<'_>, seed: u64, planted: Option<Fault>, testbed: Testbed) {
    match Plan::of(seed) {
        Plan::Conditional(_) if transactions::SEEDS.contains(&seed) => {
            sim.client(writer::ADDRESS, transactions::lead(seed, testbed));
        }
        plan @ Plan::Conditional(_) => {
            sim.client(writer::ADDRESS, conditional::lead(plan, testbed));
        }
        Plan::Indexed(_) => sim.client(writer::ADDRESS, indexed::lead(seed, testbed)),
        Plan::Changes(focus) => sim.client(writer::ADDRESS, changes::lead(seed, focus, testbed)),
        Plan::Expiry(focus) => sim.client(writer::ADDRESS, focus.lead(testbed)),
        Plan::Twins(focus) => sim.client(writer::ADDRESS, focus.lead(testbed)),
        Plan::Dropped(focus) => sim.client(writer::ADDRESS, focus.lead(seed, testbed)),
        Plan::Until(focus) => {
            let faults = planted.map_or(Faults::NONE, Faults::only);
            sim.client(writer::ADDRESS, focus.lead(seed, faults, testbed));
        }
        Plan::Rollbacks(focus) => sim.client(writer::ADDRESS, focus.lead(testbed)),
        _ => {
            let Testbed { ledger, fabric, record, .. } = &testbed;
            let writer =
                |client| Writer::new(client, seed, Rc::clone(ledger), fabric, record.clone());
            let first = writer(0);
            let others = (1..WRITERS).map(writer).collect();
            sim.client(writer::ADDRESS, first.lead(others, testbed));
        }
    }
}

/// Adds the known violations to the error that has ended a run. For example, nodes with diverged
/// metadata stay apart, so the final reads fail before the other checks run.
fn with_violations(
    error: &dyn std::error::Error,
    hosts: &[Rc<Host>],
    ledger: &Ledger,
) -> anyhow::Error {
    copies::check_metadata(hosts, ledger);
    let wrong = ledger.wrong.borrow().join("; ");
    if wrong.is_empty() {
        anyhow!("{error}")
    } else {
        anyhow!("promises broken: {wrong}; then {error}")
    }
}

/// The convergence phase after all faults are healed.
struct Settling {
    since: Duration,
    next_look: Duration,
    /// Time until the replicas converged.
    took: Duration,
    /// Whether non-replicas must drop their rows. That can take longer than the rest of a run.
    awaits_cleanup: bool,
}

impl Settling {
    fn since(now: Duration, seed: u64) -> Self {
        let plan = Plan::of(seed);
        let awaits_cleanup = !matches!(plan, Plan::Changes(_) | Plan::Until(_));
        let settle = if plan.moves(seed) > 0 && awaits_cleanup { SETTLE_OF_MOVES } else { SETTLE };
        Self { since: now, next_look: now + settle, took: Duration::ZERO, awaits_cleanup }
    }

    /// Returns whether the phase is over. At the deadline, records what has not converged.
    fn is_over(
        &mut self,
        now: Duration,
        is_settled: bool,
        hosts: &[Rc<Host>],
        ledger: &Ledger,
        record: &Tracer,
    ) -> bool {
        if now < self.next_look {
            return false;
        }
        self.next_look = now + LOOK_EVERY;
        self.took = now.saturating_sub(self.since);
        let mut open = copies::open_repairs(hosts, self.awaits_cleanup);
        if !is_settled {
            open.push("a member removal is pending".to_owned());
        }
        record.note_at(now, format_args!("open repairs: {open:?}"));
        let is_late = self.took > SETTLE_MAX;
        if is_late {
            for open in &open {
                ledger.record_violation(format!("not converged: {open}"));
            }
        }
        is_late || open.is_empty()
    }
}

/// The nodes' error log lines.
#[derive(Clone, Default)]
struct Errors(Arc<Mutex<Vec<u8>>>);

impl Errors {
    fn text(&self) -> String {
        let bytes = self.0.lock();
        String::from_utf8_lossy(&bytes).into_owned()
    }
}

impl std::io::Write for Errors {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// Formats log timestamps as simulated time.
struct Simulated;

impl FormatTime for Simulated {
    fn format_time(&self, line: &mut Line<'_>) -> std::fmt::Result {
        write!(line, "{:>10}", turmoil::sim_elapsed().unwrap_or_default().as_micros())
    }
}

/// Collects logged errors, and prints the logs that the options select.
fn log(options: &Options) -> Result<Errors> {
    let errors = Errors::default();
    let writer = errors.clone();
    let collected = tracing_subscriber::fmt::layer()
        .with_ansi(false)
        .with_timer(Simulated)
        .with_writer(move || writer.clone())
        .with_filter(tracing_subscriber::filter::LevelFilter::ERROR);
    // Always build a filter: its hash maps draw random numbers, so a run would otherwise differ
    // with and without logs.
    let filter = EnvFilter::try_new(options.log.as_deref().unwrap_or("off"))?;
    let shown =
        tracing_subscriber::fmt::layer().with_ansi(false).with_timer(Simulated).with_filter(filter);
    tracing_subscriber::registry().with(collected).with(shown).init();
    Ok(errors)
}
