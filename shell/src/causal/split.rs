//! Splits an update with `IN` into one statement per row, because a context covers only one row.
//!
//! The rows of each CQL partition are sent as one batch, so they change atomically. A DELETE of
//! whole rows needs no contexts, and is not split.

use std::collections::BTreeMap;

use bytes::Bytes;
use driver::Row;
use sql::{
    Attribute, Batch, BatchKind, BatchStatement, Comparison, Function, InList, Name, Relation,
    Subject, Term, TermKind, Test, Tone,
};

use super::SiblingsTable;
use super::rewrite::{clauses, is_conditional, key_of_relations};

/// The most rows that a statement is split into: the nodes' default limit for `IN`.
const ROWS_MAX: usize = 10_000;

/// The most bytes that it is split into: the nodes' default limit for what a statement writes.
const BYTES_MAX: usize = 64 << 20;

/// A longer key may exceed the nodes' limit of 64 KiB once it is encoded.
const KEY_BYTES_MAX: usize = 60 << 10;

/// A statement's text, cut at each call of `uuid()`, `now()` or another function of the clock.
///
/// The server evaluates a call once for all rows, so it must become a constant before a split.
pub(crate) struct ChangingCalls {
    /// Each call, after the text before it.
    calls: Vec<(String, &'static str)>,
    rest: String,
}

impl ChangingCalls {
    /// Finds the calls in a printed statement.
    pub(crate) fn of(text: &str) -> Self {
        let mut calls = Vec::new();
        let mut rest = String::new();
        for (tone, part) in sql::tones(text) {
            match (tone == Tone::Function).then(|| Function::find(part)).flatten() {
                Some(it) if it.is_changing() => calls.push((std::mem::take(&mut rest), it.name)),
                _ => rest.push_str(part),
            }
        }
        Self { calls, rest }
    }

    /// Returns the SELECT that evaluates the calls, if there are any.
    pub(crate) fn select(&self) -> Option<String> {
        let calls: Vec<_> = self.calls.iter().map(|(_, name)| format!("{name}()")).collect();
        (!calls.is_empty()).then(|| format!("SELECT {}", calls.join(", ")))
    }

