//! When the values of an edit expire, and how `ttl` renews a row.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use driver::{
    CausalSession, Context, DeserializeRow, RowRef, SerializeRow, Session, TableError, resolve,
};
use harness::{Client, Cluster, TestRng, wait};

use super::edits::Size;

const MODES: [&str; 3] = ["siblings", "merge", "lww"];
/// Clocks advance in these steps. Each TTL ends in the middle of one, so real time does not matter.
const STEP_S: u32 = 1_000;

/// The regular columns, except `omitted`.
#[derive(Debug, Clone, Default, PartialEq, DeserializeRow, SerializeRow)]
struct Login {
    name: Option<String>,
    #[scylla(default_when_null)]
    tags: BTreeSet<i32>,
    #[scylla(default_when_null)]
    amounts: BTreeMap<i32, i32>,
    #[scylla(default_when_null)]
    steps: Vec<i32>,
    #[scylla(default_when_null)]
    size: Size,
}

#[derive(Debug, DeserializeRow, SerializeRow)]
struct Shared {
    name: Option<String>,
    shared: Option<i32>,
}

#[derive(DeserializeRow, SerializeRow)]
struct Key {
    k: i32,
}

/// One table, whose new rows live for 2 500 seconds.
struct Logins<'s> {
    session: &'s Session,
    client: Client,
    mode: &'static str,
}

impl<'s> Logins<'s> {
    fn create(cluster: &Cluster, session: &'s Session, mode: &'static str) -> Result<Self> {
        let mut logins = Self { session, client: cluster.nodes()[0].client()?, mode };
        logins.run(&format!(
            "CREATE TABLE $t (k int, c int, name text, tags set<int>, amounts map<int, int>, \
             steps list<int>, size size, omitted int, shared int STATIC, other int STATIC, \
             PRIMARY KEY (k, c)) WITH conflict = '{mode}' AND default_time_to_live = 2500"
        ))?;
        Ok(logins)
    }

    fn row(&self, k: i32, ttl_s: Option<u32>) -> RowRef<'s, (i32, i32)> {
        let table = self.session.table(format!("app.{}", self.mode));
        ttl_s.into_iter().fold(table, driver::TableRef::ttl).key((k, 0))
    }

    fn run(&mut self, statement: &str) -> Result<()> {
        self.client.run(&statement.replace("$t", &format!("app.{}", self.mode)))
    }

    /// Inserts a row, and returns what the driver reads of it.
    fn insert(&mut self, k: i32, ttl_s: u32) -> Result<Login> {
        // The nodes' clocks may be ahead of the driver's.
        let timestamp = format!(" AND TIMESTAMP {}", wait::wall_us());
        let timestamp = if self.mode == "lww" { &timestamp } else { "" };
        self.run(&format!(
            "INSERT INTO $t (k, c, name, tags, omitted) VALUES ({k}, 0, 'ann', {{-1, 2}}, 7) \
             USING TTL {ttl_s}{timestamp}"
        ))?;
        Ok(Login { name: Some("ann".to_owned()), tags: [-1, 2].into(), ..Login::default() })
    }

    fn select(&mut self, selectors: &str, k: i32) -> Result<Vec<String>> {
        let table = format!("app.{}", self.mode);
        self.client
            .rows(&format!("SELECT {selectors} FROM {table} WHERE k = {k} AND c = 0"))?
            .shown()
    }

    /// Checks in how many whole steps each column expires. The empty name stands for the row.
    fn expect_steps(&mut self, k: i32, columns: &[&str], wanted: &str) -> Result<()> {
        let steps = |column| {
            format!(
                "(to_unix_timestamp(expiry({column})) - to_unix_timestamp(current_timestamp())) \
                 / {STEP_S}000"
            )
        };
        let selectors: Vec<_> = columns.iter().map(steps).collect();
        let found = self.select(&selectors.join(", "), k)?;
        ensure!(found == [wanted], "{columns:?} of row {k} in {}: {found:?}", self.mode);
        Ok(())
    }
}

async fn start(name: &str) -> Result<(Cluster, Arc<Session>)> {
    let builder = Cluster::builder(name).nodes(1).seeds(0).with_test_clock();
    let cluster = builder.start_app(&["CREATE TYPE app.size (width int, height int)"])?;
    let session = Session::builder().contact(cluster.addresses()[0].to_string()).connect().await?;
    Ok((cluster, Arc::new(session)))
}

