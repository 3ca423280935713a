//! Converts the relations of a WHERE clause into key restrictions.
//!
//! The error messages are Cassandra's. The `filter` module decides what needs ALLOW FILTERING.

use std::sync::Arc;

use schema::{Column, ColumnKind, Table};
use sql::{Comparison, InList, Name, Relation, Subject, Term, TermKind, Test};
use types::CqlType;

use super::{Allowed, Choice, Limit, Slice, TokenLimit, TokenSlice, Tuple};
use crate::bind::{Expression, Markers};
use crate::column;
use crate::error::{FilterError, PlanError};
use crate::key::KeyPlan;
use crate::using::Verb;

/// Accumulates key restrictions while the relations are parsed.
pub(super) struct Reader<'t, 'm> {
    table: &'t Table,
    verb: Verb,
    markers: &'m mut Markers,
    /// Indexed by partition key column.
    partition: Vec<Option<Choice>>,
    tokens: TokenSlice,
    /// In statement order.
    clustering: Vec<Restriction>,
}

/// One relation's restriction on consecutive clustering columns.
struct Restriction {
    /// The position of the first column.
    first: usize,
    /// The number of columns.
    width: usize,
    kind: Kind,
}

pub(super) enum Kind {
    Choice(Allowed),
    Lower(Limit),
    Upper(Limit),
}

impl KeyPlan {
    /// Plans the key from the relations of a WHERE clause.
    pub(crate) fn of_relations<'r>(
        table: &Arc<Table>,
        relations: impl IntoIterator<Item = &'r Relation>,
        verb: Verb,
        markers: &mut Markers,
    ) -> Result<Self, PlanError> {
        let mut reader = Reader::new(table, verb, markers);
        for relation in relations {
            reader.read(relation)?;
        }
        let partition = reader.finish_partition()?;
        let (clustering, slice) = clustering_of(table, reader.clustering)?;
        if partition.is_none() && !(clustering.is_empty() && slice.is_free()) {
            return Err(FilterError::Needed.into());
        }
        let tokens = reader.tokens;
        let (table, is_static, is_read) = (Arc::clone(table), false, verb == Verb::Select);
        Ok(Self { table, partition, tokens, clustering, slice, is_static, is_read })
    }
}

impl<'t, 'm> Reader<'t, 'm> {
    pub(super) fn new(table: &'t Table, verb: Verb, markers: &'m mut Markers) -> Self {
        let partition = vec![None; table.partition_key().count()];
        let tokens = TokenSlice::default();
        Self { table, verb, markers, partition, tokens, clustering: Vec::new() }
    }

    fn is_read(&self) -> bool {
        self.verb == Verb::Select
    }

    fn read(&mut self, relation: &Relation) -> Result<(), PlanError> {
        let is_comparison = matches!(relation.test, Test::Compare(..) | Test::In(_));
        if !is_comparison && !matches!(relation.subject, Subject::Token(_)) {
            return Err(self.other_test(relation));
        }
        if let (Subject::Column(_) | Subject::Tuple(_), Test::Compare(Comparison::NotEqual, _)) =
            (&relation.subject, &relation.test)
        {
            return Err(not_equal(&relation.subject.to_string()));
        }
        match &relation.subject {
            Subject::Column(name) => {
                let column = column::named(self.table, name)?.clone();
                match column.kind {
                    ColumnKind::Partition(at) => self.of_partition(at.into(), &column, relation),
                    ColumnKind::Clustering(at, _) => {
                        self.of_clustering(at.into(), &[column], relation)
                    }
                    ColumnKind::Static | ColumnKind::Regular => {
                        Err(not_key(&column, self.is_read()))
                    }
                }
            }
            Subject::Tuple(names) => self.of_tuple(names, relation),
            Subject::Token(names) => self.of_token(names, relation),
            Subject::Element { .. } => {
                Err(PlanError::unsupported("a relation on a collection element"))
            }
            Subject::Field { .. } => Err(PlanError::unsupported("a relation on a field")),
        }
    }

