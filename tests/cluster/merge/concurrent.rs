//! Writes on both sides of a network partition or an outage are merged cell by cell.

use anyhow::{Result, ensure};
use harness::cluster::settle;
use harness::cql::code::{UNAVAILABLE, WRITE_TIMEOUT};
use harness::{Client, Cluster, Consistency};

use super::{expect, start};

const TABLE: &str = "CREATE TABLE app.t (k int, c int, owner text STATIC, email text, name text, \
                     town text, tags set<text>, m map<text, int>, l list<int>, PRIMARY KEY (k, c))";

const OVERWRITTEN: &str = "starling_hidden_values_overwritten_total";

const BEFORE: &[&str] = &[
    "INSERT INTO app.t (k, c, email, name, town) VALUES (1, 1, 'old@x', 'ann', 'Bonn')",
    "INSERT INTO app.t (k, c, tags, m, l) VALUES (2, 1, {'a', 'b'}, {'x': 0}, [0])",
    "INSERT INTO app.t (k, c, name, town) VALUES (3, 1, 'bob', 'Graz')",
];

const FIRST_SIDE: &[&str] = &[
    "UPDATE app.t SET email = 'first@x', name = 'Ann' WHERE k = 1 AND c = 1",
    "UPDATE app.t SET tags = tags + {'a', 'c'}, m['y'] = 1, l = l + [1] WHERE k = 2 AND c = 1",
    "UPDATE app.t SET town = 'Linz' WHERE k = 3 AND c = 1",
    "UPDATE app.t SET owner = 'first' WHERE k = 4",
    "INSERT INTO app.t (k, c, name) VALUES (5, 1, 'hidden')",
    "INSERT INTO app.t (k, c, l) VALUES (6, 1, [1, 2])",
];

/// These writes come later by the clock, so their values are shown.
const SECOND_SIDE: &[&str] = &[
    "UPDATE app.t SET email = 'second@x', town = 'Kiel' WHERE k = 1 AND c = 1",
    "UPDATE app.t SET tags = tags - {'a', 'b'}, m['z'] = 2, l = l + [2] WHERE k = 2 AND c = 1",
    "DELETE FROM app.t WHERE k = 3 AND c = 1",
    "UPDATE app.t SET owner = 'second' WHERE k = 4",
    "UPDATE app.t USING TTL 1 SET name = 'expires' WHERE k = 5 AND c = 1",
    "INSERT INTO app.t (k, c, l) VALUES (6, 1, [3])",
];

/// Each query and the one row that it returns once both sides have met.
const MERGED: &[(&str, &str)] = &[
    (
        "SELECT email, name, town, conflicts(email), conflicts(name) FROM app.t WHERE k = 1",
        "second@x | Ann | Kiel | [first@x] | []",
    ),
    // An addition wins over a concurrent removal.
    ("SELECT tags, m, l FROM app.t WHERE k = 2", "{a, c} | {'x': 0, 'y': 1, 'z': 2} | [0, 1, 2]"),
    // A DELETE removes only the cells that it has seen.
    ("SELECT name, town FROM app.t WHERE k = 3", "null | Linz"),
    ("SELECT owner, conflicts(owner) FROM app.t WHERE k = 4", "second | [first]"),
    // The hidden value does not reappear when the shown one expires.
    ("SELECT name, conflicts(name) FROM app.t WHERE k = 5", "null | [hidden]"),
    ("SELECT l, conflicts(l) FROM app.t WHERE k = 6", "[3] | [[1, 2]]"),
];

fn run_all(client: &mut Client, statements: &[&str], level: Consistency) -> Result<()> {
    statements.iter().try_for_each(|statement| client.run_at(statement, level))
}

/// Waits until each node's `system_views.conflicts` lists exactly these rows, in any order.
fn wait_listed(cluster: &Cluster, wanted: &[&str]) -> Result<()> {
    settle("the view to list the conflicts", || {
        cluster.nodes().iter().try_for_each(|node| {
            let select = "SELECT columns, siblings FROM system_views.conflicts";
            let found = node.client()?.rows(select)?.sorted()?;
            ensure!(found == wanted, "{}: {found:?}", node.address());
            Ok(())
        })
    })
}

/// Checks the merged rows, and that each hidden value stays until its cell is written again.
fn check_merged(cluster: &Cluster) -> Result<()> {
    cluster.wait_alive()?;
    let mut client = cluster.nodes()[1].client()?;
    for (select, row) in MERGED {
        settle("the merged row", || expect(&mut client, select, &[row]))?;
    }
    wait_listed(cluster, &["{email} | 2", "{l} | 2", "{name} | 2", "{owner} | 2"])?;

    let email = "SELECT email, conflicts(email) FROM app.t WHERE k = 1";
    client.run("UPDATE app.t SET name = 'Anne' WHERE k = 1 AND c = 1")?;
    expect(&mut client, email, &["second@x | [first@x]"])?;
    assert_eq!(cluster.total(OVERWRITTEN)?, 0);
    client.run("UPDATE app.t SET email = 'third@x' WHERE k = 1 AND c = 1")?;
    expect(&mut client, email, &["third@x | []"])?;
    assert_eq!(cluster.total(OVERWRITTEN)?, 1);

    client.run("UPDATE app.t SET owner = 'third' WHERE k = 4")?;
    client.run("DELETE FROM app.t WHERE k = 5")?;
    client.run("UPDATE app.t SET l = [4] WHERE k = 6 AND c = 1")?;
    expect(&mut client, "SELECT name FROM app.t WHERE k = 5", &[])?;
    wait_listed(cluster, &[])
}

#[test]
fn writes_on_both_sides_of_a_network_partition_are_merged() -> Result<()> {
    let builder = Cluster::builder("merge-partition").behind_proxies();
    let (cluster, [mut majority, _, mut minority]) = start(builder, &[TABLE])?;
    run_all(&mut majority, BEFORE, Consistency::All)?;
    cluster.links().part(&[&[0, 1], &[2]]);
    // The read of this write finds no quorum, so the replica must not store the value.
    let refusal = minority.refusal("UPDATE app.t SET name = 'refused' WHERE k = 1 AND c = 1")?;
    ensure!([WRITE_TIMEOUT, UNAVAILABLE].contains(&refusal.code), "{refusal:?}");
    cluster.wait_parted(&[&[0, 1], &[2]])?;
    run_all(&mut majority, FIRST_SIDE, Consistency::Quorum)?;
    run_all(&mut minority, SECOND_SIDE, Consistency::LocalOne)?;
    cluster.links().heal();
    check_merged(&cluster)?;
    cluster.finish()
}

#[test]
fn writes_of_replicas_that_were_never_up_together_are_merged() -> Result<()> {
    let builder = Cluster::builder("merge-outage");
    let (mut cluster, [_, _, mut minority]) = start(builder, &[TABLE])?;
    run_all(&mut minority, BEFORE, Consistency::All)?;
    (0..2).try_for_each(|node| cluster.node(node).kill())?;
    run_all(&mut minority, FIRST_SIDE, Consistency::LocalOne)?;
    cluster.node(2).kill()?;
    (0..2).try_for_each(|node| cluster.node(node).start())?;
    cluster.wait_ready()?;
    cluster.wait_alive()?;
    run_all(&mut cluster.nodes()[0].client()?, SECOND_SIDE, Consistency::Quorum)?;
    cluster.bring_up_all()?;
    check_merged(&cluster)?;
    cluster.finish()
}
