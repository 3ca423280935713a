//! `starling restore`: sends the rows of a backup to a node, which has all replicas merge them.
//!
//! ```text
//! unpack    tar archives go into a temporary directory, and so do the files of an object store
//! check     read all rows before sending any, so that a corrupt backup changes nothing
//! tables    the node creates missing tables and rejects incompatible ones
//! roles     with --roles, the node creates the missing roles
//! rows      sent in chunks; a progress file next to the backup records the position
//! ```
//!
//! Merging rows is idempotent. A chunk whose response was lost is therefore resent, and an
//! interrupted restore resumes from its progress file. The caller supplies the backup reader: see
//! [`StoredRows`].

mod archive;
mod progress;
mod remote;
mod roles;
mod scratch;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use api::{RestoreTarget, RestoreTargets};
use backup_store::{Location, Repository};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::json;
use shell::Exit;
use shell::common::file_name::with_suffix;
use shell::common::print::Table;
use shell::common::screen::{data, note};
use shell::common::state_file::{StateError, StateFile};

use self::progress::Progress;
use super::http::{AdminError, Answer, retry};
use super::throttle::Throttle;
use super::{AdminArgs, ended, warn};

pub use scratch::remove_abandoned_restores;

/// The name of standard input on the command line.
const STDIN: &str = "-";

/// How long a node may be unreachable or busy before the command gives up.
const PATIENCE: Duration = Duration::from_mins(1);

/// The header that tells the node that this program obeys [`RestoreTarget::columns`].
const RENUMBERS: (&str, &str) = ("starling-renumbers-columns", "1");

/// `starling restore`.
#[derive(Debug, Clone, clap::Args)]
pub struct RestoreArgs {
    #[command(flatten)]
    admin: AdminArgs,
    /// A backup directory that contains the parts of all nodes, or the directory of each part. A
    /// file is read as a tar archive, and `-` reads one from standard input. With --from, the name
    /// of a backup; the default is the newest.
    #[arg(value_name = "BACKUP", required_unless_present = "from")]
    sources: Vec<PathBuf>,
    /// Read the backup from the object store at this URL, as `starling backup --to` wrote it.
    #[arg(long, value_name = "URL")]
    from: Option<String>,
    /// Keep temporary files in DIR. Archives need as much space as they have, and --from needs that
    /// of a few SSTables per node.
    #[arg(long, value_name = "DIR", default_value = ".")]
    work_dir: PathBuf,
    /// Restore only this keyspace.
    #[arg(long, conflicts_with = "table")]
    keyspace: Option<String>,
    /// Restore only this table.
    #[arg(long, value_name = "KEYSPACE.TABLE", value_parser = table)]
    table: Option<(String, String)>,
    /// Restore the keyspace or table under this name instead of its original one.
    #[arg(long, value_name = "NAME")]
    into: Option<String>,
    /// Also restore the roles that the cluster lacks, with their passwords, grants and identities.
    #[arg(long)]
    roles: bool,
    /// Continue even if the parts of some nodes are missing. Writes that only those nodes had will
    /// not be restored.
    #[arg(long)]
    accept_missing: bool,
    /// Only verify the backup and list its contents.
    #[arg(long)]
    dry_run: bool,
}

/// Parses `keyspace.table`.
fn table(text: &str) -> Result<(String, String), &'static str> {
    let (keyspace, table) = text.split_once('.').ok_or("expected KEYSPACE.TABLE")?;
    Ok((keyspace.to_owned(), table.to_owned()))
}

/// A reader for the contents of a backup.
pub trait StoredRows {
    /// A unique name for the backup.
    fn name(&self) -> String;

    /// When it was taken, in microseconds since the Unix epoch.
    fn taken_us(&self) -> i64;

    /// The serialized table metadata that the node needs.
    fn metadata(&self) -> Vec<u8>;

    /// Like [`Self::metadata`], with the password hashes of the roles.
    ///
    /// # Errors
    /// Returns a message if they cannot be read.
    fn metadata_with_passwords(&self) -> Result<Vec<u8>, String>;

    /// The number of roles other than `admin`.
    fn role_count(&self) -> usize;

    /// Whether the backup has any keyspace.
    fn has_keyspaces(&self) -> bool;

    /// Keyspace and name of each table, in the order in which they are stored.
    fn tables(&self) -> Vec<(String, String)>;

