//! The driver and COPY wait for the nodes that a consistency level needs.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use driver::{DeserializeRow, IncrementError, LockError, Request, SerializeRow, Session};
use harness::commands::{LIMIT, command_on, run_on, succeed_on};
use harness::terminal::Terminal;
use harness::{Cluster, place};
use tokio::sync::watch;

const WARNING: &str = "in case the cluster is forming: ";
const CAUSE: &str = "can never be met for keyspace app";
const TABLES: [&str; 4] = ["siblings", "merge", "lww", "counts"];
const TTL: Duration = Duration::from_mins(1);

#[derive(Debug, DeserializeRow, SerializeRow)]
struct Number {
    v: i64,
}

/// Starts one of two nodes. A quorum of the keyspace needs both.
fn half_formed(name: &str) -> Result<Cluster> {
    let cluster = Cluster::builder(name).nodes(2).start_first(1)?;
    cluster.define_app(
        2,
        &[
            "CREATE TABLE app.siblings (k int PRIMARY KEY, v bigint) WITH conflict = 'siblings'",
            "CREATE TABLE app.merge (k int PRIMARY KEY, v bigint) WITH conflict = 'merge'",
            "CREATE TABLE app.lww (k int PRIMARY KEY, v bigint) WITH conflict = 'lww'",
            "CREATE TABLE app.counts (k int PRIMARY KEY, v counter)",
            "CREATE TABLE app.locks (name text PRIMARY KEY, owner uuid, fencing_token bigint)",
        ],
    )?;
    Ok(cluster)
}

/// Returns a session and its warnings.
async fn connect(cluster: &Cluster) -> Result<(Session, watch::Receiver<Vec<String>>)> {
    let (sender, warnings) = watch::channel(Vec::new());
    let log = move |warning: &str| sender.send_modify(|all| all.push(warning.to_owned()));
    let builder = Session::builder().contact(cluster.addresses()[0].to_string());
    Ok((builder.log(log).connect().await?, warnings))
}

/// Starts an import into each table, and an export. Returns when all have printed their warning.
fn start_copies(cluster: &Cluster, directory: &Path, rows: u32) -> Result<Vec<Terminal>> {
    let lines: Vec<_> = (0..rows).map(|key| format!("{key},1\n")).collect();
    let mut copies = vec![format!("COPY app.lww TO '{}'", directory.join("out.csv").display())];
    for table in TABLES {
        let file = directory.join(format!("{table}.csv"));
        fs::write(&file, lines.concat())?;
        let file = file.display();
        // The test's own increment may come first.
        let add = if table == "counts" { " AND ADD = true" } else { "" };
        copies.push(format!("COPY app.{table} FROM '{file}' WITH ERRFILE = '{file}.err'{add}"));
    }
    let node = cluster.addresses()[0];
    let start = |copy: &String| Terminal::start(&command_on(node, &["shell", "-e", copy])?);
    let mut shells = copies.iter().map(start).collect::<Result<Vec<_>>>()?;
    for shell in &mut shells {
        shell.expect(&format!("warning: retrying for 15s {WARNING}"))?;
        shell.expect(CAUSE)?;
    }
    Ok(shells)
}

