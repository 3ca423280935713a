//! Reads the changes of one table between an older backup and a time, from the change logs in a
//! later backup. [`repair::changes::replay`] has the rules.
//!
//! Invariant: a replay that succeeds without warnings has read the whole log of every store that
//! may have acknowledged a write.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use repair::changes::replay::{BackupLogs, LogCopy, OutsideBackups, ReplayPlan, has_every_write};
use repair::is_sound;
use ring::StoreId;
use schema::{ChangeLog, ClusterMetadata, Table};

use super::parts::PartsError;
use crate::faults::{Faults, plant};
use crate::store::change_log::{Checkpoint, CopiedLog, StoredEntry};
use crate::store::engine::EngineError;

/// What a replay reads of a backup.
pub struct ReplayBackup<'a> {
    /// The newest metadata of its parts.
    pub metadata: &'a ClusterMetadata,
    /// Its parts.
    pub parts: Vec<ReplayPart<'a>>,
}

/// One node's part of a [`ReplayBackup`].
pub struct ReplayPart<'a> {
    /// Names the part in errors.
    pub folder: &'a Path,
    /// The time just before the checkpoint, in microseconds since the Unix epoch.
    pub taken_us: i64,
    /// The node's metadata epoch at that time.
    pub epoch: u64,
    /// The copy of the store.
    pub checkpoint: &'a dyn Checkpoint,
}

/// The changes of a table up to a time.
pub struct Replay<'a> {
    /// The backup that the changes apply to.
    pub older: ReplayBackup<'a>,
    /// The backup with the logs.
    pub later: ReplayBackup<'a>,
    /// The table, as the older backup defines it.
    pub table: &'a Table,
    /// The time, in microseconds since the Unix epoch.
    pub until_us: i64,
    /// Whether logs may be lost, as long as each write at `QUORUM` is in another one.
    pub accepts_missing: bool,
    /// Fault injection for tests.
    pub faults: Faults,
}

/// Why two backups cannot give a table as it was at a time.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum ReplayError {
    #[error("the two backups are from different clusters")]
    Clusters,
    #[error(
        "table {table} has no change log in the older backup. --until needs cdc = true since \
         before that backup"
    )]
    NoLog { table: String },
    #[error(
        "the later backup lacks the change log of table {table}, because TRUNCATE, DROP or cdc = \
         false has ended it. Restore the older backup without --until"
    )]
    LogEnded { table: String },
    #[error(
        "the older backup has writes up to {}: choose that time or a later one, or use an earlier \
         backup",
        time_text(*earliest_us)
    )]
    TooEarly { earliest_us: u64 },
    #[error(
        "the change logs of the later backup end at {}: choose that time or an earlier one, or \
         take a new backup",
        time_text(*latest_us)
    )]
    TooLate { latest_us: u64 },
    #[error(
        "some change logs of table {table} are incomplete:\n{}\nThe others have every write that \
         was acknowledged at QUORUM. Use --accept-missing to restore from them",
        losses.join("\n")
    )]
    Incomplete { table: String, losses: Vec<String> },
    #[error(
        "too many change logs of table {table} are incomplete:\n{}\nAcknowledged writes could be \
         missing. Use other backups, or restore the older one without --until",
        losses.join("\n")
    )]
    Lost { table: String, losses: Vec<String> },
    #[error("cannot sort the changes in the temporary directory: {0}. Use another --work-dir")]
    Sort(EngineError),
}

/// Takes the key and the value of an entry.
type Sink<'a> = dyn FnMut(&[u8], &[u8]) -> Result<(), EngineError> + 'a;

/// The log of each store in a backup, and the part that has it.
type Logs<'a> = BTreeMap<StoreId, (CopiedLog<'a>, &'a ReplayPart<'a>)>;