    /// Reads the next chunk of a table's rows. `from` is the `rest` of the previous chunk.
    /// `new_ids` maps the column ids of the backup to those of the target table, if they differ.
    /// `lives_on` tells whether the target is the table that was backed up, and was not truncated.
    ///
    /// # Errors
    /// Returns a message if the rows cannot be read.
    fn piece(
        &self,
        table: &(String, String),
        from: Option<&[u8]>,
        new_ids: Option<&BTreeMap<u32, u32>>,
        lives_on: bool,
    ) -> Result<StoredPiece, String>;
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
}

/// Keyspace and name of a table, and how many rows it has.
type Counted = ((String, String), u64);

/// Why a restore did not complete.
#[derive(Debug, thiserror::Error)]
enum RestoreError {
    #[error("{0}")]
    Backup(String),
    #[error("{0}")]
    Usage(String),
    #[error("{0}")]
    Node(#[from] AdminError),
    #[error("{0}. Run the same command again to finish the restore")]
    Interrupted(AdminError),
}

/// Writes the absent SSTable with this path, or says why it cannot.
pub type FetchTable = Arc<dyn Fn(&Path) -> Result<(), String> + Send + Sync>;

/// Opens the parts in some directories. The flag allows missing parts. With a [`FetchTable`], the
/// parts have no SSTables.
pub type OpenBackup =
    fn(&[PathBuf], bool, Option<&FetchTable>) -> Result<Box<dyn StoredRows>, String>;

/// Runs `starling restore`.
pub fn restore(args: &RestoreArgs, open: OpenBackup) -> Exit {
    // A password is asked for before a large backup is read.
    if !args.dry_run
        && let Err(error) = args.admin.access()
    {
        return ended(Err(error));
    }
    // RocksDB keeps up to 64 files of each part open. If this fails, an error names the limit.
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
    let restored = if let Some(url) = args.from.clone() {
        args.with_scratch(move |args, scratch| args.restore_remote(&url, scratch, open))
    } else if args.sources.iter().any(|source| is_archive(source)) {
        args.with_scratch(move |args, scratch| args.unpack_and_restore(scratch, open))
    } else {
        args.restore_folders(&args.sources, open)
    };
    match restored {
        Ok(text) => match data(&text) {
            Ok(()) => Exit::Done,
            Err(_) => Exit::Failed,
        },
        Err(RestoreError::Node(error)) => ended(Err(error)),
        Err(error) => {
            note(&error.to_string());
            match error {
                RestoreError::Interrupted(error) => error.exit(),
                RestoreError::Usage(_) => Exit::Usage,
                _ => Exit::Failed,
            }
        }
    }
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
        let mut folders = self.sources.clone();
        for (at, source) in self.sources.iter().enumerate().filter(|(_, it)| is_archive(it)) {
            folders[at] = scratch.join(format!("{at}.parts"));
            let failed = |error| RestoreError::Backup(format!("{}: {error}", name_of(source)));
            unpack(source, &folders[at]).map_err(failed)?;
        }
        // The temporary directory is gone when the user reads a message, so it names the archive.
        let rename = |message: String, (source, folder): (&PathBuf, &PathBuf)| {
            message.replace(&folder.display().to_string(), &name_of(source))
        };
        self.restore_folders(&folders, open).map_err(|error| match error {
            RestoreError::Backup(why) => {
                RestoreError::Backup(self.sources.iter().zip(&folders).fold(why, rename))
            }
            error => error,
        })
    }

