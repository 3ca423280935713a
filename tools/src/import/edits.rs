//! Decides which statements write a row, given what the target has. This module does no I/O.
//!
//! A statement has one write time and one TTL, so the cells of a row are grouped by their stamps.
//!
//! | target | rule |
//! | --- | --- |
//! | LWW | Cells keep their times. Elements are added, and [`Stale`] says which are removed. |
//! | merge | The row is assigned. A counter is incremented by the difference, or deleted. |
//! | siblings | Each version is inserted. The first replaces those that the target has. |
//!
//! The columns that only the target has keep their values. [`marker`] decides the row marker.

use std::collections::BTreeSet;

use bytes::{BufMut as _, Bytes};
use shell::common::table::Scope;
use types::collection::elements;
use types::{CqlType, ValueError};

use super::layout::{Field, Layout};
use super::marker;
use super::row::{Cell, Row, Stamp, Version, normal};

/// By how much an earlier import may have raised the write time of a list.
const RAISED_US_MAX: i64 = 1_000;

/// The kind of a statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verb {
    /// Assigns columns, and writes the row marker.
    Insert,
    /// Assigns columns.
    Set,
    /// Writes a version of a siblings table, with the marker and other columns of an existing one.
    Derive,
    /// Adds to sets and maps, prepends to lists, and assigns fields of user-defined types.
    Add,
    /// Removes elements from sets, and keys from maps.
    Remove,
    Increment,
    /// Deletes the counter with this index in the layout.
    Reset(usize),
    /// Deletes the row, or the static columns.
    Delete,
}

/// What happens to the values and elements of an LWW table that the source's row lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stale {
    /// They stay. The table was empty when the command began, so the application has written them.
    Keep,
    /// A collection is cleared below the time of its oldest element, like an assignment. Elements
    /// from after the start of the command stay, because the source may not have them yet.
    ClearBefore { began_us: i64 },
    /// All are removed, just above their own write times.
    Remove,
}

/// One statement for a row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Edit {
    pub(super) verb: Verb,
    pub(super) stamp: Stamp,
    pub(super) values: Vec<(Place, Option<Bytes>)>,
}

impl Edit {
    /// Returns a statement without values.
    pub(super) fn bare(verb: Verb, time_us: i64) -> Self {
        Self { verb, stamp: at(time_us), values: Vec::new() }
    }
}

/// The index of a field in the layout, and the index within a user-defined type or 0.
pub(super) type Place = (usize, usize);

/// An element of a collection. That of a map has the key and the value.
type Element<'a> = (Stamp, Vec<&'a [u8]>);

/// Returns the statements for `row`, in the order in which they must be applied. `is_batched` says
/// whether they are sent in one batch, where the later of two with the same time wins.
pub(super) fn edits(
    layout: &Layout,
    row: &Row,
    present: Option<&Row>,
    stale: Stale,
    is_batched: bool,
) -> Result<Vec<Edit>, ValueError> {
    if layout.target.keeps_siblings() {
        return Ok(of_siblings(layout, row, present.is_some()));
    }
    let cells = || layout.fields.iter().zip(&row.versions[0]);
    let ordinary = || cells().filter(|(it, _)| !it.is_counter).filter_map(|(_, it)| it.as_ref());
    let marker = marker::choose(layout, row);
    let mut edits = Edits { is_batched, ..Edits::default() };
    if ordinary().next().is_some() || (row.has_only_key() && layout.has_inserts()) {
        edits.assigned.push(Edit { verb: Verb::Insert, stamp: marker, values: Vec::new() });
    }
    for (index, (field, cell)) in cells().enumerate() {
        let old = present.and_then(|row| row.versions[0][index].as_ref());
        match cell {
            Some(cell) if field.is_counter => edits.increment(index, cell, old),
            Some(cell) if !field.has_elements() => edits.assign(index, cell),
            Some(cell) if layout.is_lww() && field.is_list() => match old {
                Some(old) if stale == Stale::Remove => {
                    if cell.difference(old, field, layout.purpose).is_some() {
                        let newest_us = old.newest_us().max(cell.newest_us());
                        edits.replace_list(index, split(field, cell)?, newest_us);
                    }
                }
                _ => edits.complete_list((index, field), cell, old, row.read_us)?,
            },
            Some(cell) if layout.is_lww() => {
                match (stale, old) {
                    (Stale::ClearBefore { began_us }, _) => {
                        edits.clear(index, at(cell.stamp.time_us.min(began_us).saturating_sub(1)));
                    }
                    (Stale::Remove, Some(old)) => edits.remove_others((index, field), cell, old)?,
                    _ => {}
                }
                edits.add((index, field), cell)?;
            }
            Some(cell) if cell.elements.is_empty() => edits.assign(index, cell),
            Some(cell) => {
                edits.clear(index, marker);
                edits.add((index, field), cell)?;
            }
            None => match old {
                Some(_) if field.is_counter => {
                    edits.assigned.push(Edit::bare(Verb::Reset(index), 0));
                }
                Some(_) if !layout.is_lww() => edits.clear(index, marker),
                Some(old) if stale == Stale::Remove => edits.clear(index, above(old)),
                _ => {}
            },
        }
    }
    edits.assigned.append(&mut edits.added);
    Ok(edits.assigned)
}