#[tokio::test]
async fn random_edits_never_leave_half_a_row() -> Result<()> {
    let (cluster, session) = start("driver-half-rows").await?;
    let mut rng = TestRng::new("the edits");
    for mode in MODES {
        let mut logins = Logins::create(&cluster, &session, mode)?;
        // The row's key, its value, and the steps that it will survive.
        let mut k = 0;
        let mut model = logins.insert(k, 1_500)?;
        let mut steps_left = 1;
        for round in 0..150 {
            let ttl_steps = *rng.of_these(&[None, None, Some(0), Some(1), Some(2)]);
            let row = logins.row(k, ttl_steps.map(|steps| steps * STEP_S + STEP_S / 2));
            let mut edited = model.clone();
            edit_randomly(&mut edited, &mut rng);
            match row.change(|login: &mut Login| login.clone_from(&edited)).await {
                Ok(_) => {
                    model = edited;
                    steps_left = steps_left.max(ttl_steps.unwrap_or(0));
                }
                Err(TableError::Refused { .. }) if mode == "lww" && !model.steps.is_empty() => {}
                Err(error) => return Err(error).context(format!("round {round} in {mode}")),
            }
            let advances = rng.below(3) == 0;
            if advances {
                cluster.advance_clocks(Duration::from_secs(STEP_S.into()))?;
            }
            if advances && steps_left == 0 {
                assert_eq!(logins.select("k", k)?, [""; 0], "round {round} in {mode}");
                k += 1;
                model = logins.insert(k, 1_500)?;
                steps_left = 1;
                continue;
            }
            steps_left -= u32::from(advances);
            assert_eq!(row.get().await?.as_ref(), Some(&model), "round {round} in {mode}");
            assert_eq!(logins.select("omitted", k)?, ["7"], "round {round} in {mode}");
        }
    }
    cluster.finish()
}

fn edit_randomly(login: &mut Login, rng: &mut TestRng) {
    for _ in 0..rng.below(4) {
        let number = *rng.of_these(&[-2, -1, 1, 2]);
        match rng.below(11) {
            0 => login.name = Some(number.to_string()),
            1 => login.name = None,
            2 => login.tags.extend([number]),
            3 => login.tags.retain(|tag| *tag != number),
            4 => login.amounts.extend([(number, *rng.of_these(&[1, 2]))]),
            5 => login.amounts.retain(|key, _| *key != number),
            6 => login.steps.push(number),
            7 | 8 => login.steps.clear(),
            9 => login.size.width = (number > 0).then_some(number),
            _ => login.size.height = Some(number),
        }
    }
}

#[tokio::test]
async fn an_edit_expires_by_the_state_of_its_row() -> Result<()> {
    let (cluster, session) = start("driver-expiries").await?;
    for mode in MODES {
        let mut logins = Logins::create(&cluster, &session, mode)?;
        new_and_permanent_rows(&mut logins).await.context(mode)?;
        a_renewal_covers_the_marker_and_new_columns(&mut logins).await.context(mode)?;
        static_columns_are_a_row_of_their_own(&mut logins).await.context(mode)?;
        let causal = CausalSession::new(Arc::clone(&session));
        let row = causal.table(format!("app.{mode}")).ttl(5_500).key((6, 0));
        logins.insert(6, 1_500)?;
        row.change(|login: &mut Login| login.tags.insert(3)).await?;
        row.change(|login: &mut Login| login.tags.clear()).await?;
        logins.expect_steps(6, &["", "name", "tags"], "5 | 5 | null")?;
        match mode {
            "siblings" => merged_siblings_keep_their_expiry(&mut logins).await?,
            "merge" => a_renewal_keeps_the_result_of_a_rule(&mut logins).await?,
            _ => {}
        }
    }
    cluster.finish()
}

