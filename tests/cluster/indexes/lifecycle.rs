//! An index through its build, a crash, overwrites, lost rows, TRUNCATE, a restore and DROP.
//! Further tests cover a salvage and expired values.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::cluster::{settle, settle_true};
use harness::{Client, Cluster, Consistency, admin, damage, log, place, wait};

use super::{searches, wait_built, wait_entries};

const TABLE: &str =
    "CREATE TABLE app.t (p int, c int, v int, PRIMARY KEY (p, c)) WITH conflict = 'lww'";

/// The table has this many CQL partitions, with as many rows each.
const SIDE: i32 = 120;

#[test]
fn an_index_stays_complete_and_sheds_its_stale_entries() -> Result<()> {
    let mut cluster = Cluster::builder("index-lifecycle").nodes(3).start_app(&[TABLE])?;
    let mut client = cluster.node(0).client()?;
    fill(&mut client, 0)?;
    let refusal = client.refusal("SELECT p FROM app.t WHERE v = 7")?;
    ensure!(refusal.message.contains("CREATE INDEX"), "{refusal:?}");
    let mut listener = cluster.node(1).client()?;
    listener.register(&["SCHEMA_CHANGE"])?;
    client.run("CREATE INDEX ON app.t (v)")?;
    assert_eq!(listener.next_event(Duration::from_mins(1))?, "SCHEMA_CHANGE UPDATED TABLE app t");
    assert_eq!(matches(&mut client, 7)?, SIDE);

    // One node is killed around the start of its build, and another one loses its rows.
    settle_true("the build to begin", || {
        Ok(cluster.nodes()[2].client()?.rows(&view("entry_count"))?.integer_at(0, 0)? > 0)
    })?;
    cluster.node(2).kill()?;
    cluster.bring_up(2)?;
    cluster.node(1).kill()?;
    std::fs::remove_dir_all(cluster.node(1).data_dir().join("rows"))?;
    cluster.rejoin(1)?;
    wait_built(&cluster, 1)?;
    for node in cluster.nodes() {
        assert_eq!(settle("a search", || matches(&mut node.client()?, 7))?, SIDE);
    }
    ensure!(searches(&cluster)? >= 3, "the index was not used");

    fill(&mut client, SIDE)?;
    assert_eq!((matches(&mut client, 7)?, matches(&mut client, SIDE + 7)?), (0, SIDE));
    // The sweep works for a tenth of the time.
    wait::until_ok("the stale entries to be deleted", Duration::from_mins(2), || {
        let removed = client.rows(&view("stale_entries_removed"))?.integer_at(0, 0)?;
        ensure!(removed > i64::from(SIDE * SIDE / 2), "{removed} entries were deleted");
        Ok(())
    })?;

    let (_home, folder) = place::scratch_path("backup")?;
    cluster.command(0, &["backup", &folder])?;
    client.run("TRUNCATE app.t")?;
    assert_eq!(matches(&mut client, SIDE + 7)?, 0);
    client.run("DROP TABLE app.t")?;
    cluster.command(0, &["restore", &folder])?;
    wait_built(&cluster, 1)?;
    // A restore waits only for a quorum. The index must be complete as soon as the rows are.
    cluster.wait_equal()?;
    assert_eq!(matches(&mut client, SIDE + 7)?, SIDE);
    // The session has no keyspace, so this names no index.
    client.run("DROP INDEX IF EXISTS t_v_idx")?;
    client.run("DROP INDEX app.t_v_idx")?;
    wait_built(&cluster, 0)?;
    client.refusal("SELECT p FROM app.t WHERE v = 7")?;
    cluster.finish()
}

#[test]
fn an_index_is_complete_again_after_a_salvage() -> Result<()> {
    let builder = Cluster::builder("index-salvage").nodes(3).set("store.memtable_bytes=1MiB");
    let mut cluster =
        builder.listed(log::DAMAGE).start_app(&[TABLE, "CREATE INDEX ON app.t (v)"])?;
    // The start would discard the file of an interrupted build, and the damage with it.
    wait_built(&cluster, 1)?;
    fill(&mut cluster.node(0).client()?, 0)?;
    cluster.node(2).stop()?;
    damage::flip_in_largest_table(&cluster.node(2).data_dir())?;
    cluster.node(2).start()?;
    let node = &cluster.nodes()[2];
    // These searches read every entry and every row. Those that meet the damage may fail.
    let all_matches = || {
        let mut client = node.client()?;
        for value in 0..SIDE {
            assert_eq!(matches(&mut client, value)?, SIDE, "the rows with {value}");
        }
        anyhow::Ok(())
    };
    settle("the salvage", || {
        all_matches()?;
        ensure!(admin::counter(node.address(), "starling_store_salvages_total")? > 0);
        Ok(())
    })?;
    wait_built(&cluster, 1)?;
    settle("the searches", all_matches)?;
    cluster.finish()
}

#[test]
fn the_entries_of_expired_values_are_deleted_without_a_search() -> Result<()> {
    let cluster = Cluster::builder("index-expiry").nodes(1).set("gc.age=4s").start()?;
    let table = format!("{TABLE} AND default_time_to_live = 2");
    cluster.define_app(1, &[&table, "CREATE INDEX ON app.t (v)"])?;
    wait_built(&cluster, 1)?;
    let mut client = cluster.nodes()[0].client()?;
    for c in 0..SIDE {
        let insert =
            format!("INSERT INTO app.t (p, c, v) VALUES (0, {c}, 7) USING TTL {}", c.min(2));
        client.run_at(&insert, Consistency::One)?;
    }
    wait_entries(&mut client, "t_v_idx", 1)?;
    assert_eq!(matches(&mut client, 7)?, 1);
    cluster.finish()
}

/// Gives row `c` of each CQL partition the value `first + c`.
fn fill(client: &mut Client, first: i32) -> Result<()> {
    let partitions = (0..SIDE).map(|p| p.to_string()).collect::<Vec<_>>();
    for some in partitions.chunks(10).map(|some| some.join(",")) {
        let update =
            |c| format!("UPDATE app.t SET v = {} WHERE p IN ({some}) AND c = {c};", first + c);
        let rows: String = (0..SIDE).map(update).collect();
        client.run_at(&format!("BEGIN UNLOGGED BATCH {rows} APPLY BATCH"), Consistency::All)?;
    }
    Ok(())
}

/// Counts the rows with a value on the client's own node.
fn matches(client: &mut Client, value: i32) -> Result<i32> {
    let rows =
        client.rows_at(&format!("SELECT p FROM app.t WHERE v = {value}"), Consistency::One)?;
    Ok(rows.count().try_into()?)
}

fn view(column: &str) -> String {
    format!("SELECT {column} FROM system_views.indexes")
}
