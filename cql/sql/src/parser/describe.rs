//! DESCRIBE, and SQL's SHOW for it.

use sqlparser::tokenizer::Token;

use super::Parser;
use super::definition::KEYSPACE;
use crate::describe::{KINDS, LISTS};
use crate::{Describe, DescribeKind, DescribeSubject, SyntaxError};

impl Parser {
    /// Parses the statement after the keyword DESCRIBE.
    pub(super) fn describe(&mut self) -> Result<Describe, SyntaxError> {
        let subject = self.described()?;
        let with_internals = self.takes_word("WITH");
        if with_internals {
            self.expect_words(&["INTERNALS"])?;
        }
        Ok(Describe { subject, with_internals })
    }

    /// Parses a SHOW that means a DESCRIBE, if one comes next.
    pub(super) fn show(&mut self) -> Result<Option<Describe>, SyntaxError> {
        if !self.is_word(0, "SHOW") {
            return Ok(None);
        }
        let keyspaces = ["DATABASES", "DATABASE", "SCHEMAS", "KEYSPACES"];
        let subject = if keyspaces.into_iter().any(|word| self.takes_words(&["SHOW", word])) {
            DescribeSubject::All(DescribeKind::Keyspace)
        } else if self.takes_words(&["SHOW", "TABLES"]) {
            DescribeSubject::All(DescribeKind::Table)
        } else if self.takes_words(&["SHOW", "CREATE", "TABLE"]) {
            DescribeSubject::One { kind: DescribeKind::Table, name: self.qualified("a table")? }
        } else if KEYSPACE.into_iter().any(|word| self.takes_words(&["SHOW", "CREATE", word])) {
            self.described_keyspace(true)?
        } else {
            return Ok(None);
        };
        Ok(Some(Describe { subject, with_internals: false }))
    }

    fn described(&mut self) -> Result<DescribeSubject, SyntaxError> {
        // A word before a dot is the name of a keyspace.
        if *self.peek_nth(1) == Token::Period {
            return self.qualified("what to describe").map(DescribeSubject::Any);
        }
        if self.takes_word("CLUSTER") {
            return Ok(DescribeSubject::Cluster);
        }
        if self.takes_words(&["FULL", "SCHEMA"]) {
            return Ok(DescribeSubject::Schema { is_full: true });
        }
        if self.takes_word("SCHEMA") {
            return Ok(DescribeSubject::Schema { is_full: false });
        }
        if let Some((_, kind)) = LISTS.iter().find(|(word, _)| self.is_word(0, word)) {
            self.advance();
            return Ok(DescribeSubject::All(*kind));
        }
        let is_only = self.takes_words(&["ONLY", "KEYSPACE"]);
        if is_only || self.takes_word("KEYSPACE") {
            return self.described_keyspace(is_only);
        }
        if let Some((words, kind)) = KINDS.iter().find(|(words, _)| self.are_words(words)) {
            self.expect_words(words)?;
            let name = self.qualified(of_kind(*kind))?;
            return Ok(DescribeSubject::One { kind: *kind, name });
        }
        let expected = "CLUSTER, SCHEMA, KEYSPACES, TABLES, TYPES, FUNCTIONS, AGGREGATES, \
                        KEYSPACE, TABLE, TYPE, FUNCTION, AGGREGATE, INDEX, MATERIALIZED VIEW \
                        or a name";
        self.qualified(expected).map(DescribeSubject::Any)
    }

    fn described_keyspace(&mut self, is_only: bool) -> Result<DescribeSubject, SyntaxError> {
        let is_over = matches!(self.peek(), Token::EOF | Token::SemiColon);
        let keyspace =
            if is_over || self.is_word(0, "WITH") { None } else { Some(self.name("a keyspace")?) };
        Ok(DescribeSubject::Keyspace { is_only, keyspace })
    }
}

fn of_kind(kind: DescribeKind) -> &'static str {
    match kind {
        DescribeKind::Keyspace => "a keyspace",
        DescribeKind::Table => "a table",
        DescribeKind::Type => "a type",
        DescribeKind::Function => "a function",
        DescribeKind::Aggregate => "an aggregate",
        DescribeKind::Index => "an index",
        DescribeKind::View => "a view",
    }
}
