//! Evaluates constant terms as values of a given type.
//!
//! As in Cassandra, the kind of literal alone decides which types accept it. The type then parses
//! the literal's text.

use types::native::LiteralForm;
use types::{CqlType, LiteralError, Value};

use crate::{Literal, Term, TermKind, TypeName};

/// Why a term could not be evaluated as a constant of a type.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum ConstantError {
    #[error("{given} is not {}{}", kind.with_article(), notation(kind))]
    WrongKind {
        kind: CqlType,
        /// The kind that was found, such as `an integer` or `a list`.
        given: &'static str,
    },
    /// A text that would be a valid constant without its quotes.
    #[error("a text is not {}; hint: omit the quotes", kind.with_article())]
    Quoted { kind: CqlType },
    /// The kind of constant is right, but its text is invalid for the type.
    #[error(transparent)]
    Literal(#[from] LiteralError),
    #[error("null inside {kind}")]
    NullElement { kind: CqlType },
    #[error("{kind} takes {takes} values, not {given}")]
    TupleLength { kind: CqlType, takes: usize, given: usize },
    /// A vector of more or fewer values than its type has.
    #[error("{kind} takes {takes} elements, not {given}")]
    VectorLength { kind: CqlType, takes: u16, given: usize },
    #[error("Unknown field '{field}' in value of user defined type {kind}")]
    NoField { kind: CqlType, field: String },
    /// A bind marker or a function call, whose value is not in the text.
    #[error("{given} is not a constant")]
    NotConstant { given: &'static str },
}

/// Returns a syntax hint for the types whose literals are not obvious.
fn notation(kind: &CqlType) -> &'static str {
    match kind {
        CqlType::List(_) | CqlType::Vector(..) => "; write [a, b]",
        CqlType::Set(_) => "; write {a, b}",
        CqlType::Map(..) => "; write {key: value}",
        CqlType::Tuple(_) => "; write (a, b)",
        CqlType::User(_) => "; write {field: value}",
        CqlType::Duration => "; write 1d or 2h30m",
        _ => "",
    }
}

impl Literal {
    /// Evaluates the literal as a value of `kind`. Returns `None` for null.
    pub fn value(&self, kind: &CqlType) -> Result<Option<Value>, ConstantError> {
        let Some(form) = self.literal_form() else { return Ok(None) };
        let kind = kind.thawed();
        if !kind.native().is_some_and(|native| native.literals.contains(&form)) {
            let kind = kind.clone();
            return Err(match self {
                Self::Text(text) if Value::parse(&kind, text).is_ok() => {
                    ConstantError::Quoted { kind }
                }
                _ => ConstantError::WrongKind { kind, given: self.form() },
            });
        }
        let text = match self {
            Self::Null => return Ok(None),
            Self::Boolean(claim) => return Ok(Some(Value::Boolean(*claim))),
            Self::Blob(bytes) => return Ok(Some(Value::Blob(bytes.clone()))),
            Self::Text(text) if kind.is_empty_value(text.as_bytes()) => {
                return Ok(Some(Value::EMPTY));
            }
            Self::Text(text) | Self::Integer(text) | Self::Float(text) | Self::Duration(text) => {
                text
            }
            Self::Uuid(id) => &id.to_string(),
        };
        Ok(Some(match Value::parse(kind, text)? {
            // As in Java, an IPv4-mapped address becomes IPv4, so that both forms are the same key.
            Value::Inet(address) => Value::Inet(address.to_canonical()),
            value => value,
        }))
    }

    /// Returns the kind of literal, or `None` for null.
    fn literal_form(&self) -> Option<LiteralForm> {
        Some(match self {
            Self::Null => return None,
            Self::Boolean(_) => LiteralForm::Boolean,
            Self::Integer(_) => LiteralForm::Integer,
            Self::Float(_) => LiteralForm::Float,
            Self::Text(_) => LiteralForm::Text,
            Self::Blob(_) => LiteralForm::Blob,
            Self::Uuid(_) => LiteralForm::Uuid,
            Self::Duration(_) => LiteralForm::Duration,
        })
    }

    fn form(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean(_) => "a boolean",
            Self::Integer(_) => "an integer",
            Self::Float(_) => "a decimal number",
            Self::Text(_) => "a text",
            Self::Blob(_) => "a blob",
            Self::Uuid(_) => "a uuid",
            Self::Duration(_) => "a duration",
        }
    }
}

