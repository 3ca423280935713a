//! JSON Lines: one JSON object per row.
//!
//! Values are written as by `--format json`. They can be read in that form, or as strings with the
//! text of a CSV field. Numbers are parsed from their text, so they lose no digits.

use std::borrow::Cow;
use std::fmt;

use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Map, Value as Json};
use types::{CqlType, Value};

use super::dialect::Dialect;
use super::spelling::Spelling;
use super::value::{FieldError, Reader, TimeFormat};

/// Why a JSON value is invalid for a column.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum JsonError {
    #[error("{found} is not {}", kind.with_article())]
    Mismatch { kind: CqlType, found: &'static str },
    #[error("null inside {kind}")]
    NullElement { kind: CqlType },
    /// A string has an escape that is not a character.
    #[error("invalid JSON: {why}")]
    Syntax { why: String },
    /// A string or a number is not a valid value of the type.
    #[error(transparent)]
    Field(#[from] FieldError),
}

/// The members of a JSON object in their order, each with the text of its value.
#[derive(Debug)]
pub(super) struct Members<'a>(pub(super) Vec<(Cow<'a, str>, &'a RawValue)>);

/// A JSON string, which is borrowed unless it has escapes.
#[derive(Deserialize)]
struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

/// Converts JSON to a value of `kind` as `INSERT JSON` does, unless it is null or invalid.
pub(crate) fn json_value(kind: &CqlType, json: &Json) -> Option<Value> {
    let spelling = Spelling { times: TimeFormat::new("milliseconds"), ..Spelling::default() };
    read(kind, &to_raw_value(json).ok()?, Reader::new(&Dialect::default(), &spelling)).ok()?
}

/// Returns the text of a JSON string, or `None` for any other value.
pub(super) fn string(json: &RawValue) -> Option<Cow<'_, str>> {
    json.get().starts_with('"').then(|| parse::<Text<'_>>(json).ok()).flatten().map(|it| it.0)
}

/// Converts JSON to a value of `kind`. Returns `None` for null.
pub(super) fn read(
    kind: &CqlType,
    json: &RawValue,
    reader: Reader<'_>,
) -> Result<Option<Value>, JsonError> {
    let kind = kind.thawed();
    let inner = reader.nested();
    let mismatch = |found| JsonError::Mismatch { kind: kind.clone(), found };
    let element = |of: &CqlType, json: &RawValue| {
        let null = || JsonError::NullElement { kind: kind.clone() };
        read(of, json, inner)?.ok_or_else(null)
    };
    let all = |of: &CqlType| {
        let items: Vec<&RawValue> = parse(json)?;
        items.into_iter().map(|item| element(of, item)).collect::<Result<Vec<_>, _>>()
    };
    Ok(Some(match (kind, json.get().as_bytes()[0]) {
        (_, b'n') => return Ok(None),
        (_, b'"') => match parse(json)? {
            Text(text) if kind.is_empty_value(text.as_bytes()) => Value::EMPTY,
            Text(text) => reader.read(kind, &text)?,
        },
        (CqlType::Boolean, first @ (b't' | b'f')) => Value::Boolean(first == b't'),
        (_, b't' | b'f') => return Err(mismatch("a boolean")),
        (CqlType::List(of) | CqlType::Vector(of, _), b'[') => Value::List(all(of)?),
        (CqlType::Set(of), b'[') => Value::Set(all(of)?),
        (CqlType::Tuple(of), b'[') => {
            let items: Vec<&RawValue> = parse(json)?;
            if items.len() > of.len() {
                return Err(mismatch("an array"));
            }
            let fields = of.iter().zip(items).map(|(of, item)| read(of, item, inner));
            let mut fields = fields.collect::<Result<Vec<_>, _>>()?;
            fields.resize(of.len(), None);
            Value::Tuple(fields)
        }
        (CqlType::User(user), b'{') => {
            let field = |(name, item): (Cow<'_, str>, &RawValue)| {
                let Some(place) = user.place_of(&name) else {
                    return Err(mismatch("another field"));
                };
                Ok((name.into_owned(), read(&user.kinds[place], item, inner)?))
            };
            let Members(members) = parse(json)?;
            Value::User(members.into_iter().map(field).collect::<Result<_, _>>()?)
        }
        (CqlType::Map(key, of), b'{') => {
            let pair = |(name, item): (Cow<'_, str>, &RawValue)| {
                Ok::<_, JsonError>((inner.read(key, &name)?, element(of, item)?))
            };
            let Members(members) = parse(json)?;
            Value::Map(members.into_iter().map(pair).collect::<Result<_, _>>()?)
        }
        (_, b'[') => return Err(mismatch("an array")),
        (_, b'{') => return Err(mismatch("an object")),
        _ => reader.read_number(kind, json.get())?,
    }))
}

/// Estimates the number of values in a JSON text without parsing it. An array or object counts as
/// 16 values, because it takes about that much memory.
pub(super) fn count_values(text: &[u8]) -> usize {
    let (mut count, mut is_quoted) = (0, false);
    let mut bytes = text.iter();
    while let Some(byte) = bytes.next() {
        match (byte, is_quoted) {
            (b'"', _) => is_quoted = !is_quoted,
            (b'\\', true) => {
                bytes.next();
            }
            (b',' | b':', false) => count += 1,
            (b'[' | b'{', false) => count += 16,
            _ => {}
        }
    }
    count
}

/// Writes a row and its line terminator.
pub(super) fn put(row: Map<String, Json>, out: &mut Vec<u8>) {
    out.extend_from_slice(Json::Object(row).to_string().as_bytes());
    out.push(b'\n');
}

fn parse<'a, T: Deserialize<'a>>(json: &'a RawValue) -> Result<T, JsonError> {
    serde_json::from_str(json.get()).map_err(|why| JsonError::Syntax { why: why.to_string() })
}

impl<'de> Deserialize<'de> for Members<'de> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_map(Self(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Members<'de> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some((Text(name), json)) = map.next_entry()? {
            self.0.push((name, json));
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::copy::value::strategy;

    fn read_text(kind: &CqlType, json: &str) -> Result<Option<Value>, JsonError> {
        let json = serde_json::from_str(json).unwrap();
        read(kind, json, Reader::new(&Dialect::default(), &Spelling::default()))
    }

    fn read_as(kind: &str, json: &str) -> Result<Option<String>, String> {
        let shown = |value: Option<Value>| value.map(|it| it.to_string());
        read_text(&kind.parse().unwrap(), json).map(shown).map_err(|error| error.to_string())
    }

    #[test]
    fn wrong_kinds_of_json_are_named() {
        for (kind, json, error) in [
            ("int", "true", "a boolean is not an int"),
            ("int", "1.5", "'1.5' is not an int"),
            ("int", "[1]", "an array is not an int"),
            ("list<int>", "[null]", "null inside list<int>"),
            ("tuple<int>", "[1, 2]", "an array is not a tuple<int>"),
            ("set<int>", r#"{"a": 1}"#, "an object is not a set<int>"),
        ] {
            assert_eq!(read_as(kind, json), Err(error.to_owned()), "{kind}: {json}");
        }
        assert_eq!(read_as("int", "null"), Ok(None));
        assert_eq!(read_as("list<int>", r#""[1, 2]""#), Ok(Some("[1, 2]".to_owned())));
    }

    #[test]
    fn numbers_keep_their_text() {
        let long = "123456789012345678901234567890";
        for (kind, json, value) in [
            ("varint", long, long),
            ("decimal", "9.10", "9.10"),
            ("list<decimal>", "[ 1.123456789012345678 ]", "[1.123456789012345678]"),
            ("map<int, decimal>", r#"{"1": 1.50}"#, "{1: 1.50}"),
            ("text", "1.50", "'1.50'"),
            ("boolean", "1", "true"),
        ] {
            assert_eq!(read_as(kind, json), Ok(Some(value.to_owned())), "{kind}: {json}");
        }
    }

    #[test]
    fn seconds_are_ambiguous_except_in_statements() {
        let error = read_as("list<timestamp>", "[1767607200]").unwrap_err();
        assert!(error.contains("DATETIMEFORMAT"), "{error}");
        let value = json_value(&"list<timestamp>".parse().unwrap(), &serde_json::json!([5]));
        assert_eq!(value, Some(Value::List(vec![Value::Timestamp(5)])));
    }

    proptest! {
        #[test]
        fn every_value_round_trips((kind, value) in strategy::typed()) {
            let text = Spelling::default().json(&value, &Dialect::default()).to_string();
            let again = read_text(&kind, &text);
            let again = again.unwrap_or_else(|error| panic!("{text}: {error}")).unwrap();
            // Keys with the same text collapse in a JSON object. The last one wins, as in a map.
            prop_assert_eq!(again.encode(&kind).unwrap(), value.encode(&kind).unwrap(), "{}", text);
        }
    }
}
