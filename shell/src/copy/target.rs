//! The table that an import writes to. It directs each unit to the writers of rows, of static
//! columns and of counters.
//!
//! A file has a CQL partition's static values in each of its rows. A line whose clustering key is
//! null has only static values: the partition has no rows, or the line is one of several siblings.

use std::slice;

use driver::{ConflictMode, ExecuteError};
use uuid::Uuid;

use super::CopyError;
use super::counters::CounterWriter;
use super::feed::Line;
use super::locks::KeyLocks;
use super::lookup::Lookup;
use super::options::Options;
use super::record::Layout;
use super::statics::StaticWriter;
use super::writer::{PriorWrites, UnitOutcome, Writer};
use crate::common::table::{Role, Scope, Table};

/// The writers of one import.
pub(super) struct Target<'a> {
    /// `None` if the file has only the partition key and static columns, or the table has only
    /// counters.
    rows: Option<Writer<'a>>,
    /// `None` if the file has no static column other than counters.
    statics: Option<StaticWriter<'a>>,
    /// `None` if the file has no counter.
    counters: Option<CounterWriter<'a>>,
    mode: ConflictMode,
    /// Whether a unit of a siblings table must see the writes of earlier units with its key.
    takes_turns: bool,
    /// The indexes of the key columns in a row.
    key: Vec<usize>,
    /// Orders the writes of each row.
    row_locks: KeyLocks<()>,
}

impl<'a> Target<'a> {
    /// Prepares the statements for rows of this layout.
    pub(super) async fn new(
        lookup: &'a Lookup<'a>,
        table: &'a Table,
        layout: &Layout,
        options: &Options,
    ) -> Result<Self, CopyError> {
        let has = |role| layout.columns.iter().any(|column| column.role == role);
        let writer = |scope| Writer::new(lookup, table, layout, options, scope);
        let has_rows = !has(Role::Static) || has(Role::Clustering) || has(Role::Regular);
        let inserts_rows = has_rows && !table.has_only_counters();
        let rows = if inserts_rows { Some(writer(Scope::Rows).await?) } else { None };
        let has_statics =
            layout.columns.iter().any(|it| it.role == Role::Static && !table.is_counter(it));
        let statics = if has_statics { Some(writer(Scope::Statics).await?) } else { None };
        let statics = statics.map(|writer| StaticWriter::new(writer, table, layout, options));
        let scope = if has_rows { Scope::Rows } else { Scope::Statics };
        let counters = CounterWriter::new(lookup.session, table, layout, scope)?;
        let key = layout.key(table, scope)?;
        Ok(Self {
            rows,
            statics,
            counters,
            mode: table.mode,
            takes_turns: options.replaces,
            key,
            row_locks: KeyLocks::new(),
        })
    }

    /// Returns the indexes of the key columns in a row.
    pub(super) fn key(&self) -> &[usize] {
        &self.key
    }

    /// Whether the file has a counter.
    pub(super) fn has_counters(&self) -> bool {
        self.counters.is_some()
    }

    /// Makes a line fail if it would become a sibling of a version that its unit lacks.
    pub(super) fn refuse_changes(&mut self) {
        self.takes_turns = true;
        let statics = self.statics.as_mut().map(StaticWriter::writer_mut);
        self.rows.iter_mut().chain(statics).for_each(Writer::refuse_changes);
    }

    /// Whether several units may be written in one batch.
    pub(super) fn takes_batches(&self) -> bool {
        self.mode == ConflictMode::Lww
    }

    /// Returns the replicas of a row.
    pub(super) fn replicas(&self, line: &Line) -> Vec<Uuid> {
        self.row_writer(line).unwrap_or_else(|| self.statics().writer()).replicas(line)
    }

    /// Writes units of a last-write-wins table in batches.
    pub(super) async fn write_all(&self, units: &[&[Line]]) -> Vec<UnitOutcome> {
        let mut outcomes = vec![UnitOutcome::default(); units.len()];
        let statics = self.statics.as_ref().map(StaticWriter::writer);
        for (writer, is_of_rows) in [(self.rows.as_ref(), true), (statics, false)] {
            let own = units.iter().copied().enumerate();
            let own = own.filter(|(_, lines)| self.row_writer(&lines[0]).is_some() == is_of_rows);
            let (places, own): (Vec<_>, Vec<_>) = own.unzip();
            let Some(writer) = writer.filter(|_| !own.is_empty()) else { continue };
            for (place, outcome) in places.into_iter().zip(writer.write_all(&own).await) {
                outcomes[place] = outcome;
            }
            if let Some(fatal) = outcomes.iter().find(|outcome| outcome.fatal.is_some()) {
                return vec![fatal.clone(); units.len()];
            }
        }
        outcomes
    }

