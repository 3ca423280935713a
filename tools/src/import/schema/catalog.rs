//! The definitions of one keyspace, as `system_schema` of Cassandra, ScyllaDB or Starling has them.

use std::collections::{BTreeMap, BTreeSet};

use driver::Row;
use sql::{Properties, Statement};
use types::{CqlType, UserType};

use super::error::SchemaError;
use super::index::Index;
use super::name::identifier;
use super::query::{Side, flag, list, map, text};
use super::table::{Column, Table};
use super::view::View;

/// The options of a keyspace or table, with their values as CQL.
pub(super) type Options = BTreeMap<String, String>;

/// A keyspace.
#[derive(Debug, Default)]
pub(super) struct Catalog {
    pub(super) name: String,
    /// Whether the keyspace exists. Otherwise the catalog is empty.
    pub(super) exists: bool,
    pub(super) is_starling: bool,
    pub(super) replication: BTreeMap<String, String>,
    /// The options other than `replication`.
    pub(super) options: Options,
    /// Each type comes after the types that it uses.
    pub(super) types: Vec<UserType>,
    /// The types with a field that Starling cannot represent.
    pub(super) unsupported_types: Vec<String>,
    pub(super) tables: BTreeMap<String, Table>,
    pub(super) indexes: Vec<Index>,
    pub(super) views: BTreeMap<String, View>,
}

impl Catalog {
    pub(super) async fn read(side: Side<'_>, name: &str) -> Result<Self, SchemaError> {
        let tables = side.schema("tables", name).await?;
        let is_starling = tables.columns.iter().any(|column| column.name == "conflict");
        let mut catalog = Self { name: name.to_owned(), is_starling, ..Self::default() };
        let Some(keyspace) = side.schema("keyspaces", name).await?.rows.pop() else {
            return Ok(catalog);
        };
        catalog.exists = true;
        catalog.replication = map(&keyspace, "replication");
        if !flag(&keyspace, "durable_writes") {
            catalog.options.insert("durable_writes".to_owned(), "false".to_owned());
        }
        let types = side.schema("types", name).await?.rows;
        catalog.resolve_types(types.iter().map(Declared::read).collect());
        let table = |row: &Row| (text(row, "table_name"), Table::read(row));
        catalog.tables = tables.rows.iter().map(table).collect();
        let view = |row: &Row| (text(row, "view_name"), View::read(row));
        catalog.views = side.schema("views", name).await?.rows.iter().map(view).collect();
        for row in side.schema("columns", name).await?.rows {
            let column = Column::read(&row, catalog.parse_type(&text(&row, "type")));
            let owner = text(&row, "table_name");
            let view = catalog.views.get_mut(&owner).map(|view| &mut view.table);
            if let Some(table) = catalog.tables.get_mut(&owner).or(view) {
                table.add(column);
            }
        }
        catalog.tables.values_mut().for_each(Table::drop_hidden_columns);
        // `SELECT *` is refused if the table has gained a static column since.
        for view in catalog.views.values_mut() {
            view.has_all_columns &= !catalog.tables.get(&view.base).is_some_and(Table::has_statics);
        }
        catalog.indexes =
            side.schema("indexes", name).await?.rows.iter().map(Index::read).collect();
        // ScyllaDB stores each index in a view.
        for index in catalog.indexes.iter().filter(|_| !is_starling) {
            catalog.views.remove(&format!("{}_index", index.name));
        }
        Ok(catalog)
    }