impl Term {
    /// Evaluates a term without markers or calls as a value of `kind`. Returns `None` for null.
    pub fn constant(&self, kind: &CqlType) -> Result<Option<Value>, ConstantError> {
        let each = |of: &CqlType, terms: &[Self]| {
            terms.iter().map(|term| term.element(kind, of)).collect::<Result<Vec<_>, _>>()
        };
        Ok(Some(match (&self.kind, kind.thawed()) {
            (TermKind::Literal(literal), _) => return literal.value(kind),
            (TermKind::Marker(_), _) => {
                return Err(ConstantError::NotConstant { given: "a bind marker" });
            }
            (TermKind::Call { .. }, _) => {
                return Err(ConstantError::NotConstant { given: "a function call" });
            }
            (TermKind::Hinted { kind: TypeName::Known(hint), term }, wanted)
                if hint.thawed() == wanted =>
            {
                return term.constant(kind);
            }
            (TermKind::Negated(_) | TermKind::Arithmetic { .. }, _) => {
                return Err(ConstantError::NotConstant { given: "arithmetic" });
            }
            (TermKind::List(terms), CqlType::List(of)) => Value::List(each(of, terms)?),
            (TermKind::Set(terms), CqlType::Set(of)) => Value::Set(each(of, terms)?),
            (TermKind::Set(terms), CqlType::Map(..)) if terms.is_empty() => Value::Map(Vec::new()),
            (TermKind::Map(pairs), CqlType::Map(key, of)) => Value::Map(
                pairs
                    .iter()
                    .map(|pair| Ok((pair.0.element(kind, key)?, pair.1.element(kind, of)?)))
                    .collect::<Result<_, ConstantError>>()?,
            ),
            (TermKind::Tuple(terms), CqlType::Tuple(of)) => {
                if terms.len() > of.len() {
                    let (kind, given) = (kind.thawed().clone(), terms.len());
                    return Err(ConstantError::TupleLength { kind, takes: of.len(), given });
                }
                let fields = terms.iter().zip(of).map(|(term, of)| term.constant(of));
                Value::Tuple(fields.collect::<Result<_, _>>()?)
            }
            (TermKind::List(terms), CqlType::Vector(of, len)) => {
                if terms.len() != usize::from(*len) {
                    let (kind, given) = (kind.thawed().clone(), terms.len());
                    return Err(ConstantError::VectorLength { kind, takes: *len, given });
                }
                Value::List(each(of, terms)?)
            }
            (TermKind::Fields(given), CqlType::User(user)) => {
                let mut values = Vec::with_capacity(given.len());
                for (name, term) in given {
                    let Some(place) = user.place_of(&name.text) else {
                        let (kind, field) = (kind.thawed().clone(), name.text.clone());
                        return Err(ConstantError::NoField { kind, field });
                    };
                    values.push((name.text.clone(), term.constant(&user.kinds[place])?));
                }
                Value::User(values)
            }
            (TermKind::Set(terms), CqlType::User(_)) if terms.is_empty() => Value::User(Vec::new()),
            // For a type other than a tuple, this is just a value in parentheses.
            (TermKind::Tuple(terms), _) if terms.len() == 1 => return terms[0].constant(kind),
            (other, kind) => {
                let given = other.form();
                return Err(ConstantError::WrongKind { kind: kind.clone(), given });
            }
        }))
    }

    /// The value of the term as an element of type `of` of a collection of type `kind`.
    fn element(&self, kind: &CqlType, of: &CqlType) -> Result<Value, ConstantError> {
        self.constant(of)?.ok_or_else(|| ConstantError::NullElement { kind: kind.clone() })
    }
}

impl TermKind {
    fn form(&self) -> &'static str {
        match self {
            Self::Literal(literal) => literal.form(),
            Self::Marker(_) => "a bind marker",
            Self::List(_) => "a list",
            Self::Set(_) => "a set",
            Self::Map(_) => "a map",
            Self::Fields(_) => "a value of a user-defined type",
            Self::Tuple(_) => "a tuple",
            Self::Call { .. } => "a function call",
            Self::Cast { .. } => "a cast",
            Self::Hinted { .. } => "a value of another type",
            Self::Negated(_) | Self::Arithmetic { .. } => "arithmetic",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Statement, parse};

