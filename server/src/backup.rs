//! Backup of a cluster, and restore of a backup into the same cluster or another one.
//!
//! ```text
//! take     each node hard-links its SSTables into a local directory   DIR/node-HOST (a "part")
//! export   `starling backup` reads all parts through one node         a tar stream
//! upload   or each node sends its new files to an object store        a repository
//! parts    the restore tool reads all parts side by side              one merged row per key
//! replay   with --until, it adds the logs of a later backup           up to a time
//! restore  a target node has all replicas of each row merge it        in its stored form
//! ```
//!
//! **Contents.** A node copies its store after it receives the request. So a write that was
//! acknowledged before the backup began is in the copy of every node that acknowledged it, which at
//! QUORUM is a majority. A write in flight may be in only some copies. Merging the copies gives
//! what a read from all replicas would return.
//!
//! **No row is lost.** A restore merges rows and never overwrites them. Versions, tombstones and
//! range tombstones can be merged in any order and any number of times. So a page may be sent
//! again, and several parts may hold the same row. A ring partition that moved while the copies
//! were made may be missing from all of them. Such a backup is rejected: [`parts`] checks the
//! metadata epoch that each node knew.
//!
//! **No deleted row reappears.** A tombstone is purged only when all replicas hold it and no node
//! has an older copy of the row. So copies made at the same moment cannot hold the row without its
//! tombstone. Copies made at different times can, so they are combined only if they are at most
//! half of `gc.age` apart, which is less than a purge takes. A fenced node cannot take part,
//! because its data directory may have been rolled back. Restoring rows into the table that they
//! were copied from is like applying any stale state. It is refused after half of `gc.age`, because
//! later tombstones may have been purged by then. A table with a shorter [wait](schema::Wait) has
//! shorter limits of its own.
//!
//! **A logged batch is whole or absent.** A restore merges the rows of every batch whose log record
//! is in a part. All nodes retain the records of finished batches from before the first checkpoint,
//! and cut their batch logs after the last one. A batch with a row in any checkpoint was logged
//! before the cut. So it is in the cut, or it was finished before the first checkpoint and all its
//! rows are in the checkpoints. A logged row of a siblings table also carries the versions of
//! earlier batches, which must then be in the cut too. A node therefore acknowledges no new batch
//! between its own cut and the last node's cut.
//!
//! **A transaction is whole or absent.** In keyspaces with decision groups, each proposer retains
//! the rows of its decisions like a batch, and pauses like the batch log. It also retains single
//! conditional writes, because transactions build on them. A decision from before the retention is
//! stored on its proposer, and no checkpoint is taken until it is gone and a quorum has its rows.
//! A backup that cannot show all this finishes no complete set of parts.
//!
//! **No dot is minted twice.** Restored rows keep the dots of the stores that stamped them. In
//! another cluster, no store mints dots as those actors. In the same cluster, the rows arrive at
//! `replica::write::apply` like rows from any peer. If a store finds one of its own version vector
//! entries that its copy lacks, it takes a fresh actor epoch for the row in the same batch. An
//! actor epoch is never issued twice, not even for different tables. Conditional writes have an
//! actor per cluster, table and table epoch, so the target continues none of another table's.

mod catalog;
mod decisions;
mod dropped;
mod error;
mod exports;
mod files;
mod grants;
mod last_backup;
mod logged_rows;
mod manifest;
mod part_writer;
mod parts;
mod replay;
mod replication;
mod restore;
mod roles;
mod selection;
#[cfg(feature = "faults")]
mod simulated;
mod steps;
mod take;
mod uploads;

pub use dropped::{DroppedError, DroppedTables};
pub use error::BackupError;
pub use manifest::PartError;
pub use parts::{BackupPage, BackupParts, PartsError, PointInTime};
pub use replay::{Replay, ReplayBackup, ReplayError, ReplayPart};
pub use restore::{Restore, RestoreError, RestoreParts, RestorePlan};
pub use selection::Selection;
pub use take::{BackupServiceParts, Backups};
pub use uploads::UploadOrder;
