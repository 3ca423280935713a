//! The statements about user-defined types.

use crate::{Name, Qualified, TypeName};

/// `CREATE TYPE [IF NOT EXISTS] t (f type, …)`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateType {
    /// Whether IF NOT EXISTS is present.
    pub if_not_exists: bool,
    /// The type.
    pub name: Qualified,
    /// Its fields; not empty.
    pub fields: Vec<(Name, TypeName)>,
}

/// `ALTER TYPE [IF EXISTS] t …`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlterType {
    /// Whether IF EXISTS is present.
    pub if_exists: bool,
    /// The type.
    pub name: Qualified,
    /// The change to make.
    pub alteration: TypeAlteration,
}

/// The change that an ALTER TYPE statement makes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TypeAlteration {
    /// `ADD [IF NOT EXISTS] f type`.
    Add {
        /// Whether IF NOT EXISTS is present.
        if_not_exists: bool,
        /// The field.
        field: Name,
        /// Its type.
        kind: TypeName,
    },
    /// `RENAME [IF EXISTS] a TO b AND c TO d`.
    Rename {
        /// Whether IF EXISTS is present.
        if_exists: bool,
        /// Old and new names; not empty.
        fields: Vec<(Name, Name)>,
    },
    /// `ALTER f TYPE type`.
    Retype {
        /// The field.
        field: Name,
        /// The new type.
        kind: TypeName,
    },
}

/// `DROP TYPE [IF EXISTS] t`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DropType {
    /// Whether IF EXISTS is present.
    pub if_exists: bool,
    /// The type.
    pub name: Qualified,
}
