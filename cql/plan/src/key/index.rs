//! Matches the relations of a filter with the table's secondary indexes.
//!
//! ```text
//! CREATE INDEX   one = (or IN with one term), CONTAINS, CONTAINS KEY or m[k] =
//! SAI            any number of those, IN, and ranges except on text
//! SASI           any number of =, ranges and LIKE
//! ```
//!
//! A filter needs no ALLOW FILTERING if indexes *serve* its relations as this table says. The class
//! of an index limits nothing else: any index can be searched for a relation on its target.

use schema::{Column, ColumnKind, Index, IndexClass, IndexTarget, Table};
use sql::{Comparison, InList, Literal, Name, Subject, Term, TermKind, Test};
use types::CqlType;

use super::filter::{ResolvedRelation, clustering_prefix};
use crate::error::FilterError;

/// An error suggests at most this many indexes.
const SUGGESTIONS_MAX: usize = 8;

impl ResolvedRelation<'_> {
    /// Returns the index to search for this relation. The filter folds text like that index.
    pub(super) fn index<'t>(&self, table: &'t Table) -> Option<&'t Index> {
        let (column, target) = self.target()?;
        let covers = |index: &&Index| {
            index.column == column.id && index.target == target && index.similarity.is_none()
        };
        let indexes = table.indexes.iter().filter(covers);
        // Their text options may differ, so the choice must not depend on the names of the indexes.
        indexes.min_by_key(|Index { class, .. }| {
            (!self.is_served_by(*class), *class != IndexClass::Sai, *class == IndexClass::Plain)
        })
    }

    /// Rejects any relation on an indexed vector, except a test for null.
    pub(super) fn check_indexes(&self, table: &Table) -> Result<(), FilterError> {
        if matches!(self.relation.test, Test::IsNull | Test::IsNotNull) {
            return Ok(());
        }
        let is_indexed = |column: &Column| {
            table.indexes.iter().any(|it| it.column == column.id && it.similarity.is_some())
        };
        if self.columns.iter().any(is_indexed) { Err(FilterError::VectorIndex) } else { Ok(()) }
    }

    /// Returns the column and the part of it that an index on this relation must cover.
    fn target(&self) -> Option<(&Column, IndexTarget)> {
        let [column] = &self.columns[..] else { return None };
        let target = match (&self.relation.subject, &self.relation.test) {
            (Subject::Field { .. }, _) => return None,
            (Subject::Element { .. }, _) => IndexTarget::Entries,
            (_, Test::Contains(_)) => IndexTarget::Values,
            (_, Test::ContainsKey(_)) => IndexTarget::Keys,
            _ => IndexTarget::Whole,
        };
        // A counter is the sum of its cells, so no stored cell has its value.
        (!column.ty.is_counter()).then_some((column, target))
    }

    /// Returns the class of the index that serves this relation without ALLOW FILTERING.
    pub(super) fn serving_class(&self, table: &Table) -> Option<IndexClass> {
        self.index(table).map(|index| index.class).filter(|class| self.is_served_by(*class))
    }

    fn is_served_by(&self, class: IndexClass) -> bool {
        let is_text = self.columns.iter().all(|it| matches!(it.ty, CqlType::Text | CqlType::Ascii));
        match &self.relation.test {
            Test::In(InList::Terms(terms)) if terms.len() == 1 => true,
            Test::Compare(Comparison::Equal, _) | Test::Contains(_) | Test::ContainsKey(_) => true,
            Test::Compare(Comparison::NotEqual, _)
            | Test::NotIn(_)
            | Test::IsNull
            | Test::IsNotNull => false,
            Test::Compare(..) if is_text => class == IndexClass::Sasi,
            Test::Compare(..) => class != IndexClass::Plain,
            Test::In(_) => class == IndexClass::Sai,
            Test::Like(_) => class == IndexClass::Sasi && is_text,
        }
    }

    /// Returns the statement that creates an index that serves this relation, if there can be one.
    fn create_index(&self, table: &Table) -> Option<String> {
        let (column, target) = self.target()?;
        // A SASI index would not serve such a pattern, or would change its meaning.
        if let Test::Like(Term { kind: TermKind::Literal(Literal::Text(text)), .. }) =
            &self.relation.test
            && (text.starts_with('%') || text.strip_suffix('%').unwrap_or(text).contains('%'))
        {
            return None;
        }
        let is_partition_key = matches!(column.kind, ColumnKind::Partition(_));
        if !column.ty.is_ordered() || (is_partition_key && table.partition_key().count() == 1) {
            return None;
        }
        let name = Name::from(column.name.as_str());
        let is_collection = column.ty.thawed().is_unfrozen_collection();
        let target = match (target, &column.ty) {
            (IndexTarget::Values, ty) if ty.is_unfrozen_collection() => format!("VALUES({name})"),
            (IndexTarget::Keys, CqlType::Map(..)) => format!("KEYS({name})"),
            (IndexTarget::Entries, CqlType::Map(..)) => format!("ENTRIES({name})"),
            (IndexTarget::Whole, CqlType::Frozen(_)) if is_collection => format!("FULL({name})"),
            (_, CqlType::User(_) | CqlType::Vector(..)) => return None,
            (IndexTarget::Whole, _) if !is_collection => name.to_string(),
            _ => return None,
        };
        if self.is_served_by(IndexClass::Sai) {
            return Some(create_sai_index(table, &target));
        }
        let class = "org.apache.cassandra.index.sasi.SASIIndex";
        let on = table_name(table);
        (!is_partition_key && self.is_served_by(IndexClass::Sasi))
            .then(|| format!("CREATE CUSTOM INDEX ON {on} ({target}) USING '{class}'"))
    }
}

