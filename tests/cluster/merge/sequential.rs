//! A write replaces the writes that were acknowledged before it, through any coordinator.
//!
//! Four nodes, so one coordinator of each row is not a replica. `MERGE_SAVES` sets the number of
//! saves.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::cluster::{Builder, rounds};
use harness::{Client, Cluster, Consistency, wait};

use super::{expect, start};

const TABLES: &[&str] = &[
    "CREATE TABLE app.t (k int, c int, owner text STATIC, v int, w text, l list<int>, \
     s set<int>, PRIMARY KEY (k, c))",
    "CREATE TABLE app.u (k int PRIMARY KEY, v int, l list<int>)",
];

/// The clients of all nodes. Each statement goes to the next one at `LOCAL_ONE`, as with a driver.
struct RoundRobin([Client; 4]);

impl RoundRobin {
    fn start(builder: Builder) -> Result<(Cluster, Self)> {
        let (cluster, clients) = start(builder, TABLES)?;
        Ok((cluster, Self(clients)))
    }

    fn run(&mut self, statement: &str) -> Result<()> {
        self.0.rotate_left(1);
        self.0[0].run_at(statement, Consistency::LocalOne)
    }

    fn expect(&mut self, select: &str, wanted: &[&str]) -> Result<()> {
        expect(&mut self.0[0], select, wanted)
    }
}

#[test]
fn many_saves_of_one_row_leave_the_last_value_and_no_conflicts() -> Result<()> {
    let saves = wait::count_of("MERGE_SAVES", rounds(400).into())?;
    let (cluster, mut session) = RoundRobin::start(Cluster::builder("merge-saves"))?;
    for save in 1..=saves {
        session.run(&format!(
            "INSERT INTO app.t (k, c, owner, v, l, s) VALUES (1, 1, 'o{save}', {save}, [{save}], \
             {{{save}}})"
        ))?;
        if save % 25 == 0 || save == saves {
            session.expect(
                "SELECT owner, v, l, s, conflicts(owner), conflicts(v), conflicts(l) FROM app.t",
                &[&format!("o{save} | {save} | [{save}] | {{{save}}} | [] | [] | []")],
            )?;
        }
    }
    let vector = session.0[0].rows("SELECT version_vector() FROM app.t WHERE k = 1 AND c = 1")?;
    let vector = vector.text(0, "version_vector()")?;
    ensure!(vector.split(' ').count() == 3, "each replica must have stamped: {vector}");
    session.expect("SELECT key FROM system_views.cluster_conflicts", &[])?;
    eprintln!("{saves} saves left one row with the version vector {vector}");
    cluster.finish()
}

#[test]
fn a_delete_right_after_an_insert_removes_it() -> Result<()> {
    let (cluster, mut session) = RoundRobin::start(Cluster::builder("merge-deletes"))?;
    // Seven statements per round, so each DELETE meets every coordinator.
    for k in 0..24 {
        let insert =
            |c| format!("INSERT INTO app.t (k, c, owner, v) VALUES ({k}, {c}, 'ann', {c})");
        let select = format!("SELECT c, owner FROM app.t WHERE k = {k}");
        session.run(&insert(1))?;
        session.run(&insert(2))?;
        session.run(&format!("DELETE FROM app.t WHERE k = {k} AND c = 2"))?;
        session.run(&insert(3))?;
        session.run(&format!("DELETE FROM app.t WHERE k = {k} AND c > 2"))?;
        session.expect(&select, &["1 | ann"])?;
        session.run(&insert(4))?;
        session.run(&format!("DELETE FROM app.t WHERE k = {k}"))?;
        session.expect(&select, &[])?;
    }
    cluster.finish()
}

#[test]
fn list_edits_and_logged_batches_see_the_previous_write() -> Result<()> {
    let (cluster, mut session) = RoundRobin::start(Cluster::builder("merge-batches"))?;
    for round in 0..20 {
        session.run(&format!(
            "BEGIN BATCH INSERT INTO app.t (k, c, owner, v) VALUES (1, 1, 'o{round}', {round}); \
             INSERT INTO app.u (k, v, l) VALUES (2, {round}, [1, 2, 3]); \
             INSERT INTO app.u (k, v) VALUES (3, {round}); APPLY BATCH"
        ))?;
        session.run("UPDATE app.u SET l = l + [4] WHERE k = 2")?;
        session.run(&format!("UPDATE app.u SET l[3] = {} WHERE k = 2", round + 10))?;
        session.run("UPDATE app.u SET l = l - [2] WHERE k = 2")?;
        session.run(
            "BEGIN BATCH DELETE FROM app.u WHERE k = 3; DELETE l[0] FROM app.u WHERE k = 2; \
             APPLY BATCH",
        )?;
        session.expect(
            "SELECT owner, v, conflicts(owner), conflicts(v) FROM app.t",
            &[&format!("o{round} | {round} | [] | []")],
        )?;
        session.expect(
            "SELECT k, v, l, conflicts(v), conflicts(l) FROM app.u",
            &[&format!("2 | {round} | [3, {}] | [] | []", round + 10)],
        )?;
    }
    cluster.finish()
}

#[test]
fn only_the_cells_and_elements_with_a_ttl_expire() -> Result<()> {
    const SELECT: &str = "SELECT c, owner, v, w, s FROM app.t";
    let (cluster, mut session) =
        RoundRobin::start(Cluster::builder("merge-ttl").with_test_clock())?;
    session.run("INSERT INTO app.t (k, c, v, w, s) VALUES (1, 1, 1, 'old', {1})")?;
    let ttl = 600;
    session.run(&format!(
        "UPDATE app.t USING TTL {ttl} SET owner = 'ann', w = 'new', s = s + {{2}} \
         WHERE k = 1 AND c = 1"
    ))?;
    session.run(&format!("INSERT INTO app.t (k, c, v) VALUES (1, 2, 2) USING TTL {ttl}"))?;
    session.run(&format!("INSERT INTO app.t (k, c, v) VALUES (1, 3, 3) USING TTL {ttl}"))?;
    session.run("UPDATE app.t SET w = 'kept' WHERE k = 1 AND c = 3")?;
    cluster.advance_clocks(Duration::from_secs(ttl - 100))?;
    let all =
        ["1 | ann | 1 | new | {1, 2}", "2 | ann | 2 | null | null", "3 | ann | 3 | kept | null"];
    session.expect(SELECT, &all)?;
    cluster.advance_clocks(Duration::from_secs(101))?;
    let left = ["1 | null | 1 | null | {1}", "3 | null | null | kept | null"];
    session.expect(SELECT, &left)?;
    cluster.finish()
}
