//! Fifty clients increment counters while nodes are killed, a node joins and a backup is restored.
//!
//! Each client alternates between a plain increment, which it sends once, and an increment with an
//! idempotency key, which it repeats until it succeeds. `COUNTER_KILLS` sets the number of kills.

use std::net::IpAddr;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI64};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use harness::cluster::{READY_LIMIT, settle};
use harness::cql::code::{INVALID, UNAVAILABLE, WRITE_TIMEOUT};
use harness::{Client, Cluster, Consistency, Reply, TestRng, place, threads, wait};

const TABLE: &str = "CREATE TABLE app.hits (k int PRIMARY KEY, plain counter, keyed counter)";

const CLIENTS: i64 = 50;

/// Enough rows that the joining node becomes a replica of some.
const ROWS: usize = 8;

/// The protocol's codes for overloaded and bootstrapping.
const BUSY: [i32; 2] = [0x1001, 0x1002];

/// The pause after a failed request.
const BACKOFF: Duration = Duration::from_millis(20);

/// What the clients know about the increments of one counter.
#[derive(Debug, Default)]
struct Tally {
    acknowledged: AtomicI64,
    /// The increments that may or may not have been applied.
    uncertain: AtomicI64,
}

/// The tallies of all clients.
#[derive(Debug, Default)]
struct Load {
    plain: [Tally; ROWS],
    keyed: [Tally; ROWS],
    /// The increments with a key that succeeded after an attempt with an uncertain outcome.
    repeated: AtomicI64,
}

/// One client, which sends each request to a random node.
struct Session {
    nodes: Vec<(IpAddr, Option<Client>)>,
    random: TestRng,
}

/// The result of one attempt.
enum Outcome {
    Applied,
    NotApplied,
    Uncertain,
    /// The attempt wrote nothing, and the key cannot be used again.
    KeyExpired,
}

#[test]
fn increments_count_once_through_kills_a_join_and_a_restore() -> Result<()> {
    let kills = wait::count_of("COUNTER_KILLS", 4)?;
    let mut random = TestRng::asked_for("COUNTER_SEED", "the kills")?;
    let home = place::scratch("backup-folders")?;
    let folder = home.path().join("hits");
    let folder = folder.to_str().context("the path is not UTF-8")?;
    let builder = Cluster::builder("counter-kills").shipped_timeouts().nodes(4).with_lanes();
    let builder = builder.set("cluster.partitions=16");
    let mut cluster = builder.set("moves.settle=200ms").start_first(3)?;
    cluster.define_app(3, &[TABLE])?;
    let load = Load::default();

    load.run_with_kills(&mut cluster, kills / 2, &mut random)?;
    load.run_while(cluster.addresses(), &mut random, || {
        cluster.command(0, &["backup", folder])?;
        cluster.node(3).start()?;
        cluster.wait_settled(4)?;
        cluster.command(1, &["restore", folder])?;
        load.wait_progress()
    })?;
    let actors = load.check(&cluster)?;
    let joined = format!("({},", cluster.nodes()[3].address());
    ensure!(
        actors.iter().flatten().any(|it| it.starts_with(&joined)),
        "no row has moved: {actors:?}"
    );
    load.run_with_kills(&mut cluster, kills - kills / 2, &mut random)?;

    let repeated = load.repeated.load(Relaxed);
    eprintln!("{kills} kills; {repeated} uncertain increments were repeated; {actors:?}");
    ensure!(repeated > 0, "no kill interrupted an increment");
    cluster.finish()
}

