//! Formats values as JSON the way Cassandra does, for `to_json()` and SELECT JSON.
//!
//! ```text
//! {"k": 1, "\"Cased\"": 2, "at": "2020-01-02 03:04:05.678Z", "d": 1.0E20, "m": {"1": "y"}}
//! ```
//!
//! Numbers keep all their digits. JSON cannot represent NaN and the infinities, so they become
//! null.

use types::collection::elements;
use types::tuple::fields;
use types::{CqlType, Value, ValueError, vector};

use super::text::{text, timestamp};
use crate::budget::{Budget, number_cost};
use crate::error::PlanError;

/// Formats a serialized value as JSON. Fails as soon as the text would exceed `budget`.
///
/// Collections are not decoded first, because a decoded value can be many times as large.
pub(super) fn json(
    kind: &CqlType,
    value: Option<&[u8]>,
    budget: &Budget,
) -> Result<Vec<u8>, PlanError> {
    let mut writer = JsonWriter::new(budget);
    writer.value(kind, value)?;
    Ok(writer.finish())
}

/// Formats a row as a JSON object. `values` are already JSON.
pub(super) fn row(
    names: &[String],
    values: &[&[u8]],
    budget: &Budget,
) -> Result<Vec<u8>, PlanError> {
    let mut writer = JsonWriter::new(budget);
    writer.separated(*b"{}", names.iter().zip(values), |writer, (name, value)| {
        writer.name(name)?;
        writer.put(value)
    })?;
    Ok(writer.finish())
}

/// A JSON text that is being written. It fails as soon as the text would exceed its budget.
pub(crate) struct JsonWriter<'a> {
    out: Vec<u8>,
    budget: &'a Budget,
    is_lossless: bool,
}

impl<'a> JsonWriter<'a> {
    pub(crate) fn new(budget: &'a Budget) -> Self {
        Self { out: Vec::new(), budget, is_lossless: false }
    }

    /// Creates a writer that spells NaN and the infinities as strings.
    pub(crate) fn lossless(budget: &'a Budget) -> Self {
        Self { is_lossless: true, ..Self::new(budget) }
    }

    pub(crate) fn finish(self) -> Vec<u8> {
        self.out
    }

    /// Writes a serialized value.
    pub(crate) fn value(&mut self, kind: &CqlType, value: Option<&[u8]>) -> Result<(), PlanError> {
        let Some(value) = value else { return self.put(b"null") };
        match kind.thawed() {
            CqlType::List(of) | CqlType::Set(of) => {
                self.list(of, elements(kind, value).map_err(invalid)?.nullable())
            }
            CqlType::Vector(of, _) => {
                self.list(of, vector::elements(kind, value).map(|it| it.map(Some)))
            }
            CqlType::Map(key, of) => {
                let mut each = elements(kind, value).map_err(invalid)?;
                let pairs = std::iter::from_fn(|| Some((each.next()?, each.next())));
                self.separated(*b"{}", pairs, |writer, (first, second)| {
                    writer.key(key, first.map_err(invalid)?)?;
                    writer.value(of, second.transpose().map_err(invalid)?)
                })
            }
            CqlType::Tuple(of) => {
                let each = of.iter().zip(all_fields(kind, value));
                self.separated(*b"[]", each, |writer, (of, field)| writer.value(of, field?))
            }
            CqlType::User(user) => {
                let each = user.fields().zip(all_fields(kind, value));
                self.separated(*b"{}", each, |writer, ((name, of), field)| {
                    writer.name(name)?;
                    writer.value(of, field?)
                })
            }
            CqlType::Text => self.quoted(value),
            scalar => {
                self.budget.spend(number_cost(scalar, value))?;
                self.scalar(&Value::decode(scalar, value).map_err(invalid)?)
            }
        }
    }

    fn scalar(&mut self, value: &Value) -> Result<(), PlanError> {
        match value {
            Value::Float(number) if !number.is_finite() => self.non_finite(value),
            Value::Double(number) if !number.is_finite() => self.non_finite(value),
            Value::Boolean(_)
            | Value::Tinyint(_)
            | Value::Smallint(_)
            | Value::Int(_)
            | Value::Bigint(_)
            | Value::Varint(_)
            | Value::Decimal(_)
            | Value::Float(_)
            | Value::Double(_) => self.put(text(value).as_bytes()),
            Value::Timestamp(ms) => self.quoted(timestamp(*ms).as_bytes()),
            other => self.quoted(text(other).as_bytes()),
        }
    }

    fn non_finite(&mut self, value: &Value) -> Result<(), PlanError> {
        if self.is_lossless { self.quoted(text(value).as_bytes()) } else { self.put(b"null") }
    }

