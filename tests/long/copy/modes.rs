//! COPY moves a table's data to another conflict mode, and keeps the file's order in a merge table.

use std::fmt::Write as _;

use anyhow::{Result, ensure};

use super::Place;

const MODES: [&str; 3] = ["siblings", "merge", "lww"];

fn create(table: &str, mode: &str) -> String {
    format!(
        "CREATE TABLE app.{table} (k int, c int, owner text STATIC, v text, tags set<text>, \
         steps list<int>, PRIMARY KEY (k, c)) WITH conflict = '{mode}'"
    )
}

/// Writes without contexts, so a siblings table keeps the old versions too.
const WRITES: [&str; 7] = [
    "(k, c, v, tags, steps) VALUES (1, 1, 'old', {'a'}, [1])",
    "(k, c, v, tags, steps) VALUES (1, 1, 'new', {'b', 'c'}, [3, 2])",
    "(k, c) VALUES (1, 2)",
    "(k, owner) VALUES (1, 'old')",
    "(k, owner) VALUES (1, 'ann')",
    "(k, owner) VALUES (2, 'old')",
    "(k, owner) VALUES (2, 'bo')",
];

const NEWEST: &str = "1,1,ann,\"[3, 2]\",\"{'b', 'c'}\",new\n1,2,ann,,,\n2,,bo,,,\n";

#[test]
fn data_moves_between_all_modes_with_the_newest_version_of_each_row() -> Result<()> {
    let pairs = MODES.iter().flat_map(|from| MODES.map(|to| (*from, to)));
    let pairs: Vec<_> = pairs.filter(|(from, to)| from != to).collect();
    let sources = MODES.iter().map(|mode| create(mode, mode));
    let targets = pairs.iter().map(|(from, to)| create(&format!("{from}_{to}"), to));
    let tables: Vec<_> = sources.chain(targets).collect();
    let place = Place::single("copy-modes", &tables.iter().map(|it| &**it).collect::<Vec<_>>())?;
    let mut client = place.cluster.nodes()[0].client()?;
    for mode in MODES {
        for write in WRITES {
            client.run(&format!("INSERT INTO app.{mode} {write}"))?;
        }
        let options = "HEADER = true AND VERSIONS = 'newest' AND PAGESIZE = 1";
        place.run(&format!("COPY app.{mode} TO '{mode}.csv' WITH {options}"))?;
    }
    for (from, to) in pairs {
        let said = place.run(&format!(
            "COPY app.{from}_{to} FROM '{from}.csv' WITH HEADER = true; \
             COPY app.{from}_{to} TO 'out.csv'"
        ))?;
        ensure!(!said.contains("warning"), "{said}");
        assert_eq!(place.read("out.csv")?, NEWEST, "from {from} to {to}");
    }

    // An export of all versions ends with the oldest, which must not win, even in a resumed import.
    place.run("COPY app.siblings TO 'all.csv' WITH HEADER = true")?;
    for table in ["app.siblings_merge", "app.siblings_lww"] {
        let copy = format!("COPY {table} FROM 'all.csv' WITH HEADER = true AND RESUME = true");
        let said = place.fail(&format!("TRUNCATE {table}; {copy} AND MAXINSERTERRORS = 0"))?;
        ensure!(said.contains("VERSIONS = 'newest'"), "{said}");
        ensure!(place.fail(&copy)?.contains("6 rows failed"));
        assert_eq!(place.rows(&format!("SELECT k, c, owner FROM {table}"))?, ["1 | 2 | ann"]);
        place.run(&format!("{copy} AND VERSIONS = 'newest'; COPY {table} TO 'out.csv'"))?;
        assert_eq!(place.read("out.csv")?, NEWEST, "{table}");
    }
    let said = place.fail("COPY app.merge TO 'out.csv' WITH SIBLINGS = true")?;
    ensure!(said.contains("app.merge is a merge table: it has no siblings"), "{said}");
    place.finish()
}

#[test]
fn the_later_row_of_a_file_wins_in_a_merge_table_and_leaves_no_conflict() -> Result<()> {
    let place = Place::new("copy-merge-order", &[&create("t", "merge")])?;
    let mut file = String::new();
    for round in 0..20 {
        for k in 0..10 {
            writeln!(file, "{k},0,owner {round},value {round}")?;
        }
    }
    place.write("in.csv", &file)?;
    place.run("COPY app.t (k, c, owner, v) FROM 'in.csv' WITH TTL = 1000")?;
    let rows = place.rows("SELECT owner, v FROM app.t")?;
    assert_eq!(rows, ["owner 19 | value 19"; 10]);
    assert_eq!(place.rows("SELECT count(ttl(v)) FROM app.t")?, ["10"]);
    assert_eq!(place.rows("SELECT conflicts(owner), conflicts(v) FROM app.t")?, ["[] | []"; 10]);
    place.finish()
}