/// Sends each kind of request at the same time, and returns the errors.
async fn send_each_kind(session: &Session) -> Result<Vec<String>> {
    let insert = session.prepare("INSERT INTO app.lww (k, v) VALUES (?, 1)").await?;
    let single = insert.bind_values((-1,))?;
    let batch = vec![insert.bind_values((-2,))?];
    let row = session.table("app.merge").key((-1,));
    let counter = session.table("app.counts").key((-1,));
    let locks = session.locks("app.locks")?;
    let outcomes = tokio::join!(
        Box::pin(session.execute(single)),
        Box::pin(session.execute_batch(batch)),
        Box::pin(row.read::<Number>()),
        Box::pin(counter.increment("v", 1)),
        Box::pin(locks.try_acquire("leader", TTL)),
    );
    ensure!(!matches!(outcomes.4, Ok(None) | Err(LockError::Unknown(_))));
    let errors = [
        outcomes.0.err().map(|error| error.to_string()),
        outcomes.1.err().map(|error| error.to_string()),
        outcomes.2.err().map(|error| error.to_string()),
        outcomes.3.err().map(|error| error.to_string()),
        outcomes.4.err().map(|error| error.to_string()),
    ];
    Ok(errors.into_iter().flatten().collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_and_copy_succeed_when_the_missing_node_joins() -> Result<()> {
    let mut cluster = half_formed("members-join")?;
    let (session, mut warnings) = connect(&cluster).await?;
    session.set_forming_limit(LIMIT);
    let directory = place::scratch("members-join-files")?;
    let shells = start_copies(&cluster, directory.path(), 5)?;
    let join = async {
        warnings.changed().await?;
        cluster.node(1).start()
    };
    let (errors, ()) = tokio::try_join!(Box::pin(send_each_kind(&session)), join)?;
    ensure!(errors.is_empty(), "{errors:?}");
    let warnings = warnings.borrow().clone();
    ensure!(matches!(&warnings[..], [only] if only.contains(CAUSE)), "{warnings:?}");
    for mut shell in shells {
        ensure!(shell.wait_end()?.success(), "{}", shell.read_for(Duration::ZERO));
    }
    cluster.wait_ready()?;
    for (table, wanted) in TABLES.into_iter().zip([5, 5, 7, 6]) {
        let values = session.rows(format!("SELECT v FROM app.{table}"));
        let values: Vec<(i64,)> = values.all().await?;
        assert_eq!(values, vec![(1,); wanted], "{table}");
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread")]
async fn without_that_node_each_waits_once_and_fails() -> Result<()> {
    let cluster = half_formed("members-missing")?;
    let directory = place::scratch("members-missing-files")?;
    let shells = start_copies(&cluster, directory.path(), 5_000)?;

    let (session, warnings) = connect(&cluster).await?;
    let read = Request::from("SELECT v FROM app.lww").forming_limit(Duration::ZERO);
    ensure!(session.execute(read).await.is_err_and(|error| error.is_never_met()));
    ensure!(warnings.borrow().is_empty());
    // An increment whose own limit ends during the wait knows that it has not counted.
    let add = "UPDATE app.counts USING IDEMPOTENCY KEY ? SET v = v + 1 WHERE k = ?";
    let add = session.prepare_increment(add).await?;
    session.set_forming_limit(LIMIT);
    let added = session.increment(add.bind_values((1,))?.within(Duration::from_secs(2))).await;
    ensure!(
        matches!(&added, Err(IncrementError::NotApplied(cause)) if cause.is_never_met()),
        "{added:?}"
    );
    session.set_forming_limit(Duration::from_secs(3));
    let errors = Box::pin(send_each_kind(&session)).await?;
    ensure!(errors.len() == 5 && errors.iter().all(|error| error.contains(CAUSE)), "{errors:?}");
    assert_eq!(warnings.borrow().len(), 2);

    // Neither a lookup with a fallback nor a statement waits, even after a COPY.
    let node = cluster.addresses()[0];
    let file = directory.path().join("one.csv");
    fs::write(&file, "1,1\n")?;
    let copy = format!("CONSISTENCY ONE; COPY app.siblings FROM '{}'", file.display());
    let copied = succeed_on(node, &["shell", "-e", &copy])?;
    ensure!(!copied.stderr.contains(WARNING), "{copied:?}");
    let script = format!("{copy}; CONSISTENCY QUORUM; SELECT v FROM app.lww");
    let failed = run_on(node, &["shell", "-e", &script])?;
    ensure!(failed.stderr.contains(CAUSE) && !failed.stderr.contains(WARNING), "{failed:?}");

    for mut shell in shells {
        let rest = shell.expect(CAUSE)?;
        ensure!(!rest.contains(WARNING), "{rest}");
        ensure!(!shell.wait_end()?.success());
    }
    for table in TABLES {
        ensure!(!directory.path().join(format!("{table}.csv.err")).exists(), "{table}");
    }
    cluster.finish()
}
