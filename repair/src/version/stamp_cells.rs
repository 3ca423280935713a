//! Executes a client's write to a row of a merge table on the replica that stamps it.
//!
//! The replica merges the row that was read before the write, drops the cells that the statement
//! replaces, and adds the statement's cells.
//!
//! Invariants:
//! - Each cell has its own dot. A merge keeps a version while the other side holds its dot, so a
//!   replaced cell would otherwise come back with the rest of its statement.
//! - A write replaces the hidden cells in its places too.
//! - The write time is above every time in the row, and a null is a cell. The columns that are shown
//!   are therefore those of one serial order of the statements.
//! - A statement leaves alone the places that a later statement of its client has written; see
//!   [`super::order`]. It may also have to keep cells of other clients; see [`super::contested`].

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::cell::{CELL_MARKER, CellPath};
use super::counter::Counters;
use super::list_position::list_stamp;
use super::order::{ContestedPlaces, LastWrites, Records, Scope};
use super::{
    Actor, ActorRule, CellContent, CellEdit, CellWrite, Columns, Dot, EpochSource, Expiry, ListEnd,
    MergeCell, Minter, Origin, RowEdit, Siblings, StampError, Stamped, Version, Write,
    WriteWarning, WriteWarnings, apply,
};
use crate::cells::{self, Row, WriteStamp, list_path};

/// The maximum number of unexpired cells in a row. Every write handles all cells in the commit loop.
pub const CELLS_MAX: usize = 70_000;

/// The stored size of a cell in addition to its column, in bytes.
const CELL_BYTES: usize = 16;

/// What a statement does to one column.
#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
struct ColumnEffect<'a> {
    column: u32,
    /// Whether all its cells are replaced.
    is_cleared: bool,
    is_forgotten: bool,
    /// The new value or null.
    cell: Option<CellContent<'a>>,
    /// The elements to set or remove, by path.
    elements: BTreeMap<Bytes, Option<&'a Bytes>>,
    pushed: Vec<(ListEnd, &'a Bytes)>,
    delta: Option<i128>,
    checks_range: bool,
    /// Whether it edits the list that this replica shows, by index or by value.
    edits_list: bool,
}

/// One statement on one row.
struct Statement<'a> {
    /// The row before the statement, and its order records.
    row: &'a Siblings,
    records: Records<'a>,
    /// The places of the client's later statements.
    later: LastWrites,
    contested: ContestedPlaces,
    write: &'a Write,
    cells: &'a CellWrite,
    /// The first dot of the batch's earlier statements on this row.
    own: Option<Dot>,
    /// Sorted by column.
    effects: Vec<ColumnEffect<'a>>,
    /// The counters before the statement.
    counters: Counters,
}

/// The marker and the columns of a new version.
type NewVersion = (Expiry, Columns);