impl Replay<'_> {
    /// Passes the changes to `sink`, in no order and with duplicates. Returns a warning for each
    /// log that is lost.
    ///
    /// # Errors
    /// [`PartsError`]. The caller must then discard what `sink` has received.
    pub fn run(&self, sink: &mut Sink<'_>) -> Result<Vec<String>, PartsError> {
        let log = self.log()?;
        let older_epoch = self.older.parts.iter().map(|part| part.epoch).min().unwrap_or(0);
        let later_logs = self.later.open_logs(log)?;
        let older = self.older.describe(&self.older.open_logs(log)?, log, self.faults);
        let later = self.later.describe(&later_logs, log, self.faults);
        let Some(ended) = self.later.metadata.change_logs.ended_since(older_epoch) else {
            let losses = vec!["  many nodes have left the cluster between the backups".to_owned()];
            return Err(ReplayError::Lost { table: self.table.full_name(), losses }.into());
        };
        let mut plan = self.plan(&older, &later, &ended)?;
        plant!(self.faults, ReplayBeforeBase, plan.positions.values_mut().for_each(|at| *at = 0));
        plant!(self.faults, EndedNotCounted, plan.losses.retain(|store, _| !ended.contains(store)));

        let copies = log.fewest_copies_since(older_epoch);
        let lost = plan.losses.iter().map(|(store, loss)| (*store, loss.to_string()));
        let mut losses: BTreeMap<_, _> = lost.collect();
        self.accept(&losses, copies)?;
        for (store, position) in plan.positions {
            let (copied, part) = &later_logs[&store];
            match self.read(copied, position, sink)? {
                Ok(()) => {}
                // An upload may also lack the files of its logs. Both count as a loss.
                Err(
                    error @ (EngineError::Corrupt { .. }
                    | EngineError::Unfetched { is_damaged: true, .. }),
                ) => {
                    losses.insert(store, format!("the later backup has no readable log: {error}"));
                }
                Err(source) => return Err(PartsError::Store { part: part.folder.into(), source }),
            }
        }
        // Only now is it known whether the other logs can make up for an unreadable one.
        self.accept(&losses, copies)?;
        let warning = |(store, why): (StoreId, String)| {
            format!("writes that only {} had may be missing: {why}", self.name_of(store))
        };
        Ok(losses.into_iter().map(warning).collect())
    }

    /// Returns the table's log in the later metadata, which must be that of the older one.
    fn log(&self) -> Result<&ChangeLog, ReplayError> {
        if self.older.metadata.cluster_id != self.later.metadata.cluster_id {
            return Err(ReplayError::Clusters);
        }
        let table = self.table.full_name();
        let Some(log) = self.older.metadata.change_logs.of(self.table.id) else {
            return Err(ReplayError::NoLog { table });
        };
        self.later.metadata.change_logs.get(log.id).ok_or(ReplayError::LogEnded { table })
    }

    fn until(&self) -> u64 {
        self.until_us.try_into().unwrap_or(0)
    }

    fn plan(
        &self,
        older: &BackupLogs,
        later: &BackupLogs,
        ended: &BTreeSet<StoreId>,
    ) -> Result<ReplayPlan, ReplayError> {
        ReplayPlan::new(older, later, ended, self.until()).map_err(|outside| match outside {
            OutsideBackups::Before(earliest_us) => ReplayError::TooEarly { earliest_us },
            OutsideBackups::After(latest_us) => ReplayError::TooLate { latest_us },
        })
    }

    /// Fails unless the replay may continue without these logs.
    fn accept(&self, losses: &BTreeMap<StoreId, String>, copies: u16) -> Result<(), ReplayError> {
        let table = self.table.full_name();
        let line = |(store, why): (&StoreId, _)| format!("  {}: {why}", self.name_of(*store));
        let losses: Vec<_> = losses.iter().map(line).collect();
        if !has_every_write(losses.len(), copies) {
            Err(ReplayError::Lost { table, losses })
        } else if !losses.is_empty() && !self.accepts_missing {
            Err(ReplayError::Incomplete { table, losses })
        } else {
            Ok(())
        }
    }

    /// Passes the entries after `position` to `sink`. The inner error is that of the log.
    fn read(
        &self,
        log: &CopiedLog<'_>,
        mut position: u64,
        sink: &mut Sink<'_>,
    ) -> Result<Result<(), EngineError>, ReplayError> {
        loop {
            let page = match log.page(position, self.until()) {
                Ok(page) if !page.is_empty() => page,
                end => return Ok(end.map(drop)),
            };
            for (key, value) in &page {
                let StoredEntry { number, row, .. } = match decode(key, value) {
                    Ok(entry) => entry,
                    Err(error) => return Ok(Err(error)),
                };
                position = number;
                // An inherited entry has the time of its handover, and may be much older.
                let mut is_replayed = row.origin.is_none();
                plant!(self.faults, ReplayHandedOver, is_replayed = true);
                plant!(self.faults, SkipRepairs, is_replayed &= !row.is_repair);
                if is_replayed {
                    sink(row.key, row.value).map_err(ReplayError::Sort)?;
                }
            }
        }
    }

    fn name_of(&self, store: StoreId) -> String {
        let mut members = self.later.metadata.members.iter().chain(&self.older.metadata.members);
        let member = members.find(|member| member.store == store);
        member.map_or_else(|| "a former member".to_owned(), |member| member.internode.to_string())
    }
}

impl ReplayBackup<'_> {
    fn open_logs(&self, log: &ChangeLog) -> Result<Logs<'_>, PartsError> {
        let mut logs = Logs::new();
        for part in &self.parts {
            let failed = |source| PartsError::Store { part: part.folder.into(), source };
            let copied = CopiedLog::open(part.checkpoint, log.id).map_err(failed)?;
            logs.insert(copied.store, (copied, part));
        }
        Ok(logs)
    }

    fn describe(&self, logs: &Logs<'_>, log: &ChangeLog, faults: Faults) -> BackupLogs {
        let mut parts = BTreeMap::new();
        for (store, (copied, part)) in logs {
            let mut copy = LogCopy {
                taken_us: part.taken_us.try_into().unwrap_or(0),
                is_logging: part.epoch >= log.id.since,
                trimmed: copied.head.trimmed,
                last: copied.head.last,
            };
            plant!(faults, HolesNotChecked, copy.trimmed = 0);
            plant!(faults, LogNotConfirmed, copy.is_logging = true);
            parts.insert(*store, copy);
        }
        let members = self.metadata.members.iter().map(|member| member.store).collect();
        BackupLogs { members, parts }
    }
}

fn decode<'a>(key: &[u8], value: &'a [u8]) -> Result<StoredEntry<'a>, EngineError> {
    let entry = StoredEntry::decode(key, value)?;
    let damaged = || EngineError::Corrupt { reason: "a logged row is damaged".to_owned() };
    is_sound(entry.row.value).then_some(entry).ok_or_else(damaged)
}

/// Formats a time so that `--until` accepts it.
fn time_text(time_us: u64) -> String {
    humantime::format_rfc3339_micros(UNIX_EPOCH + Duration::from_micros(time_us)).to_string()
}
