//! Plans the IF clause of a statement, and binds it to tests on rows.
//!
//! A condition on a static column tests the static row, and any other condition tests the row that
//! the statement names. Values are compared as in a filter, but null is a value too: it equals only
//! null, and it fails `<`, `<=`, `>`, `>=` and CONTAINS.

use std::borrow::Cow;
use std::collections::BTreeSet;

use schema::{Column, ColumnId, ColumnKind, Table};
use sql::{Comparison, Condition, InList, Relation, Selection, Subject, Term, Test, Using};
use types::CqlType;

use super::bind::{Bound, BoundValues, Expression, Markers};
use super::column;
use super::error::{ConditionError, FilterError, PlanError};
use super::filter::{Predicate, RowTest, comparable};
use super::key::{element_of, field_of};
use super::project::{ResolvedSelector, ValueSource, is_collection};

/// The encoding of an empty collection.
const NO_ELEMENTS: [u8; 4] = [0; 4];

/// The IF clause of a statement, before values are bound.
#[derive(Debug, Clone)]
pub(super) enum ConditionPlan {
    Exists,
    NotExists,
    /// Conditions on columns, those on regular columns first.
    Columns(Vec<ColumnCondition>),
}

/// A condition on a column, or on an element or a field of it.
#[derive(Debug, Clone)]
pub(super) struct ColumnCondition {
    pub(super) column: ColumnId,
    pub(super) is_static: bool,
    /// The column or its field.
    of: ResolvedSelector,
    /// The key or index of the tested element, and the element's type.
    element: Option<(Expression, CqlType)>,
    operator: Operator,
}

#[derive(Debug, Clone)]
enum Operator {
    Compare(Comparison, Expression),
    In(Vec<Expression>),
    /// `IN ?`, bound to a list of values.
    InMarker(Expression),
    Contains(Expression),
    ContainsKey(Expression),
}

/// A [`ColumnCondition`] with its values bound.
#[derive(Debug, Clone)]
pub(super) struct ColumnTest {
    /// The test of a value that is not null. It has one selector.
    test: RowTest,
    accepts_null: bool,
    is_negated: bool,
}

impl ConditionPlan {
    /// Plans the IF NOT EXISTS of an INSERT.
    pub(super) fn of_insert(
        insert: &sql::Insert,
        table: &Table,
    ) -> Result<Option<Self>, PlanError> {
        if !insert.if_not_exists {
            return Ok(None);
        }
        check_clauses(table, &insert.using, &insert.returning)?;
        Ok(Some(Self::NotExists))
    }

    /// Plans the IF clause of an UPDATE, a DELETE or a CHECK that has these other clauses.
    pub(super) fn new(
        condition: Option<&Condition>,
        (using, returning): (&Using, &[Selection]),
        table: &Table,
        markers: &mut Markers,
    ) -> Result<Option<Self>, PlanError> {
        let Some(condition) = condition else { return Ok(None) };
        check_clauses(table, using, returning)?;
        let relations = match condition {
            Condition::Exists => return Ok(Some(Self::Exists)),
            Condition::NotExists => return Ok(Some(Self::NotExists)),
            Condition::All(relations) => relations,
        };
        let each = relations.iter().map(|relation| ColumnCondition::new(table, relation, markers));
        let mut columns = each.collect::<Result<Vec<_>, _>>()?;
        columns.sort_by_key(|condition| condition.is_static);
        Ok(Some(Self::Columns(columns)))
    }

    /// Whether a regular column is tested, so that the statement must name a regular row.
    pub(super) fn tests_regular(&self) -> bool {
        matches!(self, Self::Columns(columns) if columns.iter().any(|it| !it.is_static))
    }
}

impl ColumnCondition {
    fn new(table: &Table, relation: &Relation, markers: &mut Markers) -> Result<Self, PlanError> {
        let (Subject::Column(name)
        | Subject::Element { column: name, .. }
        | Subject::Field { column: name, .. }) = &relation.subject
        else {
            return Err(unsupported(relation));
        };
        let column = column::named(table, name)?;
        let Some(whole) = ResolvedSelector::of_column(column).filter(|_| !column.kind.is_key())
        else {
            return Err(ConditionError::KeyColumn { column: column.name.clone() }.into());
        };
        markers.count(&column.name, &column.ty)?;
        let (tested, of, element) = match &relation.subject {
            Subject::Element { key, .. } => {
                let (key, tested) = element(column, key, markers)?;
                let kind = tested.ty.clone();
                (tested, whole, Some((key, kind)))
            }
            Subject::Field { field, .. } => {
                let (tested, of) = field_of(column, field)?;
                (Column { ty: frozen(&tested.ty), ..tested }, of, None)
            }
            _ => (column.clone(), whole, None),
        };
        let operator = Operator::new(&tested, relation, markers)?;
        let is_static = column.kind == ColumnKind::Static;
        Ok(Self { column: column.id, is_static, of, element, operator })
    }

