//! The statements about secondary indexes.

use crate::{Literal, Name, Qualified};

/// `CREATE [CUSTOM] INDEX [IF NOT EXISTS] [name] ON t (target) [USING '…'] [WITH OPTIONS = {…}]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateIndex {
    /// Whether CUSTOM is present.
    pub is_custom: bool,
    /// Whether IF NOT EXISTS is present.
    pub if_not_exists: bool,
    /// The index, if it is named.
    pub name: Option<Name>,
    /// The table.
    pub table: Qualified,
    /// The indexed columns; not empty. The binder rejects more than one.
    pub columns: Vec<IndexedColumn>,
    /// The class after USING.
    pub class: Option<String>,
    /// The options in source order; empty if there are none.
    pub options: Vec<(Literal, Literal)>,
}

/// `c`, `KEYS(c)`, `VALUES(c)`, `ENTRIES(c)` or `FULL(c)`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IndexedColumn {
    /// The column.
    pub name: Name,
    /// The keyword around the column, if any.
    pub part: Option<CollectionPart>,
}

/// The part of a collection that an index covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CollectionPart {
    /// The keys of a map.
    Keys,
    /// The elements of a list or a set, or the values of a map.
    Values,
    /// The key-value pairs of a map.
    Entries,
    /// A whole frozen collection.
    Full,
}

/// `DROP INDEX [IF EXISTS] name`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DropIndex {
    /// Whether IF EXISTS is present.
    pub if_exists: bool,
    /// The index.
    pub name: Qualified,
}

impl CollectionPart {
    pub(crate) const ALL: [Self; 4] = [Self::Keys, Self::Values, Self::Entries, Self::Full];

    /// The keyword, in upper case.
    pub fn keyword(self) -> &'static str {
        match self {
            Self::Keys => "KEYS",
            Self::Values => "VALUES",
            Self::Entries => "ENTRIES",
            Self::Full => "FULL",
        }
    }
}
