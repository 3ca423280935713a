//! Names of keyspaces and tables, as the command line and statements spell them.

use std::fmt;
use std::str::FromStr;

use sql::{Literal, Name};

/// The system keyspaces of Starling.
pub(super) const SYSTEM_KEYSPACES: [&str; 6] = [
    "system",
    "system_auth",
    "system_schema",
    "system_traces",
    "system_views",
    "system_virtual_schema",
];

/// The name of a table with its keyspace. It is displayed as CQL, in quotes where needed.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::import) struct TableName {
    pub(in crate::import) keyspace: String,
    pub(in crate::import) table: String,
}

impl TableName {
    pub(super) fn new(keyspace: &str, table: &str) -> Self {
        Self { keyspace: keyspace.to_owned(), table: table.to_owned() }
    }
}

impl fmt::Display for TableName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", identifier(&self.keyspace), identifier(&self.table))
    }
}

impl FromStr for TableName {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let name = sql::parse_table_name(text).map_err(|error| error.to_string())?;
        let keyspace = name.keyspace.ok_or("expected KEYSPACE.TABLE")?;
        Ok(Self { keyspace: keyspace.text, table: name.name.text })
    }
}

/// Parses the name of a keyspace. As in CQL, it keeps its letter case only in double quotes.
pub(in crate::import) fn keyspace_name(text: &str) -> Result<String, String> {
    match sql::parse_table_name(text) {
        Ok(name) if name.keyspace.is_none() => Ok(name.name.text),
        _ => Err("expected the name of a keyspace, such as shop or '\"Shop\"'".to_owned()),
    }
}

/// Returns a name as CQL.
pub(super) fn identifier(name: &str) -> String {
    Name::new(name).to_string()
}

/// Returns a string as CQL.
pub(super) fn literal(text: &str) -> String {
    Literal::Text(text.to_owned()).to_string()
}

/// Returns a map of strings as CQL.
pub(super) fn map_literal<'a>(pairs: impl IntoIterator<Item = (&'a String, &'a String)>) -> String {
    let pairs = pairs.into_iter().map(|(key, it)| format!("{}: {}", literal(key), literal(it)));
    format!("{{{}}}", pairs.collect::<Vec<_>>().join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_follow_the_quoting_rules_of_cql() {
        assert_eq!("Shop.\"Carts\"".parse(), Ok(TableName::new("shop", "Carts")));
        assert_eq!(TableName::new("order", "a\"b").to_string(), "\"order\".\"a\"\"b\"");
        assert_eq!("carts".parse::<TableName>(), Err("expected KEYSPACE.TABLE".to_owned()));
        assert_eq!(keyspace_name("\"Shop\"").as_deref(), Ok("Shop"));
        assert!(keyspace_name("shop.carts").is_err());
    }
}