pub(super) fn stamp_cells<E: EpochSource, R: ActorRule>(
    local: Option<&Siblings>,
    write: &Write,
    cells: &CellWrite,
    own: &[Dot],
    minter: &mut Minter<E, R>,
) -> Result<Stamped, StampError> {
    // Usually the other replicas have seen nothing that this one lacks.
    let is_new =
        |found: &&Siblings| !local.is_some_and(|local| local.vector().includes(found.vector()));
    let merged =
        cells.found.as_ref().filter(is_new).map(|found| apply(local, found, false, minter));
    let unwritten = Siblings::default();
    let before = merged.as_ref().map(|merged| &merged.row).or(local).unwrap_or(&unwritten);
    if !before.vector().includes(&write.context) {
        return Err(StampError::MissingHistory);
    }
    let mut statement = Statement::new(before, write, cells, own.first().copied())?;
    let data = before.versions().iter().filter(|version| !version.is_order_record());
    let (mut replaced, mut kept): (Vec<_>, Vec<_>) =
        data.partition(|version| statement.replaces(version) && !statement.spares(version));
    let contested =
        cells.replaceable.take_kept(&mut replaced, |version| statement.contests(version))?;
    statement.hide(&contested);
    // An earlier statement of the client may still arrive, so even this one needs its record.
    if replaced.is_empty() && !statement.adds() && cells.origin.is_none() {
        let changed = merged.as_ref().is_some_and(|merged| merged.changed);
        return Ok(Stamped { changed, ..Stamped::unchanged(before.clone()) });
    }
    statement.check_hidden(&kept)?;
    let first = minter.mint(Some(before.vector()), &write.context)?;
    let time = write.write_time.max(before.latest_time().saturating_add(1));
    let mut new = statement.new_versions(&replaced, first.actor, time)?;
    kept.retain(|version| !statement.replaces_shard(version, first.actor));
    kept.extend(&contested);
    let mut warnings = WriteWarnings::default();
    if !cells.is_removal() && check_size(before, &kept, &new, write).is_err() {
        // The values of other writes in flight must not make this one fail.
        replaced.extend(kept.drain(kept.len() - contested.len()..));
        check_size(before, &kept, &new, write)?;
        warnings.insert(WriteWarning::Unconfirmed);
    }

    let mut vector = before.vector().clone();
    vector.record(first);
    let removed_at = if new.is_empty() { time } else { before.removed_at() };
    let ordered = cells.origin.as_ref().map(|origin| (origin, statement.scope()));
    if let Some((origin, scope)) = &ordered {
        new.push((CELL_MARKER, scope.record(origin, time)));
        warnings.insert(statement.records.warnings(origin, scope));
        let mut others =
            contested.iter().filter_map(|version| statement.records.origin_of(version));
        if others.any(|other| origin.has_later_timestamp(other)) {
            warnings.insert(WriteWarning::ClockBehind);
        }
    }
    // A sweep leaves the cells of its own batch, which still need their records.
    let ordered = if statement.is_sweep() { None } else { ordered };
    let now_us = cells.origin.map_or(write.now, |origin| origin.arrived_us);
    kept.extend(
        statement.records.kept(ordered.as_ref().map(|(origin, scope)| (*origin, scope)), now_us),
    );
    let mut versions = Vec::with_capacity(kept.len() + new.len());
    versions.extend(kept.into_iter().cloned());
    for (number, (marker, columns)) in new.into_iter().enumerate() {
        let dot = if number == 0 { first } else { minter.mint(Some(&vector), &write.context)? };
        vector.record(dot);
        versions.push(Version { dot, write_time: time, marker: Some(marker), columns });
    }
    versions.sort();
    let row = Siblings::from_parts(vector, versions, removed_at);
    Ok(Stamped {
        changed: true,
        dot: Some(first),
        replaced: replaced.len(),
        hidden_replaced: count_hidden(&replaced, write.now),
        warnings,
        ..Stamped::unchanged(row.expect("the versions are sorted, distinct and covered"))
    })
}

impl Write {
    /// Whether the write would replace a [contested](super::Replaceable) cell of `row` that no quorum
    /// is known to have. The context of a range delete comes from a read that has repaired a quorum.
    pub fn is_contested_in(&self, row: &Siblings) -> bool {
        let has_rival = |origin: Origin| !Records::of(row.versions()).contested(&origin).is_empty();
        let cells = self
            .change
            .as_cells()
            .filter(|cells| !cells.has_context && cells.origin.is_some_and(has_rival));
        let Some(Ok(statement)) = cells.map(|cells| Statement::new(row, self, cells, None)) else {
            return false;
        };
        let mut contested = row.versions().iter().filter(|version| statement.contests(version));
        contested.any(|version| statement.replaces(version) && !statement.spares(version))
    }
}

impl<'a> Statement<'a> {
    fn new(
        row: &'a Siblings,
        write: &'a Write,
        cells: &'a CellWrite,
        own: Option<Dot>,
    ) -> Result<Self, StampError> {
        let mut shown = None;
        let mut effects = Vec::with_capacity(cells.edits.len().min(64));
        for edits in cells.edits.chunk_by(|one, next| one.0 == next.0) {
            let mut effect = ColumnEffect { column: edits[0].0, ..ColumnEffect::default() };
            let edits = edits.iter().map(|(_, edit)| edit);
            edits.clone().for_each(|edit| effect.add(edit));
            if effect.edits_list {
                effect.edit_list(edits, shown.get_or_insert_with(|| row.fold()), write.now)?;
            }
            effects.push(effect);
        }
        let mut counters = Counters::default();
        if cells.has_counters {
            row.cells()
                .for_each(|(version, cell)| counters.add(version, cell.column, cell.content));
        }
        let records = Records::of(row.versions());
        let later = cells.origin.as_ref().map(|origin| records.after(origin)).unwrap_or_default();
        let contested =
            cells.origin.as_ref().map(|origin| records.contested(origin)).unwrap_or_default();
        Ok(Self { row, records, later, contested, write, cells, own, effects, counters })
    }

    fn scope(&self) -> Scope {
        let mut scope = Scope::new(self.cells.row);
        if self.cells.row == RowEdit::Delete {
            return scope;
        }
        for effect in &self.effects {
            let paths = effect.elements.keys().map(AsRef::as_ref);
            scope.add(effect.column, effect.is_cleared, !effect.pushed.is_empty(), paths);
        }
        scope
    }

