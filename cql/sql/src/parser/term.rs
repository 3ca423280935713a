//! Literals, terms and types.

use std::str::FromStr;

use bytes::Bytes;
use sqlparser::tokenizer::Token;
use types::{CqlType, Value};
use uuid::Uuid;

use super::Parser;
use crate::lex::{duration_of, shown, uuid_of};
use crate::{Literal, Marker, Name, Qualified, SyntaxError, Term, TermKind, TypeName};
use types::words::{is_duration, is_reserved};

impl Parser {
    /// Parses a term.
    pub(super) fn term(&mut self) -> Result<Term, SyntaxError> {
        self.sum()
    }

    /// A marker, a constant or a call.
    pub(super) fn plain_term(&mut self) -> Result<Term, SyntaxError> {
        let at = self.position().into();
        let kind = match self.peek() {
            Token::Placeholder(_) | Token::Colon => TermKind::Marker(self.marker()?),
            _ => match self.literal()? {
                Some(literal) => TermKind::Literal(literal),
                None => self.call()?,
            },
        };
        Ok(Term { kind, at })
    }

    /// A bind marker.
    pub(super) fn marker(&mut self) -> Result<Marker, SyntaxError> {
        let Some(next) = self.markers.checked_add(1) else {
            return self.refuse(format!("at most {} bind markers", u16::MAX));
        };
        let name = match self.peek() {
            Token::Placeholder(sign) if sign == "?" => {
                self.advance();
                None
            }
            Token::Colon => {
                self.advance();
                Some(self.name("the name of a bind marker")?)
            }
            _ => return self.refuse("a bind marker `?` or `:name`"),
        };
        let index = std::mem::replace(&mut self.markers, next);
        Ok(Marker { name, index })
    }

    /// An integer or a bind marker: the operand of TTL, TIMESTAMP and LIMIT.
    pub(super) fn integer_or_marker(&mut self) -> Result<Term, SyntaxError> {
        let at = self.position().into();
        if matches!(self.peek(), Token::Placeholder(_) | Token::Colon) {
            return Ok(Term { kind: TermKind::Marker(self.marker()?), at });
        }
        let start = self.index();
        match self.literal()? {
            Some(literal @ Literal::Integer(_)) => {
                Ok(Term { kind: TermKind::Literal(literal), at })
            }
            _ => self.refuse_since(start, "an integer or a bind marker"),
        }
    }

    /// A constant, if one comes next.
    pub(super) fn literal(&mut self) -> Result<Option<Literal>, SyntaxError> {
        let literal = match self.peek() {
            Token::SingleQuotedString(text) => Literal::Text(text.clone()),
            Token::HexStringLiteral(_) => Literal::Blob(self.blob()?),
            Token::Number(..) => return self.number("").map(Some),
            Token::Minus => {
                self.advance();
                return self.number("-").map(Some);
            }
            Token::Word(word) if word.quote_style.is_none() => match constant(&word.value) {
                Some(literal) => literal,
                None if is_duration(&word.value) && *self.peek_nth(1) != Token::LParen => {
                    Literal::Duration(word.value.clone())
                }
                None => return Ok(None),
            },
            other => match (uuid_of(other), duration_of(other)) {
                (Some(text), _) => Literal::Uuid(self.uuid(text)?),
                (_, Some(text)) => Literal::Duration(text.to_owned()),
                _ => return Ok(None),
            },
        };
        self.advance();
        Ok(Some(literal))
    }

    fn number(&mut self, sign: &str) -> Result<Literal, SyntaxError> {
        let literal = match self.peek() {
            Token::Word(word) => match constant(&word.value) {
                Some(Literal::Float(name)) => Literal::Float(format!("{sign}{name}")),
                None if is_duration(&format!("{sign}{}", word.value)) => {
                    Literal::Duration(format!("{sign}{}", word.value))
                }
                _ => return self.refuse("a number after `-`"),
            },
            // A unit directly after the digits makes a duration.
            Token::Number(digits, is_long) if *is_long || self.has_unit() => {
                let suffix = if *is_long { "L" } else { "" };
                let (at, mut text) = (self.position(), format!("{digits}{suffix}"));
                while self.has_unit() {
                    self.advance();
                    text.push_str(&self.peek().to_string());
                }
                let duration = format!("{sign}{text}");
                if !is_duration(&duration) {
                    return Err(SyntaxError::new(at, "a number or a duration", shown(&text)));
                }
                Literal::Duration(duration)
            }
            Token::Number(digits, _) => {
                let digits = format!("{sign}{digits}");
                let is_float = digits.contains(['.', 'e', 'E']);
                if is_float { Literal::Float(digits) } else { Literal::Integer(digits) }
            }
            other => match duration_of(other) {
                Some(text) => Literal::Duration(format!("{sign}{text}")),
                None => return self.refuse("a number after `-`"),
            },
        };
        self.advance();
        Ok(literal)
    }

    /// Whether a word follows the next token without a space between them, as a unit does.
    fn has_unit(&self) -> bool {
        matches!(self.peek_nth(1), Token::Word(_) | Token::Char(_)) && self.is_joined(0)
    }

    fn blob(&self) -> Result<Bytes, SyntaxError> {
        let Token::HexStringLiteral(digits) = self.peek() else { return self.refuse("a blob") };
        match Value::parse(&CqlType::Blob, &format!("0x{digits}")) {
            Ok(Value::Blob(bytes)) => Ok(bytes),
            _ => self.refuse("a blob"),
        }
    }

    fn uuid(&self, text: &str) -> Result<Uuid, SyntaxError> {
        Uuid::try_parse(text).or_else(|_| self.refuse("a uuid"))
    }

