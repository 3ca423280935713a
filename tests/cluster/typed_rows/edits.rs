//! What `change` writes, with and without rules and `sloppy`.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use driver::resolve::{self, CausalSet};
use driver::{Context, DeserializeRow, RowRef, SerializeRow, Session, TableError};
use futures::FutureExt as _;
use harness::{Client, Cluster, Consistency, wait};
use scylla::{DeserializeValue, SerializeValue};

use super::Note;

#[derive(Debug, Clone, Default, PartialEq, DeserializeValue, SerializeValue)]
pub(super) struct Size {
    pub(super) width: Option<i32>,
    pub(super) height: Option<i32>,
}

#[derive(Debug, Clone, Default, PartialEq, DeserializeRow, SerializeRow)]
struct Order {
    note: Option<String>,
    #[scylla(default_when_null)]
    steps: Vec<i32>,
    #[scylla(default_when_null)]
    amounts: BTreeMap<i32, i32>,
    #[scylla(default_when_null)]
    size: Size,
    items: CausalSet<i32>,
    shared: Option<i32>,
}

#[derive(Debug, Default, DeserializeRow, SerializeRow)]
struct Tags {
    #[scylla(default_when_null)]
    tags: BTreeSet<i32>,
    visits: Option<i32>,
}

type OrderRef<'s> = RowRef<'s, (i32, i32)>;

#[tokio::test]
async fn a_change_writes_only_its_edit() -> Result<()> {
    let cluster = Cluster::builder("driver-edits")
        .nodes(1)
        .seeds(0)
        .start_app(&["CREATE TYPE app.size (width int, height int)"])?;
    let session = Session::builder().contact(cluster.addresses()[0].to_string()).connect().await?;
    let mut client = cluster.nodes()[0].client()?;
    for mode in ["siblings", "merge", "lww"] {
        client.run(&format!(
            "CREATE TABLE app.{mode} (k int, c int, note text, steps list<int>, size size, \
             amounts map<int, int>, items map<int, int>, shared int STATIC, PRIMARY KEY (k, c)) \
             WITH conflict = '{mode}'"
        ))?;
        concurrent_edits_stay(&session, &mut client, mode).await.context(mode)?;
        edits_of_two_columns_both_survive(&session, mode).await.context(mode)?;
        written_values_expire(&session, &mut client, mode).await.context(mode)?;
        a_prompt_consumer_is_not_undone(&session, &mut client, mode).await.context(mode)?;
    }
    rules_get_hidden_values(&session).await?;
    siblings_are_made_to_agree(&session).await?;
    writes_outrank_the_values_that_they_read(&session, &mut client).await?;
    unsafe_calls_are_refused(&session).await?;
    a_level_that_can_never_be_met_is_tried_once(&cluster, &session).await?;
    drop(session);
    cluster.finish()
}

async fn concurrent_edits_stay(session: &Session, client: &mut Client, mode: &str) -> Result<()> {
    let row = order(session, mode, 1);
    change(&row, |_| ()).await?;
    assert_eq!(get(&row).await?, Order::default(), "an empty edit creates the row");
    let seen = change(&row, |it| it.shared = Some(6)).await?;
    if mode != "lww" {
        row.change_since(&seen, |it: &mut Order| it.shared = Some(5)).await?;
    }
    change(&row, |it| it.shared = Some(7)).await?;
    let other = format!(
        "UPDATE app.{mode} SET note = 'theirs', steps += [1], amounts[1] = 1, size.width = 1 \
         WHERE k = 1 AND c = 0 IF EXISTS"
    );
    let edit = |it: &mut Order| {
        client.run(&other).expect("the other write succeeds");
        it.steps.push(2);
        it.amounts.insert(2, 2);
        it.size.height = Some(2);
    };
    change(&row, edit).await?;
    // In a siblings table, the other write stays as an older sibling.
    let mut found = row.read::<Order>().await?.into_iter().next().context("the row is missing")?;
    found.steps.sort_unstable();
    let both = Order {
        note: Some("theirs".to_owned()),
        steps: vec![1, 2],
        amounts: [(1, 1), (2, 2)].into(),
        size: Size { width: Some(1), height: Some(2) },
        items: CausalSet::new(),
        shared: Some(7),
    };
    assert_eq!(found, both, "{mode}");
    Ok(())
}

