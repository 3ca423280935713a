//! Decodes JSON into CQL values, for `from_json()` and INSERT JSON.
//!
//! Numbers stay strings until their CQL type is known, so that a `varint` or `decimal` loses no
//! digits. That is why this module has its own parser: libraries parse numbers as floats. Numbers,
//! booleans and collections may also be given as strings, which JSON requires for map keys.

use types::{CqlType, Value};

use super::text::parse_far_timestamp;
use crate::budget::{Budget, ITEM_BYTES};
use crate::error::JsonError;

/// The maximum nesting depth of arrays and objects.
const DEPTH_MAX: usize = 64;

/// A JSON value with unparsed numbers.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Json {
    Null,
    Boolean(bool),
    Number(String),
    Text(String),
    List(Vec<Json>),
    /// The members in document order, including duplicate names.
    Object(Vec<(String, Json)>),
}

impl Json {
    /// Parses a JSON document.
    pub(crate) fn parse(text: &str, budget: &Budget) -> Result<Self, JsonError> {
        let mut reader = Reader { text, at: 0, depth: 0, budget };
        let json = reader.value()?;
        reader.skip_space();
        if reader.rest().is_empty() { Ok(json) } else { Err(reader.expected("the end")) }
    }

    /// Converts the JSON to a value of type `kind`. Returns `None` for null.
    pub(crate) fn value(
        &self,
        kind: &CqlType,
        budget: &Budget,
    ) -> Result<Option<Value>, JsonError> {
        let each = |of: &CqlType, items: &[Self]| {
            items.iter().map(|item| item.element(kind, of, budget)).collect::<Result<Vec<_>, _>>()
        };
        Ok(Some(match (self, kind.thawed()) {
            (Self::Null, _) => return Ok(None),
            (Self::List(items), CqlType::List(of)) => Value::List(each(of, items)?),
            (Self::List(items), CqlType::Set(of)) => Value::Set(each(of, items)?),
            (Self::List(items), CqlType::Tuple(of)) if items.len() <= of.len() => {
                let fields = items.iter().zip(of).map(|(item, of)| item.value(of, budget));
                Value::Tuple(fields.collect::<Result<_, _>>()?)
            }
            (Self::List(items), CqlType::Vector(of, len)) if items.len() == usize::from(*len) => {
                Value::List(each(of, items)?)
            }
            (Self::Object(pairs), CqlType::User(user)) => {
                // Encoding adds a null of four bytes for each omitted field.
                budget.spend(4 * user.kinds.len())?;
                let fields = pairs.iter().map(|(name, item)| {
                    let name = column(name);
                    // An unknown field's value is not decoded. Encoding the UDT rejects the field.
                    let of = user.place_of(&name).map(|place| &user.kinds[place]);
                    Ok((name, of.map(|of| item.value(of, budget)).transpose()?.flatten()))
                });
                Value::User(fields.collect::<Result<_, JsonError>>()?)
            }
            (Self::Object(pairs), CqlType::Map(key, of)) => {
                let pairs = pairs.iter().map(|(name, item)| {
                    let key = Self::Text(name.clone()).element(kind, key, budget)?;
                    Ok((key, item.element(kind, of, budget)?))
                });
                Value::Map(pairs.collect::<Result<_, JsonError>>()?)
            }
            (
                Self::Text(text),
                kind @ (CqlType::List(_)
                | CqlType::Set(_)
                | CqlType::Map(..)
                | CqlType::Tuple(_)
                | CqlType::Vector(..)
                | CqlType::User(_)),
            ) => return Self::parse(text, budget)?.value(kind, budget),
            (Self::Text(text), kind) if kind.is_empty_value(text.as_bytes()) => Value::EMPTY,
            (Self::Text(text), CqlType::Timestamp) if let Some(ms) = parse_far_timestamp(text) => {
                Value::Timestamp(ms)
            }
            (Self::Text(text), kind) => Value::parse(kind, text)?,
            (Self::Boolean(claim), CqlType::Boolean) => Value::Boolean(*claim),
            (Self::Number(text), kind) if kind.is_number() || *kind == CqlType::Timestamp => {
                Value::parse(kind, text)?
            }
            (other, kind) => {
                return Err(JsonError::WrongKind { kind: kind.clone(), found: other.form() });
            }
        }))
    }

    /// Converts the JSON to a non-null element of type `of` in a collection of type `kind`.
    fn element(&self, kind: &CqlType, of: &CqlType, budget: &Budget) -> Result<Value, JsonError> {
        self.value(of, budget)?.ok_or_else(|| JsonError::NullElement { kind: kind.clone() })
    }

