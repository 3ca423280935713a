//! Undoing a TRUNCATE while some nodes run the previous release, which keeps no dropped rows.

use anyhow::{Result, ensure};
use harness::commands::run_on;
use harness::{Cluster, Consistency, place};

use super::{PREVIOUS, cluster_of, released, restart_with};

/// Restores `app.t` into a new table, which must get all rows. The `missing` nodes must be named.
fn expect_restore(cluster: &Cluster, into: &str, missing: &[usize]) -> Result<()> {
    let home = place::scratch("upgrade-dropped")?;
    let work_dir = home.path().display().to_string();
    let mut words = vec!["restore", "--dropped", "--table", "app.t", "--into", into];
    words.extend(["--work-dir", &work_dir]);
    let nodes = cluster.addresses();
    let refused = run_on(nodes[0], &words)?;
    ensure!(refused.status.code() == Some(1), "{refused:?}");
    for (index, node) in nodes.iter().enumerate() {
        let is_named = refused.stderr.contains(&format!("{node}:7000"));
        ensure!(is_named == missing.contains(&index), "{refused:?}");
    }
    words.push("--accept-missing");
    cluster.command(0, &words)?;
    cluster.expect_rows(&format!("SELECT k FROM {into}"), 0..20)
}

#[test]
fn a_node_of_the_previous_release_is_missing_also_after_its_upgrade() -> Result<()> {
    let ((old, _directory), new) = (released(PREVIOUS)?, place::binary()?);
    let mut cluster = cluster_of(&old).start_app(&["CREATE TABLE app.t (k int PRIMARY KEY)"])?;
    let mut client = cluster.nodes()[0].client()?;
    for key in 0..20 {
        client.run_at(&format!("INSERT INTO app.t (k) VALUES ({key})"), Consistency::All)?;
    }
    restart_with(&mut cluster, 0, &new)?;
    restart_with(&mut cluster, 1, &new)?;
    cluster.define(&["TRUNCATE app.t"])?;
    expect_restore(&cluster, "app.mixed", &[2])?;
    let refused = run_on(cluster.addresses()[2], &["restore", "--dropped"])?;
    ensure!(refused.stderr.contains("needs a newer release"), "{refused:?}");

    // The previous release deletes the rows, but leaves their record.
    restart_with(&mut cluster, 1, &old)?;
    cluster.nodes()[1].wait_logged("removed data of dropped or truncated tables")?;
    restart_with(&mut cluster, 1, &new)?;
    expect_restore(&cluster, "app.downgraded", &[1, 2])?;

    restart_with(&mut cluster, 2, &new)?;
    expect_restore(&cluster, "app.upgraded", &[1, 2])?;
    cluster.finish()
}