    /// The first value of an INSERT.
    fn term(text: &str) -> Term {
        let insert = format!("INSERT INTO t (c) VALUES ({text})");
        let Ok(Statement::Insert(insert)) = parse(&insert) else { panic!("{text}") };
        insert.values[0].clone()
    }

    #[test]
    fn constants_are_parsed_according_to_their_type() {
        for (kind, text, shown) in [
            ("int", "-1", "-1"),
            ("double", "1", "1.0"),
            ("float", "-Infinity", "-Infinity"),
            ("timestamp", "'1970-01-02'", "'1970-01-02 00:00:00.000+0000'"),
            ("timestamp", "86400000", "'1970-01-02 00:00:00.000+0000'"),
            ("inet", "'::1'", "'::1'"),
            ("blob", "0XAB", "0xab"),
            ("boolean", "TRUE", "true"),
            ("text", "$$it's$$", "'it''s'"),
            ("frozen<list<int>>", "[1, 2]", "[1, 2]"),
            ("set<text>", "{'b', 'a'}", "{'b', 'a'}"),
            ("map<text, int>", "{}", "{}"),
            ("map<text, list<int>>", "{'a': [1]}", "{'a': [1]}"),
            ("int", "(int) 7", "7"),
            ("tinyint", "-128", "-128"),
            ("varint", "123456789012345678901234567890", "123456789012345678901234567890"),
            ("decimal", "1.50", "1.50"),
            ("decimal", "-1e-7", "-1E-7"),
            ("decimal", "7", "7"),
            ("date", "'2024-02-29'", "'2024-02-29'"),
            ("date", "2147483648", "'1970-01-01'"),
            ("time", "'08:12:54'", "'08:12:54.000000000'"),
            ("duration", "89h4m48s", "89h4m48s"),
            ("duration", "-1y2mo", "-1y2mo"),
            ("duration", "9µs", "9us"),
            ("duration", "-2147483648d", "-2147483648d"),
            ("duration", "-P1Y2M3DT4H5M6S", "-1y2mo3d4h5m6s"),
            ("duration", "P0001-02-03T04:05:06", "1y2mo3d4h5m6s"),
            ("tuple<int, text>", "(1, null)", "(1, null)"),
            ("tuple<int, frozen<tuple<text>>>", "(1, ('a'))", "(1, ('a'))"),
            ("list<duration>", "[1d, 2d]", "[1d, 2d]"),
        ] {
            let value = term(text).constant(&kind.parse().unwrap()).unwrap().unwrap();
            assert_eq!(value.to_string(), shown, "{kind}");
        }
        assert_eq!(term("null").constant(&CqlType::Int), Ok(None));
    }

    #[test]
    fn errors_quote_the_constant() {
        for (kind, text, refusal) in [
            ("int", "'1'", "a text is not an int; hint: omit the quotes"),
            ("int", "'1.5'", "a text is not an int"),
            ("int", "1.0", "a decimal number is not an int"),
            ("int", "3000000000", "3000000000 is out of the range of int"),
            ("text", "1", "an integer is not a text"),
            ("blob", "'ab'", "a text is not a blob"),
            ("timeuuid", "'550e8400-e29b-41d4-a716-446655440000'", "a text is not a timeuuid"),
            (
                "timeuuid",
                "550e8400-e29b-41d4-a716-446655440000",
                "'550e8400-e29b-41d4-a716-446655440000' is not a timeuuid",
            ),
            ("list<int>", "{1}", "a set is not a list<int>; write [a, b]"),
            ("duration", "'1d'", "a text is not a duration; hint: omit the quotes"),
            ("duration", "'1 day'", "a text is not a duration; write 1d or 2h30m"),
            ("int", "1d", "a duration is not an int"),
            ("decimal", "NaN", "'NaN' is not a decimal"),
            ("tuple<int>", "(1, 2)", "tuple<int> takes 1 values, not 2"),
            ("tuple<int>", "1", "an integer is not a tuple<int>; write (a, b)"),
            ("set<int>", "{1, null}", "null inside set<int>"),
            ("set<int>", "{?}", "a bind marker is not a constant"),
            ("timeuuid", "now()", "a function call is not a constant"),
            ("int", "(text) 'a'", "a value of another type is not an int"),
        ] {
            let error = term(text).constant(&kind.parse().unwrap()).unwrap_err();
            assert_eq!(error.to_string(), refusal);
        }
    }
}
