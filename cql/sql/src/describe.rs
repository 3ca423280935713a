//! DESCRIBE: what is to be described, and its text.

use std::fmt::{self, Display, Formatter};

use crate::{Name, Qualified};

/// `DESCRIBE … [WITH INTERNALS]`; DESC is the same word.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Describe {
    /// What is described.
    pub subject: DescribeSubject,
    /// Whether WITH INTERNALS is there.
    pub with_internals: bool,
}

/// What is described.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DescribeSubject {
    /// `CLUSTER`.
    Cluster,
    /// `[FULL] SCHEMA`: all that users have made; FULL, and what is the server's own.
    Schema {
        /// Whether FULL is there.
        is_full: bool,
    },
    /// `KEYSPACES`, `TABLES`…: the names of all of a kind.
    All(DescribeKind),
    /// `[ONLY] KEYSPACE [ks]`.
    Keyspace {
        /// Whether ONLY is there: without what is in it.
        is_only: bool,
        /// The keyspace; none: that of the session.
        keyspace: Option<Name>,
    },
    /// `TABLE t`, `TYPE t`…
    One {
        /// What it is.
        kind: DescribeKind,
        /// Its name.
        name: Qualified,
    },
    /// A name alone: of a keyspace, or of something in one.
    Any(Qualified),
}

/// Kinds of what a schema has.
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

/// The words that ask for a list, and for a list of what.
pub(crate) const LISTS: [(&str, DescribeKind); 6] = [
    ("KEYSPACES", DescribeKind::Keyspace),
    ("TABLES", DescribeKind::Table),
    ("COLUMNFAMILIES", DescribeKind::Table),
    ("TYPES", DescribeKind::Type),
    ("FUNCTIONS", DescribeKind::Function),
    ("AGGREGATES", DescribeKind::Aggregate),
];

/// The words before a name, and what it is the name of.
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

/// A name alone, which must not pass for one of the words that may stand in its place.
fn fmt_any(f: &mut Formatter<'_>, name: &Qualified) -> fmt::Result {
    let is_word = name.keyspace.is_none() && is_subject(&name.name.text);
    if is_word { write!(f, "\"{}\"", name.name.text) } else { name.fmt(f) }
}

/// Whether a word in lower case says what to describe, where it is not in quotes.
fn is_subject(word: &str) -> bool {
    let lists = LISTS.iter().map(|(word, _)| *word);
    let kinds = KINDS.iter().map(|(words, _)| words[0]);
    let others = ["CLUSTER", "SCHEMA", "FULL", "KEYSPACE", "ONLY"];
    lists.chain(kinds).chain(others).any(|it| it.eq_ignore_ascii_case(word))
}
