//! UPDATE creates a new version from a base version and the columns that it sets.

use std::time::Duration;

use anyhow::Result;
use harness::Cluster;

use super::{TABLE, look};

#[test]
fn a_ttl_is_for_the_columns_that_the_statement_sets() -> Result<()> {
    let cluster = Cluster::builder("ttl")
        .with_test_clock()
        .start_app(&[TABLE[0], "ALTER TABLE app.t ADD a text"])?;
    let mut client = cluster.nodes()[0].client()?;
    client.run("INSERT INTO app.t (k, a, v) VALUES (1, 'a1', 'v1')")?;
    let context = look(&mut client, 1)?.context;
    client.run(&format!(
        "UPDATE app.t USING CONTEXT {context} AND TTL 600 SET a = 'a2' WHERE k = 1"
    ))?;
    let mut shown = || client.rows("SELECT a, v FROM app.t WHERE k = 1")?.shown();
    assert_eq!(shown()?, ["a2 | v1"]);
    cluster.advance_clocks(Duration::from_secs(601))?;
    assert_eq!(shown()?, ["null | v1"]);
    cluster.finish()
}