    /// Returns the origins of this statement and of the one that wrote `version`.
    fn origins(&self, version: &Version) -> Option<(&Origin, &Origin)> {
        let own = self.cells.origin.as_ref()?;
        Some((own, self.records.origin_of(version)?))
    }

    /// Whether a version is in a contested place, and is not from this client. A cell without an
    /// origin counts too, because it may have replaced the other client's.
    fn contests(&self, version: &Version) -> bool {
        if self.contested.is_empty() || self.is_of_batch(version) {
            return false;
        }
        let cell = version.cell();
        let is_edited = |column| self.effect(column).is_some_and(|effect| effect.edits_list);
        cell.map_or(!version.is_cell(), |cell| cell.place().is_some() && !is_edited(cell.column))
            && match self.origins(version) {
                Some((own, other)) if own.contests(other) => true,
                Some((own, other)) if own.overtakes(other) => false,
                _ => self.contested.contain(cell.map(|cell| (cell.column, cell.content))),
            }
    }

    /// Lets the assignment of a collection hide the elements that it cannot replace.
    fn hide(&mut self, kept: &[&Version]) {
        for cell in kept.iter().filter_map(|version| version.cell()) {
            let at = self.effects.binary_search_by_key(&cell.column, |effect| effect.column);
            if let Some(effect) =
                at.ok().map(|at| &mut self.effects[at]).filter(|effect| effect.is_cleared)
            {
                effect.cell.get_or_insert(CellContent::Null);
            }
        }
    }

    /// Whether this is the second pass of a range delete, which removes only what it overtakes.
    fn is_sweep(&self) -> bool {
        let has_seen_nothing = self.write.context.is_empty() && self.own.is_none();
        self.cells.has_context && self.cells.origin.is_some() && has_seen_nothing
    }

    /// Whether an earlier statement of the batch has written a version.
    fn is_of_batch(&self, version: &Version) -> bool {
        self.own.is_some_and(|own| own.actor == version.dot.actor && own <= version.dot)
    }

    /// Whether a later statement of the client has written a version, or its place.
    fn spares(&self, version: &Version) -> bool {
        let cell = version.cell().map(|cell| (cell.column, cell.content));
        let is_counter =
            matches!(cell, Some((_, CellContent::Shard { .. } | CellContent::Reset { .. })));
        let is_later = self.origins(version).is_some_and(|(own, other)| other.overtakes(own));
        !is_counter && (is_later || self.is_overtaken(cell))
    }

    /// Whether a later statement of the client has written the place of a cell, or the row marker.
    fn is_overtaken(&self, cell: Option<(u32, CellContent<'_>)>) -> bool {
        self.cells.origin.as_ref().is_some_and(|origin| self.later.cover(origin, cell))
    }

    fn effect(&self, column: u32) -> Option<&ColumnEffect<'a>> {
        let at = self.effects.binary_search_by_key(&column, |effect| effect.column);
        at.ok().map(|at| &self.effects[at])
    }

    fn adds(&self) -> bool {
        self.cells.row == RowEdit::Insert || self.effects.iter().any(ColumnEffect::adds)
    }

    /// Whether the statement removes a version. [`Self::replaces_shard`] covers increments.
    fn replaces(&self, version: &Version) -> bool {
        let Some(cell) = version.cell() else {
            let is_marker_written = self.cells.row != RowEdit::Update && self.has_seen(version);
            return version.is_cell() || is_marker_written;
        };
        let effect = self.effect(cell.column);
        if effect.is_some_and(|effect| effect.is_forgotten) {
            return true;
        }
        let is_cleared =
            self.cells.row == RowEdit::Delete || effect.is_some_and(|effect| effect.is_cleared);
        match cell.content {
            CellContent::Value(_) | CellContent::Null => is_cleared && self.has_seen(version),
            CellContent::Element { path, .. } => {
                let is_written = effect.is_some_and(|effect| effect.elements.contains_key(path));
                (is_cleared || is_written) && self.has_seen(version)
            }
            CellContent::Shard { .. } | CellContent::Reset { .. } if self.is_sweep() => false,
            CellContent::Shard { .. } => is_cleared,
            CellContent::Reset { shard: Dot { actor, .. }, .. } => {
                let gets_new_reset = is_cleared && self.counters.is_counting(cell.column, actor);
                gets_new_reset || !self.counters.is_latest_reset(cell.column, actor, version.dot)
            }
        }
    }

