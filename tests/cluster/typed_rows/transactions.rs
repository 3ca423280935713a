//! The driver's transactions, and its ordinary writes to tables with `conditional_only`.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use driver::{
    Context, DeserializeRow, ExecuteError, Outcome, SerializeRow, Session, TableError, Transaction,
    resolve, scylla,
};
use futures::future::join_all;
use harness::cluster::settle_at;
use harness::proxy::Condition;
use harness::{Cluster, Consistency};
use tokio::task::JoinSet;

use super::connected;

const MODES: [&str; 3] = ["siblings", "merge", "lww"];
const TRANSFERS: &str = "CREATE TABLE app.transfers (id int PRIMARY KEY, done boolean) \
                         WITH conditional_only = true";

#[derive(Debug, Clone, PartialEq, DeserializeRow, SerializeRow)]
struct Account {
    balance: i32,
}

/// The ordinary `change` needs fields that accept null.
#[derive(Debug, Clone, PartialEq, DeserializeRow, SerializeRow)]
struct Balance {
    balance: Option<i32>,
}

/// `total` is static, and the table has a further column.
#[derive(Debug, DeserializeRow, SerializeRow)]
struct Line {
    total: Option<i32>,
    tags: resolve::CausalSet<String>,
}

#[derive(Debug, Clone, PartialEq, DeserializeRow, SerializeRow)]
struct User {
    #[scylla(default_when_null)]
    roles: BTreeSet<i32>,
}

#[derive(Debug, PartialEq)]
enum PayError {
    TooPoor,
    Database(TableError),
}

impl From<TableError> for PayError {
    fn from(error: TableError) -> Self {
        Self::Database(error)
    }
}

/// Moves money between two accounts of a table.
#[derive(Clone, Copy)]
struct Payment {
    table: &'static str,
    from: i32,
    to: i32,
    amount: i32,
}

impl Payment {
    /// Returns the payer's new balance.
    async fn edit(self, session: &Session, tx: &Transaction<'_>) -> Result<i32, PayError> {
        let accounts = session.table(self.table);
        let withdraw = |account: &mut Account| {
            account.balance -= self.amount;
            if account.balance < 0 { Err(PayError::TooPoor) } else { Ok(account.balance) }
        };
        let left = tx.change(&accounts, (self.from,), withdraw).await??;
        let deposit = |account: &mut Account| account.balance += self.amount;
        tx.change(&accounts, (self.to,), deposit).await?;
        Ok(left)
    }

    async fn once(self, session: &Session, id: i32) -> Result<Outcome<i32>, PayError> {
        let transact = session.transact().once(&session.table("app.transfers"), (id,));
        transact.run(async |tx| self.edit(session, &tx).await).await
    }
}

/// Sets the balances of the first accounts.
async fn fill(session: &Session, table: &str, balances: &[i32]) -> Result<(), TableError> {
    let accounts = session.table(table);
    let put = session.transact().run(async |tx| {
        for (id, &balance) in (0_i32..).zip(balances) {
            tx.put(&accounts, (id,), &Account { balance }).await?;
        }
        Ok(())
    });
    put.await
}

/// Reads the balances of the first three accounts at one instant.
async fn balances(session: &Session, table: &str) -> Result<Vec<i32>, TableError> {
    let accounts = session.table(table);
    let read = session.transact().run(async |tx| {
        let mut found = Vec::new();
        for id in 0..3_i32 {
            let account = tx.get::<Account>(&accounts, (id,)).await?;
            found.extend(account.map(|account| account.balance));
        }
        Ok(found)
    });
    read.await
}

/// Returns the definition of a table of accounts that is named after its conflict mode.
fn accounts(mode: &str) -> String {
    format!(
        "CREATE TABLE app.{mode} (id int PRIMARY KEY, balance int) \
         WITH conflict = '{mode}' AND conditional_only = true"
    )
}

