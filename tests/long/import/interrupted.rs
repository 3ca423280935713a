//! Imports that are killed, lose their state file or lose a node.

use std::fs;

use anyhow::{Result, ensure};
use harness::Cluster;

use super::{Importer, STATE, ensure_same, ensure_says, load};

const ROWS: usize = 3_000;

fn ensure_copied(cluster: &Cluster, table: &str) -> Result<()> {
    let (mut one, mut other) = (cluster.nodes()[0].client()?, cluster.nodes()[0].client()?);
    let copy = format!("SELECT * FROM app.{table}");
    assert_eq!(ensure_same((&mut one, "SELECT * FROM app.t"), (&mut other, &copy))?, ROWS);
    Ok(())
}

#[test]
fn one_partition_resumes_in_its_middle_unless_the_target_was_truncated() -> Result<()> {
    let table = "CREATE TABLE app.t (k int, c int, l list<int>, PRIMARY KEY (k, c)) \
                 WITH conflict = 'lww'";
    let cluster = Cluster::builder("import-resume").nodes(1).start_app(&[table])?;
    let mut client = cluster.nodes()[0].client()?;
    for _ in 0..2 {
        let append = |c| format!("UPDATE app.t SET l = l + [{c}] WHERE k = 1 AND c = {c}");
        load(&mut client, "UNLOGGED", ROWS, append)?;
    }
    let importer = Importer::new(cluster.addresses()[0])?;
    let options = "--table app.t --into app.u";
    let limited = format!("{options} --rate 250");

    let mut running = importer.start_until(&limited, 500)?;
    let second = importer.exit_with(1, options);
    running.kill()?;
    running.wait()?;
    ensure_says(&second?.stderr, "another import uses")?;
    let stored = importer.stored_rows();
    let said = importer.succeed(options)?;
    ensure_says(&said, &format!("imported {} rows in", ROWS as u64 - stored))?;
    ensure_says(&said, "resuming the import of")?;
    ensure_copied(&cluster, "u")?;
    assert_eq!(fs::read_dir(importer.home.path())?.count(), 0);

    importer.kill_after(&limited, 500)?;
    client.run("TRUNCATE app.u")?;
    ensure_says(&importer.succeed(options)?, "starting over, because the table was truncated")?;
    ensure_copied(&cluster, "u")?;

    importer.kill_after(&format!("{limited} --from-level ONE"), 100)?;
    let said = importer.succeed(&format!("{options} --yes"))?;
    ensure_says(&said, "belongs to an import with other options")?;
    ensure_says(&said, &format!("imported {ROWS} rows in"))?;
    assert_eq!(fs::read_dir(importer.home.path())?.count(), 0);
    cluster.finish()
}

#[test]
fn counters_count_once_through_kills_and_a_lost_state_file() -> Result<()> {
    let cluster = Cluster::builder("import-counters")
        .nodes(1)
        .start_app(&["CREATE TABLE app.t (k int PRIMARY KEY, n counter, title text)"])?;
    let mut client = cluster.nodes()[0].client()?;
    let count = |k| format!("UPDATE app.t SET n = n + {k}, title = 'page {k}' WHERE k = {k}");
    load(&mut client, "COUNTER", ROWS, count)?;
    let importer = Importer::new(cluster.addresses()[0])?;
    let options = "--table app.t --into app.u";
    importer.kill_after(&format!("{options} --rate 250"), 500)?;
    // With other options, the import would start over.
    let other = format!("{options} --from-level ONE");
    ensure_says(&importer.exit_with(1, &other)?.stderr, "add --yes")?;
    ensure_says(&importer.succeed(options)?, "resuming the import of")?;
    ensure_copied(&cluster, "u")?;

    client.run("TRUNCATE app.u")?;
    importer.kill_after(&format!("{options} --rate 250"), 500)?;
    fs::remove_file(importer.home.path().join(STATE))?;
    ensure_says(&importer.exit_with(1, options)?.stderr, "add --yes")?;
    let again = format!("{options} --yes");
    importer.succeed(&again)?;
    ensure_copied(&cluster, "u")?;

    client.run("UPDATE app.t SET n = n - 100 WHERE k = 7")?;
    assert_eq!(importer.differences(options)?, ["app.u: k = 7: the value of n differs"]);
    ensure_says(&importer.succeed(&again)?, "1 row had other values")?;
    ensure_copied(&cluster, "u")?;
    cluster.finish()
}

#[test]
fn no_sibling_is_doubled_when_a_node_is_killed() -> Result<()> {
    let table = "CREATE TABLE app.t (k int PRIMARY KEY, v int) WITH conflict = 'lww'";
    let mut cluster = Cluster::builder("import-node").start_app(&[table])?;
    let insert = |k| format!("INSERT INTO app.t (k, v) VALUES ({k}, {k})");
    load(&mut cluster.nodes()[0].client()?, "UNLOGGED", ROWS, insert)?;
    let importer = Importer::new(cluster.addresses()[0])?;
    let options = "--table app.t --into app.u --conflict siblings --rate 1000";
    let mut running = importer.start_until(options, 500)?;
    // The writes that the paused node has received get no response.
    cluster.node(2).pause()?;
    std::thread::sleep(std::time::Duration::from_millis(500));
    cluster.node(2).kill()?;
    cluster.bring_up(2)?;
    ensure!(running.wait()?.success(), "the import has failed");
    ensure_copied(&cluster, "u")?;
    cluster.finish()
}
