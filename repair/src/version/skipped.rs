//! Changes a large row without decoding the versions that the change cannot affect.
//!
//! ```text
//! stored row ──> the affected versions, as a row ──> the ordinary stamp or merge ──> encode
//!           └──> runs of other versions, as bytes ────────────────────────────────────┘
//! ```
//!
//! Invariant: the result has the same bytes as if the whole row had been decoded. A run has one
//! actor, and a new dot is above all known dots of its actor. So no version belongs inside a run.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;

use super::cell::{self, CELL_MARKER};
use super::codec::{Header, StoredVersion, put_header, put_version};
use super::list_position::may_place;
use super::{
    CELLS_MAX, CellContent, CellEdit, Dot, Expiry, RowEdit, Siblings, VersionVector, Write,
};
use crate::codec::{Reader, put_number, seal, unseal};
use crate::forecast::Garbage;

/// A cell counts towards the size limit of its row with less than this, apart from its data.
const CELL_BYTES_MAX: usize = 128;

/// The versions of a stored row that were not decoded.
#[derive(Debug)]
pub struct Skipped {
    stored: Bytes,
    /// The stored vector, whose indexes the runs use for their actors.
    vector: VersionVector,
    /// The first dot of each run, and its place in `stored`.
    runs: Vec<(Dot, Range<usize>)>,
    count: usize,
    latest_time: i64,
    /// The earliest expiry, apart from those of nulls.
    expiry: Expiry,
    /// Whether any of the versions is live at some time.
    is_living: bool,
}

impl Skipped {
    /// Decodes the cells of a merge table's row that `write` may replace, and raises its write time
    /// above the others. Returns `None` if the write needs the whole row.
    pub fn for_stamp(stored: &Bytes, write: &mut Write) -> Option<(Siblings, Self)> {
        let cells = write.change.as_cells().filter(|cells| cells.row != RowEdit::Delete)?;
        let (mut columns, mut elements) = (BTreeSet::new(), BTreeSet::new());
        let mut lists = BTreeSet::new();
        for (column, edit) in &cells.edits {
            match edit {
                CellEdit::Element { path, .. } => _ = elements.insert((*column, &path[..])),
                CellEdit::Push(..) => _ = lists.insert(*column),
                _ => _ = columns.insert(*column),
            }
        }
        let (row, skipped) = Self::decode(stored, |version| {
            let column = Reader::new(version.columns).column().ok();
            let column = column.filter(|_| version.marker == Some(CELL_MARKER));
            column.is_some_and(|it| match cell::decode(it.value) {
                Some(CellContent::Element { path, .. }) => {
                    !(columns.contains(&it.id)
                        || elements.contains(&(it.id, path))
                        || (lists.contains(&it.id) && may_place(path, write)))
                }
                _ => false,
            })
        })?;
        // The stamp cannot check the limits, so the row must be certain to stay within them.
        let count = skipped.count + row.versions().len() + cells.edits.len() + 1;
        let bytes = stored.len() + cells.bytes() + count * CELL_BYTES_MAX;
        let has_news = cells.found.as_ref().is_some_and(|it| !row.vector().includes(it.vector()));
        if count > CELLS_MAX || bytes > write.limits.bytes_max || has_news {
            return None;
        }
        write.write_time = write.write_time.max(skipped.latest_time.saturating_add(1));
        Some((row, skipped))
    }

    /// Skips the versions that `incoming` has too. Returns the rest of the stored row and the rest of
    /// `incoming`, or `None` if the merge needs the whole rows.
    pub fn for_merge(stored: &Bytes, incoming: &Siblings) -> Option<(Siblings, Siblings, Self)> {
        if !incoming.versions().is_sorted_by(|one, next| one.dot < next.dot) {
            return None;
        }
        let (mut theirs, mut others) = (incoming.versions().iter().peekable(), Vec::new());
        let (row, skipped) = Self::decode(stored, |own| {
            others.extend(std::iter::from_fn(|| theirs.next_if(|it| it.dot < own.dot)).cloned());
            let own = (own.dot, own.write_time, own.marker, own.columns);
            theirs
                .next_if(|it| (it.dot, it.write_time, it.marker, &it.columns.as_bytes()[..]) == own)
                .is_some()
        })?;
        others.extend(theirs.cloned());
        let others = Siblings::from_parts(incoming.vector().clone(), others, incoming.removed_at());
        Some((row, others.ok()?, skipped))
    }

