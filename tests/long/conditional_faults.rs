//! Fifty clients share a compare-and-set counter and fifty share a lock, while nodes are killed,
//! paused, cut off in one direction and lose power.
//!
//! A run has one conflict mode, and a round has each fault once. `make prove-conditional` raises
//! `CONDITIONAL_RUNS`, `CONDITIONAL_ROUNDS` and `CONDITIONAL_PAUSE_S`. The last two also size the
//! test of transactions in `transfers`.

mod counter;
mod cut_link;
mod guarded;
mod inject;
mod transfers;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use harness::{Cluster, TestRng, wait};
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

use self::counter::Counter;
use self::guarded::GuardedRow;

const MODES: [&str; 3] = ["siblings", "lww", "merge"];
const CLIENTS: usize = 50;
/// The clients share this many sessions.
const SESSIONS: usize = 3;
/// The clients' timeout, a little longer than the nodes' write timeout.
const REQUEST_LIMIT: Duration = Duration::from_secs(3);
/// How long the clients may take to make progress again.
const PROGRESS_LIMIT: Duration = Duration::from_mins(1);

#[test]
fn no_value_or_token_is_won_twice_under_kills_pauses_cuts_and_power_cuts() -> Result<()> {
    let mut rng = TestRng::asked_for("SEED", "the modes and the faults")?;
    let modes = MODES.iter().cycle().skip(rng.below(MODES.len()));
    modes.take(wait::count_of("CONDITIONAL_RUNS", 1)?).try_for_each(|mode| run(mode, &mut rng))
}

fn run(mode: &str, rng: &mut TestRng) -> Result<()> {
    eprintln!("conflict mode: {mode}");
    let builder =
        Cluster::builder("conditional-faults").shipped_timeouts().behind_proxies().on_power_disks();
    let [counter, guarded] = [counter::TABLE, guarded::TABLE]
        .map(|it| format!("CREATE TABLE app.{it} WITH conflict = '{mode}'"));
    let mut cluster = builder.start_app(&[&counter, &guarded])?;
    let runtime = Runtime::new()?;
    let builder = cluster.through_proxies().keyspace("app").request_limit(REQUEST_LIMIT);
    let sessions = runtime.block_on(try_join_all((0..SESSIONS).map(|_| builder.clone().connect())));
    let sessions: Vec<_> = sessions?.into_iter().map(Arc::new).collect();
    let counter = Arc::new(runtime.block_on(Counter::create(&sessions[0]))?);
    let proposer = cluster.proposer()?;
    let guarded = Arc::new(runtime.block_on(GuardedRow::create(&sessions[0]))?);

    let stop = Arc::new(AtomicBool::new(false));
    let mut clients = JoinSet::new();
    for session in sessions.iter().cycle().take(CLIENTS) {
        let (session, stop) = (Arc::clone(session), Arc::clone(&stop));
        let (counter, guarded) = (Arc::clone(&counter), Arc::clone(&guarded));
        let client = async move {
            tokio::try_join!(counter.increment(&session, &stop), guarded.write(&session, &stop))
        };
        clients.spawn_on(client, runtime.handle());
    }
    let mut faults = Faults { cluster: &mut cluster, counter: &counter, guarded: &guarded, rng };
    let injected = faults.inject(proposer);
    stop.store(true, Ordering::Relaxed);
    // A violation stops its client, so it is the more likely cause of a lack of progress.
    runtime.block_on(clients.join_all()).into_iter().try_for_each(|ended| ended.map(drop))?;
    injected?;
    runtime.block_on(counter.check(&sessions[0]))?;
    runtime.block_on(guarded.check(&sessions[0]))?;
    cluster.finish()
}

fn rounds() -> Result<usize> {
    wait::count_of("CONDITIONAL_ROUNDS", 1)
}

fn longest_pause_s() -> Result<usize> {
    let seconds = wait::count_of("CONDITIONAL_PAUSE_S", 3)?;
    ensure!(seconds > 0, "CONDITIONAL_PAUSE_S is 0");
    Ok(seconds)
}

struct Faults<'a> {
    cluster: &'a mut Cluster,
    counter: &'a Counter,
    guarded: &'a GuardedRow,
    rng: &'a mut TestRng,
}

impl Faults<'_> {
    /// In the first round every fault hits the counter's proposer, and the pause is the longest.
    fn inject(&mut self, proposer: usize) -> Result<()> {
        let longest_pause_s = longest_pause_s()?;
        self.wait_recovered()?;
        for round in 0..rounds()? {
            let (victim, pause_s) = match round {
                0 => (proposer, longest_pause_s),
                _ => (self.rng.below(3), 1 + self.rng.below(longest_pause_s)),
            };
            self.kill(proposer)?;
            inject::pause(self.cluster, victim, pause_s)?;
            self.wait_recovered()?;
            inject::cut_one_way(self.cluster, self.rng, victim);
            self.wait_recovered()?;
            let without_power = if round % 2 == 0 { &[0, 1, 2][..] } else { &[victim] };
            inject::cut_power(self.cluster, self.rng, without_power)?;
            self.wait_recovered()?;
        }
        Ok(())
    }

    fn kill(&mut self, proposer: usize) -> Result<()> {
        self.cluster.node(proposer).kill()?;
        let took = self.counter.time_to_next_answer(PROGRESS_LIMIT)?;
        eprintln!("killed the proposer, node {proposer}: the next answer came after {took:.2?}");
        self.wait_recovered()
    }

    /// Restarts all nodes that are down, and waits until both kinds of client have written again.
    fn wait_recovered(&mut self) -> Result<()> {
        self.cluster.rejoin_all()?;
        let (value, token) = (self.counter.highest(), self.guarded.highest());
        wait::until_true("more increments and a new lock holder", PROGRESS_LIMIT, || {
            Ok(self.counter.highest() > value + 5 && self.guarded.highest() > token)
        })
    }
}