    /// Describes the kind of JSON value, for error messages.
    pub(crate) fn form(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean(_) => "a boolean",
            Self::Number(_) => "a number",
            Self::Text(_) => "a text",
            Self::List(_) => "a list",
            Self::Object(_) => "an object",
        }
    }
}

/// Converts a JSON member name to a CQL name. It is lowercased unless it contains its own double
/// quotes.
pub(crate) fn column(name: &str) -> String {
    let quoted = name.strip_prefix('"').and_then(|name| name.strip_suffix('"'));
    quoted.map_or_else(|| name.to_lowercase(), str::to_owned)
}

/// A recursive-descent JSON parser.
struct Reader<'a> {
    text: &'a str,
    /// The byte offset, always on a character boundary.
    at: usize,
    depth: usize,
    budget: &'a Budget,
}

impl<'a> Reader<'a> {
    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    fn expected(&self, expected: &'static str) -> JsonError {
        JsonError::Malformed { expected, at: self.text[..self.at].chars().count() + 1 }
    }

    fn skip_space(&mut self) {
        self.at = self.text.len() - self.rest().trim_start_matches([' ', '\t', '\n', '\r']).len();
    }

    /// Skips whitespace, then consumes `sign` if it is the next character.
    fn takes(&mut self, sign: char) -> bool {
        self.skip_space();
        let is_here = self.rest().starts_with(sign);
        self.at += usize::from(is_here);
        is_here
    }

    fn value(&mut self) -> Result<Json, JsonError> {
        if self.depth == DEPTH_MAX {
            return Err(self.expected("at most 64 levels"));
        }
        self.budget.spend(ITEM_BYTES)?;
        self.depth += 1;
        let value = if self.takes('[') {
            self.list()?
        } else if self.takes('{') {
            self.object()?
        } else if self.takes('"') {
            Json::Text(self.quoted()?)
        } else {
            self.word()?
        };
        self.depth -= 1;
        Ok(value)
    }

    fn list(&mut self) -> Result<Json, JsonError> {
        let mut items = Vec::new();
        if self.takes(']') {
            return Ok(Json::List(items));
        }
        loop {
            items.push(self.value()?);
            if self.takes(']') {
                return Ok(Json::List(items));
            }
            if !self.takes(',') {
                return Err(self.expected("`,` or `]`"));
            }
        }
    }

    fn object(&mut self) -> Result<Json, JsonError> {
        let mut pairs = Vec::new();
        if self.takes('}') {
            return Ok(Json::Object(pairs));
        }
        loop {
            if !self.takes('"') {
                return Err(self.expected("a name in double quotes"));
            }
            self.budget.spend(ITEM_BYTES)?;
            let name = self.quoted()?;
            if !self.takes(':') {
                return Err(self.expected("`:`"));
            }
            pairs.push((name, self.value()?));
            if self.takes('}') {
                return Ok(Json::Object(pairs));
            }
            if !self.takes(',') {
                return Err(self.expected("`,` or `}`"));
            }
        }
    }

    /// Parses a string whose opening quote has been consumed.
    fn quoted(&mut self) -> Result<String, JsonError> {
        let mut text = String::new();
        loop {
            let length = self.rest().find(['"', '\\']);
            let length = length.ok_or_else(|| self.expected("a closing quote"))?;
            text.push_str(&self.rest()[..length]);
            self.at += length + 1;
            if self.text.as_bytes()[self.at - 1] == b'"' {
                return Ok(text);
            }
            text.push(self.escaped()?);
        }
    }

    /// Parses the escape sequence after a backslash.
    fn escaped(&mut self) -> Result<char, JsonError> {
        let sign = self.rest().chars().next().unwrap_or_default();
        let char = match sign {
            '"' | '\\' | '/' => sign,
            'n' => '\n',
            't' => '\t',
            'r' => '\r',
            'b' => '\u{8}',
            'f' => '\u{c}',
            'u' => {
                self.at += 1;
                return self.code_point();
            }
            _ => return Err(self.expected("one of \"\\/bfnrtu")),
        };
        self.at += 1;
        Ok(char)
    }

    /// Parses the four hex digits of a `\u` escape, or a UTF-16 surrogate pair.
    fn code_point(&mut self) -> Result<char, JsonError> {
        let first = self.unit()?;
        let is_half = (0xD800..0xDC00).contains(&first) && self.rest().starts_with("\\u");
        let units = if is_half {
            self.at += 2;
            vec![first, self.unit()?]
        } else {
            vec![first]
        };
        let text = String::from_utf16(&units).ok();
        let char = text.and_then(|text| text.chars().next());
        char.ok_or_else(|| self.expected("a Unicode character"))
    }

