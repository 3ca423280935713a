//! Parses collections, tuples, vectors and values of user-defined types.
//!
//! One grammar covers the literals of CQL, JSON and Python, because the column's type says what
//! each bracket means:
//!
//! ```text
//! CQL      {town: 'O''ak', tags: {1, 2}, at: (1, null)}
//! JSON     {"town": "O'ak", "tags": [1, 2], "at": [1, null]}
//! Python   {'town': "O'ak", 'tags': {1, 2}, 'at': (1, None)}
//! SQL      {1,2} is an array of PostgreSQL, and {a=1} a map of DuckDB
//! ```
//!
//! The languages conflict only on backslashes inside single quotes; see [`Literals`].

use types::{CqlType, UserType, Value};

use super::{FieldError, Reader, VALUES_MAX};
use crate::copy::dialect::{Literals, Style};
use crate::copy::escapes::{self, OF_JSON_OR_PYTHON, OF_PYTHON};

const NULLS: [&str; 3] = ["null", "None", "NULL"];

/// Parses a whole field.
pub(super) fn read(kind: &CqlType, text: &str, reader: Reader<'_>) -> Result<Value, FieldError> {
    Parser { text, at: 0, values: 0, in_array: false, reader }.whole(kind)
}

struct Parser<'a> {
    text: &'a str,
    /// The offset of the next byte.
    at: usize,
    /// The number of values so far, including omitted fields.
    values: usize,
    /// Whether a list has begun with a brace, as an array of PostgreSQL does.
    in_array: bool,
    reader: Reader<'a>,
}

impl<'a> Parser<'a> {
    fn whole(&mut self, kind: &CqlType) -> Result<Value, FieldError> {
        let value = self.composite(kind)?;
        self.space();
        if self.rest().is_empty() { Ok(value) } else { Err(self.wanted(kind, "the end")) }
    }

    /// Parses an element or a field. Unless it is quoted or bracketed, it ends before one of
    /// `ends`.
    fn value(&mut self, kind: &CqlType, ends: &[char]) -> Result<Value, FieldError> {
        self.space();
        let kind = kind.thawed();
        if kind.native().is_some() {
            self.count(1)?;
            return self.constant(kind, ends);
        }
        if !self.rest().starts_with('"') {
            return self.composite(kind);
        }
        // The keys of a JSON object are strings, whatever their type.
        let text = self.string(kind)?;
        let mut inner = Parser { text: &text, at: 0, ..*self };
        let value = inner.whole(kind);
        self.values = inner.values;
        value
    }

    fn composite(&mut self, kind: &CqlType) -> Result<Value, FieldError> {
        self.count(match kind {
            CqlType::Tuple(of) => 1 + of.len(),
            // Each field has a copy of its name.
            CqlType::User(user) => 1 + user.names.iter().map(|it| 2 + it.len() / 32).sum::<usize>(),
            _ => 1,
        })?;
        match kind {
            CqlType::List(of) | CqlType::Vector(of, _) => {
                self.in_array |= self.rest().trim_start().starts_with('{');
                Ok(Value::List(self.elements(kind, of, "[({")?))
            }
            CqlType::Set(_) if self.takes("set()") => Ok(Value::Set(Vec::new())),
            CqlType::Set(of) => Ok(Value::Set(self.elements(kind, of, "{[")?)),
            CqlType::Map(key, value) => self.pairs(kind, key, value),
            CqlType::Tuple(of) => self.fields(kind, of),
            CqlType::User(user) => self.named_fields(kind, user),
            _ => self.constant(kind, &[]),
        }
    }

    fn count(&mut self, values: usize) -> Result<(), FieldError> {
        self.values += values;
        if self.values > VALUES_MAX { Err(FieldError::TooManyValues) } else { Ok(()) }
    }

    /// Parses items between brackets. `brackets` has the possible opening ones, with CQL's first.
    /// `item` gets the characters that may follow an item.
    fn items(
        &mut self,
        kind: &CqlType,
        brackets: &'static str,
        mut item: impl FnMut(&mut Self, &[char]) -> Result<(), FieldError>,
    ) -> Result<(), FieldError> {
        self.space();
        let (close, end) = match self.rest().chars().next().filter(|it| brackets.contains(*it)) {
            Some('[') => ("]", ']'),
            Some('(') => (")", ')'),
            Some(_) => ("}", '}'),
            None => return Err(self.wanted(kind, &brackets[..1])),
        };
        self.at += 1;
        // A comma may follow the last item, as in Python's `(1,)`.
        while !self.takes(close) {
            item(self, &[',', end])?;
            if !self.takes(",") && !self.rest().starts_with(close) {
                return Err(self.wanted(kind, "a comma"));
            }
        }
        Ok(())
    }

