//! The driver and the refusal of an UPDATE that does not say what it replaces.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use driver::scylla::policies::speculative_execution::SimpleSpeculativeExecutionPolicy;
use driver::{Context, ExecuteError, Request, Session};
use futures::future::join_all;
use harness::Consistency;

use super::{Age, connected};

const INSERT: &str = "INSERT INTO app.people (who, age) VALUES ('alice', 1)";
const UPDATE: &str = "UPDATE app.people SET age = 2 WHERE who = 'alice'";

/// So many requests to random nodes include one to the paused node.
const BURST: usize = 45;

#[tokio::test]
async fn a_refusal_is_final_unless_another_attempt_or_partition_may_be_written() -> Result<()> {
    let (cluster, session) = connected("driver-refusals").await?;
    session.execute(Request::from(INSERT).at(Consistency::All)).await?;
    let update = Request::from(UPDATE).idempotent();
    let error = session.execute(update.clone()).await.unwrap_err();
    ensure!(error.to_string().contains(types::ROW_EXISTS), "{error}");
    ensure!(!error.may_have_applied() && !error.is_passing(), "{error}");

    let two = "UPDATE app.people SET age = 2 WHERE who IN ('alice', 'bob')";
    let error = session.execute(two).await.unwrap_err();
    ensure!(error.may_have_applied() && !error.is_passing(), "{error}");

    let retry_interval = Duration::from_millis(50);
    let policy = SimpleSpeculativeExecutionPolicy { max_retry_count: 1, retry_interval };
    let builder = Session::builder().contact(cluster.addresses()[0].to_string());
    let speculating = builder.speculative(Arc::new(policy)).connect().await?;
    let paused = &cluster.nodes()[2];
    paused.pause()?;
    let outcomes = join_all((0..BURST).map(|_| speculating.execute(update.clone()))).await;
    paused.resume()?;
    let waits_for_paused = |error: &ExecuteError| {
        error.may_have_applied() && error.node().is_some_and(|node| node.ip() == paused.address())
    };
    let errors: Vec<_> = outcomes.into_iter().filter_map(Result::err).collect();
    ensure!(errors.iter().any(waits_for_paused), "{errors:?}");
    drop((session, speculating));
    cluster.finish()
}

#[tokio::test]
async fn a_blind_write_of_some_columns_adds_a_sibling_or_replaces_merged_values() -> Result<()> {
    let (cluster, session) = connected("driver-blind").await?;
    let merged = "CREATE TABLE app.merged (who text PRIMARY KEY, age int, note text) \
                  WITH conflict = 'merge'";
    session.execute(merged).await?;
    for (table, wanted) in [("people", &[3, 2, 1][..]), ("merged", &[3])] {
        let table = session.table(table).at(Consistency::All);
        let age = |years| Age { who: "alice".to_owned(), age: Some(years) };
        let alice = table.key(("alice",));
        alice.write(&age(1), &Context::nothing()).await?;
        alice.write(&age(2), &Context::nothing()).await?;
        table.ttl(600).key(("alice",)).write(&age(3), &Context::nothing()).await?;
        let found = alice.read::<Age>().await?;
        assert_eq!(found.iter().filter_map(|person| person.age).collect::<Vec<_>>(), wanted);
    }
    let hidden = cluster.nodes()[0].client()?.rows("SELECT conflicts(age) FROM app.merged")?;
    assert_eq!(hidden.shown()?, ["[]"]);
    drop(session);
    cluster.finish()
}
