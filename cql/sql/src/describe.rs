//! The syntax tree of DESCRIBE, and its `Display`.

use std::fmt::{self, Display, Formatter};

use crate::{Name, Qualified};

/// `DESCRIBE … [WITH INTERNALS]`. DESC is a synonym.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Describe {
    /// The object to describe.
    pub subject: DescribeSubject,
    /// Whether WITH INTERNALS is present.
    pub with_internals: bool,
}

/// The object of a DESCRIBE statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DescribeSubject {
    /// `CLUSTER`.
    Cluster,
    /// `[FULL] SCHEMA`: all user-created objects. FULL adds the system keyspaces.
    Schema {
        /// Whether FULL is present.
        is_full: bool,
    },
    /// `KEYSPACES`, `TABLES`…: lists the names of all objects of one kind.
    All(DescribeKind),
    /// `[ONLY] KEYSPACE [ks]`.
    Keyspace {
        /// Whether ONLY is present, which omits the keyspace's contents.
        is_only: bool,
        /// The keyspace, or `None` for the session's keyspace.
        keyspace: Option<Name>,
    },
    /// `TABLE t`, `TYPE t`…
    One {
        /// The kind of object.
        kind: DescribeKind,
        /// Its name.
        name: Qualified,
    },
    /// A bare name, of a keyspace or of an object in one.
    Any(Qualified),
}

/// A kind of schema object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DescribeKind {
    /// Keyspaces; only as a list.
    Keyspace,
    /// Tables.
    Table,
    /// User-defined types.
    Type,
    /// User-defined functions.
    Function,
    /// User-defined aggregates.
    Aggregate,
    /// Indexes; never as a list.
    Index,
    /// Materialized views; never as a list.
    View,
}

/// The keywords that list all objects of a kind.
pub(crate) const LISTS: [(&str, DescribeKind); 6] = [
    ("KEYSPACES", DescribeKind::Keyspace),
    ("TABLES", DescribeKind::Table),
    ("COLUMNFAMILIES", DescribeKind::Table),
    ("TYPES", DescribeKind::Type),
    ("FUNCTIONS", DescribeKind::Function),
    ("AGGREGATES", DescribeKind::Aggregate),
];

/// The keywords that precede the name of an object of each kind.
pub(crate) const KINDS: [(&[&str], DescribeKind); 7] = [
    (&["TABLE"], DescribeKind::Table),
    (&["COLUMNFAMILY"], DescribeKind::Table),
    (&["TYPE"], DescribeKind::Type),
    (&["FUNCTION"], DescribeKind::Function),
    (&["AGGREGATE"], DescribeKind::Aggregate),
    (&["INDEX"], DescribeKind::Index),
    (&["MATERIALIZED", "VIEW"], DescribeKind::View),
];

impl Display for Describe {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let internals = if self.with_internals { " WITH INTERNALS" } else { "" };
        write!(f, "DESCRIBE {}{internals}", self.subject)
    }
}

impl Display for DescribeSubject {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster => f.write_str("CLUSTER"),
            Self::Schema { is_full } => {
                f.write_str(if *is_full { "FULL SCHEMA" } else { "SCHEMA" })
            }
            Self::All(kind) => {
                let list = LISTS.iter().find(|(_, of)| of == kind);
                f.write_str(list.map_or("", |(word, _)| word))
            }
            Self::Keyspace { is_only, keyspace } => {
                f.write_str(if *is_only { "ONLY KEYSPACE" } else { "KEYSPACE" })?;
                keyspace.iter().try_for_each(|name| write!(f, " {name}"))
            }
            Self::One { kind, name } => {
                let words = KINDS.iter().find(|(_, of)| of == kind).map_or(&[][..], |(it, _)| it);
                write!(f, "{} {name}", words.join(" "))
            }
            Self::Any(name) => fmt_any(f, name),
        }
    }
}

/// Prints a bare name, in quotes if it could be mistaken for a keyword of DESCRIBE.
fn fmt_any(f: &mut Formatter<'_>, name: &Qualified) -> fmt::Result {
    let is_word = name.keyspace.is_none() && is_subject(&name.name.text);
    if is_word { write!(f, "\"{}\"", name.name.text) } else { name.fmt(f) }
}

/// Returns whether an unquoted lowercase word is a keyword after DESCRIBE.
fn is_subject(word: &str) -> bool {
    let lists = LISTS.iter().map(|(word, _)| *word);
    let kinds = KINDS.iter().map(|(words, _)| words[0]);
    let others = ["CLUSTER", "SCHEMA", "FULL", "KEYSPACE", "ONLY"];
    lists.chain(kinds).chain(others).any(|it| it.eq_ignore_ascii_case(word))
}