    fn of_partition(
        &mut self,
        at: usize,
        column: &Column,
        relation: &Relation,
    ) -> Result<(), PlanError> {
        let allowed = match &relation.test {
            Test::Compare(Comparison::Equal, term) => {
                Allowed::Equal(Tuple::one(self.value(column, term)?))
            }
            Test::Compare(..) if self.is_read() => {
                return Err(FilterError::Needed.into());
            }
            Test::Compare(..) => {
                return Err(PlanError::PartitionKeyRange { column: column.name.clone() });
            }
            Test::In(list) => self.in_list(std::slice::from_ref(column), false, list)?,
            _ => return Err(self.other_test(relation)),
        };
        if self.partition[at].is_some() {
            return Err(restricted_twice(column));
        }
        self.partition[at] = Some(Choice { width: 1, allowed });
        Ok(())
    }

    fn of_clustering(
        &mut self,
        first: usize,
        columns: &[Column],
        relation: &Relation,
    ) -> Result<(), PlanError> {
        let kind = self.kind(columns, relation)?;
        let restriction = Restriction { first, width: columns.len(), kind };
        if self.clustering.iter().any(|other| restriction.contradicts(other)) {
            return Err(restricted_twice(&columns[0]));
        }
        self.clustering.push(restriction);
        Ok(())
    }

    /// Converts a comparison or IN on these columns into a restriction. `!=` and NOT IN give the
    /// values that they exclude.
    pub(super) fn kind(
        &mut self,
        columns: &[Column],
        relation: &Relation,
    ) -> Result<Kind, PlanError> {
        let is_tuple = matches!(relation.subject, Subject::Tuple(_));
        Ok(match &relation.test {
            Test::Compare(comparison, term) => {
                let (width, values) = (columns.len(), self.values(columns, is_tuple, term)?);
                match comparison {
                    Comparison::Greater | Comparison::GreaterOrEqual => {
                        let is_inclusive = *comparison == Comparison::GreaterOrEqual;
                        Kind::Lower(Limit { width, values, is_inclusive })
                    }
                    Comparison::Less | Comparison::LessOrEqual => {
                        let is_inclusive = *comparison == Comparison::LessOrEqual;
                        Kind::Upper(Limit { width, values, is_inclusive })
                    }
                    Comparison::Equal | Comparison::NotEqual => {
                        Kind::Choice(Allowed::Equal(values))
                    }
                }
            }
            Test::In(list) | Test::NotIn(list) => {
                Kind::Choice(self.in_list(columns, is_tuple, list)?)
            }
            _ => return Err(self.other_test(relation)),
        })
    }

    /// Builds the error for a test that is neither a comparison nor IN.
    fn other_test(&self, relation: &Relation) -> PlanError {
        if self.is_read() {
            return FilterError::Restriction { relation: relation.to_string() }.into();
        }
        PlanError::FilterInWrite { verb: self.verb.name(), relation: relation.to_string() }
    }

    /// Parses `(a, b) …`, which must name consecutive clustering columns.
    fn of_tuple(&mut self, names: &[Name], relation: &Relation) -> Result<(), PlanError> {
        let (first, columns) = columns_of_tuple(self.table, names)?;
        self.of_clustering(first, &columns, relation)
    }