    /// Encodes the whole row, given what has become of its decoded part.
    pub fn encode(&self, row: &Siblings) -> Vec<u8> {
        let added: usize = row.versions().iter().map(|it| 48 + it.columns.as_bytes().len()).sum();
        let mut bytes = Vec::with_capacity(self.stored.len() + 32 * row.vector().len() + added);
        put_header(&mut bytes, row, row.versions().len() + self.count);
        let mut versions = row.versions().iter().peekable();
        for (first, place) in &self.runs {
            while let Some(version) = versions.next_if(|it| it.dot < *first) {
                put_version(&mut bytes, version, row.vector());
            }
            self.put_run(&mut bytes, *first, &self.stored[place.clone()], row.vector());
        }
        versions.for_each(|version| put_version(&mut bytes, version, row.vector()));
        seal(&mut bytes);
        bytes
    }

    /// Returns the garbage of the whole row.
    pub fn garbage(&self, row: &Siblings) -> Option<Garbage> {
        match (Garbage::of_siblings(row), self.expiry) {
            (Some(Garbage::At(own)), Expiry::At(at)) => Some(Garbage::At(own.min(at))),
            (_, Expiry::At(at)) => Some(Garbage::At(at)),
            (Some(Garbage::Deleted), Expiry::Never) if self.is_living => None,
            (own, Expiry::Never) => own,
        }
    }

