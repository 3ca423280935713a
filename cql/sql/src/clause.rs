//! Syntax tree nodes for clauses: selections, USING attributes, relations, assignments and ORDER
//! BY.

use types::{Consistency, Order};

use crate::{At, Literal, Marker, Name, Operator, Qualified, Term, TypeName};

/// One item of a list after SELECT or RETURNING.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Selection {
    /// The selected expression.
    pub selector: Selector,
    /// The name after AS.
    pub alias: Option<Name>,
}

impl From<Selector> for Selection {
    fn from(selector: Selector) -> Self {
        Self { selector, alias: None }
    }
}

/// An expression in a selection list.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Selector {
    /// `*`: all columns. It can be combined with other selectors, as in `*, context()`.
    All,
    /// A column.
    Column(Name),
    /// `count(*)` or `count(1)`.
    CountRows,
    /// `f(a, b)`: also `token`, `writetime`, `ttl`, `context` and `sibling_count`.
    Call {
        /// The function.
        function: Qualified,
        /// The arguments.
        arguments: Vec<Selector>,
    },
    /// `CAST(a AS type)`.
    Cast {
        /// The operand.
        selector: Box<Selector>,
        /// The target type.
        kind: TypeName,
    },
    /// `a.field`.
    Field {
        /// The value with fields.
        of: Box<Selector>,
        /// The field.
        field: Name,
    },
    /// `a[key]`.
    Element {
        /// The collection.
        of: Box<Selector>,
        /// The element's key.
        key: Term,
    },
    /// A literal or a marker.
    Term(Term),
    /// `a[from..to]`: the elements in a range of keys. One of the bounds can be omitted.
    Slice {
        /// The collection.
        of: Box<Selector>,
        /// The first key.
        from: Option<Term>,
        /// The last key.
        to: Option<Term>,
    },
    /// `[a, b]`.
    List(Vec<Selector>),
    /// `{a, b}`; `{}` may be an empty map as well.
    Set(Vec<Selector>),
    /// `{'a': b}` with terms for keys; not empty.
    Map(Vec<(Selector, Selector)>),
    /// `{a: b}` with names for keys; not empty.
    Fields(Vec<(Name, Selector)>),
    /// `(a, b)`, or one selector in parentheses; not empty.
    Tuple(Vec<Selector>),
    /// `(type) a`.
    Hinted {
        /// The type hint.
        kind: TypeName,
        /// The operand.
        selector: Box<Selector>,
    },
    /// `-a`; a number with a minus is a constant.
    Negated(Box<Selector>),
    /// `a + b`.
    Arithmetic {
        /// The left operand.
        left: Box<Selector>,
        /// The operator.
        operator: Operator,
        /// The right operand.
        right: Box<Selector>,
    },
}

impl Selector {
    /// The call of a function without arguments, such as `context()`.
    pub fn call(function: &str) -> Self {
        Self::Call { function: function.into(), arguments: Vec::new() }
    }

    /// Whether one result row stands for many rows of the table.
    pub fn is_aggregate(&self) -> bool {
        self.has(&|one| match one {
            Self::CountRows => true,
            Self::Call { function, .. } => {
                matches!(function.name.text.as_str(), "avg" | "count" | "max" | "min" | "sum")
            }
            _ => false,
        })
    }

    /// Returns whether this selector or a nested one satisfies `is_it`. Element keys are not
    /// searched.
    pub fn has(&self, is_it: &impl Fn(&Self) -> bool) -> bool {
        let any = |of: &[Self]| of.iter().any(|one| one.has(is_it));
        is_it(self)
            || match self {
                Self::All | Self::Column(_) | Self::CountRows | Self::Term(_) => false,
                Self::Call { arguments: of, .. }
                | Self::List(of)
                | Self::Set(of)
                | Self::Tuple(of) => any(of),
                Self::Cast { selector: of, .. }
                | Self::Hinted { selector: of, .. }
                | Self::Field { of, .. }
                | Self::Element { of, .. }
                | Self::Slice { of, .. }
                | Self::Negated(of) => of.has(is_it),
                Self::Map(pairs) => pairs.iter().any(|(key, of)| key.has(is_it) || of.has(is_it)),
                Self::Fields(fields) => fields.iter().any(|(_, of)| of.has(is_it)),
                Self::Arithmetic { left, right, .. } => left.has(is_it) || right.has(is_it),
            }
    }
}

/// The attributes after USING, in source order. Empty if there is no USING clause.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct Using {
    /// The attributes, at most one of each kind.
    pub attributes: Vec<Attribute>,
}

/// One attribute after USING.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Attribute {
    /// `TTL n`: an integer or a marker.
    Ttl(Term),
    /// `EXPIRY t`: a timestamp, or null for never.
    Expiry(Term),
    /// `TIMESTAMP n`: an integer or a marker.
    Timestamp(Term),
    /// `CONTEXT c`: a blob, `null` or a marker.
    Context(Term),
    /// `IDEMPOTENCY KEY k`: a blob or a marker.
    IdempotencyKey(Term),
    /// `CHANGES AFTER p`: a position in the table's change stream, or null.
    ChangesAfter(Term),
    /// `CONSISTENCY level`.
    Consistency(Consistency, At),
}

