//! Prints CREATE INDEX and DROP INDEX.

use std::fmt::{self, Display, Formatter};

use super::{Commas, Pairs, if_some};
use crate::{CreateIndex, DropIndex, IndexedColumn, Literal};

impl Display for CreateIndex {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let custom = if_some(self.is_custom, "CUSTOM ");
        write!(f, "CREATE {custom}INDEX {}", if_some(self.if_not_exists, "IF NOT EXISTS "))?;
        if let Some(name) = &self.name {
            write!(f, "{name} ")?;
        }
        write!(f, "ON {} ({})", self.table, Commas(&self.columns))?;
        if let Some(class) = &self.class {
            write!(f, " USING {}", Literal::Text(class.clone()))?;
        }
        if !self.options.is_empty() {
            write!(f, " WITH OPTIONS = {{{}}}", Pairs(&self.options))?;
        }
        Ok(())
    }
}

impl Display for IndexedColumn {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.part {
            Some(part) => write!(f, "{}({})", part.keyword(), self.name),
            None => self.name.fmt(f),
        }
    }
}

impl Display for DropIndex {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "DROP INDEX {}{}", if_some(self.if_exists, "IF EXISTS "), self.name)
    }
}
