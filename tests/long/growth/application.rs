//! An application on the unmodified `scylla` driver, with node discovery. It inserts, reads and
//! deletes rows in both kinds of tables, and records every acknowledgement and error.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use futures::TryStreamExt as _;
use futures::future::join_all;
use harness::place::CQL_PORT;
use harness::threads;
use parking_lot::Mutex;
use scylla::client::execution_profile::ExecutionProfile;
use scylla::client::session::Session;
use scylla::client::session_builder::SessionBuilder;
use scylla::errors::{ExecutionError, RequestAttemptError};
use scylla::policies::retry::FallthroughRetryPolicy;
use scylla::response::query_result::QueryResult;
use scylla::statement::Consistency;
use scylla::statement::prepared::PreparedStatement;
use tokio::runtime::{Builder, Runtime};

/// The keyspace and the tables.
pub(crate) const DEFINITIONS: &[&str] = &[
    "CREATE KEYSPACE app WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
    "CREATE TABLE app.kept (k bigint PRIMARY KEY, v text) WITH sloppy_quorum = false",
    "CREATE TABLE app.last (k bigint PRIMARY KEY, v text) WITH conflict = 'lww'",
];

const WRITERS_PER_TABLE: usize = 2;

/// Pause between actions, which keeps the load steady without saturating the machine.
const PAUSE: Duration = Duration::from_millis(20);

/// A driver session and its history.
pub(crate) struct Application {
    session: Session,
    tables: [Table; 2],
    errors: Mutex<Errors>,
    runtime: Runtime,
}

struct Table {
    name: String,
    insert: PreparedStatement,
    select: PreparedStatement,
    delete: PreparedStatement,
    next: AtomicI64,
    /// Whether each row must exist or must not. Rows whose last write is unacknowledged are
    /// omitted.
    promised: Mutex<BTreeMap<i64, bool>>,
}

/// The errors of a run.
#[derive(Debug, Default)]
pub(crate) struct Errors {
    /// Error responses, in order of arrival.
    pub(crate) refused: Vec<String>,
    /// Requests whose connection ended.
    pub(crate) cut_off: usize,
    /// Reads that returned a wrong result.
    wrong: Vec<String>,
}

/// Opens a session at QUORUM without retries, so that every error is visible.
pub(super) fn connect(node: IpAddr) -> Result<(Runtime, Session)> {
    connect_with(node, SessionBuilder::new(), Consistency::Quorum)
}

fn connect_with(
    node: IpAddr,
    builder: SessionBuilder,
    level: Consistency,
) -> Result<(Runtime, Session)> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let profile = ExecutionProfile::builder().consistency(level);
    let profile = profile.retry_policy(Arc::new(FallthroughRetryPolicy)).build().into_handle();
    let builder = builder.known_node_addr(SocketAddr::new(node, CQL_PORT));
    let session = runtime.block_on(builder.default_execution_profile_handle(profile).build())?;
    Ok((runtime, session))
}

impl Application {
    pub(crate) fn connect(node: IpAddr) -> Result<Self> {
        Self::over("app", connect(node)?)
    }

    /// Like [`Self::connect`], for the same tables in another keyspace and with other settings.
    pub(crate) fn connect_to(
        keyspace: &str,
        node: IpAddr,
        builder: SessionBuilder,
        level: Consistency,
    ) -> Result<Self> {
        Self::over(keyspace, connect_with(node, builder, level)?)
    }

    /// Returns the same application with a new session, as after a restart with other settings.
    pub(crate) fn reconnect(self, node: IpAddr, builder: SessionBuilder) -> Result<Self> {
        let fresh = Self::connect_to("app", node, builder, Consistency::Quorum)?;
        for (old, new) in self.tables.iter().zip(&fresh.tables) {
            new.next.store(old.next.load(Ordering::Relaxed), Ordering::Relaxed);
            std::mem::swap(&mut *old.promised.lock(), &mut *new.promised.lock());
        }
        Ok(fresh)
    }

