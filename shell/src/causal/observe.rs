//! Extracts contexts from the results of rewritten statements, and decides which rows to show.

use std::fmt;
use std::num::NonZeroU32;

use bytes::Bytes;
use driver::{Answer, Column, Row};
use types::Value;

use super::rewrite::{APPENDED, KeyPlace};
use super::{Contexts, Recall, RewrittenSelect, RewrittenWrite, RowName};
use crate::common::print::Sibling;

/// The first byte of a pair of contexts. The length of the row's context follows as a `u32`, then
/// that context, then the context of the static columns. The server's `seal::pair` defines this.
const PAIR: u8 = 2;

/// The last seen state of a row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Seen {
    /// Its context.
    pub(crate) context: Bytes,
    /// How many versions it had.
    pub(crate) versions: u32,
    /// Whether it is the context of static columns that were shown with a row. That covers only
    /// their newest version, and does not tell whether they have others.
    pub(crate) is_of_newest: bool,
}

impl Seen {
    /// The state of a row whose context covers all its versions.
    pub(super) fn of_all(context: Bytes, versions: u32) -> Self {
        Self { context, versions, is_of_newest: false }
    }

    pub(crate) fn is_paired(&self) -> bool {
        self.context.starts_with(&[PAIR])
    }

    /// Adds the context of the static columns.
    pub(crate) fn paired(self, statics: &Self) -> Self {
        let length = u32::try_from(self.context.len()).unwrap_or(u32::MAX).to_be_bytes();
        let parts: [&[u8]; 4] = [&[PAIR], &length, &self.context, &statics.context];
        Self { context: parts.concat().into(), ..self }
    }
}

/// What a read of one row has found.
#[derive(Debug)]
pub(crate) struct Found {
    /// Its state. Static columns have none if their CQL partition does not exist.
    pub(crate) seen: Option<Seen>,
    /// Its live versions.
    pub(crate) versions: Vec<Read>,
    /// Whether they differ in a value.
    pub(crate) differs: bool,
}

/// A result row that should be shown.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Read {
    /// Its index in the result.
    pub(crate) place: usize,
    /// Which sibling it is, if the row has several versions.
    pub(crate) sibling: Option<Sibling>,
}

impl Read {
    /// Whether it is the first of several versions.
    pub(crate) fn is_first_sibling(&self) -> bool {
        self.sibling.as_ref().is_some_and(|sibling| sibling.number == NonZeroU32::MIN)
    }

    /// Adds the time and the node of a version without siblings. It is a row of `page`.
    pub(crate) fn describe_only_version(&mut self, page: &Answer) {
        let (row, one) = (&page.rows[self.place], NonZeroU32::MIN);
        let (written_us, writer) = (written_us(row), writer(row));
        self.sibling.get_or_insert(Sibling { number: one, count: one, written_us, writer });
    }
}

impl RewrittenSelect {
    /// Stores the contexts of a page's rows, and returns the rows to show.
    pub(crate) fn observe(&self, page: &Answer, contexts: &mut Contexts) -> Vec<Read> {
        let places = self.key_places(&page.columns);
        let name = |row| self.row_name(row, places.as_deref()?);
        let names: Vec<Option<RowName>> = page.rows.iter().map(name).collect();
        let mut shown = Vec::new();
        let mut begin = 0;
        for run in names.chunk_by(|one, next| one.is_some() && one == next) {
            let rows = &page.rows[begin..begin + run.len()];
            if self.shows_absent || versions(&rows[0]) > 0 {
                shown.extend(siblings(rows, begin));
                if let Some(RowName { table, key }) = &run[0] {
                    let key = key[..self.partition].to_vec();
                    remember_static(&rows[0], RowName { table: table.clone(), key }, contexts);
                }
            }
            if let Some((name, seen)) = run[0].clone().zip(seen(rows)) {
                contexts.remember(name, seen);
            }
            begin += run.len();
        }
        shown
    }

