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
    locks: KeyLocks<Option<Latest>>,
}

/// The latest version that was handled under a lock. The next rows usually repeat it.
struct Latest {
    values: Vec<Option<Bytes>>,
    /// Why it could not be written. Each waiting row would otherwise repeat all attempts in turn.
    failure: Option<String>,
}

impl<'a> StaticWriter<'a> {
    pub(super) fn new(writer: Writer<'a>, table: &Table, layout: &Layout) -> Self {
        let role = |it: &Column| if table.is_counter(it) { Role::Regular } else { it.role };
        Self { writer, roles: layout.columns.iter().map(role).collect(), locks: KeyLocks::new() }
    }

    pub(super) fn writer(&self) -> &Writer<'a> {
        &self.writer
    }

    /// Reduces lines to their partition key and static values. Lines without a static value are
    /// left out, and so are repetitions unless `keeps_equal` is set.
    pub(super) fn versions(&self, lines: &[Line], keeps_equal: bool) -> Vec<Line> {
        let mut versions: Vec<Line> = Vec::new();
        for line in lines {
            let cells = || self.roles.iter().zip(&line.values);
            let values = cells().map(|(role, value)| value.clone().filter(|_| role.is_shared()));
            let values: Vec<_> = values.collect();
            let has_value = cells().any(|(role, value)| *role == Role::Static && value.is_some());
            if has_value && (keeps_equal || versions.iter().all(|it| it.values != values)) {
                let context = line.context.clone();
                let expiries = line.expiries.clone();
                versions.push(Line { text: Vec::new(), values, context, expiries, ..*line });
            }
        }
        versions
    }

    /// Writes those versions of one CQL partition that are not live.
    pub(super) async fn write(&self, mut versions: Vec<Line>, doubt: PriorWrites) -> UnitOutcome {
        let Some(first) = versions.first_mut() else { return UnitOutcome::default() };
        if doubt == PriorWrites::None {
            first.context = None; // The table was empty, so the context covers nothing.
        }
        let mut latest = self.locks.lock(first, self.writer.key()).await;
        if let ([only], Some(Latest { values, failure })) = (&versions[..], &*latest)
            && only.values == *values
        {
            return failure
                .as_ref()
                .map_or_else(UnitOutcome::default, |it| UnitOutcome::failure(1, it));
        }
        let outcome = self.writer.write(&versions, doubt.max(PriorWrites::Old)).await;
        let values = versions.swap_remove(0).values;
        let is_small =
            values.iter().flatten().map(Bytes::len).sum::<usize>() <= REMEMBERED_BYTES_MAX;
        let failure = outcome.failed.first().map(|(_, why)| why.clone());
        *latest = is_small.then_some(Latest { values, failure });
        outcome
    }
}
