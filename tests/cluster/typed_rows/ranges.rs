//! Streams of typed rows, Rust values as bind parameters, and the `scylla` session inside.

use std::num::NonZeroU16;

use anyhow::{Result, ensure};
use driver::scylla::value::MaybeUnset;
use driver::{
    BindError, Context, DeserializeRow, ExecuteError, RangeRef, SerializeRow, Session, TableError,
};
use futures::StreamExt as _;

use super::{Note, connected};

const DIARY: &str = "CREATE TABLE app.diary (who text, month int, day int, note text, \
                       PRIMARY KEY (who, month, day)) WITH CLUSTERING ORDER BY (month DESC)";

#[derive(Debug, Clone, PartialEq, DeserializeRow, SerializeRow)]
struct Entry {
    month: i32,
    day: i32,
    note: String,
}

#[tokio::test]
async fn ranges_and_statements_are_read_as_streams_of_values() -> Result<()> {
    let (cluster, session) = connected("driver-ranges").await?;
    session.execute(DIARY).await?;
    let insert = "INSERT INTO diary (who, month, day, note) VALUES (?, ?, ?, ?)";
    let insert = session.prepare(insert).await?;
    for (month, day) in (1..=3).flat_map(|month| (1..=3).map(move |day| (month, day))) {
        // Day n has n siblings.
        for version in 0..day {
            session
                .execute(insert.bind_values(("alice", month, day, version.to_string()))?)
                .await?;
        }
    }
    session.execute(insert.bind_values(("bob", 1, 1, "only"))?).await?;
    let wrong = insert.bind_values(("bob", "January", 1, "x"));
    ensure!(matches!(&wrong, Err(BindError::Mismatch { why }) if why.contains("month")));
    ensure!(matches!(insert.bind_values(("bob",)), Err(BindError::Mismatch { .. })));

    check_siblings(&session).await?;
    check_bounds(&session).await?;
    check_statements(&session).await?;
    drop(session);
    cluster.finish()
}

async fn check_siblings(session: &Session) -> Result<()> {
    let entries = session.table("diary");
    for page_rows in [1, 2, 100].into_iter().filter_map(NonZeroU16::new) {
        let rows = entries.partition(("alice",)).page_rows(page_rows).versions::<Entry>();
        let rows = rows.all().await?;
        assert_eq!(rows.iter().map(driver::Versions::len).collect::<Vec<_>>(), [1, 2, 3].repeat(3));
    }
    assert_eq!(entries.scan().versions::<Note>().count().await, 10);
    assert_eq!(entries.scan().values::<Note>().all().await?.len(), 19);
    ensure!(entries.partition(("carol",)).versions::<Entry>().all().await?.is_empty());

    let last = entries.partition(("alice",)).from((3, 3)).versions::<Entry>().all().await?;
    let merged = Note { note: "merged".to_owned() };
    let left = entries.key(("alice", 3, 3)).write(&merged, last[0].context()).await?;
    assert_eq!(left.len(), 1, "the context of a range read covers the row's siblings");
    Ok(())
}

async fn check_bounds(session: &Session) -> Result<()> {
    let dates = async |range: RangeRef<'_>| -> Result<Vec<i32>, TableError> {
        let rows = range.versions::<Entry>().all().await?;
        Ok(rows.iter().filter_map(|it| it.newest()).map(|it| it.month * 10 + it.day).collect())
    };
    let alice = || session.table("diary").partition(("alice",));
    assert_eq!(dates(alice().after((1,)).before((3,))).await?, [21, 22, 23]);
    assert_eq!(dates(alice().from((1, 3)).through((2, 1))).await?, [21, 13]);
    assert_eq!(dates(alice().after((1, 2)).before((2, 2)).ascending()).await?, [13, 21]);
    assert_eq!(dates(alice().from((2, 3)).descending()).await?, [31, 32, 33, 23]);
    for (range, cause) in [
        (alice().from(("May",)), "the first clustering columns (month, day)"),
        (alice().from((1, 2, 3)), "the first clustering columns (month, day)"),
        (session.table("diary").scan().from((1,)), "need a partition key"),
        (session.table("diary").partition((7,)), "does not match the primary key"),
    ] {
        let error = dates(range).await.expect_err(cause).to_string();
        ensure!(error.contains(cause), "{error}");
    }
    Ok(())
}

async fn check_statements(session: &Session) -> Result<()> {
    let read = session.prepare("SELECT context(), note FROM diary WHERE who = ?").await?;
    let rows: Vec<(Context, String)> = session.rows(read.bind_values(("bob",))?).all().await?;
    let write = "INSERT INTO diary (who, month, day, note) VALUES ('bob', 1, 1, ?) USING CONTEXT ?";
    let write = session.prepare(write).await?;
    session.execute(write.bind_values((MaybeUnset::<&str>::Unset, &rows[0].0))?).await?;
    let notes = session.table("diary").partition(("bob",)).values::<Note>().all().await?;
    assert_eq!(notes, [Note { note: "only".to_owned() }]);

    let mut wrong = session.rows::<(i32,)>("SELECT note FROM diary");
    ensure!(matches!(wrong.try_next().await, Err(ExecuteError::RowType { .. })));
    assert_eq!(wrong.try_next().await?, None, "a stream ends after an error");

    let insert = "INSERT INTO latest (who, note) VALUES (?, ?)";
    session.scylla().query_unpaged(insert, ("alice", "new")).await?;
    let latest = session.table("latest");
    assert_eq!(latest.scan().values::<Note>().all().await?, [Note { note: "new".to_owned() }]);
    let versions = latest.scan().versions::<Note>().all().await?;
    assert_eq!(versions.iter().map(driver::Versions::len).collect::<Vec<_>>(), [1]);
    Ok(())
}
