//! An aggregate takes a row with siblings once, or fails and names the row.

use anyhow::Result;
use harness::{Client, Cluster};

/// A SELECT, and its result rows or the part of its error that names a row.
type Case<'a> = (&'a str, Result<&'a [&'a str], &'a str>);

fn check(client: &mut Client, cases: &[Case<'_>]) -> Result<()> {
    for (select, expected) in cases {
        let query = format!("SELECT {select}");
        match expected {
            Ok(rows) => {
                assert_eq!(client.rows(&query)?.shown()?, *rows, "{query}");
                assert!(client.warnings().is_empty(), "{query}");
            }
            Err(row) => {
                let message = client.refusal(&query)?.message;
                assert!(message.contains(&format!("{row} differ")), "{query}: {message}");
            }
        }
    }
    Ok(())
}

#[test]
fn an_aggregate_takes_a_row_once_or_names_the_row_whose_siblings_differ() -> Result<()> {
    const ROW: &str = "row of app.t WHERE k = 1 AND c = 1";
    let cluster = Cluster::builder("totals").nodes(4).start_app(&[
        "CREATE TABLE app.t (k int, c int, v int, w int, PRIMARY KEY (k, c))",
        "CREATE INDEX ON app.t (w) USING 'sai'",
    ])?;
    let mut clients = cluster.clients::<4>()?;
    for row in
        ["1, 1, 100, 7", "1, 1, 90, 7", "1, 2, 1, 7", "1, 4, 3, 7", "2, 1, 5, 8", "2, 1, 5, 9"]
    {
        clients[0].run(&format!("INSERT INTO app.t (k, c, v, w) VALUES ({row})"))?;
    }
    clients[0].run("DELETE FROM app.t WHERE k = 1 AND c = 4")?;
    // Only replicas that agree count the rows themselves.
    cluster.wait_equal()?;
    let cases: &[Case<'_>] = &[
        ("count(*) FROM app.t", Ok(&["3"])),
        ("count(*) FROM app.t WHERE k IN (1, 2)", Ok(&["3"])),
        ("count(*) FROM app.t WHERE k = 1 AND c = 1", Ok(&["1"])),
        ("count(*) FROM app.t WHERE v > 50 ALLOW FILTERING", Ok(&["1"])),
        ("count(*) FROM app.t WHERE v = 90 ALLOW FILTERING", Ok(&["1"])),
        ("count(*) FROM app.t WHERE w = 7", Ok(&["2"])),
        ("k, count(*), sum(c) FROM app.t GROUP BY k", Ok(&["1 | 2 | 3", "2 | 1 | 1"])),
        ("count(w), sum(w), avg(w) FROM app.t WHERE k = 1", Ok(&["2 | 14 | 7"])),
        ("sum(v) FROM app.t WHERE k = 2", Ok(&["5"])),
        ("sum(v) FROM app.t WHERE w > 7", Ok(&["5"])),
        ("sum(v) FROM app.t WHERE v < 95 ALLOW FILTERING", Ok(&["96"])),
        ("sum(v) FROM app.t", Err(ROW)),
        ("avg(v) FROM app.t WHERE k = 1", Err(ROW)),
        ("min(v) FROM app.t WHERE k = 1 AND c = 1", Err(ROW)),
        ("max(v) FROM app.t WHERE w = 7", Err(ROW)),
        ("count(v) FROM app.t GROUP BY k", Err(ROW)),
    ];
    clients.iter_mut().try_for_each(|client| check(client, cases))?;
    cluster.finish()
}

#[test]
fn the_siblings_of_static_columns_must_agree_in_an_argument() -> Result<()> {
    const STATICS: &str = "static columns of app.t WHERE k = 1";
    let table = "CREATE TABLE app.t (k int, c int, s int STATIC, u int STATIC, PRIMARY KEY (k, c))";
    let cluster = Cluster::builder("static-totals").nodes(1).start_app(&[table])?;
    let [mut client] = cluster.clients()?;
    for s in [100, 90] {
        client.run(&format!("INSERT INTO app.t (k, s, u) VALUES (1, {s}, 7)"))?;
    }
    let always: &[Case<'_>] = &[
        ("DISTINCT count(k), sum(u) FROM app.t", Ok(&["1 | 7"])),
        ("DISTINCT sum(s) FROM app.t WHERE k = 1 AND s = 100 ALLOW FILTERING", Ok(&["100"])),
        ("DISTINCT k, sum(s) FROM app.t", Err(STATICS)),
        ("DISTINCT k, sum(s) FROM app.t GROUP BY k", Err(STATICS)),
        ("sum(s) FROM app.t", Err(STATICS)),
        ("max(s) FROM app.t GROUP BY k", Err(STATICS)),
    ];
    check(&mut client, always)?;
    check(&mut client, &[("count(*), sum(u) FROM app.t", Ok(&["1 | 7"]))])?;
    for c in [1, 2] {
        client.run(&format!("INSERT INTO app.t (k, c) VALUES (1, {c})"))?;
    }
    check(&mut client, always)?;
    let beside_rows: &[Case<'_>] = &[
        ("count(*), sum(u), s FROM app.t", Ok(&["2 | 14 | 90"])),
        ("sum(s) FROM app.t WHERE s = 90 ALLOW FILTERING", Ok(&["180"])),
        ("c, sum(s) FROM app.t WHERE k = 1 AND c = 1", Err(STATICS)),
    ];
    check(&mut client, beside_rows)?;
    cluster.finish()
}

#[test]
fn a_view_takes_a_row_once_although_its_siblings_have_different_keys() -> Result<()> {
    const ROW: &str = "row of app.v WHERE g = 1 AND n = 90 AND k = 1";
    let cluster = Cluster::builder("view-totals").nodes(1).start_app(&[
        "CREATE TABLE app.t (g int, k int, n int, w int, PRIMARY KEY (k, g))",
        "CREATE MATERIALIZED VIEW app.v AS SELECT * FROM app.t WHERE n IS NOT NULL \
         PRIMARY KEY (g, n, k)",
        "CREATE MATERIALIZED VIEW app.by_n AS SELECT * FROM app.t WHERE n IS NOT NULL \
         PRIMARY KEY (n, g, k)",
    ])?;
    let [mut client] = cluster.clients()?;
    for row in ["1, 100, 7", "1, 90, 7", "1, null, 8", "2, 95, 1", "2, 95, 1", "3, 1, 2", "3, 2, 3"]
    {
        client.run(&format!("INSERT INTO app.t (g, k, n, w) VALUES (1, {row})"))?;
    }
    let cases: &[Case<'_>] = &[
        ("count(*) FROM app.v", Ok(&["3"])),
        ("count(*) FROM app.by_n", Ok(&["3"])),
        ("count(*) FROM app.by_n WHERE n IN (90, 100)", Ok(&["1"])),
        ("count(*) FROM app.v WHERE g = 1 ORDER BY n DESC", Ok(&["3"])),
        ("count(*), sum(w) FROM app.v WHERE g = 1 AND n > 50", Ok(&["2 | 8"])),
        ("sum(n) FROM app.v WHERE g = 1 AND n > 90", Ok(&["195"])),
        ("sum(n) FROM app.v WHERE g = 1 AND w = 3 ALLOW FILTERING", Ok(&["2"])),
        ("sum(n) FROM app.v WHERE g = 1 AND w = 2 ALLOW FILTERING", Ok(&["1"])),
        ("count(*) FROM app.v GROUP BY g", Ok(&["3"])),
        ("sum(n) FROM app.v WHERE g = 1 AND n > 50 GROUP BY n", Ok(&["90", "95", "100"])),
        ("sum(n) FROM app.v WHERE g = 1 AND n > 50", Err(ROW)),
        ("sum(w) FROM app.v GROUP BY g", Err("row of app.v WHERE g = 1 AND n = 1 AND k = 3")),
    ];
    check(&mut client, cases)?;
    cluster.finish()
}
