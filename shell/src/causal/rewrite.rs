//! Rewrites the user's statements so that they fetch and send causal contexts.

use bytes::Bytes;
use driver::KeyColumn;
use serde_json::{Map, Value as Json};
use sql::{
    Attribute, BatchStatement, Change, Comparison, Delete, InList, Insert, Literal, Missing, Name,
    Qualified, Relation, Select, Selection, Selector, Statement, Subject, Target, Term, TermKind,
    Test, Update,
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
    statement: BatchStatement,
    /// The row that is written.
    pub(crate) row: RowName,
    /// The static columns, if they are written together with a regular row.
    pub(crate) static_row: Option<RowName>,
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
            && !select.selections.iter().any(|selection| selection.selector.is_aggregate());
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
        })
    }

    /// Returns the read of all versions of one row, or of the static columns of a CQL partition.
    pub(crate) fn of_row(row: &RowName, table: &SiblingsTable) -> Option<Self> {
        let Ok(Statement::Select(select)) = sql::parse(&row.select(table)?) else { return None };
        Self::of(&select, table)
    }
}

impl RowName {
    /// Whether this names the static columns of a CQL partition.
    pub(crate) fn is_static(&self, table: &SiblingsTable) -> bool {
        self.key.len() < table.key.len()
    }

    /// Returns the SELECT with which a user sees all versions.
    pub(crate) fn select(&self, table: &SiblingsTable) -> Option<String> {
        let quoted = |name: &String| Name::new(name).to_string();
        let mut relations = Vec::new();
        for (column, bytes) in table.key.iter().zip(&self.key) {
            let value = Value::decode(&column.kind, bytes).ok()?;
            relations.push(format!("{} = {value}", quoted(&column.name)));
        }
        let mut columns = "*".to_owned();
        if self.is_static(table) {
            let key = table.key[..table.partition].iter().map(|column| &column.name);
            let names: Vec<_> = key.chain(&table.statics).map(quoted).collect();
            columns = format!("DISTINCT {}", names.join(", "));
        }
        let from = format!("{}.{}", quoted(&table.name.keyspace), quoted(&table.name.table));
        Some(format!("SELECT {columns} FROM {from} WHERE {}", relations.join(" AND ")))
    }
}

impl RewrittenWrite {
    /// Rewrites a write. Returns `None` if it does not identify a single row by constants.
    pub(crate) fn of(statement: &BatchStatement, table: &SiblingsTable) -> Option<Self> {
        let (key, columns): (_, Vec<&Name>) = match statement {
            BatchStatement::Insert(insert) => {
                (key_of_insert(insert, table)?, insert.columns.iter().collect())
            }
            BatchStatement::Update(Update { relations, assignments, .. }) => {
                let columns = assignments.iter().map(|it| it.target.column());
                (key_of_relations(relations, table)?, columns.collect())
            }
            BatchStatement::Delete(Delete { relations, targets, .. }) => {
                (key_of_relations(relations, table)?, targets.iter().map(Target::column).collect())
            }
            BatchStatement::Check(_) => return None,
        };
        let is_removal = columns.is_empty() && matches!(statement, BatchStatement::Delete(_));
        // No single context covers all rows of a partition.
        if is_removal && key.len() < table.key.len() {
            return None;
        }
        let is_static = |name: &&Name| table.statics.contains(&name.text);
        let is_only_static = !columns.is_empty() && columns.iter().all(is_static);
        let name = |key: &[Bytes]| RowName { table: table.name.clone(), key: key.to_vec() };
        let row = name(if is_only_static { &key[..table.partition] } else { &key });
        let has_static = columns.iter().any(is_static) || has_static_json(statement, table);
        let static_row = Some(name(&key[..table.partition])).filter(|it| has_static && *it != row);

        let mut statement = statement.clone();
        let (using, returning) = clauses(&mut statement)?;
        let takes_context = using.context().is_none();
        let level = using.consistency();
        let is_shown = !returning.is_empty();
        returning.extend(asked());
        Some(Self { statement, row, static_row, is_shown, is_removal, takes_context, level })
    }

