//! Syntax tree nodes for statements.
//!
//! Code may build and modify trees. For the printed text to parse again, it must keep the
//! constraints that the fields document, such as "not empty".

use types::Order;

use crate::clause::{
    Assignment, Condition, OrderBy, PropertyValue, Relation, Selection, Selector, Target, Using,
};
use crate::index::{CreateIndex, DropIndex};
use crate::user_type::{AlterType, CreateType, DropType};
use crate::view::{AlterView, CreateView, DropView};
use crate::{Describe, Name, Qualified, RoleStatement, Term, TypeName};

/// One statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Statement {
    /// CREATE KEYSPACE.
    CreateKeyspace(CreateKeyspace),
    /// ALTER KEYSPACE.
    AlterKeyspace(AlterKeyspace),
    /// DROP KEYSPACE.
    DropKeyspace(DropKeyspace),
    /// CREATE TABLE.
    CreateTable(CreateTable),
    /// ALTER TABLE.
    AlterTable(AlterTable),
    /// DROP TABLE.
    DropTable(DropTable),
    /// `CREATE TYPE`.
    CreateType(CreateType),
    /// `ALTER TYPE`.
    AlterType(AlterType),
    /// `DROP TYPE`.
    DropType(DropType),
    /// `CREATE INDEX`.
    CreateIndex(CreateIndex),
    /// `DROP INDEX`.
    DropIndex(DropIndex),
    /// `CREATE MATERIALIZED VIEW`.
    CreateView(CreateView),
    /// `ALTER MATERIALIZED VIEW`.
    AlterView(AlterView),
    /// `DROP MATERIALIZED VIEW`.
    DropView(DropView),
    /// `TRUNCATE table`.
    Truncate(Qualified),
    /// `USE keyspace`.
    Use(Name),
    /// SELECT.
    Select(Select),
    /// INSERT.
    Insert(Insert),
    /// UPDATE.
    Update(Update),
    /// DELETE.
    Delete(Delete),
    /// CHECK.
    Check(Check),
    /// BEGIN BATCH … APPLY BATCH.
    Batch(Batch),
    /// An unsupported Cassandra statement, recognized only by its leading keywords.
    Unsupported {
        /// The statement's name, such as `CREATE TRIGGER`.
        what: &'static str,
        /// The whole text.
        text: String,
    },
    /// DESCRIBE.
    Describe(Describe),
    /// A statement about roles or permissions.
    Role(RoleStatement),
}

/// `CREATE KEYSPACE [IF NOT EXISTS] ks [WITH …]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateKeyspace {
    /// Whether IF NOT EXISTS is present.
    pub if_not_exists: bool,
    /// The keyspace.
    pub keyspace: Name,
    /// The options.
    pub properties: Properties,
}

/// `ALTER KEYSPACE [IF EXISTS] ks WITH …`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlterKeyspace {
    /// Whether IF EXISTS is present.
    pub if_exists: bool,
    /// The keyspace.
    pub keyspace: Name,
    /// The options; not empty.
    pub properties: Properties,
}

/// `DROP KEYSPACE [IF EXISTS] ks`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DropKeyspace {
    /// Whether IF EXISTS is present.
    pub if_exists: bool,
    /// The keyspace.
    pub keyspace: Name,
}

/// The options after WITH, in source order.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Properties {
    /// The options, with distinct names.
    pub properties: Vec<Property>,
}

impl Properties {
    /// Looks up an option by its lowercase name.
    pub fn find(&self, name: &str) -> Option<&Property> {
        self.properties.iter().find(|property| property.name.text == name)
    }
}

/// One option after WITH.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Property {
    /// The option's name.
    pub name: Name,
    /// Its value.
    pub value: PropertyValue,
}

/// `CREATE TABLE [IF NOT EXISTS] t (…) [WITH …]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateTable {
    /// Whether IF NOT EXISTS is present.
    pub if_not_exists: bool,
    /// The table.
    pub table: Qualified,
    /// The columns; not empty.
    pub columns: Vec<ColumnDefinition>,
    /// The primary key, declared inline or separately. The binder rejects a table without one.
    pub primary_key: Option<PrimaryKey>,
    /// Any further PRIMARY KEY declarations, which the binder rejects.
    pub excess_keys: Vec<PrimaryKey>,
    /// `CLUSTERING ORDER BY (…)`, empty if absent.
    pub clustering_order: Vec<(Name, Order)>,
    /// Whether COMPACT STORAGE is present.
    pub compact_storage: bool,
    /// The other options.
    pub properties: Properties,
}

/// One column of CREATE TABLE.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ColumnDefinition {
    /// The column.
    pub name: Name,
    /// Its type.
    pub kind: TypeName,
    /// Whether STATIC is present.
    pub is_static: bool,
}

/// `PRIMARY KEY ((a, b), c, d)`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PrimaryKey {
    /// The columns of the partition key; not empty.
    pub partition: Vec<Name>,
    /// The clustering columns.
    pub clustering: Vec<Name>,
}

/// `ALTER TABLE [IF EXISTS] t …`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlterTable {
    /// Whether IF EXISTS is present.
    pub if_exists: bool,
    /// The table.
    pub table: Qualified,
    /// The change to make.
    pub alteration: Alteration,
}