async fn edits_of_two_columns_both_survive(session: &Session, mode: &str) -> Result<()> {
    let row = order(session, mode, 5);
    change(&row, |_| ()).await?;
    let has_read = Cell::new(false);
    // The statement of this edit is new, so it is prepared before it is sent.
    let mut second = Box::pin(change(&row, |it| {
        has_read.set(true);
        it.size.width = Some(2);
    }));
    while !has_read.get() {
        ensure!(second.as_mut().now_or_never().is_none(), "the edit has not waited");
        tokio::task::yield_now().await;
    }
    change(&row, |it| it.note = Some("first".to_owned())).await?;
    second.await?;
    let versions = row.read::<Order>().await?;
    ensure!(versions.iter().any(|it| it.note.is_some()), "{versions:?}");
    ensure!(versions.iter().any(|it| it.size.width.is_some()), "{versions:?}");
    ensure!(mode == "siblings" || versions.len() == 1, "{versions:?}");
    Ok(())
}

async fn written_values_expire(session: &Session, client: &mut Client, mode: &str) -> Result<()> {
    let table = session.table(format!("app.{mode}"));
    change(&table.clone().ttl(1_000).key((2, 0)), |it| it.note = Some("brief".to_owned())).await?;
    change(&order(session, mode, 2), |it| it.size.width = Some(1)).await?;
    let select = format!("SELECT ttl(note) FROM app.{mode} WHERE k = 2 AND c = 0");
    ensure!((1..=1_000).contains(&client.rows(&select)?.integer_at(0, 0)?));
    change(&table.ttl(9_000).key((2, 0)), |_| ()).await?;
    ensure!(client.rows(&select)?.integer_at(0, 0)? > 1_000, "a whole row is renewed");
    Ok(())
}

/// A consumer deletes a job as soon as it appears, and a producer inserts it as soon as it is gone.
async fn a_prompt_consumer_is_not_undone(
    session: &Session,
    client: &mut Client,
    mode: &str,
) -> Result<()> {
    let job = order(session, mode, 9);
    let select = format!("SELECT c FROM app.{mode} WHERE k = 9");
    let delete = format!("DELETE FROM app.{mode} WHERE k = 9 AND c = 0");
    let insert = format!("INSERT INTO app.{mode} (k, c) VALUES (9, 0)");
    for note in [Some("job".to_owned()), None] {
        interrupt(change(&job, |it| it.note = note), client, (&select, 1), &delete).await??;
        ensure!(client.rows(&select)?.count() == 0, "the deleted job has returned");
    }
    client.run(&insert)?;
    let seen = job.read::<Order>().await?;
    interrupt(job.delete(seen.context()), client, (&select, 0), &insert).await??;
    ensure!(client.rows(&select)?.count() == 1, "the later insertion was erased");
    Ok(())
}

/// Runs `reaction` once `select` returns `count` rows, before the operation sends another request.
async fn interrupt<T>(
    operation: impl Future<Output = T>,
    client: &mut Client,
    (select, count): (&str, usize),
    reaction: &str,
) -> Result<T> {
    let mut operation = Box::pin(operation);
    // The client blocks the runtime's only thread, so responses arrive only during the yield.
    while client.rows(select)?.count() != count {
        ensure!(operation.as_mut().now_or_never().is_none(), "the operation had no effect");
        tokio::task::yield_now().await;
    }
    client.run(reaction)?;
    Ok(operation.await)
}

