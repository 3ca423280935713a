//! Rewrites the user's statements so that they fetch and send causal contexts.

use std::collections::BTreeSet;

use bytes::Bytes;
use driver::KeyColumn;
use serde_json::{Map, Value as Json};
use sql::{
    Attribute, Batch, BatchStatement, Comparison, Delete, InList, Insert, Literal, Name, Qualified,
    Relation, Select, Selection, Selector, Statement, Subject, Term, TermKind, Test, Update,
};
use types::{Consistency, Value};

use super::{RowName, SiblingsTable, TableName};
use crate::copy::json_value;

/// The functions appended to every rewritten statement.
pub(super) const APPENDED: [&str; 4] = ["writetime", "writenode", "context", "sibling_count"];

/// A SELECT, rewritten to also return the keys and contexts of its rows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RewrittenSelect {
    /// The rewritten statement.
    pub(crate) text: String,
    /// The table that is read.
    pub(crate) table: TableName,
    /// The position of each key column in the result.
    pub(crate) key: Vec<KeyPlace>,
    /// How many of them form the partition key.
    pub(crate) partition: usize,
    /// How many columns were appended.
    pub(crate) appended: usize,
    /// Whether rows without a version are shown. They are if the user selects `context()`, or uses
    /// DISTINCT, which also lists partitions without static values.
    pub(crate) shows_absent: bool,
    /// Whether the user selects `context()`.
    pub(crate) shows_context: bool,
}

/// The position of a key column in a result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum KeyPlace {
    /// Among the columns that the user selected, under its own name.
    Selected(String),
    /// This far from the end: 1 is the last column.
    FromEnd(usize),
}

/// A single-row write, rewritten to also return the row's resulting versions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RewrittenWrite {
    /// The statement without a remembered context.
    statement: Statement,
    /// The row that is written.
    pub(crate) row: RowName,
    /// Whether the user's statement has a RETURNING clause.
    pub(crate) is_shown: bool,
    /// Whether the statement deletes the whole row.
    pub(crate) is_removal: bool,
    /// Whether the shell may add a context, because the statement has none.
    pub(crate) takes_context: bool,
    /// The consistency level that the statement names.
    pub(crate) level: Option<Consistency>,
}

impl RewrittenSelect {
    /// Rewrites a SELECT. Returns `None` if it must be sent unchanged because its result rows do
    /// not correspond to table rows.
    pub(crate) fn of(select: &Select, table: &SiblingsTable) -> Option<Self> {
        // SELECT DISTINCT returns the static row of each partition, if it selects a static column.
        let key = &table.key[..if select.is_distinct { table.partition } else { table.key.len() }];
        let is_of_key = |name: &Name| key.iter().any(|column| column.name == name.text);
        let is_static = |one: &Selector| matches!(one, Selector::Column(name) if !is_of_key(name));
        let shows_static = || select.selections.iter().any(|it| it.selector.has(&is_static));
        let is_of_rows = (!select.is_distinct || shows_static())
            && !select.is_json
            && select.group_by.is_empty()
            && !select.selections.iter().any(|selection| is_aggregate(&selection.selector));
        if !is_of_rows {
            return None;
        }
        let missing: Vec<&KeyColumn> =
            key.iter().filter(|column| !is_selected(&select.selections, column)).collect();
        let appended = missing.len() + APPENDED.len();
        let places =
            key.iter().map(|column| match missing.iter().position(|it| it.name == column.name) {
                Some(place) => KeyPlace::FromEnd(appended - place),
                None => KeyPlace::Selected(column.name.clone()),
            });
        let places = places.collect();
        let mut sent = select.clone();
        let names_context = select.selections.iter().any(|it| names_context(&it.selector));
        if select.is_distinct && !names_context {
            sent.relations.iter_mut().for_each(name_among);
        }
        let columns = missing.iter().map(|column| Selector::Column(column.name.as_str().into()));
        sent.selections.extend(columns.map(Selection::from));
        sent.selections.extend(asked());
        Some(Self {
            text: Statement::Select(sent).to_string(),
            table: table.name.clone(),
            key: places,
            partition: table.partition,
            appended,
            shows_absent: select.is_distinct || names_context,
            shows_context: names_context,
        })
    }
}

impl RewrittenWrite {
    /// Rewrites a write. Returns `None` if it must be sent unchanged because it is conditional or
    /// does not identify a single row by constants.
    pub(crate) fn of(statement: &Statement, table: &SiblingsTable) -> Option<Self> {
        let mut statement = statement.clone();
        let (key, is_removal) = match &statement {
            Statement::Insert(insert) => (key_of_insert(insert, table)?, false),
            Statement::Update(Update { relations, condition: None, .. }) => {
                (key_of_relations(relations, table)?, false)
            }
            Statement::Delete(Delete { targets, relations, condition: None, .. }) => {
                (key_of_relations(relations, table)?, targets.is_empty())
            }
            _ => return None,
        };
        // No single context covers all rows of a partition.
        if is_removal && key.len() < table.key.len() {
            return None;
        }
        let takes_context = using(&mut statement)?.context().is_none();
        let level = level_of(using(&mut statement)?);
        let returning = returning(&mut statement)?;
        let is_shown = !returning.is_empty();
        returning.extend(asked());
        let row = RowName { table: table.name.clone(), key };
        Some(Self { statement, row, is_shown, is_removal, takes_context, level })
    }

