//! Shell errors and their exit statuses.

use std::io;
use std::process::ExitStatus;

use driver::{ExecuteError, ServerErrorKind, TableError};

use crate::Exit;
use crate::caret::caret;
use crate::command::CommandError;
use crate::common::access::AccessError;
use crate::copy::{BulkError, CopyError};
use crate::input::{TooLong, has_password};
use crate::playground::control::NodeError;

/// Why a command or statement failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ShellError {
    #[error(transparent)]
    Connect(#[from] AccessError),
    #[error("{0}{hint}", hint = timeout_hint(.0))]
    Execute(#[from] ExecuteError),
    #[error(transparent)]
    Changes(#[from] TableError),
    /// A statement has a syntax error, whose position is shown below the message.
    #[error("{error}\n{place}")]
    Syntax { error: String, place: String },
    #[error(transparent)]
    Command(#[from] CommandError),
    #[error("\\node works only in the shell of `starling playground`, which runs the nodes")]
    NoPlayground,
    #[error(transparent)]
    Node(#[from] NodeError),
    #[error("there is no node {number}: give HOST[:PORT], or a number that \\node lists")]
    UnknownNode { number: usize },
    #[error(
        "nothing was written, because of the siblings above: to replace them, SET each column \
         in which they differ, or repeat a DELETE"
    )]
    UnseenSiblings,
    /// The same in a script, which does not print the rows that it reads first.
    #[error(
        "nothing was written, because a row has siblings that differ: to replace them, first run \
         {select}; then SET each column in which they differ"
    )]
    UnreadSiblings { select: String },
    /// The server has refused a write that has no context because its first read failed.
    #[error("{refusal}; the shell could not read the row first: {why}")]
    Unread { refusal: String, why: String },
    #[error(
        "{why}; the shell sends one statement for each row, with its context: write fewer rows at \
         a time"
    )]
    TooLargeWithContexts { why: String },
    #[error("no help on {topic}; HELP lists all topics")]
    NoTopic { topic: String },
    /// LOGIN has no effect, because the node does not ask this client for a login.
    #[error("LOGIN failed: the cluster is not secured, or has logins only over TLS")]
    NoRoles,
    #[error("LOGIN needs a terminal or a password: LOGIN user 'password'")]
    LoginWithoutPassword,
    #[error("no trace of session {id} was found")]
    NoTrace { id: String },
    #[error("no keyspace selected: name one, or run USE")]
    NoKeyspace,
    #[error("no {kind} matches this name")]
    NothingFits { kind: &'static str },
    #[error("there is no keyspace {keyspace}")]
    UnknownKeyspace { keyspace: String },
    /// SHOW SIBLINGS or SHOW REPLICAS cannot be used with this table or key.
    #[error("{table}: {why}")]
    Row { table: String, why: String },
    #[error("USING CONTEXT ? takes the last context that was shown: first SELECT context()")]
    NoContextShown,
    /// There is no previous statement to repeat.
    #[error("nothing to watch: no statement was run yet")]
    NothingToWatch,
    #[error("SOURCE is nested more than {max} levels deep")]
    TooDeep { max: usize },
    #[error("HISTORY needs a terminal")]
    NoHistory,
    /// A non-interactive shell cannot open an editor.
    #[error("\\e needs a terminal")]
    NoTerminal,
    #[error("{name}: {status}; set EDITOR to the editor of your choice")]
    Editor { name: String, status: ExitStatus },
    #[error("{name}: {error}")]
    File { name: String, error: io::Error },
    #[error(transparent)]
    TooLong(#[from] TooLong),
    /// A command or statement in a script failed.
    #[error("{name}, line {line}: {error}")]
    At { name: String, line: u64, error: Box<Self> },
    /// The user pressed Ctrl-C.
    #[error("interrupted; a statement that was sent may still be applied")]
    Interrupted,
    #[error("{name}: {error}")]
    Script { name: String, error: io::Error },
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Copy(CopyError),
    #[error(transparent)]
    Bulk(#[from] BulkError),
}

impl From<CopyError> for ShellError {
    fn from(error: CopyError) -> Self {
        match error {
            CopyError::Output(error) => Self::Io(error),
            error => Self::Copy(error),
        }
    }
}

impl ShellError {
    /// Returns the exit status for this error.
    pub(crate) fn exit(&self) -> Exit {
        match self {
            Self::Connect(error) => error.exit(),
            Self::Execute(ExecuteError::NotConnected { .. }) => Exit::Unreachable,
            Self::At { error, .. } => error.exit(),
            _ => Exit::Failed,
        }
    }

    /// Adds the statement's line and a caret to a syntax error that has a position, unless the
    /// statement has a password.
    pub(super) fn within(self, statement: &str) -> Self {
        match self {
            Self::Execute(error) if is_syntax(&error) && !has_password(statement) => {
                match caret(statement, &error.to_string()) {
                    Some(place) => Self::Syntax { error: error.to_string(), place },
                    None => Self::Execute(error),
                }
            }
            other => other,
        }
    }

    /// Whether the output pipe was closed, so that there is no point in continuing.
    pub(crate) fn is_end_of_output(&self) -> bool {
        match self {
            Self::Io(error) => error.kind() == io::ErrorKind::BrokenPipe,
            Self::At { error, .. } => error.is_end_of_output(),
            _ => false,
        }
    }
}

fn timeout_hint(error: &ExecuteError) -> &'static str {
    match error {
        ExecuteError::Silent { .. } => ": to wait longer, give --request-timeout SECONDS",
        _ => "",
    }
}

fn is_syntax(error: &ExecuteError) -> bool {
    matches!(error, ExecuteError::Server(error) if error.kind == ServerErrorKind::Syntax)
}