    /// Returns `None` if the row is unreadable, or has a dot twice.
    fn decode(
        stored: &Bytes,
        mut skips: impl FnMut(&StoredVersion<'_>) -> bool,
    ) -> Option<(Siblings, Self)> {
        let content = unseal(stored).ok()?;
        let mut reader = Reader::new(content);
        let Header { vector, removed_at, count } = reader.header().ok()?;
        let (runs, mut versions, mut last) = (Vec::new(), Vec::new(), None);
        let mut skipped = Self {
            stored: stored.clone(),
            vector,
            runs,
            count: 0,
            latest_time: 0,
            expiry: Expiry::Never,
            is_living: false,
        };
        for _ in 0..count {
            let start = content.len() - reader.rest().len();
            let version = reader.version(&skipped.vector).ok()?;
            if last.replace(version.dot) >= Some(version.dot) {
                return None;
            }
            if skips(&version) {
                skipped.add(&version, start..content.len() - reader.rest().len())?;
            } else {
                versions.push(version.decode(stored).ok()?);
            }
        }
        reader.finish().ok()?;
        Some((Siblings::from_parts(skipped.vector.clone(), versions, removed_at).ok()?, skipped))
    }

    fn add(&mut self, version: &StoredVersion<'_>, place: Range<usize>) -> Option<()> {
        let mut note = |expiry: Expiry| {
            if !expiry.is_over(i64::MIN) {
                (self.expiry, self.is_living) = (self.expiry.min(expiry), true);
            }
        };
        version.marker.into_iter().for_each(&mut note);
        let mut columns = Reader::new(version.columns);
        while !columns.is_empty() {
            note(columns.column().ok()?.expiry);
        }
        self.count += 1;
        self.latest_time = self.latest_time.max(version.write_time);
        match self.runs.last_mut() {
            Some((first, run)) if first.actor == version.dot.actor && run.end == place.start => {
                run.end = place.end;
            }
            _ => self.runs.push((version.dot, place)),
        }
        Some(())
    }

    /// Copies a run. Each version begins with the index of its actor, which a new actor may shift.
    fn put_run(&self, bytes: &mut Vec<u8>, first: Dot, mut run: &[u8], vector: &VersionVector) {
        let index = vector.place(first.actor).expect("a vector loses no actor");
        if self.vector.place(first.actor) == Ok(index) {
            return bytes.extend_from_slice(run);
        }
        while !run.is_empty() {
            let (mut behind_index, mut behind) = (Reader::new(run), Reader::new(run));
            let is_read = behind_index.number().is_ok() && behind.version(&self.vector).is_ok();
            assert!(is_read, "the run has been read before");
            run = behind.rest();
            put_number(bytes, index as u64);
            bytes.extend_from_slice(&behind_index.rest()[..behind_index.rest().len() - run.len()]);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::samples::{minter, siblings};
    use super::super::{
        CellWrite, Change, ClientId, ListEnd, Origin, Replaceable, SiblingLimits, apply, stamp,
    };
    use super::*;

    fn edit() -> impl Strategy<Value = (u32, CellEdit)> {
        (0..14_u8, 0..6_u8, any::<bool>()).prop_map(|(kind, number, is_set)| {
            let bytes = Bytes::from(vec![number]);
            let value = is_set.then(|| bytes.clone());
            match kind {
                0 => (1, CellEdit::Value(value)),
                1 => (2, CellEdit::Clear),
                2 => (2, CellEdit::Element { path: bytes, value: None }),
                3 => (3, CellEdit::RemoveValue(bytes)),
                4 => (3, CellEdit::PutAt { index: number.into(), value }),
                5 => (4, CellEdit::Add(number.into())),
                6..9 => (3, CellEdit::Push(ListEnd::Back, bytes)),
                _ => (2, CellEdit::Element { path: bytes.clone(), value: Some(bytes) }),
            }
        })
    }

    fn write() -> impl Strategy<Value = Write> {
        let (expiry, sent) = (prop::option::of(1..9_i64), prop::option::of((0..2_u64, 0..99_i64)));
        let parts = (prop::collection::vec(edit(), 0..4), 0..8, expiry, 0..99_i64, sent);
        parts.prop_map(|(mut edits, kind, expiry, write_time, sent)| {
            edits.sort_by_key(|(column, _)| *column);
            let row = if kind == 0 { RowEdit::Insert } else { RowEdit::Update };
            let expiry = expiry.map_or(Expiry::Never, Expiry::At);
            let origin = sent.filter(|_| kind != 1).map(|(client, timestamp_us)| Origin {
                client: ClientId(client),
                timestamp_us,
                arrived_us: 4,
                clock: None,
            });
            let (has_context, new) = (kind == 1, CellWrite::new(row, true));
            let cells = CellWrite {
                edits,
                expiry,
                has_context,
                origin,
                replaceable: Replaceable::All,
                ..new
            };
            let (context, limits) = (VersionVector::default(), SiblingLimits::default());
            Write {
                context,
                spared: Vec::new(),
                change: Change::Cells(Box::new(cells)),
                now: 4,
                write_time,
                limits,
            }
        })
    }

    fn stored(row: &Siblings) -> (Vec<u8>, Option<Garbage>) {
        (row.encode(), Garbage::of_siblings(row))
    }

    proptest! {
        #[test]
        fn a_stamp_gives_the_same_row_as_on_the_whole_row(
            writes in prop::collection::vec((write(), 1..5_u128), 1..40),
        ) {
            let mut whole = Siblings::default();
            for (mut write, store) in writes {
                let expected = stamp(Some(&whole), &write, &mut minter(store));
                let (part, skipped) = Skipped::for_stamp(&whole.encode().into(), &mut write).unwrap();
                let found = stamp(Some(&part), &write, &mut minter(store));
                prop_assert_eq!(
                    found.map(|it| ((skipped.encode(&it.row), skipped.garbage(&it.row)), it.replaced)),
                    expected.clone().map(|it| (stored(&it.row), it.replaced))
                );
                whole = expected.map_or(whole, |it| it.row);
            }
        }

        #[test]
        fn a_merge_gives_the_same_row_as_on_the_whole_rows(
            mut local in siblings(), mut incoming in siblings(), common in siblings(),
        ) {
            local.merge(&common);
            incoming.merge(&common);
            let expected = apply(Some(&local), &incoming, false, &mut minter(1));
            let parts = Skipped::for_merge(&local.encode().into(), &incoming);
            let has_duplicates =
                |row: &Siblings| !row.versions().is_sorted_by(|one, next| one.dot < next.dot);
            prop_assert_eq!(parts.is_none(), has_duplicates(&local) || has_duplicates(&incoming));
            if let Some((own, theirs, skipped)) = parts {
                let found = apply(Some(&own), &theirs, false, &mut minter(1));
                let row = (skipped.encode(&found.row), skipped.garbage(&found.row));
                prop_assert_eq!((row, found.changed), (stored(&expected.row), expected.changed));
            }
        }
    }

    #[test]
    fn a_small_change_decodes_few_cells_unless_the_row_is_near_a_limit() {
        let element = |key: usize| {
            (2, CellEdit::Element { path: key.to_string().into(), value: Some(Bytes::new()) })
        };
        let adding = |keys: Range<usize>| {
            let edits = keys.map(element).collect();
            let cells = CellWrite { edits, ..CellWrite::new(RowEdit::Update, false) };
            let (context, limits) = (VersionVector::default(), SiblingLimits::default());
            Write {
                context,
                spared: Vec::new(),
                change: Change::Cells(Box::new(cells)),
                now: 0,
                write_time: 1,
                limits,
            }
        };
        let row = stamp(None, &adding(0..1_000), &mut minter(1)).unwrap().row.encode().into();
        let decoded = |mut write| Some(Skipped::for_stamp(&row, &mut write)?.0.versions().len());
        assert_eq!([999..1_001, 1_000..CELLS_MAX + 1].map(adding).map(decoded), [Some(1), None]);
    }
}
