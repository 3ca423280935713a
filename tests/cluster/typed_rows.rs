//! The client library on a real cluster: rows as values of Rust types.

mod datacenters;
mod edits;
mod expiry;
mod merge;
mod ranges;
mod rediscovery;
mod refusals;
mod stalls;
mod transactions;

use std::collections::BTreeSet;
use std::process::Command;
use std::sync::Arc;

use anyhow::{Result, ensure};
use driver::{
    CausalSession, Context, DeserializeRow, ExecuteError, SerializeRow, ServerErrorKind, Session,
    TableError, Token, resolve, scylla,
};
use harness::{Cluster, Consistency, place};

const DEFINITIONS: &[&str] = &[
    "CREATE KEYSPACE app WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
    "CREATE TABLE app.people (who text PRIMARY KEY, \"Name\" text, tags set<text>, age int)",
    "CREATE TABLE app.days (who text, day int, note text, PRIMARY KEY (who, day))",
    "CREATE TABLE app.latest (who text PRIMARY KEY, note text) WITH conflict = 'lww'",
];

/// All regular columns of `people`.
#[derive(Debug, Clone, Default, PartialEq, DeserializeRow, SerializeRow)]
struct Person {
    #[scylla(rename = "Name")]
    name: Option<String>,
    #[scylla(default_when_null)]
    tags: BTreeSet<String>,
    age: Option<i32>,
}

/// A subset of the columns, including the key.
#[derive(Debug, Clone, PartialEq, DeserializeRow, SerializeRow)]
struct Age {
    who: String,
    age: Option<i32>,
}

#[derive(Debug, Clone, PartialEq, DeserializeRow, SerializeRow)]
struct Note {
    note: String,
}

async fn connected(name: &str) -> Result<(Cluster, Arc<Session>)> {
    let cluster = Cluster::builder(name).nodes(3).start()?;
    cluster.define(DEFINITIONS)?;
    let contact = cluster.addresses()[0].to_string();
    let session = Session::builder().contact(contact).keyspace("app").connect().await?;
    Ok((cluster, Arc::new(session)))
}

fn person(name: &str, tag: &str, age: i32) -> Person {
    Person { name: Some(name.to_owned()), tags: [tag.to_owned()].into(), age: Some(age) }
}

#[tokio::test]
async fn siblings_are_read_as_values_and_replaced_by_a_write_with_their_context() -> Result<()> {
    let (cluster, session) = connected("driver-rows").await?;
    // A write returns the row of one replica, which must have all earlier writes.
    let alice = session.table("people").at(Consistency::All).key(("alice",));
    let nobody = alice.read::<Person>().await?;
    ensure!(nobody.is_empty() && !nobody.context().is_nothing(), "{nobody:?}");

    alice.write(&person("Al", "a", 30), &Context::nothing()).await?;
    let both = alice.write(&person("Alice", "b", 31), nobody.context()).await?;
    assert_eq!(both.iter().map(|it| it.age).collect::<Vec<_>>(), [Some(31), Some(30)]);
    assert_eq!(alice.read::<Person>().await?.len(), 2, "the writes were concurrent");

    let tags = || resolve::union_of(|person: &mut Person| &mut person.tags);
    let conflict = |columns: &[&str]| TableError::Conflict {
        table: "app.people".to_owned(),
        columns: columns.iter().map(ToString::to_string).collect(),
    };
    assert_eq!(alice.get::<Person>().await, Err(conflict(&["Name", "age", "tags"])));
    let people = session.table("people").rules(tags());
    let changed = people.key(("alice",)).change(|it: &mut Person| it.age = None).await;
    assert_eq!(changed, Err(conflict(&["Name", "age"])));
    let scanned = people.scan().versions::<Person>().all().await?.remove(0);
    assert_eq!(people.merge(scanned).await, Err(conflict(&["Name", "age"])));
    let error = people.key(("alice",)).get::<Age>().await.unwrap_err();
    ensure!(error.to_string().contains("rules are for another type"), "{error}");

    let rules = tags()
        .column(|person: &mut Person| &mut person.name, resolve::greatest)
        .column(|person: &mut Person| &mut person.age, resolve::greatest);
    let resolved = people.rules(rules).merge(both.clone()).await?.unwrap();
    let one = alice.write(&resolved, both.context()).await?;
    assert_eq!(one.newest(), Some(&resolved));
    assert_eq!((one.len(), resolved.tags.len(), resolved.age), (1, 2, Some(31)));

    let removal = alice.delete(both.context()).await?;
    assert_eq!(removal.left, 1, "what was not seen stays");
    let removal = alice.delete(&removal.context).await?;
    assert_eq!(removal.left, 0);
    ensure!(alice.read::<Person>().await?.is_empty());
    drop(session);
    cluster.finish()
}

