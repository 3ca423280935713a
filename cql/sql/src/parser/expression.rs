//! Parses arithmetic and bracketed expressions, with one grammar for terms and selectors.
//!
//! ```text
//! sum      product (("+" | "-") product)*
//! product  factor (("*" | "/" | "%") factor)*
//! factor   "-" factor | operand                 -5 is a constant
//! ```
//!
//! Each operator puts its left operand one level deeper in the tree after that operand has been
//! parsed, so the nesting limit cannot account for it. Operators therefore have their own limit,
//! and the depth of a tree is at most the sum of both limits.

use sqlparser::tokenizer::Token;

use super::Parser;
use super::term::constant;
use crate::{At, Literal, Name, Operator, Selector, SyntaxError, Term, TermKind, TypeName};
use types::words::is_duration;

/// The maximum number of operators in one expression, including those inside brackets.
const OPERATORS_MAX: usize = 128;

/// The node type of an expression: a [`Term`], or a [`Selector`], which can also refer to columns.
pub(super) trait Operand: Sized {
    /// Whether a name is a column, so that `(a) - b` is a subtraction.
    const HAS_COLUMNS: bool;

    /// Parses an operand that does not begin with a bracket or a sign.
    fn plain(parser: &mut Parser) -> Result<Self, SyntaxError>;

    /// Builds a compound expression.
    fn made(form: Form<Self>, at: At) -> Self;

    /// Parses any element and field accesses after the operand.
    fn continued(self, _: &mut Parser) -> Result<Self, SyntaxError> {
        Ok(self)
    }
}

/// The kinds of compound expression.
pub(super) enum Form<T> {
    List(Vec<T>),
    Set(Vec<T>),
    Map(Vec<(T, T)>),
    Fields(Vec<(Name, T)>),
    Tuple(Vec<T>),
    Cast(Box<T>, TypeName),
    Hinted(TypeName, Box<T>),
    Negated(Box<T>),
    Arithmetic(Box<T>, Operator, Box<T>),
}

impl Operand for Term {
    const HAS_COLUMNS: bool = false;

    fn plain(parser: &mut Parser) -> Result<Self, SyntaxError> {
        parser.plain_term()
    }

    fn made(form: Form<Self>, at: At) -> Self {
        let kind = match form {
            Form::List(terms) => TermKind::List(terms),
            Form::Set(terms) => TermKind::Set(terms),
            Form::Map(pairs) => TermKind::Map(pairs),
            Form::Fields(fields) => TermKind::Fields(fields),
            Form::Tuple(terms) => TermKind::Tuple(terms),
            Form::Cast(term, kind) => TermKind::Cast { term, kind },
            Form::Hinted(kind, term) => TermKind::Hinted { kind, term },
            Form::Negated(term) => TermKind::Negated(term),
            Form::Arithmetic(left, operator, right) => {
                TermKind::Arithmetic { left, operator, right }
            }
        };
        Self { kind, at }
    }
}

impl Operand for Selector {
    const HAS_COLUMNS: bool = true;

    fn plain(parser: &mut Parser) -> Result<Self, SyntaxError> {
        parser.plain_selector()
    }

    fn made(form: Form<Self>, _: At) -> Self {
        match form {
            Form::List(of) => Self::List(of),
            Form::Set(of) => Self::Set(of),
            Form::Map(pairs) => Self::Map(pairs),
            Form::Fields(fields) => Self::Fields(fields),
            Form::Tuple(of) => Self::Tuple(of),
            Form::Cast(selector, kind) => Self::Cast { selector, kind },
            Form::Hinted(kind, selector) => Self::Hinted { kind, selector },
            Form::Negated(selector) => Self::Negated(selector),
            Form::Arithmetic(left, operator, right) => Self::Arithmetic { left, operator, right },
        }
    }

    fn continued(self, parser: &mut Parser) -> Result<Self, SyntaxError> {
        parser.selector_steps(self)
    }
}

impl Parser {
    /// A whole expression.
    pub(super) fn sum<T: Operand>(&mut self) -> Result<T, SyntaxError> {
        self.sum_until(|_| false)
    }

    /// Parses an expression, stopping at an operator for which `is_end` returns `true`.
    pub(super) fn sum_until<T: Operand>(
        &mut self,
        is_end: fn(&Self) -> bool,
    ) -> Result<T, SyntaxError> {
        let is_whole = self.operators.is_none();
        self.operators.get_or_insert(0);
        let sum = self.nested(|parser| {
            let at = parser.position().into();
            let mut left = parser.product()?;
            while !is_end(parser)
                && let Some(operator) = parser.operator(&[Operator::Add, Operator::Subtract])?
            {
                let form = Form::Arithmetic(Box::new(left), operator, Box::new(parser.product()?));
                left = T::made(form, at);
            }
            Ok(left)
        })?;
        if is_whole {
            self.operators = None;
        }
        Ok(sum)
    }

    fn product<T: Operand>(&mut self) -> Result<T, SyntaxError> {
        const OPERATORS: [Operator; 3] =
            [Operator::Multiply, Operator::Divide, Operator::Remainder];
        let at = self.position().into();
        let mut left = self.factor()?;
        while let Some(operator) = self.operator(&OPERATORS)? {
            let form = Form::Arithmetic(Box::new(left), operator, Box::new(self.factor()?));
            left = T::made(form, at);
        }
        Ok(left)
    }