    /// Parses `token(a, b) …`, which must name the full partition key in order.
    fn of_token(&mut self, names: &[Name], relation: &Relation) -> Result<(), PlanError> {
        if !self.is_read() {
            return Err(PlanError::TokenInWrite { verb: self.verb.name() });
        }
        let key: Vec<_> = self.table.partition_key().map(|column| column.name.as_str()).collect();
        if !names.iter().map(|name| name.text.as_str()).eq(key.iter().copied()) {
            return Err(PlanError::TokenOrder { columns: key.join(", ") });
        }
        let Test::Compare(comparison, term) = &relation.test else {
            return Err(PlanError::TokenRelation);
        };
        let limit = |value: &Expression, is_inclusive| {
            Some(TokenLimit { value: value.clone(), is_inclusive })
        };
        let value = self.markers.expression(term, "partition key token", &CqlType::Bigint)?;
        let mut asked = TokenSlice::default();
        match comparison {
            Comparison::NotEqual => return Err(not_equal("token()")),
            Comparison::Equal => {
                asked = TokenSlice { lower: limit(&value, true), upper: limit(&value, true) };
            }
            Comparison::Greater => asked.lower = limit(&value, false),
            Comparison::GreaterOrEqual => asked.lower = limit(&value, true),
            Comparison::Less => asked.upper = limit(&value, false),
            Comparison::LessOrEqual => asked.upper = limit(&value, true),
        }
        for (place, asked) in
            [(&mut self.tokens.lower, asked.lower), (&mut self.tokens.upper, asked.upper)]
        {
            if place.is_some() && asked.is_some() {
                return Err(PlanError::RestrictedTwice { column: "token()".to_owned() });
            }
            *place = asked.or(place.take());
        }
        Ok(())
    }

    fn value(&mut self, column: &Column, term: &Term) -> Result<Expression, PlanError> {
        self.markers.expression(term, &column.name, &column.ty)
    }

    /// Parses one value per column: the term itself for `a`, or the fields of a tuple for `(a)` and
    /// `(a, b)`.
    fn values(
        &mut self,
        columns: &[Column],
        is_tuple: bool,
        term: &Term,
    ) -> Result<Tuple, PlanError> {
        let expected = columns.len();
        let holds_tuple =
            matches!(columns, [column] if matches!(column.ty.thawed(), CqlType::Tuple(_)));
        let terms = match &term.kind {
            // In `(c) = (?)`, the marker stands for the whole value of `c`.
            TermKind::Tuple(terms)
                if holds_tuple
                    && is_tuple
                    && matches!(&terms[..], [one] if one.marker().is_some()) =>
            {
                terms.as_slice()
            }
            // For a tuple-typed column, `(1)` may be the value itself or a list of one value.
            TermKind::Tuple(terms) if holds_tuple => {
                if let [inner @ Term { kind: TermKind::Tuple(_), .. }] = &terms[..]
                    && let Ok(value) = self.value(&columns[0], inner)
                {
                    return Ok(Tuple::one(value));
                }
                std::slice::from_ref(term)
            }
            TermKind::Tuple(terms) if terms.len() == expected => terms.as_slice(),
            TermKind::Marker(marker) if is_tuple => {
                let name = format!("({})", marked(columns));
                return Ok(Tuple::Whole(self.markers.marker(marker, &name, &tuple_of(columns))));
            }
            _ if expected == 1 => std::slice::from_ref(term),
            TermKind::Tuple(terms) => {
                return Err(PlanError::TupleLength { expected, given: terms.len() });
            }
            _ => return Err(PlanError::TupleLength { expected, given: 1 }),
        };
        let each = columns.iter().zip(terms).map(|(column, term)| self.value(column, term));
        Ok(Tuple::Parts(each.collect::<Result<_, _>>()?))
    }

    fn in_list(
        &mut self,
        columns: &[Column],
        is_tuple: bool,
        list: &InList,
    ) -> Result<Allowed, PlanError> {
        match list {
            InList::Terms(terms) => {
                let each = terms.iter().map(|term| self.values(columns, is_tuple, term));
                Ok(Allowed::In(each.collect::<Result<_, _>>()?))
            }
            InList::Marker(marker) => {
                let (of, allowed): (_, fn(_) -> _) = match columns {
                    [column] if !is_tuple => (column.ty.clone(), Allowed::List),
                    columns => (tuple_of(columns), Allowed::Tuples),
                };
                let name = format!("in({})", marked(columns));
                let kind = CqlType::List(Box::new(of));
                Ok(allowed(self.markers.marker(marker, &name, &kind)))
            }
        }
    }

