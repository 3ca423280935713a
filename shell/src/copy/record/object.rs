//! Converts between table rows and JSON objects.

use bytes::Bytes;
use serde_json::{Map, Value as Json};
use types::Value;

use super::{CONTEXT, Decoded, Found, Layout, MAY_HAVE_COUNTED, REASON, RecordError, Slot};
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
        for (name, json) in &object {
            let slot = match self.names().position(|it| it == name) {
                Some(place) => &self.slots[place],
                None if name == REASON || name == CONTEXT => continue,
                None => return Err(RecordError::NoColumn { column: name.clone() }),
            };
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
}

/// Scans the first record.
pub(super) fn scan(bytes: &[u8], is_end: bool) -> Found {
    let len = match bytes.iter().position(|byte| *byte == b'\n') {
        Some(place) => place + 1,
        None if is_end && !bytes.is_empty() => bytes.len(),
        None => return Found::Incomplete,
    };
    if bytes[..len].iter().all(u8::is_ascii_whitespace) {
        Found::Blank { len }
    } else {
        Found::Record { len, fields: Vec::new() }
    }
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
    if jsonl::count_values(text) > VALUES_MAX {
        return Err(RecordError::TooManyValues);
    }
    serde_json::from_slice(text).map_err(|why| RecordError::NoObject { why: why.to_string() })
}