    /// Binds the request's values. The key of a tested element is appended to `terms`.
    pub(super) fn bind(
        &self,
        values: &BoundValues<'_>,
        terms: &mut Vec<Option<Vec<u8>>>,
    ) -> Result<ColumnTest, PlanError> {
        let mut of = self.of.clone();
        if let Some((key, kind)) = &self.element {
            terms.push(Some(bind_key(key, &of.kind, values)?));
            let element = ValueSource::Element(Box::new(of), terms.len() - 1);
            of = ResolvedSelector { kind: kind.clone(), of: element };
        }
        let (passes, accepts_null) = self.operator.bind(&of.kind, values)?;
        let is_negated = matches!(self.operator, Operator::Compare(Comparison::NotEqual, _));
        Ok(ColumnTest { test: RowTest::without_index(of, passes), accepts_null, is_negated })
    }
}

impl ColumnTest {
    /// The value that is tested.
    pub(super) fn source(&self) -> &ValueSource {
        &self.test.of[0].of
    }

    /// Whether the condition holds for this value, where `None` is null.
    pub(super) fn holds(&self, value: Option<&[u8]>) -> Result<bool, PlanError> {
        let passes = match value {
            Some(value) => self.test.passes(&|_| Ok(Some(Cow::Borrowed(value))))?,
            None => self.accepts_null,
        };
        Ok(passes != self.is_negated)
    }
}

impl Operator {
    /// Plans the right-hand side of a relation. `tested` has the name and type of its left side.
    fn new(tested: &Column, relation: &Relation, markers: &mut Markers) -> Result<Self, PlanError> {
        let Column { name, ty, .. } = tested;
        Ok(match &relation.test {
            Test::Compare(comparison, _) if is_ordering(*comparison) && !ty.is_ordered() => {
                return Err(ConditionError::NoOrder { operator: comparison.to_string() }.into());
            }
            Test::Compare(comparison, term) => {
                Self::Compare(*comparison, markers.expression(term, name, ty)?)
            }
            Test::In(InList::Terms(terms)) => {
                let each = terms.iter().map(|term| markers.expression(term, name, ty));
                Self::In(each.collect::<Result<_, _>>()?)
            }
            Test::In(InList::Marker(marker)) => {
                let list = CqlType::List(Box::new(frozen(ty)));
                Self::InMarker(markers.marker(marker, &format!("in({name})"), &list))
            }
            Test::Contains(term) => {
                let kind = frozen(element_of(tested)?);
                Self::Contains(markers.expression(term, &format!("value({name})"), &kind)?)
            }
            Test::ContainsKey(term) => {
                let CqlType::Map(key, _) = ty.thawed() else {
                    return Err(FilterError::NoKeys { column: name.clone() }.into());
                };
                let name = format!("key({name})");
                Self::ContainsKey(markers.expression(term, &name, &frozen(key))?)
            }
            Test::NotIn(_) | Test::Like(_) | Test::IsNull | Test::IsNotNull => {
                return Err(unsupported(relation));
            }
        })
    }

    /// Returns the predicate on values of type `kind`, and whether null passes. `!=` gives the
    /// result of `=`.
    fn bind(
        &self,
        kind: &CqlType,
        values: &BoundValues<'_>,
    ) -> Result<(Predicate, bool), PlanError> {
        let required = |operand: &Expression, operator: &dyn std::fmt::Display| {
            let null = || {
                let may_be_empty = operand.kind().is_unfrozen_collection();
                PlanError::from(ConditionError::Null {
                    operator: operator.to_string(),
                    may_be_empty,
                })
            };
            bind_operand(operand, values)?.ok_or_else(null)
        };
        let predicate = match self {
            Self::Compare(comparison, operand) => {
                let than = || required(operand, comparison);
                match comparison {
                    Comparison::Equal | Comparison::NotEqual => {
                        return among([bind_operand(operand, values)]);
                    }
                    Comparison::Less => Predicate::Below(than()?, false),
                    Comparison::LessOrEqual => Predicate::Below(than()?, true),
                    Comparison::Greater => Predicate::Above(than()?, false),
                    Comparison::GreaterOrEqual => Predicate::Above(than()?, true),
                }
            }
            Self::In(each) => {
                // As in Cassandra, an unset value is left out of the list.
                let set = each.iter().filter(|it| !it.is_unset(values));
                return among(set.map(|it| bind_operand(it, values)));
            }
            Self::InMarker(list) => {
                bind_set(list, values)?;
                // Only a whole column can be a non-frozen collection, which is null when empty.
                let is_null = |value: &[u8]| kind.is_unfrozen_collection() && value == NO_ELEMENTS;
                let encode = |value: Vec<u8>| {
                    (!is_null(&value)).then(|| encoded(kind, &value, values)).transpose()
                };
                return among(list.bind_elements(values)?.into_iter().map(encode));
            }
            Self::Contains(element) => Predicate::Element(required(element, &"CONTAINS")?),
            Self::ContainsKey(key) => Predicate::Key(required(key, &"CONTAINS KEY")?),
        };
        Ok((predicate, false))
    }
}