/// Writes the versions of a row, from the oldest to the newest.
fn of_siblings(layout: &Layout, row: &Row, is_present: bool) -> Vec<Edit> {
    // Static columns count as absent if only the target's own ones have values.
    let has_extras =
        (is_present || layout.scope == Scope::Statics) && layout.extra_columns().next().is_some();
    let marker = marker::choose(layout, row);
    // Only the first version can outlive its values, because that takes an UPDATE.
    let outlives_values = Some(marker) != marker::of_cells(layout, row);
    let mut edits = Vec::new();
    for version in row.versions.iter().rev() {
        let longest = version.iter().flatten().map(|it| it.stamp).max_by_key(|it| it.expiry);
        let is_first = edits.is_empty();
        let (verb, stamp) = match longest {
            None => (Verb::Insert, marker),
            // An INSERT keeps other columns only if it has a context.
            Some(longest) if has_extras && !(is_first && is_present) => (Verb::Derive, longest),
            Some(_) if is_first && outlives_values => (Verb::Insert, marker),
            Some(longest) => (Verb::Insert, longest),
        };
        edits.extend(of_version(version, verb, stamp));
    }
    edits
}

/// Writes a whole version with one TTL, and then shortens the TTLs of some columns.
fn of_version(version: &Version, verb: Verb, stamp: Stamp) -> Vec<Edit> {
    let value = |(index, cell): (usize, &Option<Cell>)| {
        ((index, 0), cell.as_ref().map(|cell| cell.value.clone()))
    };
    let values = version.iter().enumerate().map(value).collect();
    let mut edits = Edits { assigned: vec![Edit { verb, stamp, values }], ..Edits::default() };
    for (index, cell) in version.iter().enumerate() {
        cell.as_ref().filter(|cell| cell.stamp != stamp).inspect(|cell| edits.assign(index, cell));
    }
    edits.assigned
}

/// The statements of a row. Assignments come first, because they clear collections.
#[derive(Default)]
struct Edits {
    assigned: Vec<Edit>,
    added: Vec<Edit>,
    is_batched: bool,
}

impl Edits {
    fn assign(&mut self, index: usize, cell: &Cell) {
        put(&mut self.assigned, 0, (Verb::Set, cell.stamp), (index, 0), Some(cell.value.clone()));
    }

    fn clear(&mut self, index: usize, stamp: Stamp) {
        put(&mut self.assigned, 0, (Verb::Set, stamp), (index, 0), None);
    }

    /// Adds the difference between the source's counter and the target's.
    fn increment(&mut self, index: usize, cell: &Cell, old: Option<&Cell>) {
        let total = |it: &Cell| it.value.first_chunk().map_or(0, |it| i64::from_be_bytes(*it));
        let (wanted, mut reached) = (total(cell), old.map(total));
        let mut from = 0;
        // The difference can exceed the range of one increment.
        while reached != Some(wanted) {
            let amount = wanted.saturating_sub(reached.unwrap_or(0));
            let (kind, value) = ((Verb::Increment, Stamp::UNKNOWN), amount.to_be_bytes().to_vec());
            from = 1 + put(&mut self.added, from, kind, (index, 0), Some(value.into()));
            reached = Some(reached.unwrap_or(0) + amount);
        }
    }

    /// Adds the elements or fields of a value, each with its stamp.
    fn add(&mut self, (index, field): (usize, &Field), cell: &Cell) -> Result<(), ValueError> {
        if let CqlType::User(_) = field.kind {
            let mut stamps = cell.stamps();
            for (part, value) in types::tuple::fields(&field.kind, &cell.value).enumerate() {
                let (_, Some(value)) = value? else { continue };
                let kind = (Verb::Add, stamps.next().unwrap_or(cell.stamp));
                put(&mut self.added, 0, kind, (index, part), Some(cell.value.slice_ref(value)));
            }
        } else if cell.elements.is_empty() {
            put(&mut self.added, 0, (Verb::Add, cell.stamp), (index, 0), Some(cell.value.clone()));
        } else {
            let mut elements = split(field, cell)?;
            if !field.is_list() {
                elements.sort_by_key(|(stamp, _)| (stamp.time_us, stamp.expiry));
            }
            self.add_runs(index, &elements);
        }
        Ok(())
    }