#[tokio::test]
async fn columns_that_a_type_omits_are_unchanged() -> Result<()> {
    let (cluster, session) = connected("driver-parts").await?;
    let alice = session.table("app.people").key(("alice",));
    alice.write(&person("Alice", "a", 30), &Context::nothing()).await?;
    let aged = alice.change(|it: &mut Age| it.age = Some(31)).await?;
    assert_eq!(aged.newest(), Some(&Age { who: "alice".to_owned(), age: Some(31) }));
    let whole = alice.read::<Person>().await?;
    assert_eq!(whole.into_iter().collect::<Vec<_>>(), [person("Alice", "a", 31)]);

    let error = alice.write(&Age { who: "bob".to_owned(), age: None }, &Context::nothing()).await;
    assert_eq!(error, Err(TableError::AnotherKey { column: "who".to_owned() }));

    // After a column is added, the type no longer covers all columns and must not clear the new
    // one.
    session.execute("ALTER TABLE app.people ADD mail text").await?;
    session
        .execute("UPDATE app.people USING CONTEXT null SET mail = 'a@b' WHERE who = 'alice'")
        .await?;
    session.refresh().await?;
    let seen = alice.read::<Person>().await?;
    ensure!(seen.is_conflict(), "the statement had no context");
    alice.delete(seen.context()).await?;
    session.execute("INSERT INTO app.people (who, mail) VALUES ('alice', 'a@b')").await?;
    alice.change(|person: &mut Person| person.age = Some(1)).await?;
    let answer = session.execute("SELECT mail, age FROM app.people WHERE who = 'alice'").await?;
    assert_eq!(answer.rows.len(), 1);
    let (mail, age) = (answer.rows[0].find("mail")?, answer.rows[0].find("age")?);
    assert_eq!(mail, Some(types::Value::Text("a@b".to_owned())));
    assert_eq!(age, Some(types::Value::Int(1)));
    drop(session);
    cluster.finish()
}

#[tokio::test]
async fn mismatches_are_reported_before_anything_is_sent() -> Result<()> {
    let (cluster, session) = connected("driver-misfits").await?;
    let none = session.table("nowhere").key((1,)).read::<Note>().await.unwrap_err();
    assert_eq!(none, TableError::NoTable { table: "app.nowhere".to_owned() });
    let key = session.table("days").key(("alice",)).read::<Note>().await.unwrap_err();
    ensure!(matches!(key, TableError::Key { .. }), "{key:?}");
    let key = session.table("days").key(("alice", "monday")).read::<Note>().await.unwrap_err();
    ensure!(matches!(key, TableError::Key { .. }), "{key:?}");
    let unfit = session.table("people").key(("alice",)).read::<Note>().await.unwrap_err();
    ensure!(unfit.to_string().starts_with("Note does not fit app.people: "), "{unfit}");
    ensure!(unfit.to_string().contains("note"), "{unfit}");

    let day = session.table("days").key(("alice", 1));
    day.write(&Note { note: "rain".to_owned() }, &Context::nothing()).await?;
    assert_eq!(day.read::<Note>().await?.newest().map(|it| it.note.as_str()), Some("rain"));

    let latest = session.table("latest").key(("alice",));
    session.execute("INSERT INTO app.latest (who, note) VALUES ('alice', 'x')").await?;
    assert_eq!(latest.get().await?, Some(Note { note: "x".to_owned() }));
    let snow = Note { note: "snow".to_owned() };
    latest.write(&snow, &Context::nothing()).await?;
    assert_eq!(latest.get().await?.as_ref(), Some(&snow));
    let error = latest.write(&snow, day.read::<Note>().await?.context()).await.unwrap_err();
    assert_eq!(error, TableError::NoSiblings { table: "app.latest".to_owned() });
    drop(session);
    cluster.finish()
}