/// The change that an ALTER TABLE statement makes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Alteration {
    /// `ADD [IF NOT EXISTS] c type`, `ADD (c type, d type)`.
    Add {
        /// Whether IF NOT EXISTS is present.
        if_not_exists: bool,
        /// The columns; not empty.
        columns: Vec<ColumnDefinition>,
    },
    /// `DROP [IF EXISTS] c`, `DROP (c, d)`.
    Drop {
        /// Whether IF EXISTS is present.
        if_exists: bool,
        /// The columns; not empty.
        columns: Vec<Name>,
        /// The operand of USING TIMESTAMP: an integer or a marker.
        timestamp: Option<Term>,
    },
    /// `DROP COMPACT STORAGE`.
    DropCompactStorage,
    /// `RENAME [IF EXISTS] a TO b AND c TO d`.
    Rename {
        /// Whether IF EXISTS is present.
        if_exists: bool,
        /// Old and new names; not empty.
        columns: Vec<(Name, Name)>,
    },
    /// `ALTER c TYPE type`.
    Retype {
        /// The column.
        column: Name,
        /// The new type.
        kind: TypeName,
    },
    /// `WITH …`: the options; not empty.
    Options(Properties),
}

/// `DROP TABLE [IF EXISTS] t`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DropTable {
    /// Whether IF EXISTS is present.
    pub if_exists: bool,
    /// The table.
    pub table: Qualified,
}

/// `SELECT … FROM t …`, with the clauses in source order.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
#[expect(clippy::struct_excessive_bools, reason = "each one records an optional keyword")]
pub struct Select {
    /// Whether JSON is present: each row is one object.
    pub is_json: bool,
    /// Whether DISTINCT is present.
    pub is_distinct: bool,
    /// The selection list; not empty.
    pub selections: Vec<Selection>,
    /// The table.
    pub table: Qualified,
    /// The attributes after USING.
    pub using: Using,
    /// Whether USING comes last, with other clauses between it and the table.
    pub is_using_last: bool,
    /// The relations after WHERE.
    pub relations: Vec<Relation>,
    /// The GROUP BY items: columns or calls.
    pub group_by: Vec<Selector>,
    /// The ORDER BY items.
    pub order_by: Vec<OrderBy>,
    /// The operand of PER PARTITION LIMIT: an integer or a marker.
    pub per_partition_limit: Option<Term>,
    /// The operand of LIMIT: an integer or a marker.
    pub limit: Option<Term>,
    /// Whether ALLOW FILTERING is present.
    pub allow_filtering: bool,
}

impl Select {
    /// `SELECT selections FROM table`.
    pub fn new(selections: Vec<Selection>, table: Qualified) -> Self {
        Self {
            is_json: false,
            is_distinct: false,
            selections,
            table,
            using: Using::default(),
            is_using_last: false,
            relations: Vec::new(),
            group_by: Vec::new(),
            order_by: Vec::new(),
            per_partition_limit: None,
            limit: None,
            allow_filtering: false,
        }
    }
}

/// `INSERT INTO t (…) VALUES (…) …`.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Insert {
    /// The table.
    pub table: Qualified,
    /// The columns; empty only if `json` is set.
    pub columns: Vec<Name>,
    /// The values; not empty. The binder checks that their number matches the columns.
    pub values: Vec<Term>,
    /// Set for `INSERT … JSON '{…}'`, whose text is the only value: how to treat omitted columns.
    pub json: Option<Missing>,
    /// Whether IF NOT EXISTS is present.
    pub if_not_exists: bool,
    /// The attributes after USING.
    pub using: Using,
    /// The RETURNING list; empty if there is none.
    pub returning: Vec<Selection>,
}

/// How INSERT JSON treats columns that the JSON object omits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Missing {
    /// `DEFAULT NULL`, the default: they are set to null.
    Null,
    /// `DEFAULT UNSET`: they are left unchanged.
    Unset,
}

/// `UPDATE t SET … WHERE …`.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Update {
    /// The table.
    pub table: Qualified,
    /// The attributes after USING.
    pub using: Using,
    /// The assignments; not empty.
    pub assignments: Vec<Assignment>,
    /// The relations after WHERE; not empty.
    pub relations: Vec<Relation>,
    /// The condition after IF.
    pub condition: Option<Condition>,
    /// The RETURNING list; empty if there is none.
    pub returning: Vec<Selection>,
}

/// `DELETE … FROM t WHERE …`.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Delete {
    /// The columns, elements or fields to delete; empty to delete whole rows.
    pub targets: Vec<Target>,
    /// The table.
    pub table: Qualified,
    /// The attributes after USING.
    pub using: Using,
    /// The relations after WHERE; not empty.
    pub relations: Vec<Relation>,
    /// The condition after IF.
    pub condition: Option<Condition>,
    /// The RETURNING list; empty if there is none.
    pub returning: Vec<Selection>,
}

/// `CHECK t WHERE … IF …`, which tests a row without writing it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Check {
    /// The table.
    pub table: Qualified,
    /// The relations after WHERE; not empty.
    pub relations: Vec<Relation>,
    /// The condition after IF.
    pub condition: Condition,
}

/// `BEGIN … BATCH … APPLY BATCH`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Batch {
    /// The batch type.
    pub kind: BatchKind,
    /// The attributes after USING.
    pub using: Using,
    /// The statements, possibly none.
    pub statements: Vec<BatchStatement>,
    /// Whether the text is one INSERT of several rows, whose keys must differ. The statements are
    /// then INSERTs that differ only in their values and contexts.
    pub is_one_insert: bool,
}

/// The type of a batch, which determines its atomicity.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum BatchKind {
    /// `BEGIN BATCH`, `BEGIN LOGGED BATCH`: all statements are eventually applied, or none is.
    Logged,
    /// `BEGIN UNLOGGED BATCH`: atomic only within each CQL partition.
    Unlogged,
    /// `BEGIN COUNTER BATCH`.
    Counter,
}

/// One statement of a batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BatchStatement {
    /// INSERT.
    Insert(Insert),
    /// UPDATE.
    Update(Update),
    /// DELETE.
    Delete(Delete),
    /// CHECK.
    Check(Check),
}
