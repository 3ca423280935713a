//! SELECT, INSERT, UPDATE, DELETE, CHECK and BATCH, after their first word.

use sqlparser::tokenizer::Token;

use super::Parser;
use crate::{
    Batch, BatchKind, BatchStatement, Check, Condition, Delete, Insert, Missing, Qualified, Select,
    Selection, Selector, Statement, SyntaxError, Term, Update,
};

impl Parser {
    pub(super) fn select(&mut self) -> Result<Select, SyntaxError> {
        let is_json = self.is_modifier("JSON") && self.takes_word("JSON");
        let is_distinct = self.is_modifier("DISTINCT") && self.takes_word("DISTINCT");
        let selections = self.selections()?;
        let table = self.source(&selections)?;
        let mut select = Select { is_json, is_distinct, ..Select::new(selections, table) };
        select.using = self.using()?;
        if self.is_word(0, "WHERE") {
            select.relations = self.relations()?;
        }
        if self.takes_words(&["GROUP", "BY"]) {
            select.group_by = self.list(Self::selector)?;
        }
        if self.takes_words(&["ORDER", "BY"]) {
            select.order_by = self.list(Self::order_by)?;
        }
        if self.takes_words(&["PER", "PARTITION", "LIMIT"]) {
            select.per_partition_limit = Some(self.integer_or_marker()?);
        }
        if self.takes_word("LIMIT") {
            select.limit = Some(self.integer_or_marker()?);
        }
        select.allow_filtering = self.takes_words(&["ALLOW", "FILTERING"]);
        self.using_at_the_end(&mut select)?;
        Ok(select)
    }

    /// Parses FROM. Values without it are selected from `system.local`, which has one row.
    fn source(&mut self, selections: &[Selection]) -> Result<Qualified, SyntaxError> {
        let is_column = |it: &Selector| matches!(it, Selector::All | Selector::Column(_));
        if matches!(self.peek(), Token::EOF | Token::SemiColon)
            && !selections.iter().any(|it| it.selector.has(&is_column))
        {
            return Ok(Qualified { keyspace: Some("system".into()), name: "local".into() });
        }
        self.expect_words(&["FROM"])?;
        self.qualified("a table")
    }

    fn using_at_the_end(&mut self, select: &mut Select) -> Result<(), SyntaxError> {
        if !self.is_word(0, "USING") {
            return Ok(());
        }
        if !select.using.is_empty() {
            return self.refuse("only one USING");
        }
        select.using = self.using()?;
        select.is_using_last = true;
        Ok(())
    }

    pub(super) fn insert(&mut self) -> Result<Insert, SyntaxError> {
        self.expect_words(&["INTO"])?;
        let table = self.qualified("a table")?;
        let (columns, values, json) = if self.takes_word("JSON") {
            (Vec::new(), vec![self.json()?], Some(self.missing()?))
        } else {
            let columns = self.parenthesised(|parser| parser.name("a column"))?;
            self.expect_words(&["VALUES"])?;
            (columns, self.parenthesised(Self::term)?, None)
        };
        let if_not_exists = self.takes_words(&["IF", "NOT", "EXISTS"]);
        let using = self.using()?;
        let returning = self.returning()?;
        Ok(Insert { table, columns, values, json, if_not_exists, using, returning })
    }

    /// The text of INSERT JSON, or a marker for it.
    fn json(&mut self) -> Result<Term, SyntaxError> {
        let is_one = matches!(
            self.peek(),
            Token::SingleQuotedString(_) | Token::Placeholder(_) | Token::Colon
        );
        if is_one { self.plain_term() } else { self.refuse("a text or a bind marker") }
    }

    /// Parses DEFAULT NULL or DEFAULT UNSET. The default is NULL.
    fn missing(&mut self) -> Result<Missing, SyntaxError> {
        if !self.takes_word("DEFAULT") || self.takes_word("NULL") {
            return Ok(Missing::Null);
        }
        if self.takes_word("UNSET") { Ok(Missing::Unset) } else { self.refuse("NULL or UNSET") }
    }

    pub(super) fn update(&mut self) -> Result<Update, SyntaxError> {
        let table = self.qualified("a table")?;
        let using = self.using()?;
        self.expect_words(&["SET"])?;
        let assignments = self.list(Self::assignment)?;
        let relations = self.relations()?;
        let condition = self.condition()?;
        let returning = self.returning()?;
        Ok(Update { table, using, assignments, relations, condition, returning })
    }

    pub(super) fn delete(&mut self) -> Result<Delete, SyntaxError> {
        let targets = if self.is_word(0, "FROM") { Vec::new() } else { self.list(Self::target)? };
        self.expect_words(&["FROM"])?;
        let table = self.qualified("a table")?;
        let using = self.using()?;
        let relations = self.relations()?;
        let condition = self.condition()?;
        let returning = self.returning()?;
        Ok(Delete { targets, table, using, relations, condition, returning })
    }

    pub(super) fn check(&mut self) -> Result<Check, SyntaxError> {
        let table = self.qualified("a table")?;
        let relations = self.relations()?;
        if self.takes_words(&["IF", "NOT", "EXISTS"]) {
            return Ok(Check { table, relations, condition: Condition::NotExists });
        }
        let Some(condition) = self.condition()? else { return self.refuse("IF") };
        Ok(Check { table, relations, condition })
    }

    pub(super) fn batch(&mut self) -> Result<Statement, SyntaxError> {
        let kind = self.batch_kind()?;
        let using = self.using()?;
        let mut statements = Vec::new();
        while !self.takes_word("APPLY") {
            statements.push(self.batch_statement()?);
            self.takes(&Token::SemiColon);
        }
        self.expect_words(&["BATCH"])?;
        Ok(Statement::Batch(Batch { kind, using, statements, is_one_insert: false }))
    }

    fn batch_kind(&mut self) -> Result<BatchKind, SyntaxError> {
        for (words, kind) in [
            (&["BATCH"][..], BatchKind::Logged),
            (&["LOGGED", "BATCH"], BatchKind::Logged),
            (&["UNLOGGED", "BATCH"], BatchKind::Unlogged),
            (&["COUNTER", "BATCH"], BatchKind::Counter),
        ] {
            if self.takes_words(words) {
                return Ok(kind);
            }
        }
        self.refuse("BATCH, LOGGED BATCH, UNLOGGED BATCH or COUNTER BATCH")
    }

    fn batch_statement(&mut self) -> Result<BatchStatement, SyntaxError> {
        if self.takes_word("INSERT") {
            return self.insert().map(BatchStatement::Insert);
        }
        if self.takes_word("UPDATE") {
            return self.update().map(BatchStatement::Update);
        }
        if self.takes_word("DELETE") {
            return self.delete().map(BatchStatement::Delete);
        }
        if self.takes_word("CHECK") {
            return self.check().map(BatchStatement::Check);
        }
        self.refuse("INSERT, UPDATE, DELETE, CHECK or APPLY BATCH")
    }
}