    fn elements(
        &mut self,
        kind: &CqlType,
        of: &CqlType,
        brackets: &'static str,
    ) -> Result<Vec<Value>, FieldError> {
        let mut values = Vec::new();
        self.items(kind, brackets, |parser, ends| {
            values.push(parser.value(of, ends)?);
            Ok(())
        })?;
        Ok(values)
    }

    fn pairs(&mut self, kind: &CqlType, key: &CqlType, of: &CqlType) -> Result<Value, FieldError> {
        let mut pairs = Vec::new();
        self.items(kind, "{", |parser, ends| {
            let first = parser.value(key, &[':', '='])?;
            if !parser.takes(":") && !parser.takes("=") {
                return Err(parser.wanted(kind, "a colon"));
            }
            pairs.push((first, parser.value(of, ends)?));
            Ok(())
        })?;
        Ok(Value::Map(pairs))
    }

    fn fields(&mut self, kind: &CqlType, of: &[CqlType]) -> Result<Value, FieldError> {
        let mut values = Vec::new();
        self.items(kind, "([", |parser, ends| {
            let Some(of) = of.get(values.len()) else { return Err(parser.wanted(kind, ")")) };
            values.push(parser.nullable(of, ends)?);
            Ok(())
        })?;
        values.resize(of.len(), None);
        Ok(Value::Tuple(values))
    }

    /// `{street: 'Elm 1', "Zip": null}`; fields that are left out are null.
    fn named_fields(&mut self, kind: &CqlType, user: &UserType) -> Result<Value, FieldError> {
        let mut values: Vec<_> = user.names.iter().map(|name| (name.clone(), None)).collect();
        self.items(kind, "{", |parser, ends| {
            let Some((place, len)) = field_name(parser.rest(), user) else {
                return Err(parser.wanted(kind, "the name of a field and a colon"));
            };
            parser.at += len;
            values[place].1 = parser.nullable(&user.kinds[place], ends)?;
            Ok(())
        })?;
        Ok(Value::User(values))
    }

    /// Parses a field. cqlsh writes a null field as the NULL marker, which is empty by default.
    fn nullable(&mut self, kind: &CqlType, ends: &[char]) -> Result<Option<Value>, FieldError> {
        self.space();
        let rest = self.rest();
        let is_next = |word: &&str| {
            rest.strip_prefix(*word).is_some_and(|after| after.trim_start().starts_with(ends))
        };
        // A marker such as 0 is a value here, as COPY TO writes it.
        let marker =
            Some(&*self.reader.dialect.null).filter(|_| self.reader.dialect.style == Style::Cqlsh);
        let Some(word) = NULLS.into_iter().chain([""]).chain(marker).find(is_next) else {
            return self.value(kind, ends).map(Some);
        };
        self.at += word.len();
        Ok(None)
    }

    /// A constant with or without quotes.
    fn constant(&mut self, kind: &CqlType, ends: &[char]) -> Result<Value, FieldError> {
        let rest = self.rest();
        let is_postgresql = self.reader.dialect.style == Style::Postgresql;
        if rest.starts_with('\'') && self.in_array && !is_postgresql {
            // The quotes would be part of the text in an array, but not in a set of CQL or Python.
            return Err(self.wanted(kind, "a list in [ ], or a string in double quotes"));
        }
        if rest.starts_with('"') || (rest.starts_with('\'') && !is_postgresql) {
            let text = self.string(kind)?;
            let is_empty = kind.is_empty_value(text.as_bytes());
            return if is_empty { Ok(Value::EMPTY) } else { self.reader.scalar(kind, &text) };
        }
        // cqlsh writes times without quotes. As a map key, a time ends at a colon and a space.
        let has_colons = matches!(kind, CqlType::Time | CqlType::Timestamp | CqlType::Inet);
        let is_end = |(place, char): &(usize, char)| {
            let may_be_inside = *char == ':' && has_colons;
            ends.contains(char) && (!may_be_inside || rest[place + 1..].starts_with(' '))
        };
        let bytes = rest.strip_prefix('b').filter(|_| *kind == CqlType::Blob);
        let len = match bytes.and_then(|bytes| escapes::string(bytes, OF_PYTHON)) {
            Some((_, len)) => 1 + len,
            None => rest.char_indices().find(is_end).map_or(rest.len(), |(len, _)| len),
        };
        let text = rest[..len].trim_end();
        let is_array = self.in_array || is_postgresql;
        if NULLS.contains(&text) && !(is_array && text == "None") {
            return Err(self.wanted(kind, "a value instead of null"));
        }
        // Text may lack quotes, unless it looks like code, such as `u'a'` or `np.str_('a')`.
        let is_text = matches!(kind, CqlType::Text | CqlType::Ascii);
        let is_code = ["u'", "b'"].iter().any(|prefix| text.starts_with(prefix))
            || text.contains("('")
            || text.contains(['"', '[', '{']);
        if is_text && (text.is_empty() || (is_code && !is_array) || text.starts_with('{')) {
            return Err(self.wanted(kind, "a string in quotes"));
        }
        self.at += len;
        self.reader.scalar(kind, text)
    }

