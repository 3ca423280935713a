//! Names, literals, terms and types: the leaves of the tree.

use std::hash::{Hash, Hasher};

use bytes::Bytes;
use types::CqlType;
use uuid::Uuid;

use crate::At;

/// An identifier without its quotes. An unquoted one is lowercased.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Name {
    /// The name.
    pub text: String,
    /// The source position.
    pub at: At,
}

impl Name {
    /// Creates a name without a source position.
    pub fn new(text: impl Into<String>) -> Self {
        Self { text: text.into(), at: At::default() }
    }
}

impl From<&str> for Name {
    fn from(text: &str) -> Self {
        Self::new(text)
    }
}

/// The name of a table or function, with or without its keyspace.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Qualified {
    /// The keyspace, if it is named.
    pub keyspace: Option<Name>,
    /// The table or function.
    pub name: Name,
}

impl From<&str> for Qualified {
    fn from(name: &str) -> Self {
        Self { keyspace: None, name: name.into() }
    }
}

/// An untyped constant. It becomes a value only once its type is known.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Literal {
    /// `null`.
    Null,
    /// `true` or `false`.
    Boolean(bool),
    /// Digits, with or without a minus.
    Integer(String),
    /// Digits with a point or an exponent, `NaN` or `Infinity`, with or without a minus.
    Float(String),
    /// `'…'` or `$$…$$`.
    Text(String),
    /// `0x…`.
    Blob(Bytes),
    /// A UUID without quotes.
    Uuid(Uuid),
    /// Amounts with units, or ISO 8601 starting with P, with or without a minus.
    Duration(String),
}

/// A bind marker, whose value is sent with the request: `?` or `:name`.
///
/// Equality ignores the index, because that follows from the marker's position.
#[derive(Debug, Clone)]
pub struct Marker {
    /// The name of a `:name` marker.
    pub name: Option<Name>,
    /// The zero-based index among the statement's markers, in source order. To renumber a modified
    /// tree, print it and parse it again.
    pub index: u16,
}

impl PartialEq for Marker {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Marker {}

impl Hash for Marker {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

/// An expression that evaluates to a value.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Term {
    /// The kind of term.
    pub kind: TermKind,
    /// The source position.
    pub at: At,
}

/// The kind of a [`Term`].
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum TermKind {
    /// A constant.
    Literal(Literal),
    /// A bind marker.
    Marker(Marker),
    /// `[a, b]`.
    List(Vec<Term>),
    /// `{a, b}`. `{}` is read as a set, and may be an empty map as well.
    Set(Vec<Term>),
    /// `{a: 1, b: 2}` with terms for keys; not empty.
    Map(Vec<(Term, Term)>),
    /// `{a: 1, b: 2}` with names for keys: a value of a user-defined type; not empty.
    Fields(Vec<(Name, Term)>),
    /// `(a, b)`; not empty.
    Tuple(Vec<Term>),
    /// `f(a, b)`.
    Call {
        /// The function.
        function: Qualified,
        /// The arguments.
        arguments: Vec<Term>,
    },
    /// `CAST(a AS type)`.
    Cast {
        /// The term.
        term: Box<Term>,
        /// The target type.
        kind: TypeName,
    },
    /// `(type) a`.
    Hinted {
        /// The type hint.
        kind: TypeName,
        /// The term.
        term: Box<Term>,
    },
    /// `-a`; a number with a minus is a constant.
    Negated(Box<Term>),
    /// `a + b`. A parenthesized operand is a [`Tuple`](Self::Tuple) with one element.
    Arithmetic {
        /// The left operand.
        left: Box<Term>,
        /// The operator.
        operator: Operator,
        /// The right operand.
        right: Box<Term>,
    },
}

/// An operator between two values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Operator {
    /// `+`.
    Add,
    /// `-`.
    Subtract,
    /// `*`.
    Multiply,
    /// `/`.
    Divide,
    /// `%`.
    Remainder,
}

impl From<TermKind> for Term {
    fn from(kind: TermKind) -> Self {
        Self { kind, at: At::default() }
    }
}

impl From<Literal> for Term {
    fn from(literal: Literal) -> Self {
        TermKind::Literal(literal).into()
    }
}

impl Term {
    /// Strips enclosing parentheses, which the parser cannot tell from a one-element tuple.
    pub fn bare(&self) -> &Self {
        match &self.kind {
            TermKind::Tuple(terms) if terms.len() == 1 => terms[0].bare(),
            _ => self,
        }
    }

    /// The bind marker, if the term is one.
    pub fn marker(&self) -> Option<&Marker> {
        match &self.kind {
            TermKind::Marker(marker) => Some(marker),
            _ => None,
        }
    }
}

/// A type as a statement names it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum TypeName {
    /// A type that can be resolved without the schema.
    Known(CqlType),
    /// The type of a column or field with a size that is not enforced, such as `varchar(50)`.
    Sized {
        /// The type that is stored.
        kind: CqlType,
        /// The name with its size.
        text: String,
    },
    /// Any other type, such as `counter` or a user-defined type.
    Other {
        /// The type as CQL writes it.
        text: String,
        /// The source position.
        at: At,
    },
}

impl TypeName {
    /// Whether the name is `counter`.
    pub fn is_counter(&self) -> bool {
        matches!(self, Self::Other { text, .. } if text == "counter")
    }

    /// Returns the type that a hint or a cast with this name gives a value, unless that depends on
    /// the schema. The value of a counter is a `bigint`.
    pub fn of_values(&self) -> Option<&CqlType> {
        match self {
            Self::Known(kind) | Self::Sized { kind, .. } => Some(kind),
            Self::Other { .. } => self.is_counter().then_some(&CqlType::Bigint),
        }
    }
}

/// SQL's names of CQL types.
const SQL_TYPES: [(&str, &str); 6] = [
    ("bool", "boolean"),
    ("bytea", "blob"),
    ("datetime", "timestamp"),
    ("integer", "int"),
    ("numeric", "decimal"),
    ("real", "double"),
];

/// Replaces SQL's names in the text of a [`TypeName`], unless a user-defined type has that name.
pub fn with_cql_types(text: &str, is_user_type: impl Fn(&str) -> bool) -> String {
    const SEPARATORS: [char; 4] = ['<', '>', ',', ' '];
    let pieces = text.split_inclusive(SEPARATORS).flat_map(|piece| {
        let name = piece.trim_end_matches(SEPARATORS);
        let known = SQL_TYPES.iter().find(|(sql, _)| *sql == name && !is_user_type(name));
        [known.map_or(name, |(_, cql)| *cql), &piece[name.len()..]]
    });
    pieces.collect()
}
