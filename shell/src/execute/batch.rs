//! Sends the writes that return no contexts: batches, updates with `IN`, and writes with `IF`.
//!
//! Invariant: after such a write is applied, no context of its rows counts as current.

use std::collections::BTreeSet;

use driver::{ExecuteError, Request, ServerErrorKind};
use futures::future::join_all;
use sql::{Batch, BatchStatement, Statement};
use types::Consistency;

use super::first_read::FirstReads;
use super::statement::Done;
use super::write::is_of_existing_row;
use super::{Shell, ShellError};
use crate::causal::{
    ChangingCalls, RewrittenWrite, RowName, SiblingsTable, TableName, add_context, as_batch,
    by_partition, by_row, is_conditional, may_outdate, table_in_batch,
};
use crate::common::screen::warn;

/// How much longer than the typed text a batch with contexts may be: half of a default frame.
const GROWTH_BYTES_MAX: usize = 8 << 20;

/// How many CQL partitions of one statement are written at a time.
const IN_FLIGHT: usize = 32;

/// The writes of one request.
#[derive(Default)]
struct Part {
    /// The text without contexts.
    plain: String,
    /// The text with contexts, if one of them covers a version.
    causal: Option<String>,
    rows: BTreeSet<RowName>,
    /// The tables in which it writes rows whose keys the shell cannot tell.
    unnamed: BTreeSet<TableName>,
}

impl Shell {
    /// Replaces each call of `uuid()`, `now()` and the like with a value from the server.
    pub(super) async fn fix_calls(&self, statement: &mut Statement) -> Result<(), ExecuteError> {
        let calls = ChangingCalls::of(&statement.to_string());
        let Some(select) = calls.select() else { return Ok(()) };
        let request = Request::from(select).idempotent().at(Consistency::One);
        let answer = self.session.execute(request).await?;
        let text = answer.rows.first().and_then(|values| calls.with_values(values));
        // Otherwise a call has arguments, which the server will refuse.
        let Some(fixed) = text.as_deref().map(sql::parse) else { return Ok(()) };
        *statement = fixed.map_err(|error| ExecuteError::Unsent { why: error.to_string() })?;
        Ok(())
    }

    /// Sends a batch, adding the stored context of each row. Without any, it sends `typed`.
    pub(super) async fn batch(&mut self, batch: Batch, typed: &str) -> Result<Done, ShellError> {
        let mut reads = FirstReads::new(batch.using.consistency());
        let part = self.part(batch, typed.to_owned(), &mut reads).await?;
        self.send_parts(&[part], typed, &mut reads).await
    }

    /// Sends a write of any number of rows. If they have contexts, it sends one batch for each CQL
    /// partition.
    pub(super) async fn write_rows(
        &mut self,
        statement: BatchStatement,
        table: &SiblingsTable,
        typed: &str,
    ) -> Result<Done, ShellError> {
        let Some(partitions) = by_partition(&statement, table) else {
            return self.batch(as_batch(statement), typed).await;
        };
        let mut reads = FirstReads::new(as_batch(statement).using.consistency());
        let mut parts = Vec::new();
        for statement in partitions {
            let plain = statement.to_string();
            parts.push(self.part(as_batch(statement), plain, &mut reads).await?);
        }
        self.send_parts(&parts, typed, &mut reads).await
    }