    fn list<'v>(
        &mut self,
        of: &CqlType,
        each: impl Iterator<Item = Result<Option<&'v [u8]>, ValueError>>,
    ) -> Result<(), PlanError> {
        self.separated(*b"[]", each, |writer, it| writer.value(of, it.map_err(invalid)?))
    }

    /// Writes items between brackets, separated by commas.
    pub(crate) fn separated<T>(
        &mut self,
        [open, close]: [u8; 2],
        items: impl Iterator<Item = T>,
        mut write: impl FnMut(&mut Self, T) -> Result<(), PlanError>,
    ) -> Result<(), PlanError> {
        self.put(&[open])?;
        for (place, item) in items.enumerate() {
            if place > 0 {
                self.put(b", ")?;
            }
            write(self, item)?;
        }
        self.put(&[close])
    }

    /// Writes a map key and its colon. JSON requires the key to be a string.
    fn key(&mut self, kind: &CqlType, value: &[u8]) -> Result<(), PlanError> {
        let start = self.out.len();
        self.value(kind, Some(value))?;
        if self.out[start] != b'"' {
            let key = self.out.split_off(start);
            self.quoted(&key)?;
        }
        self.put(b": ")
    }

    /// Writes a column or field name and its colon.
    fn name(&mut self, name: &str) -> Result<(), PlanError> {
        // Case-sensitive names keep their CQL double quotes.
        if name.chars().any(char::is_uppercase) {
            self.quoted(format!("\"{name}\"").as_bytes())?;
        } else {
            self.quoted(name.as_bytes())?;
        }
        self.put(b": ")
    }

    /// Writes UTF-8 text as a JSON string.
    pub(crate) fn quoted(&mut self, text: &[u8]) -> Result<(), PlanError> {
        self.budget.check(self.out.len() + quoted_len(text))?;
        self.out.push(b'"');
        for &byte in text {
            match escape(byte) {
                None => self.out.push(byte),
                Some(b'u') => {
                    let low = b"0123456789ABCDEF"[usize::from(byte & 0xF)];
                    self.out.extend_from_slice(&[b'\\', b'u', b'0', b'0', b'0' + (byte >> 4), low]);
                }
                Some(letter) => self.out.extend_from_slice(&[b'\\', letter]),
            }
        }
        self.out.push(b'"');
        Ok(())
    }

    /// Writes text that is already JSON.
    pub(crate) fn put(&mut self, text: &[u8]) -> Result<(), PlanError> {
        self.budget.check(self.out.len() + text.len())?;
        self.out.extend_from_slice(text);
        Ok(())
    }
}

/// Returns the character that follows the backslash, if a byte must be escaped.
fn escape(byte: u8) -> Option<u8> {
    match byte {
        b'"' | b'\\' => Some(byte),
        b'\n' => Some(b'n'),
        b'\t' => Some(b't'),
        b'\r' => Some(b'r'),
        0x08 => Some(b'b'),
        0x0C => Some(b'f'),
        ..b' ' => Some(b'u'),
        _ => None,
    }
}

/// Returns the length of a text with its quotes and escapes.
fn quoted_len(text: &[u8]) -> usize {
    let mut len = 2;
    for &byte in text {
        len += match escape(byte) {
            None => 1,
            Some(b'u') => 6,
            Some(_) => 2,
        };
    }
    len
}

/// Returns the fields of a tuple or UDT value, followed by nulls for those that it omits.
fn all_fields<'v>(
    kind: &'v CqlType,
    value: &'v [u8],
) -> impl Iterator<Item = Result<Option<&'v [u8]>, PlanError>> {
    let given = fields(kind, value).map(|field| Ok(field.map_err(invalid)?.1));
    given.chain(std::iter::repeat_with(|| Ok(None)))
}

fn invalid(source: ValueError) -> PlanError {
    PlanError::Value { name: "to_json()".to_owned(), source }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_budget_is_checked_against_the_exact_length() {
        let text = Some(&b"a\"\x1f"[..]);
        let fitting = json(&CqlType::Text, text, &Budget::new(crate::Resource::Values, 11));
        assert_eq!(fitting.unwrap(), br#""a\"\u001F""#);
        assert!(json(&CqlType::Text, text, &Budget::new(crate::Resource::Values, 10)).is_err());
    }

    #[test]
    fn a_short_tuple_is_filled_with_nulls() {
        let kind: CqlType = "map<frozen<tuple<text, int>>, int>".parse().unwrap();
        let short = Value::Tuple(vec![Some(Value::Text("a".to_owned()))]);
        let map = Value::Map(vec![(short, Value::Int(2))]).encode(&kind).unwrap();
        let shown = json(&kind, Some(&map), &Budget::of_values(1_000)).unwrap();
        assert_eq!(shown, br#"{"[\"a\", null]": 2}"#);
    }
}