    /// Returns what a read of one row has found.
    pub(crate) fn found(&self, answer: &Answer) -> Found {
        let rows = &answer.rows;
        let is_live = rows.first().is_some_and(|row| versions(row) > 0);
        let width = answer.columns.len().saturating_sub(self.appended);
        let differs = |row: &Row| (0..width).any(|place| row.raw(place) != rows[0].raw(place));
        Found {
            seen: seen(rows),
            versions: if is_live { siblings(rows, 0).collect() } else { Vec::new() },
            differs: rows.iter().any(differs),
        }
    }

    /// Returns the indexes of the key columns.
    fn key_places(&self, columns: &[Column]) -> Option<Vec<usize>> {
        let place = |place: &KeyPlace| match place {
            KeyPlace::FromEnd(distance) => columns.len().checked_sub(*distance),
            KeyPlace::Selected(name) => columns.iter().position(|column| column.name == *name),
        };
        self.key.iter().map(place).collect()
    }

    fn row_name(&self, row: &Row, places: &[usize]) -> Option<RowName> {
        let part = |place: &usize| row.raw(*place).map(|bytes| Bytes::copy_from_slice(bytes));
        let key: Vec<_> = places.iter().map(part).collect();
        let named = key.iter().take_while(|part| part.is_some()).count();
        // Static columns that are shown without a row have no clustering key.
        let is_static = named == self.partition && key[named..].iter().all(Option::is_none);
        let key = key.into_iter().flatten().collect();
        (named == places.len() || is_static).then(|| RowName { table: self.table.clone(), key })
    }
}

/// Returns the state of a row, if `rows` has all the versions that its context covers.
fn seen(rows: &[Row]) -> Option<Seen> {
    let newest = rows.first().filter(|_| is_whole(rows))?;
    Some(Seen::of_all(context(newest)?.0, versions(newest)))
}

/// Stores the context of the static columns that come with a row. It covers only their newest
/// version, so it does not replace the context of a read that has shown their siblings.
fn remember_static(row: &Row, name: RowName, contexts: &mut Contexts) {
    if let Some((_, Some(context))) = context(row)
        && !matches!(contexts.recall(&name), Recall::Known(Seen { versions: 2.., .. }))
    {
        contexts.remember_static(name, Seen { context, versions: 1, is_of_newest: true });
    }
}

/// Whether `rows` has all versions of the row.
fn is_whole(rows: &[Row]) -> bool {
    rows.first().is_some_and(|row| rows.len() as u64 >= u64::from(versions(row)))
}

/// Numbers the versions of one row. The first has index `begin` in its page.
fn siblings(rows: &[Row], begin: usize) -> impl Iterator<Item = Read> {
    let several = NonZeroU32::new(versions(&rows[0])).filter(|count| count.get() > 1);
    (1..).zip(rows).enumerate().map(move |(offset, (number, row))| {
        let sibling = NonZeroU32::new(number).zip(several);
        let sibling = sibling.map(|(number, count)| Sibling {
            number,
            count,
            written_us: written_us(row),
            writer: writer(row),
        });
        Read { place: begin + offset, sibling }
    })
}

/// Returns the index of the column that was appended for this function.
fn place(row: &Row, function: &str) -> Option<usize> {
    let at = APPENDED.iter().position(|appended| *appended == function)?;
    row.columns().len().checked_sub(APPENDED.len()).map(|begin| begin + at)
}

/// Returns the value of an appended function.
fn selected(row: &Row, function: &str) -> Option<Value> {
    row.value(place(row, function)?).ok()?
}

/// When the version was written.
fn written_us(row: &Row) -> Option<i64> {
    match selected(row, "writetime") {
        Some(Value::Bigint(us)) => Some(us),
        _ => None,
    }
}

/// The node that wrote the version.
fn writer(row: &Row) -> Option<String> {
    match selected(row, "writenode") {
        Some(Value::Text(node)) => Some(node),
        _ => None,
    }
}