    /// Finds the rows of a batch, and adds their contexts.
    async fn part(
        &mut self,
        mut batch: Batch,
        plain: String,
        reads: &mut FirstReads,
    ) -> Result<Part, ShellError> {
        let takes_contexts = !batch.statements.iter().any(is_conditional);
        let mut room = Some(plain.len() + GROWTH_BYTES_MAX);
        let mut part = Part { plain, ..Part::default() };
        let mut has_contexts = false;
        for whole in std::mem::take(&mut batch.statements) {
            let table = self.catalog.siblings_table(&self.session, table_in_batch(&whole)).await?;
            let Some(table) = table else {
                batch.statements.push(whole);
                continue;
            };
            let rows = by_row(&whole, &table);
            let unsplit = rows.is_none().then_some(whole);
            for mut statement in rows.into_iter().flatten().chain(unsplit) {
                if let Some(mut writing) = RewrittenWrite::of(&statement, &table) {
                    writing.takes_context &= takes_contexts;
                    // A later INSERT replaces the batch's static version, so it saves a read.
                    if writing.is_insert() {
                        writing.static_row.take_if(|row| part.rows.contains(row));
                    }
                    if let Some(seen) = self.context_for(&writing, &table, reads).await? {
                        add_context(&mut statement, &seen.context);
                        has_contexts |= seen.versions > 0 || seen.is_paired();
                    }
                    part.rows.extend(writing.rows().cloned());
                } else if may_outdate(&statement, &table) {
                    part.unnamed.insert(table.name.clone());
                }
                room = room.and_then(|bytes| bytes.checked_sub(statement.to_string().len()));
                batch.statements.extend(room.map(|_| statement));
            }
        }
        if has_contexts && room.is_none() {
            let why = "nothing was written, because the request would be too long".to_owned();
            return Err(ShellError::TooLargeWithContexts { why });
        }
        part.causal = has_contexts.then(|| batch.to_string());
        Ok(part)
    }

    /// Sends the parts of a statement, or `typed` if none has a context. After a failure, it waits
    /// for the parts in flight and sends no others.
    async fn send_parts(
        &mut self,
        parts: &[Part],
        typed: &str,
        reads: &mut FirstReads,
    ) -> Result<Done, ShellError> {
        reads.permit_write()?;
        if parts.iter().all(|part| part.causal.is_none()) {
            let sent = self.send(typed.into()).await;
            match sent {
                Ok(Done { is_unapplied: true, .. }) => {}
                Err(ShellError::Execute(error)) => {
                    self.outdate(parts, Some(&error));
                    return Err(reads.explain(error));
                }
                _ => self.outdate(parts, None),
            }
            return sent;
        }
        let mut done = Done::default();
        let mut warned = BTreeSet::new();
        let mut written = 0;
        let mut failure = None;
        for chunk in parts.chunks(IN_FLIGHT) {
            let texts = chunk.iter().map(|part| part.causal.as_deref().unwrap_or(&part.plain));
            let sending = texts.map(|text| self.session.execute(self.with_settings(text.into())));
            let results = join_all(sending).await;
            for (part, result) in chunk.chunks(1).zip(results) {
                self.outdate(part, result.as_ref().err());
                match result {
                    Ok(mut answer) => {
                        answer.warnings.retain(|warning| warned.insert(warning.clone()));
                        done.take(&answer, &mut self.home);
                        written += 1;
                    }
                    Err(error) if part[0].causal.is_some() && is_of_size(&error) => {
                        let why = error.to_string();
                        failure.get_or_insert(ShellError::TooLargeWithContexts { why });
                    }
                    Err(error) => _ = failure.get_or_insert(reads.explain(error)),
                }
            }
            if failure.is_some() {
                break;
            }
        }
        let all = parts.len();
        if written > 0 && written < all {
            warn(&format!("the statement failed, but {written} of {all} partitions are written"));
        }
        failure.map_or(Ok(done), Err)
    }

    /// Discards the contexts of the parts' rows, unless the error shows that nothing was written.
    fn outdate(&mut self, parts: &[Part], error: Option<&ExecuteError>) {
        let rows = parts.iter().flat_map(|part| &part.rows);
        if let Some(error) = error
            && !error.may_have_applied()
            && !error.to_string().contains("partitions are written")
        {
            self.refused(error, rows);
            // This refusal does not undo the writes to other partitions.
            if !is_of_existing_row(error) {
                return;
            }
        } else {
            rows.for_each(|row| self.contexts.forget(row));
        }
        for table in parts.iter().flat_map(|part| &part.unnamed) {
            self.contexts.doubt(table.clone());
        }
    }
}

/// Whether the server refused a batch that the shell has printed because of its size.
fn is_of_size(error: &ExecuteError) -> bool {
    let ExecuteError::Server(error) = error else { return false };
    // The printed text is valid, but may have too many tokens.
    error.kind == ServerErrorKind::Syntax
        || ["Batch too large", "request of"].iter().any(|start| error.message.starts_with(start))
}
