//! Converts between table rows and JSON objects.

use std::borrow::Cow;

use bytes::Bytes;
use serde_json::value::RawValue;
use serde_json::{Map, Value as Json};

use super::{CONTEXT, Decoded, Layout, MAY_HAVE_COUNTED, REASON, RecordError, Slot};
use crate::copy::jsonl::{self, Members};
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
            let json = value.map(|value| self.spelling.json(&value, &self.dialect));
            object.insert(name.to_owned(), json.unwrap_or_default());
        }
        jsonl::put(object, out);
        Ok(())
    }

    pub(super) fn decode_object(&self, text: &[u8], to: &mut Decoded) -> Result<(), RecordError> {
        let object = parse_object(text)?;
        let reason = object.iter().find(|(name, _)| name == REASON);
        to.was_refused = reason.is_some();
        let reason = reason.and_then(|(_, json)| jsonl::string(json));
        to.may_have_counted = reason.is_some_and(|it| it.starts_with(MAY_HAVE_COUNTED));
        to.unset = (0..self.columns.len()).collect();
        for (name, json) in &object {
            let Some(slot) = self.slot_of_key(name, keys(&object))? else { continue };
            if matches!(slot, Slot::Column(place) if !to.unset.contains(place)) {
                return Err(RecordError::KeyTwice { column: name.to_string() });
            }
            to.unset.retain(|place| *slot != Slot::Column(*place));
            let wrong = |source| RecordError::Json { column: name.to_string(), source };
            let value = match slot {
                Slot::Skipped(_) | Slot::Unnamed => None,
                slot => {
                    jsonl::read(self.kind(slot), json, self.slot_reader(slot)).map_err(wrong)?
                }
            };
            if let Some(value) = value {
                self.take(slot, &value, to)?;
            }
        }
        Ok(())
    }

    /// Returns the slot that one of an object's keys means, or `None` if the key is skipped.
    pub(super) fn slot_of_key<'a>(
        &self,
        key: &str,
        keys: impl Iterator<Item = &'a str>,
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

pub(super) fn keys<'a>(object: &'a [(Cow<'_, str>, &RawValue)]) -> impl Iterator<Item = &'a str> {
    object.iter().map(|(name, _)| &**name)
}

/// Whether two names differ only in case, or in spaces for underscores.
fn is_alike(one: &str, other: &str) -> bool {
    fn plain(name: &str) -> impl Iterator<Item = char> {
        let lower = name.trim().chars().flat_map(char::to_lowercase);
        lower.map(|sign| if sign == ' ' { '_' } else { sign })
    }
    plain(one).eq(plain(other))
}

/// Writes a record, with the text of its values, and the reason why it failed.
pub(super) fn put_refused(text: &[u8], reason: &str, out: &mut Vec<u8>) {
    let member = |name: &str, json: &dyn std::fmt::Display| format!("{}:{json},", Json::from(name));
    let members = match parse_object(text) {
        Ok(members) => {
            let kept = members.iter().filter(|(name, _)| name != REASON);
            // A line break in JSON is never part of a value.
            kept.map(|(name, json)| member(name, json).replace(['\r', '\n'], "")).collect()
        }
        Err(_) => member("line()", &Json::from(String::from_utf8_lossy(text))),
    };
    out.extend_from_slice(format!("{{{members}\"{REASON}\":{}}}\n", Json::from(reason)).as_bytes());
}

/// Parses a JSON line, unless its values would take too much memory.
pub(super) fn parse_object(text: &[u8]) -> Result<Vec<(Cow<'_, str>, &RawValue)>, RecordError> {
    if text.len() > VALUES_MAX / 16 && jsonl::count_values(text) > VALUES_MAX {
        return Err(RecordError::TooManyValues);
    }
    let object = serde_json::from_slice(text).map(|Members(members)| members);
    object.map_err(|why| RecordError::NoObject { why: why.to_string() })
}