    /// Returns the partition key restrictions, or `None` for a scan.
    fn finish_partition(&mut self) -> Result<Option<Vec<Choice>>, PlanError> {
        let lacking: Vec<_> = self
            .table
            .partition_key()
            .zip(&self.partition)
            .filter(|(_, choice)| choice.is_none())
            .map(|(column, _)| column.name.as_str())
            .collect();
        if lacking.is_empty() {
            return Ok(Some(std::mem::take(&mut self.partition).into_iter().flatten().collect()));
        }
        let lacking = lacking.join(", ");
        if !self.is_read() {
            return Err(super::partition_key_missing(lacking));
        }
        if self.partition.iter().any(Option::is_some) {
            return Err(FilterError::Needed.into());
        }
        Ok(None)
    }
}

/// Resolves `(a, b)` to clustering columns, and returns the position of the first.
pub(super) fn columns_of_tuple(
    table: &Table,
    names: &[Name],
) -> Result<(usize, Vec<Column>), PlanError> {
    let mut columns = Vec::with_capacity(names.len());
    let mut first = None;
    for name in names {
        let column = column::named(table, name)?;
        let ColumnKind::Clustering(at, _) = column.kind else {
            return Err(PlanError::TupleOfOther { column: column.name.clone() });
        };
        let first = *first.get_or_insert(usize::from(at));
        if usize::from(at) != first + columns.len() {
            let columns = names.iter().map(|name| name.text.as_str()).collect::<Vec<_>>();
            return Err(PlanError::TupleOrder { columns: columns.join(", ") });
        }
        columns.push(column.clone());
    }
    Ok((first.unwrap_or_default(), columns))
}

impl Restriction {
    /// Whether two relations conflict. Relations on the same columns conflict unless they are the
    /// two bounds of one slice.
    fn contradicts(&self, other: &Self) -> bool {
        let is_slice = matches!(
            (&self.kind, &other.kind),
            (Kind::Lower(_), Kind::Upper(_)) | (Kind::Upper(_), Kind::Lower(_))
        ) && self.first == other.first;
        let overlaps =
            self.first < other.first + other.width && other.first < self.first + self.width;
        overlaps && !is_slice
    }
}

/// Checks that the restrictions are a prefix of `=` and IN followed by at most one slice.
fn clustering_of(
    table: &Table,
    mut restrictions: Vec<Restriction>,
) -> Result<(Vec<Choice>, Slice), PlanError> {
    restrictions.sort_by_key(|restriction| restriction.first);
    let name = |at: usize| {
        table.clustering_key().nth(at).map_or_else(String::new, |column| column.name.clone())
    };
    let mut choices = Vec::new();
    let mut slice = Slice::default();
    let mut next = 0;
    for Restriction { first, width, kind } in restrictions {
        if first != next && !slice.is_free() {
            return Err(PlanError::ClusteringBehindSlice {
                column: name(first),
                preceding: name(next),
            });
        }
        if first != next {
            return Err(PlanError::ClusteringGap { column: name(first), preceding: name(next) });
        }
        match kind {
            Kind::Choice(allowed) => {
                choices.push(Choice { width, allowed });
                next += width;
            }
            Kind::Lower(limit) => slice.lower = Some(limit),
            Kind::Upper(limit) => slice.upper = Some(limit),
        }
    }
    Ok((choices, slice))
}

fn not_key(column: &Column, is_read: bool) -> PlanError {
    if is_read {
        return FilterError::Needed.into();
    }
    PlanError::NotKey { column: column.name.clone() }
}

fn not_equal(column: &str) -> PlanError {
    PlanError::NotEqual { column: column.to_owned() }
}

fn restricted_twice(column: &Column) -> PlanError {
    PlanError::RestrictedTwice { column: column.name.clone() }
}

fn tuple_of(columns: &[Column]) -> CqlType {
    CqlType::Tuple(columns.iter().map(|column| column.ty.clone()).collect())
}

/// Joins column names as Cassandra does in marker names, because clients may bind by name.
fn marked(columns: &[Column]) -> String {
    columns.iter().map(|column| column.name.as_str()).collect::<Vec<_>>().join(",")
}
