//! Moves are invisible to an application. If a participating node is killed, in any state of the
//! move, the application sees only the effects of the kill.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::cluster::MOVED_WITHIN;
use harness::{Cluster, admin, wait};

use super::application::{Application, DEFINITIONS};

/// The nodes that join and leave.
const MOVERS: [usize; 2] = [3, 4];

/// Some states last only milliseconds, so this many moves may miss the wanted state.
const MISSES_MAX: usize = 12;

/// A state that was not seen for this long has been missed.
const WATCH_MAX: Duration = Duration::from_secs(10);

/// A kill can hit at most this many requests in flight.
const UNDER_WAY_MAX: usize = 4;

/// The state of a move.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// The plan is in the metadata, and streaming has not started.
    Planned,
    /// Rows are being pre-copied.
    Copying,
    /// Old and new replicas both count.
    Joint,
    /// Former replicas drop their rows.
    Dropping,
}

/// The node to kill.
#[derive(Debug, Clone, Copy)]
enum Victim {
    /// A node that receives rows.
    Newcomer,
    /// A node that streams rows out.
    Source,
    /// The seed that proposes metadata changes for all nodes.
    Proposer,
}

fn three_of_five(name: &str) -> Result<(Cluster, Application)> {
    let builder = Cluster::builder(name)
        .shipped_timeouts()
        .nodes(5)
        .listed(&["belongs to a node that has left"]);
    let cluster = builder.set("moves.settle=1s").start_first(3)?;
    cluster.define(DEFINITIONS)?;
    let application = Application::connect(cluster.addresses()[0])?;
    Ok((cluster, application))
}

/// Makes two nodes join, or leave if they are members, and runs `meanwhile` during the move.
fn resize<T>(
    cluster: &mut Cluster,
    meanwhile: impl FnOnce(&mut Cluster, bool) -> Result<T>,
) -> Result<T> {
    let grows = !cluster.node(MOVERS[0]).is_running();
    for node in MOVERS {
        if grows {
            cluster.node(node).start()?;
        } else {
            cluster.command(node, &["leave"])?;
        }
    }
    let outcome = meanwhile(cluster, grows)?;
    if !grows {
        super::wait_settled_at(cluster.nodes()[..3].iter(), 3)?;
        for node in MOVERS {
            // A node killed just after leaving has restarted, and reports that it is not a member.
            let status = cluster.node(node).wait_end(Duration::from_secs(30))?;
            ensure!(status.success() || cluster.node(node).log()?.contains("has left the cluster"));
            cluster.node(node).empty()?;
        }
    }
    cluster.wait_settled(if grows { 5 } else { 3 })?;
    Ok(outcome)
}

#[test]
fn no_request_is_refused_because_of_a_move() -> Result<()> {
    let (mut cluster, application) = three_of_five("undisturbed")?;
    let errors =
        application.run_while(|| (0..2).try_for_each(|_| resize(&mut cluster, |_, _| Ok(()))))?;
    eprintln!("{errors:?}");
    ensure!(errors.refused.is_empty(), "{errors:#?}");
    application.check()?;
    cluster.finish()
}

#[test]
fn a_keyspace_expands_to_a_new_data_center_under_load() -> Result<()> {
    let builder = Cluster::builder("second-site").nodes(5);
    let builder = builder.set_on(3, "node.datacenter=east").set_on(4, "node.datacenter=east");
    let mut cluster = builder.set("moves.settle=1s").start_first(3)?;
    cluster.define(DEFINITIONS)?;
    let alter = |copies| {
        format!(
            "ALTER KEYSPACE app WITH replication = {{'class': 'NetworkTopologyStrategy', {copies}}}"
        )
    };
    let application = Application::connect(cluster.addresses()[0])?;
    let errors = application.run_while(|| {
        cluster.define(&[&alter("'datacenter1': 3")])?;
        resize(&mut cluster, |cluster, _| cluster.wait_ready())?;
        // In the end, only the new nodes have the rows.
        ["'datacenter1': 3, 'east': 2", "'east': 2"].into_iter().try_for_each(|copies| {
            cluster.define(&[&alter(copies)])?;
            wait::until_true("the new replica sets to take over", MOVED_WITHIN, || {
                let first = admin::api(cluster.addresses()[0], "digests")?;
                let holds =
                    first["tables"]["app.last"].as_object().is_some_and(|it| !it.is_empty());
                Ok(holds == copies.contains("datacenter1"))
            })?;
            cluster.wait_settled(5)
        })
    })?;
    ensure!(errors.refused.is_empty(), "{errors:#?}");
    application.check()?;
    cluster.finish()
}