async fn rules_get_hidden_values(session: &Session) -> Result<()> {
    let row = order(session, "merge", 3);
    let form = change(&row, |it| it.amounts = [(0, 0)].into()).await?;
    for value in [9, 1] {
        let edit = |it: &mut Order| {
            it.note = Some(value.to_string());
            it.amounts.insert(1, value);
            it.size.width = Some(value);
        };
        row.change_since(&form.to_string().parse()?, edit).await?;
    }
    assert_eq!(row.read::<Order>().await?.len(), 1, "without rules, the shown values count");
    let rules = resolve::columns().column(|it: &mut Order| &mut it.note, resolve::greatest);
    let table = session.table("app.merge").rules(rules);
    let edit = |it: &mut Order| {
        assert_eq!((it.note.as_deref(), it.amounts[&1]), (Some("9"), 1));
        it.size.height = Some(5);
    };
    let left: Vec<_> = table.key((3, 0)).change(edit).await?.into_iter().collect();
    assert_eq!(left[0].note.as_deref(), Some("1"), "the rule's result is not written");
    assert_eq!(left[1].amounts, [(0, 0), (1, 9)].into());
    assert_eq!(left[1].size, Size { width: Some(9), height: Some(5) });
    let range = table.partition((3,));
    ensure!(range.versions::<Order>().all().await?[0].iter().eq(&left));

    // A null hides the only value of this row.
    let row = order(session, "merge", 4);
    let form = change(&row, |it| it.note = Some("old".to_owned())).await?;
    change(&row, |it| it.note = Some("new".to_owned())).await?;
    row.change_since(&form, |it: &mut Order| it.note = None).await?;
    let resolved = table.key((4, 0)).get::<Order>().await?;
    assert_eq!(resolved.and_then(|it| it.note).as_deref(), Some("new"));
    Ok(())
}

async fn siblings_are_made_to_agree(session: &Session) -> Result<()> {
    let union = resolve::union_of(|it: &mut Order| &mut it.items);
    let row = session.table("app.siblings").rules(union).key((3, 0));
    for item in [1, 2] {
        let value = Order { items: CausalSet::from_iter([item]), ..Order::default() };
        row.write(&value, &Context::nothing()).await?;
    }
    let left = row.change(|it: &mut Order| it.steps.push(1)).await?;
    assert_eq!(left.iter().map(|it| it.items.len()).collect::<Vec<_>>(), [2]);

    // An assigned set removes item 1, although a concurrent version still has it.
    row.change(|it: &mut Order| it.items = CausalSet::from_iter([2])).await?;
    let left = row.write(left.newest().expect("the row exists"), left.context()).await?;
    ensure!(left.is_conflict() && get(&row).await?.items.iter().eq(&[2]));

    let edit = |it: &mut Order| it.items.insert(3);
    row.delete(left.context()).await?;
    row.change_since(left.context(), edit).await?;
    assert_eq!(get(&row).await?, Order { items: CausalSet::from_iter([3]), ..Order::default() });
    Ok(())
}

async fn writes_outrank_the_values_that_they_read(
    session: &Session,
    client: &mut Client,
) -> Result<()> {
    let row = order(session, "lww", 3);
    let ahead_us = wait::wall_us() + 300_000_000;
    client.run(&format!(
        "INSERT INTO app.lww (k, c, note, steps, amounts) VALUES (3, 0, 'ahead', [9], {{9: 9}}) \
         USING TIMESTAMP {ahead_us}"
    ))?;
    let wanted = Order {
        note: Some("mine".to_owned()),
        steps: vec![1],
        amounts: [(1, 1)].into(),
        size: Size { width: Some(1), height: None },
        ..Order::default()
    };
    change(&row, |it| it.clone_from(&wanted)).await?;
    assert_eq!(get(&row).await?, wanted);
    // Another client's renewal would have the timestamp in between.
    let written = client.rows("SELECT writetime(note) FROM app.lww WHERE k = 3 AND c = 0")?;
    assert_eq!(written.shown()?, [(ahead_us + 2).to_string()]);
    row.delete_all().await?;
    ensure!(row.read::<Order>().await?.is_empty());
    change(&row, |it| it.clone_from(&wanted)).await?;
    ensure!(row.read::<Order>().await?.is_empty(), "a tombstone that is ahead wins");
    Ok(())
}

