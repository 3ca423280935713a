//! Why an import or a verification has failed.

use std::io;
use std::path::PathBuf;

use driver::{BindError, ExecuteError};
use shell::Exit;
use shell::common::access::AccessError;
use shell::common::print::count_of_rows;
use shell::common::table::TableError;
use types::{Consistency, ValueError};

use super::layout::Layout;
use super::schema::SchemaError;

/// Why the command has failed. What it has written is not rolled back.
#[derive(Debug, thiserror::Error)]
pub(super) enum ImportError {
    #[error("source: {}", .0.for_source())]
    SourceAccess(AccessError),
    #[error("target: {0}")]
    TargetAccess(#[from] AccessError),
    #[error("the source uses {partitioner}, and the import can read only Murmur3Partitioner")]
    Partitioner { partitioner: String },
    #[error(transparent)]
    Schema(#[from] SchemaError),
    #[error(transparent)]
    Describe(#[from] TableError),
    #[error("source: {0}")]
    Source(ExecuteError),
    #[error("target: {0}")]
    Target(ExecuteError),
    /// A write has failed once, and may be retried.
    #[error("target: {0}")]
    Write(ExecuteError),
    #[error(transparent)]
    Value(#[from] ValueError),
    #[error(transparent)]
    Bind(#[from] BindError),
    #[error("{table}: {error}\nthe import is incomplete: run the same command again to resume it")]
    Interrupted { table: String, error: Box<ImportError> },
    #[error(
        "{table}: {key}: the source does not report how long this row lives\nthe import is \
         incomplete: run it again with --guess-ttl if whole rows expire, or with --keep-rows if \
         only their values do"
    )]
    UnknownLifetime { table: String, key: String },
    #[error(
        "its {count} siblings differ, and the target keeps one; resolve them in the source, or add \
         --siblings newest"
    )]
    Siblings { count: usize },
    #[error("the import is incomplete: {causes}; --verify lists what is missing")]
    Incomplete { causes: String },
    #[error("cancelled; nothing was changed")]
    Cancelled,
    #[error(
        "nothing was changed, because the import could undo newer writes in a table that already \
         has rows; if the source's values should replace them, add --yes"
    )]
    Unconfirmed,
    #[error(
        "--mirror cannot read the source at {level}, because it would delete the rows that a stale \
         replica lacks; use a quorum or ALL"
    )]
    MirrorLevel { level: Consistency },
    #[error("stopped, because the target has refused {}", count_of_rows(*rows))]
    TooManyRefused { rows: u64 },
    #[error("the source and the target differ; differences listed: {differences}")]
    Differences { differences: usize },
    #[error("another import uses {}: wait for it, or give another --state-file", path.display())]
    StateInUse { path: PathBuf },
    #[error(
        "the state file {} is damaged or from another release: {why}; delete it to start over",
        path.display()
    )]
    StateDamaged { path: PathBuf, why: String },
    #[error("cannot use the state file {}: {error}; give another --state-file", path.display())]
    StateFile { path: PathBuf, error: io::Error },
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl ImportError {
    /// Adds the table at which the import has stopped.
    pub(super) fn interrupting(self, layout: &Layout) -> Self {
        match self {
            // The same command would stop at the same row.
            Self::UnknownLifetime { .. } => self,
            _ => Self::Interrupted { table: layout.shown(), error: Box::new(self) },
        }
    }

    pub(super) fn exit(&self) -> Exit {
        match self {
            Self::SourceAccess(error) | Self::TargetAccess(error) => error.exit(),
            Self::Schema(error) if error.is_usage() => Exit::Usage,
            Self::MirrorLevel { .. } => Exit::Usage,
            Self::Source(ExecuteError::NotConnected { .. })
            | Self::Target(ExecuteError::NotConnected { .. }) => Exit::Unreachable,
            Self::Interrupted { error, .. } => error.exit(),
            _ => Exit::Failed,
        }
    }
}
