//! Splits a WHERE clause into key restrictions and per-row filters.
//!
//! ```text
//! k = 1 AND c > 2 AND d = 3 AND v = 'x'     keys: k = 1 AND c > 2; filter: d = 3 AND v = 'x'
//! c = 2 AND v = 'x'                         keys: all; filter: both relations
//! ```
//!
//! A SELECT that needs a filter but lacks ALLOW FILTERING is rejected with Cassandra's message,
//! unless indexes serve the filter (see `index`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use schema::{Analyzer, Column, ColumnKind, IndexId, Table};
use sql::{Comparison, Name, OrderBy, Relation, Select, Subject, Test};
use types::CqlType;
use types::key::TERMINATOR_BYTES;

use super::index::{is_served, refusal};
use super::relations::{Kind, Reader, columns_of_tuple};
use super::{Choice, Limit};
use crate::bind::{BoundValues, Expression, Markers};
use crate::budget::PLAN_BYTES_MAX;
use crate::column;
use crate::error::{FilterError, PlanError};
use crate::filter::{Filter, Predicate, RowTest, comparable};
use crate::functions::Calls;
use crate::key::KeyPlan;
use crate::like::LikePattern;
use crate::project::{Projection, ResolvedSelector, ValueSource};
use crate::using::Verb;
use crate::view;

/// The relations that are not key restrictions, before values are bound.
#[derive(Debug, Clone, Default)]
pub(crate) struct FilterPlan {
    tests: Vec<TestPlan>,
}

/// A predicate on one column, or on several columns compared as a tuple.
#[derive(Debug, Clone)]
struct TestPlan {
    of: Vec<ResolvedSelector>,
    wanted: PredicatePlan,
    is_negated: bool,
    /// The index of the tested value, and its text options.
    index: Option<IndexId>,
    analyzer: Analyzer,
}

#[derive(Debug, Clone)]
enum PredicatePlan {
    /// One of these values.
    Choice(Choice),
    /// A lower bound.
    Lower(Limit),
    /// An upper bound.
    Upper(Limit),
    /// A collection with this element, or a map with this value.
    Element(Expression),
    /// A map with this key.
    Key(Expression),
    /// A map with this key and value.
    Entry(Expression, Expression),
    /// A LIKE pattern.
    Like { pattern: Expression, has_sasi: bool, may_scan: bool },
    /// Null.
    Null,
}

/// A relation and the columns that it restricts. A `token()` relation has no columns. A UDT field
/// is treated as a separate column.
pub(super) struct ResolvedRelation<'r> {
    pub(super) relation: &'r Relation,
    pub(super) columns: Vec<Column>,
    /// The selectors that read those columns from a row.
    of: Vec<ResolvedSelector>,
    way: RelationKind,
}

/// The kind of a relation, which determines the other relations allowed on the same column.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum RelationKind {
    /// `=` or IN, which excludes all other relations.
    Choice,
    /// A lower bound, which can be combined with one upper bound.
    Lower,
    Upper,
    /// CONTAINS or a map entry. Any number of these can be combined.
    Part,
    /// `!=`, NOT IN, LIKE or a test for null, which can be combined with any relation.
    Free,
}

/// The maximum number of predicates per statement. Each is evaluated on every row.
const TESTS_MAX: usize = 1_000;

