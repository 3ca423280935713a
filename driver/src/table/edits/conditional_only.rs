//! The ordinary writes of a row, in a table with `conditional_only`.
//!
//! Each is a draft of one row. A write and a delete are repeated if their condition is false. A
//! change is not, because its function is an `FnOnce`.

use std::time::Duration;

use super::layout::StoredRow;
use super::write::Write;
use super::{Draft, Repetition, RowEditor, Verdict};
use crate::pace::{Backoff, now};
use crate::table::cells::Cells;
use crate::{Context, Removal, TableError, TypedRow, Versions};

/// For how long a write is repeated while other clients keep creating and deleting the row.
const REPLACE_LIMIT: Duration = Duration::from_secs(30);

impl RowEditor<'_> {
    pub(super) async fn change_if_unchanged<T: TypedRow, R>(
        mut self,
        since: Option<&Context>,
        change: impl FnOnce(&mut T) -> R,
    ) -> Result<Versions<T>, TableError> {
        self.refuse_context(since)?;
        let mut draft = Draft::default();
        let (value, ()) = draft.change(&self, |value: &mut T| drop(change(value))).await?;
        self.apply(&draft).await?;
        self.versions_after(value).await
    }

    /// `cells` are those of `value`.
    pub(super) async fn write_with_condition<T: TypedRow>(
        mut self,
        value: &T,
        cells: Cells,
        seen: &Context,
    ) -> Result<Versions<T>, TableError> {
        self.refuse_context(Some(seen).filter(|seen| !seen.is_nothing()))?;
        self.replace(Some(value)).await?;
        let value = self.layout.decode(cells).map_err(|why| self.row.unreadable::<T>(why, true))?;
        self.versions_after(value).await
    }

    pub(super) async fn delete_with_condition(
        mut self,
        seen: Option<&Context>,
    ) -> Result<Removal, TableError> {
        self.refuse_context(seen.filter(|seen| !seen.is_nothing()))?;
        self.replace::<()>(None).await?;
        let left = self.read_back().await?.unwrap_or_default();
        let count = if left.exists { left.versions.len() } else { 0 };
        Ok(Removal { context: left.context, left: count })
    }

    /// A conditional write replaces all versions, including those that a context does not cover.
    fn refuse_context(&self, seen: Option<&Context>) -> Result<(), TableError> {
        if seen.is_none() {
            return Ok(());
        }
        Err(self.row.refused(
            "no condition can test a context, and the table has conditional_only: read and write \
             the row in Session::transact",
        ))
    }

    /// Writes the value, or else deletes the row.
    async fn replace<T: TypedRow>(&self, value: Option<&T>) -> Result<(), TableError> {
        let deadline = now() + REPLACE_LIMIT;
        let mut pace = Backoff::default();
        loop {
            let mut draft = Draft::default();
            match value {
                Some(value) => draft.put(self, value).await?,
                None => draft.delete(self).await?,
            }
            match self.apply(&draft).await {
                Err(TableError::Contended { .. }) if now() < deadline => {}
                outcome => return outcome,
            }
            pace.pause().await;
        }
    }

    async fn apply(&self, draft: &Draft<'_>) -> Result<(), TableError> {
        let writes = draft.writes();
        if writes.is_empty() {
            return Ok(());
        }
        let batch = Write::batch([draft.checks(), writes].concat());
        match self.verdict(self.send(batch, Repetition::Never).await)? {
            Verdict::Applied => Ok(()),
            Verdict::Failed { cause, .. } => Err(cause),
        }
    }

    async fn versions_after<T: TypedRow>(&mut self, value: T) -> Result<Versions<T>, TableError> {
        match self.read_back().await? {
            Some(left) => self.versions(left, true),
            None => Ok(Versions::new(vec![value], Context::nothing())),
        }
    }

    /// A conditional write returns no context. Only a causal session needs one, because its next
    /// read could otherwise miss the write.
    async fn read_back(&mut self) -> Result<Option<StoredRow>, TableError> {
        if !self.row.seen.is_causal() || self.is_lww() {
            return Ok(None);
        }
        let left = self.fetch(None, Some(self.majority_level()), &[]).await;
        left.map(Some).map_err(|error| self.row.unreadable::<()>(error.to_string(), true))
    }
}
