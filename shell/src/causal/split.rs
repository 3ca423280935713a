//! Splits an update with `IN` into one statement per row, because a context covers only one row.
//!
//! The statements are sent as an unlogged batch. Like the original, it is checked as a whole, and
//! is atomic within each CQL partition. A DELETE of whole rows needs no contexts, and is not split.

use std::collections::{BTreeMap, BTreeSet};

use sql::{
    Attribute, Batch, BatchKind, BatchStatement, Change, Comparison, InList, Name, Relation,
    Statement, Subject, Term, TermKind, Test, Using,
};

use super::SiblingsTable;
use super::rewrite::key_of_relations;

/// The most rows that a statement is split into: the nodes' default limit for a batch.
const ROWS_MAX: usize = 10_000;

/// Wraps an update that may be split in a batch, which takes over its consistency level.
pub(crate) fn as_batch(statement: &Statement) -> Option<Batch> {
    let mut statement = match statement {
        Statement::Update(update) => BatchStatement::Update(update.clone()),
        Statement::Delete(delete) => BatchStatement::Delete(delete.clone()),
        _ => return None,
    };
    let (own, _) = clauses(&mut statement)?;
    let mut using = own.clone();
    using.attributes.retain(|it| matches!(it, Attribute::Consistency(..)));
    own.attributes.retain(|it| !matches!(it, Attribute::Consistency(..)));
    Some(Batch {
        kind: BatchKind::Unlogged,
        using,
        statements: vec![statement],
        is_one_insert: false,
    })
}

/// Returns one statement for each row of an update, if it names its rows by constants.
pub(crate) fn by_row(
    statement: &BatchStatement,
    table: &SiblingsTable,
    statics: &BTreeSet<String>,
) -> Option<Vec<BatchStatement>> {
    let mut bare = statement.clone();
    let mut rows: Vec<Vec<Relation>> = vec![Vec::new()];
    for relation in std::mem::take(clauses(&mut bare)?.1) {
        let choices = choices(&relation)?;
        if !(1..=ROWS_MAX).contains(&(rows.len() * choices.len())) {
            return None;
        }
        let pairs = rows.iter().flat_map(|row| choices.iter().map(move |it| [&row[..], &it[..]]));
        rows = pairs.map(|pair| pair.concat()).collect();
    }
    // `IN (1, 1)` writes its row once.
    let mut by_key = BTreeMap::new();
    for relations in rows {
        let key = key_of_relations(&relations, table)?;
        let mut statement = bare.clone();
        *clauses(&mut statement)?.1 = relations;
        by_key.insert(key, statement);
    }
    // The rows of a CQL partition share its static lists, which must grow only once.
    let mut partitions = BTreeSet::new();
    for (key, statement) in &mut by_key {
        if let BatchStatement::Update(update) = statement
            && !partitions.insert(key[..table.partition].to_vec())
        {
            update.assignments.retain(|it| {
                matches!(it.change, Change::Set(_)) || !statics.contains(&it.target.column().text)
            });
            if update.assignments.is_empty() {
                return None;
            }
        }
    }
    Some(by_key.into_values().collect())
}

/// Returns USING and WHERE of a write of columns without IF, RETURNING and a context.
fn clauses(statement: &mut BatchStatement) -> Option<(&mut Using, &mut Vec<Relation>)> {
    let (using, relations, condition, returning) = match statement {
        BatchStatement::Update(it) => {
            (&mut it.using, &mut it.relations, &it.condition, &it.returning)
        }
        BatchStatement::Delete(it) if !it.targets.is_empty() => {
            (&mut it.using, &mut it.relations, &it.condition, &it.returning)
        }
        _ => return None,
    };
    let is_plain = condition.is_none() && returning.is_empty() && using.context().is_none();
    is_plain.then_some((using, relations))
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
