//! The statements about user-defined types.

use crate::{Name, Qualified, TypeName};

/// `CREATE TYPE [IF NOT EXISTS] t (f type, …)`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateType {
    /// Whether IF NOT EXISTS is there.
    pub if_not_exists: bool,
    /// The type.
    pub name: Qualified,
    /// Its fields; not empty.
    pub fields: Vec<(Name, TypeName)>,
}

/// `ALTER TYPE [IF EXISTS] t …`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlterType {
    /// Whether IF EXISTS is there.
    pub if_exists: bool,
    /// The type.
    pub name: Qualified,
    /// What is to be different.
    pub alteration: TypeAlteration,
}

/// What ALTER TYPE makes different.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TypeAlteration {
    /// `ADD [IF NOT EXISTS] f type`.
    Add {
        /// Whether IF NOT EXISTS is there.
        if_not_exists: bool,
        /// The field.
        field: Name,
        /// Its type.
        kind: TypeName,
    },
    /// `RENAME [IF EXISTS] a TO b AND c TO d`.
    Rename {
        /// Whether IF EXISTS is there.
        if_exists: bool,
        /// Old and new names; not empty.
        fields: Vec<(Name, Name)>,
    },
    /// `ALTER f TYPE type`.
    Retype {
        /// The field.
        field: Name,
        /// The type that it should have.
        kind: TypeName,
    },
}

/// `DROP TYPE [IF EXISTS] t`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DropType {
    /// Whether IF EXISTS is there.
    pub if_exists: bool,
    /// The type.
    pub name: Qualified,
}
