//! Imports static columns into a siblings table or a merge table.
//!
//! Every row of a CQL partition repeats its static values. In a siblings table each write of them
//! would add a sibling, so the live versions are read first, and only missing ones are written.
//!
//! Invariant: the units of one CQL partition do this one at a time, in file order. Two concurrent
//! units would both find a version missing.

use bytes::Bytes;

use super::feed::Line;
use super::locks::KeyLocks;
use super::options::{FileFormat, Options};
use super::record::Layout;
use super::writer::{PriorWrites, UnitOutcome, Writer};
use crate::common::table::{Column, Role, Table};

/// The size of the largest values that are remembered. Larger ones are read again for each row.
const REMEMBERED_BYTES_MAX: usize = 64 << 10;

/// Writes each version of a partition's static columns once.
pub(super) struct StaticWriter<'a> {
    writer: Writer<'a>,
    /// The role of each column of the file. Counters are written elsewhere, and count as regular.
    roles: Vec<Role>,
    /// Whether a line with only null static values clears them. Otherwise it says nothing about
    /// them, like the empty cells below a group's first row in a spreadsheet.
    clears: bool,
    locks: KeyLocks<Option<Latest>>,
}

/// The latest version that was handled under a lock. The next rows usually repeat it.
struct Latest {
    values: Vec<Option<Bytes>>,
    unset: Vec<usize>,
    /// Why it could not be written. Each waiting row would otherwise repeat all attempts in turn.
    failure: Option<String>,
}

impl<'a> StaticWriter<'a> {
    pub(super) fn new(
        writer: Writer<'a>,
        table: &Table,
        layout: &Layout,
        options: &Options,
    ) -> Self {
        let role = |it: &Column| if table.is_counter(it) { Role::Regular } else { it.role };
        let roles = layout.columns.iter().map(role).collect();
        let clears = options.replaces || (options.format != FileFormat::Csv && !options.siblings);
        Self { writer, roles, clears, locks: KeyLocks::new() }
    }

    pub(super) fn writer(&self) -> &Writer<'a> {
        &self.writer
    }

    pub(super) fn writer_mut(&mut self) -> &mut Writer<'a> {
        &mut self.writer
    }

    /// Reduces lines to their partition key and static values. Lines without a static value are
    /// left out unless they clear it, and so are repetitions unless `keeps_equal` is set.
    pub(super) fn versions(&self, lines: &[Line], keeps_equal: bool) -> Vec<Line> {
        let statics = || (0..self.roles.len()).filter(|place| self.roles[*place] == Role::Static);
        let has_value = |line: &&Line| statics().any(|place| line.values[place].is_some());
        let mut versions: Vec<Line> = Vec::new();
        for version in lines.iter().filter(has_value).map(|line| self.version(line)) {
            if keeps_equal || versions.iter().all(|it| it.values != version.values) {
                versions.push(version);
            }
        }
        if self.clears && versions.is_empty() {
            let has_null = |line: &&Line| statics().any(|place| !line.unset.contains(&place));
            versions.extend(lines.iter().find(has_null).map(|line| self.version(line)));
        }
        versions
    }

    fn version(&self, line: &Line) -> Line {
        let cells = self.roles.iter().zip(&line.values);
        let values = cells.map(|(role, value)| value.clone().filter(|_| role.is_shared()));
        let unset = line.unset.iter().copied().filter(|place| self.roles[*place].is_shared());
        Line {
            text: Vec::new(),
            values: values.collect(),
            unset: unset.collect(),
            context: line.context.clone(),
            expiries: line.expiries.clone(),
            ..*line
        }
    }

    /// Writes those versions of one CQL partition that are not live.
    pub(super) async fn write(&self, mut versions: Vec<Line>, doubt: PriorWrites) -> UnitOutcome {
        let Some(first) = versions.first_mut() else { return UnitOutcome::default() };
        if doubt == PriorWrites::None {
            first.context = None; // The table was empty, so the context covers nothing.
        }
        let mut latest = self.locks.lock(first, self.writer.key()).await;
        if let ([only], Some(Latest { values, unset, failure })) = (&versions[..], &*latest)
            && (&only.values, &only.unset) == (values, unset)
        {
            return failure
                .as_ref()
                .map_or_else(UnitOutcome::default, |it| UnitOutcome::failure(1, it));
        }
        let outcome = self.writer.write(&versions, doubt.max(PriorWrites::Old)).await;
        let Line { values, unset, .. } = versions.swap_remove(0);
        let is_small =
            values.iter().flatten().map(Bytes::len).sum::<usize>() <= REMEMBERED_BYTES_MAX;
        let failure =
            outcome.failed.iter().find(|(place, _)| *place == 0).map(|(_, why)| why.clone());
        *latest = is_small.then_some(Latest { values, unset, failure });
        outcome
    }
}
