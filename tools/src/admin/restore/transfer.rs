//! Verifies the rows of an opened backup, and sends them to the node.

use std::path::Path;
use std::time::Duration;

use api::{MAY_REAPPEAR, RestoreOutcome, RestoreTarget, RestoreTargets};
use serde_json::json;
use shell::common::print::Table;
use shell::common::screen::note;
use shell::common::state_file::{StateError, StateFile};

use super::super::http::{AdminError, Answer, retry};
use super::super::outcome::report_restore;
use super::super::throttle::Throttle;
use super::super::warn;
use super::progress::Progress;
use super::selection::Selection;
use super::{RestoreArgs, RestoreError, Source, StoredPiece, StoredRows};

/// How long a node may be unreachable or busy before the command gives up.
const PATIENCE: Duration = Duration::from_mins(1);

/// The header that tells the node that this program obeys [`RestoreTarget::columns`].
const RENUMBERS: (&str, &str) = ("starling-renumbers-columns", "1");

/// Keyspace and name of a table, and how many rows it has.
type Counted = ((String, String), u64);

impl RestoreArgs {
    /// Restores an opened backup, and returns the output.
    pub(super) fn run(
        &self,
        backup: &dyn StoredRows,
        source: &Source,
    ) -> Result<String, RestoreError> {
        let (keyspaces, stored) = (backup.keyspaces(), backup.tables());
        let selection = self.selection.resolve(&keyspaces, &stored);
        let roles = self.read_roles(backup)?;
        if self.dry_run {
            let counts = check(backup, &selection, true)?;
            if counts.is_empty() && !selection.is_whole() {
                return Err(RestoreError::Backup("the backup has no such table".to_owned()));
            }
            return Ok(self.shown(
                counts.iter().map(|((keyspace, name), rows)| (format!("{keyspace}.{name}"), *rows)),
            ));
        }
        if roles.is_some() && keyspaces.is_empty() && selection.query().is_empty() {
            self.send_roles(roles.as_deref(), &selection)?;
            return Ok(self.shown([].into_iter()));
        }
        let folder = if source.remote.is_some() { &self.work_dir } else { &source.folders[0] };
        let path = self.progress_path(folder);
        let noted = Progress::read(&path).filter(|noted| noted.backup == backup.name());
        // A resumed restore has already verified the backup.
        if !noted.as_ref().map_or(Ok(false), |noted| noted.can_continue(&self.admin))? {
            check(backup, &selection, false)?;
        }
        let mut targets = self.targets(backup, &selection)?;
        let place = |it: &RestoreTarget| {
            stored.iter().position(|own| own.0 == it.keyspace && own.1 == it.name)
        };
        targets.tables.sort_by_cached_key(place);
        warn(&targets.warnings);
        let occupied = &targets.occupied;
        if let Some([before, _]) = &merge_warnings(targets.tables.iter(), occupied) {
            note(before);
        }
        let mut progress = Progress {
            backup: backup.name(),
            cluster: targets.cluster_id,
            tables: targets.tables,
            remote: source.remote.clone(),
            ..Progress::default()
        };
        if let Some(noted) = noted.filter(|noted| noted.is_of(&progress)) {
            note(&format!("resuming after {} rows", noted.rows.iter().sum::<u64>()));
            progress = noted;
        }
        let sent = self.send_roles(roles.as_deref(), &selection);
        let sent = sent.and_then(|()| self.send(backup, &mut progress, &path));
        let sent = sent.and_then(|()| {
            let merged = progress.tables.iter().zip(&progress.rows).filter(|(_, rows)| **rows > 0);
            if let Some([_, after]) = &merge_warnings(merged.map(|(table, _)| table), occupied) {
                note(after);
            }
            self.summary(&progress)
        });
        let outcome = RestoreOutcome {
            subject: RestoreTarget::subject(&progress.tables),
            rows: progress.rows.iter().sum(),
            error: sent.as_ref().err().map(|error| source.renamed(error.to_string())),
        };
        report_restore(&self.admin, &outcome);
        sent
    }

    /// Returns the output of a restore that has reached its last table.
    fn summary(&self, progress: &Progress) -> Result<String, RestoreError> {
        let tables = progress.tables.iter().map(|table| table.into.clone());
        let output = self.shown(tables.zip(progress.rows.iter().copied()));
        if progress.refusals.is_empty() {
            return Ok(output);
        }
        Err(RestoreError::Partial { output, refusals: progress.refusals.clone() })
    }

    /// Asks the node to create the missing tables.
    fn targets(
        &self,
        backup: &dyn StoredRows,
        selection: &Selection,
    ) -> Result<RestoreTargets, RestoreError> {
        let mut query = vec![("taken_us", backup.taken_us().to_string())];
        query.extend(selection.query());
        let answer = Answer::post_bytes(
            &self.admin,
            "/api/restore/tables",
            &query,
            &[RENUMBERS],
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
            let mut piece = backup.piece(&table, from, new_ids, target.lives_on)?;
            if piece.count > 0 {
                match self.send_piece(&target, backup.taken_us(), &piece.rows) {
                    Err(AdminError::Refused { message, .. }) if message.contains(MAY_REAPPEAR) => {
                        piece = StoredPiece::refused(message);
                    }
                    sent => sent.map_err(RestoreError::Interrupted)?,
                }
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
    fn send_piece(&self, to: &RestoreTarget, taken_us: i64, rows: &[u8]) -> Result<(), AdminError> {
        let mut query = vec![("table", to.table.to_string()), ("epoch", to.epoch.to_string())];
        query.extend(to.lives_on.then(|| ("taken_us", taken_us.to_string())));
        let send = || Answer::post_bytes(&self.admin, "/api/restore/rows", &query, &[], rows);
        retry(PATIENCE, send).map(drop)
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

/// Reads and counts all selected rows. Only a dry run fails on a table that a restore leaves out.
fn check(
    backup: &dyn StoredRows,
    selection: &Selection,
    is_dry_run: bool,
) -> Result<Vec<Counted>, RestoreError> {
    let mut pace = Throttle::new();
    let mut counts = Vec::new();
    for table in backup.tables().into_iter().filter(|table| selection.contains(table)) {
        let (mut rows, mut from) = (0, None);
        loop {
            let piece = backup.piece(&table, from.as_deref(), None, true)?;
            if is_dry_run && let Some(why) = piece.refusal {
                return Err(RestoreError::Backup(why));
            }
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

/// Returns what to say before and after a restore into tables that have data.
fn merge_warnings<'a>(
    tables: impl Iterator<Item = &'a RestoreTarget>,
    occupied: &[u32],
) -> Option<[String; 2]> {
    let has_data = |target: &&RestoreTarget| occupied.contains(&target.table);
    let names: Vec<_> = tables.filter(has_data).map(|it| it.into.as_str()).collect();
    let names = Some(names.join(", ")).filter(|names| !names.is_empty())?;
    let advice = "To get such rows back, restore under another name with --into, or TRUNCATE the \
                  table and restore again";
    Some([
        format!(
            "warning: the backup will be merged with the data in {names}. Rows that were deleted \
             or updated since the backup will stay so. {advice}"
        ),
        format!(
            "warning: no DELETE or UPDATE in {names} was undone, although the counts include \
             their rows. {advice}"
        ),
    ])
}
