//! Computes the new version for an UPDATE from a base version and the column changes.
//!
//! The base is the live version that the client's context covers. If the context covers several,
//! the columns that the statement does not set must have the same value in all of them. The latest
//! expiry then wins, so that no value expires early. If the context covers none, the base is the
//! newest live version, and the write becomes its sibling. If no version is live, the bases are the
//! expired versions that the context covers, if any. A spared sibling is never a base.
//!
//! An INSERT with unset values uses the same rule if it has a context. Without one it copies
//! nothing from other writes, because this replica may have missed their deletion.
//!
//! Invariant: a column that has expired by this node's clock is kept with its expiry, unless the
//! statement overwrites or modifies it. The clock may be ahead, and the new version replaces the
//! base on every replica.

use std::collections::BTreeMap;

use smallvec::{SmallVec, smallvec};
use types::collection::{self, ListError};
use types::tuple;

use super::columns::ColumnsWriter;
use super::{
    Change, ColumnChange, Columns, Dot, Expiry, ListEnd, Siblings, StampError, Version,
    VersionColumn, Write,
};

/// The marker and the columns of the new version.
pub(super) fn update(
    row: &Siblings,
    changes: &BTreeMap<u32, ColumnChange>,
    write: &Write,
    own: &[Dot],
) -> Result<(Option<Expiry>, Columns), StampError> {
    if !row.vector().includes(&write.context) {
        return Err(StampError::MissingHistory);
    }
    let bases = bases(row, write, own);
    let marker = bases.iter().filter_map(|base| base.marker).max();
    let columns = match bases.as_slice() {
        [] => Vec::new(),
        [base] => kept(base, changes, write.now).collect(),
        _ => agreed(&bases, changes, write.now)?,
    };
    Ok((marker, changed(columns, changes)?))
}

/// Returns the columns of one version after the changes.
pub(super) fn updated(
    base: &Version,
    changes: &BTreeMap<u32, ColumnChange>,
    now: i64,
) -> Result<Columns, StampError> {
    changed(kept(base, changes, now).collect(), changes)
}

/// The versions that the statement starts from.
fn bases<'a>(row: &'a Siblings, write: &Write, own: &[Dot]) -> SmallVec<[&'a Version; 4]> {
    let is_seen = |dot| write.has_seen(dot) || own.contains(&dot);
    let covered = row.versions().iter().filter(|version| is_seen(version.dot));
    let (living, over): (SmallVec<[&Version; 4]>, SmallVec<[&Version; 4]>) =
        covered.partition(|version| version.is_living(write.now));
    if !living.is_empty() {
        return living;
    }
    if write.context.is_empty() && matches!(write.change, Change::Upsert { .. }) {
        return over;
    }
    let newest = row.living(write.now).find(|version| !write.spared.contains(&version.dot));
    newest.map_or(over, |newest| smallvec![newest])
}

/// Returns the columns of a base, except the expired ones that the statement changes.
fn kept<'a>(
    base: &'a Version,
    changes: &BTreeMap<u32, ColumnChange>,
    now: i64,
) -> impl Iterator<Item = VersionColumn<'a>> {
    base.columns
        .iter()
        .filter(move |column| !column.expiry.is_over(now) || !changes.contains_key(&column.id))
}

/// Returns the columns on which several bases agree, except those that the statement overwrites.
fn agreed<'a>(
    bases: &[&'a Version],
    changes: &BTreeMap<u32, ColumnChange>,
    now: i64,
) -> Result<Vec<VersionColumn<'a>>, StampError> {
    let is_kept = |id| changes.get(&id).is_none_or(ColumnChange::needs_base);
    let mut found = BTreeMap::<u32, SmallVec<[VersionColumn<'a>; 4]>>::new();
    for base in bases {
        for column in kept(base, changes, now).filter(|column| is_kept(column.id)) {
            found.entry(column.id).or_default().push(column);
        }
    }
    let differs = |columns: &[VersionColumn<'_>]| {
        columns.iter().any(|column| !column.expiry.is_over(now))
            && (columns.len() < bases.len() || columns.iter().any(|c| c.value != columns[0].value))
    };
    let columns: Vec<u32> =
        found.iter().filter(|(_, same)| differs(same)).map(|(&id, _)| id).collect();
    if !columns.is_empty() {
        return Err(StampError::BasesDiffer { columns });
    }
    Ok(found.into_values().filter_map(|same| same.into_iter().max_by_key(|c| c.expiry)).collect())
}

