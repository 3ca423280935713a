//! Backups of a cluster, and rows of a backup on their way into another one.
//!
//! ```text
//! take     every node links its table files into a folder on its own disk     DIR/node-HOST
//! parts    whoever has these folders reads them side by side                  sorted merge, one row a key
//! restore  a node of the target has all replicas of a row merge it            as it was stored
//! ```
//!
//! **What is in it.** A node copies its store after it was asked. So every write that was acknowledged before
//! the backup began is in the copy of each node that acknowledged it, at QUORUM of a majority; of writes under
//! way some nodes have more than others, and a merge of their copies is what a read of all of them would see.
//!
//! **Nothing is lost.** Rows are merged, never put: versions, removals and range tombstones join in any
//! order, any number of times. So pieces may be sent again, and parts may hold a row as often as they
//! like. A partition that moved while the copies were made may be in none of them: where it did, no backup
//! comes of them ([`parts`] checks it, by the epoch that each node knew).
//!
//! **Nothing comes back.** What removes a row may be purged only when all replicas hold it and nobody has an
//! older copy, so the copies of one moment cannot hold the row without it. Copies that were made at different
//! times can: they are taken together only within half of `gc.age`, which is less than a purge takes. Nor may
//! a node take part that is behind its fence, for its directory may have gone back. Rows that are merged into
//! the very table that they were copied from are like any state that was read long ago: refused after half of
//! `gc.age`, for the removals of younger days may be purged by then.
//!
//! **No dot is minted twice.** Rows bring the dots of the stores that stamped them. In another cluster nobody
//! counts on under those. In the same one they arrive at `replica::apply` like the row of any peer: a store that
//! finds an entry of its own which its copy lacks takes a fresh epoch for the row, in the same batch, and
//! epochs are never dealt out twice, whatever the table.
//!
//! Callers: `admin`, the handler of peers' requests, and `starling restore`, which runs where the folders are.

mod manifest;
mod parts;
mod restore;
mod take;

pub use manifest::{NodeName, PartError};
pub use parts::{Parts, PartsError, Piece};
pub use restore::{Restore, RestoreError, RestoreParts, Restored, Selection};
pub use take::{BackupError, BackupParts, BackupRequest, Backups, Copied, CopyOrder};
