//! JSON Lines: one JSON object per row.
//!
//! Values are written as by `--format json`. They can be read in that form, or as strings with the
//! text of a CSV field.

use serde_json::{Map, Value as Json};
use types::{CqlType, Value};

use super::dialect::Dialect;
use super::value::{self, FieldError};

/// Why a JSON value is invalid for a column.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum JsonError {
    #[error("{found} is not {}", kind.with_article())]
    Mismatch { kind: CqlType, found: &'static str },
    #[error("null inside {kind}")]
    NullElement { kind: CqlType },
    #[error("{kind} may lose digits as a JSON number: write it as a string")]
    Digits { kind: CqlType },
    /// A string is not a valid value of the type.
    #[error(transparent)]
    Field(#[from] FieldError),
}

/// Converts JSON to a value of `kind`, unless it is null or invalid.
pub(crate) fn json_value(kind: &CqlType, json: &Json) -> Option<Value> {
    read(kind, json, &Dialect::default()).ok()?
}

/// Converts JSON to a value of `kind`. Returns `None` for null.
pub(super) fn read(
    kind: &CqlType,
    json: &Json,
    dialect: &Dialect,
) -> Result<Option<Value>, JsonError> {
    let kind = kind.thawed();
    let mismatch = |found| JsonError::Mismatch { kind: kind.clone(), found };
    let element = |of: &CqlType, json: &Json| {
        let null = || JsonError::NullElement { kind: kind.clone() };
        read(of, json, dialect)?.ok_or_else(null)
    };
    let all = |of: &CqlType, items: &[Json]| {
        items.iter().map(|item| element(of, item)).collect::<Result<Vec<_>, _>>()
    };
    Ok(Some(match (kind, json) {
        (_, Json::Null) => return Ok(None),
        (_, Json::String(text)) if kind.is_empty_value(text.as_bytes()) => Value::EMPTY,
        (_, Json::String(text)) => value::read(kind, text, dialect)?,
        (CqlType::Boolean, Json::Bool(claim)) => Value::Boolean(*claim),
        (_, Json::Bool(_)) => return Err(mismatch("a boolean")),
        (CqlType::Text | CqlType::Ascii | CqlType::Boolean, Json::Number(_)) => {
            return Err(mismatch("a number"));
        }
        // Any number other than a 64-bit integer was parsed as a float and may be inexact.
        (CqlType::Decimal | CqlType::Varint, Json::Number(number)) if number.is_f64() => {
            return Err(JsonError::Digits { kind: kind.clone() });
        }
        (_, Json::Number(number)) => value::read(kind, &number.to_string(), dialect)?,
        (CqlType::List(of) | CqlType::Vector(of, _), Json::Array(items)) => {
            Value::List(all(of, items)?)
        }
        (CqlType::Set(of), Json::Array(items)) => Value::Set(all(of, items)?),
        (CqlType::Tuple(of), Json::Array(items)) if items.len() <= of.len() => {
            let fields = of.iter().zip(items).map(|(of, item)| read(of, item, dialect));
            let mut fields = fields.collect::<Result<Vec<_>, _>>()?;
            fields.resize(of.len(), None);
            Value::Tuple(fields)
        }
        (CqlType::User(user), Json::Object(pairs)) => {
            let field = |(name, item): (&String, &Json)| {
                let Some(place) = user.place_of(name) else {
                    return Err(mismatch("another field"));
                };
                Ok((name.clone(), read(&user.kinds[place], item, dialect)?))
            };
            Value::User(pairs.iter().map(field).collect::<Result<_, _>>()?)
        }
        (CqlType::Map(key, of), Json::Object(pairs)) => {
            let pair = |(name, item): (&String, &Json)| {
                Ok::<_, JsonError>((value::read(key, name, dialect)?, element(of, item)?))
            };
            Value::Map(pairs.iter().map(pair).collect::<Result<_, _>>()?)
        }
        (_, Json::Array(_)) => return Err(mismatch("an array")),
        (_, Json::Object(_)) => return Err(mismatch("an object")),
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

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;
    use crate::copy::value::strategy;

    fn read_as(kind: &str, json: &Json) -> Result<Option<String>, String> {
        let value = read(&kind.parse().unwrap(), json, &Dialect::default());
        let shown = |value: Option<Value>| value.map(|it| it.to_string());
        value.map(shown).map_err(|error| error.to_string())
    }

    #[test]
    fn wrong_kinds_of_json_are_named() {
        for (kind, json, error) in [
            ("text", json!(1), "a number is not a text"),
            ("int", json!(true), "a boolean is not an int"),
            ("int", json!(1.5), "'1.5' is not an int"),
            ("int", json!([1]), "an array is not an int"),
            ("list<int>", json!([null]), "null inside list<int>"),
            ("tuple<int>", json!([1, 2]), "an array is not a tuple<int>"),
            ("set<int>", json!({"a": 1}), "an object is not a set<int>"),
        ] {
            assert_eq!(read_as(kind, &json), Err(error.to_owned()), "{kind}: {json}");
        }
        assert_eq!(read_as("int", &Json::Null), Ok(None));
        assert_eq!(read_as("list<int>", &json!("[1, 2]")), Ok(Some("[1, 2]".to_owned())));
    }

    #[test]
    fn numbers_of_any_size_keep_their_digits_or_are_refused() {
        let long = "123456789012345678901234567890";
        for kind in ["decimal", "varint"] {
            let read = |text: &str| read_as(kind, &serde_json::from_str(text).unwrap());
            assert_eq!(read("-9007199254740993"), Ok(Some("-9007199254740993".to_owned())));
            assert_eq!(read(&format!("\"{long}\"")), Ok(Some(long.to_owned())));
            for number in [long, "1.50"] {
                let error = read(number).unwrap_err();
                assert!(error.ends_with("write it as a string"), "{error}");
            }
        }
    }

    proptest! {
        #[test]
        fn every_value_round_trips((kind, value) in strategy::typed()) {
            let text = value.to_json().to_string();
            let json: Json = serde_json::from_str(&text).unwrap();
            let again = read(&kind, &json, &Dialect::default());
            let again = again.unwrap_or_else(|error| panic!("{text}: {error}")).unwrap();
            // Keys with the same text collapse in a JSON object. The last one wins, as in a map.
            prop_assert_eq!(again.encode(&kind).unwrap(), value.encode(&kind).unwrap(), "{}", text);
        }
    }
}
