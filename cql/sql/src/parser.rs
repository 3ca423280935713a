//! A recursive descent parser from tokens to the syntax tree.
//!
//! It uses sqlparser's token cursor but its own grammar rules, because sqlparser supports few CQL
//! statements. Keywords are contextual, so nearly every word is a valid identifier. The rules are
//! grouped by file: [`definition`] for schema statements, [`query`] for data statements, and
//! [`clause`] and [`term`] for their parts.

mod bulk;
mod clause;
mod definition;
mod describe;
mod expression;
mod index;
mod query;
mod role;
mod rows;
#[cfg(test)]
mod strategy;
mod term;
#[cfg(test)]
mod tests;
mod user_type;
mod view;

use std::str::FromStr;

use sqlparser::parser::Parser as Tokens;
use sqlparser::tokenizer::Token;

use crate::lex::{Cql, lex, position, shown, uuid_of};
use crate::{Name, Position, PropertyValue, Qualified, Statement, SyntaxError, Term};
use types::words::is_reserved;

pub use bulk::{Bulk, parse_bulk};

/// The maximum nesting depth of terms, types and selectors.
pub const DEPTH_MAX: usize = 64;

/// Parses one statement, with optional trailing semicolons.
///
/// Cost: about 5 microseconds for a short statement, and about 200 bytes of memory per token.
///
/// # Errors
/// A [`SyntaxError`] at the first token that cannot continue a valid statement. It never quotes a
/// password.
pub fn parse(text: &str) -> Result<Statement, SyntaxError> {
    parse_whole(text).map_err(|error| error.with_hint(text).masked(text))
}

/// Parses the name of a table, with or without its keyspace.
///
/// # Errors
/// A [`SyntaxError`] if the text is anything else.
pub fn parse_table_name(text: &str) -> Result<Qualified, SyntaxError> {
    let mut parser = Parser::new(text)?;
    let table = parser.qualified("a table name")?;
    match parser.peek() {
        Token::EOF => Ok(table),
        _ => parser.refuse("the end of the table name"),
    }
}

/// Parses one or more comma-separated values, such as a primary key.
///
/// # Errors
/// A [`SyntaxError`] if the text is anything else, or has a bind marker.
pub fn parse_values(text: &str) -> Result<Vec<Term>, SyntaxError> {
    let mut parser = Parser::new(text)?;
    let values = parser.list(|parser| {
        let start = parser.index();
        let value = parser.term()?;
        if parser.markers > 0 { parser.refuse_since(start, "a constant") } else { Ok(value) }
    })?;
    match parser.peek() {
        Token::EOF => Ok(values),
        _ => parser.refuse("a comma or the end of the values"),
    }
}

fn parse_whole(text: &str) -> Result<Statement, SyntaxError> {
    let mut parser = Parser::new(text)?;
    let statement = parser.statement(text)?;
    parser.end()?;
    Ok(statement)
}

/// Parses the value of an option, which is the text after its `=`.
impl FromStr for PropertyValue {
    type Err = SyntaxError;

    fn from_str(text: &str) -> Result<Self, SyntaxError> {
        let mut parser = Parser::new(text)?;
        let value = parser.property_value()?;
        match parser.peek() {
            Token::EOF => Ok(value),
            _ => parser.refuse("the end of the value"),
        }
    }
}

/// The leading keywords and names of unsupported statements. The first match is used.
const UNSUPPORTED: &[(&[&str], &str)] = &[
    (&["DROP", "AGGREGATE", "IF", "EXISTS"], "DROP AGGREGATE IF EXISTS"),
    (&["DROP", "FUNCTION", "IF", "EXISTS"], "DROP FUNCTION IF EXISTS"),
    (&["DROP", "TRIGGER", "IF", "EXISTS"], "DROP TRIGGER IF EXISTS"),
    (&["CREATE", "AGGREGATE"], "CREATE AGGREGATE"),
    (&["CREATE", "FUNCTION"], "CREATE FUNCTION"),
    (&["CREATE", "OR", "REPLACE", "AGGREGATE"], "CREATE AGGREGATE"),
    (&["CREATE", "OR", "REPLACE", "FUNCTION"], "CREATE FUNCTION"),
    (&["CREATE", "TRIGGER"], "CREATE TRIGGER"),
    (&["DROP", "AGGREGATE"], "DROP AGGREGATE"),
    (&["DROP", "FUNCTION"], "DROP FUNCTION"),
    (&["DROP", "TRIGGER"], "DROP TRIGGER"),
    (&["LIST", "SUPERUSERS"], "LIST SUPERUSERS"),
];

