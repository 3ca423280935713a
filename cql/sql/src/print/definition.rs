//! Prints schema statements.

use std::fmt::{self, Display, Formatter};

use types::Order;

use super::{Ands, Commas, Pairs, direction, if_some, write_where};
use crate::{
    AlterKeyspace, AlterTable, AlterView, Alteration, ColumnDefinition, CreateKeyspace,
    CreateTable, CreateView, DropKeyspace, DropTable, DropView, Name, PrimaryKey, Properties,
    PropertyValue,
};

impl Display for CreateKeyspace {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let exists = if_some(self.if_not_exists, "IF NOT EXISTS ");
        write!(f, "CREATE KEYSPACE {exists}{}", self.keyspace)?;
        write_options(f, &[], false, &self.properties)
    }
}

impl Display for AlterKeyspace {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let exists = if_some(self.if_exists, "IF EXISTS ");
        write!(f, "ALTER KEYSPACE {exists}{} WITH {}", self.keyspace, self.properties)
    }
}

impl Display for DropKeyspace {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "DROP KEYSPACE {}{}", if_some(self.if_exists, "IF EXISTS "), self.keyspace)
    }
}

impl Display for DropTable {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "DROP TABLE {}{}", if_some(self.if_exists, "IF EXISTS "), self.table)
    }
}

impl Display for CreateTable {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let exists = if_some(self.if_not_exists, "IF NOT EXISTS ");
        write!(f, "CREATE TABLE {exists}{} ({}", self.table, Commas(&self.columns))?;
        for key in self.primary_key.iter().chain(&self.excess_keys) {
            write!(f, ", {key}")?;
        }
        f.write_str(")")?;
        write_options(f, &self.clustering_order, self.compact_storage, &self.properties)
    }
}

impl Display for CreateView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let exists = if_some(self.if_not_exists, "IF NOT EXISTS ");
        write!(f, "CREATE MATERIALIZED VIEW {exists}{} AS ", self.view)?;
        write!(f, "SELECT {} FROM {}", Commas(&self.selections), self.base)?;
        write_where(f, &self.relations)?;
        write!(f, " {}", self.primary_key)?;
        write_options(f, &self.clustering_order, false, &self.properties)
    }
}

impl Display for AlterView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let exists = if_some(self.if_exists, "IF EXISTS ");
        write!(f, "ALTER MATERIALIZED VIEW {exists}{} WITH {}", self.view, self.properties)
    }
}

impl Display for DropView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "DROP MATERIALIZED VIEW {}{}", if_some(self.if_exists, "IF EXISTS "), self.view)
    }
}

/// Writes the WITH clause of a table or a view, if it has options.
fn write_options(
    f: &mut Formatter<'_>,
    clustering_order: &[(Name, Order)],
    compact_storage: bool,
    properties: &Properties,
) -> fmt::Result {
    let mut options = Vec::new();
    if !clustering_order.is_empty() {
        let orders: Vec<_> = clustering_order.iter().map(Ordered).collect();
        options.push(format!("CLUSTERING ORDER BY ({})", Commas(&orders)));
    }
    if compact_storage {
        options.push("COMPACT STORAGE".to_owned());
    }
    if !properties.properties.is_empty() {
        options.push(properties.to_string());
    }
    if options.is_empty() { Ok(()) } else { write!(f, " WITH {}", Ands(&options)) }
}

/// A column with its sort direction.
struct Ordered<'a>(&'a (Name, Order));

impl Display for Ordered<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.0.0, direction(self.0.1))
    }
}

impl Display for ColumnDefinition {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}{}", self.name, self.kind, if_some(self.is_static, " STATIC"))
    }
}

impl Display for PrimaryKey {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match &self.partition[..] {
            [one] => write!(f, "PRIMARY KEY ({one}")?,
            several => write!(f, "PRIMARY KEY (({})", Commas(several))?,
        }
        self.clustering.iter().try_for_each(|column| write!(f, ", {column}"))?;
        f.write_str(")")
    }
}

impl Display for Properties {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for (place, property) in self.properties.iter().enumerate() {
            let and = if_some(place > 0, " AND ");
            write!(f, "{and}{} = {}", property.name, property.value)?;
        }
        Ok(())
    }
}

impl Display for PropertyValue {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Literal(literal) => literal.fmt(f),
            Self::Word(word) => word.fmt(f),
            Self::Map(pairs) => write!(f, "{{{}}}", Pairs(pairs)),
        }
    }
}

impl Display for AlterTable {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let exists = if_some(self.if_exists, "IF EXISTS ");
        write!(f, "ALTER TABLE {exists}{} {}", self.table, self.alteration)
    }
}

impl Display for Alteration {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Add { if_not_exists, columns } => {
                write!(f, "ADD {}", if_some(*if_not_exists, "IF NOT EXISTS "))?;
                write_listed(f, columns)
            }
            Self::Drop { if_exists, columns, timestamp } => {
                write!(f, "DROP {}", if_some(*if_exists, "IF EXISTS "))?;
                write_listed(f, columns)?;
                match timestamp {
                    Some(timestamp) => write!(f, " USING TIMESTAMP {timestamp}"),
                    None => Ok(()),
                }
            }
            Self::DropCompactStorage => f.write_str("DROP COMPACT STORAGE"),
            Self::Rename { if_exists, columns } => {
                write!(f, "RENAME {}", if_some(*if_exists, "IF EXISTS "))?;
                let renamings: Vec<_> = columns.iter().map(Renaming).collect();
                Ands(&renamings).fmt(f)
            }
            Self::Retype { column, kind } => write!(f, "ALTER {column} TYPE {kind}"),
            Self::Options(properties) => write!(f, "WITH {properties}"),
        }
    }
}

/// The old and the new name of a column.
struct Renaming<'a>(&'a (Name, Name));

impl Display for Renaming<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{} TO {}", self.0.0, self.0.1)
    }
}

/// Writes a single item bare, and several items in parentheses.
fn write_listed(f: &mut Formatter<'_>, items: &[impl Display]) -> fmt::Result {
    match items {
        [one] => one.fmt(f),
        several => write!(f, "({})", Commas(several)),
    }
}