impl KeyPlan {
    /// Plans the key restrictions and the filter of a SELECT.
    ///
    /// # Errors
    /// Returns [`FilterError::Needed`] or [`FilterError::NeedsIndex`] if there is no ALLOW
    /// FILTERING, and indexes do not serve the filter.
    pub(crate) fn of_select(
        table: &Arc<Table>,
        select: &Select,
        markers: &mut Markers,
    ) -> Result<(Self, FilterPlan), PlanError> {
        let restricted =
            select.relations.iter().map(|relation| ResolvedRelation::new(table, relation, markers));
        let restricted = restricted.collect::<Result<Vec<_>, _>>()?;
        restricted.iter().try_for_each(|relation| relation.check_indexes(table))?;
        let names_key = keys_among(table, &restricted);
        let is_ordered = select.order_by.iter().any(|it| matches!(it, OrderBy::Column { .. }));
        if select.allow_filtering || is_served(table, &restricted, &names_key) {
            if is_ordered && !select.allow_filtering {
                return Err(PlanError::OrderByOfIndex);
            }
            check_contradictions(&restricted)?;
            return Self::with_filter(table, select, (&restricted, &names_key), markers);
        }
        // `of_relations` rejects invalid restrictions on key columns.
        let is_of_key: Vec<_> = restricted.iter().map(ResolvedRelation::is_of_key).collect();
        let has_free = restricted.iter().any(|it| it.way == RelationKind::Free);
        match Self::with_filter(table, select, (&restricted, &is_of_key), markers) {
            Err(PlanError::ClusteringGap { .. }) if has_free => Err(FilterError::Needed.into()),
            Ok((key, filter)) if filter.is_empty() => Ok((key, filter)),
            Ok(_) | Err(PlanError::Filter(FilterError::Needed)) if is_ordered => {
                Err(FilterError::Needed.into())
            }
            Ok(_) | Err(PlanError::Filter(FilterError::Needed)) => {
                Err(refusal(table, marked(&restricted, &names_key, false)).into())
            }
            Err(error) => Err(error),
        }
    }

    /// Plans the relations that `names_key` marks as key restrictions, and the rest as a filter.
    fn with_filter(
        table: &Arc<Table>,
        select: &Select,
        (restricted, names_key): (&[ResolvedRelation<'_>], &[bool]),
        markers: &mut Markers,
    ) -> Result<(Self, FilterPlan), PlanError> {
        let of_key = marked(restricted, names_key, true).map(|it| it.relation);
        let key = Self::of_relations(table, of_key, Verb::Select, markers)?;
        let filtered = marked(restricted, names_key, false);
        Ok((key, FilterPlan::new(table, filtered, select.allow_filtering, markers)?))
    }
}

/// Returns the relations whose mark is `wanted`.
fn marked<'a, 'r>(
    restricted: &'a [ResolvedRelation<'r>],
    marks: &'a [bool],
    wanted: bool,
) -> impl Iterator<Item = &'a ResolvedRelation<'r>> {
    restricted.iter().zip(marks).filter(move |(_, mark)| **mark == wanted).map(|(it, _)| it)
}

impl<'r> ResolvedRelation<'r> {
    fn new(table: &Table, relation: &'r Relation, markers: &Markers) -> Result<Self, PlanError> {
        let columns = match &relation.subject {
            Subject::Column(name) => vec![column::named(table, name)?.clone()],
            Subject::Tuple(names) => columns_of_tuple(table, names)?.1,
            Subject::Token(_) => Vec::new(),
            Subject::Element { column, .. } => vec![column::named(table, column)?.clone()],
            Subject::Field { column, field } => {
                let whole = column::named(table, column)?;
                markers.count(&whole.name, &whole.ty)?;
                let (column, shown) = field_of(whole, field)?;
                let columns = vec![column];
                return Ok(Self {
                    relation,
                    way: RelationKind::of(relation),
                    columns,
                    of: vec![shown],
                });
            }
        };
        columns.iter().try_for_each(|column| markers.count(&column.name, &column.ty))?;
        let of = columns.iter().filter_map(ResolvedSelector::of_column).collect();
        Ok(Self { relation, way: RelationKind::of(relation), columns, of })
    }

    /// Whether the relation compares only primary key columns.
    fn is_of_key(&self) -> bool {
        let is_key = |column: &Column| {
            matches!(column.kind, ColumnKind::Partition(_) | ColumnKind::Clustering(..))
        };
        let compares = !matches!(self.way, RelationKind::Part | RelationKind::Free);
        self.columns.iter().all(|column| compares && is_key(column))
    }