    /// Writes a unit of a table that takes no batches.
    pub(super) async fn write(&self, lines: &[Line], doubt: PriorWrites) -> UnitOutcome {
        if self.mode != ConflictMode::Siblings {
            return self.write_merged(&lines[0]).await;
        }
        let _turn = if self.takes_turns {
            Some(self.row_locks.lock(&lines[0], &self.key).await)
        } else {
            None
        };
        self.write_versions(lines, doubt).await
    }

    /// Writes a row of a merge table. Its counters come last, so that a failed row can be imported
    /// again. The writes of one key take turns, so that the later row of the file wins.
    async fn write_merged(&self, line: &Line) -> UnitOutcome {
        if let Some(refusal) = CounterWriter::refusal(line) {
            return refusal;
        }
        let lines = slice::from_ref(line);
        let shared = async {
            let statics = self.statics.as_ref()?;
            Some(statics.write(self.static_versions(lines), PriorWrites::None).await)
        };
        let own = async {
            let is_created = self.counters.as_ref().is_some_and(|it| it.creates_row(line));
            let writer = self.row_writer(line).filter(|it| it.has_values() || !is_created)?;
            let _turn = self.row_locks.lock(line, &self.key).await;
            Some(writer.write(lines, PriorWrites::None).await)
        };
        // Both enter the queues of their locks at once, which keeps the order of the file.
        let outcomes = <[_; 2]>::from(futures::future::join(shared, own).await);
        let failure = outcomes.into_iter().flatten().find(|it| !it.failed.is_empty());
        match (failure, &self.counters) {
            (Some(failure), _) => UnitOutcome { is_again: false, ..failure },
            (None, Some(counters)) => counters.add(line).await,
            (None, None) => UnitOutcome { rows: 1, ..UnitOutcome::default() },
        }
    }

    /// Writes a unit of a siblings table. If its static values fail, its rows are not written.
    async fn write_versions(&self, lines: &[Line], doubt: PriorWrites) -> UnitOutcome {
        let shared = match &self.statics {
            Some(statics) => statics.write(self.static_versions(lines), doubt).await,
            None => UnitOutcome::default(),
        };
        if let Some((_, why)) = shared.failed.first() {
            let failure = UnitOutcome::failure(lines.len(), why);
            return UnitOutcome { fatal: shared.fatal, ..failure };
        }
        let Some(writer) = self.row_writer(&lines[0]) else {
            return UnitOutcome { there: lines.len().saturating_sub(shared.rows), ..shared };
        };
        let own = writer.write(lines, doubt).await;
        let (is_beside, is_again) =
            (own.is_beside || shared.is_beside, own.is_again || shared.is_again);
        let has_siblings = own.has_siblings || shared.has_siblings;
        UnitOutcome { is_beside, has_siblings, is_again, ..own }
    }

    /// Whether some row or static value of a unit has more live copies than the file has.
    pub(super) async fn is_doubled(&self, lines: &[Line]) -> Result<bool, ExecuteError> {
        let versions = self.static_versions(lines);
        if !versions.is_empty() && self.statics().writer().is_doubled(&versions).await? {
            return Ok(true);
        }
        match self.row_writer(&lines[0]) {
            Some(writer) => writer.is_doubled(lines).await,
            None => Ok(false),
        }
    }

    /// Returns the versions of the static columns that a unit has. Equal lines are separate
    /// versions only if their clustering key is null. Otherwise they repeat one version.
    fn static_versions(&self, lines: &[Line]) -> Vec<Line> {
        let keeps_equal = self.rows.is_some() && self.row_writer(&lines[0]).is_none();
        self.statics.as_ref().map_or_else(Vec::new, |statics| statics.versions(lines, keeps_equal))
    }

    /// Returns the writer of rows, unless the line has only static values.
    fn row_writer(&self, line: &Line) -> Option<&Writer<'a>> {
        self.rows.as_ref().filter(|rows| rows.key().iter().all(|at| line.values[*at].is_some()))
    }

    fn statics(&self) -> &StaticWriter<'a> {
        self.statics.as_ref().expect("a line without a clustering key has a static value")
    }
}
