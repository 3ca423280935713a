//! Bulk statements on rows and values that expire.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::Cluster;
use harness::tunnel::Tunnel;

use super::{MODES, Place};

fn with_test_clock(name: &str) -> Result<Place> {
    Place::of(Cluster::builder(name).nodes(1).with_test_clock().start()?, name, &[])
}

#[test]
fn written_rows_disappear_whole_when_polled_around_their_expiry() -> Result<()> {
    let place = with_test_clock("bulk-whole")?;
    let columns = "k int, a text, b text, tags set<int>, log list<int>";
    let whole = [
        "1 | new | b | {1, 2, 3} | [1, 2]",
        "2 | new | b | {2} | [2]",
        "3 | new | b | {1, 2} | [1, 2]",
        "4 | a | a | {1, 2} | [1, 2]",
        "5 | a | null | {1, 2} | [1, 2]",
        "6 | new | null | null | null",
        "7 | new | null | null | null",
    ];
    let mut tables = Vec::new();
    for mode in MODES {
        let with = format!("WITH conflict = '{mode}' AND default_time_to_live = 9000");
        let full = (1..=5).map(|k| format!("({k}, 'a', 'b', {{1, 2}}, [1, 2])"));
        let full = full.collect::<Vec<_>>().join(", ");
        place.run(&format!(
            "USE app;
             CREATE TABLE {mode} ({columns}, PRIMARY KEY (k)) {with};
             CREATE TABLE {mode}_kept ({columns}, PRIMARY KEY (k)) {with};
             CREATE TABLE {mode}_given ({columns}, PRIMARY KEY (k)) {with};
             INSERT INTO {mode} (k, a, b, tags, log) VALUES {full} USING TTL 3600;
             INSERT INTO {mode} (k) VALUES (6), (7) USING TTL 3600;
             UPDATE {mode} SET a = 'new', tags += {{3}} WHERE k IN (1) ALLOW FILTERING;
             UPDATE {mode} USING TTL 1800 AND CONSISTENCY ONE
                 SET a = 'new', tags -= {{1}}, log -= [1] WHERE k = 2 ALLOW FILTERING;
             UPDATE {mode} USING TTL 5400 SET a = 'new' WHERE k IN (3, 7) ALLOW FILTERING;
             UPDATE {mode} SET b = a WHERE k = 4 ALLOW FILTERING;
             UPDATE {mode} USING EXPIRY current_timestamp() + 2h SET b = null
                 WHERE k = 5 ALLOW FILTERING;
             UPDATE {mode} SET a = 'new' WHERE k = 6 ALLOW FILTERING;
             INSERT INTO {mode}_kept SELECT * FROM {mode};
             INSERT INTO {mode}_given SELECT * FROM {mode} USING TTL 600;"
        ))?;
        let expiries = |table: &str| place.rows(&format!("SELECT k, expiry() FROM app.{table}"));
        assert_eq!(expiries(mode)?, expiries(&format!("{mode}_kept"))?);
        let minutes =
            place.rows(&format!("SELECT k, (ttl(a) + 299) / 600 * 10 FROM app.{mode}"))?;
        let wanted = ["1 | 60", "2 | 30", "3 | 90", "4 | 60", "5 | 120", "6 | 60", "7 | 90"];
        assert_eq!(minutes, wanted, "{mode}");
        tables.extend(["", "_kept", "_given"].map(|suffix| format!("app.{mode}{suffix}")));
    }
    let mut client = place.cluster.nodes()[0].client()?;
    let mut is_first = true;
    loop {
        let mut ttls = Vec::new();
        for table in &tables {
            let select = format!("SELECT k, a, b, tags, log, ttl(a) FROM {table}");
            let rows = client.rows(&select)?.sorted()?;
            ensure!(!is_first || rows.len() == whole.len(), "{table}: {rows:?}");
            for row in &rows {
                let (values, ttl) = row.rsplit_once(" | ").unwrap_or_default();
                ensure!(whole.contains(&values), "{table} has a part of a row: {row}");
                ttls.push(ttl.parse::<u64>()?);
            }
        }
        is_first = false;
        let Some(soonest) = ttls.into_iter().min() else { break };
        let step_ms = if soonest > 2 { (soonest - 2) * 1_000 } else { 20 };
        place.cluster.advance_clocks(Duration::from_millis(step_ms))?;
    }
    place.finish()
}

