//! Executes bulk statements and `UNDO`, and forgets the contexts of the rows that they change.

use std::cell::RefCell;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use sql::{Bulk, SyntaxError};

use super::{Shell, ShellError};
use crate::caret::caret;
use crate::causal::{Contexts, RowName, TableName};
use crate::copy::{BulkRunner, UndoFile, UndoLog, remove_old_undo_files};

impl Shell {
    /// Makes typed statements save their old rows in a directory, and deletes its old files.
    pub(crate) fn keep_undo_files_in(&mut self, directory: PathBuf) {
        remove_old_undo_files(&directory);
        self.undo_directory = Some(directory);
    }

    pub(super) async fn bulk(
        &mut self,
        text: &str,
        parsed: Result<Bulk, SyntaxError>,
    ) -> Result<(), ShellError> {
        let bulk = parsed.map_err(|error| {
            let error = error.to_string();
            ShellError::Syntax { place: caret(text, &error).unwrap_or_default(), error }
        })?;
        let table = self.doubt_contexts(bulk.table()).await;
        let on_change = forget_in(&mut self.contexts, table);
        let log = self.is_typed.then(|| UndoLog::new(self.undo_directory.as_deref(), text));
        let asks = self.is_typed;
        let runner = BulkRunner { session: &self.session, asks, on_change: &on_change };
        let said = Box::pin(runner.run(bulk, log.as_ref())).await?;
        Ok(self.output.screen.say(&said)?)
    }

    pub(super) async fn undo(&mut self, path: &Path) -> Result<(), ShellError> {
        let file = UndoFile::open(path)?;
        let table = self.doubt_contexts(&file.table()).await;
        let on_change = forget_in(&mut self.contexts, table);
        let asks = self.is_typed;
        let runner = BulkRunner { session: &self.session, asks, on_change: &on_change };
        let said = Box::pin(runner.undo(&file)).await?;
        Ok(self.output.screen.say(&said)?)
    }
}

/// Returns a function that forgets the context of a key, if the table has contexts.
fn forget_in(contexts: &mut Contexts, table: Option<TableName>) -> impl Fn(Vec<Bytes>) {
    let contexts = RefCell::new(contexts);
    move |key| {
        if let Some(table) = table.clone() {
            contexts.borrow_mut().forget(&RowName { table, key });
        }
    }
}
