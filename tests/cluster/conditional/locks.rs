//! The driver's locks: leases and tokens.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use driver::{LockError, Session};
use futures::future::try_join_all;
use harness::{Cluster, wait};

use super::{MODES, session_with, start};

const LONG: Duration = Duration::from_mins(1);
const SHORT: Duration = Duration::from_secs(8);

#[tokio::test]
async fn a_lock_has_one_holder_and_rising_tokens_on_every_kind_of_table() -> Result<()> {
    let cluster = start(Cluster::builder("locks"), &MODES, &["other (name text PRIMARY KEY)"])?;
    let session = session_with(cluster.addresses()[0]).await?;
    for mode in MODES {
        session.locks(&format!("{mode}.locks"))?.create_table().await?;
    }
    try_join_all(MODES.map(|mode| hold_and_expire(&session, mode))).await?;

    ensure!(session.locks("lww.locks; DROP").is_err());
    let refused = session.locks("lww.other")?.try_acquire("a", LONG).await;
    ensure!(matches!(refused, Err(LockError::NotApplied(_))), "{refused:?}");
    cluster.finish()
}

async fn hold_and_expire(session: &Session, mode: &str) -> Result<()> {
    let locks = session.locks(&format!("{mode}.locks"))?;
    let racers = try_join_all((0..10).map(|_| locks.try_acquire("a", LONG))).await?;
    let mut winners: Vec<_> = racers.into_iter().flatten().collect();
    assert_eq!(winners.len(), 1, "{mode}");
    let mut first = winners.remove(0);
    let (token, expires_at) = (first.token(), first.expires_at());
    ensure!(expires_at < wait::now() + LONG * 9 / 10);
    first.renew().await?;
    ensure!(first.token() == token && first.expires_at() > expires_at);
    ensure!(locks.acquire("a", LONG, Duration::from_millis(100)).await?.is_none());
    locks.try_acquire("b", LONG).await?.context("another name is free")?.release().await?;
    first.release().await?;

    // The stored token is ahead of this machine's clock, and must outlive the owner's TTL.
    let ahead = token + 3_600_000_000;
    let set = format!("UPDATE {mode}.locks SET fencing_token = {ahead} WHERE name = 'a' IF EXISTS");
    ensure!(session.execute(set).await?.applied()?);
    let mut second = locks.try_acquire("a", SHORT).await?.context("the lock was released")?;
    let third = locks.acquire("a", LONG, LONG).await?.context("the lease expires")?;
    ensure!(wait::now() > second.expires_at(), "{mode}: two leases overlap");
    assert_eq!([second.token(), third.token()], [ahead + 1, ahead + 2], "{mode}");
    assert_eq!(second.renew().await, Err(LockError::Lost));
    assert_eq!(second.release().await, Err(LockError::Lost));
    Ok(third.release().await?)
}
