//! What a statement means: text to syntax tree and back.
//!
//! [`parse`] turns one statement of CQL, with our own clauses `USING CONTEXT`, `USING CONSISTENCY` and
//! `RETURNING`, into a [`Statement`]; `Display` turns the tree into text again. [`split`] cuts a
//! script into statements; [`complete`] says what may come next in one that is being written, and [`tones`]
//! what its parts are. Statements that Cassandra has and Starling has not are recognised by their
//! first words ([`Statement::Unsupported`]), so that a server can refuse them by name.
//!
//! ```text
//! text -> scan (strings, comments, uuids) -> lex (sqlparser's tokenizer) -> parser -> Statement
//! ```
//!
//! Nothing here knows a schema: whether a name or a type exists is for the binder to say. Callers:
//! the server's sessions and the shell. Pure: no I/O, no clock; any text is parsed or refused, in
//! bounded memory and stack.

mod clause;
mod complete;
mod constant;
mod describe;
mod error;
mod function;
mod lex;
mod markers;
mod parser;
mod position;
mod print;
mod scan;
mod split;
mod statement;
mod term;
mod tone;
mod user_type;

pub use clause::{
    Assignment, Attribute, Change, Comparison, Condition, InList, OrderBy, PropertyValue, Relation,
    Selection, Selector, Subject, Target, Test, Using,
};
pub use complete::{Completion, Names, complete};
pub use constant::ConstantError;
pub use describe::{Describe, DescribeKind, DescribeSubject};
pub use error::SyntaxError;
pub use function::{FUNCTIONS, Form, Function, FunctionId, Gives, Parameter};
pub use parser::{DEPTH_MAX, parse};
pub use position::{At, Position};
pub use split::{Fragment, Open, Rest, Split, split};
pub use statement::{
    AlterKeyspace, AlterTable, Alteration, Batch, BatchKind, BatchStatement, ColumnDefinition,
    CreateKeyspace, CreateTable, Delete, DropKeyspace, DropTable, Insert, Missing, PrimaryKey,
    Properties, Property, Select, Statement, Update,
};
pub use term::{Literal, Marker, Name, Operator, Qualified, Term, TermKind, TypeName};
pub use tone::{Tone, tones};
pub use user_type::{AlterType, CreateType, DropType, TypeAlteration};

/// How long one statement may be, in bytes: longer than a node takes in one request, unless it is told to.
/// How many words and signs it may have is bounded by itself.
pub const STATEMENT_BYTES_MAX: usize = 64 << 20;
