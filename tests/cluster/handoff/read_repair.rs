//! After a QUORUM read, a quorum of replicas has the returned data.

use anyhow::{Result, ensure};
use harness::{Consistency, admin};

use super::{cluster, values};

/// Two replicas have a row. The third was down and got no hint. A QUORUM read through it must
/// repair it before responding, so it still has the row after the other two are killed.
#[test]
fn a_stale_replica_is_up_to_date_before_a_quorum_read_is_answered() -> Result<()> {
    let tables = [
        "CREATE TABLE app.latest (k int PRIMARY KEY, v text) WITH conflict = 'lww'",
        "CREATE TABLE app.flock (k int PRIMARY KEY, v text)",
        "CREATE TABLE app.parts (p int, k int, v text, PRIMARY KEY (p, k))",
        "CREATE TABLE app.cells (p int, k int, v text, PRIMARY KEY (p, k)) WITH conflict = 'lww'",
    ];
    let mut cluster = cluster("read-repair", 3, &["testing.forget_hints=true"], &tables)?;
    // Otherwise the other two replicas may answer without the stale one.
    for table in ["latest", "flock", "parts", "cells"] {
        cluster.define(&[&format!("ALTER TABLE app.{table} WITH speculative_retry = 'NONE'")])?;
    }
    let mut client = cluster.node(0).client()?;
    client.run_at("INSERT INTO app.cells (p, k, v) VALUES (1, 99, 'old')", Consistency::All)?;
    cluster.take_down(2)?;
    for key in 0..20 {
        for table in ["latest", "flock"] {
            let insert = format!("INSERT INTO app.{table} (k, v) VALUES ({key}, 'v{key}')");
            client.run_at(&insert, Consistency::Quorum)?;
        }
        for table in ["parts", "cells"] {
            let insert = format!("INSERT INTO app.{table} (p, k, v) VALUES (1, {key}, 'v{key}')");
            client.run_at(&insert, Consistency::Quorum)?;
        }
    }
    client.run_at("DELETE FROM app.cells WHERE p = 1 AND k > 50", Consistency::Quorum)?;
    cluster.rejoin(2)?;

    let stale = cluster.nodes()[2].address();
    let mut client = cluster.node(2).client()?;
    for key in 0..20 {
        for table in ["latest", "flock"] {
            let read = values(&mut client, table, key, Consistency::Quorum)?;
            ensure!(read == [format!("v{key}")], "{table} {key}: {read:?}");
        }
    }
    for table in ["parts", "cells"] {
        let select = format!("SELECT v FROM app.{table} WHERE p = 1");
        ensure!(client.rows_at(&select, Consistency::Quorum)?.count() == 20, "{table}");
    }
    let repairs = admin::counter(stale, "starling_read_repairs_awaited_total")?;
    ensure!(repairs >= 42, "{repairs} repairs");
    let select = "SELECT v FROM app.flock WHERE k = 1";
    client.rows_at(select, Consistency::Quorum)?;
    let after = admin::counter(stale, "starling_read_repairs_awaited_total")?;
    ensure!(after == repairs, "equal replicas were repaired");

    cluster.node(0).kill()?;
    cluster.take_down(1)?;
    for key in 0..20 {
        for table in ["latest", "flock"] {
            let read = values(&mut client, table, key, Consistency::One)?;
            ensure!(read == [format!("v{key}")], "{table} {key} alone: {read:?}");
        }
    }
    for table in ["parts", "cells"] {
        let select = format!("SELECT v FROM app.{table} WHERE p = 1");
        let alone = client.rows_at(&select, Consistency::One)?;
        ensure!(alone.count() == 20, "{table} alone: {:?}", alone.texts("v")?);
    }
    cluster.finish()
}
