//! Runs the CQL examples that need roles, as the superuser of a secured cluster.

use anyhow::{Context as _, Result, ensure};
use harness::Cluster;
use harness::cql::simple_keyspace;
use harness::manual::examples;

use super::Reader;

#[test]
fn the_examples_about_roles_run_on_a_secured_cluster() -> Result<()> {
    let cluster = Cluster::builder("examples-secured").nodes(1).secured().start()?;
    cluster.define(&[&simple_keyspace("shop", 1)])?;
    let reader = Reader::new(&cluster)?;
    let mut output = String::new();
    for example in examples::all()?.iter().filter(|it| it.runner() == Some(examples::SECURED)) {
        output += &reader.cql_as_admin(&example.text).with_context(|| example.place())?;
    }
    ensure!(output.contains("<keyspace shop>"), "no permission is listed: {output}");
    cluster.finish()
}

impl Reader<'_> {
    pub(super) fn cql_as_admin(&self, script: &str) -> Result<String> {
        self.cql(script, &format!("--secret-file '{}'", self.cluster.secret_file().display()))
    }
}
