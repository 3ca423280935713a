//! The CQL parser and printer: text to syntax tree and back.
//!
//! [`parse`] turns one CQL statement into a [`Statement`], and `Display` turns the tree back into
//! text. The grammar includes Starling's extensions `USING CONTEXT`, `USING CONSISTENCY`,
//! `USING CHANGES AFTER`, `RETURNING` and `CHECK`. Cassandra statements that Starling lacks are
//! recognized by their first words ([`Statement::Unsupported`]), to be rejected by name.
//! SQL spellings such as `BETWEEN` become the tree of their CQL form. Other SQL gets a [`hint()`].
//!
//! For the shell, [`split`] divides a script into statements, [`complete`] provides tab completion,
//! and [`tones`] provides syntax highlighting. [`parse_bulk`] parses the statements that only the
//! shell runs, and [`pieces`] finds the strings and comments of its `COPY`. [`mask_passwords`]
//! makes any text safe to show.
//! A [`Shape`] is a statement without its literals, for statistics.
//!
//! ```text
//! text -> scan (strings, comments, uuids) -> lex (sqlparser's tokenizer) -> parser -> Statement
//! ```
//!
//! The crate knows no schema; the binder checks that names and types exist. It has no I/O or clock.
//!
//! Invariant: any input is parsed or rejected with bounded memory and stack.

mod clause;
mod complete;
mod constant;
mod describe;
mod error;
mod function;
mod hint;
mod index;
mod lex;
mod markers;
mod mask;
mod parser;
mod position;
mod print;
mod role;
mod scan;
mod shape;
mod split;
mod statement;
mod term;
mod tone;
mod user_type;
mod view;

pub use clause::{
    Assignment, Attribute, Change, Comparison, Condition, InList, OrderBy, PropertyValue, Relation,
    Selection, Selector, Subject, Target, Test, Using,
};
pub use complete::{Completion, Names, complete};
pub use constant::ConstantError;
pub use describe::{Describe, DescribeKind, DescribeSubject};
pub use error::SyntaxError;
pub use function::{FUNCTIONS, Form, Function, FunctionId, Parameter, ReturnType};
pub use hint::{curly_quote_hint, hint};
pub use index::{CollectionPart, CreateIndex, DropIndex, IndexedColumn};
pub use mask::{mask_hashes, mask_passwords};
pub use parser::{Bulk, DEPTH_MAX, parse, parse_bulk, parse_table_name, parse_values};
pub use position::{At, Position};
pub use role::{
    Grant, Membership, PERMISSIONS, Password, ResourceName, RoleDefinition, RoleOptions,
    RoleStatement,
};
pub use scan::{Piece, PieceKind, Pieces, pieces};
pub use shape::{BatchShape, Shape};
pub use split::{Fragment, LineScanner, Open, Rest, Split, split, split_at_most};
pub use statement::{
    AlterKeyspace, AlterTable, Alteration, Batch, BatchKind, BatchStatement, Check,
    ColumnDefinition, CreateKeyspace, CreateTable, Delete, DropKeyspace, DropTable, Insert,
    Missing, PrimaryKey, Properties, Property, Select, Statement, Update,
};
pub use term::{
    Literal, Marker, Name, Operator, Qualified, Term, TermKind, TypeName, with_cql_types,
};
pub use tone::{Tone, tones};
pub use user_type::{AlterType, CreateType, DropType, TypeAlteration};
pub use view::{AlterView, CreateView, DropView};

/// The maximum length of a statement in bytes, which exceeds a node's default request size limit.
/// The number of tokens has a separate limit.
pub const STATEMENT_BYTES_MAX: usize = 64 << 20;