#[tokio::test]
async fn a_change_that_races_loses_nothing() -> Result<()> {
    const WRITERS: usize = 8;
    const ROUNDS: usize = 10;
    let (cluster, session) = connected("driver-races").await?;
    let tags = resolve::union_of(|person: &mut Person| &mut person.tags);
    let people = session.table("people").rules(tags);
    let add = async |writer: usize| {
        let photo = people.key(("photo",));
        for round in 0..ROUNDS {
            let tag = format!("{writer}/{round}");
            photo.change(|person: &mut Person| person.tags.insert(tag)).await?;
        }
        Ok::<_, TableError>(())
    };
    for done in futures::future::join_all((0..WRITERS).map(add)).await {
        done?;
    }
    let left = people.clone().at(Consistency::All).key(("photo",));
    let left = left.read::<Person>().await?;
    eprintln!("{} versions are left", left.len());
    ensure!(left.len() <= WRITERS, "{} siblings of {WRITERS} writers", left.len());
    assert_eq!(people.merge(left).await?.unwrap().tags.len(), WRITERS * ROUNDS);
    drop(session);
    cluster.finish()
}

#[tokio::test]
async fn a_causal_session_refuses_outdated_contexts_and_can_be_transferred() -> Result<()> {
    let (cluster, session) = connected("driver-causal").await?;
    let first = CausalSession::new(Arc::clone(&session));
    let notes = first.table("days").at(Consistency::One);
    let note = |text: &str| Note { note: text.to_owned() };
    for day in 0..50 {
        notes.key(("alice", day)).write(&note("first"), &Context::nothing()).await?;
    }
    let outdated = notes.key(("alice", 0)).write(&note("late"), &Context::nothing()).await;
    assert_eq!(outdated, Err(TableError::Outdated { table: "app.days".to_owned() }));

    let text = first.token().to_string();
    let second = CausalSession::resume(Arc::clone(&session), &text.parse::<Token>()?);
    assert_eq!(second.token().len(), 50);
    let notes = second.table("days").at(Consistency::One);
    for day in 0..50 {
        let seen = notes.key(("alice", day)).read::<Note>().await?;
        assert_eq!(seen.newest(), Some(&note("first")), "day {day}");
        notes.key(("alice", day)).write(&note("second"), seen.context()).await?;
        let seen = notes.key(("alice", day)).read::<Note>().await?;
        assert_eq!(seen.into_iter().collect::<Vec<_>>(), [note("second")], "day {day}");
    }

    // Contexts are authenticated, so a tampered token is rejected.
    let mut bytes = second.token().to_bytes();
    *bytes.last_mut().unwrap() ^= 1;
    let forged = CausalSession::resume(Arc::clone(&session), &Token::from_bytes(bytes)?);
    let error = forged.table("days").key(("alice", 49)).read::<Note>().await.unwrap_err();
    let Some(ExecuteError::Server(refusal)) = error.execute_error() else { panic!("{error:?}") };
    assert_eq!(refusal.kind, ServerErrorKind::Invalid);
    ensure!(error.is_retry_safe() && !error.is_passing(), "{error:?}");
    forged.forget();
    assert_eq!(forged.table("days").key(("alice", 49)).read::<Note>().await?.len(), 1);
    drop((first, second, forged, session));
    cluster.finish()
}

/// Each example ends with an assertion of its result.
#[test]
fn the_examples_do_what_they_say() -> Result<()> {
    let cluster = Cluster::builder("driver-examples").start()?;
    let examples = place::binary()?.with_file_name("examples");
    for name in ["counter", "job_queue", "leader_election", "session_handover", "shopping_cart"] {
        let mut example = Command::new(examples.join(name));
        let output = example.arg(cluster.addresses()[0].to_string()).output()?;
        ensure!(output.status.success(), "{name}: {output:?}");
        eprintln!("{name}: {}", String::from_utf8_lossy(&output.stdout));
    }
    cluster.finish()
}
