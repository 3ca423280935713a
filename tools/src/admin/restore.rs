//! `starling restore`: sends the rows of a backup to a node, which has all replicas merge them.
//!
//! ```text
//! unpack    tar archives go into a temporary directory, and so do the files of an object store
//! replay    with --until, the changes in a later backup are merged in that directory
//! targets   refuse tables that have other rows, unless --merge accepts the conflicts
//! check     read all rows before sending any, so that a corrupt backup changes nothing
//! tables    the node creates missing tables and rejects incompatible ones
//! roles     with --roles, the node creates the missing roles
//! rows      sent in chunks; a progress file records the position
//! grants    with --dropped or --roles, the node returns the grants that ended with a DROP
//! ```
//!
//! Merging rows is idempotent. A chunk whose response was lost is therefore resent, and an
//! interrupted restore resumes from its progress file. The caller supplies the backup reader: see
//! [`StoredRows`].

mod archive;
mod dropped;
mod occupied;
mod progress;
mod reader;
mod remote;
mod roles;
mod scratch;
mod selection;
mod transactions;
mod transfer;
mod until;

use std::fs::{self, File};
use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};

use backup_store::RepositoryError;
use chrono::DateTime;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use shell::Exit;
use shell::common::file_name::with_suffix;
use shell::common::screen::{data, note};

use self::selection::SelectionArgs;
use self::until::Changes;
use super::http::AdminError;
use super::repository::KeyArgs;
use super::{AdminArgs, ended, warn};

pub use reader::{FetchTable, OpenBackup, ReplayOrder, StoredPiece, StoredRows, UnreadableBackup};
pub use scratch::remove_abandoned_restores;

/// The name of standard input on the command line.
const STDIN: &str = "-";

/// `starling restore`.
#[derive(Debug, Clone, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "each one is a flag")]
pub struct RestoreArgs {
    #[command(flatten)]
    admin: AdminArgs,
    /// A backup directory that contains the parts of all nodes, or the directory of each part. A
    /// file is read as a tar archive, and `-` reads one from standard input. With --from, the name
    /// of a backup; the default is the newest. A URL means the same as --from URL.
    #[arg(value_name = "BACKUP", required_unless_present_any = ["from", "dropped"])]
    sources: Vec<PathBuf>,
    /// Read the backup from the object store at this URL, as `starling backup --to` wrote it.
    #[arg(long, value_name = "URL")]
    from: Option<String>,
    /// Undo a TRUNCATE or DROP without a backup, from the rows that the nodes still keep. If
    /// several statements match, they are listed with their numbers, and N chooses one.
    #[arg(long, value_name = "N", require_equals = true)]
    #[arg(conflicts_with_all = ["sources", "from", "key_file", "until", "changes", "roles"])]
    #[allow(clippy::option_option, reason = "clap's type for an option with an optional value")]
    dropped: Option<Option<u64>>,
    /// Restore a table with `cdc = true` as it was at TIME, such as 2027-01-05T14:04:00Z. This
    /// needs --table, --into, and a backup on each side of TIME. --from finds both backups.
    #[arg(long, value_name = "TIME", value_parser = time_us, requires_all = ["table", "into"])]
    #[arg(conflicts_with = "roles")]
    until: Option<i64>,
    /// With --until, read the change logs from this backup, which was taken after TIME. Repeat the
    /// option if it consists of several archives or directories. With --from, it is a name.
    #[arg(long, value_name = "BACKUP", requires = "until")]
    changes: Vec<PathBuf>,
    #[command(flatten)]
    key: KeyArgs,
    /// Keep temporary files and the progress in DIR. Archives need as much space as they have, and
    /// --from needs that of a few SSTables per node.
    #[arg(long, value_name = "DIR", default_value = ".")]
    work_dir: PathBuf,
    #[command(flatten)]
    selection: SelectionArgs,
    /// Also restore into tables that have other rows, such as those written after a TRUNCATE. Where
    /// both have the same key, the values conflict, and one can hide the other.
    #[arg(long)]
    merge: bool,
    /// Also restore the roles that the cluster lacks, with their passwords, grants and identities.
    /// The grants on dropped tables return too, even those that were revoked after the backup.
    #[arg(long)]
    roles: bool,
    /// Continue even if the parts, change logs or dropped rows of some nodes are missing or
    /// damaged. Writes that only those nodes had will not be restored.
    #[arg(long)]
    accept_missing: bool,
    /// Continue even if the result can hold a part of a transaction. A keyspace that has run
    /// transactions needs this for --dropped, --until, and snapshots that were not taken together.
    #[arg(long)]
    accept_split_transactions: bool,
    /// Only verify the backup and list its contents.
    #[arg(long)]
    dry_run: bool,
}

