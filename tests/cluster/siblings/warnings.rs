//! A client that sends an empty context is warned if siblings keep a removed value.

use anyhow::Result;
use harness::{Client, Cluster};

fn warns(client: &Client, phrase: &str) -> bool {
    client.warnings().iter().any(|warning| warning.contains(phrase))
}

#[test]
fn a_removal_that_lacks_a_context_warns_if_the_row_exists() -> Result<()> {
    let cluster = Cluster::builder("no-effect").start_app(&[
        "CREATE TABLE app.plain (k int, c int, v text, PRIMARY KEY (k, c))",
        "CREATE TABLE app.dense (k int, c int, v text, PRIMARY KEY (k, c)) WITH COMPACT STORAGE",
    ])?;
    let [mut client, _, _] = cluster.clients()?;
    for (table, removal) in [
        ("plain", "UPDATE app.plain USING CONTEXT null SET v = null WHERE k = 1 AND c = 1"),
        ("plain", "DELETE v FROM app.plain USING CONTEXT null WHERE k = 1 AND c = 1"),
        ("dense", "DELETE v FROM app.dense USING CONTEXT null WHERE k = 1 AND c = 1"),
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
