//! `expiry()` and `USING EXPIRY`, in every conflict mode.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::cluster::settle;
use harness::{Client, Cluster};

const MODES: [&str; 3] = ["siblings", "merge", "lww"];
const HOUR_MS: i64 = 3_600_000;

/// A client of one table. In its statements, `$t` is the table, and `$1` to `$3` are the instants
/// 1 to 3 hours after `start_ms`.
struct Table {
    client: Client,
    name: String,
    start_ms: i64,
}

impl Table {
    fn create(cluster: &Cluster, mode: &str, options: &str) -> Result<Self> {
        let name = format!("app.{mode}");
        cluster.define(&[&format!(
            "CREATE TABLE {name} (k int, c int, v text, expiry text, m map<text, int>, \
             s text STATIC, PRIMARY KEY (k, c)) WITH conflict = '{mode}'{options}"
        )])?;
        let mut client = cluster.nodes()[0].client()?;
        let now = client.rows("SELECT to_unix_timestamp(current_timestamp()) FROM system.local")?;
        Ok(Self { client, name, start_ms: now.integer_at(0, 0)? })
    }

    fn expand(&self, statement: &str) -> String {
        (1..=3).fold(statement.replace("$t", &self.name), |text, hours| {
            text.replace(&format!("${hours}"), &(self.start_ms + hours * HOUR_MS).to_string())
        })
    }

    fn run(&mut self, statement: &str) -> Result<()> {
        self.client.run(&self.expand(statement))
    }

    /// Checks the rows of a statement. Instants are shown as numbers.
    fn expect(&mut self, statement: &str, wanted: &[&str]) -> Result<()> {
        let statement = self.expand(statement);
        let wanted: Vec<_> = wanted.iter().map(|row| self.expand(row)).collect();
        assert_eq!(self.client.rows(&statement)?.shown()?, wanted, "{statement}");
        Ok(())
    }

    /// Checks `expiry` of each of the `arguments` in the only row of the partition `k`.
    fn expect_expiries(&mut self, k: i32, arguments: &[&str], wanted: &str) -> Result<()> {
        let calls = arguments.iter().map(|of| format!("to_unix_timestamp(expiry({of}))"));
        let calls = calls.collect::<Vec<_>>().join(", ");
        self.expect(&format!("SELECT {calls} FROM $t WHERE k = {k}"), &[wanted])
    }

    fn expect_refusal(&mut self, statement: &str, cause: &str) -> Result<()> {
        let refusal = self.client.refusal(&self.expand(statement))?;
        ensure!(refusal.message.contains(cause), "{statement}: {refusal:?}");
        Ok(())
    }
}

/// Runs `test` on a table of each conflict mode.
fn in_all_modes(options: &str, test: impl Fn(&Cluster, &mut Table) -> Result<()>) -> Result<()> {
    let cluster = Cluster::builder("expiry").with_test_clock().start_app(&[])?;
    for mode in MODES {
        test(&cluster, &mut Table::create(&cluster, mode, options)?)?;
    }
    cluster.finish()
}