    /// Removes the elements or fields of `old` that `cell` lacks.
    fn remove_others(
        &mut self,
        (index, field): (usize, &Field),
        cell: &Cell,
        old: &Cell,
    ) -> Result<(), ValueError> {
        if let CqlType::Set(key) | CqlType::Map(key, _) = &field.kind {
            let kept: BTreeSet<_> =
                split(field, cell)?.iter().map(|it| normal(key, it.1[0])).collect();
            let others =
                split(field, old)?.into_iter().map(|(stamp, parts)| (stamp, vec![parts[0]]));
            let others: Vec<_> =
                others.filter(|it| !kept.contains(&normal(key, it.1[0]))).collect();
            if !others.is_empty() {
                put(
                    &mut self.added,
                    0,
                    (Verb::Remove, above(old)),
                    (index, 0),
                    Some(join(&others)),
                );
            }
            return Ok(());
        }
        let [mut wanted, found] =
            [cell, old].map(|it| types::tuple::fields(&field.kind, &it.value));
        for (part, found) in found.enumerate() {
            if wanted.next().transpose()?.is_none_or(|it| it.1.is_none()) && found?.1.is_some() {
                put(&mut self.added, 0, (Verb::Add, above(old)), (index, part), None);
            }
        }
        Ok(())
    }

    /// Adds each run of elements with one stamp. The last run comes first, because lists are
    /// prepended to. That puts them before the elements that the application appends meanwhile.
    fn add_runs(&mut self, index: usize, elements: &[Element<'_>]) {
        for run in elements.chunk_by(|one, next| one.0 == next.0).rev() {
            let has_column = |edit: &Edit| edit.values.last().is_some_and(|it| it.0.0 == index);
            let from = self.added.iter().rposition(has_column).map_or(0, |at| at + 1);
            put(&mut self.added, from, (Verb::Add, run[0].0), (index, 0), Some(join(run)));
        }
    }

    /// Writes a list to an LWW table, where an element that is sent twice would be stored twice.
    fn complete_list(
        &mut self,
        (index, field): (usize, &Field),
        cell: &Cell,
        old: Option<&Cell>,
        read_us: i64,
    ) -> Result<(), ValueError> {
        let gap = i64::from(!self.is_batched);
        let Some(old) = old else {
            // If a repeated batch arrives too, one of the two clears the other's oldest elements.
            let time_us = cell.stamp.time_us.saturating_sub(gap);
            self.clear(index, Stamp { time_us, ..cell.stamp });
            return self.add((index, field), cell);
        };
        let (wanted, found) = (split(field, cell)?, split(field, old)?);
        let missing = wanted.len().saturating_sub(found.len());
        if wanted[missing..].iter().map(|it| &it.1).eq(found.iter().map(|it| &it.1)) {
            self.add_runs(index, &wanted[..missing]);
            return Ok(());
        }
        // The list replaces the target's elements up to its own time, and keeps the later ones.
        let newest = if cell.is_guessed { read_us } else { cell.newest_us() };
        let raised = newest..newest.saturating_add(RAISED_US_MAX);
        let times = found.iter().map(|(stamp, _)| stamp.time_us).filter(|it| raised.contains(it));
        self.replace_list(index, wanted, times.max().unwrap_or(newest));
        Ok(())
    }

    /// Replaces the elements of a list that were written up to `newest_us`.
    fn replace_list(&mut self, index: usize, mut wanted: Vec<Element<'_>>, newest_us: i64) {
        let time_us = newest_us.saturating_add(1);
        self.clear(index, at(time_us));
        for (stamp, _) in &mut wanted {
            stamp.time_us = time_us.saturating_add(i64::from(!self.is_batched));
        }
        self.add_runs(index, &wanted);
    }
}

/// Returns the stamp of a removal.
fn at(time_us: i64) -> Stamp {
    Stamp { time_us, ..Stamp::UNKNOWN }
}

/// Returns the stamp of a removal that wins over a cell. A tie would be decided at random.
fn above(cell: &Cell) -> Stamp {
    at(cell.newest_us().saturating_add(1))
}

/// Puts a value into the first statement from index `from` on that has this kind, or into a new
/// one. Returns the index of that statement.
fn put(
    edits: &mut Vec<Edit>,
    from: usize,
    (verb, stamp): (Verb, Stamp),
    place: Place,
    value: Option<Bytes>,
) -> usize {
    let fits = |it: &Edit| it.stamp == stamp && (it.verb == verb || it.verb == Verb::Insert);
    let at = edits[from..].iter().position(fits).map_or(edits.len(), |at| from + at);
    if at == edits.len() {
        edits.push(Edit { verb, stamp, values: Vec::new() });
    }
    edits[at].values.push((place, value));
    at
}

/// Splits a collection into its elements.
fn split<'c>(field: &'c Field, cell: &'c Cell) -> Result<Vec<Element<'c>>, ValueError> {
    let parts = elements(&field.kind, &cell.value)?.collect::<Result<Vec<_>, _>>()?;
    let width = if let CqlType::Map(..) = field.kind { 2 } else { 1 };
    Ok(cell.stamps().zip(parts.chunks(width).map(<[_]>::to_vec)).collect())
}

/// Serializes elements as a collection.
fn join(elements: &[Element<'_>]) -> Bytes {
    let length = |len: usize| u32::try_from(len).expect("the elements came in one frame");
    let mut bytes = length(elements.len()).to_be_bytes().to_vec();
    for part in elements.iter().flat_map(|(_, parts)| parts) {
        bytes.put_u32(length(part.len()));
        bytes.put_slice(part);
    }
    bytes.into()
}
