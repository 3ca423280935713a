//! `--mirror`: makes a row of the target equal to the source's, after the comparison has found it.
//!
//! Invariants:
//!
//! - A row is deleted only after the source has answered a read of its key with no row. Its absence
//!   from a scan proves nothing.
//! - A row counts as equal only after both sides were read again.
//!
//! In an LWW table, the first write keeps the source's write times. If that loses to a later cell
//! or a tombstone of the target, the next one has the current time.

use std::cell::Cell;

use bytes::Bytes;
use shell::common::clock::wall_us;
use shell::common::print::count_of_rows;
use shell::common::screen::warn;
use types::Consistency;

use super::error::ImportError;
use super::layout::Layout;
use super::reader::{Reader, is_invalid};
use super::row::{Row, difference};
use super::writer::{SETTLE_TIME, Writer};
use super::{RETRIES, say};

/// How often a row is written before it is reported as different.
const WRITES_MAX: u32 = 4;

/// Corrects the rows or the static columns of one table.
pub(super) struct Mirror<'a> {
    layout: &'a Layout,
    source: &'a Reader<'a>,
    target: &'a Reader<'a>,
    writer: Writer<'a>,
    written: Cell<u64>,
    deleted: Cell<u64>,
    /// How many of the written rows have cells with a later time than in the source.
    raised: Cell<u64>,
}

impl<'a> Mirror<'a> {
    pub(super) fn new(
        (source, target): (&'a Reader<'a>, &'a Reader<'a>),
        writer: Writer<'a>,
    ) -> Self {
        let [written, deleted, raised] = [0; 3].map(Cell::new);
        Self { layout: source.layout, source, target, writer, written, deleted, raised }
    }

    /// Corrects one row, and returns the difference that remains.
    ///
    /// The scans of both sides can find a key at different times. Only the source's scan leads to
    /// a write, because two concurrent writes would double a counter or a sibling.
    pub(super) async fn correct(
        &self,
        key: &[Bytes],
        is_from_source: bool,
    ) -> Result<Option<String>, ImportError> {
        match self.converge(key, is_from_source).await {
            Err(ImportError::Target(error)) if is_invalid(&error) => {
                Ok(Some(format!("not imported: {error}")))
            }
            Err(error @ (ImportError::Value(_) | ImportError::Siblings { .. })) => {
                Ok(Some(format!("not imported: {error}")))
            }
            outcome => outcome,
        }
    }

    /// Prints what was changed.
    pub(super) fn summarize(&self) {
        let [written, deleted, raised] =
            [&self.written, &self.deleted, &self.raised].map(|it| count_of_rows(it.get()));
        let name = self.layout.shown();
        say(&format!("{name}: wrote {written} and deleted {deleted}"));
        if self.raised.get() > 0 {
            warn(&format!(
                "{name}: {raised} got the current write time, to win over later writes or deletes \
                 in the target; compare with --mirror --verify, which accepts that"
            ));
        }
    }

    async fn converge(
        &self,
        key: &[Bytes],
        is_from_source: bool,
    ) -> Result<Option<String>, ImportError> {
        let (mut attempts, mut writes) = (RETRIES.begin(), 0);
        let (mut is_raised, mut may_arrive_late) = (false, false);
        loop {
            let present = self.target.row_at(key, Consistency::All).await?;
            let row = self.source.row(key).await?;
            if row.is_some() && !is_from_source {
                return Ok(None);
            }
            let remaining = difference(row.as_ref(), present.as_ref(), self.layout);
            if writes == WRITES_MAX || remaining.is_none() {
                let count = if row.is_some() { &self.written } else { &self.deleted };
                count.set(count.get() + u64::from(writes > 0));
                self.raised.set(self.raised.get() + u64::from(is_raised));
                return Ok(remaining);
            }
            let above_us = present.as_ref().map_or(0, Row::newest_us).saturating_add(1);
            let forced_us = (writes > 0 && self.layout.is_lww()).then(|| wall_us().max(above_us));
            let outcome = match (row, &present) {
                (Some(mut row), _) => {
                    if let Some(time_us) = forced_us {
                        is_raised |= row.raise(present.as_ref(), time_us, self.layout);
                    }
                    self.writer.send_rows([(&row, present.as_ref())]).await
                }
                (None, Some(present)) if self.layout.source_keys(key).is_some() => {
                    self.writer.delete(present, forced_us.unwrap_or(above_us)).await
                }
                (None, _) => {
                    let why = "not deleted: the source may have this key with fewer null fields";
                    return Ok(Some(why.to_owned()));
                }
            };
            match outcome {
                Ok(()) => writes += 1,
                Err(ImportError::Write(error)) if attempts.again(&error).await => {
                    may_arrive_late |= error.may_have_applied();
                }
                Err(ImportError::Write(error)) => return Err(ImportError::Target(error)),
                Err(error) => return Err(error),
            }
            if may_arrive_late {
                tokio::time::sleep(SETTLE_TIME).await;
            }
        }
    }
}