    fn restore_remote(
        &self,
        url: &str,
        scratch: &Path,
        open: OpenBackup,
    ) -> Result<String, RestoreError> {
        let location = url.parse::<Location>().map_err(|it| RestoreError::Usage(it.to_string()))?;
        if self.sources.len() > 1 {
            return Err(RestoreError::Usage("--from takes the name of one backup".to_owned()));
        }
        let url = location.to_string();
        // An interrupted restore continues with its backup, even if there is a newer one by now.
        let begun = Progress::read(&self.note_path(&self.work_dir)).and_then(|it| it.remote);
        let begun = begun.filter(|(own, _)| *own == url).map(|(_, name)| name);
        let name = self.sources.first().map(|it| it.to_string_lossy().into_owned()).or(begun);
        let failed = |error: &dyn Display| RestoreError::Backup(error.to_string());
        let repository = Repository::connect(location).map_err(|it| failed(&it))?;
        let stored = repository.backup(name.as_deref()).map_err(|it| failed(&it))?;
        let fetch = remote::lay_out(repository, &stored, scratch, self.accept_missing);
        let (fetch, remote) = (fetch.map_err(|it| failed(&it))?, (url.clone(), stored.name));
        let backup = open(&[scratch.to_owned()], self.accept_missing, Some(&fetch));
        let restored = backup
            .map_err(RestoreError::Backup)
            .and_then(|it| self.run(&*it, &self.work_dir, Some(remote)));
        // A message begins with the directory of a part, which is gone when the user reads it.
        restored.map_err(|error| match error {
            RestoreError::Backup(why) => match why.strip_prefix(&*scratch.to_string_lossy()) {
                Some(rest) => RestoreError::Backup(format!("{url}{rest}")),
                None => RestoreError::Backup(why),
            },
            error => error,
        })
    }

    fn restore_folders(
        &self,
        folders: &[PathBuf],
        open: OpenBackup,
    ) -> Result<String, RestoreError> {
        let backup = open(folders, self.accept_missing, None).map_err(RestoreError::Backup)?;
        self.run(backup.as_ref(), &folders[0], None)
    }

    /// Restores an opened backup. The progress file is kept in `folder`, and records `remote`.
    fn run(
        &self,
        backup: &dyn StoredRows,
        folder: &Path,
        remote: Option<(String, String)>,
    ) -> Result<String, RestoreError> {
        let roles = self.read_roles(backup)?;
        if self.dry_run {
            let counts = self.check(backup)?;
            let is_whole = self.table.is_none() && self.keyspace.is_none();
            if counts.is_empty() && !is_whole {
                return Err(RestoreError::Backup("the backup has no such table".to_owned()));
            }
            return Ok(self.shown(
                counts.iter().map(|((keyspace, name), rows)| (format!("{keyspace}.{name}"), *rows)),
            ));
        }
        if roles.is_some() && !backup.has_keyspaces() && self.selection().is_empty() {
            return self.send_roles(roles.as_deref()).map(|()| self.shown([].into_iter()));
        }
        let path = self.note_path(folder);
        let noted = Progress::read(&path).filter(|noted| noted.backup == backup.name());
        // A resumed restore has already verified the backup.
        if noted.is_none() {
            self.check(backup)?;
        }
        let mut targets = self.targets(backup)?;
        let stored = backup.tables();
        let place = |it: &RestoreTarget| {
            stored.iter().position(|own| own.0 == it.keyspace && own.1 == it.name)
        };
        targets.tables.sort_by_cached_key(place);
        warn(&targets.warnings);
        self.send_roles(roles.as_deref())?;
        let mut progress = Progress {
            backup: backup.name(),
            cluster: targets.cluster_id,
            tables: targets.tables,
            rows: Vec::new(),
            from: None,
            remote,
        };
        if let Some(noted) = noted.filter(|noted| noted.is_of(&progress)) {
            note(&format!("resuming after {} rows", noted.rows.iter().sum::<u64>()));
            progress = noted;
        }
        self.send(backup, &mut progress, &path)?;
        let tables = progress.tables.iter().map(|table| table.into.clone());
        Ok(self.shown(tables.zip(progress.rows)))
    }

    /// Reads and counts all selected rows.
    fn check(&self, backup: &dyn StoredRows) -> Result<Vec<Counted>, RestoreError> {
        let mut pace = Throttle::new();
        let mut counts = Vec::new();
        for table in backup.tables().into_iter().filter(|table| self.is_wanted(table)) {
            let (mut rows, mut from) = (0, None);
            loop {
                let piece = backup
                    .piece(&table, from.as_deref(), None, true)
                    .map_err(RestoreError::Backup)?;
                rows += piece.count;
                pace.tell(|| format!("checking {}.{}: {rows} rows", table.0, table.1));
                match piece.rest {
                    Some(rest) => from = Some(rest),
                    None => break,
                }
            }
            counts.push((table, rows));
        }
        Ok(counts)
    }

    fn is_wanted(&self, (keyspace, name): &(String, String)) -> bool {
        match (&self.table, &self.keyspace) {
            (Some((of, table)), _) => of == keyspace && table == name,
            (None, Some(wanted)) => wanted == keyspace,
            (None, None) => true,
        }
    }