    fn call(&mut self) -> Result<TermKind, SyntaxError> {
        if !self.is_call() {
            return self.refuse("a value");
        }
        let function = self.function()?;
        self.expect(&Token::LParen)?;
        let arguments = self.list_until(&Token::RParen, Self::term)?;
        Ok(TermKind::Call { function, arguments })
    }

    /// Whether a function's name and an opening parenthesis come next.
    pub(super) fn is_call(&self) -> bool {
        let is_plain = self.is_name() || self.is_word(0, "TOKEN");
        let is_word = |n: usize| matches!(self.peek_nth(n), Token::Word(_));
        is_plain && *self.peek_nth(1) == Token::LParen
            || self.is_name()
                && *self.peek_nth(1) == Token::Period
                && is_word(2)
                && *self.peek_nth(3) == Token::LParen
    }

    /// Parses a function name. `token` is allowed although it is reserved.
    pub(super) fn function(&mut self) -> Result<Qualified, SyntaxError> {
        let at = self.position().into();
        if self.takes_word("TOKEN") {
            let name = Name { text: "token".to_owned(), at };
            return Ok(Qualified { keyspace: None, name });
        }
        if self.is_word(2, "TOKEN") && *self.peek_nth(1) == Token::Period {
            let keyspace = self.name("a function")?;
            self.advance();
            return Ok(Qualified { keyspace: Some(keyspace), ..self.function()? });
        }
        self.qualified("a function")
    }

    /// Whether a name comes next.
    pub(super) fn is_name(&self) -> bool {
        self.is_name_at(0)
    }

    /// Whether the `n`-th token ahead is a name.
    pub(super) fn is_name_at(&self, n: usize) -> bool {
        matches!(self.peek_nth(n), Token::Word(word)
            if word.quote_style.is_some() || !is_reserved(&word.value))
    }

    /// The type of a column or a field, which may have a size.
    pub(super) fn declared_type(&mut self) -> Result<TypeName, SyntaxError> {
        let is_text = self.is_word(0, "VARCHAR");
        let is_decimal = self.is_word(0, "NUMERIC") || self.is_word(0, "DECIMAL");
        if !(is_text || is_decimal) || *self.peek_nth(1) != Token::LParen {
            return self.type_name();
        }
        let name = self.type_word()?;
        self.advance();
        let mut size = self.size()?.to_string();
        if is_decimal && self.takes(&Token::Comma) {
            size = format!("{size},{}", self.size()?);
        }
        self.expect(&Token::RParen)?;
        let kind = if is_text { CqlType::Text } else { CqlType::Decimal };
        Ok(TypeName::Sized { kind, text: format!("{name}({size})") })
    }

    fn size(&mut self) -> Result<u32, SyntaxError> {
        if let Token::Number(digits, false) = self.peek()
            && let Ok(size) = digits.parse()
        {
            self.advance();
            return Ok(size);
        }
        self.refuse("a size")
    }

    /// A type.
    pub(super) fn type_name(&mut self) -> Result<TypeName, SyntaxError> {
        let at = self.position().into();
        let text = self.type_text()?;
        Ok(match CqlType::from_str(&text) {
            Ok(kind) => TypeName::Known(kind),
            Err(_) => TypeName::Other { text, at },
        })
    }

    /// Parses a type. `frozen<…>` and the type in it count as one level of nesting. The schema adds
    /// `frozen` to nested types, and the text that DESCRIBE shows must parse again.
    fn type_text(&mut self) -> Result<String, SyntaxError> {
        self.nested(|parser| {
            if !(parser.is_word(0, "FROZEN") && *parser.peek_nth(1) == Token::Lt) {
                return parser.type_level();
            }
            parser.advance();
            parser.advance();
            let inner = parser.type_level()?;
            if !parser.takes(&Token::Gt) {
                return parser.refuse("`>`");
            }
            Ok(format!("frozen<{inner}>"))
        })
    }

    fn type_level(&mut self) -> Result<String, SyntaxError> {
        if let Token::SingleQuotedString(class) = self.peek() {
            let class = Literal::Text(class.clone()).to_string();
            self.advance();
            return Ok(class);
        }
        if self.takes_words(&["DOUBLE", "PRECISION"]) {
            return Ok("double".to_owned());
        }
        let mut text = self.type_word()?;
        if self.takes(&Token::Period) {
            text = format!("{text}.{}", self.type_word()?);
        }
        if self.takes(&Token::Lt) {
            let arguments = self.list(Self::type_argument)?;
            if !self.takes(&Token::Gt) {
                return self.refuse("`,` or `>`");
            }
            text = format!("{text}<{}>", arguments.join(", "));
        }
        Ok(text)
    }

    /// Parses a type name. `set` is allowed although it is reserved.
    fn type_word(&mut self) -> Result<String, SyntaxError> {
        if self.takes_word("SET") {
            return Ok("set".to_owned());
        }
        Ok(self.name("a type")?.to_string())
    }

    /// A type, or the length of a vector.
    fn type_argument(&mut self) -> Result<String, SyntaxError> {
        let sign = if self.takes(&Token::Minus) { "-" } else { "" };
        if let Token::Number(digits, false) = self.peek() {
            let length = format!("{sign}{digits}");
            self.advance();
            return Ok(length);
        }
        self.type_text()
    }
}

/// Returns the constant that a word such as `null` or `true` denotes.
pub(super) fn constant(word: &str) -> Option<Literal> {
    Some(match &*word.to_ascii_lowercase() {
        "null" => Literal::Null,
        "true" => Literal::Boolean(true),
        "false" => Literal::Boolean(false),
        "nan" => Literal::Float("NaN".to_owned()),
        "infinity" => Literal::Float("Infinity".to_owned()),
        _ => return None,
    })
}
