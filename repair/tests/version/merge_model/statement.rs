//! The random statements of the model.

use bytes::Bytes;
use starling_repair::version::{CellEdit, CellWrite, Change, RowEdit, Siblings, Write};

use crate::random::Random;

/// A column, and the key of an element in it.
pub(super) type Place = (u32, Option<u8>);

pub(super) const SCALARS: [Place; 2] = [(1, None), (2, None)];
pub(super) const ELEMENTS: [Place; 2] = [(MAP, Some(1)), (MAP, Some(2))];
pub(super) const COUNTER: u32 = 4;
const MAP: u32 = 3;

/// A set of statements, by their numbers.
pub(super) type Known = u128;

/// One statement. Each value that it writes is its number.
#[derive(Debug, Clone, Default)]
pub(super) struct Statement {
    /// The places that get a value (`true`) or a null.
    pub(super) sets: Vec<(Place, bool)>,
    /// The elements that it removes.
    pub(super) removes: Vec<Place>,
    pub(super) delta: i64,
    pub(super) is_delete: bool,
    /// Identifies an increment across its attempts.
    pub(super) key: Option<usize>,
    /// The statements that its replica had when it was stamped.
    pub(super) seen: Known,
}

impl Statement {
    pub(super) fn random(random: &mut Random, has_counter: bool) -> Self {
        let none = Self::default();
        if has_counter && random.in_100(85) {
            let size = i64::try_from(1 + random.below(1_000_000)).expect("a small number");
            let delta = if random.in_100(50) { size } else { -size };
            let is_delete = random.in_100(30);
            return if is_delete { Self { is_delete, ..none } } else { Self { delta, ..none } };
        }
        let scalar = SCALARS[random.below(2)];
        let element = ELEMENTS[random.below(2)];
        match random.below(7) {
            0 | 1 => Self { sets: SCALARS.map(|place| (place, random.in_100(75))).into(), ..none },
            2 => Self { sets: vec![(scalar, random.in_100(75))], ..none },
            3 => Self { sets: vec![(element, true)], ..none },
            4 => Self { removes: vec![element], ..none },
            5 => Self { sets: vec![(element, true)], removes: ELEMENTS.into(), ..none },
            _ => Self { is_delete: true, ..none },
        }
    }

    /// Whether the statement replaces the cells that it has seen in `place`.
    pub(super) fn replaces(&self, place: Place) -> bool {
        self.is_delete || self.removes.contains(&place) || self.writes(place)
    }

    pub(super) fn writes(&self, place: Place) -> bool {
        self.sets.iter().any(|(set, _)| *set == place)
    }

    /// Returns the write of statement `number`, which has read `found`.
    pub(super) fn write(&self, number: u8, found: Siblings, has_counter: bool, time: i64) -> Write {
        let row = if self.is_delete { RowEdit::Delete } else { RowEdit::Update };
        let mut cells = CellWrite { found: Some(found), ..CellWrite::new(row, has_counter) };
        let edit = |(column, path): Place, has_value: bool| {
            let value = has_value.then(|| Bytes::from(vec![number]));
            match path {
                Some(path) => (column, CellEdit::Element { path: vec![path].into(), value }),
                None => (column, CellEdit::Value(value)),
            }
        };
        match self.removes[..] {
            [] => {}
            [place] => cells.edits.push(edit(place, false)),
            _ => cells.edits.push((MAP, CellEdit::Clear)),
        }
        cells.edits.extend(self.sets.iter().map(|(place, has_value)| edit(*place, *has_value)));
        cells
            .edits
            .extend((self.delta != 0).then_some((COUNTER, CellEdit::Add(self.delta.into()))));
        Write::blind(Change::from(cells), time)
    }
}
