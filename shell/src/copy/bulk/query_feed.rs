//! Presents the rows of the query of `INSERT … SELECT` like the records of a file.
//!
//! Invariant: a row is either copied with all its versions and expiries, under a key that no
//! earlier row of the scan has, or it goes to the error file.

use std::collections::VecDeque;
use std::sync::Arc;
use std::{env, io};

use bytes::Bytes;
use driver::ExecuteError;
use futures::stream::{LocalBoxStream, TryStreamExt as _};
use types::key::encode_comparable;

use super::key_set::KeySet;
use super::query::{Match, Version, shown_key};
use crate::common::table::{Column, Role, Table};
use crate::copy::CopyError;
use crate::copy::expiry::{Expiries, Expiry, ValueExpiry};
use crate::copy::feed::{Content, Line, Unit};
use crate::copy::frontier::FilePosition;
use crate::copy::import::Units;
use crate::copy::record::Layout;

/// When the copies expire.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Lifetime {
    /// With the rows and values that they were read from.
    Kept,
    Until(Expiry),
    /// After this many seconds, which are more than 0.
    Ttl(u32),
    /// After the new table's default TTL, because the results are not rows of the old one.
    TableDefault,
}

/// Finds the rows that collide in the new table.
#[derive(Debug, Default)]
pub(super) struct Collisions {
    /// The new keys so far, unless they are distinct anyway.
    pub(super) keys: Option<KeySet>,
    /// The new partition keys so far, alone and with their static values, unless all rows of a new
    /// CQL partition have the same values anyway.
    pub(super) statics: Option<KeySet>,
}

/// The rows of a query.
pub(super) struct QueryFeed<'a> {
    pub(super) matches: LocalBoxStream<'a, Result<Match, ExecuteError>>,
    pub(super) source: &'a Table,
    pub(super) target: &'a Table,
    pub(super) layout: Layout,
    pub(super) lifetime: Lifetime,
    pub(super) collisions: Collisions,
    /// The old partition keys whose static columns have siblings that differ.
    pub(super) static_conflicts: KeySet,
    pub(super) start_us: i64,
    /// The number of lines so far.
    pub(super) lines: u64,
    /// The remaining units of the latest row.
    pub(super) ready: VecDeque<Unit>,
}

impl Units for QueryFeed<'_> {
    async fn next_unit(&mut self) -> Result<Option<Unit>, CopyError> {
        while self.ready.is_empty() {
            let Some(row) = self.matches.try_next().await? else { break };
            self.take(&row)?;
        }
        Ok(self.ready.pop_front())
    }

    fn layout(&self) -> &Layout {
        &self.layout
    }
}