#[test]
fn in_a_permanent_row_only_the_assigned_values_expire() -> Result<()> {
    let place = with_test_clock("bulk-permanent")?;
    for mode in MODES {
        place.run(&format!(
            "USE app;
             CREATE TABLE {mode} (k int PRIMARY KEY, a int, b int, c int)
                 WITH conflict = '{mode}' AND default_time_to_live = 900;
             INSERT INTO {mode} (k, a, b) VALUES (1, 1, 1) USING TTL 0;
             INSERT INTO {mode} (k) VALUES (2) USING TTL 0;
             INSERT INTO {mode} (k, a, b) VALUES (3, 3, 3);
             UPDATE {mode} USING TTL 0 SET a = a WHERE k = 3 ALLOW FILTERING;
             UPDATE {mode} SET c = 7 ALLOW FILTERING;
             UPDATE {mode} USING TTL 600 SET a = 5 WHERE k = 1 ALLOW FILTERING;"
        ))?;
        assert_eq!(place.rows(&format!("SELECT a FROM app.{mode} WHERE k = 1"))?, ["5"]);
    }
    place.cluster.advance_clocks(Duration::from_mins(20))?;
    for mode in MODES {
        let rows = ["1 | null | 1 | 7", "2 | null | null | 7", "3 | 3 | 3 | 7"];
        assert_eq!(place.rows(&format!("SELECT * FROM app.{mode}"))?, rows, "{mode}");
    }
    place.finish()
}

#[test]
fn a_copy_keeps_the_expiry_of_each_value_between_all_modes() -> Result<()> {
    let place = Place::single("bulk-values", &[])?;
    let columns = "k int, c int, a int, b int, tags set<int>, s int STATIC, z int STATIC, \
                   PRIMARY KEY (k, c)";
    let shown = "k, c, a, b, tags, s, z, expiry(), expiry(a), expiry(b), expiry(tags), expiry(s), \
                 expiry(z)";
    for from in MODES {
        place.run(&format!(
            "USE app;
             CREATE TABLE {from} ({columns}) WITH conflict = '{from}';
             INSERT INTO {from} (k, c, a, b, tags) VALUES (1, 1, 1, 1, {{1}}) USING TTL 3000;
             INSERT INTO {from} (k, c, a, b) VALUES (1, 2, 2, 2), (1, 3, 3, 3);
             INSERT INTO {from} (k, c) VALUES (2, 1) USING TTL 3500;
             INSERT INTO {from} (k, s) VALUES (1, 1), (3, 3) USING TTL 9000;
             UPDATE {from} USING TTL 8000 SET z = 1 WHERE k = 1 IF s = 1;
             UPDATE {from} USING TTL 4000 SET b = 4 WHERE k = 1 AND c = 1 IF EXISTS;
             UPDATE {from} USING TTL 2000 SET tags = {{5}} WHERE k = 1 AND c = 1 IF EXISTS;
             UPDATE {from} USING TTL 1000 SET a = 6 WHERE k = 1 AND c = 2 IF EXISTS;"
        ))?;
        let wanted = place.rows(&format!("SELECT {shown} FROM app.{from}"))?;
        for to in MODES {
            let table = format!("app.{from}_{to}");
            let with = format!("conflict = '{to}' AND default_time_to_live = 700");
            place.run(&format!("CREATE TABLE {table} ({columns}) WITH {with}"))?;
            let copy = format!("INSERT INTO {table} SELECT * FROM app.{from}");
            let copied = || place.rows(&format!("SELECT {shown} FROM {table}"));
            for _ in 0..2 {
                place.run(&copy)?;
                assert_eq!(copied()?, wanted, "{table}");
            }
            // Each run replaces the expiries of the one before.
            place.run(&format!("{copy} USING EXPIRY '2040-01-01 00:00Z'"))?;
            let days = format!("SELECT to_date(expiry()), to_date(expiry(a)) FROM {table}");
            let days = place.rows(&format!("{days} WHERE k = 1"))?;
            assert_eq!(days, ["2040-01-01 | 2040-01-01"; 3], "{table}");
            place.run(&format!("{copy} USING TTL 500"))?;
            let ttls = format!("SELECT ttl(a) / 501, ttl(s) / 501 FROM {table} WHERE k = 1");
            assert_eq!(place.rows(&ttls)?, ["0 | 0"; 3], "{table}");
            place.run(&copy)?;
            assert_eq!(copied()?, wanted, "{table}");
        }
        // A copy within the row expires with its source, and no later than the row.
        place.run(&format!(
            "USE app; ALTER TABLE {from} ADD (a2 bigint, s2 int);
             UPDATE {from} SET a2 = CAST(a AS bigint), s2 = s WHERE k = 1 ALLOW FILTERING"
        ))?;
        let of = |shown: &str, c: &str| {
            place.rows(&format!("SELECT c, {shown} FROM app.{from} WHERE k = 1 AND c IN ({c})"))
        };
        assert_eq!(of("a2, expiry(a2)", "1, 2, 3")?, of("a, expiry(a)", "1, 2, 3")?);
        assert_eq!(of("s2, expiry(s2)", "1")?, of("s, expiry()", "1")?);
        assert_eq!(of("s2, expiry(s2)", "2, 3")?, of("s, expiry(s)", "2, 3")?);
    }
    place.finish()
}