async fn new_and_permanent_rows(logins: &mut Logins<'_>) -> Result<()> {
    let rename = |login: &mut Login| login.name = Some("bob".to_owned());
    logins.row(1, None).change(rename).await?;
    logins.expect_steps(1, &["name"], "2")?;
    logins.row(2, Some(4_500)).change(rename).await?;
    let left = logins.row(2, Some(1_500)).change(|it: &mut Login| it.tags.insert(1)).await?;
    ensure!(left.warnings().iter().any(|it| it.contains("outlives the TTL")), "{left:?}");
    logins.expect_steps(2, &["name", "tags"], "4 | 4")?;
    logins.row(2, Some(0)).change(|_: &mut Login| ()).await?;
    assert_eq!(logins.select("expiry(), expiry(tags), tags", 2)?, ["null | null | {1}"]);

    logins.insert(3, 0)?;
    logins.row(3, None).change(|login: &mut Login| login.steps.push(1)).await?;
    let edit = |login: &mut Login| {
        rename(login);
        login.tags = [2, 3].into();
    };
    let brief = logins.row(3, Some(1_500));
    if logins.mode == "siblings" {
        // A collection expires as a whole, so a permanent one can only lose elements.
        let refill = |login: &mut Login| login.amounts = [(1, 2)].into();
        logins.row(3, None).change(|login: &mut Login| login.amounts.insert(1, 1)).await?;
        for error in [brief.change(edit).await.err(), brief.change(refill).await.err()] {
            ensure!(matches!(error, Some(TableError::Refused { .. })), "{error:?}");
        }
        assert_eq!(logins.select("name, tags, amounts", 3)?, ["ann | {-1, 2} | {1: 1}"]);
        brief.change(|login: &mut Login| login.tags.remove(&-1)).await?;
        brief.change(rename).await?;
    } else {
        brief.change(edit).await?;
    }
    logins.expect_steps(3, &["", "name", "steps", "tags[2]"], "null | 1 | null | null")
}

async fn a_renewal_covers_the_marker_and_new_columns(logins: &mut Logins<'_>) -> Result<()> {
    logins.insert(4, 1_500)?;
    logins.run("ALTER TABLE $t ADD late int")?;
    logins.run("UPDATE $t USING TTL 1500 SET late = 1 WHERE k = 4 AND c = 0 IF EXISTS")?;
    logins.row(4, Some(3_500)).change(|_: &mut Login| ()).await?;
    logins.expect_steps(4, &["name", "tags", "omitted", "late"], "3 | 3 | 3 | 3")?;
    logins.run("DELETE name, tags, omitted, late FROM $t WHERE k = 4 AND c = 0 IF EXISTS")?;
    logins.expect_steps(4, &[""], "3")?;
    logins.row(4, Some(5_500)).change(|_: &mut Login| ()).await?;
    logins.expect_steps(4, &[""], "5")
}

async fn static_columns_are_a_row_of_their_own(logins: &mut Logins<'_>) -> Result<()> {
    let columns = ["name", "omitted", "shared", "other"];
    let edit = |number: i32| {
        move |row: &mut Shared| {
            row.name = Some(number.to_string());
            row.shared = Some(number);
        }
    };
    logins.insert(5, 1_500)?;
    logins.run("INSERT INTO $t (k, other) VALUES (5, 1) USING TTL 3500")?;
    logins.row(5, None).change(edit(1)).await?;
    logins.expect_steps(5, &columns, "1 | 1 | 3 | 3")?;
    logins.row(5, Some(2_500)).change(edit(2)).await?;
    logins.expect_steps(5, &columns, "2 | 2 | 3 | 3")?;
    logins.row(5, Some(4_500)).change(edit(3)).await?;
    logins.expect_steps(5, &columns, "4 | 4 | 4 | 4")?;
    assert_eq!(logins.select(&columns.join(", "), 5)?, ["3 | 7 | 3 | 1"]);
    Ok(())
}