    fn unit(&mut self) -> Result<u16, JsonError> {
        let digits = self.rest().get(..4).filter(|it| it.bytes().all(|it| it.is_ascii_hexdigit()));
        let unit = digits.and_then(|digits| u16::from_str_radix(digits, 16).ok());
        let unit = unit.ok_or_else(|| self.expected("four hexadecimal digits"))?;
        self.at += 4;
        Ok(unit)
    }

    /// Parses a number, `true`, `false` or `null`.
    fn word(&mut self) -> Result<Json, JsonError> {
        let is_of_word = |it: char| it.is_ascii_alphanumeric() || matches!(it, '+' | '-' | '.');
        let rest = self.rest();
        let word = &rest[..rest.find(|it| !is_of_word(it)).unwrap_or(rest.len())];
        let json = match word {
            "null" => Json::Null,
            "true" => Json::Boolean(true),
            "false" => Json::Boolean(false),
            number if is_number(number) => Json::Number(number.to_owned()),
            _ => return Err(self.expected("a value")),
        };
        self.at += word.len();
        Ok(json)
    }
}

/// Whether a word starts like a number and contains only characters that numbers may contain.
fn is_number(word: &str) -> bool {
    let digits = word.strip_prefix('-').unwrap_or(word);
    digits.starts_with(|first: char| first.is_ascii_digit())
        && digits
            .bytes()
            .all(|it| it.is_ascii_digit() || matches!(it, b'.' | b'e' | b'E' | b'+' | b'-'))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn budget() -> Budget {
        Budget::of_values(1 << 20)
    }

    fn parse(text: &str) -> Result<Json, JsonError> {
        Json::parse(text, &budget())
    }

    fn read(text: &str, kind: &str) -> Result<String, String> {
        let value = parse(text).and_then(|json| json.value(&kind.parse().unwrap(), &budget()));
        let shown = |value: Option<Value>| value.map_or("null".to_owned(), |it| it.to_string());
        value.map(shown).map_err(|error| error.to_string())
    }

    #[test]
    fn json_becomes_values_of_all_types() {
        for (text, kind, wanted) in [
            (" 1 ", "int", "1"),
            ("\"1\"", "int", "1"),
            ("123456789012345678901234567890", "varint", "123456789012345678901234567890"),
            ("1.50", "decimal", "1.50"),
            ("-1e3", "double", "-1000.0"),
            ("\"false\"", "boolean", "false"),
            ("null", "int", "null"),
            (r#""\u00e9\n\t\"\\\ud83d\udc26""#, "text", "'é\n\t\"\\🐦'"),
            ("1577934245678", "timestamp", "'2020-01-02 03:04:05.678+0000'"),
            ("\"0x00ff\"", "blob", "0x00ff"),
            ("[3, 1]", "list<int>", "[3, 1]"),
            ("\"[3, 1]\"", "frozen<list<int>>", "[3, 1]"),
            (r#"{"2": "x", "1": null}"#, "map<int, text>", "null inside map<int, text>"),
            (r#"{"2": ["x"]}"#, "map<int, list<text>>", "{2: ['x']}"),
            (r#"{"[1, \"a\"]": 1}"#, "map<frozen<tuple<int, text>>, int>", "{(1, 'a'): 1}"),
            ("[1, null]", "tuple<int, text>", "(1, null)"),
            ("5", "text", "expected a text, found a number"),
            ("1.5", "int", "'1.5' is not an int"),
            ("{\"a\": 1}", "list<int>", "expected a list<int>, found an object"),
            ("{\"a\": 1", "map<text, int>", "expected `,` or `}` at character 8"),
            ("", "int", "expected a value at character 1"),
            ("1 2", "int", "expected the end at character 3"),
            ("\"\\ud800\"", "text", "expected a Unicode character at character 8"),
        ] {
            let read = read(text, kind).unwrap_or_else(|error| error);
            assert_eq!(read, wanted, "{text} as {kind}");
        }
        let deep = "[".repeat(100_000);
        assert!(parse(&deep).unwrap_err().to_string().contains("at most 64 levels"));
    }

    proptest! {
        #[test]
        fn any_text_is_read_or_refused(text: String, near in "[\\[\\]{}\",:0-9a-u\\\\ é-]{0,20}") {
            let _ = (parse(&text), parse(&near));
        }

        #[test]
        fn text_round_trips(text: String) {
            let json = super::super::to_json::json(&CqlType::Text, Some(text.as_bytes()), &budget());
            let json = String::from_utf8(json.unwrap()).unwrap();
            prop_assert_eq!(parse(&json), Ok(Json::Text(text)));
        }
    }
}