#[test]
fn elements_keep_their_own_expiries_or_the_row_fails() -> Result<()> {
    let place = with_test_clock("bulk-elements")?;
    place.run("CREATE TYPE app.pair (x int, y int, z int)")?;
    let columns = "k int PRIMARY KEY, m map<int, int>, l list<int>, p pair";
    for mode in ["merge", "lww"] {
        place.run(&format!(
            "USE app;
             CREATE TABLE {mode} ({columns}) WITH conflict = '{mode}';
             CREATE TABLE {mode}_copy ({columns}) WITH conflict = '{mode}';
             CREATE TABLE {mode}_siblings ({columns});
             INSERT INTO {mode} (k, m, l, p) VALUES (1, {{1: 1, 3: 3}}, [1], {{x: 1}});
             UPDATE {mode} USING TTL 900 SET m[2] = 2, l += [2], p.z = 3 WHERE k = 1;
             UPDATE {mode} SET l += [3] WHERE k = 1;
             INSERT INTO {mode}_copy SELECT * FROM {mode};
             INSERT INTO {mode}_copy SELECT * FROM {mode};
             ALTER TABLE {mode} ADD (m2 map<int, int>, l2 list<int>, p2 pair, f frozen<list<int>>);
             UPDATE {mode} SET m2 = m, l2 = l, p2 = p ALLOW FILTERING;
             UPDATE {mode} SET m2 = m, l2 = l, p2 = p ALLOW FILTERING;"
        ))?;
        for statement in [
            format!("INSERT INTO app.{mode}_siblings SELECT k, m FROM app.{mode}"),
            format!("UPDATE app.{mode} SET f = l ALLOW FILTERING"),
        ] {
            let said = place.fail(&statement)?;
            ensure!(said.contains("expire at different times"), "{said}");
        }
    }
    for row in [
        "{1: 1, 2: 2, 3: 3} | [1, 2, 3] | {x: 1, y: null, z: 3}",
        "{1: 1, 3: 3} | [1, 3] | {x: 1, y: null, z: null}",
    ] {
        for mode in ["merge", "lww"] {
            assert_eq!(place.rows(&format!("SELECT m, l, p FROM app.{mode}_copy"))?, [row]);
            assert_eq!(place.rows(&format!("SELECT m2, l2, p2 FROM app.{mode}"))?, [row]);
        }
        place.cluster.advance_clocks(Duration::from_secs(902))?;
    }
    place.finish()
}

