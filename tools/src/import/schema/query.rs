//! Reads system tables, whose presence and columns differ between databases and releases.

use std::collections::{BTreeMap, BTreeSet};

use driver::{Answer, Consistency, ExecuteError, Request, Row, ServerErrorKind, Session, Value};
use uuid::Uuid;

use super::error::SchemaError;
use super::name::{identifier, literal};

/// One of the two clusters of an import.
#[derive(Debug, Clone, Copy)]
pub(super) struct Side<'a> {
    session: &'a Session,
    /// `source` or `target`, for messages.
    pub(super) name: &'static str,
}

impl<'a> Side<'a> {
    pub(super) fn source(session: &'a Session) -> Self {
        Self { session, name: "source" }
    }

    pub(super) fn target(session: &'a Session) -> Self {
        Self { session, name: "target" }
    }

    pub(super) async fn ask(self, statement: &str) -> Result<Answer, SchemaError> {
        // Cassandra replicates `system_auth`, possibly only to other data centers.
        let request = Request::from(statement.to_owned()).idempotent().at(Consistency::Quorum);
        self.session.execute(request).await.map_err(|error| self.failure(statement, error))
    }

    /// Returns `None` if this database lacks the table or the statement.
    pub(super) async fn optional(self, statement: &str) -> Result<Option<Vec<Row>>, SchemaError> {
        match self.ask(statement).await {
            Ok(answer) => Ok(Some(answer.rows)),
            Err(SchemaError::Read { error, .. }) if refusal(&error).is_some() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Reads the rows of one keyspace from a table of `system_schema`.
    pub(super) async fn schema(self, table: &str, keyspace: &str) -> Result<Answer, SchemaError> {
        self.ask(&schema_query(table, keyspace)).await
    }

    /// Validates a statement without executing it. Returns the reason if it is invalid.
    pub(super) async fn validate(self, statement: &str) -> Result<Result<(), String>, SchemaError> {
        match self.session.prepare(statement).await {
            Ok(_) => Ok(Ok(())),
            Err(error) => refusal(&error).map(Err).ok_or_else(|| self.failure(statement, error)),
        }
    }

    /// Returns the role of the login, unless it is a superuser or there is no login by password.
    pub(super) async fn limited_role(self) -> Result<Option<&'a str>, SchemaError> {
        let Some(role) = self.session.user() else { return Ok(None) };
        let roles = self.ask(&format!("LIST ROLES OF {}", identifier(role))).await?.rows;
        Ok((!roles.iter().any(|row| flag(row, "super"))).then_some(role))
    }

    /// Whether the session has logged in without a password. Anonymous clients cannot list roles.
    pub(super) async fn has_unknown_role(self) -> Result<bool, SchemaError> {
        if self.session.user().is_some() {
            return Ok(false);
        }
        match self.optional("LIST ROLES").await {
            Err(SchemaError::Read { error: ExecuteError::Server(error), .. })
                if error.kind == ServerErrorKind::Unauthorized =>
            {
                Ok(false)
            }
            roles => Ok(roles?.is_some()),
        }
    }

    /// Returns the host id and the data center of each node.
    pub(super) fn nodes(self) -> BTreeMap<Uuid, String> {
        let state = self.session.scylla().get_cluster_state();
        let nodes = state.get_nodes_info().iter();
        nodes.map(|node| (node.host_id, node.datacenter.clone().unwrap_or_default())).collect()
    }

    fn failure(self, statement: &str, error: ExecuteError) -> SchemaError {
        SchemaError::Read { side: self.name, statement: statement.to_owned(), error }
    }
}

pub(super) fn schema_query(table: &str, keyspace: &str) -> String {
    format!("SELECT * FROM system_schema.{table} WHERE keyspace_name = {}", literal(keyspace))
}

/// Returns the server's message if the statement itself is at fault.
pub(super) fn refusal(error: &ExecuteError) -> Option<String> {
    use ServerErrorKind::{Config, Invalid, Syntax};
    let ExecuteError::Server(error) = error else { return None };
    matches!(error.kind, Syntax | Invalid | Config).then(|| error.message.clone())
}

/// Returns `None` for null, and for a column that this database lacks.
pub(super) fn value(row: &Row, column: &str) -> Option<Value> {
    row.find(column).ok()?
}

pub(super) fn flag(row: &Row, column: &str) -> bool {
    value(row, column) == Some(Value::Boolean(true))
}

pub(super) fn text(row: &Row, column: &str) -> String {
    value(row, column).map(plain).unwrap_or_default()
}

pub(super) fn list(row: &Row, column: &str) -> Vec<String> {
    match value(row, column) {
        Some(Value::List(items) | Value::Set(items)) => items.into_iter().map(plain).collect(),
        _ => Vec::new(),
    }
}

pub(super) fn set(row: &Row, column: &str) -> BTreeSet<String> {
    list(row, column).into_iter().collect()
}

pub(super) fn map(row: &Row, column: &str) -> BTreeMap<String, String> {
    let Some(Value::Map(pairs)) = value(row, column) else { return BTreeMap::new() };
    pairs.into_iter().map(|(key, value)| (plain(key), plain(value))).collect()
}

fn plain(value: Value) -> String {
    match value {
        Value::Text(text) => text,
        other => other.to_string(),
    }
}