/// Returns the row's number of versions.
fn versions(row: &Row) -> u32 {
    let count = match selected(row, "sibling_count") {
        Some(Value::Int(count)) => u32::try_from(count).ok(),
        Some(Value::Bigint(count)) => u32::try_from(count).ok(),
        _ => None,
    };
    count.unwrap_or(1) // A row of a table without contexts.
}

/// Returns the row's context, and that of the static columns if they were selected. They are
/// copies, because a stored slice would keep the whole response in memory.
fn context(row: &Row) -> Option<(Bytes, Option<Bytes>)> {
    let copy = Bytes::copy_from_slice;
    let context = row.raw(place(row, "context")?).filter(|context| !context.is_empty())?;
    let Some(pair) = context.strip_prefix(&[PAIR]) else { return Some((copy(context), None)) };
    let (length, both) = pair.split_first_chunk()?;
    let (own, statics) = both.split_at_checked(u32::from_be_bytes(*length) as usize)?;
    Some((copy(own), Some(copy(statics))))
}

/// The state of a row after a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WriteOutcome {
    /// Nothing to report.
    Plain,
    /// The write replaced this many known siblings.
    Resolved(u32),
    /// The write has siblings.
    Siblings {
        /// The total number of versions.
        count: u32,
        /// Whether the user's RETURNING clause shows all of them.
        are_shown: bool,
    },
    /// A delete left this many versions, which the shell had not seen.
    Left(u32),
}

impl RewrittenWrite {
    /// Returns the result rows as versions of the written row.
    pub(crate) fn shown(answer: &Answer) -> Vec<Read> {
        let is_none = answer.rows.is_empty();
        if is_none { Vec::new() } else { siblings(&answer.rows, 0).collect() }
    }

    /// Stores the row's new context and classifies the outcome.
    ///
    /// If the row has versions that the shell does not show, the context is discarded. Sending it
    /// with the next write would replace versions that the user never saw.
    pub(crate) fn observe(
        &self,
        answer: &Answer,
        used: Option<&Seen>,
        contexts: &mut Contexts,
    ) -> WriteOutcome {
        let Some(row) = answer.rows.first() else { return WriteOutcome::Plain };
        let versions = versions(row);
        let is_expected = versions <= u32::from(!self.is_removal);
        let are_shown = self.is_shown && is_whole(&answer.rows);
        self.rows().for_each(|row| contexts.forget(row));
        if let Some((context, _)) = context(row)
            && (is_expected || are_shown)
        {
            contexts.remember(self.row.clone(), Seen::of_all(context, versions));
        }
        match used {
            _ if !is_expected && self.is_removal => WriteOutcome::Left(versions),
            _ if !is_expected => WriteOutcome::Siblings { count: versions, are_shown },
            Some(before) if before.versions > 1 => WriteOutcome::Resolved(before.versions),
            _ => WriteOutcome::Plain,
        }
    }

    /// Stores the context of the static columns, if `read` shows no version but this write's.
    /// Returns their number of versions.
    pub(crate) fn observe_static(
        &self,
        written: &Answer,
        read: &Answer,
        contexts: &mut Contexts,
    ) -> u32 {
        let (Some(name), Some(newest)) = (&self.static_row, read.rows.first()) else { return 0 };
        let versions = versions(newest);
        let is_own = written.rows.iter().any(|row| written_us(row) == written_us(newest));
        if let Some((context, _)) = context(newest)
            && (versions == 0 || (versions == 1 && is_own))
        {
            contexts.remember_static(name.clone(), Seen::of_all(context, versions));
        }
        versions
    }
}

impl fmt::Display for WriteOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Plain => Ok(()),
            Self::Resolved(count) => write!(f, "resolved {count} siblings"),
            Self::Siblings { count, are_shown: true } => {
                write!(f, "row now has {count} siblings: write it again to resolve them")
            }
            Self::Siblings { count, are_shown: false } => {
                write!(f, "row now has {count} siblings: read it, then write it to resolve them")
            }
            Self::Left(1) => f.write_str("row still has 1 version that this shell has not read"),
            Self::Left(count) => {
                write!(f, "row still has {count} versions that this shell has not read")
            }
        }
    }
}
