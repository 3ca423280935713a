//! Driver errors. They report the server's message, the node, and whether a write may have been
//! applied.

mod connect;
mod facts;

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use scylla::errors::{
    DbError, ExecutionError, PrepareError, RequestAttemptError, UseKeyspaceError,
};
use types::{Consistency, ValueError};

use crate::request::ours;

pub use connect::ConnectError;
use connect::describe;

/// What the message of a refused write contains if its other CQL partitions may have been written.
const PARTLY_WRITTEN: &str = "partitions are written";

/// Why values cannot be bound to a prepared statement.
///
/// ```no_run
/// use starling_driver::{BindError, ExecuteError, Session};
///
/// async fn example(session: &Session) -> Result<(), ExecuteError> {
///     let read = session.prepare("SELECT age FROM app.pets WHERE owner = ?").await?;
///     let error = read.bind(&[]).unwrap_err();
///     assert_eq!(error, BindError::Count { wanted: 1, given: 0 });
///     Ok(())
/// }
/// ```
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BindError {
    /// The number of values differs from the number of bind markers.
    #[error("{given} values for {wanted} bind markers")]
    Count {
        /// How many markers there are.
        wanted: usize,
        /// How many values were given.
        given: usize,
    },
    /// The marker's type is not supported, so only raw bytes can be bound to it.
    #[error("bind marker {marker} has an unsupported type")]
    UnknownType {
        /// The marker's name.
        marker: String,
    },
    /// A value does not match its marker's type.
    #[error("bind marker {marker}: {source}")]
    Value {
        /// The marker's name.
        marker: String,
        /// The encoding error.
        source: ValueError,
    },
    /// The Rust values do not match the markers in number, name or type.
    #[error("the values do not match the bind markers: {why}")]
    Mismatch {
        /// What is wrong.
        why: String,
    },
}