/// Whether indexes serve the relations that `names_key` does not mark as key restrictions. There
/// must be at least one.
pub(super) fn is_served(
    table: &Table,
    restricted: &[ResolvedRelation<'_>],
    names_key: &[bool],
) -> bool {
    let filtered: Vec<_> = (0..restricted.len()).filter(|at| !names_key[*at]).collect();
    let are_served = |relations: &[usize]| {
        let classes = relations.iter().map(|at| restricted[*at].serving_class(table));
        classes.collect::<Option<Vec<_>>>().is_some_and(|classes| match classes[..] {
            [] => false,
            [_] => true,
            _ => !classes.contains(&IndexClass::Plain),
        })
    };
    // As in Cassandra, a prefix of the clustering key may narrow a search on other columns.
    let is_prefix = clustering_prefix(restricted);
    let others: Vec<_> = filtered.iter().copied().filter(|at| !is_prefix[*at]).collect();
    let has_clustering = others.iter().any(|at| restricted[*at].clustering().is_some());
    are_served(&filtered) || (!has_clustering && are_served(&others))
}

/// Returns the error for a filter without ALLOW FILTERING. It names the indexes that would serve
/// the filter, if there are such.
pub(super) fn refusal<'a, 'r: 'a>(
    table: &Table,
    filtered: impl Iterator<Item = &'a ResolvedRelation<'r>>,
) -> FilterError {
    let mut statements = Vec::new();
    // A plain index serves a relation only if it is the only one.
    let lacks_index = |it: &&ResolvedRelation<'_>| {
        it.serving_class(table).is_none_or(|class| class == IndexClass::Plain)
    };
    for relation in filtered.filter(lacks_index) {
        match relation.create_index(table) {
            Some(statement) if statements.contains(&statement) => {}
            Some(statement) if statements.len() < SUGGESTIONS_MAX => statements.push(statement),
            _ => return FilterError::Needed,
        }
    }
    if statements.is_empty() || table.view_of.is_some() || table.conflict.has_counters() {
        return FilterError::Needed;
    }
    FilterError::NeedsIndex { statements: statements.join("; ") }
}

/// Returns the statement that creates a storage-attached index.
pub(crate) fn create_sai_index(table: &Table, target: &str) -> String {
    format!("CREATE INDEX ON {} ({target}) USING 'sai'", table_name(table))
}

fn table_name(table: &Table) -> String {
    format!("{}.{}", Name::from(table.keyspace.as_str()), Name::from(table.name.as_str()))
}