    /// Parses a string in single or double quotes.
    fn string(&mut self, kind: &CqlType) -> Result<String, FieldError> {
        let rest = self.rest();
        let owned = |(text, len): (std::borrow::Cow<'_, str>, usize)| (text.into_owned(), len);
        let python = || escapes::string(rest, OF_PYTHON).map(owned);
        let parsed = match (rest.starts_with('"'), self.reader.dialect.literals()) {
            (true, _) => escapes::string(rest, OF_JSON_OR_PYTHON).map(owned),
            (false, Some(Literals::Cql)) => cql_string(rest),
            (false, Some(Literals::Python)) => python(),
            (false, None) => match python() {
                Some((text, len)) if rest[..len].contains('\\') && ends_value(&rest[len..]) => {
                    if cql_string(rest).is_some_and(|(_, len)| ends_value(&rest[len..])) {
                        return Err(FieldError::DoubtfulString { at: self.character() });
                    }
                    Some((text, len))
                }
                _ => cql_string(rest),
            },
        };
        let (text, len) =
            parsed.ok_or_else(|| self.wanted(kind, "a closed string with valid escapes"))?;
        self.at += len;
        Ok(text)
    }

    fn takes(&mut self, token: &str) -> bool {
        self.space();
        let is_next = self.rest().starts_with(token);
        self.at += if is_next { token.len() } else { 0 };
        is_next
    }

    fn space(&mut self) {
        self.at += self.rest().len() - self.rest().trim_start().len();
    }

    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    /// The number of the next character, counted from 1.
    fn character(&self) -> usize {
        self.text[..self.at].chars().count() + 1
    }

    fn wanted(&self, kind: &CqlType, wanted: &'static str) -> FieldError {
        FieldError::Form { kind: kind.clone(), wanted, at: self.character() }
    }
}

/// Whether a value may end before this text.
fn ends_value(rest: &str) -> bool {
    rest.trim_start().starts_with([',', ':', ']', '}', ')'])
}

/// Parses the quoted text at the start of `text`, in which a doubled quote is a literal one.
/// Returns its value and its length in bytes.
fn cql_string(text: &str) -> Option<(String, usize)> {
    let quote = text.chars().next()?;
    let (mut value, mut at) = (String::new(), 1);
    loop {
        let len = text[at..].find(quote)?;
        value.push_str(&text[at..at + len]);
        at += len + 1;
        if !text[at..].starts_with(quote) {
            return Some((value, at));
        }
        value.push(quote);
        at += 1;
    }
}

/// Parses a field name and its colon. Returns the field's index and the length in bytes.
fn field_name(text: &str, user: &UserType) -> Option<(usize, usize)> {
    let found = |name: &str, len: usize| {
        let after = text[len..].trim_start().strip_prefix(':')?;
        Some((user.place_of(name)?, text.len() - after.len()))
    };
    if text.starts_with(['"', '\'']) {
        let escaped = || escapes::string(text, OF_JSON_OR_PYTHON);
        let doubled = cql_string(text).and_then(|(name, len)| found(&name, len));
        return doubled.or_else(|| escaped().and_then(|(name, len)| found(&name, len)));
    }
    // cqlsh does not quote names, so the exact spelling comes first.
    let name = text[..text.find(':')?].trim_end();
    found(name, name.len()).or_else(|| found(&name.to_lowercase(), name.len()))
}
