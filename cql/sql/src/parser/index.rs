//! Parses CREATE INDEX and DROP INDEX, starting after the keyword INDEX.

use sqlparser::tokenizer::Token;

use super::Parser;
use crate::{CollectionPart, CreateIndex, DropIndex, IndexedColumn, Literal, SyntaxError};

impl Parser {
    pub(super) fn create_index(&mut self, is_custom: bool) -> Result<CreateIndex, SyntaxError> {
        let if_not_exists = self.takes_words(&["IF", "NOT", "EXISTS"]);
        let name = if self.is_word(0, "ON") { None } else { Some(self.name("an index or ON")?) };
        self.expect_words(&["ON"])?;
        let table = self.qualified("a table")?;
        let columns = self.parenthesised(Self::indexed_column)?;
        let class = if self.takes_word("USING") { Some(self.index_class()?) } else { None };
        let options = if self.takes_word("WITH") { self.index_options()? } else { Vec::new() };
        Ok(CreateIndex { is_custom, if_not_exists, name, table, columns, class, options })
    }

    pub(super) fn drop_index(&mut self) -> Result<DropIndex, SyntaxError> {
        let if_exists = self.takes_words(&["IF", "EXISTS"]);
        Ok(DropIndex { if_exists, name: self.qualified("an index")? })
    }

    fn indexed_column(&mut self) -> Result<IndexedColumn, SyntaxError> {
        // Without a parenthesis, `keys` and `values` are column names.
        let is_next = |part: &CollectionPart| {
            self.is_word(0, part.keyword()) && *self.peek_nth(1) == Token::LParen
        };
        let Some(part) = CollectionPart::ALL.into_iter().find(is_next) else {
            return Ok(IndexedColumn { name: self.name("a column")?, part: None });
        };
        self.advance();
        self.expect(&Token::LParen)?;
        let name = self.name("a column")?;
        self.expect(&Token::RParen)?;
        Ok(IndexedColumn { name, part: Some(part) })
    }

    fn index_class(&mut self) -> Result<String, SyntaxError> {
        let Token::SingleQuotedString(class) = self.peek() else {
            return self.refuse("an index class in quotes, such as 'sai'");
        };
        let class = class.clone();
        self.advance();
        Ok(class)
    }

    fn index_options(&mut self) -> Result<Vec<(Literal, Literal)>, SyntaxError> {
        self.expect_words(&["OPTIONS"])?;
        self.expect(&Token::Eq)?;
        self.expect(&Token::LBrace)?;
        self.list_until(&Token::RBrace, Self::pair)
    }
}

#[cfg(test)]
mod tests {
    use crate::parse;

    #[test]
    fn index_statements_are_printed_in_canonical_form() {
        for (text, canonical) in [
            ("create index on T(V)", "CREATE INDEX ON t (v)"),
            ("create index if not exists on a.t (v);", "CREATE INDEX IF NOT EXISTS ON a.t (v)"),
            ("CREATE INDEX \"on\" ON t (keys(m))", "CREATE INDEX \"on\" ON t (KEYS(m))"),
            ("CREATE INDEX ON t (values(values))", "CREATE INDEX ON t (VALUES(values))"),
            ("CREATE INDEX ON t (keys, full(f))", "CREATE INDEX ON t (keys, FULL(f))"),
            ("CREATE INDEX ON t (v) WITH OPTIONS = {}", "CREATE INDEX ON t (v)"),
            (
                "create custom index i on t (entries(m)) using $$sai$$ with options={'ascii':true}",
                "CREATE CUSTOM INDEX i ON t (ENTRIES(m)) USING 'sai' WITH OPTIONS = {'ascii': true}",
            ),
            ("drop index I", "DROP INDEX i"),
            ("drop index if exists a.\"I\"", "DROP INDEX IF EXISTS a.\"I\""),
        ] {
            assert_eq!(parse(text).unwrap().to_string(), canonical);
        }
    }

    #[test]
    fn a_syntax_error_names_the_missing_part() {
        for (text, expected) in [
            ("CREATE INDEX", "an index or ON"),
            ("CREATE CUSTOM TABLE t", "INDEX"),
            ("CREATE INDEX a.i ON t (v)", "ON"),
            ("CREATE INDEX ON t", "`(`"),
            ("CREATE INDEX ON t ()", "a column"),
            ("CREATE INDEX ON t (keys(a, b))", "`)`"),
            ("CREATE INDEX ON t (v) USING sai", "an index class in quotes, such as 'sai'"),
            ("CREATE INDEX ON t (v) WITH comment = 'x'", "OPTIONS"),
            ("CREATE INDEX ON t (v) WITH OPTIONS = 'x'", "`{`"),
            ("DROP INDEX", "an index"),
        ] {
            assert_eq!(parse(text).unwrap_err().expected, expected, "{text}");
        }
    }
}
