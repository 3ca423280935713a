//! Connects the columns of a layout to the parser of values.

use types::CqlType;

use super::{Layout, Slot, object};
use crate::copy::csv::Field;
use crate::copy::dialect::Style;
use crate::copy::jsonl;
use crate::copy::options::FileFormat;
use crate::copy::spelling::{Clue, Convention, Spelling};
use crate::copy::value::Reader;

impl Layout {
    /// Returns the parser of a table column.
    pub(in crate::copy) fn reader(&self, place: usize) -> Reader<'_> {
        self.slot_reader(&Slot::Column(place))
    }

    pub(super) fn slot_reader(&self, slot: &Slot) -> Reader<'_> {
        let convention = match slot {
            Slot::Column(place) => self.spelling.convention(&self.columns[*place].name),
            _ => None,
        };
        let is_json = self.format != FileFormat::Csv;
        Reader { convention, is_json, ..Reader::new(&self.dialect, &self.spelling) }
    }

    /// Whether a field is a blob as MySQL writes it, without any encoding.
    pub(super) fn has_raw_bytes(&self, slot: &Slot) -> bool {
        self.dialect.style == Style::Mysql
            && matches!(slot, Slot::Column(place) if self.columns[*place].kind == CqlType::Blob)
            && self.slot_reader(slot).convention != Some(Convention::Hex)
    }

    /// Returns a column whose raw bytes ENCODING has changed, if there is one.
    pub(in crate::copy) fn decoded_blob(&self) -> Option<&str> {
        let mut slots = self.names().zip(&self.slots).filter(|_| self.was_decoded);
        slots.find(|(_, slot)| self.has_raw_bytes(slot)).map(|(name, _)| name)
    }

    /// Returns a layout that reads these fields in some way, even if they have two readings.
    pub(super) fn assuming(&self, fields: &[Field]) -> Self {
        let mut layout = self.clone();
        self.visit_texts(&[], fields, |place, text| {
            let kind = &self.columns[place].kind;
            if self.reader(place).clue(kind, text) == Some(Clue::Open)
                && let Some([first, _]) = Convention::of(kind)
            {
                layout.set_convention(place, first);
            }
        });
        layout
    }

    pub(in crate::copy) fn spelling(&self) -> &Spelling {
        &self.spelling
    }

    /// Gives a table column a convention, unless it has one.
    pub(in crate::copy) fn set_convention(&mut self, place: usize, convention: Convention) {
        let name = &self.columns[place].name;
        if self.spelling.convention(name).is_none() {
            self.spelling.conventions.push((name.clone(), convention));
        }
    }

    /// Visits the fields or the JSON strings of a record whose columns have conventions. A
    /// malformed record has none, because its fields may be in the wrong columns.
    pub(in crate::copy) fn visit_texts(
        &self,
        text: &[u8],
        fields: &[Field],
        mut visit: impl FnMut(usize, &str),
    ) {
        let column = |slot: &Slot| match slot {
            Slot::Column(place) => Convention::of(&self.columns[*place].kind).map(|_| *place),
            _ => None,
        };
        if self.format != FileFormat::Csv {
            let members = object::parse_object(text).unwrap_or_default();
            for (name, json) in &members {
                let slot = self.slot_of_key(name, object::keys(&members)).ok().flatten();
                if let Some(place) = slot.and_then(column)
                    && let Some(text) = jsonl::string(json)
                {
                    visit(place, &text);
                }
            }
        } else if fields.len() == self.slots.len() {
            for (slot, field) in self.slots.iter().zip(fields) {
                if let Some(place) = column(slot)
                    && !self.has_raw_bytes(slot)
                    && !field.is_marker(&self.dialect.null)
                    && let Ok(text) = str::from_utf8(&field.bytes)
                {
                    visit(place, text);
                }
            }
        }
    }
}
