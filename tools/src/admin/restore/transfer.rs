//! Verifies the rows of an opened backup, and sends them to the node.

use std::path::Path;
use std::time::Duration;

use api::{MAY_REAPPEAR, RestoreOutcome, RestoreTarget, RestoreTargets};
use serde_json::json;
use shell::common::print::Table;
use shell::common::screen::note;

use super::super::http::{AdminError, Answer, retry};
use super::super::outcome::report_restore;
use super::super::throttle::Throttle;
use super::super::warn;
use super::occupied::merge_warnings;
use super::progress::{Progress, ProgressFile};
use super::selection::Selection;
use super::{RestoreArgs, RestoreError, Source, StoredPiece, StoredRows};

/// How long a node may be unreachable or busy before the command gives up.
pub(super) const PATIENCE: Duration = Duration::from_mins(1);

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
        self.check_cut(backup, &selection)?;
        let roles = self.read_roles(backup)?;
        if self.dry_run {
            let counts = check(backup, &selection, true)?;
            if counts.is_empty() && !selection.is_whole() {
                return Err(RestoreError::Backup("the backup has no such table".to_owned()));
            }
            note("note: the target tables were not checked, so a restore may still be refused");
            return Ok(self.shown(
                counts.iter().map(|((keyspace, name), rows)| (format!("{keyspace}.{name}"), *rows)),
            ));
        }
        if roles.is_some() && keyspaces.is_empty() && selection.query().is_empty() {
            self.send_roles(roles.as_deref(), &selection)?;
            return Ok(self.shown([].into_iter()));
        }
        let path = self.progress_path(source.writable_folder().unwrap_or(&self.work_dir));
        let until = self.until.map(|until_us| format!(" until {until_us}"));
        let origin = backup.origin() + &until.unwrap_or_default();
        let noted = Progress::read(&path).filter(|noted| noted.origin == origin);
        self.check_targets(backup, &selection, noted.as_ref())?;
        // A resumed restore has already verified the backup. The nodes verify dropped rows.
        let resumed = noted.as_ref().filter(|noted| noted.backup == backup.name());
        let is_checked = resumed.map_or(Ok(false), |noted| noted.can_continue(&self.admin))?;
        if !is_checked && self.dropped.is_none() {
            check(backup, &selection, false)?;
        }
        let mut targets = self.targets(backup, &selection)?;
        let place = |to: &RestoreTarget| {
            stored.iter().position(|own| own.0 == to.keyspace && own.1 == to.name)
        };
        targets.tables.sort_by_cached_key(place);
        warn(&targets.warnings);
        self.warn_of_roles(backup, &targets);
        self.note_split_transactions(&stored, &selection, &targets);
        let mut progress = Progress {
            backup: backup.name(),
            origin,
            cluster: targets.cluster_id.clone(),
            tables: targets.tables.clone(),
            remote: source.remote.clone(),
            ..Progress::default()
        };
        let sent = self.refuse_occupied(&targets, noted.as_ref()).and_then(|()| {
            if let Some(noted) = noted {
                progress.inherit(noted);
            }
            self.send_roles(roles.as_deref(), &selection)?;
            self.fill(backup, &selection, &targets, &mut progress, &path)
        });
        let outcome = RestoreOutcome {
            subject: RestoreTarget::subject(&progress.tables),
            rows: progress.rows.iter().sum(),
            error: sent.as_ref().err().map(|error| source.renamed(error.to_string())),
        };
        report_restore(&self.admin, &outcome);
        sent
    }

    /// Sends the rows and returns the grants. `path` is that of the progress file.
    fn fill(
        &self,
        backup: &dyn StoredRows,
        selection: &Selection,
        targets: &RestoreTargets,
        progress: &mut Progress,
        path: &Path,
    ) -> Result<String, RestoreError> {
        // The rows of an earlier attempt are no reason for a warning. The warnings advise a
        // TRUNCATE, which could evict dropped rows.
        let is_foreign =
            |to: &&RestoreTarget| self.dropped.is_none() && (self.merge || to.lives_on);
        let foreign = targets.tables.iter().filter(is_foreign);
        if let Some([before, _]) = &merge_warnings(foreign, &targets.occupied) {
            note(before);
        }
        let mut file = ProgressFile::lock(path);
        self.send(backup, progress, &mut file)?;
        // Until now, a missing grant has kept the application away from the unfinished table.
        self.finish_grants(backup, selection, &targets.grants_due)?;
        file.remove();
        let merged = progress.tables.iter().zip(&progress.rows).filter(|(_, rows)| **rows > 0);
        let merged = merged.map(|(table, _)| table).filter(is_foreign);
        if let Some([_, after]) = &merge_warnings(merged, &targets.occupied) {
            note(after);
        }
        self.summary(progress)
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
        let answer = Answer::post_schema(
            &self.admin,
            "/api/restore/tables",
            &query,
            RENUMBERS,
            &backup.metadata(),
            backup.tables().len(),
        )?;
        Ok(answer.read_as()?.0)
    }

    fn send(
        &self,
        backup: &dyn StoredRows,
        progress: &mut Progress,
        file: &mut ProgressFile,
    ) -> Result<(), RestoreError> {
        let mut pace = Throttle::new();
        while let Some(at) = progress.next_table() {
            let target = progress.tables[at].clone();
            let table = (target.keyspace.clone(), target.name.clone());
            let (from, new_ids) = (progress.from.as_deref(), target.columns.as_ref());
            let mut piece = backup.piece(&table, from, new_ids, target.lives_on)?;
            if piece.count > 0 {
                if progress.begin(&target) {
                    file.store(progress);
                }
                match self.send_piece(&target, backup.taken_us(), &piece.rows) {
                    Err(AdminError::Refused { message, .. }) if message.contains(MAY_REAPPEAR) => {
                        piece = StoredPiece::refused(message);
                    }
                    sent => sent.map_err(RestoreError::Interrupted)?,
                }
            }
            progress.advance(at, piece);
            file.store(progress);
            pace.tell(|| format!("{}: {} rows", target.into, progress.rows[at]));
        }
        Ok(())
    }

    /// Sends a chunk, retrying until the node accepts it or `PATIENCE` has elapsed.
    fn send_piece(&self, to: &RestoreTarget, taken_us: i64, rows: &[u8]) -> Result<(), AdminError> {
        let mut query = vec![("table", to.table.to_string()), ("epoch", to.epoch.to_string())];
        query.extend(to.lives_on.then(|| ("taken_us", taken_us.to_string())));
        let send = || Answer::post_bytes(&self.admin, "/api/restore/rows", &query, rows);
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
