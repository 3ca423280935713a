//! Fifty clients increment counters while nodes are killed, a node joins and a backup is restored.
//!
//! Each client alternates between a plain increment, which it sends once, and an increment with an
//! idempotency key, which it repeats until it succeeds. `COUNTER_KILLS` sets the number of kills.

use std::net::IpAddr;
use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::Relaxed;

use anyhow::{Result, bail, ensure};
use harness::cluster::{READY_LIMIT, settle};
use harness::cql::code::{BOOTSTRAPPING, INVALID, OVERLOADED, UNAVAILABLE, WRITE_TIMEOUT};
use harness::{Cluster, Consistency, Reply, TestRng, Writer, Writers, place, wait};

const TABLE: &str = "CREATE TABLE app.hits (k int PRIMARY KEY, plain counter, keyed counter)";

const CLIENTS: usize = 50;

/// Enough rows that the joining node becomes a replica of some.
const ROWS: usize = 8;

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
    let (_home, folder) = place::scratch_path("hits")?;
    let builder = Cluster::builder("counter-kills").shipped_timeouts().nodes(4).with_lanes();
    let builder = builder.set("cluster.partitions=16");
    let mut cluster = builder.set("moves.settle=200ms").start_first(3)?;
    cluster.define_app(3, &[TABLE])?;
    let load = Load::default();

    load.run_with_kills(&mut cluster, kills / 2, &mut random)?;
    load.run_while(cluster.addresses(), || {
        cluster.command(0, &["backup", &folder])?;
        cluster.node(3).start()?;
        cluster.wait_settled(4)?;
        cluster.command(1, &["restore", &folder])?;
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
        self.run_while(nodes.clone(), || {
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
    fn run_while(&self, nodes: Vec<IpAddr>, events: impl FnOnce() -> Result<()>) -> Result<()> {
        let writers = Writers::new(CLIENTS, Consistency::Quorum, nodes);
        writers.try_run_while(|writer| self.increment_both(writer), events)
    }

    fn increment_both(&self, writer: &mut Writer<'_>) -> Result<()> {
        let row = (writer.number + writer.step) % ROWS;
        match send(writer, &plain_increment(row))? {
            Outcome::Applied => self.plain[row].acknowledged.fetch_add(1, Relaxed),
            Outcome::Uncertain => self.plain[row].uncertain.fetch_add(1, Relaxed),
            Outcome::NotApplied => return Ok(()),
            Outcome::KeyExpired => bail!("an increment without a key was refused for its key"),
        };
        self.increment_with_key(writer, row)
    }

    fn increment_with_key(&self, writer: &mut Writer<'_>, row: usize) -> Result<()> {
        let key = settle("a key", || writer.request(|it| it.idempotency_key("app.hits", row)))?;
        if writer.step.is_multiple_of(2) {
            // The next node forwards the increment to the replica that the key names.
            writer.disconnect();
        }
        let statement = format!(
            "UPDATE app.hits USING IDEMPOTENCY KEY {key} SET keyed = keyed + 1 WHERE k = {row}"
        );
        let mut is_uncertain = false;
        let is_applied = wait::until(&statement, READY_LIMIT, || {
            let outcome = send(writer, &statement)?;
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
        let wanted = acknowledged() + 2 * i64::try_from(CLIENTS)?;
        wait::until_true("increments", READY_LIMIT, || Ok(acknowledged() >= wanted))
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

/// Makes one attempt. After a failure, the client changes to the next node.
fn send(writer: &mut Writer<'_>, statement: &str) -> Result<Outcome> {
    let Ok(client) = writer.connect() else { return Ok(Outcome::NotApplied) };
    let outcome = match client.query(statement) {
        Ok(Reply::Void) => return Ok(Outcome::Applied),
        Ok(Reply::Refused(refusal)) => match refusal.code {
            UNAVAILABLE | OVERLOADED | BOOTSTRAPPING => Outcome::NotApplied,
            WRITE_TIMEOUT => Outcome::Uncertain,
            INVALID if refusal.message.starts_with("the outcome is unknown") => Outcome::KeyExpired,
            _ => bail!("{statement}: {refusal:?}"),
        },
        Ok(reply) => bail!("{statement}: {reply:?}"),
        Err(_) => Outcome::Uncertain,
    };
    writer.disconnect();
    Ok(outcome)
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