impl Load {
    /// Kills and restarts random nodes under load. Checks the counts and the version vectors.
    fn run_with_kills(
        &self,
        cluster: &mut Cluster,
        kills: usize,
        random: &mut TestRng,
    ) -> Result<()> {
        let (actors, uncertain) = (self.check(cluster)?, sum(&self.keyed, |it| &it.uncertain));
        let nodes: Vec<_> = cluster.running().map(harness::Node::address).collect();
        self.run_while(nodes.clone(), &mut random.split(), || {
            for _ in 0..kills {
                self.wait_progress()?;
                let node = cluster.node(random.below(nodes.len()));
                node.kill()?;
                node.start()?;
                node.wait_ready(READY_LIMIT)?;
            }
            self.wait_progress()
        })?;
        // Only a move can make a key useless. A kill must not.
        let lost = sum(&self.keyed, |it| &it.uncertain) - uncertain;
        ensure!(lost == 0, "the outcome of {lost} increments with keys is unknown");
        let (actors, after) =
            (of_replicas(cluster, actors)?, of_replicas(cluster, self.check(cluster)?)?);
        let is_bounded = after.iter().zip(&actors).all(|(now, was)| now.len() <= was.len() + kills);
        ensure!(is_bounded, "{kills} kills changed the actors from {actors:?} to {after:?}");
        Ok(())
    }

    /// Runs the clients until `events` returns and each has finished its last increment.
    fn run_while(
        &self,
        nodes: Vec<IpAddr>,
        random: &mut TestRng,
        events: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        let sessions = std::iter::repeat_n(nodes, CLIENTS.try_into()?).map(|nodes| Session {
            nodes: nodes.into_iter().map(|node| (node, None)).collect(),
            random: random.split(),
        });
        threads::beside(|stop| threads::each(sessions, |it| self.drive(it, stop)), events)?;
        Ok(())
    }

    fn drive(&self, mut session: Session, stop: &AtomicBool) -> Result<()> {
        while !stop.load(Relaxed) {
            let row = session.random.below(ROWS);
            match session.send(&plain_increment(row))? {
                Outcome::Applied => self.plain[row].acknowledged.fetch_add(1, Relaxed),
                Outcome::Uncertain => self.plain[row].uncertain.fetch_add(1, Relaxed),
                Outcome::NotApplied => continue,
                Outcome::KeyExpired => bail!("an increment without a key was refused for its key"),
            };
            self.increment_with_key(&mut session, row)?;
        }
        Ok(())
    }

    fn increment_with_key(&self, session: &mut Session, row: usize) -> Result<()> {
        let key = settle("a key", || {
            session.with_node(|client| client.idempotency_key("app.hits", row))?
        })?;
        let statement = format!(
            "UPDATE app.hits USING IDEMPOTENCY KEY {key} SET keyed = keyed + 1 WHERE k = {row}"
        );
        let mut is_uncertain = false;
        let is_applied = wait::until(&statement, READY_LIMIT, || {
            let outcome = session.send(&statement)?;
            is_uncertain |= matches!(outcome, Outcome::Uncertain);
            Ok(match outcome {
                Outcome::Applied => Some(true),
                Outcome::KeyExpired => Some(false),
                Outcome::Uncertain | Outcome::NotApplied => None,
            })
        })?;
        self.keyed[row].acknowledged.fetch_add(is_applied.into(), Relaxed);
        self.keyed[row].uncertain.fetch_add((is_uncertain && !is_applied).into(), Relaxed);
        self.repeated.fetch_add((is_uncertain && is_applied).into(), Relaxed);
        Ok(())
    }

    /// Waits for as many further increments with keys as two rounds of all clients make.
    fn wait_progress(&self) -> Result<()> {
        let acknowledged = || sum(&self.keyed, |it| &it.acknowledged);
        let wanted = acknowledged() + 2 * CLIENTS;
        wait::until("increments", READY_LIMIT, || Ok((acknowledged() >= wanted).then_some(())))
    }