    /// How many columns were appended.
    pub(crate) const APPENDED: usize = APPENDED.len();

    /// Returns the row that is written, and then its static columns if they are written too.
    pub(crate) fn rows(&self) -> impl Iterator<Item = &RowName> {
        std::iter::once(&self.row).chain(&self.static_row)
    }

    /// Whether the statement is an INSERT.
    pub(crate) fn is_insert(&self) -> bool {
        matches!(self.statement, BatchStatement::Insert(_))
    }

    /// Whether the new version keeps columns of an old one. Even an INSERT keeps static columns.
    pub(crate) fn is_update(&self, table: &SiblingsTable) -> bool {
        !self.is_removal && (!self.is_insert() || self.row.is_static(table))
    }

    /// Whether the statement deletes each static column that it names, or sets it to null.
    pub(crate) fn clears_statics(&self, table: &SiblingsTable) -> bool {
        let is_regular = |name: &Name| !table.statics.contains(&name.text);
        let is_whole = |target: &Target| matches!(target, Target::Column(_));
        let is_null = |term: &Term| term.kind == TermKind::Literal(Literal::Null);
        match &self.statement {
            BatchStatement::Insert(insert) => {
                let mut values = insert.columns.iter().zip(&insert.values);
                insert.json.is_none()
                    && values.all(|(name, term)| is_regular(name) || is_null(term))
            }
            BatchStatement::Update(update) => update.assignments.iter().all(|assignment| {
                let clears = matches!(&assignment.change, Change::Set(term) if is_null(term));
                is_regular(assignment.target.column()) || (clears && is_whole(&assignment.target))
            }),
            BatchStatement::Delete(delete) => {
                delete.targets.iter().all(|target| is_regular(target.column()) || is_whole(target))
            }
            BatchStatement::Check(_) => false,
        }
    }

    /// Returns the same write without RETURNING, which needs the permission SELECT.
    pub(crate) fn without_returning(&self) -> Self {
        let mut plain = self.clone();
        if let Some((_, returning)) = clauses(&mut plain.statement) {
            returning.clear();
        }
        plain
    }

    /// Returns the statement to send, with `context` added if there is one.
    pub(crate) fn text(&self, context: Option<&Bytes>) -> String {
        let mut statement = self.statement.clone();
        if let Some(context) = context {
            add_context(&mut statement, context);
        }
        statement.to_string()
    }
}

/// The table that a statement of a batch writes or tests.
pub(crate) fn table_in_batch(statement: &BatchStatement) -> &Qualified {
    match statement {
        BatchStatement::Insert(insert) => &insert.table,
        BatchStatement::Update(update) => &update.table,
        BatchStatement::Delete(delete) => &delete.table,
        BatchStatement::Check(check) => &check.table,
    }
}

/// Whether a write has a condition. Neither it nor the rest of its batch may then have a context.
pub(crate) fn is_conditional(statement: &BatchStatement) -> bool {
    match statement {
        BatchStatement::Insert(insert) => insert.if_not_exists,
        BatchStatement::Update(update) => update.condition.is_some(),
        BatchStatement::Delete(delete) => delete.condition.is_some(),
        BatchStatement::Check(_) => true,
    }
}

/// Whether a write can add a version to a row that has a context. A DELETE of rows adds none, and
/// a key with `uuid()` or `now()` is new.
pub(crate) fn may_outdate(statement: &BatchStatement, table: &SiblingsTable) -> bool {
    let is_new_key = |(name, term): (&Name, &Term)| {
        let is_key = table.key.iter().any(|column| column.name == name.text);
        is_key && ["uuid()", "now()"].contains(&term.to_string().as_str())
    };
    match statement {
        BatchStatement::Insert(insert) if table.statics.is_empty() => {
            !insert.columns.iter().zip(&insert.values).any(is_new_key)
        }
        BatchStatement::Delete(delete) => !delete.targets.is_empty(),
        BatchStatement::Check(_) => false,
        _ => true,
    }
}