/// Why a restore did not complete.
#[derive(Debug, thiserror::Error)]
enum RestoreError {
    #[error("{0}")]
    Backup(String),
    #[error(transparent)]
    Unreadable(#[from] UnreadableBackup),
    #[error(transparent)]
    Repository(#[from] RepositoryError),
    #[error("{0}")]
    Usage(String),
    #[error("{0}")]
    Node(#[from] AdminError),
    #[error("{0}. Run the same command again to finish the restore")]
    Interrupted(AdminError),
    #[error(
        "no row was restored, because these tables have other rows or tombstones, or would get the \
         rows of several tables: {tables}. Values with the same key would conflict, and one would \
         be hidden. Restore under another name with --into, select other tables with --table, or \
         accept the conflicts with --merge"
    )]
    Occupied { tables: String },
    #[error(
        "no row was restored, because table {table} accepts only conditional writes, and has rows \
         or tombstones or would get the rows of several tables. Restore under another name with \
         --into. Or stop the table's writers, run ALTER TABLE {table} WITH conditional_only = \
         false, and restore with --merge. Set the option to true again before you start the writers"
    )]
    ConditionalOnly { table: String },
    #[error(
        "no row was restored, because {cause}, so the result can hold a part of a transaction, \
         such as a debit without its credit. That happens only if transactions were running \
         {when} in these keyspaces: {keyspaces}. To continue, add --accept-split-transactions. \
         Afterwards, check that the rows written around that time agree with each other"
    )]
    SplitTransactions { cause: &'static str, when: &'static str, keyspaces: String },
    #[error(
        "the rows are restored, but not all grants: {0}. Run the same command again as a superuser \
         to finish the restore"
    )]
    Grants(AdminError),
    #[error("all tables were restored except these:\n{}", refusals.join("\n"))]
    Partial { output: String, refusals: Vec<String> },
}

/// Runs `starling restore`.
pub fn restore(args: &RestoreArgs, open: OpenBackup) -> Exit {
    let mut args = args.clone();
    if args.from.is_none() && args.sources.first().is_some_and(|source| is_url(source)) {
        args.from = Some(args.sources.remove(0).to_string_lossy().into_owned());
    }
    // A password is asked for before a large backup is read.
    if !args.dry_run
        && let Err(error) = args.admin.access()
    {
        return ended(Err(error));
    }
    // RocksDB keeps up to 64 files of each part open. If this fails, an error names the limit.
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
    let restored = if let Some(number) = args.dropped {
        args.restore_dropped(number)
    } else if let Some(url) = args.from.clone() {
        args.with_scratch(move |args, scratch| args.restore_remote(&url, scratch, open))
    } else if args.key.key_file.is_some() || args.sources.iter().any(|source| is_url(source)) {
        Err(RestoreError::Usage("name the object store of the backup with --from URL".to_owned()))
    } else if args.until.is_some() && args.changes.is_empty() {
        let why = "--until needs the change logs in a later backup: name that with --changes";
        Err(RestoreError::Usage(why.to_owned()))
    } else if args.until.is_some() || args.sources.iter().any(|source| is_archive(source)) {
        args.with_scratch(move |args, scratch| args.unpack_and_restore(scratch, open))
    } else {
        args.restore_source(&Source::local(&args.sources), open)
    };
    match restored {
        Ok(text) => match data(&text) {
            Ok(()) => Exit::Done,
            Err(_) => Exit::Failed,
        },
        Err(RestoreError::Node(error)) => ended(Err(error)),
        Err(error) => {
            if let RestoreError::Partial { output, .. } = &error {
                // The command fails in any case.
                let _ = data(output);
            }
            note(&error.to_string());
            match error {
                RestoreError::Interrupted(error) | RestoreError::Grants(error) => error.exit(),
                RestoreError::Usage(_) => Exit::Usage,
                _ => Exit::Failed,
            }
        }
    }
}

/// Parses a time with its time zone into microseconds since the Unix epoch.
fn time_us(text: &str) -> Result<i64, &'static str> {
    let time = DateTime::parse_from_rfc3339(text);
    let time = time.map_err(|_| "expected a time with its zone, such as 2027-01-05T14:04:00Z")?;
    Ok(time.timestamp_micros())
}

fn is_url(source: &Path) -> bool {
    source.to_string_lossy().contains("://") && !source.exists()
}

/// Whether a source is an archive. It may also be a pipe.
fn is_archive(source: &Path) -> bool {
    source == Path::new(STDIN) || fs::metadata(source).is_ok_and(|found| !found.is_dir())
}

/// Returns the name of a source for messages.
fn name_of(source: &Path) -> String {
    if source == Path::new(STDIN) {
        "standard input".to_owned()
    } else {
        source.display().to_string()
    }
}

