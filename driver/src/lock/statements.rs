//! The statements on a table of locks. `docs/how-to/locks.md` shows them for other drivers.

use std::time::Duration;

use scylla::serialize::row::SerializeRow;
use types::Consistency;
use uuid::Uuid;

use super::lease::Ttl;
use crate::table::{Statement, full_name, quote};
use crate::{ExecuteError, Request, Session, TableError};

/// A table of locks with its lazily prepared statements.
#[derive(Debug)]
pub(super) struct LockTable {
    create: String,
    read: Statement,
    claim: Statement,
    renew: Statement,
    release: Statement,
}

/// The row of one lock. Both columns are null if there is no row.
#[derive(Debug, Clone, Copy)]
pub(super) struct LockRow {
    pub(super) owner: Option<Uuid>,
    pub(super) token: Option<i64>,
}

impl LockTable {
    pub(super) fn new(name: &str, used_keyspace: Option<String>) -> Result<Self, TableError> {
        let (keyspace, table) = full_name(name, used_keyspace)?;
        let table = format!("{}.{}", quote(&keyspace), quote(&table));
        let set_owner = format!("UPDATE {table} USING TTL ? SET owner = ? WHERE name = ?");
        Ok(Self {
            create: format!(
                "CREATE TABLE IF NOT EXISTS {table} \
                 (name text PRIMARY KEY, owner uuid, fencing_token bigint)"
            ),
            read: Statement::new(format!(
                "SELECT owner, fencing_token FROM {table} WHERE name = ?"
            )),
            // `TTL 0` keeps the token even if the table has a default TTL.
            claim: Statement::new(format!(
                "BEGIN BATCH {set_owner} IF owner = null AND fencing_token = ?; \
                 UPDATE {table} USING TTL 0 SET fencing_token = ? WHERE name = ?; APPLY BATCH"
            )),
            renew: Statement::new(format!("{set_owner} IF owner = ?")),
            release: Statement::new(format!(
                "UPDATE {table} SET owner = null WHERE name = ? IF owner = ?"
            )),
        })
    }

    pub(super) async fn create(&self, session: &Session) -> Result<(), ExecuteError> {
        session.execute(Request::from(self.create.as_str()).at(Consistency::Quorum)).await.map(drop)
    }

    /// Reads a lock at SERIAL. If plain writes have left siblings, returns the newest version.
    pub(super) async fn read(
        &self,
        session: &Session,
        name: &str,
    ) -> Result<LockRow, ExecuteError> {
        let request = bind(session, &self.read, (name,)).await?;
        let row = session.rows(request.at(Consistency::Serial).idempotent()).try_next().await?;
        let (owner, token) = row.unwrap_or((None, None));
        Ok(LockRow { owner, token })
    }

    /// Takes a lock if it is free and still has the token that was read.
    pub(super) async fn claim(
        &self,
        session: &Session,
        name: &str,
        owner: Uuid,
        ttl: Ttl,
        (read_token, new_token): (Option<i64>, i64),
    ) -> Result<bool, ExecuteError> {
        let values = (ttl.seconds(), owner, name, read_token, new_token, name);
        write(session, &self.claim, values).await
    }

    /// Restarts the TTL if `owner` holds the lock.
    pub(super) async fn renew(
        &self,
        session: &Session,
        name: &str,
        owner: Uuid,
        ttl: Ttl,
    ) -> Result<bool, ExecuteError> {
        write(session, &self.renew, (ttl.seconds(), owner, name, owner)).await
    }

    /// Frees the lock if `owner` holds it.
    pub(super) async fn release(
        &self,
        session: &Session,
        name: &str,
        owner: Uuid,
    ) -> Result<bool, ExecuteError> {
        write(session, &self.release, (name, owner)).await
    }
}

/// Executes a conditional statement once, and returns whether it was applied.
async fn write(
    session: &Session,
    statement: &Statement,
    values: impl SerializeRow,
) -> Result<bool, ExecuteError> {
    let request = bind(session, statement, values).await?.at(Consistency::Quorum);
    // A lease counts from before this request, so only the read waits for a forming cluster.
    let request = request.forming_limit(Duration::ZERO);
    session.execute(request).await?.applied().map_err(ExecuteError::malformed)
}

async fn bind(
    session: &Session,
    statement: &Statement,
    values: impl SerializeRow,
) -> Result<Request, ExecuteError> {
    let request = statement.prepared(session).await?.bind_values(values);
    request.map_err(|error| ExecuteError::Unsent { why: format!("not a table of locks: {error}") })
}