#[test]
fn a_row_expires_with_the_last_of_its_marker_and_its_values() -> Result<()> {
    in_all_modes("", |cluster, table| {
        table.run("INSERT INTO $t (k, c, v) VALUES (1, 1, 'v') USING EXPIRY $1")?;
        table.expect_expiries(1, &["", "v", "expiry", "m"], "$1 | $1 | null | null")?;
        table.run("UPDATE $t USING EXPIRY $2 SET expiry = 'e' WHERE k = 1 AND c = 1 IF EXISTS")?;
        table.run("UPDATE $t USING EXPIRY $3 SET s = 's' WHERE k = 1")?;
        table.expect_expiries(1, &["", "v", "expiry", "s"], "$2 | $1 | $2 | $3")?;

        // Only the marker, and then a permanent value.
        table.run("INSERT INTO $t (k, c) VALUES (2, 1) USING EXPIRY $1")?;
        table.expect_expiries(2, &[""], "$1")?;
        table.run("UPDATE $t SET v = 'v' WHERE k = 2 AND c = 1 IF EXISTS")?;
        table.expect_expiries(2, &["", "v"], "null | null")?;

        // A permanent marker.
        table.run("INSERT INTO $t (k, c) VALUES (3, 1)")?;
        table.run("UPDATE $t USING EXPIRY $1 SET v = 'v' WHERE k = 3 AND c = 1 IF EXISTS")?;
        table.expect_expiries(3, &["", "v"], "null | $1")?;

        let select = "SELECT c, v, expiry, s FROM $t WHERE k = 1";
        table.expect("SELECT (ttl(v) + 1800) / 3600 FROM $t WHERE k = 1", &["1"])?;
        cluster.advance_clocks(Duration::from_hours(1))?;
        settle("the first value to expire", || {
            ensure!(table.client.rows(&table.expand(select))?.shown()? == ["1 | null | e | s"]);
            Ok(())
        })?;
        table.expect_expiries(1, &["", "v"], "$2 | null")
    })
}

#[test]
fn a_partition_with_only_static_values_shows_their_expiry() -> Result<()> {
    in_all_modes("", |_, table| {
        table.run("INSERT INTO $t (k, s) VALUES (1, 's') USING EXPIRY $2")?;
        table.expect_expiries(1, &["", "s", "v"], "$2 | $2 | null")?;
        table.run("INSERT INTO $t (k, c) VALUES (1, 1) USING EXPIRY $1")?;
        table.expect_expiries(1, &["", "s"], "$1 | $2")?;
        table.expect("SELECT DISTINCT k, to_unix_timestamp(expiry()) FROM $t", &["1 | $2"])
    })
}

#[test]
fn a_collection_expires_with_its_last_element() -> Result<()> {
    in_all_modes("", |_, table| {
        // The newest element expires first, and the first read does not select the collection.
        table.run("UPDATE $t USING EXPIRY $3 SET m['a'] = 1 WHERE k = 1 AND c = 1")?;
        table.run("UPDATE $t USING EXPIRY $1 SET m['b'] = 2 WHERE k = 1 AND c = 1 IF EXISTS")?;
        table.expect_expiries(1, &[""], "$3")?;
        table.expect("SELECT to_unix_timestamp(expiry()) FROM $t", &["$3"])?;
        let of_b = if table.name == "app.siblings" { "$3" } else { "$1" };
        let parts = ["m", "m['a']", "m['b']", "m['c']"];
        table.expect_expiries(1, &parts, &format!("$3 | $3 | {of_b} | null"))?;
        table.run("UPDATE $t SET m['c'] = 3 WHERE k = 1 AND c = 1 IF EXISTS")?;
        table.expect_expiries(1, &["", "m"], "null | null")
    })
}

