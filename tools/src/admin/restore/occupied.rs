//! Keeps a restore from hiding one value behind another.
//!
//! Rows that were written after a TRUNCATE, or into another table, do not know the rows of the
//! backup. Values with the same key would conflict, and most reads show only one of them.
//!
//! Invariant: without `--merge`, rows go only into a table that is empty, that the backup was taken
//! from, or that was empty when an unfinished restore of the same data began to fill it. Restored
//! rows ignore locks, so a table with `conditional_only` must be or have been empty in any case.

use api::{RestoreTarget, RestoreTargets};

use super::super::http::{AdminError, Answer};
use super::super::warn;
use super::progress::Progress;
use super::selection::Selection;
use super::{RestoreArgs, RestoreError, StoredRows};

impl RestoreArgs {
    /// Refuses occupied targets and split transactions before the backup is verified, and before
    /// any table is created.
    pub(super) fn check_targets(
        &self,
        backup: &dyn StoredRows,
        selection: &Selection,
        noted: Option<&Progress>,
    ) -> Result<(), RestoreError> {
        let (path, query) = ("/api/restore/tables/check", selection.query());
        let answer = match Answer::post_bytes(&self.admin, path, &query, &backup.metadata()) {
            // The targets are checked again before any row is sent.
            // A node without this route has no transactions.
            Err(AdminError::Refused { message, .. }) if message.starts_with("404") => return Ok(()),
            answer => answer?,
        };
        let (targets, _): (RestoreTargets, _) = answer.read_as()?;
        self.refuse_occupied(&targets, noted).inspect_err(|_| warn(&targets.warnings))?;
        self.check_instant(backup, selection, &targets)
    }

    /// Fails if values could conflict, unless the user has accepted that. `noted` is an unfinished
    /// restore of the same data.
    pub(super) fn refuse_occupied(
        &self,
        targets: &RestoreTargets,
        noted: Option<&Progress>,
    ) -> Result<(), RestoreError> {
        if self.until.is_some() && targets.tables.iter().any(|to| to.lives_on) {
            let why = "--until cannot set a table back in place: name another table with --into";
            return Err(RestoreError::Usage(why.to_owned()));
        }
        let mut filled = with_other_rows(targets, noted);
        if let Some(to) = filled.find(|to| targets.conditional_only.contains(&to.table)) {
            return Err(RestoreError::ConditionalOnly { table: to.into.clone() });
        }
        let mut names: Vec<_> = contested(targets, noted).map(|to| to.into.as_str()).collect();
        if self.merge || names.is_empty() {
            return Ok(());
        }
        names.sort_unstable();
        names.dedup();
        Err(RestoreError::Occupied { tables: names.join(", ") })
    }
}

/// Returns what to say before and after a restore into tables that have data.
pub(super) fn merge_warnings<'a>(
    tables: impl Iterator<Item = &'a RestoreTarget>,
    occupied: &[u32],
) -> Option<[String; 2]> {
    let filled: Vec<_> = tables.filter(|to| occupied.contains(&to.table)).collect();
    let names: Vec<_> = filled.iter().map(|to| to.into.as_str()).collect();
    let names = Some(names.join(", ")).filter(|names| !names.is_empty())?;
    let advice = "To get such rows back, restore under another name with --into, or TRUNCATE the \
                  table and restore again";
    let before = if filled.iter().all(|to| to.lives_on) {
        "Rows that were deleted or updated since the backup will stay so"
    } else {
        "Values with the same key will conflict, and one of them can be hidden"
    };
    Some([
        format!("warning: the backup will be merged with the data in {names}. {before}. {advice}"),
        format!(
            "warning: no DELETE or UPDATE in {names} was undone, although the counts include \
             their rows. {advice}"
        ),
    ])
}

/// Returns the targets in which restored rows would meet rows with another history.
fn contested<'a>(
    targets: &'a RestoreTargets,
    noted: Option<&'a Progress>,
) -> impl Iterator<Item = &'a RestoreTarget> {
    with_other_rows(targets, noted).filter(move |to| !to.lives_on || is_shared(targets, to))
}

/// Returns the targets in which restored rows would meet rows that this restore has not sent there.
fn with_other_rows<'a>(
    targets: &'a RestoreTargets,
    noted: Option<&'a Progress>,
) -> impl Iterator<Item = &'a RestoreTarget> {
    let noted = noted.filter(|noted| noted.cluster == targets.cluster_id);
    targets.tables.iter().filter(move |to| {
        let is_begun = noted.is_some_and(|noted| noted.has_begun(to));
        is_shared(targets, to) || (targets.occupied.contains(&to.table) && !is_begun)
    })
}

/// Whether several tables of the backup have this target.
fn is_shared(targets: &RestoreTargets, to: &RestoreTarget) -> bool {
    targets.tables.iter().filter(|other| other.table == to.table).count() > 1
}

#[cfg(test)]
mod tests {
    use super::super::progress::tests::target;
    use super::*;

    fn count(tables: &[RestoreTarget], occupied: &[u32], noted: Option<&Progress>) -> usize {
        let targets = RestoreTargets {
            tables: tables.to_vec(),
            occupied: occupied.to_vec(),
            ..RestoreTargets::default()
        };
        contested(&targets, noted).count()
    }

    #[test]
    fn rows_with_another_history_are_contested() {
        let original = RestoreTarget { lives_on: true, ..target("a") };
        assert_eq!(count(&[target("a")], &[2], None), 0);
        assert_eq!(count(&[original], &[1], None), 0);
        assert_eq!(count(&[target("a")], &[1], None), 1);
        assert_eq!(count(&[target("a"), target("b")], &[], None), 2, "both have one target");
    }

    #[test]
    fn the_original_table_has_other_rows_unless_this_restore_has_filled_it() {
        let original = RestoreTarget { lives_on: true, ..target("a") };
        let mut noted = Progress::default();
        noted.begin(&original);
        let targets = RestoreTargets {
            tables: vec![original],
            occupied: vec![1],
            ..RestoreTargets::default()
        };
        assert_eq!(
            [None, Some(&noted)].map(|noted| with_other_rows(&targets, noted).count()),
            [1, 0]
        );
    }

    #[test]
    fn an_unfinished_restore_excuses_only_the_table_epochs_that_it_has_begun() {
        let mut noted = Progress { tables: vec![target("a")], ..Progress::default() };
        assert_eq!(count(&[target("a")], &[1], Some(&noted)), 1);
        noted.begin(&target("a"));
        assert_eq!(count(&[target("a")], &[1], Some(&noted)), 0);
        let truncated = RestoreTarget { epoch: 1, ..target("a") };
        assert_eq!(count(&[truncated], &[1], Some(&noted)), 1);
        noted.cluster = Some("another".to_owned());
        assert_eq!(count(&[target("a")], &[1], Some(&noted)), 1);
    }
}