/// Unpacks an archive into the new directory `folder`.
fn unpack(source: &Path, folder: &Path) -> Result<(), Box<dyn std::error::Error>> {
    fs::create_dir(folder)?;
    if source != Path::new(STDIN) {
        return Ok(archive::unpack(File::open(source)?, folder)?);
    }
    if io::stdin().is_terminal() {
        return Err("it is a terminal: redirect it from a tar archive".into());
    }
    Ok(archive::unpack(io::stdin().lock(), folder)?)
}

impl RestoreArgs {
    fn with_scratch(
        &self,
        work: impl FnOnce(&Self, &Path) -> Result<String, RestoreError> + Send + 'static,
    ) -> Result<String, RestoreError> {
        let args = self.clone();
        let work = move |scratch: &Path| work(&args, scratch);
        let failed = |why| Err(RestoreError::Backup(why));
        match scratch::with_scratch(&self.work_dir, work) {
            Ok(Some(restored)) => restored,
            Ok(None) => {
                failed("the restore was interrupted: run the same command again".to_owned())
            }
            Err(error) => failed(format!(
                "cannot create a temporary directory in {}: {error}. Use --work-dir",
                self.work_dir.display()
            )),
        }
    }

    fn unpack_and_restore(&self, scratch: &Path, open: OpenBackup) -> Result<String, RestoreError> {
        let all = [&self.sources[..], &self.changes].concat();
        let mut source = Source::local(&all);
        for (at, archive) in all.iter().enumerate().filter(|(_, it)| is_archive(it)) {
            let folder = scratch.join(format!("{at}.parts"));
            let failed = |error| RestoreError::Backup(format!("{}: {error}", name_of(archive)));
            unpack(archive, &folder).map_err(failed)?;
            source.names.push((folder.clone(), name_of(archive)));
            source.folders[at] = folder;
        }
        let folders = source.folders.split_off(self.sources.len());
        source.changes = self.until.map(|_| Changes { folders, scratch: scratch.to_owned() });
        self.restore_source(&source, open)
    }

    /// Restores a backup. With `--accept-missing`, it starts again without each damaged part.
    fn restore_source(&self, source: &Source, open: OpenBackup) -> Result<String, RestoreError> {
        let mut left_out = Vec::new();
        loop {
            let fetch = source.fetch.as_ref();
            let backup = open(&source.folders, &left_out, self.accept_missing, fetch);
            let restored = backup.map_err(Into::into).and_then(|mut backup| {
                self.replay(&mut *backup, source, &left_out)?;
                self.run(&*backup, source)
            });
            let Err(RestoreError::Unreadable(error)) = restored else { return restored };
            let why = source.renamed(error.why);
            let Some(part) = error.damaged_part else { return Err(RestoreError::Backup(why)) };
            self.leave_out(&why)?;
            left_out.push(part);
        }
    }

    /// Warns that a damaged part is left out, or fails if the user has not accepted that.
    fn leave_out(&self, why: &str) -> Result<(), RestoreError> {
        if !self.accept_missing {
            return Err(RestoreError::Backup(format!(
                "{why}. Use --accept-missing to restore from the other replicas, without the \
                 writes that only this node had"
            )));
        }
        warn(&[format!("{why}. This part is left out, with the writes that no other part has")]);
        Ok(())
    }

    /// Returns the path of the progress file in `folder`.
    fn progress_path(&self, folder: &Path) -> PathBuf {
        with_suffix(&folder.join(self.selection.file_stem()), ".json")
    }
}

/// Where the parts of a backup are.
struct Source {
    folders: Vec<PathBuf>,
    /// The temporary ones among them, with the names that the user knows.
    names: Vec<(PathBuf, String)>,
    fetch: Option<FetchTable>,
    /// The URL of the object store and the name of the backup, if it is in one.
    remote: Option<(String, String)>,
    changes: Option<Changes>,
}

impl Source {
    fn local(folders: &[PathBuf]) -> Self {
        let folders = folders.to_vec();
        Self { folders, names: Vec::new(), fetch: None, remote: None, changes: None }
    }

    /// Returns the first directory, if it is writable and outlasts the command.
    fn writable_folder(&self) -> Option<&Path> {
        let folder = self.folders.first()?;
        let is_temporary = self.names.iter().any(|(temporary, _)| folder.starts_with(temporary));
        (!is_temporary && tempfile::tempfile_in(folder).is_ok()).then_some(folder.as_path())
    }

    /// Replaces the temporary directories in a message, which are gone when the user reads it. Those
    /// of downloads stay after its start, where they can name a disk that is full.
    fn renamed(&self, message: String) -> String {
        let count = if self.remote.is_some() { 1 } else { usize::MAX };
        let rename = |message: String, (folder, name): &(PathBuf, String)| {
            message.replacen(&folder.display().to_string(), name, count)
        };
        self.names.iter().fold(message, rename)
    }
}
