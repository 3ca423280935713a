//! The driver's locks: an acquisition that outlasts the client's timeout.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use driver::ExecuteError;
use harness::Cluster;
use harness::proxy::Condition;

const LONG: Duration = Duration::from_mins(1);

const TABLE: &str = "CREATE TABLE app.locks (name text PRIMARY KEY, owner uuid, \
                     fencing_token bigint) WITH conflict = 'lww'";

/// A SERIAL read takes one round trip between replicas, and a write takes two. The client's timeout
/// lies between them, so it never gets the answer to a write.
#[test]
fn a_serial_read_resolves_an_acquisition_whose_outcome_is_unknown() -> Result<()> {
    let cluster = Cluster::builder("locks-unknown").behind_proxies().start_app(&[TABLE])?;
    tokio::runtime::Runtime::new()?.block_on(acquire_without_an_answer(&cluster))?;
    cluster.finish()
}

async fn acquire_without_an_answer(cluster: &Cluster) -> Result<()> {
    const ONE_WAY: Duration = Duration::from_millis(200);
    let patient = cluster.through_proxies().connect().await?;
    let patient = patient.locks("app.locks")?;
    patient.try_acquire("a", LONG).await?.context("the lock is new")?.release().await?;
    let limit = (ONE_WAY * 4).saturating_sub(Duration::from_millis(10));
    let hasty = cluster.through_proxies().request_limit(limit).connect().await?;

    cluster.links().set_all(&Condition::slow(ONE_WAY));
    let write = hasty.execute("UPDATE app.locks SET owner = null WHERE name = 'a' IF EXISTS").await;
    ensure!(matches!(write, Err(ExecuteError::Silent { .. })), "{write:?}");
    let locks = hasty.locks("app.locks")?;
    let lease = locks.try_acquire("a", LONG).await?.context("the lock was released")?;
    cluster.links().heal();

    ensure!(patient.try_acquire("a", LONG).await?.is_none());
    let stored = cluster.nodes()[0].client()?.rows("SELECT fencing_token FROM app.locks")?;
    assert_eq!(stored.integer_at(0, 0)?, lease.token());
    Ok(lease.release().await?)
}