/// Applies `changes` to the columns of the base. Both are sorted by column id.
fn changed(
    base: Vec<VersionColumn<'_>>,
    changes: &BTreeMap<u32, ColumnChange>,
) -> Result<Columns, StampError> {
    let mut writer = ColumnsWriter::default();
    let mut base = base.into_iter().peekable();
    for (&id, change) in changes {
        while let Some(column) = base.next_if(|column| column.id < id) {
            writer.push(column);
        }
        let before = base.next_if(|column| column.id == id);
        put_changed(&mut writer, id, before, change)?;
    }
    base.for_each(|column| writer.push(column));
    Ok(writer.finish())
}

fn put_changed(
    writer: &mut ColumnsWriter,
    id: u32,
    before: Option<VersionColumn<'_>>,
    change: &ColumnChange,
) -> Result<(), StampError> {
    let (value, expiry) = match change {
        ColumnChange::Clear => return Ok(()),
        ColumnChange::Set { value, expiry } => {
            writer.push(VersionColumn { id, value, expiry: *expiry });
            return Ok(());
        }
        // Only additions extend a collection's expiry. Removals leave it unchanged.
        ColumnChange::SetAdd { expiry, .. }
        | ColumnChange::ListAdd { expiry, .. }
        | ColumnChange::ListPut { expiry, .. }
        | ColumnChange::MapPut { expiry, .. }
        | ColumnChange::FieldsPut { expiry, .. }
            if change.adds() =>
        {
            let longest = before.map_or(*expiry, |column| column.expiry.max(*expiry));
            (collection(id, before, change)?, longest)
        }
        _ => {
            let own = before.map_or(Expiry::Never, |column| column.expiry);
            (collection(id, before, change)?, own)
        }
    };
    if let Some(value) = value {
        writer.push(VersionColumn { id, value: &value, expiry });
    }
    Ok(())
}

/// Returns the collection after the change, or `None` if it is empty.
fn collection(
    id: u32,
    before: Option<VersionColumn<'_>>,
    change: &ColumnChange,
) -> Result<Option<Vec<u8>>, StampError> {
    let before = before.map(|column| column.value);
    let refused = |source| StampError::Set { column: id, source };
    match change {
        ColumnChange::Clear | ColumnChange::Set { .. } => Ok(None),
        ColumnChange::SetAdd { elements, of, .. } => {
            collection::union(of, before, Some(elements)).map_err(refused)
        }
        ColumnChange::SetRemove { elements, of } => {
            collection::difference(of, before, Some(elements)).map_err(refused)
        }
        ColumnChange::ListAdd { elements, end: ListEnd::Front, of, .. } => {
            collection::concat(of, Some(elements), before).map_err(refused)
        }
        ColumnChange::ListAdd { elements, end: ListEnd::Back, of, .. } => {
            collection::concat(of, before, Some(elements)).map_err(refused)
        }
        ColumnChange::ListRemove { elements, of } => {
            collection::without(of, before, Some(elements)).map_err(refused)
        }
        ColumnChange::ListPut { places, of, .. } => collection::with_places(of, before, places)
            .map_err(|error| match error {
                ListError::Index { index, len } => StampError::ListIndex { column: id, index, len },
                ListError::Value(source) => refused(source),
            }),
        ColumnChange::FieldsPut { fields, of, .. } => {
            tuple::with_fields(of, before, fields).map_err(refused)
        }
        ColumnChange::MapPut { removed, entries, of: (key, value), .. } => {
            let of = (key, value);
            let rest = collection::without_keys(of, before, Some(removed)).map_err(refused)?;
            collection::merged(of, rest.as_deref(), Some(entries)).map_err(refused)
        }
    }
}

#[cfg(test)]
mod tests;