    /// Returns the statement with the result of that SELECT, as in `blob_as_uuid(0x…)`.
    pub(crate) fn with_values(&self, values: &Row) -> Option<String> {
        let mut text = self.calls.first()?.0.clone();
        let following = self.calls.iter().skip(1).map(|(before, _)| before).chain([&self.rest]);
        for (place, after) in following.enumerate() {
            let kind = values.columns().get(place)?.kind.as_ref()?;
            let value = sql::Literal::Blob(values.raw(place)?.clone());
            text.extend([format!("blob_as_{kind}({value})").as_str(), after.strip_prefix("()")?]);
        }
        Some(text)
    }
}

/// Wraps a write in a batch, which takes over its consistency level.
pub(crate) fn as_batch(mut statement: BatchStatement) -> Batch {
    let mut using = sql::Using::default();
    if let Some((own, _)) = clauses(&mut statement) {
        let levels = own.attributes.extract_if(.., |it| matches!(it, Attribute::Consistency(..)));
        using.attributes.extend(levels);
    }
    Batch { kind: BatchKind::Unlogged, using, statements: vec![statement], is_one_insert: false }
}

/// Whether a write is an update with `IN`.
pub(crate) fn has_in(statement: &BatchStatement) -> bool {
    let is_in = |relation: &Relation| matches!(relation.test, Test::In(_));
    relations(&mut statement.clone()).is_some_and(|all| all.iter().any(is_in))
}

/// Returns one statement for each CQL partition of an update, if [`by_row`] can split it.
pub(crate) fn by_partition(
    statement: &BatchStatement,
    table: &SiblingsTable,
) -> Option<impl Iterator<Item = BatchStatement> + use<>> {
    let is_of_partition = |relation: &Relation| {
        let Subject::Column(name) = &relation.subject else { return false };
        table.key[..table.partition].iter().any(|column| column.name == name.text)
    };
    let mut bare = statement.clone();
    let (rows, mut clustering) = take_rows(&mut bare, table)?;
    clustering.retain(|it| !is_of_partition(it));
    let mut partitions = BTreeMap::new();
    for (key, mut row) in rows {
        row.retain(is_of_partition);
        partitions.insert(key[..table.partition].to_vec(), row);
    }
    Some(partitions.into_values().filter_map(move |partition| {
        let mut statement = bare.clone();
        *relations(&mut statement)? = [&partition[..], &clustering].concat();
        Some(statement)
    }))
}

/// Returns one statement for each row of an update, if it names its rows by constants.
pub(crate) fn by_row(
    statement: &BatchStatement,
    table: &SiblingsTable,
) -> Option<impl Iterator<Item = BatchStatement> + use<>> {
    let mut bare = statement.clone();
    let (rows, _) = take_rows(&mut bare, table)?;
    // The rows of a CQL partition share its static columns, so only the first row writes them.
    let is_regular = |name: &Name| !table.statics.contains(&name.text);
    let mut regular = bare.clone();
    let has_regular = match &mut regular {
        BatchStatement::Update(update) => {
            update.assignments.retain(|it| is_regular(it.target.column()));
            !update.assignments.is_empty()
        }
        BatchStatement::Delete(delete) => {
            delete.targets.retain(|it| is_regular(it.column()));
            !delete.targets.is_empty()
        }
        BatchStatement::Insert(_) | BatchStatement::Check(_) => false,
    };
    let partition = table.partition;
    let mut last: Vec<Bytes> = Vec::new();
    Some(rows.into_iter().filter_map(move |(key, row)| {
        let is_first = last != key[..partition];
        last = key[..partition].to_vec();
        let mut statement = if is_first || !has_regular { bare.clone() } else { regular.clone() };
        *relations(&mut statement)? = row;
        Some(statement)
    }))
}

/// The equalities that name each row, by its key. `IN (1, 1)` names its row once.
type Rows = BTreeMap<Vec<Bytes>, Vec<Relation>>;

/// Removes the WHERE clause of an update. Returns the rows that it names, and the clause.
fn take_rows(
    statement: &mut BatchStatement,
    table: &SiblingsTable,
) -> Option<(Rows, Vec<Relation>)> {
    let clause = std::mem::take(relations(statement)?);
    let rows_max = ROWS_MAX.min(BYTES_MAX / statement.to_string().len());
    let mut rows: Vec<Vec<Relation>> = vec![Vec::new()];
    for relation in &clause {
        let choices = choices(relation)?;
        if !(1..=rows_max).contains(&(rows.len() * choices.len())) {
            return None;
        }
        let pairs = rows.iter().flat_map(|row| choices.iter().map(move |it| [&row[..], &it[..]]));
        rows = pairs.map(|pair| pair.concat()).collect();
    }
    // The server must see an invalid key, so that it refuses the whole statement.
    let is_valid = |key: &Vec<Bytes>| {
        let bytes: usize = key.iter().map(Bytes::len).sum();
        bytes < KEY_BYTES_MAX && !(table.partition == 1 && key[0].is_empty())
    };
    let key_of = |row: &[Relation]| key_of_relations(row, table).filter(is_valid);
    let keyed = rows.into_iter().map(|row| Some((key_of(&row)?, row)));
    Some((keyed.collect::<Option<_>>()?, clause))
}

/// Returns the WHERE clause of a write of columns without IF, RETURNING and a context.
fn relations(statement: &mut BatchStatement) -> Option<&mut Vec<Relation>> {
    let (using, returning) = clauses(statement)?;
    let is_plain = returning.is_empty() && using.context().is_none();
    if !is_plain || is_conditional(statement) {
        return None;
    }
    match statement {
        BatchStatement::Update(update) => Some(&mut update.relations),
        BatchStatement::Delete(delete) if !delete.targets.is_empty() => Some(&mut delete.relations),
        _ => None,
    }
}

/// Returns the alternatives that a relation allows, each as equalities of single columns.
fn choices(relation: &Relation) -> Option<Vec<Vec<Relation>>> {
    let terms = match &relation.test {
        Test::Compare(Comparison::Equal, term) => std::slice::from_ref(term),
        Test::In(InList::Terms(terms)) => terms,
        _ => return None,
    };
    let equality = |(name, term): (&Name, &Term)| Relation {
        subject: Subject::Column(name.clone()),
        test: Test::Compare(Comparison::Equal, term.clone()),
        at: relation.at,
    };
    let choice = |term: &Term| match (&relation.subject, &term.kind) {
        (Subject::Column(name), _) => Some(vec![equality((name, term))]),
        (Subject::Tuple(names), TermKind::Tuple(terms)) if names.len() == terms.len() => {
            Some(names.iter().zip(terms).map(equality).collect())
        }
        _ => None,
    };
    terms.iter().map(choice).collect()
}