async fn merged_siblings_keep_their_expiry(logins: &mut Logins<'_>) -> Result<()> {
    let rules = resolve::union_of(|login: &mut Login| &mut login.tags);
    let rules = rules.column(|login: &mut Login| &mut login.name, resolve::greatest);
    let table = logins.session.table("app.siblings").rules(rules).ttl(3_500);
    for (k, ttl_s, wanted) in [(7, 0, "null | 3 | null"), (8, 1_500, "3 | 3 | 3")] {
        logins.insert(k, ttl_s)?;
        logins.run(&format!(
            "INSERT INTO $t (k, c, name, tags, omitted) VALUES ({k}, 0, 'bob', {{3}}, 7) \
             USING TTL {ttl_s} AND CONTEXT null"
        ))?;
        table.key((k, 0)).change(|login: &mut Login| login.name = Some("cy".to_owned())).await?;
        logins.expect_steps(k, &["", "name", "tags"], wanted)?;
        assert_eq!(logins.select("name, tags", k)?, ["cy | {-1, 2, 3}"]);
    }
    // Without a TTL, the merged row lives as long as its last sibling.
    for (k, ttls_s) in [(9, [1_500, 3_500]), (10, [3_500, 1_500])] {
        for ttl_s in ttls_s {
            logins.run(&format!(
                "INSERT INTO $t (k, c, omitted) VALUES ({k}, 0, 7) \
                 USING TTL {ttl_s} AND CONTEXT null"
            ))?;
        }
        logins.row(k, None).change(|login: &mut Login| login.tags.insert(1)).await?;
        logins.expect_steps(k, &["", "tags", "omitted"], "3 | 3 | 3")?;
    }
    logins.run("INSERT INTO $t (k, c, omitted) VALUES (8, 0, 8) USING CONTEXT null")?;
    let error = table.ttl(9_000).key((8, 0)).change(|_: &mut Login| ()).await.err();
    ensure!(
        matches!(&error, Some(TableError::Conflict { columns, .. }) if columns == &["omitted"]),
        "{error:?}"
    );
    Ok(())
}

async fn a_renewal_keeps_the_result_of_a_rule(logins: &mut Logins<'_>) -> Result<()> {
    logins.insert(7, 1_500)?;
    let hide = |login: &mut Login| login.name = Some("al".to_owned());
    logins.row(7, None).change_since(&Context::nothing(), hide).await?;
    let rules = resolve::columns().column(|login: &mut Login| &mut login.name, resolve::greatest);
    let table = logins.session.table("app.merge").rules(rules).ttl(3_500);
    table.key((7, 0)).change(|_: &mut Login| ()).await?;
    assert_eq!(logins.select("name, conflicts(name)", 7)?, ["ann | []"]);
    let rename = |login: &mut Login| {
        let other = "UPDATE $t USING TTL 3500 SET name = 'zoe' WHERE k = 7 AND c = 0";
        logins.run(other).expect("the other write succeeds");
        login.name = Some("bob".to_owned());
    };
    table.ttl(4_500).key((7, 0)).change(rename).await?;
    assert_eq!(logins.select("name", 7)?, ["zoe"]);

    // A row of only key columns.
    logins.run("CREATE TABLE app.keys (k int PRIMARY KEY) WITH conflict = 'merge'")?;
    logins.run("INSERT INTO app.keys (k) VALUES (1) USING TTL 1500")?;
    logins.session.table("app.keys").ttl(0).key((1,)).change(|key: &mut Key| key.k).await?;
    assert_eq!(logins.client.rows("SELECT k, expiry() FROM app.keys")?.shown()?, ["1 | null"]);
    Ok(())
}

#[tokio::test]
async fn concurrent_renewals_keep_each_others_edits() -> Result<()> {
    let (cluster, session) = start("driver-renewers").await?;
    for mode in ["merge", "lww"] {
        let mut logins = Logins::create(&cluster, &session, mode)?;
        logins.insert(1, 1_500)?;
        // Each writer replaces its own tag, and counts in its own entry.
        let write = async |writer: i32| {
            // As if the nodes' clocks differed.
            let row = logins.row(1, Some(3_500 + writer.unsigned_abs() / 100));
            for round in 0..20 {
                let edit = |login: &mut Login| {
                    login.tags.remove(&(writer + round - 1));
                    login.tags.insert(writer + round);
                    *login.amounts.entry(writer).or_default() += 1;
                };
                row.change(edit).await?;
            }
            Ok::<_, TableError>(())
        };
        futures::future::try_join_all([100, 200, 300].map(write)).await?;
        let found = logins.select("tags, amounts", 1)?;
        assert_eq!(found, ["{-1, 2, 119, 219, 319} | {100: 20, 200: 20, 300: 20}"], "{mode}");
        if mode == "merge" {
            a_renewing_edit_meets_another_write(&mut logins).await?;
        }
    }
    cluster.finish()
}