    /// Returns the first column's position in the clustering key, if it is a clustering column.
    pub(super) fn clustering(&self) -> Option<usize> {
        match self.columns.first()?.kind {
            ColumnKind::Clustering(at, _) => Some(at.into()),
            _ => None,
        }
    }
}

impl RelationKind {
    /// Classifies a relation.
    fn of(relation: &Relation) -> Self {
        match &relation.test {
            _ if matches!(relation.subject, Subject::Element { .. }) => Self::Part,
            Test::Contains(_) | Test::ContainsKey(_) => Self::Part,
            Test::Compare(Comparison::NotEqual, _)
            | Test::NotIn(_)
            | Test::Like(_)
            | Test::IsNull
            | Test::IsNotNull => Self::Free,
            Test::Compare(Comparison::Greater | Comparison::GreaterOrEqual, _) => Self::Lower,
            Test::Compare(Comparison::Less | Comparison::LessOrEqual, _) => Self::Upper,
            Test::Compare(Comparison::Equal, _) | Test::In(_) => Self::Choice,
        }
    }
}

/// Rejects conflicting relations on the same column.
fn check_contradictions(restricted: &[ResolvedRelation<'_>]) -> Result<(), PlanError> {
    let mut ways: BTreeMap<&str, BTreeSet<RelationKind>> = BTreeMap::new();
    for ResolvedRelation { columns, way, .. } in restricted {
        for column in columns {
            let others = ways.entry(&column.name).or_default();
            let goes = match way {
                RelationKind::Free => continue,
                RelationKind::Choice => others.is_empty(),
                RelationKind::Lower => others.iter().all(|other| *other == RelationKind::Upper),
                RelationKind::Upper => others.iter().all(|other| *other == RelationKind::Lower),
                RelationKind::Part => others.iter().all(|other| *other == RelationKind::Part),
            };
            if !goes {
                return Err(PlanError::RestrictedTwice { column: column.name.clone() });
            }
            others.insert(*way);
        }
    }
    Ok(())
}

/// Marks the relations that can serve as key restrictions. `token()` relations always can. If `=`
/// and IN cover the full partition key, so can these, a clustering prefix of `=` and IN, and one
/// slice.
fn keys_among(table: &Table, restricted: &[ResolvedRelation<'_>]) -> Vec<bool> {
    let chooses_partition = |it: &ResolvedRelation<'_>| {
        let is_partition = |column: &Column| matches!(column.kind, ColumnKind::Partition(_));
        it.way == RelationKind::Choice && it.columns.first().is_some_and(is_partition)
    };
    let chosen = restricted.iter().filter(|it| chooses_partition(it)).count();
    let is_whole = chosen == table.partition_key().count();
    let names_key = |(it, is_prefix): (&ResolvedRelation<'_>, bool)| {
        it.columns.is_empty() || (is_whole && (is_prefix || chooses_partition(it)))
    };
    restricted.iter().zip(clustering_prefix(restricted)).map(names_key).collect()
}

/// Marks the `=` and IN relations on a prefix of the clustering key, and one slice after them.
pub(super) fn clustering_prefix(restricted: &[ResolvedRelation<'_>]) -> Vec<bool> {
    let mut is_prefix = vec![false; restricted.len()];
    let mut clustering: Vec<(usize, usize)> = restricted
        .iter()
        .enumerate()
        .filter_map(|(number, it)| Some((it.clustering()?, number)))
        .collect();
    clustering.sort_unstable();
    let mut next = 0;
    let mut has_slice = false;
    for (first, number) in clustering {
        let ResolvedRelation { way, columns, .. } = &restricted[number];
        match way {
            RelationKind::Choice if first == next && !has_slice => next += columns.len(),
            RelationKind::Lower | RelationKind::Upper if first == next => has_slice = true,
            _ => continue,
        }
        is_prefix[number] = true;
    }
    is_prefix
}

impl FilterPlan {
    fn new<'a, 'r: 'a>(
        table: &Table,
        restricted: impl Iterator<Item = &'a ResolvedRelation<'r>>,
        may_scan: bool,
        markers: &mut Markers,
    ) -> Result<Self, PlanError> {
        let mut tests = Vec::new();
        for restricted in restricted {
            if tests.len() == TESTS_MAX {
                return Err(FilterError::TooMany { max: TESTS_MAX }.into());
            }
            tests.push(TestPlan::new(table, restricted, may_scan, markers)?);
        }
        Ok(Self { tests })
    }

    /// Adds the WHERE clause of the definition, if `table` is a materialized view.
    pub(crate) fn within_view(
        mut self,
        table: &Table,
        markers: &mut Markers,
    ) -> Result<Self, PlanError> {
        let Some(source) = &table.view_of else { return Ok(self) };
        let relations = view::relations(source)?;
        let mut restricted = Vec::new();
        for relation in &relations {
            // A tuple names clustering columns of the base table, which the view may reorder.
            let resolved = ResolvedRelation::new(&source.base, relation, markers)?;
            let own = resolved.columns.iter().filter_map(|column| table.column_by_id(column.id));
            let of = own.filter_map(ResolvedSelector::of_column).collect();
            restricted.push(ResolvedRelation { of, ..resolved });
        }
        check_contradictions(&restricted)?;
        self.tests.extend(Self::new(table, restricted.iter(), true, markers)?.tests);
        Ok(self)
    }

    /// Whether there are no predicates.
    pub(crate) fn is_empty(&self) -> bool {
        self.tests.is_empty()
    }

    /// Whether the filter gives the same result for all rows of a CQL partition.
    pub(crate) fn is_of_partitions(&self, shown: &Projection) -> bool {
        let mut tested = self.tests.iter().flat_map(|test| &test.of);
        tested.all(|it| matches!(it.of, ValueSource::Partition(_)) || shown.is_of_static(&it.of))
    }

    /// Whether the filter reads static columns.
    pub(crate) fn tests_static(&self, shown: &Projection) -> bool {
        let mut tested = self.tests.iter().flat_map(|test| &test.of);
        tested.any(|it| shown.is_of_static(&it.of))
    }

    /// Binds the predicates that are the same in every request. Returns `None` if there are none.
    pub(crate) fn bind_constants(&self) -> Option<Filter> {
        let constant = |test: &TestPlan| {
            let values = BoundValues::default().calling(Calls::new(0, 0, PLAN_BYTES_MAX));
            let bound = test.bind(&values).ok()?;
            (!values.calls()?.is_volatile()).then_some(bound)
        };
        let tests: Vec<_> = self.tests.iter().filter_map(constant).collect();
        (!tests.is_empty()).then(|| Filter::new(tests))
    }

    /// Binds the request's values. Returns `None` if there are no predicates.
    pub(crate) fn bind(&self, values: &BoundValues<'_>) -> Result<Option<Filter>, PlanError> {
        let tests = self.tests.iter().map(|test| test.bind(values));
        let tests = tests.collect::<Result<Vec<_>, _>>()?;
        Ok((!tests.is_empty()).then(|| Filter::new(tests)))
    }
}

impl TestPlan {
    /// Plans one relation. `may_scan` is set if the statement has ALLOW FILTERING.
    fn new(
        table: &Table,
        restricted: &ResolvedRelation<'_>,
        may_scan: bool,
        markers: &mut Markers,
    ) -> Result<Self, PlanError> {
        let ResolvedRelation { relation, columns, of, .. } = restricted;
        let wanted = match (&columns[..], &relation.subject, &relation.test) {
            ([column], Subject::Element { key, .. }, test) => {
                let (of_key, of_value) = entry_of(column)?;
                let Test::Compare(Comparison::Equal, value) = test else {
                    return Err(FilterError::MapEntry.into());
                };
                let key = markers.expression(key, &format!("key({})", column.name), of_key)?;
                let name = format!("value({})", column.name);
                PredicatePlan::Entry(key, markers.expression(value, &name, of_value)?)
            }
            ([column], _, Test::Contains(term)) => {
                let name = format!("value({})", column.name);
                PredicatePlan::Element(markers.expression(term, &name, element_of(column)?)?)
            }
            ([column], _, Test::ContainsKey(term)) => {
                let CqlType::Map(key, _) = column.ty.thawed() else {
                    return Err(FilterError::NoKeys { column: column.name.clone() }.into());
                };
                PredicatePlan::Key(markers.expression(
                    term,
                    &format!("key({})", column.name),
                    key,
                )?)
            }
            ([column], _, Test::Like(term)) => {
                if !matches!(column.ty, CqlType::Text | CqlType::Ascii) {
                    return Err(FilterError::Like { relation: relation.to_string() }.into());
                }
                let pattern = markers.expression(term, &column.name, &column.ty)?;
                let has_sasi = restricted.serving_class(table).is_some();
                PredicatePlan::Like { pattern, has_sasi, may_scan }
            }
            ([_], _, Test::IsNull | Test::IsNotNull) => PredicatePlan::Null,
            (columns, _, test) => {
                columns.iter().try_for_each(|column| check_comparison(column, test))?;
                match Reader::new(table, Verb::Select, markers).kind(columns, relation)? {
                    Kind::Choice(allowed) => {
                        PredicatePlan::Choice(Choice { width: columns.len(), allowed })
                    }
                    Kind::Lower(limit) => PredicatePlan::Lower(limit),
                    Kind::Upper(limit) => PredicatePlan::Upper(limit),
                }
            }
        };
        let is_negated = matches!(
            relation.test,
            Test::Compare(Comparison::NotEqual, _) | Test::NotIn(_) | Test::IsNotNull
        );
        let index = restricted.index(table);
        let analyzer = index.map(|index| index.analyzer).unwrap_or_default();
        let index = index.map(|index| index.id);
        Ok(Self { of: of.clone(), wanted, is_negated, index, analyzer })
    }

    fn bind(&self, values: &BoundValues<'_>) -> Result<RowTest, PlanError> {
        let part = |kind: &CqlType, value: &Expression| {
            let mut out = Vec::new();
            self.encode(kind, &value.bind_value(values)?, &mut out)?;
            values.spend(out.len())?;
            Ok::<_, PlanError>(out)
        };
        let passes = match &self.wanted {
            PredicatePlan::Choice(choice) => {
                let each = choice.bind(values)?;
                let each = each.iter().map(|it| self.joined(it, values));
                Predicate::Among(each.collect::<Result<_, _>>()?)
            }
            PredicatePlan::Lower(limit) => {
                Predicate::Above(self.bound(limit, values)?, limit.is_inclusive)
            }
            PredicatePlan::Upper(limit) => {
                Predicate::Below(self.bound(limit, values)?, limit.is_inclusive)
            }
            PredicatePlan::Element(value) => Predicate::Element(part(value.kind(), value)?),
            PredicatePlan::Key(key) => Predicate::Key(part(key.kind(), key)?),
            PredicatePlan::Entry(key, value) => {
                Predicate::Entry(part(key.kind(), key)?, part(value.kind(), value)?)
            }
            PredicatePlan::Like { pattern, has_sasi, may_scan } => {
                let passes = self.like(&pattern.bind_value(values)?, *has_sasi, values)?;
                if *has_sasi && !may_scan && matches!(passes, Predicate::Like(_)) {
                    return Err(FilterError::LikePattern { column: pattern.name().into() }.into());
                }
                passes
            }
            PredicatePlan::Null => Predicate::Null,
        };
        let Self { is_negated, analyzer, .. } = *self;
        let is_searchable = !is_negated && !matches!(passes, Predicate::Like(_) | Predicate::Null);
        let index = self.index.filter(|_| is_searchable);
        Ok(RowTest { of: self.of.clone(), passes, is_negated, index, analyzer })
    }

    /// Binds a LIKE pattern. `'text'` and `'prefix%'` become predicates that an index can search.
    /// As in Cassandra, a SASI index takes an inner `%` of those for an ordinary character.
    fn like(
        &self,
        pattern: &[u8],
        has_sasi: bool,
        values: &BoundValues<'_>,
    ) -> Result<Predicate, PlanError> {
        let prefix = pattern.strip_suffix(b"%");
        let text = prefix.unwrap_or(pattern);
        let is_open = if has_sasi { text.starts_with(b"%") } else { text.contains(&b'%') };
        if is_open || pattern == b"%" {
            let pieces = pattern.split(|byte| *byte == b'%').map(|piece| {
                values.spend(piece.len())?;
                Ok(String::from_utf8_lossy(&self.analyzer.fold(piece)).into_owned())
            });
            let pieces = pieces.collect::<Result<_, PlanError>>()?;
            return Ok(Predicate::Like(LikePattern::new(pieces)));
        }
        let mut encoded = self.joined(&[text], values)?;
        if prefix.is_none() {
            return Ok(Predicate::Among([encoded].into()));
        }
        encoded.truncate(encoded.len() - TERMINATOR_BYTES);
        Ok(Predicate::Prefix(encoded))
    }

    /// Appends the order-preserving encoding of an operand, which is folded but not split.
    fn encode(&self, kind: &CqlType, operand: &[u8], out: &mut Vec<u8>) -> Result<(), PlanError> {
        comparable(kind, &self.analyzer.for_type(kind).fold(operand), out)
    }

    fn bound(&self, limit: &Limit, values: &BoundValues<'_>) -> Result<Vec<u8>, PlanError> {
        self.joined(&limit.values.bind(limit.width, values)?, values)
    }

    /// Concatenates the order-preserving encodings of the column values.
    fn joined(
        &self,
        parts: &[impl AsRef<[u8]>],
        values: &BoundValues<'_>,
    ) -> Result<Vec<u8>, PlanError> {
        let mut joined = Vec::new();
        for (shown, value) in self.of.iter().zip(parts) {
            self.encode(&shown.kind, value.as_ref(), &mut joined)?;
        }
        values.spend(joined.len())?;
        Ok(joined)
    }
}

/// Rejects a comparison or IN that the column's type does not support.
fn check_comparison(column: &Column, test: &Test) -> Result<(), PlanError> {
    let operator = match test {
        Test::Compare(comparison, _) => comparison.to_string(),
        Test::In(_) => "IN".to_owned(),
        Test::NotIn(_) => "NOT IN".to_owned(),
        // `Reader::kind` rejects the others.
        _ => return Ok(()),
    };
    if column.ty.is_unfrozen_collection() {
        let (column, kind) = (column.name.clone(), column.ty.clone());
        return Err(FilterError::Collection { column, kind, operator }.into());
    }
    if matches!(column.ty, CqlType::User(_)) {
        let (column, kind) = (column.name.clone(), column.ty.clone());
        return Err(FilterError::UserType { column, kind }.into());
    }
    let is_slice = matches!(test, Test::Compare(comparison, _)
        if !matches!(comparison, Comparison::Equal | Comparison::NotEqual));
    if is_slice && !column.ty.is_ordered() {
        return Err(FilterError::NoOrder.into());
    }
    Ok(())
}

/// Represents a UDT field as a regular column.
pub(crate) fn field_of(
    column: &Column,
    field: &Name,
) -> Result<(Column, ResolvedSelector), PlanError> {
    let place = match column.ty.thawed() {
        CqlType::User(user) => user.place_of(&field.text).map(|at| (at, user.kinds[at].clone())),
        _ => None,
    };
    let (Some((place, ty)), Some(shown)) = (place, ResolvedSelector::of_column(column)) else {
        let (name, kind, field) = (column.name.clone(), column.ty.clone(), field.text.clone());
        return Err(PlanError::NoField { name, kind, field });
    };
    let name = format!("{}.{}", column.name, field.text);
    let of = ValueSource::Field(Box::new(shown), place);
    let own = Column { name, kind: ColumnKind::Regular, ty: ty.clone(), id: column.id };
    Ok((own, ResolvedSelector { kind: ty, of }))
}

/// Returns the key and value types of a map column that supports entry predicates.
fn entry_of(column: &Column) -> Result<(&CqlType, &CqlType), FilterError> {
    let name = || column.name.clone();
    match (&column.ty, column.ty.thawed()) {
        (CqlType::Map(key, value), _) => Ok((key, value)),
        (_, CqlType::Map(..)) => Err(FilterError::FrozenMap { column: name() }),
        (_, CqlType::List(_)) => Err(FilterError::ListEntry { column: name() }),
        _ => Err(FilterError::NoMap { column: name() }),
    }
}

/// Returns the element type of a list or set, or the value type of a map.
pub(crate) fn element_of(column: &Column) -> Result<&CqlType, FilterError> {
    match column.ty.thawed() {
        CqlType::List(of) | CqlType::Set(of) | CqlType::Map(_, of) => Ok(of),
        _ => Err(FilterError::NoElements { column: column.name.clone() }),
    }
}