async fn a_level_that_can_never_be_met_is_tried_once(
    cluster: &Cluster,
    session: &Session,
) -> Result<()> {
    session.set_forming_limit(Duration::ZERO);
    let table = session.table("app.merge").at(Consistency::Two);
    let before = cluster.total("starling_client_errors_total")?;
    for table in [table.clone(), table.sloppy()] {
        let error = change(&table.key((1, 0)), |_| ()).await.expect_err("it fails").to_string();
        ensure!(error.contains("can never be met") && !error.contains("sloppy()"), "{error}");
    }
    assert_eq!(cluster.total("starling_client_errors_total")? - before, 2);
    Ok(())
}

async fn unsafe_calls_are_refused(session: &Session) -> Result<()> {
    for table in ["app.siblings", "app.lww"] {
        let error = change(&session.table(table).sloppy().key((1, 0)), |_| ())
            .await
            .expect_err("it is refused");
        ensure!(error.to_string().contains("sloppy() needs a merge table"), "{error}");
    }
    let row = order(session, "merge", 1);
    let deleted = row.delete(&"".parse()?).await;
    ensure!(matches!(deleted, Err(TableError::Refused { .. })), "{deleted:?}");
    ensure!(row.read::<Note>().await?.len() == 1);
    let error = row.change(|_: &mut Note| ()).await.expect_err("it is refused");
    ensure!(error.to_string().contains("needs Option or default_when_null"), "{error}");
    ensure!("tea".parse::<Context>().is_err());
    let foreign = order(session, "merge", 2).read::<Order>().await?;
    let edit = |it: &mut Order| it.note = None;
    let error = row.change_since(foreign.context(), edit).await.expect_err("it is refused");
    ensure!(error.is_retry_safe() && get(&row).await?.note.is_some(), "{error}");
    Ok(())
}