/// The victims take turns. With `GROWTH_VICTIMS=3`, each is killed in each of the four states.
#[test]
fn newcomer_source_and_proposer_are_killed_in_every_state_and_nothing_is_lost() -> Result<()> {
    let per_state = wait::count_of("GROWTH_VICTIMS", 1)?;
    let mut victims = [Victim::Source, Victim::Newcomer, Victim::Proposer].into_iter().cycle();
    let (mut cluster, application) = three_of_five("every-state")?;
    let errors = application.run_while(|| {
        let mut misses = 0;
        for state in [State::Planned, State::Copying, State::Joint, State::Dropping] {
            for victim in victims.by_ref().take(per_state) {
                while !resize(&mut cluster, |cluster, grows| kill(cluster, grows, victim, state))? {
                    misses += 1;
                    ensure!(misses <= MISSES_MAX, "no move was seen in the state {state:?}");
                }
            }
        }
        Ok(())
    })?;
    eprintln!("{errors:#?}");
    // A request in flight on a killed node may time out, but a quorum never needs any one node.
    let is_explained = |it: &String| it.contains("in time") || it.contains("are alive");
    let refused = errors.refused.len();
    ensure!(errors.refused.iter().all(is_explained), "unexpected error");
    ensure!(refused <= 4 * per_state * UNDER_WAY_MAX, "{refused} requests were refused");
    application.check()?;
    cluster.wait_equal()?;
    cluster.finish()
}

/// Kills and restarts a node once the move is in `state`. Returns `false` if that was missed.
fn kill(cluster: &mut Cluster, grows: bool, victim: Victim, state: State) -> Result<bool> {
    let proposer = proposer(cluster)?;
    let seed = (proposer + 1) % 3;
    let (newcomer, source) = if grows { (MOVERS[0], seed) } else { (seed, MOVERS[0]) };
    let addresses = cluster.addresses();
    // A node that has not started yet, or has left, counts as 0.
    let metric = |node: usize, name| admin::counter(addresses[node], name).unwrap_or(0);
    let copied = || metric(newcomer, "starling_moved_bytes_total");
    let dropped = || metric(source, "starling_moved_rows_given_total");
    let waits = || metric(newcomer, "starling_moves_waiting") > 0;
    let is_joint = || metric(proposer, "starling_moves_joint") > 0;
    if wait::until_true("a plan", WATCH_MAX, || Ok(waits())).is_err() {
        return Ok(false);
    }
    let (begun, before) = (wait::now(), (copied(), dropped()));
    while !match state {
        State::Planned => waits() && copied() == before.0,
        State::Copying => copied() > before.0 && waits() && !is_joint(),
        State::Joint => is_joint(),
        State::Dropping => dropped() > before.1,
    } {
        if begun.elapsed() > WATCH_MAX {
            return Ok(false);
        }
    }
    let node = match victim {
        Victim::Newcomer => newcomer,
        Victim::Source => source,
        Victim::Proposer => proposer,
    };
    cluster.node(node).kill()?;
    eprintln!(
        "{victim:?} killed in {state:?}, while nodes {}",
        if grows { "join" } else { "leave" }
    );
    std::thread::sleep(Duration::from_millis(500));
    cluster.node(node).start()?;
    Ok(true)
}

/// Returns the seed whose store is the first acceptor.
fn proposer(cluster: &Cluster) -> Result<usize> {
    let seeds = cluster.nodes()[..3].iter().map(|node| admin::status(node.address()));
    let seeds = seeds.collect::<Result<Vec<_>>>()?;
    seeds.iter().position(|it| it.acceptors.first() == Some(&it.store)).context("no seed votes")
}
