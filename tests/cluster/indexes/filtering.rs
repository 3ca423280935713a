//! An indexed query returns what ALLOW FILTERING returns from a table without indexes.

use anyhow::{Result, ensure};
use harness::{Client, Cluster, Consistency, TestRng};

use super::{searches, wait_built};

const MODES: [&str; 3] = ["siblings", "lww", "merge"];

const COLUMNS: &str = "p int, q int, c int, d int, s int STATIC, a int, b int, t text, \
                       tags set<int>, m map<int, int>, PRIMARY KEY ((p, q), c, d)";

const TARGETS: [&str; 9] = ["q", "d", "s", "a", "b", "t", "tags", "KEYS(m)", "ENTRIES(m)"];

/// Each `?` becomes a number below four, and `$t` the table.
const WRITES: [&str; 9] = [
    "INSERT INTO $t (p, q, c, d, a, b, t, tags, m) VALUES (?, ?, ?, ?, ?, ?, 'x?', {?, ?}, {?: ?})",
    "INSERT INTO $t (p, q, c, d, s, a) VALUES (?, ?, ?, ?, ?, ?)",
    "UPDATE $t SET a = ?, t = 'x?' WHERE p = ? AND q = ? AND c = ? AND d = ?",
    "UPDATE $t SET b = ?, a = null WHERE p = ? AND q = ? AND c = ? AND d = ?",
    "UPDATE $t SET tags = tags + {?}, m[?] = ? WHERE p = ? AND q = ? AND c = ? AND d = ?",
    "UPDATE $t SET s = ? WHERE p = ? AND q = ?",
    "UPDATE $t SET s = ? WHERE p = 1? AND q = ?",
    "DELETE FROM $t WHERE p = ? AND q = ? AND c = ? AND d = ?",
    "DELETE FROM $t WHERE p = ? AND q = ? AND c = ? AND d > ?",
];

const QUERIES: [&str; 18] = [
    "* FROM $t WHERE a = ?",
    "* FROM $t WHERE a IN (?, ?)",
    "* FROM $t WHERE a > ? AND a <= 3",
    "* FROM $t WHERE a = ? AND b = ?",
    "* FROM $t WHERE t = 'x?' AND b < ?",
    "* FROM $t WHERE tags CONTAINS ? AND tags CONTAINS ?",
    "* FROM $t WHERE m CONTAINS KEY ?",
    "* FROM $t WHERE m[?] = ?",
    "* FROM $t WHERE s = ?",
    "* FROM $t WHERE s >= ? AND a = ?",
    "* FROM $t WHERE q = ?",
    "* FROM $t WHERE d = ?",
    "* FROM $t WHERE p = ? AND q = ? AND a = ?",
    "* FROM $t WHERE p IN (?, ?) AND q = ? AND c > ? AND b = ?",
    "* FROM $t WHERE token(p, q) > 0 AND a = ?",
    "* FROM $t WHERE a = ? PER PARTITION LIMIT 1 LIMIT 9",
    "count(*) FROM $t WHERE b = ?",
    "p, q, count(*) FROM $t WHERE s = ? GROUP BY p, q",
];

/// The indexes are created between the writes. One node misses the last writes and gets no hints,
/// so the first queries find replicas that disagree.
#[test]
fn indexed_queries_return_what_filtering_returns() -> Result<()> {
    // The test makes a stale replica itself, after 1 200 sequential writes at ALL.
    let builder = Cluster::builder("index-filtering").nodes(4);
    let mut cluster =
        builder.keeping_replicas_stale().without_lag().set("cluster.partitions=16").start()?;
    let mut rng = TestRng::new("indexed queries");
    cluster.define_app(3, &[])?;
    for table in MODES.iter().flat_map(|mode| tables(mode).map(|name| (name, mode))) {
        let options = format!("conflict = '{}' AND sloppy_quorum = false", table.1);
        cluster.define(&[&format!("CREATE TABLE {} ({COLUMNS}) WITH {options}", table.0)])?;
    }
    write(&cluster, &mut rng, Consistency::All)?;
    let mut client = cluster.node(0).client()?;
    for mode in MODES {
        for (number, target) in TARGETS.iter().enumerate() {
            client.run(&format!(
                "CREATE INDEX {mode}{number} ON app.{mode} ({target}) USING 'sai'"
            ))?;
        }
    }
    wait_built(&cluster, MODES.len() * TARGETS.len())?;
    cluster.node(3).stop()?;
    cluster.wait_alive()?;
    write(&cluster, &mut rng, Consistency::Quorum)?;
    cluster.rejoin(3)?;

    let (mut clients, mut found) = ([cluster.node(3).client()?, client], 0);
    for (round, query) in QUERIES.iter().cycle().take(6 * QUERIES.len()).enumerate() {
        let (query, page_rows) = (fill(query, &mut rng), [1, 3, 5_000][round / QUERIES.len() % 3]);
        let client = &mut clients[round / QUERIES.len() % 2];
        for [indexed, plain] in MODES.map(tables) {
            let select = |table| format!("SELECT {}", query.replace("$t", table));
            let shown = pages(client, &select(&indexed), page_rows)?;
            let expected = pages(client, &format!("{} ALLOW FILTERING", select(&plain)), 5_000)?;
            assert_eq!(shown, expected, "{}, in pages of {page_rows}", select(&indexed));
            found += shown.len();
        }
    }
    ensure!(found > 2_000 && searches(&cluster)? > 1_000, "only {found} rows were found");
    cluster.finish()
}

/// The table with indexes, and the one without.
fn tables(mode: &str) -> [String; 2] {
    [format!("app.{mode}"), format!("app.{mode}_plain")]
}

fn write(cluster: &Cluster, rng: &mut TestRng, level: Consistency) -> Result<()> {
    let mut client = cluster.nodes()[0].client()?;
    for _ in 0..200 {
        let statement = fill(WRITES[rng.below(WRITES.len())], rng);
        let with_siblings = statement.replace("$t SET", "$t USING CONTEXT null SET");
        for mode in MODES {
            let statement = if mode == "siblings" { &with_siblings } else { &statement };
            for table in tables(mode) {
                client.run_at(&statement.replace("$t", &table), level)?;
            }
        }
    }
    Ok(())
}

fn fill(template: &str, rng: &mut TestRng) -> String {
    template
        .chars()
        .map(|it| if it == '?' { ['0', '1', '2', '3'][rng.below(4)] } else { it })
        .collect()
}

/// Returns the rows of all pages. Siblings are ordered by their coordinators' clocks, which may
/// differ between the two tables, so the rows are sorted.
fn pages(client: &mut Client, select: &str, page_rows: i32) -> Result<Vec<String>> {
    let mut shown = client.shown_in_pages(select, page_rows)?;
    shown.sort();
    Ok(shown)
}
