//! A client that sends no contexts is warned if siblings change a total, or keep a removed value.

use anyhow::Result;
use harness::{Client, Cluster};

fn warns(client: &Client, phrase: &str) -> bool {
    client.warnings().iter().any(|warning| warning.contains(phrase))
}

#[test]
fn an_aggregate_warns_exactly_if_it_takes_a_row_twice() -> Result<()> {
    let table = "CREATE TABLE app.t (k int, c int, v int, PRIMARY KEY (k, c))";
    let cluster = Cluster::builder("totals").start_app(&[table])?;
    let [mut client, _, _] = cluster.clients()?;
    for row in ["1, 1, 100", "1, 1, 150", "1, 2, 1", "1, 3, 2", "1, 4, 3", "2, 1, 5"] {
        client.run(&format!("INSERT INTO app.t (k, c, v) VALUES ({row})"))?;
    }
    client.run("DELETE FROM app.t WHERE k = 1 AND c = 4")?;
    // Only replicas that agree count the rows themselves.
    cluster.wait_equal()?;
    for (clause, count, sum, is_warned) in [
        ("", "5", "258", true),
        ("WHERE k = 1", "4", "253", true),
        ("WHERE k = 1 AND c = 1", "2", "250", true),
        ("WHERE k = 1 GROUP BY k", "4", "253", true),
        ("WHERE v > 50 ALLOW FILTERING", "2", "250", true),
        ("WHERE v > 120 ALLOW FILTERING", "1", "150", false),
        ("WHERE k = 1 AND c > 1", "2", "3", false),
        ("WHERE k = 2", "1", "5", false),
    ] {
        for (aggregate, expected) in [("count(*)", count), ("sum(v)", sum)] {
            let query = format!("SELECT {aggregate} FROM app.t {clause}");
            assert_eq!(client.rows(&query)?.shown()?, [expected], "{query}");
            assert_eq!(warns(&client, "each sibling"), is_warned, "{query}");
        }
    }
    cluster.finish()
}

#[test]
fn a_removal_that_lacks_a_context_warns_if_the_row_exists() -> Result<()> {
    let cluster = Cluster::builder("no-effect").start_app(&[
        "CREATE TABLE app.plain (k int, c int, v text, PRIMARY KEY (k, c))",
        "CREATE TABLE app.dense (k int, c int, v text, PRIMARY KEY (k, c)) WITH COMPACT STORAGE",
    ])?;
    let [mut client, _, _] = cluster.clients()?;
    for (table, removal) in [
        ("plain", "UPDATE app.plain SET v = null WHERE k = 1 AND c = 1"),
        ("plain", "DELETE v FROM app.plain WHERE k = 1 AND c = 1"),
        ("dense", "DELETE v FROM app.dense WHERE k = 1 AND c = 1"),
        ("dense", "INSERT INTO app.dense (k, c, v) VALUES (1, 1, null)"),
    ] {
        client.run(removal)?;
        assert!(!warns(&client, "unchanged"), "{removal}");
        client.run(&format!("UPDATE app.{table} SET v = 'old' WHERE k = 1 AND c = 1"))?;
        client.run(removal)?;
        assert!(warns(&client, "unchanged"), "{removal}");
        assert_eq!(client.rows(&format!("SELECT v FROM app.{table}"))?.shown()?, ["old"]);
        client.run(&format!("DELETE FROM app.{table} WHERE k = 1 AND c = 1"))?;
        assert!(!warns(&client, "unchanged"), "a DELETE of a row reads its context");
    }
    cluster.finish()
}