    fn over(keyspace: &str, (runtime, session): (Runtime, Session)) -> Result<Self> {
        let prepare = |text: String| runtime.block_on(session.prepare(text));
        let table = |name: &str| -> Result<Table> {
            let name = format!("{keyspace}.{name}");
            Ok(Table {
                insert: prepare(format!("INSERT INTO {name} (k, v) VALUES (?, '{:200}')", ""))?,
                select: prepare(format!("SELECT k FROM {name} WHERE k = ?"))?,
                delete: prepare(format!("DELETE FROM {name} WHERE k = ?"))?,
                name,
                next: AtomicI64::new(0),
                promised: Mutex::default(),
            })
        };
        let tables = [table("kept")?, table("last")?];
        Ok(Self { session, tables, errors: Mutex::default(), runtime })
    }

    /// Runs the workload during `happens`. Fails if a read misses a row or finds a deleted one.
    pub(crate) fn run_while(&self, happens: impl FnOnce() -> Result<()>) -> Result<Errors> {
        let work = async |table, stop: &AtomicBool| {
            while !stop.load(Ordering::Relaxed) {
                self.act(table).await;
                tokio::time::sleep(PAUSE).await;
            }
        };
        let load = |stop: &AtomicBool| {
            let tables = self.tables.iter().flat_map(|table| [table; WRITERS_PER_TABLE]);
            Ok(self.runtime.block_on(join_all(tables.map(|table| work(table, stop)))))
        };
        threads::beside(load, happens)?;
        let errors = std::mem::take(&mut *self.errors.lock());
        ensure!(errors.wrong.is_empty(), "{:#?}", errors.wrong);
        Ok(errors)
    }

    /// Reads all rows, and checks that none is lost and no deleted one has reappeared.
    pub(crate) fn check(&self) -> Result<()> {
        for Table { name, promised, .. } in &self.tables {
            let found: BTreeSet<(i64,)> = self.runtime.block_on(async {
                let pages = self.session.query_iter(format!("SELECT k FROM {name}"), ()).await?;
                anyhow::Ok(pages.rows_stream::<(i64,)>()?.try_collect().await?)
            })?;
            let promised = promised.lock();
            let wrong = promised.iter().filter(|(key, lives)| found.contains(&(**key,)) != **lives);
            let wrong: Vec<_> = wrong.collect();
            ensure!(wrong.is_empty(), "{name}: lost (true) or back (false): {wrong:?}");
            let deleted = promised.values().filter(|lives| !**lives).count();
            ensure!(deleted > 0 && deleted < promised.len(), "{name}: hardly anything was written");
            eprintln!("{name}: {} rows, none lost; {deleted} deleted, none back", promised.len());
        }
        Ok(())
    }

    /// Inserts a row, and reads or deletes an older one, which may have moved since.
    async fn act(&self, table: &Table) -> Option<()> {
        let key = table.next.fetch_add(1, Ordering::Relaxed);
        self.execute(&table.insert, key).await?;
        table.promised.lock().insert(key, true);
        // Removing the row from the map gives this task exclusive use of it.
        let older = key / 3;
        let mut lives = table.promised.lock().remove(&older)?;
        if key % 6 == 0 {
            self.execute(&table.delete, older).await?;
            lives = false;
        }
        if let Some(found) = self.execute(&table.select, older).await {
            let count = found.into_rows_result().map(|rows| rows.rows_num()).ok();
            if count != Some(lives.into()) {
                let wrong = format!("{} {older}: {count:?} rows, promised {lives}", table.name);
                self.errors.lock().wrong.push(wrong);
            }
        }
        table.promised.lock().insert(older, lives);
        Some(())
    }

    async fn execute(&self, statement: &PreparedStatement, key: i64) -> Option<QueryResult> {
        match self.session.execute_unpaged(statement, (key,)).await {
            Ok(result) => return Some(result),
            Err(ExecutionError::LastAttemptError(RequestAttemptError::BrokenConnectionError(
                _,
            ))) => {
                self.errors.lock().cut_off += 1;
            }
            Err(error) => self.errors.lock().refused.push(error.to_string()),
        }
        None
    }
}
