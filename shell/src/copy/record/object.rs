//! Converts between table rows and JSON objects.

use bytes::Bytes;
use serde_json::{Map, Value as Json};
use types::Value;

use super::{CONTEXT, Decoded, Layout, MAY_HAVE_COUNTED, REASON, RecordError, Slot};
use crate::copy::jsonl;
use crate::copy::value::VALUES_MAX;

impl Layout {
    pub(super) fn put_object(
        &self,
        row: &[Option<&Bytes>],
        out: &mut Vec<u8>,
    ) -> Result<(), RecordError> {
        let mut object = Map::new();
        for (place, name) in self.names().enumerate() {
            let value = self.value(row, place)?;
            object.insert(name.to_owned(), value.as_ref().map_or(Json::Null, Value::to_json));
        }
        jsonl::put(object, out);
        Ok(())
    }

    pub(super) fn decode_object(&self, text: &[u8], to: &mut Decoded) -> Result<(), RecordError> {
        let object = parse_object(text)?;
        to.was_refused = object.contains_key(REASON);
        let reason = object.get(REASON).and_then(Json::as_str);
        to.may_have_counted = reason.is_some_and(|it| it.starts_with(MAY_HAVE_COUNTED));
        to.unset = (0..self.columns.len()).collect();
        for (name, json) in &object {
            let Some(slot) = self.slot_of_key(name, object.keys())? else { continue };
            to.unset.retain(|place| *slot != Slot::Column(*place));
            let wrong = |source| RecordError::Json { column: name.clone(), source };
            let value = match slot {
                Slot::Skipped(_) | Slot::Unnamed => None,
                slot => jsonl::read(self.kind(slot), json, &self.dialect).map_err(wrong)?,
            };
            if let Some(value) = value {
                self.take(slot, &value, to)?;
            }
        }
        Ok(())
    }

    /// Returns the slot that one of an object's keys means, or `None` if the key is skipped.
    fn slot_of_key<'a>(
        &self,
        key: &str,
        keys: impl Iterator<Item = &'a String>,
    ) -> Result<Option<&Slot>, RecordError> {
        if let Some(place) = self.names().position(|name| name == key) {
            return Ok(Some(&self.slots[place]));
        }
        let mut skipped = self.skipped_keys.iter().map(String::as_str).chain([REASON, CONTEXT]);
        if skipped.any(|name| is_alike(name, key)) {
            return Ok(None);
        }
        let mut alike = self.names().zip(&self.slots).filter(|(name, _)| is_alike(name, key));
        let (Some((name, slot)), None) = (alike.next(), alike.next()) else {
            return Err(RecordError::NoColumn { column: key.to_owned() });
        };
        if keys.filter(|other| is_alike(other, key)).count() > 1 {
            return Err(RecordError::KeyTwice { column: name.to_owned() });
        }
        Ok(Some(slot))
    }
}

/// Whether two names differ only in case, or in spaces for underscores.
fn is_alike(one: &str, other: &str) -> bool {
    fn plain(name: &str) -> impl Iterator<Item = char> {
        let lower = name.trim().chars().flat_map(char::to_lowercase);
        lower.map(|sign| if sign == ' ' { '_' } else { sign })
    }
    plain(one).eq(plain(other))
}

/// Writes a record and the reason why it failed.
pub(super) fn put_refused(text: &[u8], reason: &str, out: &mut Vec<u8>) {
    let mut object = parse_object(text).unwrap_or_else(|_| {
        let text = String::from_utf8_lossy(text).into_owned();
        Map::from_iter([("line()".to_owned(), Json::String(text))])
    });
    object.insert(REASON.to_owned(), Json::String(reason.to_owned()));
    jsonl::put(object, out);
}

/// Parses a JSON line, unless its values would take too much memory.
pub(super) fn parse_object(text: &[u8]) -> Result<Map<String, Json>, RecordError> {
    if text.len() > VALUES_MAX / 16 && jsonl::count_values(text) > VALUES_MAX {
        return Err(RecordError::TooManyValues);
    }
    serde_json::from_slice(text).map_err(|why| RecordError::NoObject { why: why.to_string() })
}
