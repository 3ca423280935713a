//! Decides which statements write a row, given what the target has. This module does no I/O.
//!
//! A statement has one write time and one TTL, so the cells of a row are grouped by their stamps.
//!
//! | target | rule |
//! | --- | --- |
//! | LWW | Cells keep their times. Elements are added, because an assignment would delete others. |
//! | merge | The row is assigned. A counter is incremented by the difference. |
//! | siblings | Each version is inserted. The first replaces those that the target has. |
//!
//! The row marker has no time that CQL reports. It gets the stamp of the oldest cell, so a delete
//! that covers any cell covers it too, and it does not outlive that cell.

use bytes::{BufMut as _, Bytes};
use types::collection::elements;
use types::{CqlType, ValueError};

use super::layout::{Field, Layout};
use super::row::{Cell, Row, Stamp, Version};

/// By how much an earlier import may have raised the write time of a list.
const RAISED_US_MAX: i64 = 1_000;

/// The kind of a statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verb {
    /// Assigns columns, and writes the row marker.
    Insert,
    /// Assigns columns.
    Set,
    /// Adds to sets and maps, prepends to lists, and assigns fields of user-defined types.
    Add,
    Increment,
}

/// One statement for a row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Edit {
    pub(super) verb: Verb,
    pub(super) stamp: Stamp,
    pub(super) values: Vec<(Place, Option<Bytes>)>,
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
    is_batched: bool,
) -> Result<Vec<Edit>, ValueError> {
    if layout.target.keeps_siblings() {
        return Ok(row.versions.iter().rev().flat_map(of_sibling).collect());
    }
    let cells = || layout.fields.iter().zip(&row.versions[0]);
    let ordinary = || cells().filter(|(it, _)| !it.is_counter).filter_map(|(_, it)| it.as_ref());
    let marker = Stamp::oldest(ordinary().map(|cell| cell.stamp));
    let mut edits = Edits { is_batched, ..Edits::default() };
    if ordinary().next().is_some() || (row.has_only_key() && layout.target.counters.is_empty()) {
        edits.assigned.push(Edit { verb: Verb::Insert, stamp: marker, values: Vec::new() });
    }
    for (index, (field, cell)) in cells().enumerate() {
        let old = present.and_then(|row| row.versions[0][index].as_ref());
        match cell {
            Some(cell) if field.is_counter => edits.increment(index, cell, old),
            Some(cell) if !field.has_elements() => edits.assign(index, cell),
            Some(cell) if layout.is_lww() && field.is_list() => {
                edits.complete_list((index, field), cell, old, row.read_us)?;
            }
            Some(cell) if layout.is_lww() => edits.add((index, field), cell)?,
            Some(cell) if cell.elements.is_empty() => edits.assign(index, cell),
            Some(cell) => {
                edits.clear(index, marker);
                edits.add((index, field), cell)?;
            }
            None if old.is_some() && !layout.is_lww() && !field.is_counter => {
                edits.clear(index, marker);
            }
            None => {}
        }
    }
    edits.assigned.append(&mut edits.added);
    Ok(edits.assigned)
}

/// Inserts a whole version with its longest TTL, and then shortens the TTLs of some columns.
fn of_sibling(version: &Version) -> Vec<Edit> {
    let stamp = Stamp::spanning(version.iter().flatten().map(|cell| cell.stamp));
    let value = |(index, cell): (usize, &Option<Cell>)| {
        ((index, 0), cell.as_ref().map(|cell| cell.value.clone()))
    };
    let values = version.iter().enumerate().map(value).collect();
    let mut edits =
        Edits { assigned: vec![Edit { verb: Verb::Insert, stamp, values }], ..Edits::default() };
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
        let (mut wanted, found) = (split(field, cell)?, split(field, old)?);
        let missing = wanted.len().saturating_sub(found.len());
        if wanted[missing..].iter().map(|it| &it.1).eq(found.iter().map(|it| &it.1)) {
            self.add_runs(index, &wanted[..missing]);
            return Ok(());
        }
        // The list replaces the target's elements up to its own time, and keeps the later ones.
        let newest = wanted.iter().map(|(stamp, _)| stamp.time_us).max();
        let newest = newest.filter(|_| !cell.is_guessed).unwrap_or(read_us);
        let raised = newest..newest.saturating_add(RAISED_US_MAX);
        let times = found.iter().map(|(stamp, _)| stamp.time_us).filter(|it| raised.contains(it));
        let time_us = times.max().unwrap_or(newest).saturating_add(1);
        self.clear(index, Stamp { time_us, ..cell.stamp });
        for (stamp, _) in &mut wanted {
            stamp.time_us = time_us.saturating_add(gap);
        }
        self.add_runs(index, &wanted);
        Ok(())
    }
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