/// Why a statement failed.
///
/// ```no_run
/// use starling_driver::{ExecuteError, Session};
///
/// async fn example(session: &Session) {
///     match session.execute("INSERT INTO app.pets (owner, age) VALUES ('alice', 7)").await {
///         Ok(_) => {}
///         Err(ExecuteError::NotConnected { why }) => eprintln!("the cluster is away: {why}"),
///         Err(error) if error.may_have_applied() => eprintln!("it may be written: {error}"),
///         Err(error) => eprintln!("it is not written: {error}"),
///     }
/// }
/// ```
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ExecuteError {
    /// A node returned an error.
    #[error(transparent)]
    Server(#[from] Box<ServerError>),
    /// No node is connected. Nothing was sent.
    #[error("no node is reachable: {why}")]
    NotConnected {
        /// The error from the last node that was tried.
        why: String,
    },
    /// The connection broke before the response arrived. A write may have been applied.
    #[error("connection{} lost before the response: {why}", shown_node(*.node, " to "))]
    Lost {
        /// The node that the request was sent to.
        node: Option<SocketAddr>,
        /// The connection error.
        why: String,
    },
    /// The client timed out waiting for the response. A write may have been applied.
    #[error("no response{} within {waited:?}", shown_node(*.node, " from "))]
    Silent {
        /// The last node that was tried.
        node: Option<SocketAddr>,
        /// How long the client waited.
        waited: Duration,
    },
    /// The response could not be decoded. A write may have been applied.
    #[error("malformed response: {why}")]
    Malformed {
        /// What is wrong.
        why: String,
    },
    /// The statement was executed, but its rows do not match the Rust type.
    #[error("cannot read the rows as {type_name}: {why}")]
    RowType {
        /// The type.
        type_name: &'static str,
        /// What is wrong.
        why: String,
    },
    /// The request could not be serialized. Nothing was sent.
    #[error("the request cannot be sent: {why}")]
    Unsent {
        /// What is wrong.
        why: String,
    },
    /// The client could not switch to the keyspace. Nothing was changed.
    #[error("{why}")]
    Keyspace {
        /// What is wrong.
        why: String,
    },
    /// The schema change was applied, but the session could not load the new schema.
    #[error("the schema change was applied, but not all nodes have it yet: {why}")]
    NotAgreed {
        /// The last error that the client saw.
        why: String,
    },
}

impl ExecuteError {
    /// Whether a write that failed with this error may still have been applied, even in part. Check
    /// this before retrying a write.
    ///
    /// ```
    /// use std::time::Duration;
    /// use starling_driver::ExecuteError;
    ///
    /// let silent = ExecuteError::Silent { node: None, waited: Duration::from_secs(3) };
    /// assert!(silent.may_have_applied());
    /// assert!(!ExecuteError::Unsent { why: "too long".to_owned() }.may_have_applied());
    /// ```
    pub fn may_have_applied(&self) -> bool {
        match self {
            Self::Server(error) => {
                error.kind.may_have_applied() || error.message.contains(PARTLY_WRITTEN)
            }
            Self::Lost { .. }
            | Self::Silent { .. }
            | Self::Malformed { .. }
            | Self::RowType { .. }
            | Self::NotAgreed { .. } => true,
            Self::NotConnected { .. } | Self::Unsent { .. } | Self::Keyspace { .. } => false,
        }
    }

    pub(crate) fn new(node: Option<SocketAddr>, theirs: ExecutionError) -> Self {
        match theirs {
            ExecutionError::LastAttemptError(attempt) => Self::attempt(node, attempt),
            ExecutionError::RequestTimeout(waited) => Self::Silent { node, waited },
            ExecutionError::PrepareError(error) => Self::preparation(node, error),
            ExecutionError::UseKeyspaceError(UseKeyspaceError::RequestError(attempt)) => {
                Self::attempt(node, attempt)
            }
            ExecutionError::UseKeyspaceError(UseKeyspaceError::RequestTimeout(waited)) => {
                Self::Silent { node, waited }
            }
            ExecutionError::UseKeyspaceError(error) => Self::Keyspace { why: error.to_string() },
            ExecutionError::SchemaAgreementError(error) => {
                Self::NotAgreed { why: error.to_string() }
            }
            ExecutionError::MetadataError(error) => Self::NotAgreed { why: error.to_string() },
            ExecutionError::EmptyPlan => {
                Self::NotConnected { why: "no node of the cluster is connected".to_owned() }
            }
            ExecutionError::ConnectionPoolError(error) => {
                Self::NotConnected { why: describe(&error) }
            }
            other => Self::Unsent { why: other.to_string() },
        }
    }

    pub(crate) fn preparation(node: Option<SocketAddr>, theirs: PrepareError) -> Self {
        match theirs {
            PrepareError::AllAttemptsFailed { first_attempt } => Self::attempt(node, first_attempt),
            PrepareError::ConnectionPoolError(error) => {
                Self::NotConnected { why: describe(&error) }
            }
            other => Self::Malformed { why: other.to_string() },
        }
    }

    pub(crate) fn malformed(theirs: impl fmt::Display) -> Self {
        Self::Malformed { why: theirs.to_string() }
    }

    fn attempt(node: Option<SocketAddr>, theirs: RequestAttemptError) -> Self {
        match theirs {
            RequestAttemptError::DbError(error, message) => {
                Self::Server(Box::new(ServerError::new(node, &error, message)))
            }
            RequestAttemptError::BrokenConnectionError(error) => {
                Self::Lost { node, why: error.to_string() }
            }
            RequestAttemptError::SerializationError(_)
            | RequestAttemptError::CqlRequestSerialization(_)
            | RequestAttemptError::UnableToAllocStreamId
            | RequestAttemptError::RepreparedIdChanged { .. }
            | RequestAttemptError::RepreparedIdMissingInBatch => {
                Self::Unsent { why: theirs.to_string() }
            }
            other => Self::malformed(other),
        }
    }
}

fn shown_node(node: Option<SocketAddr>, before: &str) -> String {
    node.map(|node| format!("{before}{node}")).unwrap_or_default()
}

/// An error returned by a node.
///
/// ```
/// use starling_driver::{ServerError, ServerErrorKind};
///
/// let kind = ServerErrorKind::Invalid;
/// let error = ServerError { node: None, kind, message: "no keyspace app".to_owned() };
/// assert_eq!(error.to_string(), "Invalid: no keyspace app");
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerError {
    /// The node that the request was sent to, if known.
    pub node: Option<SocketAddr>,
    /// The kind of error, with its replica counts.
    pub kind: ServerErrorKind,
    /// The node's error message.
    pub message: String,
}

/// The error kinds of the native protocol.
///
/// ```
/// use starling_driver::ServerErrorKind;
///
/// let is_there = |kind: &ServerErrorKind| matches!(kind, ServerErrorKind::AlreadyExists { .. });
/// let keyspace = "app".to_owned();
/// let table = "pets".to_owned();
/// assert!(is_there(&ServerErrorKind::AlreadyExists { keyspace, table }));
/// ```
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ServerErrorKind {
    /// The statement has a syntax error.
    #[error("Syntax error")]
    Syntax,
    /// The statement parses but is invalid.
    #[error("Invalid")]
    Invalid,
    /// The statement has an invalid option.
    #[error("Configuration error")]
    Config,
    /// The user lacks permission.
    #[error("Unauthorized")]
    Unauthorized,
    /// The user is not known, or the password is wrong.
    #[error("Authentication failed")]
    Authentication,
    /// The keyspace or table already exists.
    #[error("Already exists")]
    AlreadyExists {
        /// The keyspace.
        keyspace: String,
        /// The table. Empty if the error is about the keyspace.
        table: String,
    },
    /// The node or its cluster is not ready to serve requests.
    #[error("Not ready")]
    Bootstrapping,
    /// The node is overloaded.
    #[error("Overloaded")]
    Overloaded,
    /// Too few replicas are live. The request was not sent to any of them.
    #[error("Unavailable")]
    Unavailable {
        /// The consistency level of the request.
        level: Consistency,
        /// How many replicas the level requires.
        required: u32,
        /// How many are live.
        alive: u32,
    },
    /// Too few replicas responded to a read in time.
    #[error("Read timeout")]
    ReadTimeout {
        /// The consistency level of the request.
        level: Consistency,
        /// How many replicas the level requires.
        required: u32,
        /// How many responded.
        received: u32,
    },
    /// Too few replicas acknowledged a write in time. It may have been applied.
    #[error("Write timeout")]
    WriteTimeout {
        /// The consistency level of the request.
        level: Consistency,
        /// How many replicas the level requires.
        required: u32,
        /// How many acknowledged.
        received: u32,
    },
    /// The read failed on one or more replicas.
    #[error("Read failure")]
    ReadFailure {
        /// The consistency level of the request.
        level: Consistency,
        /// How many replicas the level requires.
        required: u32,
        /// How many responded.
        received: u32,
        /// How many failed.
        failed: u32,
    },
    /// The write failed on one or more replicas. It may have been applied on others.
    #[error("Write failure")]
    WriteFailure {
        /// The consistency level of the request.
        level: Consistency,
        /// How many replicas the level requires.
        required: u32,
        /// How many acknowledged.
        received: u32,
        /// How many failed.
        failed: u32,
    },
    /// A table could not be truncated on all nodes.
    #[error("Truncate error")]
    Truncate,
    /// The client violated the protocol.
    #[error("Protocol error")]
    Protocol,
    /// An internal server error.
    #[error("Server error")]
    Server,
    /// An error that has no variant here.
    #[error("Error {code:#06x}")]
    Other {
        /// The protocol's error code.
        code: i32,
    },
}

impl ServerErrorKind {
    /// Whether a write that failed with this error may still have been applied.
    ///
    /// ```
    /// use starling_driver::{Consistency, ServerErrorKind};
    ///
    /// let level = Consistency::Quorum;
    /// let timeout = ServerErrorKind::WriteTimeout { level, required: 2, received: 1 };
    /// assert!(timeout.may_have_applied());
    /// assert!(!ServerErrorKind::Overloaded.may_have_applied());
    /// ```
    pub fn may_have_applied(&self) -> bool {
        matches!(
            self,
            Self::WriteTimeout { .. }
                | Self::WriteFailure { .. }
                | Self::Truncate
                | Self::Server
                | Self::Other { .. }
        )
    }

    /// Formats the replica counts, if the error has any.
    pub(crate) fn counts(&self) -> Option<String> {
        Some(match self {
            Self::Unavailable { level, required, alive } => {
                format!("{level}: {alive} of {required} replicas alive")
            }
            Self::ReadTimeout { level, required, received }
            | Self::WriteTimeout { level, required, received } => {
                format!("{level}: {received} of {required} replicas answered")
            }
            Self::ReadFailure { level, required, received, failed }
            | Self::WriteFailure { level, required, received, failed } => {
                format!("{level}: {received} of {required} replicas answered, {failed} failed")
            }
            _ => return None,
        })
    }
}

impl std::error::Error for ServerError {}

impl fmt::Display for ServerError {
    /// Shows the kind, the node's message and any replica counts.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.kind, self.message)?;
        let Some(counts) = self.kind.counts() else { return Ok(()) };
        let lives_on =
            if self.kind.may_have_applied() { "; the write may have been applied" } else { "" };
        write!(f, " ({counts}{}{lives_on})", shown_node(self.node, "; asked "))
    }
}