    /// Whether a version is a shard of `actor` that the statement increments.
    fn replaces_shard(&self, version: &Version, actor: Actor) -> bool {
        let is_incremented = |cell: MergeCell<'_>| {
            matches!(cell.content, CellContent::Shard { .. })
                && self.effect(cell.column).is_some_and(|effect| effect.delta.is_some())
        };
        self.cells.has_counters
            && version.dot.actor == actor
            && version.cell().is_some_and(is_incremented)
    }

    fn has_seen(&self, version: &Version) -> bool {
        !self.cells.has_context
            || self.write.context.covers(version.dot)
            || self.is_of_batch(version)
            || self.origins(version).is_some_and(|(own, other)| own.overtakes(other))
    }

    /// Limits the cells that writes with outdated contexts pile up in one place.
    fn check_hidden(&self, kept: &[&Version]) -> Result<(), StampError> {
        if !self.cells.has_context {
            return Ok(());
        }
        let is_written = |(column, path): &CellPath<'_>| {
            self.effect(*column).is_some_and(|effect| match path {
                Some(path) => effect.elements.get(*path).is_some_and(Option::is_some),
                None => effect.cell.is_some(),
            })
        };
        let mut counts = BTreeMap::<_, usize>::new();
        for version in kept {
            let place = match version.cell() {
                Some(cell) => cell.place().filter(is_written).map(Some),
                None => (self.cells.row == RowEdit::Insert).then_some(None),
            };
            let Some(place) = place else { continue };
            let values = counts.entry(place).or_default();
            *values += 1;
            if *values >= self.write.limits.max {
                return Err(StampError::TooManyValues { values: *values });
            }
        }
        Ok(())
    }

    fn new_versions(
        &self,
        replaced: &[&Version],
        actor: Actor,
        time: i64,
    ) -> Result<Vec<NewVersion>, StampError> {
        let expiry = self.cells.expiry;
        let origin = self.cells.origin.as_ref();
        let mut new = Vec::with_capacity(2 + self.effects.len());
        if self.cells.row == RowEdit::Insert && !self.is_overtaken(None) {
            new.push((expiry, Columns::default()));
        }
        let mut add = |column, content: CellContent<'_>| {
            let hides_later = content == CellContent::Null
                && origin.is_some_and(|origin| self.records.hides_later(origin, column, time));
            if !hides_later && !self.is_overtaken(Some((column, content))) {
                new.push((CELL_MARKER, MergeCell { column, expiry, content }.encode()));
            }
        };
        let counts = self.counters.counts();
        for effect in &self.effects {
            let place = || list_stamp(self.row, &self.records, effect.column, origin, actor, time);
            effect.each_cell(place, &mut add);
            if let Some(delta) = effect.delta {
                let before = counts.get(&effect.column).map_or(0, |count| count.value);
                if effect.checks_range {
                    check_range(effect.column, before, delta)?;
                }
                let total = self.counters.total(effect.column, actor).saturating_add(delta);
                add(effect.column, CellContent::Shard { total });
            }
        }
        if !self.cells.has_counters {
            return Ok(new);
        }
        for version in replaced {
            if let Some(MergeCell { column, content: CellContent::Shard { total }, .. }) =
                version.cell()
                && self.counters.is_counting(column, version.dot.actor)
                && !self.effect(column).is_some_and(|effect| effect.is_forgotten)
            {
                add(column, CellContent::Reset { shard: version.dot, total });
            }
        }
        Ok(new)
    }
}

impl<'a> ColumnEffect<'a> {
    fn add(&mut self, edit: &'a CellEdit) {
        match edit {
            CellEdit::Value(value) => {
                self.is_cleared = true;
                self.cell = Some(value.as_deref().map_or(CellContent::Null, CellContent::Value));
            }
            CellEdit::Clear => self.is_cleared = true,
            CellEdit::Element { path, value } => self.put(path.clone(), value.as_ref()),
            CellEdit::Push(end, value) => self.pushed.push((*end, value)),
            CellEdit::Add(delta) | CellEdit::AddUnchecked(delta) => {
                self.checks_range |= matches!(edit, CellEdit::Add(_));
                self.delta = Some(self.delta.unwrap_or(0).saturating_add(*delta));
            }
            CellEdit::Forget => self.is_forgotten = true,
            CellEdit::PutAt { .. } | CellEdit::RemoveValue(_) => self.edits_list = true,
        }
    }