    /// Compares the counters with the tallies. Returns the actors of each row.
    fn check(&self, cluster: &Cluster) -> Result<Vec<Vec<String>>> {
        cluster.wait_alive()?;
        // Each replica stamps each row, so its current actor is in the version vector.
        for node in cluster.running() {
            let mut client = node.client()?;
            for (row, tally) in self.plain.iter().enumerate() {
                client.run(&plain_increment(row))?;
                tally.acknowledged.fetch_add(1, Relaxed);
            }
        }
        let mut client = cluster.nodes()[0].client()?;
        let (mut actors, mut counted) = (Vec::new(), [0, 0]);
        for row in 0..ROWS {
            let select =
                format!("SELECT plain, keyed, version_vector() FROM app.hits WHERE k = {row}");
            let found = settle("all replicas", || client.rows_at(&select, Consistency::All))?;
            for (column, tally) in [&self.plain[row], &self.keyed[row]].into_iter().enumerate() {
                let is_null = found.cells[0][column].is_none();
                let count = if is_null { 0 } else { found.integer_at(0, column)? };
                let least = tally.acknowledged.load(Relaxed);
                let is_allowed = (least..=least + tally.uncertain.load(Relaxed)).contains(&count);
                ensure!(is_allowed, "{} of row {row} is {count}: {tally:?}", found.columns[column]);
                counted[column] += count;
            }
            let dots = found.text(0, "version_vector()")?;
            let of_row = dots.split(' ').filter_map(|dot| Some(dot.rsplit_once(':')?.0.to_owned()));
            actors.push(of_row.collect());
        }
        for ((name, tallies), count) in
            [("plain", &self.plain), ("keyed", &self.keyed)].into_iter().zip(counted)
        {
            let acknowledged = sum(tallies, |it| &it.acknowledged);
            let uncertain = sum(tallies, |it| &it.uncertain);
            eprintln!(
                "{name}: {count} counted, {acknowledged} acknowledged, {uncertain} uncertain"
            );
        }
        Ok(actors)
    }
}

impl Session {
    fn send(&mut self, statement: &str) -> Result<Outcome> {
        let outcome = match self.with_node(|client| client.query(statement)) {
            Ok(Ok(Reply::Void)) => return Ok(Outcome::Applied),
            Ok(Ok(Reply::Refused(refusal))) => match refusal.code {
                UNAVAILABLE => Outcome::NotApplied,
                code if BUSY.contains(&code) => Outcome::NotApplied,
                WRITE_TIMEOUT => Outcome::Uncertain,
                INVALID if refusal.message.starts_with("the outcome is unknown") => {
                    Outcome::KeyExpired
                }
                _ => bail!("{statement}: {refusal:?}"),
            },
            Ok(Ok(reply)) => bail!("{statement}: {reply:?}"),
            Ok(Err(_)) => Outcome::Uncertain,
            Err(_) => Outcome::NotApplied,
        };
        thread::sleep(BACKOFF);
        Ok(outcome)
    }

    /// Runs `request` on a random node. The outer error means that no connection could be opened.
    fn with_node<T>(
        &mut self,
        request: impl FnOnce(&mut Client) -> Result<T>,
    ) -> Result<Result<T>> {
        let index = self.random.below(self.nodes.len());
        let (address, connection) = &mut self.nodes[index];
        let mut client = connection.take().map_or_else(|| Client::connect(*address), Ok)?;
        let result = request(&mut client);
        *connection = result.is_ok().then_some(client);
        Ok(result)
    }
}

/// Keeps the actors of each row's replicas. A former replica adds an actor if a write reaches it
/// after its cleanup, and passes that on at any later time.
fn of_replicas(cluster: &Cluster, mut actors: Vec<Vec<String>>) -> Result<Vec<Vec<String>>> {
    for (row, actors) in (0_i32..).zip(&mut actors) {
        let replicas = cluster.replicas_of(&row.to_be_bytes())?;
        let name = |node: &usize| format!("({},", cluster.nodes()[*node].address());
        actors.retain(|actor| replicas.iter().any(|node| actor.starts_with(&name(node))));
        ensure!(actors.len() >= replicas.len(), "row {row} has only the actors {actors:?}");
    }
    Ok(actors)
}

fn plain_increment(row: usize) -> String {
    format!("UPDATE app.hits SET plain = plain + 1 WHERE k = {row}")
}

fn sum(tallies: &[Tally], field: fn(&Tally) -> &AtomicI64) -> i64 {
    tallies.iter().map(|tally| field(tally).load(Relaxed)).sum()
}
