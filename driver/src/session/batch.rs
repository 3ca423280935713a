//! Bulk writes: many prepared statements, sent as one request.
//!
//! Used by programs that load tables, such as the shell's COPY.

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::{Either, select};
use scylla::errors::ExecutionError;
use scylla::statement::batch::{Batch, BatchType};
use uuid::Uuid;

use super::{AttemptLog, Session};
use crate::request::{What, theirs};
use crate::stalls::{Preference, Route};
use crate::values::Values;
use crate::{ExecuteError, Prepared, Request};

impl Session {
    /// Executes a prepared write once for each row of values, as one unlogged batch.
    ///
    /// Values are already serialized, and `None` binds null. The batch is routed to a replica of
    /// its first row, so the rows should share [replicas](Self::replicas_of). If that node is lost,
    /// the batch is retried on another node. Do not use this for siblings tables or for increments,
    /// because rows may be written twice. A conditional statement is refused.
    ///
    /// ```no_run
    /// use starling_driver::{ExecuteError, Session};
    ///
    /// async fn example(session: &Session) -> Result<(), ExecuteError> {
    ///     // `app.pets` is a last-write-wins table.
    ///     let write = session.prepare("INSERT INTO app.pets (owner, age) VALUES (?, ?)").await?;
    ///     let age = |years: i32| Some(years.to_be_bytes().to_vec().into());
    ///     let rows = vec![vec![Some("alice".into()), age(7)], vec![Some("bob".into()), None]];
    ///     session.execute_rows(&write, rows).await?;
    ///     Ok(())
    /// }
    /// ```
    pub async fn execute_rows(
        &self,
        prepared: &Prepared,
        rows: Vec<Vec<Option<Bytes>>>,
    ) -> Result<(), ExecuteError> {
        let writes = rows.into_iter().map(|row| prepared.bind_raw(row).map(Request::idempotent));
        let writes = writes.collect::<Result<_, _>>();
        self.execute_batch(writes.map_err(|error| unsent(&error.to_string()))?).await
    }

    /// Executes prepared writes as one unlogged batch, at the session's consistency level.
    ///
    /// Unless the session has its own load-balancing policy, the batch is routed to a replica of
    /// its first write. It is retried on another node only if all writes are
    /// [idempotent](Request::idempotent). Their other options are ignored. Statement text and
    /// conditional statements are refused.
    ///
    /// ```no_run
    /// use starling_driver::Session;
    ///
    /// async fn example(session: &Session) -> Result<(), Box<dyn std::error::Error>> {
    ///     let insert = session.prepare("INSERT INTO app.pets (owner, age) VALUES (?, ?)").await?;
    ///     let delete = session.prepare("DELETE FROM app.pets WHERE owner = ?").await?;
    ///     let writes = vec![insert.bind_values(("alice", 7))?, delete.bind_values(("bob",))?];
    ///     session.execute_batch(writes).await?;
    ///     Ok(())
    /// }
    /// ```
    pub async fn execute_batch(&self, writes: Vec<Request>) -> Result<(), ExecuteError> {
        let asked = Arc::new(AttemptLog::new(true));
        let mut batch = Batch::new(BatchType::Unlogged);
        batch.set_consistency(theirs(self.consistency()));
        batch.set_is_idempotent(writes.iter().all(|write| write.is_idempotent));
        batch.set_history_listener(Arc::<AttemptLog>::clone(&asked));
        if let Some(home) = &self.home {
            batch.set_load_balancing_policy(Some(home.balancer()));
        }
        let mut values = Vec::with_capacity(writes.len());
        for write in writes {
            if write.is_conditional {
                return Err(unsent(
                    "a conditional statement needs Session::execute, which returns its outcome",
                ));
            }
            let What::Prepared(statement, row) = write.what else {
                return Err(unsent("a batch needs prepared statements"));
            };
            batch.append_statement(*statement);
            values.push(row);
        }
        let route = self.stalls.as_ref().map(|stalls| stalls.route(None, Preference::Sound));
        if let Some(route) = route.clone() {
            batch.set_load_balancing_policy(Some(route));
        }
        let mut forming = self.forming_wait(None);
        loop {
            let answered = self.send_batch(&batch, &values, route.as_deref()).await;
            match answered.map_err(|error| asked.explain(error)) {
                Err(error) if forming.allows_retry(&error) => {}
                outcome => return outcome,
            }
            forming.pause().await;
        }
    }

    async fn send_batch(
        &self,
        batch: &Batch,
        values: &[Values],
        route: Option<&Route>,
    ) -> Result<(), ExecutionError> {
        let sent = pin!(self.theirs.batch(batch, values));
        let answered = match self.stalls.as_ref().zip(route) {
            Some((stalls, route)) => {
                match select(sent, pin!(stalls.stalled(route, || false))).await {
                    Either::Left((answered, _)) => answered,
                    Either::Right((_, sent)) => sent.await,
                }
            }
            None => sent.await,
        };
        answered.map(drop)
    }

    /// Returns the sorted host ids of the replicas of the row with these values. Returns an empty
    /// list if they cannot be determined.
    ///
    /// ```no_run
    /// use starling_driver::{ExecuteError, Session};
    ///
    /// async fn example(session: &Session) -> Result<(), ExecuteError> {
    ///     let write = session.prepare("INSERT INTO app.pets (owner, age) VALUES (?, ?)").await?;
    ///     let nodes = session.replicas_of(("app", "pets"), &write, &[Some("alice".into()), None]);
    ///     println!("alice's row is held by {nodes:?}");
    ///     Ok(())
    /// }
    /// ```
    pub fn replicas_of(
        &self,
        (keyspace, table): (&str, &str),
        prepared: &Prepared,
        row: &[Option<Bytes>],
    ) -> Vec<Uuid> {
        let Ok(Request { what: What::Prepared(statement, row), .. }) =
            prepared.bind_raw(row.to_vec())
        else {
            return Vec::new();
        };
        let Ok(Some(token)) = statement.calculate_token(&row) else { return Vec::new() };
        let state = self.theirs.get_cluster_state();
        let replicas = state.get_token_endpoints(keyspace, table, token);
        let mut names: Vec<Uuid> = replicas.iter().map(|(node, _)| node.host_id).collect();
        names.sort_unstable();
        names
    }
}

fn unsent(why: &str) -> ExecuteError {
    ExecuteError::Unsent { why: why.to_owned() }
}