impl QueryFeed<'_> {
    /// Turns a row into units. Its versions can have different new keys.
    fn take(&mut self, row: &Match) -> Result<(), CopyError> {
        let conflict = self.conflict(row)?;
        let mut by_key: Vec<Vec<Line>> = Vec::new();
        for version in &row.versions {
            let line = self.line(version)?;
            let key = self.key(&line, Role::Clustering);
            match by_key.iter_mut().find(|lines| self.key(&lines[0], Role::Clustering) == key) {
                Some(lines) => lines.push(line),
                None => by_key.push(vec![line]),
            }
        }
        for lines in by_key {
            let reason = match self.layout.check_key(&lines[0].values) {
                // Such a result is not a row, and the new table has no place for it.
                Err(_) if row.has_only_statics() => continue,
                Err(error) => Some(error.to_string()),
                Ok(()) => conflict.map(str::to_owned).or_else(|| self.lost_expiry(&lines)),
            };
            let reason = match reason {
                None => self.collision(&lines).map_err(of_temporary)?.map(str::to_owned),
                reason => reason,
            };
            let Some(mut reason) = reason else {
                let bytes = lines.iter().map(Line::bytes).sum();
                self.push(lines.len() as u64, Content::Rows(lines, bytes));
                continue;
            };
            if !row.key.is_empty() {
                reason = format!("row {}: {reason}", shown_key(self.source, &row.key));
            }
            for line in lines {
                self.push(1, Content::Refused { text: line.text, reason: reason.clone() });
            }
        }
        Ok(())
    }

    fn push(&mut self, lines: u64, content: Content) {
        let first = self.lines;
        self.lines += lines;
        // The progress bar shows `bytes`.
        let end = FilePosition { rows: self.lines, bytes: self.lines, lines: self.lines };
        self.ready.push_back(Unit { first, end, content });
    }

    fn line(&self, version: &Version) -> Result<Line, CopyError> {
        // The error file needs the row as text.
        let mut text = Vec::new();
        let cells: Vec<_> = version.values.iter().map(Option::as_ref).collect();
        self.layout.put_row(&cells, &mut text)?;
        // The writer remembers some values, and a slice would keep its whole page in memory.
        let values = cells.iter().map(|cell| cell.map(|bytes| Bytes::copy_from_slice(bytes)));
        Ok(Line {
            text,
            values: values.collect(),
            unset: Vec::new(),
            context: None,
            expiries: self.expiries(version).map(Arc::new),
            was_refused: false,
            may_have_counted: false,
            time_us: self.start_us.saturating_add_unsigned(self.lines),
        })
    }

    fn expiries(&self, version: &Version) -> Option<Expiries> {
        match self.lifetime {
            Lifetime::Kept => {
                let mut expiries = version.expiries.clone();
                for (expiry, column) in expiries.values.iter_mut().zip(&self.layout.columns) {
                    match column.role {
                        Role::Static => {}
                        // A constant or a static value would keep the row alive.
                        Role::Regular => expiry.limit(expiries.row),
                        _ => *expiry = ValueExpiry::whole(expiries.row),
                    }
                }
                Some(expiries)
            }
            Lifetime::Until(row) => {
                Some(Expiries { row, values: vec![ValueExpiry::whole(row); version.values.len()] })
            }
            Lifetime::Ttl(_) | Lifetime::TableDefault => None,
        }
    }

    /// Returns why the new table would lose a sibling of a row.
    fn conflict(&self, row: &Match) -> Result<Option<&'static str>, CopyError> {
        let partition = row.key.get(..self.source.key(Role::Partition).len()).unwrap_or_default();
        Ok(if self.static_conflicts.contains(&partition).map_err(of_temporary)? {
            Some("the siblings of its static columns differ: resolve them first")
        } else if !row.is_complete() {
            Some("the query returns only some of its siblings: resolve them first")
        } else if row.versions.len() > 1 && !self.target.keeps_siblings() {
            Some("its siblings differ: resolve them first, or copy them into a siblings table")
        } else {
            None
        })
    }

    /// Returns why the new table cannot store the expiries of these versions.
    fn lost_expiry(&self, lines: &[Line]) -> Option<String> {
        let expiries = lines.iter().filter_map(|line| line.expiries.as_ref());
        let mut values = expiries.flat_map(|row| row.values.iter().zip(&self.layout.columns));
        let (_, column) = values.find(|(expiry, column)| !expiry.fits(self.target, column))?;
        Some(format!(
            "the elements of {} expire at different times, which the new column cannot store: \
             give USING TTL seconds",
            column.name
        ))
    }

    /// Returns how the versions of a new row collide with an earlier one, or else remembers them.
    fn collision(&mut self, lines: &[Line]) -> io::Result<Option<&'static str>> {
        if self.collisions.keys.is_none() && self.collisions.statics.is_none() {
            return Ok(None);
        }
        let key = self.key(&lines[0], Role::Clustering);
        let partition = self.key(&lines[0], Role::Partition);
        let statics: Vec<_> = lines.iter().flat_map(|line| self.statics(line)).collect();
        let with_statics = (&partition, statics);
        let Collisions { keys, statics } = &mut self.collisions;
        if let Some(known) = statics
            && known.contains(&partition)?
            && !known.contains(&with_statics)?
        {
            return Ok(Some(
                "an earlier row gives its new partition other static values or expiries: make the \
                 columns regular",
            ));
        }
        if let Some(known) = keys
            && !known.insert(&key)?
        {
            return Ok(Some(
                "an earlier row has the same new key: add the old key's columns to it",
            ));
        }
        if let Some(known) = statics {
            known.insert(&partition)?;
            known.insert(&with_statics)?;
        }
        Ok(None)
    }

    /// Returns the values of the key columns up to the role `last`, as the new table compares them.
    fn key(&self, line: &Line, last: Role) -> Vec<Option<Bytes>> {
        let cells = self.layout.columns.iter().zip(&line.values);
        let compared = |(column, value): (&Column, &Option<Bytes>)| {
            let value = value.as_ref()?;
            // As clustering keys, 1.5 and 1.50 are equal.
            let mut encoded = Vec::new();
            let is_encoded = column.role == Role::Clustering
                && encode_comparable(&column.kind, value, &mut encoded).is_ok();
            Some(if is_encoded { encoded.into() } else { value.clone() })
        };
        cells.filter(|(column, _)| column.role <= last).map(compared).collect()
    }

    /// Returns the static values of a line, each with its expiry.
    fn statics(&self, line: &Line) -> Vec<Option<(Bytes, Option<Expiry>)>> {
        let columns = self.layout.columns.iter().enumerate();
        let statics = columns.filter(|(_, column)| column.role == Role::Static);
        let expiry = |place: usize| line.expiries.as_ref().map(|row| row.values[place].last);
        statics.map(|(place, _)| Some((line.values[place].clone()?, expiry(place)))).collect()
    }
}

/// Names the directory of a temporary file that has failed.
pub(super) fn of_temporary(error: io::Error) -> CopyError {
    CopyError::Temporary { directory: env::temp_dir(), error }
}
