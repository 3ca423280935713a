//! The driver's streams of events and of current rows, on three nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use driver::{
    Change, ChangePosition, DeserializeRow, Event, EventKind, Latest, Row, RowStream, SerializeRow,
    Session, TableError, Value,
};
use harness::Cluster;

const LIMIT: Duration = Duration::from_mins(1);

const TABLES: [&str; 2] = [
    "CREATE TABLE app.notes (k int PRIMARY KEY, note text, other int) WITH cdc = true",
    "CREATE TABLE app.cells (p int, c int, a int, b int, s int STATIC, PRIMARY KEY (p, c)) \
     WITH conflict = 'lww' AND cdc = true",
];

#[derive(Debug, DeserializeRow, SerializeRow)]
struct Note {
    note: String,
}

#[derive(Debug, PartialEq, DeserializeRow, SerializeRow)]
struct Cells {
    a: i32,
    b: Option<i32>,
    s: Option<i32>,
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_deliver_events_and_keep_a_mirror_through_the_death_of_their_node() -> Result<()> {
    let mut cluster = Cluster::builder("change-streams").start_app(&TABLES)?;
    let contact = cluster.addresses()[0].to_string();
    let session = Session::builder().contact(contact).keyspace("app").stay().connect().await?;
    read_events(&session).await?;
    divide_by_token(&session).await?;
    keep_mirror(&session, &mut cluster).await?;
    drop(session);
    cluster.finish()
}

async fn read_events(session: &Session) -> Result<()> {
    let notes = session.table("notes");
    let start = notes.changes(None).take_position().await?;
    let mut changes = notes.changes(Some(start.clone())).events::<Note>();
    session.execute("INSERT INTO notes (k, note) VALUES (1, 'a') USING CONSISTENCY ALL").await?;
    let first = next_write(&mut changes).await?;
    assert_eq!((first.kind, int(&first.key, 0)?), (EventKind::Upsert, 1));
    assert_eq!(first.value.context("no value")?.note, "a");

    session.execute("INSERT INTO notes (k, note) VALUES (1, 'b') USING CONSISTENCY ALL").await?;
    let siblings = [next_write(&mut changes).await?, next_write(&mut changes).await?];
    assert_eq!(siblings[0].id, siblings[1].id);
    let values = siblings.iter().filter_map(|event| Some(&*event.value.as_ref()?.note));
    assert_eq!(values.collect::<BTreeSet<_>>(), ["a", "b"].into());

    session.execute("DELETE FROM notes WHERE k = 1").await?;
    let delete = next_write(&mut changes).await?;
    ensure!(delete.kind == EventKind::Delete && delete.value.is_none(), "{delete:?}");

    // The position of another table ends the stream.
    let mut foreign = session.table("cells").changes(Some(start)).dynamic_events();
    let refused = foreign.try_next().await;
    ensure!(matches!(refused, Err(TableError::Position { .. })), "{refused:?}");
    ensure!(foreign.try_next().await?.is_none());
    Ok(())
}

async fn divide_by_token(session: &Session) -> Result<()> {
    let half =
        |after: Option<ChangePosition>| session.table("notes").changes(after).tokens(0, i64::MAX);
    let start = half(None).take_position().await?;
    for k in 10..30 {
        session.execute(format!("INSERT INTO notes (k, note) VALUES ({k}, 'x')")).await?;
    }
    let expected = session.execute("SELECT k FROM notes WHERE token(k) > 0").await?;
    let expected = expected.rows.iter().map(|row| int(row, 0)).collect::<Result<BTreeSet<_>>>()?;
    assert_eq!(half(None).snapshot::<Note>().all().await?.len(), expected.len());
    let (mut changes, mut seen) = (half(Some(start)).dynamic_events(), BTreeSet::new());
    while !seen.is_superset(&expected) {
        seen.insert(int(&next(&mut changes).await?.key, 0)?);
    }
    assert_eq!(seen, expected);

    // The stream's statement names the partition key.
    session.execute("ALTER TABLE notes RENAME k TO id").await?;
    session
        .execute(format!("DELETE FROM notes WHERE id = {}", seen.first().context("no key")?))
        .await?;
    while next(&mut changes).await?.key.find("id").is_err() {}
    Ok(())
}

async fn keep_mirror(session: &Session, cluster: &mut Cluster) -> Result<()> {
    let cells = session.table("cells");
    let start = cells.changes(None).take_position().await?;
    let mut changes = cells.changes(Some(start.clone())).latest::<Cells>();
    let mut mirror = BTreeMap::new();
    let mut writer = cluster.node(1).client()?;
    for c in 0..4 {
        writer.run(&format!("INSERT INTO app.cells (p, c, a) VALUES (1, {c}, {c})"))?;
    }
    while mirror.len() < 4 {
        apply(&mut mirror, next(&mut changes).await?)?;
    }
    writer.run("UPDATE app.cells SET b = 7 WHERE p = 1 AND c = 0")?;
    writer.run("DELETE FROM app.cells WHERE p = 1 AND c = 1")?;
    writer.run("DELETE FROM app.cells WHERE p = 1 AND c >= 3")?;
    writer.run("UPDATE app.cells SET s = 9 WHERE p IN (1, 2)")?;
    cluster.node(0).kill()?;
    let expected = BTreeMap::from([
        (0, Cells { a: 0, b: Some(7), s: Some(9) }),
        (2, Cells { a: 2, b: None, s: Some(9) }),
    ]);
    while mirror != expected {
        let item = next(&mut changes).await.with_context(|| format!("the mirror is {mirror:?}"))?;
        apply(&mut mirror, item)?;
    }

    // An LWW event has only the cells that were written, so it has no value.
    let event = next(&mut cells.changes(Some(start)).events::<Cells>()).await?;
    ensure!(event.value.is_none() && event.row.find("a")?.is_some(), "{event:?}");
    Ok(())
}

/// Applies an item to a mirror of the CQL partition 1.
fn apply(mirror: &mut BTreeMap<i32, Cells>, item: Latest<Cells>) -> Result<()> {
    match item {
        Latest::Row { key, mut versions } => {
            mirror.remove(&int(&key, 1)?);
            mirror.extend(versions.pop().map(|cells| (cells.a, cells)));
        }
        Latest::Partition { key } if int(&key, 0)? == 1 => mirror.clear(),
        other => bail!("unexpected item {other:?}"),
    }
    Ok(())
}

/// Returns the next item that is not a position.
async fn next<E: Send + 'static>(changes: &mut RowStream<'_, Change<E>>) -> Result<E> {
    let event = async {
        loop {
            if let Change::Event(event) =
                changes.try_next().await?.context("the stream has ended")?
            {
                return Ok(event);
            }
        }
    };
    tokio::time::timeout(LIMIT, event).await.context("no event arrived")?
}

/// Returns the next event that is not a repair.
async fn next_write(changes: &mut RowStream<'_, Change<Event<Note>>>) -> Result<Event<Note>> {
    loop {
        let event = next(changes).await?;
        if !event.is_repair {
            return Ok(event);
        }
    }
}

fn int(row: &Row, place: usize) -> Result<i32> {
    match row.value(place)? {
        Some(Value::Int(number)) => Ok(number),
        other => bail!("{other:?} is not an int"),
    }
}
