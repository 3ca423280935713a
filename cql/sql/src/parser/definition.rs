//! Parses CREATE, ALTER, TRUNCATE and DROP for keyspaces and tables.

use std::collections::BTreeMap;

use sqlparser::tokenizer::Token;
use types::Order;

use super::Parser;
use crate::{
    AlterKeyspace, AlterTable, Alteration, ColumnDefinition, CreateKeyspace, CreateTable,
    DropKeyspace, DropTable, Literal, Name, PrimaryKey, Properties, Property, PropertyValue,
    Qualified, Statement, SyntaxError,
};

/// Synonymous keywords.
pub(super) const KEYSPACE: [&str; 3] = ["KEYSPACE", "SCHEMA", "DATABASE"];
const TABLE: [&str; 2] = ["TABLE", "COLUMNFAMILY"];

/// More options than any valid definition has. The limit bounds the quadratic check for duplicates.
const OPTIONS_MAX: usize = 100;

/// The columns that are declared NOT NULL, each with the token index of that constraint.
type NotNull = BTreeMap<String, usize>;

impl Parser {
    /// Parses a schema statement, starting at its first keyword.
    pub(super) fn definition(&mut self) -> Result<Statement, SyntaxError> {
        if self.takes_word("CREATE") {
            return self.create();
        }
        if self.takes_word("DROP") {
            return self.drop();
        }
        if self.takes_word("ALTER") {
            return self.alter();
        }
        if self.takes_word("TRUNCATE") {
            self.takes_one_of(TABLE);
            return self.qualified("a table").map(Statement::Truncate);
        }
        self.refuse("a statement (SELECT, INSERT, UPDATE, DELETE, CREATE, ALTER, DROP, USE…)")
    }

    fn create(&mut self) -> Result<Statement, SyntaxError> {
        if self.takes_one_of(KEYSPACE) {
            let if_not_exists = self.takes_words(&["IF", "NOT", "EXISTS"]);
            let keyspace = self.name("a keyspace")?;
            let properties =
                if self.is_word(0, "WITH") { self.properties()? } else { Properties::default() };
            let create = CreateKeyspace { if_not_exists, keyspace, properties };
            return Ok(Statement::CreateKeyspace(create));
        }
        if self.takes_one_of(TABLE) {
            return self.create_table().map(Statement::CreateTable);
        }
        if self.takes_word("TYPE") {
            return self.create_type().map(Statement::CreateType);
        }
        if self.takes_words(&["MATERIALIZED", "VIEW"]) {
            return self.create_view().map(Statement::CreateView);
        }
        let is_custom = self.takes_word("CUSTOM");
        if is_custom || self.is_word(0, "INDEX") {
            self.expect_words(&["INDEX"])?;
            return self.create_index(is_custom).map(Statement::CreateIndex);
        }
        self.refuse(
            "KEYSPACE, TABLE, INDEX, TYPE, MATERIALIZED VIEW, FUNCTION, AGGREGATE, TRIGGER, ROLE or USER",
        )
    }

    fn drop(&mut self) -> Result<Statement, SyntaxError> {
        if self.takes_one_of(KEYSPACE) {
            let if_exists = self.takes_words(&["IF", "EXISTS"]);
            let keyspace = self.name("a keyspace")?;
            return Ok(Statement::DropKeyspace(DropKeyspace { if_exists, keyspace }));
        }
        if self.takes_one_of(TABLE) {
            let if_exists = self.takes_words(&["IF", "EXISTS"]);
            let table = self.qualified("a table")?;
            return Ok(Statement::DropTable(DropTable { if_exists, table }));
        }
        if self.takes_word("TYPE") {
            return self.drop_type().map(Statement::DropType);
        }
        if self.takes_words(&["MATERIALIZED", "VIEW"]) {
            return self.drop_view().map(Statement::DropView);
        }
        if self.takes_word("INDEX") {
            return self.drop_index().map(Statement::DropIndex);
        }
        self.refuse(
            "KEYSPACE, TABLE, INDEX, TYPE, MATERIALIZED VIEW, FUNCTION, AGGREGATE, TRIGGER, ROLE or USER",
        )
    }

    fn alter(&mut self) -> Result<Statement, SyntaxError> {
        if self.takes_one_of(KEYSPACE) {
            let if_exists = self.takes_words(&["IF", "EXISTS"]);
            let keyspace = self.name("a keyspace")?;
            let properties = self.properties()?;
            let alter = AlterKeyspace { if_exists, keyspace, properties };
            return Ok(Statement::AlterKeyspace(alter));
        }
        if self.takes_one_of(TABLE) {
            let if_exists = self.takes_words(&["IF", "EXISTS"]);
            let table = self.qualified("a table")?;
            let alteration = self.alteration()?;
            return Ok(Statement::AlterTable(AlterTable { if_exists, table, alteration }));
        }
        if self.takes_word("TYPE") {
            return self.alter_type().map(Statement::AlterType);
        }
        if self.takes_words(&["MATERIALIZED", "VIEW"]) {
            return self.alter_view().map(Statement::AlterView);
        }
        self.refuse("KEYSPACE, TABLE, TYPE, MATERIALIZED VIEW, ROLE or USER")
    }