    /// Like [`Self::of`], for a statement in a batch. The result is not for sending.
    pub(crate) fn in_batch(statement: &BatchStatement, table: &SiblingsTable) -> Option<Self> {
        let statement = match statement.clone() {
            BatchStatement::Insert(insert) => Statement::Insert(insert),
            BatchStatement::Update(update) => Statement::Update(update),
            BatchStatement::Delete(delete) => Statement::Delete(delete),
        };
        Self::of(&statement, table)
    }

    /// How many columns were appended.
    pub(crate) const APPENDED: usize = APPENDED.len();

    /// Returns the read of the row, if this write changes some of its columns and lacks a context.
    /// `statics` names the table's static columns.
    pub(crate) fn select(
        &self,
        table: &SiblingsTable,
        statics: &BTreeSet<String>,
    ) -> Option<RewrittenSelect> {
        let (from, relations) = match &self.statement {
            _ if self.is_removal || !self.takes_context => return None,
            Statement::Update(update) => (&update.table, &update.relations),
            Statement::Delete(delete) => (&delete.table, &delete.relations),
            _ => return None,
        };
        let Ok(Statement::Select(mut select)) = sql::parse(&format!("SELECT * FROM {from}")) else {
            return None;
        };
        select.relations.clone_from(relations);
        if self.row.key.len() < table.key.len() {
            let names = table.key[..table.partition].iter().map(|it| &it.name).chain(statics);
            let columns = names.map(|name| Selector::Column(name.as_str().into()));
            select.selections = columns.map(Selection::from).collect();
            select.is_distinct = true;
        }
        RewrittenSelect::of(&select, table)
    }

    /// Returns the same write without RETURNING, which needs the permission SELECT.
    pub(crate) fn without_returning(&self) -> Self {
        let mut plain = self.clone();
        if let Some(returning) = returning(&mut plain.statement) {
            returning.clear();
        }
        plain
    }

    /// Returns the statement to send, with `context` added if there is one.
    pub(crate) fn text(&self, context: Option<&Bytes>) -> String {
        let mut statement = self.statement.clone();
        if let Some(context) = context
            && let Some(using) = using(&mut statement)
        {
            let literal = Literal::Blob(context.clone());
            using.attributes.push(Attribute::Context(literal.into()));
        }
        statement.to_string()
    }
}

/// The table that a statement of a batch writes.
pub(crate) fn table_in_batch(statement: &BatchStatement) -> &Qualified {
    match statement {
        BatchStatement::Insert(insert) => &insert.table,
        BatchStatement::Update(update) => &update.table,
        BatchStatement::Delete(delete) => &delete.table,
    }
}

/// Whether a batch has a condition. None of its statements may then have a context.
pub(crate) fn is_conditional(batch: &Batch) -> bool {
    batch.statements.iter().any(|statement| match statement {
        BatchStatement::Insert(insert) => insert.if_not_exists,
        BatchStatement::Update(update) => update.condition.is_some(),
        BatchStatement::Delete(delete) => delete.condition.is_some(),
    })
}

/// Returns the level of USING CONSISTENCY.
pub(crate) fn level_of(using: &sql::Using) -> Option<Consistency> {
    using.attributes.iter().find_map(|attribute| match attribute {
        Attribute::Consistency(level, _) => Some(*level),
        _ => None,
    })
}

/// Adds a context to a statement in a batch.
pub(crate) fn add_context(statement: &mut BatchStatement, context: &Bytes) {
    let using = match statement {
        BatchStatement::Insert(insert) => &mut insert.using,
        BatchStatement::Update(update) => &mut update.using,
        BatchStatement::Delete(delete) => &mut delete.using,
    };
    using.attributes.push(Attribute::Context(Literal::Blob(context.clone()).into()));
}

/// Returns the bind marker in a statement's `USING CONTEXT ?`.
pub(crate) fn context_marker(statement: &mut Statement) -> Option<&mut Term> {
    let using = match statement {
        Statement::Select(select) => &mut select.using,
        write => using(write)?,
    };
    using.attributes.iter_mut().find_map(|attribute| match attribute {
        Attribute::Context(term) if term.marker().is_some() => Some(term),
        _ => None,
    })
}

/// `writetime(), writenode(), context(), sibling_count()`.
fn asked() -> impl Iterator<Item = Selection> {
    APPENDED.into_iter().map(|function| Selector::call(function).into())
}

/// Returns the USING clause of a write.
fn using(statement: &mut Statement) -> Option<&mut sql::Using> {
    match statement {
        Statement::Insert(insert) => Some(&mut insert.using),
        Statement::Update(update) => Some(&mut update.using),
        Statement::Delete(delete) => Some(&mut delete.using),
        _ => None,
    }
}

