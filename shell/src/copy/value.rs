//! Converts between values and CSV fields, in cqlsh's format.
//!
//! Text is written as is, but quoted inside a collection. Everything else uses CQL syntax, except
//! for `True` and `False`. Numbers keep all their digits, so that values round-trip.

use types::{CqlType, LiteralError, UserType, Value};

/// The maximum number of values in a field or JSON line. A default request frame cannot hold more.
pub(super) const VALUES_MAX: usize = 1 << 22;

/// Why a field is not a valid value for its column.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum FieldError {
    /// The text is not a valid value of its type.
    #[error(transparent)]
    Literal(#[from] LiteralError),
    /// Like `Literal`, for a type with configurable formats. `options` names the relevant options.
    #[error("{error}; {options}")]
    Spelled { error: LiteralError, options: &'static str },
    /// A number was given for a timestamp or date, and its meaning is ambiguous.
    #[error(
        "the number '{text}' is ambiguous as a date or time: write 2017-01-01, or set \
         DATETIMEFORMAT, for example to '%Y%m%d', or to '%s' for seconds since 1970"
    )]
    DoubtfulTime { text: String },
    /// A collection or tuple has a syntax error.
    #[error("{kind}: expected {wanted} at character {at}")]
    Form { kind: CqlType, wanted: &'static str, at: usize },
    /// A collection would take too much memory.
    #[error("more than {VALUES_MAX} elements and fields: split the collection")]
    TooManyValues,
    /// A number does not use the configured separators.
    #[error("'{text}' does not match the number format set by DECIMALSEP and THOUSANDSSEP")]
    Number { text: String },
    /// A time does not match the configured format.
    #[error("'{text}' does not match DATETIMEFORMAT '{format}'")]
    Time { text: String, format: String },
}

/// Formats a value as a field, with the given spellings of true and false.
pub(super) fn shown(value: &Value, [yes, no]: &[String; 2]) -> String {
    match value {
        Value::Boolean(true) => yes.clone(),
        Value::Boolean(false) => no.clone(),
        value => value.plain().to_string(),
    }
}

/// Parses a field as a value of `kind`.
pub(super) fn read(
    kind: &CqlType,
    text: &str,
    booleans: &[String; 2],
) -> Result<Value, FieldError> {
    let kind = kind.thawed();
    match kind {
        CqlType::Text | CqlType::Ascii => Ok(Value::parse(kind, text)?),
        CqlType::List(_)
        | CqlType::Set(_)
        | CqlType::Map(..)
        | CqlType::Tuple(_)
        | CqlType::User(_)
        | CqlType::Vector(..) => Nested { text, at: 0, values: 0, booleans }.whole(kind),
        kind => scalar(kind, text.trim(), booleans),
    }
}

fn scalar(kind: &CqlType, text: &str, [yes, no]: &[String; 2]) -> Result<Value, FieldError> {
    match kind.thawed() {
        CqlType::Boolean if text.eq_ignore_ascii_case(yes) => Ok(Value::Boolean(true)),
        CqlType::Boolean if text.eq_ignore_ascii_case(no) => Ok(Value::Boolean(false)),
        kind => Ok(Value::parse(kind, text)?),
    }
}

/// A parser for collections and tuples.
struct Nested<'a> {
    text: &'a str,
    /// The offset of the next byte.
    at: usize,
    /// The number of values so far, including omitted fields.
    values: usize,
    booleans: &'a [String; 2],
}