    /// Consumes the next token if it is one of the `wanted` operators.
    fn operator(&mut self, wanted: &[Operator]) -> Result<Option<Operator>, SyntaxError> {
        let operator = match self.peek() {
            Token::Plus => Operator::Add,
            Token::Minus => Operator::Subtract,
            Token::Mul => Operator::Multiply,
            Token::Div => Operator::Divide,
            Token::Mod => Operator::Remainder,
            _ => return Ok(None),
        };
        if !wanted.contains(&operator) {
            return Ok(None);
        }
        match &mut self.operators {
            Some(count) if *count < OPERATORS_MAX => *count += 1,
            _ => return self.refuse(format!("at most {OPERATORS_MAX} operators")),
        }
        self.advance();
        Ok(Some(operator))
    }

    fn factor<T: Operand>(&mut self) -> Result<T, SyntaxError> {
        if *self.peek() != Token::Minus || self.is_negative_constant() {
            return self.operand::<T>()?.continued(self);
        }
        let at = self.position().into();
        self.advance();
        if matches!(self.peek(), Token::SingleQuotedString(_) | Token::HexStringLiteral(_)) {
            return self.refuse("a number after `-`");
        }
        let of = Box::new(self.nested(Self::factor)?);
        Ok(T::made(Form::Negated(of), at))
    }

    /// Whether a minus and the digits or the name of a number come next.
    fn is_negative_constant(&self) -> bool {
        match self.peek_nth(1) {
            Token::Number(..) => true,
            Token::Word(word) if word.quote_style.is_none() => {
                matches!(constant(&word.value), Some(Literal::Float(_)))
                    || is_duration(&word.value) && *self.peek_nth(2) != Token::LParen
            }
            token => crate::lex::duration_of(token).is_some(),
        }
    }

    fn operand<T: Operand>(&mut self) -> Result<T, SyntaxError> {
        let at = self.position().into();
        let form = match self.peek() {
            Token::LBracket => {
                self.advance();
                Form::List(self.list_until(&Token::RBracket, Self::sum)?)
            }
            Token::LBrace => {
                self.advance();
                self.braces()?
            }
            Token::LParen if self.is_hint(T::HAS_COLUMNS) => {
                self.advance();
                let kind = self.type_name()?;
                self.expect(&Token::RParen)?;
                Form::Hinted(kind, Box::new(self.nested(Self::factor)?))
            }
            Token::LParen => Form::Tuple(self.parenthesised(Self::sum)?),
            _ if self.is_word(0, "CAST") && *self.peek_nth(1) == Token::LParen => {
                let (of, kind) = self.cast(Self::sum)?;
                Form::Cast(of, kind)
            }
            _ => return T::plain(self),
        };
        Ok(T::made(form, at))
    }

    /// A set, map or value with fields, after its opening brace.
    fn braces<T: Operand>(&mut self) -> Result<Form<T>, SyntaxError> {
        if self.takes(&Token::RBrace) {
            return Ok(Form::Set(Vec::new()));
        }
        if self.is_name() && *self.peek_nth(1) == Token::Colon {
            let fields = self.list_until(&Token::RBrace, |parser| {
                let name = parser.name("the name of a field")?;
                parser.expect(&Token::Colon)?;
                Ok((name, parser.sum()?))
            })?;
            return Ok(Form::Fields(fields));
        }
        let first = self.sum()?;
        if !self.takes(&Token::Colon) {
            return self.rest_until(&Token::RBrace, first, Self::sum).map(Form::Set);
        }
        let first = (first, self.sum()?);
        let pairs = self.rest_until(&Token::RBrace, first, |parser| {
            let key = parser.sum()?;
            parser.expect(&Token::Colon)?;
            Ok((key, parser.sum()?))
        })?;
        Ok(Form::Map(pairs))
    }

    /// Returns whether a type hint comes next rather than a parenthesized expression. If columns
    /// are allowed, `(a)` is a hint only if `a` is a built-in type or a value follows.
    fn is_hint(&self, has_columns: bool) -> bool {
        let Token::Word(word) = self.peek_nth(1) else { return false };
        if word.quote_style.is_none()
            && (constant(&word.value).is_some() || is_duration(&word.value))
        {
            return false;
        }
        let end = match (self.peek_nth(2), self.peek_nth(4)) {
            (Token::Lt, _) => return true,
            (Token::RParen, _) => 3,
            (Token::Period, Token::RParen) => 5,
            _ => return false,
        };
        let is_native = end == 3 && word.value.parse::<types::CqlType>().is_ok();
        !has_columns || is_native && self.begins_value(end, true) || self.begins_value(end, false)
    }

    /// Returns whether the `n`-th token ahead begins a value. A minus or `[` could also continue
    /// the preceding expression, so the result for these is `or_continues`.
    fn begins_value(&self, n: usize, or_continues: bool) -> bool {
        match self.peek_nth(n) {
            Token::Minus | Token::LBracket => or_continues,
            Token::Word(word) if word.quote_style.is_none() => {
                !self.is_word(n, "AS")
                    && (constant(&word.value).is_some()
                        || self.is_word(n, "TOKEN")
                        || !types::words::is_reserved(&word.value))
            }
            Token::Word(_)
            | Token::Number(..)
            | Token::SingleQuotedString(_)
            | Token::HexStringLiteral(_)
            | Token::DollarQuotedString(_)
            | Token::Placeholder(_)
            | Token::Colon
            | Token::LBrace
            | Token::LParen => true,
            _ => false,
        }
    }
}