impl ServerError {
    fn new(node: Option<SocketAddr>, theirs: &DbError, message: String) -> Self {
        Self { node, kind: kind(theirs), message }
    }
}

fn kind(theirs: &DbError) -> ServerErrorKind {
    let count = |count: i32| u32::try_from(count).unwrap_or(0);
    match theirs {
        DbError::SyntaxError => ServerErrorKind::Syntax,
        DbError::Invalid => ServerErrorKind::Invalid,
        DbError::ConfigError => ServerErrorKind::Config,
        DbError::Unauthorized => ServerErrorKind::Unauthorized,
        DbError::AuthenticationError => ServerErrorKind::Authentication,
        DbError::AlreadyExists { keyspace, table } => {
            ServerErrorKind::AlreadyExists { keyspace: keyspace.clone(), table: table.clone() }
        }
        DbError::IsBootstrapping => ServerErrorKind::Bootstrapping,
        DbError::Overloaded => ServerErrorKind::Overloaded,
        DbError::Unavailable { consistency, required, alive } => ServerErrorKind::Unavailable {
            level: ours(*consistency),
            required: count(*required),
            alive: count(*alive),
        },
        DbError::ReadTimeout { consistency, received, required, .. } => {
            ServerErrorKind::ReadTimeout {
                level: ours(*consistency),
                required: count(*required),
                received: count(*received),
            }
        }
        DbError::WriteTimeout { consistency, received, required, .. } => {
            ServerErrorKind::WriteTimeout {
                level: ours(*consistency),
                required: count(*required),
                received: count(*received),
            }
        }
        DbError::ReadFailure { consistency, received, required, numfailures, .. } => {
            ServerErrorKind::ReadFailure {
                level: ours(*consistency),
                required: count(*required),
                received: count(*received),
                failed: count(*numfailures),
            }
        }
        DbError::WriteFailure { consistency, received, required, numfailures, .. } => {
            ServerErrorKind::WriteFailure {
                level: ours(*consistency),
                required: count(*required),
                received: count(*received),
                failed: count(*numfailures),
            }
        }
        DbError::TruncateError => ServerErrorKind::Truncate,
        DbError::ProtocolError => ServerErrorKind::Protocol,
        DbError::ServerError => ServerErrorKind::Server,
        DbError::Other(code) => ServerErrorKind::Other { code: *code },
        DbError::FunctionFailure { .. } => ServerErrorKind::Other { code: 0x1400 },
        DbError::Unprepared { .. } => ServerErrorKind::Other { code: 0x2500 },
        _ => ServerErrorKind::Other { code: -1 },
    }
}

#[cfg(test)]
mod tests;