impl Nested<'_> {
    fn whole(mut self, kind: &CqlType) -> Result<Value, FieldError> {
        let value = self.value(kind, &[])?;
        self.space();
        if self.rest().is_empty() { Ok(value) } else { Err(self.wanted(kind, "the end")) }
    }

    /// Parses a value. Unless it is quoted or bracketed, it ends before one of `ends`.
    fn value(&mut self, kind: &CqlType, ends: &[char]) -> Result<Value, FieldError> {
        self.space();
        let kind = kind.thawed();
        self.values += match kind {
            CqlType::Tuple(of) => 1 + of.len(),
            // Each field has a copy of its name.
            CqlType::User(user) => 1 + user.names.iter().map(|it| 2 + it.len() / 32).sum::<usize>(),
            _ => 1,
        };
        if self.values > VALUES_MAX {
            return Err(FieldError::TooManyValues);
        }
        match kind {
            CqlType::List(of) | CqlType::Vector(of, _) => {
                Ok(Value::List(self.elements(kind, of, '[', ']')?))
            }
            CqlType::Set(of) => Ok(Value::Set(self.elements(kind, of, '{', '}')?)),
            CqlType::Map(key, value) => self.pairs(kind, key, value),
            CqlType::Tuple(of) => self.fields(kind, of),
            CqlType::User(user) => self.named_fields(kind, user),
            _ => self.constant(kind, ends),
        }
    }

    fn elements(
        &mut self,
        kind: &CqlType,
        of: &CqlType,
        open: char,
        close: char,
    ) -> Result<Vec<Value>, FieldError> {
        let mut values = Vec::new();
        self.open(kind, open)?;
        while !self.takes(close) {
            self.separator(kind, values.is_empty())?;
            values.push(self.value(of, &[',', close])?);
        }
        Ok(values)
    }

    fn pairs(
        &mut self,
        kind: &CqlType,
        key: &CqlType,
        value: &CqlType,
    ) -> Result<Value, FieldError> {
        let mut pairs = Vec::new();
        self.open(kind, '{')?;
        while !self.takes('}') {
            self.separator(kind, pairs.is_empty())?;
            let first = self.value(key, &[':'])?;
            if !self.takes(':') {
                return Err(self.wanted(kind, "a colon"));
            }
            pairs.push((first, self.value(value, &[',', '}'])?));
        }
        Ok(Value::Map(pairs))
    }

    fn fields(&mut self, kind: &CqlType, of: &[CqlType]) -> Result<Value, FieldError> {
        let mut values = Vec::new();
        self.open(kind, '(')?;
        while !self.takes(')') {
            self.separator(kind, values.is_empty())?;
            let Some(of) = of.get(values.len()) else { return Err(self.wanted(kind, ")")) };
            let is_null = ["null", "None", "NULL"].into_iter().any(|word| self.takes_word(word));
            values.push(if is_null { None } else { Some(self.value(of, &[',', ')'])?) });
        }
        values.resize(of.len(), None);
        Ok(Value::Tuple(values))
    }

    /// `{street: 'Elm 1', "Zip": null}`; fields that are left out are null.
    fn named_fields(&mut self, kind: &CqlType, user: &UserType) -> Result<Value, FieldError> {
        let mut values: Vec<_> = user.names.iter().map(|name| (name.clone(), None)).collect();
        self.open(kind, '{')?;
        let mut is_first = true;
        while !self.takes('}') {
            self.separator(kind, is_first)?;
            is_first = false;
            let Some(len) = self.rest().find(':') else { return Err(self.wanted(kind, "a colon")) };
            let written = self.rest()[..len].trim();
            let name = written.strip_prefix('"').and_then(|name| name.strip_suffix('"'));
            let name = name.map_or_else(|| written.to_owned(), |name| name.replace("\"\"", "\""));
            let Some(place) = user.place_of(&name) else {
                return Err(self.wanted(kind, "the name of a field"));
            };
            self.at += len + 1;
            self.space();
            let is_null = ["null", "None", "NULL"].into_iter().any(|word| self.takes_word(word));
            if !is_null {
                values[place].1 = Some(self.value(&user.kinds[place], &[',', '}'])?);
            }
        }
        Ok(Value::User(values))
    }

    /// A constant with or without quotes.
    fn constant(&mut self, kind: &CqlType, ends: &[char]) -> Result<Value, FieldError> {
        if self.rest().starts_with('\'') {
            let text = self.quoted(kind)?;
            let is_empty = kind.is_empty_value(text.as_bytes());
            return if is_empty { Ok(Value::EMPTY) } else { scalar(kind, &text, self.booleans) };
        }
        // cqlsh writes times without quotes. As a map key, a time ends at a colon and a space.
        let has_colons = matches!(kind, CqlType::Time | CqlType::Timestamp | CqlType::Inet);
        let is_end = |(place, char): &(usize, char)| {
            let may_be_inside = *char == ':' && has_colons;
            let ends_key = || self.rest()[place + 1..].starts_with(' ');
            ends.contains(char) && (!may_be_inside || ends_key())
        };
        let len = self.rest().char_indices().find(is_end).map_or(self.rest().len(), |(len, _)| len);
        let value = scalar(kind, self.rest()[..len].trim_end(), self.booleans);
        self.at += len;
        value
    }

    /// Parses `'…'`, in which a doubled quote is a literal one.
    fn quoted(&mut self, kind: &CqlType) -> Result<String, FieldError> {
        self.at += 1;
        let mut text = String::new();
        loop {
            let Some(len) = self.rest().find('\'') else { return Err(self.wanted(kind, "'")) };
            text.push_str(&self.rest()[..len]);
            self.at += len + 1;
            if !self.rest().starts_with('\'') {
                return Ok(text);
            }
            text.push('\'');
            self.at += 1;
        }
    }

    fn open(&mut self, kind: &CqlType, sign: char) -> Result<(), FieldError> {
        let wanted = match sign {
            '[' => "[",
            '{' => "{",
            _ => "(",
        };
        if self.takes(sign) { Ok(()) } else { Err(self.wanted(kind, wanted)) }
    }

    fn separator(&mut self, kind: &CqlType, is_first: bool) -> Result<(), FieldError> {
        if is_first || self.takes(',') {
            self.space();
            Ok(())
        } else {
            Err(self.wanted(kind, "a comma"))
        }
    }

    fn takes(&mut self, sign: char) -> bool {
        self.space();
        let is_next = self.rest().starts_with(sign);
        self.at += if is_next { sign.len_utf8() } else { 0 };
        is_next
    }

    /// Consumes `word` if a comma or a closing bracket follows it.
    fn takes_word(&mut self, word: &str) -> bool {
        let after = self.rest().strip_prefix(word).map(str::trim_start);
        let is_next = after.is_some_and(|after| after.starts_with([',', ')', '}']));
        self.at += if is_next { word.len() } else { 0 };
        is_next
    }

    fn space(&mut self) {
        self.at += self.rest().len() - self.rest().trim_start().len();
    }

    fn rest(&self) -> &str {
        &self.text[self.at..]
    }

    fn wanted(&self, kind: &CqlType, wanted: &'static str) -> FieldError {
        let at = self.text[..self.at].chars().count() + 1;
        FieldError::Form { kind: kind.clone(), wanted, at }
    }
}

#[cfg(test)]
pub(super) mod strategy;
#[cfg(test)]
mod tests;