/// Adds a context to a write.
pub(crate) fn add_context(statement: &mut BatchStatement, context: &Bytes) {
    if let Some((using, _)) = clauses(statement) {
        using.attributes.push(Attribute::Context(Literal::Blob(context.clone()).into()));
    }
}

/// Adds `USING CONTEXT null` to an UPDATE or a DELETE of columns that has no context. Returns
/// whether it is one. Any other write would change its meaning, or needs no context.
pub(crate) fn add_null_context(statement: &mut BatchStatement) -> bool {
    let using = match statement {
        BatchStatement::Update(update) => &mut update.using,
        BatchStatement::Delete(delete) if !delete.targets.is_empty() => &mut delete.using,
        _ => return false,
    };
    let lacks_context = using.context().is_none();
    using.attributes.extend(lacks_context.then(|| Attribute::Context(Literal::Null.into())));
    lacks_context
}

/// Returns the bind marker in a statement's `USING CONTEXT ?`.
pub(crate) fn context_marker(statement: &mut Statement) -> Option<&mut Term> {
    let using = match statement {
        Statement::Select(select) => &mut select.using,
        Statement::Insert(insert) => &mut insert.using,
        Statement::Update(update) => &mut update.using,
        Statement::Delete(delete) => &mut delete.using,
        _ => return None,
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

/// Returns the USING and RETURNING clauses of a write. A CHECK has neither.
pub(super) fn clauses(
    statement: &mut BatchStatement,
) -> Option<(&mut sql::Using, &mut Vec<Selection>)> {
    Some(match statement {
        BatchStatement::Insert(insert) => (&mut insert.using, &mut insert.returning),
        BatchStatement::Update(update) => (&mut update.using, &mut update.returning),
        BatchStatement::Delete(delete) => (&mut delete.using, &mut delete.returning),
        BatchStatement::Check(_) => return None,
    })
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

/// Whether the selector is or contains `context()`.
fn names_context(selector: &Selector) -> bool {
    let is_it = |one: &Selector| matches!(one, Selector::Call { function, .. } if function.name.text == "context");
    selector.has(&is_it)
}

fn key_of_insert(insert: &Insert, table: &SiblingsTable) -> Option<Vec<Bytes>> {
    if insert.json.is_some() {
        return key_of_json(&json_object(insert)?, table);
    }
    if insert.columns.len() != insert.values.len() {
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

/// Returns the object of INSERT JSON, by column name.
fn json_object(insert: &Insert) -> Option<Map<String, Json>> {
    let TermKind::Literal(Literal::Text(text)) = &insert.values.first()?.kind else { return None };
    let object: Map<String, Json> = serde_json::from_str(text).ok()?;
    let column = |name: &str| {
        let unquoted = name.strip_prefix('"').and_then(|it| it.strip_suffix('"'));
        unquoted.map_or_else(|| name.to_lowercase(), str::to_owned)
    };
    Some(object.into_iter().map(|(name, json)| (column(&name), json)).collect())
}

/// Whether the write is an INSERT JSON that sets or clears a static column.
fn has_static_json(statement: &BatchStatement, table: &SiblingsTable) -> bool {
    let BatchStatement::Insert(insert @ Insert { json: Some(missing), .. }) = statement else {
        return false;
    };
    let is_named = |name: &String| json_object(insert).is_some_and(|it| it.contains_key(name));
    table.statics.iter().any(|name| *missing == Missing::Null || is_named(name))
}

fn key_of_json(object: &Map<String, Json>, table: &SiblingsTable) -> Option<Vec<Bytes>> {
    let member = |column: &KeyColumn| object.get(&column.name).filter(|json| !json.is_null());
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
