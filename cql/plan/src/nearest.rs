//! Plans `ORDER BY column ANN OF vector LIMIT k`: the k rows with the most similar vectors.

use schema::{IndexId, NearestSearch, Similarity, Table, decode_vector};
use sql::{Name, OrderBy, Select};
use types::{Consistency, CqlType};

use super::bind::{BoundValues, Expression, Markers};
use super::column;
use super::error::{NearestError, PlanError};
use super::key::create_sai_index;
use super::project::{Projection, ResolvedSelector, ValueSource};

/// The maximum LIMIT. All result rows are kept in memory and returned as one page.
const LIMIT_MAX: u32 = 1_000;

/// An ANN ordering, before values are bound.
#[derive(Debug, Clone)]
pub(super) struct NearestPlan {
    index: IndexId,
    similarity: Similarity,
    source: ValueSource,
    query: Expression,
}

/// The ANN ordering of one execution.
#[derive(Debug, Clone)]
pub(super) struct Ranking {
    pub(super) search: NearestSearch,
    pub(super) similarity: Similarity,
    /// Where a row has its vector.
    pub(super) source: ValueSource,
}

impl NearestPlan {
    /// Returns `None` if the statement has no ANN ordering.
    pub(super) fn new(
        select: &Select,
        table: &Table,
        projection: &Projection,
        markers: &mut Markers,
    ) -> Result<Option<Self>, PlanError> {
        let nearest = select.order_by.iter().find_map(|item| match item {
            OrderBy::Nearest { column, to } => Some((column, to)),
            OrderBy::Column { .. } => None,
        });
        let Some((name, query)) = nearest else { return Ok(None) };
        let column = column::named(table, name)?;
        let is_of_floats =
            matches!(column.ty.thawed(), CqlType::Vector(of, _) if **of == CqlType::Float);
        let Some(selector) = ResolvedSelector::of_column(column).filter(|_| is_of_floats) else {
            let (column, kind) = (column.name.clone(), column.ty.clone());
            return Err(NearestError::Type { column, kind }.into());
        };
        let mut indexes = table.indexes.iter().filter(|index| index.column == column.id);
        let Some((index, similarity)) = indexes.find_map(|it| Some((it.id, it.similarity?))) else {
            let statement = create_sai_index(table, &Name::from(&*column.name).to_string());
            return Err(NearestError::NoIndex { statement }.into());
        };
        check_clauses(select, projection)?;
        let query = markers.expression(query, &column.name, &column.ty)?;
        Ok(Some(Self { index, similarity, source: selector.of, query }))
    }

    pub(super) fn bind(
        &self,
        limit: Option<usize>,
        level: Consistency,
        values: &BoundValues<'_>,
    ) -> Result<Ranking, PlanError> {
        if level == Consistency::Serial {
            return Err(NearestError::Clause { clause: "consistency level SERIAL" }.into());
        }
        let limit = limit.and_then(|limit| u32::try_from(limit).ok()).filter(|it| *it <= LIMIT_MAX);
        let limit = limit.ok_or(NearestError::Limit { max: LIMIT_MAX })?;
        let mut query = Vec::new();
        decode_vector(&self.query.bind_value(values)?, &mut query);
        if self.similarity.score(&query, &query).is_none() {
            let is_zero = query.iter().all(|element| element * element == 0.0);
            return Err(if is_zero { NearestError::Zero } else { NearestError::NotFinite }.into());
        }
        let search = NearestSearch { index: self.index, query, limit };
        Ok(Ranking { search, similarity: self.similarity, source: self.source.clone() })
    }
}

/// Rejects the clauses that cannot be combined with an ANN ordering, and a missing LIMIT.
fn check_clauses(select: &Select, projection: &Projection) -> Result<(), NearestError> {
    let clauses = [
        (select.order_by.len() > 1, "another ordering"),
        (!select.group_by.is_empty(), "GROUP BY"),
        (projection.is_total(), "aggregates"),
        (select.per_partition_limit.is_some(), "PER PARTITION LIMIT"),
        (select.is_distinct, "SELECT DISTINCT"),
        (select.using.context().is_some(), "USING CONTEXT"),
    ];
    match clauses.into_iter().find(|(is_present, _)| *is_present) {
        Some((_, clause)) => Err(NearestError::Clause { clause }),
        None if select.limit.is_none() => Err(NearestError::Limit { max: LIMIT_MAX }),
        None => Ok(()),
    }
}