    /// Replaces the options with those that a Starling node describes. `system_schema` lacks
    /// `sloppy_reads` and the defaults of a keyspace, and does not show which options were set.
    pub(super) async fn read_own_options(&mut self, side: Side<'_>) -> Result<(), SchemaError> {
        let options = |given: &Properties| {
            let given = given.properties.iter().filter(|it| it.name.text != "replication");
            given.map(|it| (it.name.text.clone(), it.value.to_string())).collect()
        };
        for row in side.ask(&format!("DESCRIBE KEYSPACE {}", identifier(&self.name))).await?.rows {
            match sql::parse(&text(&row, "create_statement")) {
                Ok(Statement::CreateKeyspace(create)) => self.options = options(&create.properties),
                Ok(Statement::CreateTable(create)) => {
                    if let Some(table) = self.tables.get_mut(&create.table.name.text) {
                        table.options = options(&create.properties);
                        let value = table.options.remove("conditional_only");
                        table.is_conditional_only = value.is_some_and(|it| it != "false");
                        table.ignored_options = BTreeSet::new();
                        // Starling's flags show COMPACT STORAGE only with clustering columns.
                        table.flags.retain(|flag| !create.compact_storage || flag != "compound");
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    pub(super) fn user_type(&self, name: &str) -> Option<&UserType> {
        self.types.iter().find(|user| user.name == name)
    }

    fn resolve_types(&mut self, mut pending: Vec<Declared>) {
        loop {
            let count = pending.len();
            pending.retain(|Declared { name, fields, kinds }| {
                let Some(kinds) = kinds.iter().map(|it| self.parse_type(it)).collect() else {
                    return true;
                };
                let (keyspace, name, names) = (self.name.clone(), name.clone(), fields.clone());
                self.types.push(UserType { keyspace, name, names, kinds });
                false
            });
            if pending.len() == count {
                self.unsupported_types = pending.into_iter().map(|it| it.name).collect();
                return;
            }
        }
    }

    /// Returns `None` for a type that Starling lacks, or that uses an unresolved type.
    fn parse_type(&self, text: &str) -> Option<CqlType> {
        if text == "counter" && self.user_type(text).is_none() {
            return Some(CqlType::Counter);
        }
        // Starling sends the names of types to this driver without their quotes.
        let requote = |part: &str| {
            let word = part.trim_end_matches(['<', '>', ',', ' ']);
            let needs_quotes = !text.contains(['"', '\'']) && word.contains(char::is_uppercase);
            if needs_quotes { part.replacen(word, &identifier(word), 1) } else { part.to_owned() }
        };
        let text: String = text.split_inclusive(['<', '>', ',', ' ']).map(requote).collect();
        CqlType::parse_with(&text, &|_, name| self.user_type(name).cloned()).ok()
    }
}

/// A row of `system_schema.types`.
struct Declared {
    name: String,
    fields: Vec<String>,
    kinds: Vec<String>,
}

impl Declared {
    fn read(row: &Row) -> Self {
        let (fields, kinds) = (list(row, "field_names"), list(row, "field_types"));
        Self { name: text(row, "type_name"), fields, kinds }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn catalog(types: &[(&str, &str)]) -> Catalog {
        let declared = |(name, kind): &(&str, &str)| Declared {
            name: (*name).to_owned(),
            fields: vec!["f".to_owned()],
            kinds: vec![(*kind).to_owned()],
        };
        let mut catalog = Catalog::default();
        catalog.resolve_types(types.iter().map(declared).collect());
        catalog
    }

    #[test]
    fn types_follow_those_that_they_use() {
        let catalog = catalog(&[
            ("a", "list<frozen<b>>"),
            ("b", "frozen<c>"),
            ("c", "int"),
            ("custom", "'com.example.Money'"),
            ("d", "frozen<custom>"),
        ]);
        let names: Vec<_> = catalog.types.iter().map(|user| &user.name).collect();
        assert_eq!(names, ["c", "b", "a"]);
        assert_eq!(catalog.unsupported_types, ["custom", "d"]);
    }

    #[test]
    fn names_of_types_keep_their_case_with_and_without_quotes() {
        let catalog = catalog(&[("Addr", "int"), ("addr", "text")]);
        let quoted = "map<frozen<\"Addr\">, frozen<addr>>";
        for text in [quoted, "map<frozen<Addr>, frozen<addr>>"] {
            assert_eq!(catalog.parse_type(text).unwrap().to_string(), quoted);
        }
    }
}