async fn a_renewing_edit_meets_another_write(logins: &mut Logins<'_>) -> Result<()> {
    let rules = resolve::columns()
        .column(|login: &mut Login| &mut login.name, resolve::greatest)
        .column(|login: &mut Login| &mut login.amounts, resolve::each_key(resolve::greatest))
        .column(|login: &mut Login| &mut login.size.width, resolve::greatest);
    let row = logins.session.table("app.merge").rules(rules).ttl(3_500).key((2, 0));
    let update = |set| format!("UPDATE $t USING TTL 1500 SET {set} WHERE k = 2 AND c = 0");
    logins.insert(2, 1_500)?;
    logins.run(&update("amounts = {1: 1, 2: 9}, steps = [1, 2]"))?;
    let edit = |login: &mut Login| {
        let theirs = update("name = 'zoe', amounts += {3: 9}, steps += [3], size.width = 9");
        logins.run(&theirs).expect("the update succeeds");
        login.name = Some("bob".to_owned());
        login.amounts = [(2, 2), (3, 3)].into();
        login.steps.remove(0);
        login.size = Size { width: Some(1), height: Some(1) };
    };
    let left = row.change(edit).await?;
    let wanted = Login {
        name: Some("zoe".to_owned()),
        tags: [-1, 2].into(),
        amounts: [(2, 2), (3, 9)].into(),
        steps: vec![2, 3],
        size: Size { width: Some(9), height: Some(1) },
    };
    assert_eq!(left.iter().collect::<Vec<_>>(), [&wanted]);

    // An edit with an earlier context replaces only what that read has returned.
    logins.row(2, None).change(|login: &mut Login| login.tags.insert(3)).await?;
    let clear = |login: &mut Login| login.tags.clear();
    logins.row(2, Some(4_500)).change_since(left.context(), clear).await?;
    assert_eq!(logins.select("tags", 2)?, ["{3}"]);
    logins.expect_steps(2, &["", "tags", "omitted"], "4 | 4 | 4")?;

    let row = logins.row(2, Some(5_500));
    let edit = |login: &mut Login| {
        logins.run("DELETE FROM $t WHERE k = 2 AND c = 0").expect("the delete succeeds");
        login.tags.insert(4);
    };
    row.change(edit).await?;
    assert_eq!(logins.select("name, tags, omitted", 2)?, ["null | {4} | null"]);
    Ok(())
}

/// The deleter runs before each of the renewal's requests in turn, and after the last.
#[tokio::test]
async fn a_renewal_brings_no_deleted_value_back() -> Result<()> {
    let (cluster, session) = start("driver-renewals").await?;
    for mode in MODES {
        let mut logins = Logins::create(&cluster, &session, mode)?;
        let mut k = 0;
        for (target, wanted) in [
            ("DELETE name FROM $t", &["null | {-1, 2} | 7"][..]),
            ("UPDATE $t SET tags -= {2}", &["ann | {-1} | 7"]),
            ("DELETE FROM $t", &[]),
        ] {
            for turn in 0..100 {
                k += 1;
                logins.insert(k, 1_500)?;
                let row = logins.row(k, Some(3_500));
                // In a siblings table, a write of columns needs a context or a condition.
                let condition = if mode == "siblings" { " IF EXISTS" } else { "" };
                let delete = format!("{target} WHERE k = {k} AND c = 0{condition}");
                let mut renewal = Box::pin(row.change(|_: &mut Login| ()));
                let mut polls = 0;
                // Each request needs a poll of its own.
                let interrupted = poll_fn(|context| {
                    if polls == turn {
                        // A plain delete would be concurrent with a conditional batch in flight.
                        let finish = format!(
                            "SELECT k FROM $t USING CONSISTENCY SERIAL WHERE k = {k} AND c = 0"
                        );
                        logins.run(&finish).expect("the read succeeds");
                        logins.run(&delete).expect("the delete succeeds");
                    }
                    polls += 1;
                    renewal.as_mut().poll(context)
                });
                interrupted.await?;
                if polls <= turn {
                    logins.run(&delete)?;
                }
                let mut found = logins.select("name, tags, omitted", k)?;
                let case = format!("{delete} at turn {turn} of {polls} in {mode}: {found:?}");
                if wanted.is_empty() && turn == 0 {
                    ensure!(found == ["null | null | null"], "an empty edit creates a row: {case}");
                    continue;
                }
                found.dedup();
                // The third request is the last read. A delete between it and the write is
                // concurrent with that write, whose sibling stays.
                if mode == "siblings" && (3..polls - 1).contains(&turn) {
                    found.retain(|sibling| sibling != "ann | {-1, 2} | 7");
                }
                ensure!(found == wanted, "{case}");
                if polls <= turn {
                    break;
                }
            }
        }
    }
    cluster.finish()
}