    /// Returns the query parameters that select and rename tables.
    fn selection(&self) -> Vec<(&'static str, String)> {
        let table = self.table.as_ref();
        let keyspace = table.map(|(keyspace, _)| keyspace).or(self.keyspace.as_ref());
        let words = [
            ("keyspace", keyspace),
            ("table", table.map(|(_, table)| table)),
            ("into", self.into.as_ref()),
        ];
        words.into_iter().filter_map(|(name, word)| Some((name, word?.clone()))).collect()
    }

    /// Asks the node to create the missing tables.
    fn targets(&self, backup: &dyn StoredRows) -> Result<RestoreTargets, RestoreError> {
        let mut query = vec![("taken_us", backup.taken_us().to_string())];
        query.extend(self.selection());
        let answer = Answer::post_bytes(
            &self.admin,
            "/api/restore/tables",
            &query,
            // A node that demands a login says so before a large body is sent.
            &[RENUMBERS, ("expect", "100-continue")],
            &backup.metadata(),
        )?;
        Ok(answer.read_as()?.0)
    }

    fn send(
        &self,
        backup: &dyn StoredRows,
        progress: &mut Progress,
        path: &Path,
    ) -> Result<(), RestoreError> {
        let mut pace = Throttle::new();
        let mut can_note = true;
        let mut file = StateFile::at(path);
        // The backup may be read-only, or being restored into another cluster at the same time.
        let is_in_use = matches!(file.lock(), Err(StateError::InUse));
        while let Some(at) = progress.next_table() {
            let target = progress.tables[at].clone();
            let table = (target.keyspace.clone(), target.name.clone());
            let (from, new_ids) = (progress.from.as_deref(), target.columns.as_ref());
            let piece = backup.piece(&table, from, new_ids, target.lives_on);
            let piece = piece.map_err(RestoreError::Backup)?;
            if piece.count > 0 {
                self.send_piece(&target, backup.taken_us(), &piece.rows)?;
            }
            progress.advance(at, piece);
            let stored = if is_in_use { Err(StateError::InUse) } else { file.store(progress) };
            if let Err(error) = stored
                && std::mem::take(&mut can_note)
            {
                let path = path.display();
                note(&format!(
                    "cannot write {path}: {error}; if this restore is interrupted, it will start \
                     over"
                ));
            }
            pace.tell(|| format!("{}: {} rows", target.into, progress.rows[at]));
        }
        if !is_in_use {
            let _ = file.remove();
        }
        Ok(())
    }

    /// Sends a chunk, retrying until the node accepts it or `PATIENCE` has elapsed.
    fn send_piece(
        &self,
        to: &RestoreTarget,
        taken_us: i64,
        rows: &[u8],
    ) -> Result<(), RestoreError> {
        let mut query = vec![("table", to.table.to_string()), ("epoch", to.epoch.to_string())];
        query.extend(to.lives_on.then(|| ("taken_us", taken_us.to_string())));
        let send = || Answer::post_bytes(&self.admin, "/api/restore/rows", &query, &[], rows);
        retry(PATIENCE, send).map(drop).map_err(RestoreError::Interrupted)
    }

    /// Returns the path of the progress file. Each combination of source and target has a separate
    /// file.
    fn note_path(&self, folder: &Path) -> PathBuf {
        let table = self.table.as_ref().map(|(keyspace, table)| format!("{keyspace}.{table}"));
        let what = table.or(self.keyspace.clone()).unwrap_or_else(|| "all".to_owned());
        let into = self.into.as_ref().map(|into| format!("-into-{into}")).unwrap_or_default();
        let name = format!("restored-{what}{into}").replace('/', "_");
        with_suffix(&folder.join(name), ".json")
    }

    fn shown(&self, tables: impl Iterator<Item = (String, u64)>) -> String {
        let mut tables: Vec<_> = tables.collect();
        tables.sort_by(|one, other| one.0.cmp(&other.0));
        let tables = tables.into_iter();
        if self.admin.json {
            let tables = tables.map(|(table, rows)| json!({ "table": table, "rows": rows }));
            return format!("{}\n", json!({ "tables": tables.collect::<Vec<_>>() }));
        }
        let mut shown = Table::new(["table", "rows"]);
        tables.for_each(|(table, rows)| shown.line([table.as_str(), &rows.to_string()]));
        shown.align_right(1);
        shown.text()
    }
}