/// The parser's state within one statement.
struct Parser {
    tokens: Tokens<'static>,
    /// The number of bind markers seen so far.
    markers: u16,
    /// The current nesting depth.
    depth: usize,
    /// The number of operators in the current expression, or `None` outside an expression.
    operators: Option<usize>,
    /// The token index at which the current selection begins.
    selection: usize,
}

impl Parser {
    fn new(text: &str) -> Result<Self, SyntaxError> {
        let tokens = Tokens::new(&Cql).with_tokens_with_locations(lex(text)?);
        Ok(Self { tokens, markers: 0, depth: 0, operators: None, selection: 0 })
    }

    fn statement(&mut self, text: &str) -> Result<Statement, SyntaxError> {
        if let Some(what) = self.known_by(UNSUPPORTED) {
            return Ok(self.skip(what, text));
        }
        // LOGIN is a command of the shells. The tree does not keep its password.
        if self.is_word(0, "LOGIN") {
            return Ok(self.skip("LOGIN", "LOGIN"));
        }
        if self.takes_word("DESCRIBE") || self.takes_word("DESC") {
            return self.describe().map(Statement::Describe);
        }
        if let Some(describe) = self.show()? {
            return Ok(Statement::Describe(describe));
        }
        if self.takes_word("SELECT") {
            return self.select().map(Statement::Select);
        }
        if self.takes_word("INSERT") {
            return self.insert_rows();
        }
        if self.takes_word("BEGIN") {
            return self.batch();
        }
        if self.takes_word("UPDATE") {
            return self.update().map(Statement::Update);
        }
        if self.takes_word("DELETE") {
            return self.delete().map(Statement::Delete);
        }
        if self.takes_word("CHECK") {
            return self.check().map(Statement::Check);
        }
        if self.takes_word("USE") {
            return self.name("a keyspace").map(Statement::Use);
        }
        if let Some(statement) = self.role_statement()? {
            return Ok(Statement::Role(statement));
        }
        if self.masks_columns() {
            return Ok(self.skip("a masked column", text));
        }
        self.definition()
    }

    /// Returns whether the rest of the statement contains `MASKED WITH f(…)`, `MASKED WITH DEFAULT`
    /// or `ALTER c DROP MASKED`.
    fn masks_columns(&mut self) -> bool {
        self.is_ahead(Self::is_mask)
    }

    /// Returns whether `is_here` holds at any of the remaining tokens.
    fn is_ahead(&mut self, is_here: impl Fn(&Self) -> bool) -> bool {
        // The cost of a lookahead grows with its distance, so advance and then rewind instead.
        let mut steps = 0_usize;
        while *self.peek() != Token::EOF && !is_here(self) {
            self.advance();
            steps += 1;
        }
        let is_found = *self.peek() != Token::EOF;
        for _ in 0..steps {
            self.tokens.prev_token();
        }
        is_found
    }

    fn is_mask(&self) -> bool {
        if self.is_word(0, "ALTER") && self.is_word(2, "DROP") && self.is_word(3, "MASKED") {
            return true;
        }
        let is_default = self.is_word(2, "DEFAULT") && *self.peek_nth(3) != Token::Eq;
        self.are_words(&["MASKED", "WITH"]) && (is_default || *self.peek_nth(3) == Token::LParen)
    }