impl Using {
    /// Whether there is no attribute.
    pub fn is_empty(&self) -> bool {
        self.attributes.is_empty()
    }

    /// The operand of TTL.
    pub fn ttl(&self) -> Option<&Term> {
        self.find(|attribute| match attribute {
            Attribute::Ttl(term) => Some(term),
            _ => None,
        })
    }

    /// The operand of EXPIRY.
    pub fn expiry(&self) -> Option<&Term> {
        self.find(|attribute| match attribute {
            Attribute::Expiry(term) => Some(term),
            _ => None,
        })
    }

    /// The operand of TIMESTAMP.
    pub fn timestamp(&self) -> Option<&Term> {
        self.find(|attribute| match attribute {
            Attribute::Timestamp(term) => Some(term),
            _ => None,
        })
    }

    /// The operand of CONTEXT.
    pub fn context(&self) -> Option<&Term> {
        self.find(|attribute| match attribute {
            Attribute::Context(term) => Some(term),
            _ => None,
        })
    }

    /// The operand of CHANGES AFTER.
    pub fn changes_after(&self) -> Option<&Term> {
        self.find(|attribute| match attribute {
            Attribute::ChangesAfter(term) => Some(term),
            _ => None,
        })
    }

    /// The operand of CONSISTENCY.
    pub fn consistency(&self) -> Option<Consistency> {
        self.find(|attribute| match attribute {
            Attribute::Consistency(level, _) => Some(*level),
            _ => None,
        })
    }

    fn find<'a, T>(&'a self, of: impl Fn(&'a Attribute) -> Option<T>) -> Option<T> {
        self.attributes.iter().find_map(of)
    }
}

/// One condition of a WHERE or an IF.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Relation {
    /// The left-hand side.
    pub subject: Subject,
    /// The operator and its right-hand side.
    pub test: Test,
    /// The source position.
    pub at: At,
}

/// The left-hand side of a relation.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Subject {
    /// A column.
    Column(Name),
    /// `(a, b)`.
    Tuple(Vec<Name>),
    /// `token(a, b)`.
    Token(Vec<Name>),
    /// `a[key]`.
    Element {
        /// The collection.
        column: Name,
        /// The element's key.
        key: Term,
    },
    /// `a.field`.
    Field {
        /// The column of a user-defined type.
        column: Name,
        /// The field.
        field: Name,
    },
}

/// The operator of a relation and its right-hand side.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Test {
    /// `= a`, `< a`…
    Compare(Comparison, Term),
    /// `IN …`.
    In(InList),
    /// `NOT IN …`.
    NotIn(InList),
    /// `CONTAINS a`.
    Contains(Term),
    /// `CONTAINS KEY a`.
    ContainsKey(Term),
    /// `LIKE a`.
    Like(Term),
    /// `IS NULL`.
    IsNull,
    /// `IS NOT NULL`.
    IsNotNull,
}

/// A comparison operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Comparison {
    /// `=`.
    Equal,
    /// `!=`.
    NotEqual,
    /// `<`.
    Less,
    /// `<=`.
    LessOrEqual,
    /// `>`.
    Greater,
    /// `>=`.
    GreaterOrEqual,
}

/// The operand of IN or NOT IN.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum InList {
    /// `IN ?`: one marker for the whole list.
    Marker(Marker),
    /// `IN (a, b)`; may be empty.
    Terms(Vec<Term>),
}

/// The IF clause of an UPDATE, a DELETE or a CHECK.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Condition {
    /// `IF EXISTS`.
    Exists,
    /// `IF NOT EXISTS`, which only a CHECK can have.
    NotExists,
    /// `IF a = 1 AND …`.
    All(Vec<Relation>),
}

/// The part of a row that an assignment sets or a DELETE removes.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Target {
    /// A column.
    Column(Name),
    /// `a[key]`.
    Element {
        /// The collection.
        column: Name,
        /// The element's key.
        key: Term,
    },
    /// `a.field`.
    Field {
        /// The column of a user-defined type.
        column: Name,
        /// The field.
        field: Name,
    },
}

impl Target {
    /// Returns the column that the target refers to or is part of.
    pub fn column(&self) -> &Name {
        match self {
            Self::Column(column) | Self::Element { column, .. } | Self::Field { column, .. } => {
                column
            }
        }
    }
}

/// One assignment of UPDATE.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Assignment {
    /// The target. Elements and fields allow only [`Change::Set`].
    pub target: Target,
    /// The operation and its operand.
    pub change: Change,
}

/// What an assignment does to its target `c`.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Change {
    /// `c = a`.
    Set(Term),
    /// `c = c + a` or `c += a`.
    Add(Term),
    /// `c = c - a` or `c -= a`.
    Subtract(Term),
    /// `c = a + c`.
    Prepend(Term),
}

/// One item after ORDER BY.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum OrderBy {
    /// `c ASC`, `c DESC`.
    Column {
        /// The column.
        column: Name,
        /// The sort direction.
        order: Order,
    },
    /// `c ANN OF v`.
    Nearest {
        /// The column of vectors.
        column: Name,
        /// The query vector.
        to: Term,
    },
}

/// The value of an option after WITH.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PropertyValue {
    /// A constant.
    Literal(Literal),
    /// A bare word.
    Word(Name),
    /// `{a: 1, …}`.
    Map(Vec<(Literal, Literal)>),
}
