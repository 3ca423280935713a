//! Bulk statements on rows that have siblings, or that collide under a new key.

use anyhow::{Result, ensure};

use super::{MODES, Place};

const ROWS_WITH_SIBLINGS: [&str; 6] = [
    "CREATE TABLE app.t (k int PRIMARY KEY, state text, n int)",
    "INSERT INTO app.t (k, state, n) VALUES (1, 'old', 1), (2, 'old', 2), (3, 'old', 3)",
    "INSERT INTO app.t (k, state) VALUES (1, 'old') USING TTL 9000",
    "INSERT INTO app.t (k, state, n) VALUES (2, 'new', 2)",
    "INSERT INTO app.t (k, state, n) VALUES (3, 'old', 3) USING TTL 9000",
    "INSERT INTO app.t (k, state, n) VALUES (4, 'old', 4)",
];

#[test]
fn a_delete_removes_a_row_whose_siblings_all_match() -> Result<()> {
    let place = Place::single("bulk-siblings", &ROWS_WITH_SIBLINGS)?;
    for statement in ["UPDATE app.t SET n = 9", "DELETE n FROM app.t"] {
        let said = place.fail(&format!("{statement} WHERE state = 'old' ALLOW FILTERING"))?;
        ensure!(said.contains("skipped 2 rows whose siblings differ"), "{said}");
        ensure!(said.contains("updated 2 rows"), "{said}");
    }
    let said = place.fail("DELETE FROM app.t WHERE state = 'old' ALLOW FILTERING")?;
    ensure!(said.contains("skipped 1 row whose") && said.contains("deleted 3 rows"), "{said}");
    assert_eq!(place.rows("SELECT k, state FROM app.t")?, ["2 | new", "2 | old"]);
    place.run("DELETE FROM app.t WHERE n = 2 ALLOW FILTERING")?;
    ensure!(place.rows("SELECT k FROM app.t")?.is_empty());
    place.finish()
}

#[test]
fn siblings_are_all_copied_or_go_to_the_error_file() -> Result<()> {
    let place = Place::single("bulk-copied-siblings", &ROWS_WITH_SIBLINGS)?;
    let permanent = |table: &str| place.rows(&format!("SELECT k, state, n, expiry() FROM {table}"));
    for mode in MODES {
        let columns = "(k int PRIMARY KEY, state text, n int)";
        place.run(&format!("CREATE TABLE app.{mode} {columns} WITH conflict = '{mode}'"))?;
        let copy = format!("INSERT INTO app.{mode} SELECT k, state, n FROM app.t");
        let errors = || place.read(&format!("import_app_{mode}.err"));
        let said = place.fail(&format!("{copy} WHERE k = 2 AND state = 'old' ALLOW FILTERING"))?;
        ensure!(said.contains("row (2): the query returns only some of its siblings"), "{said}");
        for _ in 0..2 {
            let copied = if mode == "siblings" {
                place.run(&copy)?;
                let mut rows = permanent("app.t")?;
                rows.retain(|row| !row.starts_with("3 ") || row.ends_with("null"));
                rows
            } else {
                ensure!(place.fail(&copy)?.contains("could not copy 4 rows"));
                let errors = errors()?;
                for line in ["1,old,1,", "1,old,,", "2,old,2,", "2,new,2,"] {
                    ensure!(errors.contains(&format!("\n{line}")), "{errors}");
                }
                vec!["3 | old | 3 | null".to_owned(), "4 | old | 4 | null".to_owned()]
            };
            assert_eq!(permanent(&format!("app.{mode}"))?, copied, "{mode}");
        }
        place.run(&format!("TRUNCATE app.{mode}"))?;
        place.run(&format!("INSERT INTO app.{mode} SELECT DISTINCT k FROM app.t"))?;
        assert_eq!(place.rows(&format!("SELECT k FROM app.{mode}"))?, ["1", "2", "3", "4"]);
    }
    place.finish()
}

#[test]
fn rows_that_collide_go_to_the_error_file_in_every_run() -> Result<()> {
    let tables = [
        "CREATE TABLE app.t (k int, c int, price decimal, v int, PRIMARY KEY (k, c))",
        "INSERT INTO app.t (k, c, price, v) VALUES (1, 1, 1.5, 1), (1, 2, 2, 1), (1, 3, 1.50, 3), \
         (1, 4, 2, 1), (2, 1, 2, 5)",
    ];
    let place = Place::single("bulk-collisions", &tables)?;
    for mode in MODES {
        place.run(&format!(
            "CREATE TABLE app.{mode} (k int, price decimal, v int, PRIMARY KEY (k, price))
                 WITH conflict = '{mode}';
             CREATE TABLE app.{mode}_static (k int, c int, v int STATIC, PRIMARY KEY (k, c))
                 WITH conflict = '{mode}'"
        ))?;
        for _ in 0..2 {
            let said =
                place.fail(&format!("INSERT INTO app.{mode} SELECT k, price, v FROM app.t"))?;
            ensure!(said.contains("could not copy 2 rows"), "{said}");
            let errors = place.read(&format!("import_app_{mode}.err"))?;
            let lines: Vec<_> = errors.lines().skip(1).collect();
            ensure!(lines[0].starts_with("1,1.50,3,\"row (1, 3): an earlier row has"), "{errors}");
            ensure!(lines[1].starts_with("1,2,1,\"row (1, 4): an earlier row has"), "{errors}");
            let rows = place.rows(&format!("SELECT * FROM app.{mode}"))?;
            assert_eq!(rows, ["1 | 1.5 | 1", "1 | 2 | 1", "2 | 2 | 5"], "{mode}");

            let table = format!("app.{mode}_static");
            let said = place.fail(&format!("INSERT INTO {table} SELECT k, c, v FROM app.t"))?;
            ensure!(said.contains("row (1, 3): an earlier row gives its new partition"), "{said}");
            let rows = place.rows(&format!("SELECT * FROM {table}"))?;
            assert_eq!(rows, ["1 | 1 | 1", "1 | 2 | 1", "1 | 4 | 1", "2 | 1 | 5"], "{mode}");
        }
    }
    place.finish()
}
