//! `INSERT OR REPLACE INTO … SELECT`.

use anyhow::{Result, ensure};

use super::{MODES, Place};

#[test]
fn rows_return_with_their_nulls_and_expiries_and_other_columns_stay() -> Result<()> {
    let place = Place::single("bulk-replace", &[])?;
    let columns = "k int, c int, a int, b int, tags set<int>, s int STATIC, PRIMARY KEY (k, c)";
    let shown = "k, c, a, b, tags, s, expiry(), expiry(a), expiry(b), expiry(tags), expiry(s)";
    for mode in MODES {
        let damage = format!(
            "USE app;
             UPDATE {mode} USING TTL 0 SET a = 9, b = 9, tags += {{9}} ALLOW FILTERING;
             UPDATE {mode} SET s = 9 WHERE k IN (1, 2);
             DELETE FROM {mode} WHERE k = 1 AND c = 3;"
        );
        place.run(&format!(
            "USE app;
             CREATE TABLE {mode} ({columns}) WITH conflict = '{mode}';
             CREATE TABLE {mode}_old ({columns}) WITH conflict = '{mode}';
             INSERT INTO {mode} (k, c, a, tags) VALUES (1, 1, 1, {{1}}) USING TTL 3000;
             INSERT INTO {mode} (k, c, a, b) VALUES (1, 2, 9, 9), (1, 3, 3, 3), (2, 1, 4, 4);
             INSERT INTO {mode} (k, c, a, b, tags) VALUES (2, 2, 9, 9, {{9}}) USING TTL 4000;
             UPDATE {mode} USING TTL 9000 SET s = 1 WHERE k = 1;
             UPDATE {mode} USING TTL 1000 SET a = 2, tags = {{2}} WHERE k = 1 AND c = 2;
             INSERT INTO {mode}_old SELECT * FROM {mode};
             {damage}"
        ))?;
        let rows =
            |table: &str, shown: &str| place.rows(&format!("SELECT {shown} FROM app.{table}"));
        let old = format!("{mode}_old");
        let replace = format!("INSERT OR REPLACE INTO app.{mode} SELECT");
        for _ in 0..2 {
            let said = place.run(&format!("{replace} * FROM app.{old}"))?;
            ensure!(said.starts_with("copied 5 rows"), "{mode}: {said}");
            assert_eq!(rows(mode, shown)?, rows(&old, shown)?, "{mode}");
        }

        place.run(&damage)?;
        place.run(&format!("UPDATE app.{mode} USING TTL 500 SET b = 8 WHERE k = 2 AND c = 1"))?;
        let others = format!("SELECT b, expiry(b), tags, s FROM app.{mode} WHERE k = 2");
        let edited = place.rows(&others)?;
        place.run(&format!("{replace} k, c, a FROM app.{old}"))?;
        assert_eq!(rows(mode, "k, c, a, expiry(a)")?, rows(&old, "k, c, a, expiry(a)")?, "{mode}");
        assert_eq!(place.rows(&others)?, edited, "{mode}");
    }
    place.finish()
}

#[test]
fn siblings_are_replaced_unless_they_differ_in_another_column() -> Result<()> {
    let tables = ["t", "old"]
        .map(|name| format!("CREATE TABLE app.{name} (k int PRIMARY KEY, a int, b int)"));
    let place = Place::single("bulk-replace-siblings", &tables.each_ref().map(String::as_str))?;
    let mut client = place.cluster.nodes()[0].client()?;
    for row in ["1, 7, 7", "1, 8, 7", "2, 7, 7", "2, 7, 8", "3, 7, 7"] {
        client.run(&format!("INSERT INTO app.t (k, a, b) VALUES ({row})"))?;
    }
    for row in ["1, 1, 1", "2, 2, 2", "3, 3, 3", "3, 4, 4"] {
        client.run(&format!("INSERT INTO app.old (k, a, b) VALUES ({row})"))?;
    }
    let said =
        place.fail("INSERT OR REPLACE INTO app.t SELECT k, a FROM app.old WHERE k IN (1, 2)")?;
    ensure!(said.contains("could not copy 1 row") && said.contains("differ in b"), "{said}");
    let wanted = ["1 | 1 | 7", "2 | 7 | 7", "2 | 7 | 8", "3 | 7 | 7"];
    assert_eq!(place.rows("SELECT * FROM app.t")?, wanted);
    let said = place.run("INSERT INTO app.t SELECT * FROM app.old")?;
    ensure!(said.contains("which INSERT OR REPLACE replaces"), "{said}");
    place.run("INSERT OR REPLACE INTO app.t SELECT * FROM app.old")?;
    assert_eq!(place.rows("SELECT * FROM app.t")?, place.rows("SELECT * FROM app.old")?);
    place.finish()
}