async fn bank(name: &str) -> Result<(Cluster, Arc<Session>)> {
    let (cluster, session) = connected(name).await?;
    let tables = MODES.map(accounts);
    cluster.define(&[TRANSFERS, &tables[0], &tables[1], &tables[2]])?;
    session.refresh().await?;
    Ok((cluster, session))
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_transfers_apply_once_in_every_mode() -> Result<()> {
    let (cluster, session) = bank("driver-transfers").await?;
    let mut id = 0;
    for table in MODES {
        fill(&session, table, &[100, 100, 100]).await?;
        let mut expected = [100; 3];
        let mut tasks = JoinSet::new();
        for amount in 1..=9 {
            let payment = Payment { table, from: amount % 3, to: (amount + 1) % 3, amount };
            expected[usize::try_from(payment.from)?] -= amount;
            expected[usize::try_from(payment.to)?] += amount;
            id += 1;
            for _ in 0..2 {
                let session = Arc::clone(&session);
                tasks.spawn(async move { payment.once(&session, id).await });
            }
        }
        assert_eq!(balances(&session, table).await?.iter().sum::<i32>(), 300);
        let outcomes = tasks.join_all().await;
        ensure!(outcomes.iter().all(Result::is_ok), "{table}: {outcomes:?}");
        let applied = outcomes.iter().filter(|outcome| matches!(outcome, Ok(Outcome::Applied(_))));
        assert_eq!(applied.count(), 9, "{table}: {outcomes:?}");
        assert_eq!(balances(&session, table).await?, expected, "{table}");
    }
    drop(session);
    cluster.finish()
}

#[tokio::test]
async fn an_error_is_returned_only_after_consistent_reads_and_writes_nothing() -> Result<()> {
    let (cluster, session) = bank("driver-transact-errors").await?;
    let payment = Payment { table: "merge", from: 0, to: 1, amount: 30 };
    fill(&session, "merge", &[10, 0]).await?;
    assert_eq!(payment.once(&session, 1).await, Err(PayError::TooPoor));
    assert_eq!(balances(&session, "merge").await?, [10, 0]);

    // The money arrives after the first attempt has read the account.
    let calls = Cell::new(0);
    let transact = session.transact().once(&session.table("transfers"), (1,));
    let paid = transact.run(async |tx| {
        let result = payment.edit(&session, &tx).await;
        if calls.replace(calls.get() + 1) == 0 {
            fill(&session, "merge", &[30]).await?;
        }
        result
    });
    assert_eq!(paid.await, Ok(Outcome::Applied(0)));
    assert_eq!(calls.get(), 2);
    assert_eq!(payment.once(&session, 1).await, Ok(Outcome::AlreadyApplied), "not TooPoor");
    assert_eq!(balances(&session, "merge").await?, [0, 30]);

    // A batch of only the id is in one partition, and its result has no `[failed]`.
    let transact = session.transact().once(&session.table("transfers"), (1,));
    let nothing = transact.run(async |_| Ok::<_, TableError>(())).await;
    assert_eq!(nothing, Ok(Outcome::AlreadyApplied));

    let table = session.table("merge");
    let overtaken = session.transact().timeout(Duration::ZERO).run(async |tx| {
        tx.change(&table, (0,), |account: &mut Account| account.balance += 1).await?;
        fill(&session, "merge", &[7]).await
    });
    let error = overtaken.await.unwrap_err();
    ensure!(matches!(error, TableError::TimedOut { .. }) && error.is_retry_safe(), "{error}");

    let missing = Payment { from: 1, to: 2, ..payment }.once(&session, 2).await;
    ensure!(matches!(missing, Err(PayError::Database(TableError::Refused { .. }))), "{missing:?}");
    let error = fill(&session, "merge", &[1; 33]).await.unwrap_err();
    ensure!(error.is_retry_safe() && !error.is_passing(), "{error}");
    assert_eq!(balances(&session, "merge").await?, [7, 30]);
    drop(session);
    cluster.finish()
}

#[tokio::test]
async fn a_function_runs_again_if_a_row_without_values_is_deleted_or_edited() -> Result<()> {
    let (cluster, session) = bank("driver-transact-nulls").await?;
    for mode in MODES {
        let table = session.table(mode);
        for left in [None, Some(Balance { balance: Some(7) })] {
            session.execute(format!("INSERT INTO {mode} (id) VALUES (0) IF NOT EXISTS")).await?;
            let calls = Cell::new(0);
            let read = session.transact().run(async |tx| {
                let found = tx.get::<Balance>(&table, (0,)).await?;
                if calls.replace(calls.get() + 1) == 0 {
                    assert_eq!(found, Some(Balance { balance: None }));
                    if left.is_some() {
                        fill(&session, mode, &[7]).await?;
                    } else {
                        table.key((0,)).delete_all().await?;
                    }
                    tx.delete(&table, (0,)).await?;
                }
                Ok::<_, TableError>(found)
            });
            assert_eq!(read.await?, left, "{mode}");
            assert_eq!(calls.get(), 2, "{mode}");
        }
    }
    drop(session);
    cluster.finish()
}

#[tokio::test]
async fn a_transaction_sees_its_own_edits_of_rows_and_static_columns() -> Result<()> {
    let (cluster, session) = connected("driver-transact-rows").await?;
    for mode in MODES {
        let tags = if mode == "siblings" { "map<text, int>" } else { "set<text>" };
        let columns = format!("k int, line int, total int static, tags {tags}, note text");
        let options = format!("PRIMARY KEY (k, line)) WITH conflict = '{mode}'");
        session.execute(format!("CREATE TABLE {mode} ({columns}, {options}")).await?;
        let insert =
            format!("INSERT INTO {mode} (k, line, note) VALUES (1, 1, 'old') IF NOT EXISTS");
        session.execute(insert).await?;
        let lines = session.table(mode);
        let add = |line: &mut Line| {
            line.total = Some(line.total.unwrap_or(0) + 1);
            line.tags.insert("new".to_owned());
        };

        let edited = session.transact().run(async |tx| {
            tx.change(&lines, (1, 2), add).await?;
            tx.delete(&lines, (1, 1)).await?;
            assert!(tx.get::<Line>(&lines, (1, 1)).await?.is_none());
            tx.change(&lines, (1, 1), add).await
        });
        edited.await?;
        for line in [1, 2] {
            let found = lines.key((1, line)).get::<Line>().await?.unwrap();
            ensure!(found.total == Some(2) && found.tags.iter().eq(["new"]), "{mode}: {found:?}");
        }
        let notes = session.rows::<(Option<String>,)>(format!("SELECT note FROM {mode}"));
        assert_eq!(notes.all().await?, [(None,), (None,)], "{mode}");
    }
    drop(session);
    cluster.finish()
}

#[tokio::test]
async fn a_put_after_a_delete_keeps_no_column_that_was_just_added() -> Result<()> {
    let (cluster, session) = bank("driver-transact-new-column").await?;
    for mode in MODES {
        let table = session.table(mode);
        fill(&session, mode, &[1]).await?;
        let add = format!("ALTER TABLE {mode} ADD IF NOT EXISTS late int");
        let update = format!("UPDATE {mode} SET late = 7 WHERE id = 0 IF EXISTS");
        let replaced = session.transact().run(async |tx| {
            tx.delete(&table, (0,)).await?;
            session.execute(add.as_str()).await.unwrap();
            session.execute(update.as_str()).await.unwrap();
            tx.put(&table, (0,), &Balance { balance: Some(2) }).await
        });
        replaced.await?;
        let rows = session.rows::<(i32, Option<i32>)>(format!("SELECT balance, late FROM {mode}"));
        assert_eq!(rows.all().await?, [(2, None)], "{mode}");
    }
    drop(session);
    cluster.finish()
}

#[tokio::test]
async fn ordinary_writes_add_conditions_in_a_table_with_conditional_only() -> Result<()> {
    let (cluster, session) = bank("driver-conditional-only").await?;
    for mode in MODES {
        let row = session.table(mode).key((0,));
        row.write(&Account { balance: 0 }, &Context::nothing()).await?;
        let add = |row: &mut Balance| row.balance = row.balance.map(|balance| balance + 1);
        let outcomes = join_all((0..8).map(|_| row.change(add))).await;
        let mut errors = outcomes.iter().filter_map(|outcome| outcome.as_ref().err());
        ensure!(errors.all(|error| matches!(error, TableError::Contended { .. })), "{outcomes:?}");
        let balance = i32::try_from(outcomes.iter().flatten().count())?;
        let stored = row.read::<Account>().await?;
        ensure!(balance > 0 && stored.newest() == Some(&Account { balance }), "{outcomes:?}");
        if mode != "lww" {
            let error = row.delete(stored.context()).await.unwrap_err();
            ensure!(error.to_string().contains("Session::transact"), "{error}");
        }
        assert_eq!(row.delete_all().await?.left, 0);
        assert_eq!(row.get::<Account>().await?, None);
    }

    let check = session.prepare("CHECK lww WHERE id = ? IF NOT EXISTS").await?.bind_values((0,))?;
    ensure!(session.execute(check.clone()).await?.applied()?);
    let error = session.execute_batch(vec![check]).await.unwrap_err();
    ensure!(matches!(error, ExecuteError::Unsent { .. }), "{error}");
    drop(session);
    cluster.finish()
}

#[tokio::test]
async fn a_ttl_never_shortens_the_other_elements_of_a_permanent_set() -> Result<()> {
    let (cluster, session) = connected("driver-conditional-ttl").await?;
    for mode in MODES {
        let create = format!(
            "CREATE TABLE app.{mode} (id int PRIMARY KEY, roles set<int>) \
             WITH conflict = '{mode}' AND conditional_only = true"
        );
        cluster.define(&[create.as_str()])?;
        session.refresh().await?;
        let users = session.table(mode);
        let brief = session.table(mode).ttl(3_600);
        let permanent = User { roles: [1, 2].into() };
        users.key((0,)).write(&permanent, &Context::nothing()).await?;
        let add = |user: &mut User| user.roles.insert(3);
        let remove = |user: &mut User| user.roles.remove(&1);
        let mixed = session.transact().run(async |tx| {
            tx.change(&users, (0,), add).await?;
            tx.change(&brief, (0,), remove).await
        });
        let errors = [
            mixed.await.err(),
            brief.key((0,)).change(add).await.err(),
            brief.key((0,)).change(remove).await.err(),
        ];
        for error in errors {
            ensure!(matches!(error, Some(TableError::Refused { .. })), "{mode}: {error:?}");
        }
        assert_eq!(users.key((0,)).get::<User>().await?, Some(permanent));

        // A new value has no permanent element.
        brief.key((0,)).change(|user: &mut User| user.roles = [7].into()).await?;
        brief.key((0,)).change(add).await?;
        assert_eq!(users.key((0,)).get::<User>().await?, Some(User { roles: [3, 7].into() }));
    }
    drop(session);
    cluster.finish()
}

#[test]
fn a_transaction_whose_response_is_lost_applies_at_most_once() -> Result<()> {
    let builder = Cluster::builder("driver-transact-lost").nodes(3).behind_proxies();
    let cluster = builder.start_app(&[TRANSFERS, &accounts("merge")])?;
    tokio::runtime::Runtime::new()?.block_on(lose_responses(&cluster))?;
    cluster.finish()
}

/// One round trip between the nodes takes longer than the client waits, but only during a commit.
async fn lose_responses(cluster: &Cluster) -> Result<()> {
    const TABLE: &str = "app.merge";
    let slow = Condition::slow(Duration::from_millis(600));
    let patient = cluster.through_proxies().connect().await?;
    let hasty = cluster.through_proxies().request_limit(Duration::from_secs(1)).connect().await?;
    let transfers = hasty.table("app.transfers");
    let payment = Payment { table: TABLE, from: 0, to: 1, amount: 30 };
    let wait_until_received = |amount: i64| {
        let select = "SELECT balance FROM app.merge WHERE id = 1";
        let read = || cluster.nodes()[0].client()?.rows_at(select, Consistency::Serial);
        settle_at("the payment", amount, || read()?.integer_at(0, 0))
    };
    fill(&patient, TABLE, &[60, 0]).await?;

    let unknown = hasty.transact().run(async |tx| {
        let result = payment.edit(&hasty, &tx).await;
        cluster.links().set_all(&slow);
        result
    });
    let unknown = unknown.await;
    cluster.links().heal();
    let is_unknown = matches!(unknown, Err(PayError::Database(TableError::OutcomeUnknown { .. })));
    ensure!(is_unknown, "{unknown:?}");
    wait_until_received(30)?;

    // The second attempt finds the account empty, because the first one was applied.
    let is_first = Cell::new(true);
    let recovered = hasty.transact().once(&transfers, (1,)).run(async |tx| {
        if !is_first.replace(false) {
            cluster.links().heal();
            wait_until_received(60).expect("the transfer arrives");
            return payment.edit(&hasty, &tx).await;
        }
        let result = payment.edit(&hasty, &tx).await;
        cluster.links().set_all(&slow);
        result
    });
    assert_eq!(recovered.await, Ok(Outcome::Recovered));
    assert_eq!(balances(&patient, TABLE).await?, [0, 60]);

    // Here the first attempt has a false condition, which could hold again when it arrives.
    fill(&patient, TABLE, &[30]).await?;
    is_first.set(true);
    let refused = hasty.transact().once(&transfers, (2,)).run(async |tx| {
        cluster.links().heal();
        let result = payment.edit(&hasty, &tx).await;
        if is_first.replace(false) {
            fill(&patient, TABLE, &[0]).await?;
            cluster.links().set_all(&slow);
        }
        result
    });
    assert_eq!(refused.await, Err(PayError::TooPoor));
    fill(&patient, TABLE, &[30]).await?;
    let refusal = TableError::IdRefused { table: "app.transfers".to_owned() };
    assert_eq!(payment.once(&patient, 2).await, Err(refusal.into()));
    assert_eq!(balances(&patient, TABLE).await?, [30, 60]);
    Ok(())
}