    /// Returns the statement's name if its leading keywords match an entry of `names`.
    fn known_by(&self, names: &[(&[&str], &'static str)]) -> Option<&'static str> {
        names.iter().find(|(words, _)| self.are_words(words)).map(|(_, what)| *what)
    }

    /// Consumes the rest of an unsupported statement without parsing it.
    fn skip(&mut self, what: &'static str, text: &str) -> Statement {
        while !matches!(self.peek(), Token::EOF | Token::SemiColon) {
            self.advance();
        }
        Statement::Unsupported { what, text: whole(text) }
    }

    /// Consumes the trailing semicolons, or fails if anything else remains.
    fn end(&mut self) -> Result<(), SyntaxError> {
        while self.takes(&Token::SemiColon) {}
        if *self.peek() == Token::EOF { Ok(()) } else { self.refuse("the end of the statement") }
    }

    fn peek(&self) -> &Token {
        self.peek_nth(0)
    }

    fn peek_nth(&self, n: usize) -> &Token {
        &self.tokens.peek_nth_token_ref(n).token
    }

    /// Returns the position of the next token.
    fn position(&self) -> Position {
        position(self.tokens.peek_token_ref().span.start)
    }

    /// Consumes the next token.
    fn advance(&mut self) {
        self.tokens.advance_token();
    }

    /// Consumes the next token if it equals `token`.
    fn takes(&mut self, token: &Token) -> bool {
        self.tokens.consume_token(token)
    }

    /// Consumes the next token, or fails if it is not `token`.
    fn expect(&mut self, token: &Token) -> Result<(), SyntaxError> {
        if self.takes(token) { Ok(()) } else { self.refuse(format!("`{token}`")) }
    }

    /// Returns whether the `n`-th token ahead is the keyword `word`, which is given in upper case.
    fn is_word(&self, n: usize, word: &str) -> bool {
        matches!(self.peek_nth(n), Token::Word(found)
            if found.quote_style.is_none() && found.value.eq_ignore_ascii_case(word))
    }

    /// Whether the next tokens are these words.
    fn are_words(&self, words: &[&str]) -> bool {
        (0..).zip(words).all(|(n, word)| self.is_word(n, word))
    }

    /// Consumes the next token if it is the keyword `word`.
    fn takes_word(&mut self, word: &str) -> bool {
        let is_here = self.is_word(0, word);
        if is_here {
            self.advance();
        }
        is_here
    }

    /// Consumes the next tokens if they are the keywords `words`.
    fn takes_words(&mut self, words: &[&str]) -> bool {
        let are_here = self.are_words(words);
        if are_here {
            for _ in words {
                self.advance();
            }
        }
        are_here
    }

    /// Consumes the keywords `words`, or fails at the first mismatch.
    fn expect_words(&mut self, words: &[&str]) -> Result<(), SyntaxError> {
        for word in words {
            if !self.takes_word(word) {
                return self.refuse(*word);
            }
        }
        Ok(())
    }

    /// Returns whether the next token is `word` used as a modifier of SELECT rather than as a
    /// selector. For example, `SELECT json FROM t` selects a column, and
    /// `SELECT json(a) FROM t` calls a function.
    fn is_modifier(&self, word: &str) -> bool {
        let is_selected = match self.peek_nth(1) {
            Token::Comma | Token::Period | Token::EOF | Token::Plus | Token::Div | Token::Mod => {
                true
            }
            Token::LParen | Token::LBracket => self.is_joined(0),
            // `json - 1` is a difference, `JSON -1` a number.
            Token::Minus => self.is_joined(0) || !self.is_joined(1),
            // `json * 2` is a product, `JSON * FROM t` all columns.
            Token::Mul => *self.peek_nth(2) != Token::Comma && !self.is_word(2, "FROM"),
            _ => self.is_word(1, "FROM") || self.is_word(1, "AS"),
        };
        self.is_word(0, word) && !is_selected
    }

    /// Returns whether the `n`-th token ahead and its successor have no space between them.
    fn is_joined(&self, n: usize) -> bool {
        let [first, second] = [n, n + 1].map(|n| self.tokens.peek_nth_token_ref(n).span);
        first.end == second.start
    }

    /// Parses an identifier, which must be quoted if it is a reserved word.
    fn name(&mut self, expected: &str) -> Result<Name, SyntaxError> {
        let at = self.position().into();
        let text = match self.peek() {
            Token::Word(word) if word.quote_style.is_some() => word.value.clone(),
            Token::Word(word) if !is_reserved(&word.value) => word.value.to_ascii_lowercase(),
            _ => return self.refuse(expected),
        };
        self.advance();
        Ok(Name { text, at })
    }

    /// Parses a name with an optional keyspace.
    fn qualified(&mut self, expected: &str) -> Result<Qualified, SyntaxError> {
        let name = self.name(expected)?;
        if self.takes(&Token::Period) {
            return Ok(Qualified { keyspace: Some(name), name: self.name(expected)? });
        }
        Ok(Qualified { keyspace: None, name })
    }

    /// Parses one or more comma-separated items.
    fn list<T>(
        &mut self,
        mut item: impl FnMut(&mut Self) -> Result<T, SyntaxError>,
    ) -> Result<Vec<T>, SyntaxError> {
        let mut items = vec![item(self)?];
        while self.takes(&Token::Comma) {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// Parses zero or more comma-separated items, up to `close`.
    fn list_until<T>(
        &mut self,
        close: &Token,
        mut item: impl FnMut(&mut Self) -> Result<T, SyntaxError>,
    ) -> Result<Vec<T>, SyntaxError> {
        if self.takes(close) {
            return Ok(Vec::new());
        }
        let first = item(self)?;
        self.rest_until(close, first, item)
    }

    /// Parses one or more items in parentheses.
    fn parenthesised<T>(
        &mut self,
        mut item: impl FnMut(&mut Self) -> Result<T, SyntaxError>,
    ) -> Result<Vec<T>, SyntaxError> {
        self.expect(&Token::LParen)?;
        let first = item(self)?;
        self.rest_until(&Token::RParen, first, item)
    }

    /// Parses the rest of a list that begins with `first`, up to `close`.
    fn rest_until<T>(
        &mut self,
        close: &Token,
        first: T,
        mut item: impl FnMut(&mut Self) -> Result<T, SyntaxError>,
    ) -> Result<Vec<T>, SyntaxError> {
        let mut items = vec![first];
        while self.takes(&Token::Comma) {
            items.push(item(self)?);
        }
        if self.takes(close) { Ok(items) } else { self.refuse(format!("`,` or `{close}`")) }
    }

    /// Parses one or more items separated by AND.
    fn conjunction<T>(
        &mut self,
        mut item: impl FnMut(&mut Self) -> Result<T, SyntaxError>,
    ) -> Result<Vec<T>, SyntaxError> {
        let mut items = vec![item(self)?];
        while self.takes_word("AND") {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// Runs `rule` one nesting level deeper.
    fn nested<T>(
        &mut self,
        rule: impl FnOnce(&mut Self) -> Result<T, SyntaxError>,
    ) -> Result<T, SyntaxError> {
        let outside = self.depth;
        self.deepen()?;
        let result = rule(self);
        self.depth = outside;
        result
    }

    /// Increases the nesting depth until the enclosing [`nested`](Self::nested) call returns.
    fn deepen(&mut self) -> Result<(), SyntaxError> {
        if self.depth == DEPTH_MAX {
            return self.refuse(format!("at most {DEPTH_MAX} levels of nesting"));
        }
        self.depth += 1;
        Ok(())
    }

    /// Returns the index of the next token, for [`refuse_since`](Self::refuse_since).
    fn index(&self) -> usize {
        self.tokens.index()
    }

    /// Returns a syntax error at the next token.
    fn refuse<T>(&self, expected: impl Into<String>) -> Result<T, SyntaxError> {
        let found = match self.peek() {
            Token::EOF => "end of text".to_owned(),
            Token::SingleQuotedString(text) => shown(&format!("'{text}'")),
            Token::HexStringLiteral(digits) => shown(&format!("0x{digits}")),
            token => shown(uuid_of(token).unwrap_or(&token.to_string())),
        };
        Err(SyntaxError::new(self.position(), expected, found))
    }

    /// Returns a syntax error at an earlier token, which only later tokens showed to be wrong.
    fn refuse_since<T>(
        &mut self,
        index: usize,
        expected: impl Into<String>,
    ) -> Result<T, SyntaxError> {
        while self.tokens.index() > index {
            self.tokens.prev_token();
        }
        self.refuse(expected)
    }
}

/// Returns the text of an unparsed statement, without outer whitespace or trailing semicolons.
fn whole(text: &str) -> String {
    let is_end = |char: char| char == ';' || char.is_whitespace();
    text.trim_start().trim_end_matches(is_end).to_owned()
}