#[test]
fn every_form_of_write_takes_an_expiry_in_place_of_the_default() -> Result<()> {
    in_all_modes(" AND default_time_to_live = 600", |_, table| {
        table.run(r#"INSERT INTO $t JSON '{"k": 1, "c": 1, "v": "v"}' USING EXPIRY $1"#)?;
        table.run("INSERT INTO $t (k, c) VALUES (2, 1), (3, 1) USING EXPIRY $2")?;
        table.run(
            "BEGIN BATCH INSERT INTO $t (k, c) VALUES (4, 1) IF NOT EXISTS USING EXPIRY $1; \
             UPDATE $t USING EXPIRY $3 SET v = 'v' WHERE k = 4 AND c = 1; APPLY BATCH",
        )?;
        table.run("INSERT INTO $t (k, c) VALUES (5, 1) USING EXPIRY null")?;
        table.run("INSERT INTO $t (k, c) VALUES (6, 1) USING EXPIRY (timestamp) $1 + 1h")?;
        for (k, wanted) in (1..).zip(["$1", "$2", "$2", "$3", "null", "$2"]) {
            table.expect_expiries(k, &[""], wanted)?;
        }
        let json = "SELECT JSON expiry() AS at FROM $t WHERE k = 5";
        table.expect(json, &[r#"{"at": null}"#])
    })
}

#[test]
fn a_write_that_has_already_expired_still_replaces_the_value() -> Result<()> {
    in_all_modes("", |_, table| {
        let past = "USING EXPIRY current_timestamp() - 1h";
        table.run("INSERT INTO $t (k, c, v) VALUES (1, 1, 'old')")?;
        table.run(&format!("UPDATE $t {past} SET v = 'new' WHERE k = 1 AND c = 1 IF EXISTS"))?;
        table.run(&format!("INSERT INTO $t (k, c, v) VALUES (2, 1, 'new') {past}"))?;
        table.expect("SELECT k, v FROM $t", &["1 | null"])
    })
}

#[test]
fn invalid_uses_are_refused() -> Result<()> {
    in_all_modes("", |_, table| {
        let insert = |using: &str| format!("INSERT INTO $t (k, c) VALUES (1, 1) USING {using}");
        let seconds = table.start_ms / 1_000;
        let microseconds = table.start_ms * 1_000;
        for instant in [0, seconds, microseconds, i64::MIN, i64::MAX] {
            table.expect_refusal(&insert(&format!("EXPIRY {instant}")), "within 20 years")?;
        }
        let batch = "BEGIN BATCH USING EXPIRY $1 INSERT INTO $t (k, c) VALUES (1, 1); APPLY BATCH";
        for (statement, cause) in [
            (insert("EXPIRY ''").as_str(), "within 20 years"),
            (insert("EXPIRY $1 AND TTL 5").as_str(), "give only one"),
            (batch, "belongs to the statements"),
            ("DELETE FROM $t USING EXPIRY $1 WHERE k = 1", "not allowed in DELETE"),
            ("SELECT v FROM $t USING EXPIRY $1", "not allowed in SELECT"),
            ("SELECT expiry(c) FROM $t", "function expiry on PRIMARY KEY part c"),
            ("SELECT expiry(v, m) FROM $t", "one column"),
            ("SELECT expiry(m['a'..'b']) FROM $t", "no slice"),
        ] {
            table.expect_refusal(statement, cause)?;
        }
        table.expect("SELECT k FROM $t", &[])
    })
}

#[test]
fn each_sibling_has_its_own_expiry_but_a_counter_and_a_view_have_none() -> Result<()> {
    let counters = "CREATE TABLE app.expiry (k int PRIMARY KEY, n counter, v text)";
    let plain = "CREATE TABLE app.plain (k int PRIMARY KEY, v text)";
    let cluster = Cluster::builder("expiry-kinds").start_app(&[counters, plain])?;
    let mut table = Table::create(&cluster, "siblings", "")?;
    table.run("INSERT INTO $t (k, c) VALUES (1, 1) USING EXPIRY $2")?;
    table.run("INSERT INTO $t (k, c) VALUES (1, 1) USING EXPIRY $1")?;
    table.expect("SELECT to_unix_timestamp(expiry()) FROM $t", &["$1", "$2"])?;

    cluster.define(&["CREATE MATERIALIZED VIEW app.by_v AS SELECT * FROM app.plain \
         WHERE k IS NOT NULL AND v IS NOT NULL PRIMARY KEY (v, k)"])?;
    table.expect_refusal("SELECT expiry() FROM app.by_v", "read the base table app.plain")?;

    "app.expiry".clone_into(&mut table.name);
    table.run("UPDATE $t USING EXPIRY $1 SET v = 'v' WHERE k = 1")?;
    table.expect_expiries(1, &["", "n"], "$1 | null")?;
    table.run("UPDATE $t SET n = n + 1 WHERE k = 1")?;
    table.expect_expiries(1, &["", "n", "v"], "null | null | $1")?;
    let increment = "UPDATE $t USING EXPIRY $1 SET n = n + 1 WHERE k = 1";
    table.expect_refusal(increment, "counters do not expire")?;
    cluster.finish()
}
