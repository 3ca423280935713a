//! Bulk statements, which change all rows that a query finds. Only the shell runs them.

use sqlparser::tokenizer::Token;

use super::Parser;
use crate::{Delete, Name, Qualified, Relation, Select, Selector, SyntaxError, Update};

/// A bulk statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Bulk {
    /// `DELETE … ALLOW FILTERING`, without a condition or RETURNING.
    Delete(Delete),
    /// `UPDATE … ALLOW FILTERING`, without a condition or RETURNING.
    Update {
        /// The statement with its other assignments, of which there may be none.
        update: Update,
        /// The assignments that read columns, as in `label = name`.
        copies: Vec<(Name, Selector)>,
    },
    /// `INSERT [OR REPLACE] INTO table [(column, …)] SELECT …`.
    Insert {
        /// Whether it has `OR REPLACE`.
        replaces: bool,
        /// The table that is written.
        table: Qualified,
        /// Its columns, if the statement lists them.
        columns: Vec<Name>,
        /// The query. Its USING belongs to the whole statement.
        select: Box<Select>,
    },
}

impl Bulk {
    /// Returns the table that is written.
    pub fn table(&self) -> &Qualified {
        match self {
            Self::Delete(Delete { table, .. })
            | Self::Update { update: Update { table, .. }, .. }
            | Self::Insert { table, .. } => table,
        }
    }
}

/// Parses a bulk statement. Returns `None` if the text is not meant as one.
pub fn parse_bulk(text: &str) -> Option<Result<Bulk, SyntaxError>> {
    let mut parser = Parser::new(text).ok()?;
    let parsed = if parser.takes_word("INSERT") {
        let replaces = parser.takes_words(&["OR", "REPLACE"]);
        let (table, columns) = parser.insert_before_select().ok()?;
        parser.select().map(Box::new).map(|select| Bulk::Insert {
            replaces,
            table,
            columns,
            select,
        })
    } else if parser.takes_word("DELETE") && parser.ends_with_allow_filtering() {
        parser.bulk_delete()
    } else if parser.takes_word("UPDATE") && parser.ends_with_allow_filtering() {
        parser.bulk_update()
    } else {
        return None;
    };
    let whole = parsed.and_then(|bulk| parser.end().map(|()| bulk));
    Some(whole.map_err(|error| error.with_hint(text).masked(text)))
}

impl Parser {
    fn insert_before_select(&mut self) -> Result<(Qualified, Vec<Name>), SyntaxError> {
        self.expect_words(&["INTO"])?;
        let table = self.qualified("a table")?;
        let mut columns = Vec::new();
        if *self.peek() == Token::LParen {
            columns = self.parenthesised(|parser| parser.name("a column"))?;
        }
        self.expect_words(&["SELECT"])?;
        Ok((table, columns))
    }

    fn ends_with_allow_filtering(&mut self) -> bool {
        self.is_ahead(|parser| {
            parser.are_words(&["ALLOW", "FILTERING"])
                && matches!(parser.peek_nth(2), Token::EOF | Token::SemiColon)
        })
    }

    fn bulk_delete(&mut self) -> Result<Bulk, SyntaxError> {
        let targets = if self.is_word(0, "FROM") { Vec::new() } else { self.list(Self::target)? };
        self.expect_words(&["FROM"])?;
        let table = self.qualified("a table")?;
        let using = self.using()?;
        let relations = self.bulk_filter()?;
        let returning = Vec::new();
        Ok(Bulk::Delete(Delete { targets, table, using, relations, condition: None, returning }))
    }

    fn bulk_update(&mut self) -> Result<Bulk, SyntaxError> {
        let table = self.qualified("a table")?;
        let using = self.using()?;
        self.expect_words(&["SET"])?;
        let mut assignments = Vec::new();
        let mut copies = Vec::new();
        self.list(|parser| {
            let start = parser.index();
            match parser.assignment() {
                Ok(assignment) => assignments.push(assignment),
                Err(error) => copies.push(parser.copy_since(start).ok_or(error)?),
            }
            Ok(())
        })?;
        let relations = self.bulk_filter()?;
        let returning = Vec::new();
        let update = Update { table, using, assignments, relations, condition: None, returning };
        Ok(Bulk::Update { update, copies })
    }

    /// Parses a refused assignment again, as `column = selector` that reads a column.
    fn copy_since(&mut self, start: usize) -> Option<(Name, Selector)> {
        while self.index() > start {
            self.tokens.prev_token();
        }
        self.operators = None;
        let column = self.name("a column").ok()?;
        self.expect(&Token::Eq).ok()?;
        let source = self.selector().ok()?;
        source.has(&|part| matches!(part, Selector::Column(_))).then_some((column, source))
    }

    /// Parses `[WHERE …] ALLOW FILTERING`.
    fn bulk_filter(&mut self) -> Result<Vec<Relation>, SyntaxError> {
        let relations = if self.is_word(0, "WHERE") { self.relations()? } else { Vec::new() };
        if self.takes_words(&["ALLOW", "FILTERING"]) {
            return Ok(relations);
        }
        self.refuse("ALLOW FILTERING")
    }
}