/// Returns the RETURNING clause of a write.
fn returning(statement: &mut Statement) -> Option<&mut Vec<Selection>> {
    match statement {
        Statement::Insert(insert) => Some(&mut insert.returning),
        Statement::Update(update) => Some(&mut update.returning),
        Statement::Delete(delete) => Some(&mut delete.returning),
        _ => None,
    }
}

/// Whether the result is certain to have this column under its own name, with no alias of that
/// name.
fn is_selected(selections: &[Selection], column: &KeyColumn) -> bool {
    let is_name = |name: &Name| name.text == column.name;
    let is_alias = |selection: &Selection| selection.alias.as_ref().is_some_and(is_name);
    let is_it = |selection: &Selection| match &selection.selector {
        Selector::All => true,
        Selector::Column(name) => selection.alias.is_none() && is_name(name),
        _ => false,
    };
    selections.iter().any(is_it) && !selections.iter().any(is_alias)
}

/// Rewrites `a = 1` as `a IN (1)`, so that the server returns only partitions that exist. The
/// sibling count cannot show this, because a partition without static values is still listed.
fn name_among(relation: &mut Relation) {
    if let (Subject::Column(_), Test::Compare(Comparison::Equal, term)) =
        (&relation.subject, &relation.test)
    {
        relation.test = Test::In(InList::Terms(vec![term.clone()]));
    }
}

/// Whether one result row stands for many rows of the table.
fn is_aggregate(selector: &Selector) -> bool {
    selector.has(&|one| match one {
        Selector::CountRows => true,
        Selector::Call { function, .. } => {
            matches!(function.name.text.as_str(), "avg" | "count" | "max" | "min" | "sum")
        }
        _ => false,
    })
}

/// Whether the selector is or contains `context()`.
fn names_context(selector: &Selector) -> bool {
    let is_it = |one: &Selector| matches!(one, Selector::Call { function, .. } if function.name.text == "context");
    selector.has(&is_it)
}

fn key_of_insert(insert: &Insert, table: &SiblingsTable) -> Option<Vec<Bytes>> {
    if insert.json.is_some() && !insert.if_not_exists {
        return key_of_json(insert.values.first()?, table);
    }
    if insert.if_not_exists || insert.columns.len() != insert.values.len() {
        return None;
    }
    let value = |column: &KeyColumn| {
        let place = insert.columns.iter().position(|name| name.text == column.name)?;
        constant(&insert.values[place], column)
    };
    let (partition, clustering) = table.key.split_at(table.partition);
    let is_named = |column: &KeyColumn| insert.columns.iter().any(|it| it.text == column.name);
    let key = if clustering.iter().any(is_named) { &table.key[..] } else { partition };
    key.iter().map(value).collect()
}

/// Returns the key in the text of INSERT JSON.
fn key_of_json(term: &Term, table: &SiblingsTable) -> Option<Vec<Bytes>> {
    let TermKind::Literal(Literal::Text(text)) = &term.kind else { return None };
    let object: Map<String, Json> = serde_json::from_str(text).ok()?;
    let member = |column: &KeyColumn| {
        let quoted = format!("\"{}\"", column.name);
        let is_it = |name: &str| name == quoted || name.to_lowercase() == column.name;
        object.iter().rfind(|(name, json)| is_it(name) && !json.is_null()).map(|(_, json)| json)
    };
    let value = |column: &KeyColumn| {
        let value = match member(column)? {
            Json::Number(number) => Value::parse(&column.kind, &number.to_string()).ok()?,
            other => json_value(&column.kind, other)?,
        };
        value.encode(&column.kind).ok().map(Bytes::from)
    };
    let (partition, clustering) = table.key.split_at(table.partition);
    let is_row = clustering.iter().any(|column| member(column).is_some());
    let key = if is_row { &table.key[..] } else { partition };
    key.iter().map(value).collect()
}

/// Returns the key if the relations restrict each key column once with `=`, and nothing else. The
/// partition key alone identifies the static columns.
pub(super) fn key_of_relations(
    relations: &[Relation],
    table: &SiblingsTable,
) -> Option<Vec<Bytes>> {
    if ![table.partition, table.key.len()].contains(&relations.len()) {
        return None;
    }
    let value = |column: &KeyColumn| relations.iter().find_map(|it| equals(it, column));
    table.key[..relations.len()].iter().map(value).collect()
}

fn equals(relation: &Relation, column: &KeyColumn) -> Option<Bytes> {
    match (&relation.subject, &relation.test) {
        (Subject::Column(name), Test::Compare(Comparison::Equal, term))
            if name.text == column.name =>
        {
            constant(term, column)
        }
        _ => None,
    }
}

/// Serializes a constant as a value of the column's type.
fn constant(term: &Term, column: &KeyColumn) -> Option<Bytes> {
    let value = term.constant(&column.kind).ok()??;
    value.encode(&column.kind).ok().map(Bytes::from)
}
