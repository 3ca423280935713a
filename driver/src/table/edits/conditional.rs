//! Renews a row of a merge table and edits it, in one batch that tests all of its values.
//!
//! A plain write is not ordered with conditions, so other clients' renewals would undo the edit.
//!
//! Invariant: a batch with an edit is not repeated after an unknown outcome.

use std::time::Duration;

use types::Consistency;

use super::RowEditor;
use super::attempts::{Attempts, Repetition};
use super::expiry::Groups;
use super::layout::StoredRow;
use super::renewal::{NamedValues, Renewal};
use super::terms::ColumnEdit;
use super::write::{Using, Write};
use crate::pace::{Backoff, now};
use crate::table::cells::Cells;
use crate::{Answer, Context, TableError, TypedRow};

/// For how long a renewal is repeated while other clients keep changing the row.
const RENEWAL_LIMIT: Duration = Duration::from_secs(30);

/// The renewals of one change, and the edit that is written with them.
pub(super) struct ConditionalChange<'a> {
    pub(super) renewals: &'a [Renewal],
    pub(super) groups: Groups<'a>,
    /// A context that each read must include.
    pub(super) since: &'a Context,
    /// The merged row that the application's function has got.
    pub(super) before: &'a Cells,
}

impl RowEditor<'_> {
    /// Fails if the table has counters, or if no majority of the row's replicas is available.
    pub(super) async fn check_conditions(&mut self, is_static: bool) -> Result<(), TableError> {
        let majority = Some(self.majority_level());
        if self.row.level.or(Some(self.row.session.consistency())) == majority {
            return self.current_columns(is_static).await.map(drop);
        }
        self.snapshot(is_static, None, majority).await.map(drop)
    }

    /// Returns a level at which a read sees every conditional write.
    pub(super) fn majority_level(&self) -> Consistency {
        let is_all = self.row.level.unwrap_or(self.row.session.consistency()) == Consistency::All;
        if is_all { Consistency::All } else { Consistency::Quorum }
    }

    /// Reads again until a batch is applied. Returns the node's warnings.
    pub(super) async fn change_conditionally<T: TypedRow>(
        &mut self,
        change: &ConditionalChange<'_>,
    ) -> Result<Vec<String>, TableError> {
        let has_edit = !change.groups.is_empty();
        let repetition = if has_edit { Repetition::Never } else { Repetition::Unchanged };
        let deadline = now() + RENEWAL_LIMIT;
        let mut attempts = Attempts::new();
        let mut pace = Backoff::default();
        while now() < deadline {
            let (writes, is_conditional) = self.conditional_writes::<T>(change).await?;
            if writes.is_empty() {
                return Ok(Vec::new());
            }
            let batch = Write::batch(writes);
            let statement = self.prepare(batch.text).await?;
            let answer = match self.row.ask(self.row.level, &statement, batch.values, false).await {
                Ok(answer) => answer,
                Err(error) => {
                    let retried = attempts.write_failed(error, repetition).await;
                    retried.map_err(|error| self.row.write_failed(error))?;
                    continue;
                }
            };
            let unreadable = |why: String| self.row.unreadable::<()>(why, true);
            let answer = Answer::read(answer).map_err(|why| unreadable(why.to_string()))?;
            if !is_conditional || answer.applied().map_err(|why| unreadable(why.to_string()))? {
                return Ok(answer.warnings);
            }
            pace.pause().await;
        }
        Err(self.row.refused("other clients keep changing the row"))
    }

    /// Reads the row. Returns the statements, which apply in their order, and whether one of them
    /// has a condition.
    async fn conditional_writes<T: TypedRow>(
        &mut self,
        change: &ConditionalChange<'_>,
    ) -> Result<(Vec<Write>, bool), TableError> {
        let by_column = change.groups.iter().flat_map(|(expiry, columns)| {
            columns.iter().map(move |column| (*expiry, ColumnEdit::clone(column)))
        });
        let mut edits: Vec<_> = by_column.collect();
        let mut writes = Vec::new();
        for renewal in change.renewals {
            let is_static = renewal.is_static;
            let level = Some(self.majority_level());
            let found = self.snapshot(is_static, Some(change.since), level).await?;
            self.check_unexpired(&found, renewal)?;
            let to = found.expiry.max(Some(renewal.to));
            let mut is_edited = false;
            for (expiry, edit) in
                edits.iter_mut().filter(|(_, edit)| edit.column.is_static == is_static)
            {
                self.rebase::<T>(edit, change, &found.row)?;
                *expiry = to;
                is_edited = true;
            }
            if !is_edited && (found.expiry.is_none() || found.expiry == to) {
                continue;
            }
            let shown =
                found.columns.iter().map(|column| (column.name.as_str(), column.values[0].clone()));
            let mut values: NamedValues<'_> = shown.collect();
            writes.push(self.condition(is_static, &values));
            // A delete keeps concurrent edits, but not the rest of the row.
            if found.expiry.is_some() {
                self.apply_rules::<T>(&found.row, &mut values)?;
                values.retain(|(_, value)| value.is_some());
                writes.push(self.insert(is_static, values, Using::default().expiring(to)));
            }
        }
        let mut groups = Groups::new();
        for (expiry, edit) in &edits {
            groups.entry(*expiry).or_default().push(edit);
        }
        let is_conditional = !writes.is_empty();
        let using = if is_conditional { Using::default() } else { Using::context(change.since) };
        writes.extend(self.updates(&groups, &using));
        Ok((writes, is_conditional))
    }

    /// A condition leaves no hidden values, so the rules merge what another client has written too.
    fn rebase<T: TypedRow>(
        &self,
        edit: &mut ColumnEdit,
        change: &ConditionalChange<'_>,
        row: &StoredRow,
    ) -> Result<(), TableError> {
        let unfit = |why| self.row.unfit::<T>(why);
        let at = edit.column.index;
        let theirs: T = self.merged(row)?;
        let current = self.layout.encode(&theirs).map_err(unfit)?;
        if current[at] == change.before[at] {
            return Ok(());
        }
        let mut mine = current.clone();
        mine[at].clone_from(&edit.value);
        let mine = self.layout.decode_encoded(mine).map_err(unfit)?;
        let table = &self.row.statements.table;
        let merged = self.row.rules.merge(table, &self.layout, vec![mine, theirs])?;
        let merged = self.layout.encode(&merged.expect("there are versions")).map_err(unfit)?;
        let [before, current, merged] =
            [change.before, &current, &merged].map(|cells| cells[at].as_ref());
        edit.rebase(before, current, merged).map_err(|why| unfit(why.to_string()))
    }

    /// A renewal replaces hidden values, so a column that has some gets the result of its rule.
    fn apply_rules<T: TypedRow>(
        &self,
        row: &StoredRow,
        values: &mut NamedValues<'_>,
    ) -> Result<(), TableError> {
        if row.versions.len() == 1 {
            return Ok(());
        }
        let unfit = |why| self.row.unfit::<T>(why);
        let shown: T = self.layout.decode(row.versions[0].clone()).map_err(unfit)?;
        let shown = self.layout.encode(&shown).map_err(unfit)?;
        let merged = self.layout.encode(&self.merged::<T>(row)?).map_err(unfit)?;
        for column in
            self.layout.columns.iter().filter(|column| shown[column.index] != merged[column.index])
        {
            if let Some((_, value)) = values.iter_mut().find(|(name, _)| *name == column.name) {
                value.clone_from(&merged[column.index]);
            }
        }
        Ok(())
    }
}
