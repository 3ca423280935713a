//! Reads the rows that the members keep after a TRUNCATE or DROP, as the source of a restore.
//!
//! ```text
//! reports      each member serves its records, their metadata, and pages of their rows
//! statements   the contacted node groups the records by statement, and finds the missing members
//! pages        it merges the pages of all stores, like the parts of a backup
//! ```
//!
//! A member acknowledges no row of a table epoch whose end it knows, and records that end before it
//! knows it. Its dropped rows are then like its part of a backup: nothing moves or purges them.
//!
//! Invariant: a page has the rows of every store that the caller names, or it is an error.

mod pages;
mod reports;
mod statements;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use api::{DeletedDropped, MissingNode};
use schema::Snapshot;

use self::reports::{ForgottenTables, RecordList, RecordMetadata, RowPage};
use crate::clock::Clock;
use crate::cluster::Cluster;
use crate::faults::Faults;
use crate::replica::Replica;
use crate::reports::{MissingMember, Reports};

/// Serves this node's dropped rows, and reads those of all members.
pub struct DroppedTables {
    /// The newest metadata.
    pub cluster: Arc<Cluster>,
    /// The local store.
    pub replica: Arc<Replica>,
    /// Requests the reports of the members.
    pub reports: Arc<Reports>,
    /// Limits the time of a page.
    pub clock: Arc<dyn Clock>,
    /// `store.keep_dropped`.
    pub keep: Duration,
    /// Injected faults.
    pub faults: Faults,
}

/// Why dropped rows cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum DroppedError {
    #[error("this node is not ready")]
    NotReady,
    #[error("no node keeps the rows of statement {number}")]
    Unknown { number: u64 },
    #[error("cannot read the dropped rows of {0}")]
    Unavailable(MissingMember),
    #[error("{node} no longer keeps the dropped rows")]
    Gone { node: String },
    #[error("{node} has a damaged row among the dropped ones: stop it to restore from the others")]
    Damaged { node: String },
}

impl DroppedError {
    /// Whether a retry of the same request may succeed.
    pub fn is_temporary(&self) -> bool {
        matches!(self, Self::NotReady | Self::Unavailable(_))
    }
}

impl DroppedTables {
    /// Makes this the source of the node's reports on dropped rows.
    pub fn register(self) -> Arc<Self> {
        let dropped = Arc::new(self);
        dropped.reports.register::<RecordList>(&dropped);
        dropped.reports.register::<RecordMetadata>(&dropped);
        dropped.reports.register::<RowPage>(&dropped);
        dropped.reports.register::<ForgottenTables>(&dropped);
        dropped
    }

    /// Has all members give up the dropped rows of the tables with this keyspace and name, or all.
    pub async fn delete(&self, table: Option<(String, String)>) -> DeletedDropped {
        let gathered = self.reports.gather::<ForgottenTables>(&table).await;
        let names = gathered.reports.into_iter().flat_map(|(_, forgotten)| forgotten.0);
        let tables = names.collect::<BTreeSet<_>>().into_iter().collect();
        DeletedDropped { tables, missing: gathered.missing.iter().map(MissingNode::from).collect() }
    }

    fn snapshot(&self) -> Result<Arc<Snapshot>, DroppedError> {
        self.cluster.snapshot().ok_or(DroppedError::NotReady)
    }
}

impl std::fmt::Debug for DroppedTables {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("DroppedTables")
    }
}
