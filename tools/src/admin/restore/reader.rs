//! What a restore needs from the reader of a backup, which is a part of the server.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Writes the absent SSTable with this path. [`io::ErrorKind::InvalidData`] means that the stored
/// file is damaged or missing.
pub type FetchTable = Arc<dyn Fn(&Path) -> io::Result<()> + Send + Sync>;

/// Opens the parts in `folders`, except those in `left_out`. With `fetch`, they have no SSTables.
pub type OpenBackup = fn(
    folders: &[PathBuf],
    left_out: &[PathBuf],
    accepts_missing: bool,
    fetch: Option<&FetchTable>,
) -> Result<Box<dyn StoredRows>, UnreadableBackup>;

/// Why a backup cannot be read.
#[derive(Debug, thiserror::Error)]
#[error("{why}")]
pub struct UnreadableBackup {
    /// The message.
    pub why: String,
    /// The directory of a part, if the cause is damage to that part alone.
    pub damaged_part: Option<PathBuf>,
}

/// Which changes [`StoredRows::replay`] adds.
pub struct ReplayOrder<'a> {
    /// The keyspace and the name of the table.
    pub table: &'a (String, String),
    /// The time, in microseconds since the Unix epoch.
    pub until_us: i64,
    /// The directories of the backup with the change logs. It is opened as by [`OpenBackup`].
    pub later: &'a [PathBuf],
    /// The damaged parts.
    pub left_out: &'a [PathBuf],
    /// Whether parts and logs may be missing.
    pub accepts_missing: bool,
    /// Fetches the SSTables, if the backup is in an object store.
    pub fetch: Option<&'a FetchTable>,
    /// A new temporary directory, which the caller removes.
    pub folder: &'a Path,
}

/// A reader for the contents of a backup.
pub trait StoredRows {
    /// Adds the changes of one table up to a time, and reports the number of entries so far.
    /// Returns warnings.
    ///
    /// # Errors
    /// [`UnreadableBackup`] if the backups cannot give the table as it was at that time.
    fn replay(
        &mut self,
        _order: &ReplayOrder<'_>,
        _report: &mut dyn FnMut(u64),
    ) -> Result<Vec<String>, UnreadableBackup> {
        Err(UnreadableBackup { why: "--until needs a backup".to_owned(), damaged_part: None })
    }

    /// A unique name for the backup.
    fn name(&self) -> String;

    /// Like [`Self::name`], but the same whichever nodes' copies are read. If only the name changes
    /// after an interruption, the restore starts over without needing `--merge`.
    fn origin(&self) -> String {
        self.name()
    }

    /// Whether a keyspace has run transactions, and the parts do not come from one complete backup.
    fn may_split_transactions(&self, _keyspace: &str) -> bool {
        false
    }

    /// Whether its grants are those that the tables had when they were dropped. Otherwise some may
    /// have been revoked before.
    fn has_final_grants(&self) -> bool {
        false
    }

    /// When it was taken, in microseconds since the Unix epoch.
    fn taken_us(&self) -> i64;

    /// The serialized table metadata that the node needs.
    fn metadata(&self) -> Vec<u8>;

    /// Like [`Self::metadata`], with the password hashes of the roles.
    ///
    /// # Errors
    /// [`UnreadableBackup`] if they cannot be read.
    fn metadata_with_passwords(&self) -> Result<Vec<u8>, UnreadableBackup>;

    /// The number of roles other than `admin`.
    fn role_count(&self) -> usize;

    /// The names of the keyspaces.
    fn keyspaces(&self) -> Vec<String>;

    /// Keyspace and name of each table, in the order in which they are stored.
    fn tables(&self) -> Vec<(String, String)>;

    /// Reads the next chunk of a table's rows. `from` is the `rest` of the previous chunk.
    /// `new_ids` maps the column ids of the backup to those of the target table, if they differ.
    /// `lives_on` tells whether the target is the table that was backed up, and was not truncated.
    ///
    /// # Errors
    /// [`UnreadableBackup`] if the rows cannot be read.
    fn piece(
        &self,
        table: &(String, String),
        from: Option<&[u8]>,
        new_ids: Option<&BTreeMap<u32, u32>>,
        lives_on: bool,
    ) -> Result<StoredPiece, UnreadableBackup>;
}

/// A chunk of a table's rows.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StoredPiece {
    /// The rows, encoded for sending.
    pub rows: Vec<u8>,
    /// The number of rows.
    pub count: u64,
    /// The start of the next chunk, or `None` if this is the last.
    pub rest: Option<Vec<u8>>,
    /// Why the remaining rows of this table must not be restored. Other tables are not affected.
    pub refusal: Option<String>,
}

impl StoredPiece {
    /// The empty last chunk of a table that is refused.
    pub fn refused(why: String) -> Self {
        Self { refusal: Some(why), ..Self::default() }
    }
}