#[test]
fn a_rewritten_row_loses_the_removed_elements_of_any_type() -> Result<()> {
    let place = Place::single("bulk-removals", &[])?;
    for mode in MODES {
        place.run(&format!(
            "USE app;
             CREATE TYPE {mode} (x int);
             CREATE TABLE {mode} (k int PRIMARY KEY, l list<frozen<{mode}>>, m map<int, int>, n int)
                 WITH conflict = '{mode}';
             INSERT INTO {mode} (k, l, m) VALUES (1, [{{x: 1}}, {{x: 2}}], {{1: 1, 2: 2}})
                 USING TTL 900;
             ALTER TYPE {mode} ADD y int;
             UPDATE {mode} USING TTL 9000 SET l -= [{{x: 1}}], m[1] = null ALLOW FILTERING;
             UPDATE {mode} SET n = m[2] ALLOW FILTERING;"
        ))?;
        let rows = place.rows(&format!("SELECT l, m, n, (ttl(n) + 500) / 1000 FROM app.{mode}"))?;
        assert_eq!(rows, ["[{x: 2, y: null}] | {2: 2} | 2 | 9"], "{mode}");
    }
    place.finish()
}

#[test]
fn a_row_that_expires_after_the_scan_is_neither_written_nor_a_failure() -> Result<()> {
    let cluster = Cluster::builder("bulk-expired").nodes(1).behind_proxies().with_test_clock();
    let mut place = Place::of(cluster.start()?, "bulk-expired", &[])?;
    let tunnel = Tunnel::to(place.cluster.addresses()[0])?;
    place.host.clone_from(&tunnel.host);
    for mode in MODES {
        place.run(&super::create(mode, mode))?;
        let insert = format!("INSERT INTO app.{mode} (k, c, name) VALUES (1, 1, 'scanned')");
        place.cluster.nodes()[0].client()?.run(&format!("{insert} USING TTL 600"))?;
        let bulk = format!("UPDATE app.{mode} USING TTL 9000 SET n = 7 ALLOW FILTERING");
        let mut shell = tunnel.hold_at("scanned", || place.begin(&bulk, &place.path("said")))?;
        place.cluster.advance_clocks(Duration::from_secs(601))?;
        tunnel.release();
        let status = shell.wait()?;
        let said = place.read("said")?;
        ensure!(status.success() && said.contains("updated 0 rows"), "{said}");
        ensure!(place.rows(&format!("SELECT * FROM app.{mode}"))?.is_empty());
    }
    place.finish()
}

#[test]
fn a_live_row_whose_only_value_expires_after_the_scan_is_a_failure() -> Result<()> {
    let cluster = Cluster::builder("bulk-emptied").nodes(1).behind_proxies().with_test_clock();
    let mut place = Place::of(cluster.start()?, "bulk-emptied", &[])?;
    let tunnel = Tunnel::to(place.cluster.addresses()[0])?;
    place.host.clone_from(&tunnel.host);
    for mode in MODES {
        place.run(&super::create(mode, mode))?;
        place.run(&format!(
            "INSERT INTO app.{mode} (k, c) VALUES (1, 1) USING TTL 9000; \
             UPDATE app.{mode} USING TTL 600 SET name = 'scanned' WHERE k = 1 AND c = 1"
        ))?;
        let bulk = format!("DELETE FROM app.{mode} ALLOW FILTERING");
        let mut shell = tunnel.hold_at("scanned", || place.begin(&bulk, &place.path("said")))?;
        place.cluster.advance_clocks(Duration::from_secs(601))?;
        tunnel.release();
        let status = shell.wait()?;
        let said = place.read("said")?;
        ensure!(!status.success() && said.contains("skipped 1 row that changed"), "{said}");
        place.run(&bulk)?;
        ensure!(place.rows(&format!("SELECT * FROM app.{mode}"))?.is_empty());
    }
    place.finish()
}