    fn alteration(&mut self) -> Result<Alteration, SyntaxError> {
        if self.takes_word("ADD") {
            self.skip_column_keyword(self.is_typed_name(1));
            let if_not_exists = self.takes_words(&["IF", "NOT", "EXISTS"]);
            let columns = self.listed(Self::added_column)?;
            return Ok(Alteration::Add { if_not_exists, columns });
        }
        if self.takes_words(&["DROP", "COMPACT", "STORAGE"]) {
            return Ok(Alteration::DropCompactStorage);
        }
        if self.takes_word("DROP") {
            self.skip_column_keyword(self.is_name_at(1));
            let if_exists = self.takes_words(&["IF", "EXISTS"]);
            let columns = self.listed(|parser| parser.name("a column"))?;
            let has_timestamp = self.takes_words(&["USING", "TIMESTAMP"]);
            let timestamp = if has_timestamp { Some(self.integer_or_marker()?) } else { None };
            return Ok(Alteration::Drop { if_exists, columns, timestamp });
        }
        if self.takes_word("RENAME") {
            self.skip_column_keyword(self.is_name_at(1));
            let if_exists = self.takes_words(&["IF", "EXISTS"]);
            let columns = self.conjunction(Self::renaming)?;
            return Ok(Alteration::Rename { if_exists, columns });
        }
        if self.takes_word("ALTER") {
            let column = self.name("a column")?;
            self.expect_words(&["TYPE"])?;
            return Ok(Alteration::Retype { column, kind: self.declared_type()? });
        }
        if self.is_word(0, "WITH") {
            return self.properties().map(Alteration::Options);
        }
        self.refuse("ADD, DROP, RENAME, ALTER or WITH")
    }

    /// Skips SQL's keyword COLUMN. Unless a column follows, the word is itself a column's name.
    fn skip_column_keyword(&mut self, column_follows: bool) {
        if column_follows || self.is_word(1, "IF") || *self.peek_nth(1) == Token::LParen {
            self.takes_word("COLUMN");
        }
    }

    /// Whether a name and a type begin at the `n`-th token ahead, rather than only a type.
    fn is_typed_name(&self, n: usize) -> bool {
        let is_type = self.is_name_at(n + 1) || self.is_word(n + 1, "SET");
        let ends_type = self.is_word(n + 1, "STATIC") || self.is_word(n + 1, "PRECISION");
        self.is_name_at(n) && is_type && !ends_type
    }

    /// One or more items, in parentheses or without.
    fn listed<T>(
        &mut self,
        item: impl FnMut(&mut Self) -> Result<T, SyntaxError>,
    ) -> Result<Vec<T>, SyntaxError> {
        if *self.peek() == Token::LParen { self.parenthesised(item) } else { self.list(item) }
    }

    fn added_column(&mut self) -> Result<ColumnDefinition, SyntaxError> {
        let name = self.name("a column")?;
        let kind = self.declared_type()?;
        Ok(ColumnDefinition { name, kind, is_static: self.takes_word("STATIC") })
    }

    /// `a TO b`.
    fn renaming(&mut self) -> Result<(Name, Name), SyntaxError> {
        let from = self.name("a column")?;
        self.expect_words(&["TO"])?;
        Ok((from, self.name("the new name of the column")?))
    }

    pub(super) fn takes_one_of<const N: usize>(&mut self, words: [&str; N]) -> bool {
        words.iter().any(|word| self.takes_word(word))
    }

    /// Parses a required WITH clause and its options.
    pub(super) fn properties(&mut self) -> Result<Properties, SyntaxError> {
        self.expect_words(&["WITH"])?;
        let mut properties = Properties::default();
        loop {
            self.property(&mut properties)?;
            if !self.takes_word("AND") {
                return Ok(properties);
            }
        }
    }

    fn property(&mut self, properties: &mut Properties) -> Result<(), SyntaxError> {
        if properties.properties.len() == OPTIONS_MAX {
            return self.refuse(format!("at most {OPTIONS_MAX} options"));
        }
        let start = self.index();
        let name = self.name("an option")?;
        if properties.find(&name.text).is_some() {
            return self.refuse_since(start, "each option at most once");
        }
        self.expect(&Token::Eq)?;
        let value = self.property_value()?;
        properties.properties.push(Property { name, value });
        Ok(())
    }

    pub(super) fn property_value(&mut self) -> Result<PropertyValue, SyntaxError> {
        if self.takes(&Token::LBrace) {
            return self.list_until(&Token::RBrace, Self::pair).map(PropertyValue::Map);
        }
        if let Some(literal) = self.literal()? {
            return Ok(PropertyValue::Literal(literal));
        }
        self.name("a constant, a word or a map").map(PropertyValue::Word)
    }

    pub(super) fn pair(&mut self) -> Result<(Literal, Literal), SyntaxError> {
        let key = self.constant()?;
        self.expect(&Token::Colon)?;
        Ok((key, self.constant()?))
    }