    /// Resolves the edits by index and by value against the list in `shown`.
    fn edit_list(
        &mut self,
        edits: impl Iterator<Item = &'a CellEdit>,
        shown: &Row,
        now: i64,
    ) -> Result<(), StampError> {
        let list: Vec<_> = shown.elements(self.column, now).collect();
        let mut removed = BTreeSet::new();
        for edit in edits {
            match edit {
                CellEdit::PutAt { index, value } => {
                    let column = self.column;
                    let len = list.len();
                    let found = usize::try_from(*index).ok().and_then(|at| list.get(at));
                    let (path, _) =
                        found.ok_or(StampError::ListIndex { column, index: *index, len })?;
                    self.put(Bytes::clone(path), value.as_ref());
                }
                CellEdit::RemoveValue(value) => _ = removed.insert(value),
                _ => {}
            }
        }
        for (path, cell) in list {
            if cell.value.as_ref().is_some_and(|value| removed.contains(value)) {
                self.put(path.clone(), None);
            }
        }
        Ok(())
    }

    fn put(&mut self, path: Bytes, value: Option<&'a Bytes>) {
        let known = self.elements.entry(path).or_insert(value);
        *known = known.zip(value).map(|(one, other)| one.max(other));
    }

    fn adds(&self) -> bool {
        self.cell.is_some()
            || self.delta.is_some()
            || !self.pushed.is_empty()
            || self.elements.values().any(Option::is_some)
    }

    /// Passes each new value, null and element to `add`. `place` returns the stamp of list elements.
    fn each_cell(
        &self,
        place: impl FnOnce() -> WriteStamp,
        add: &mut impl FnMut(u32, CellContent<'_>),
    ) {
        if let Some(content) = self.cell {
            add(self.column, content);
        }
        for (path, value) in &self.elements {
            if let Some(value) = value {
                add(self.column, CellContent::Element { path, value });
            }
        }
        let Some(stamp) = (!self.pushed.is_empty()).then(place) else { return };
        for (index, (end, value)) in (0..).zip(&self.pushed) {
            let path = list_path(stamp, index, cells::ListEnd::from(*end));
            add(self.column, CellContent::Element { path: &path, value });
        }
    }
}

/// Refuses an increment that takes a counter out of the range of `bigint`, or further out.
fn check_range(column: u32, before: i128, delta: i128) -> Result<(), StampError> {
    let after = before.saturating_add(delta);
    if i64::try_from(after).is_err() && after.unsigned_abs() > before.unsigned_abs() {
        return Err(StampError::CounterRange { column });
    }
    Ok(())
}

/// Refuses a write that grows the row beyond its limits. Replicas send whole rows.
///
/// Expired values are about to be dropped, so a row may have as many of them again. The stored
/// shards and resets of counters count only as bytes, because restarts add them and no client can
/// remove them.
fn check_size(
    before: &Siblings,
    kept: &[&Version],
    new: &[NewVersion],
    write: &Write,
) -> Result<(), StampError> {
    let size = |columns: &Columns| CELL_BYTES + columns.as_bytes().len();
    let is_expired = |cell: MergeCell<'_>| cell.value().is_some() && cell.expiry.is_over(write.now);
    let expired = || kept.iter().filter(|version| version.cell().is_some_and(is_expired));
    let cells = kept.len() + new.len();
    if cells > CELLS_MAX && cells > before.versions().len() {
        let of_counters =
            kept.iter().filter(|version| version.cell().is_some_and(|cell| cell.place().is_none()));
        let cells = cells - of_counters.count() - expired().count().min(CELLS_MAX);
        if cells > CELLS_MAX {
            return Err(StampError::TooManyCells { cells });
        }
    }
    let bytes_max = write.limits.bytes_max;
    let after =
        kept.iter().map(|version| &version.columns).chain(new.iter().map(|(_, columns)| columns));
    let bytes: usize = after.map(size).sum();
    if bytes > bytes_max
        && bytes > before.versions().iter().map(|version| size(&version.columns)).sum()
    {
        let bytes =
            bytes - expired().map(|version| size(&version.columns)).sum::<usize>().min(bytes_max);
        if bytes > bytes_max {
            return Err(StampError::TooLong { bytes });
        }
    }
    Ok(())
}

/// Counts the distinct live values beyond the first in each place.
fn count_hidden(replaced: &[&Version], now: i64) -> usize {
    if replaced.len() < 2 {
        return 0;
    }
    let cells = replaced.iter().filter_map(|version| version.cell());
    let is_shown = |cell: &MergeCell<'_>| cell.value().is_none() || !cell.expiry.is_over(now);
    let mut values: Vec<_> =
        cells.filter(is_shown).filter_map(|cell| Some((cell.place()?, cell.value()))).collect();
    values.sort_unstable();
    values.dedup();
    values.windows(2).filter(|pair| pair[0].0 == pair[1].0).count()
}

#[cfg(test)]
mod tests;