#[tokio::test]
async fn a_sloppy_addition_succeeds_without_any_replica() -> Result<()> {
    let mut cluster = Cluster::builder("driver-sloppy").shipped_timeouts().start()?;
    let create = |mode| {
        format!(
            "CREATE TABLE app.{mode} (who text PRIMARY KEY, tags set<int>, visits int) \
             WITH conflict = '{mode}' AND sloppy_quorum = true"
        )
    };
    cluster.define_app(1, &[&create("merge"), &create("siblings")])?;
    let replica = cluster.replicas_of(b"alice")?[0];
    let contact = format!("{}:9042", cluster.addresses()[(replica + 1) % 3]);
    let session = Session::builder().contact(contact).stay().connect().await?;
    let tables = ["app.merge", "app.siblings"].map(|name| {
        let union = resolve::union_of(|it: &mut Tags| &mut it.tags);
        session.table(name).rules(union.column(|it: &mut Tags| &mut it.visits, resolve::greatest))
    });
    let rows = tables.clone().map(|table| table.sloppy().key(("alice",)));
    for row in &rows {
        row.change(|it: &mut Tags| *it = Tags { tags: [1].into(), visits: Some(100) }).await?;
    }
    let form = rows[1].read::<Tags>().await?.context().clone();
    // No live node has the history of this write's context.
    let across = |it: &mut Tags| {
        cluster.node(replica).kill().unwrap();
        cluster.wait_alive().unwrap();
        it.tags.insert(2)
    };
    rows[0].change(across).await?;
    let error = tables[1].key(("alice",)).change(|_: &mut Tags| ()).await.unwrap_err();
    ensure!(error.to_string().contains("sloppy()"), "{error}");
    let unread = rows[1].read::<Tags>().await?.context().clone();
    let left = rows[1].change(|it: &mut Tags| it.tags.insert(2)).await?;
    ensure!(left.warnings().iter().any(|it| it.contains("counts as empty")), "{left:?}");
    // The stand-in's row lacks what the form has shown, so it must not replace that.
    let removal = rows[1].change_since(&form, |it: &mut Tags| it.tags.remove(&1)).await;
    ensure!(matches!(removal, Err(TableError::Unavailable { .. })), "{removal:?}");
    rows[1].change_since(&form, |it: &mut Tags| it.tags.insert(2)).await?;
    for (row, table) in rows.iter().zip(&tables) {
        let counted = row.change(visit).await;
        ensure!(matches!(counted, Err(TableError::Unavailable { .. })), "{counted:?}");
        let renewing = table.clone().sloppy().ttl(60).key(("alice",));
        let renewed = renewing.change(|it: &mut Tags| it.tags.insert(3)).await;
        ensure!(matches!(renewed, Err(TableError::Unavailable { .. })), "{renewed:?}");
    }

    cluster.bring_up_all()?;
    let deleted = tables[1].key(("alice",)).delete(&unread).await;
    ensure!(matches!(deleted, Err(TableError::Refused { .. })), "{deleted:?}");
    for table in ["merge", "siblings"] {
        harness::cluster::settle("the handoff", || {
            let mut client = cluster.nodes()[replica].client()?;
            for tag in [1, 2] {
                let filter = format!("who = 'alice' AND tags CONTAINS {tag} ALLOW FILTERING");
                let rows = client.rows(&format!("SELECT who FROM app.{table} WHERE {filter}"))?;
                ensure!(rows.count() > 0, "{table} lacks {tag}");
            }
            Ok(())
        })?;
    }
    cluster.finish()
}

/// Two of three replicas are down, so a quorum needs a stand-in, although no handle is sloppy.
#[tokio::test]
async fn after_a_read_with_stand_ins_a_change_only_adds() -> Result<()> {
    let mut cluster = Cluster::builder("driver-stand-ins").nodes(5).shipped_timeouts().start()?;
    let modes = ["siblings", "merge", "lww"];
    let creates = modes.map(|mode| {
        format!(
            "CREATE TABLE app.{mode} (who text PRIMARY KEY, tags set<int>, visits int) \
             WITH conflict = '{mode}' AND sloppy_quorum = true AND sloppy_reads = true"
        )
    });
    cluster.define_app(3, &creates.each_ref().map(String::as_str))?;
    let replicas = cluster.replicas_of(b"alice")?;
    let contact = format!("{}:9042", cluster.addresses()[replicas[0]]);
    let session = Session::builder().contact(contact).stay().connect().await?;
    replicas[1..].iter().try_for_each(|replica| cluster.take_down(*replica))?;
    for mode in modes {
        let row = session.table(format!("app.{mode}")).key(("alice",));
        let counted = row.change(visit).await;
        ensure!(matches!(counted, Err(TableError::Unavailable { .. })), "{mode}: {counted:?}");
        row.change(|it: &mut Tags| it.tags.insert(1)).await?;
        let found = row.get::<Tags>().await?.context("the row is missing")?;
        assert_eq!((found.tags, found.visits), ([1].into(), None));
    }
    cluster.finish()
}

fn visit(row: &mut Tags) {
    *row.visits.get_or_insert(0) += 1;
}

fn order<'s>(session: &'s Session, mode: &str, k: i32) -> OrderRef<'s> {
    session.table(format!("app.{mode}")).key((k, 0))
}

async fn change(row: &OrderRef<'_>, edit: impl FnOnce(&mut Order)) -> Result<Context> {
    Ok(row.change(edit).await?.context().clone())
}

async fn get(row: &OrderRef<'_>) -> Result<Order> {
    row.get().await?.context("the row is missing")
}