    fn create_table(&mut self) -> Result<CreateTable, SyntaxError> {
        let if_not_exists = self.takes_words(&["IF", "NOT", "EXISTS"]);
        let mut create = empty_table(if_not_exists, self.qualified("a table")?);
        self.expect(&Token::LParen)?;
        let mut not_null = NotNull::new();
        self.definitions(|parser| parser.table_item(&mut create, &mut not_null))?;
        if create.columns.is_empty() {
            return self.refuse("a column");
        }
        if !self.takes(&Token::RParen) {
            return self.refuse("`,` or `)`");
        }
        for name in
            create.primary_key.iter().flat_map(|it| it.partition.iter().chain(&it.clustering))
        {
            not_null.remove(&name.text);
        }
        if let Some(index) = not_null.into_values().min() {
            return self.refuse_since(index, "NOT NULL only on a column of the primary key");
        }
        if self.takes_word("WITH") {
            self.table_option(&mut create)?;
            while self.takes_word("AND") {
                self.table_option(&mut create)?;
            }
        }
        Ok(create)
    }

    /// Parses one or more comma-separated definitions. Repeated and trailing commas are accepted.
    pub(super) fn definitions(
        &mut self,
        mut item: impl FnMut(&mut Self) -> Result<(), SyntaxError>,
    ) -> Result<(), SyntaxError> {
        item(self)?;
        while self.takes(&Token::Comma) {
            if !matches!(self.peek(), Token::Comma | Token::RParen) {
                item(self)?;
            }
        }
        Ok(())
    }

    /// A column, or the primary key.
    fn table_item(
        &mut self,
        create: &mut CreateTable,
        not_null: &mut NotNull,
    ) -> Result<(), SyntaxError> {
        let key = if self.takes_words(&["PRIMARY", "KEY"]) {
            Some(self.primary_key()?)
        } else {
            self.column(create, not_null)?
        };
        if create.primary_key.is_some() {
            create.excess_keys.extend(key);
        } else {
            create.primary_key = key;
        }
        Ok(())
    }

    /// Parses a column definition. Returns the key if PRIMARY KEY follows it.
    fn column(
        &mut self,
        create: &mut CreateTable,
        not_null: &mut NotNull,
    ) -> Result<Option<PrimaryKey>, SyntaxError> {
        let name = self.name("a column or PRIMARY KEY")?;
        let kind = self.declared_type()?;
        let is_static = self.takes_word("STATIC");
        let index = self.index();
        if self.takes_words(&["NOT", "NULL"]) {
            not_null.insert(name.text.clone(), index);
        }
        let key = self
            .takes_words(&["PRIMARY", "KEY"])
            .then(|| PrimaryKey { partition: vec![name.clone()], clustering: Vec::new() });
        if key.is_some() {
            self.takes_words(&["NOT", "NULL"]);
        }
        create.columns.push(ColumnDefinition { name, kind, is_static });
        Ok(key)
    }

    /// `((a, b), c)` or `(a, c)`.
    pub(super) fn primary_key(&mut self) -> Result<PrimaryKey, SyntaxError> {
        let column = |parser: &mut Self| parser.name("a column");
        self.expect(&Token::LParen)?;
        let partition = match self.peek() {
            Token::LParen => self.parenthesised(column)?,
            _ => vec![self.name("a column or `(`")?],
        };
        let clustering = if self.takes(&Token::Comma) { self.list(column)? } else { Vec::new() };
        if !self.takes(&Token::RParen) {
            return self.refuse("`,` or `)`");
        }
        Ok(PrimaryKey { partition, clustering })
    }

    fn table_option(&mut self, create: &mut CreateTable) -> Result<(), SyntaxError> {
        if self.takes_words(&["COMPACT", "STORAGE"]) {
            create.compact_storage = true;
            return Ok(());
        }
        self.order_or_property(&mut create.clustering_order, &mut create.properties)
    }

    /// Parses an option that both tables and views have.
    pub(super) fn order_or_property(
        &mut self,
        orders: &mut Vec<(Name, Order)>,
        properties: &mut Properties,
    ) -> Result<(), SyntaxError> {
        if self.is_word(0, "CLUSTERING") && self.is_word(1, "ORDER") {
            if !orders.is_empty() {
                return self.refuse("only one CLUSTERING ORDER");
            }
            self.expect_words(&["CLUSTERING", "ORDER", "BY"])?;
            *orders = self.parenthesised(Self::clustering_order)?;
            return Ok(());
        }
        self.property(properties)
    }

    fn clustering_order(&mut self) -> Result<(Name, Order), SyntaxError> {
        let column = self.name("a column")?;
        Ok((column, self.order()))
    }
}

fn empty_table(if_not_exists: bool, table: Qualified) -> CreateTable {
    CreateTable {
        if_not_exists,
        table,
        columns: Vec::new(),
        primary_key: None,
        excess_keys: Vec::new(),
        clustering_order: Vec::new(),
        compact_storage: false,
        properties: Properties::default(),
    }
}