/// Rejects the tables and the clauses that cannot have a condition.
fn check_clauses(table: &Table, using: &Using, returning: &[Selection]) -> Result<(), PlanError> {
    let refusal = if table.conflict.has_counters() {
        ConditionError::Counters
    } else if using.timestamp().is_some() {
        ConditionError::Timestamp
    } else if using.context().is_some() {
        ConditionError::Context
    } else if !returning.is_empty() {
        ConditionError::Returning
    } else {
        return Ok(());
    };
    Err(refusal.into())
}

/// Plans the key of `column[key]`, and describes the element as a column.
fn element(
    column: &Column,
    key: &Term,
    markers: &mut Markers,
) -> Result<(Expression, Column), PlanError> {
    let name = &column.name;
    let (key, of) = match column.ty.thawed() {
        CqlType::List(of) => (markers.expression(key, &format!("idx({name})"), &CqlType::Int)?, of),
        CqlType::Map(of_key, of) => {
            (markers.expression(key, &format!("key({name})"), &frozen(of_key))?, of)
        }
        other => {
            let kind = if matches!(other, CqlType::Set(_)) { "set" } else { "non-collection" };
            return Err(ConditionError::NoElements { kind, column: name.clone() }.into());
        }
    };
    let name = format!("value({name})");
    Ok((key, Column { name, ty: frozen(of), kind: column.kind, id: column.id }))
}

/// Marks a nested collection as frozen, so that an empty one is not taken for null.
fn frozen(kind: &CqlType) -> CqlType {
    if is_collection(kind) { CqlType::Frozen(Box::new(kind.clone())) } else { kind.clone() }
}

fn is_ordering(comparison: Comparison) -> bool {
    !matches!(comparison, Comparison::Equal | Comparison::NotEqual)
}

fn unsupported(relation: &Relation) -> PlanError {
    ConditionError::Relation { relation: relation.to_string() }.into()
}

/// Binds the key or index of an element of a `collection`.
fn bind_key(
    key: &Expression,
    collection: &CqlType,
    values: &BoundValues<'_>,
) -> Result<Vec<u8>, PlanError> {
    let bound = bind_set(key, values)?.map(Cow::into_owned);
    if matches!(collection.thawed(), CqlType::Map(..)) {
        return Ok(bound.ok_or(ConditionError::NullKey { kind: "map" })?);
    }
    match key.bind_int_or_null(values)? {
        None => Err(ConditionError::NullKey { kind: "list" }.into()),
        Some(index) if index < 0 => Err(ConditionError::NegativeIndex { index }.into()),
        Some(index) => Ok(index.to_be_bytes().to_vec()),
    }
}

/// Binds a value that must not be unset. Returns `None` for null.
fn bind_set<'a>(
    value: &'a Expression,
    values: &BoundValues<'a>,
) -> Result<Option<Cow<'a, [u8]>>, PlanError> {
    match value.bind(values)? {
        Bound::Value(value) => Ok(Some(value)),
        Bound::Null => Ok(None),
        Bound::Unset => Err(ConditionError::Unset.into()),
    }
}

/// Binds an operand to its comparable form. Returns `None` for null.
fn bind_operand(
    operand: &Expression,
    values: &BoundValues<'_>,
) -> Result<Option<Vec<u8>>, PlanError> {
    bind_set(operand, values)?.map(|value| encoded(operand.kind(), &value, values)).transpose()
}

fn encoded(kind: &CqlType, value: &[u8], values: &BoundValues<'_>) -> Result<Vec<u8>, PlanError> {
    let mut out = Vec::new();
    comparable(kind, value, &mut out)?;
    values.spend(out.len())?;
    Ok(out)
}

/// Returns the predicate that accepts these operands, and whether null is among them.
fn among(
    operands: impl IntoIterator<Item = Result<Option<Vec<u8>>, PlanError>>,
) -> Result<(Predicate, bool), PlanError> {
    let (mut accepted, mut accepts_null) = (BTreeSet::new(), false);
    for operand in operands {
        match operand? {
            Some(value) => _ = accepted.insert(value),
            None => accepts_null = true,
        }
    }
    Ok((Predicate::Among(accepted), accepts_null))
}
