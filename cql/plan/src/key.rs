//! Determines which rows a statement addresses: full primary keys, ranges within CQL partitions, or
//! a token range.
//!
//! ```text
//! WHERE p = 1 AND c = 2                  one row, if (p, c) is the full primary key
//! WHERE p IN (1, 2) AND c IN (3, 4)      the Cartesian product of full keys
//! WHERE p = 1 AND (c, d) > (2, 3)        ranges of a partition: equalities, then one slice
//! WHERE token(p) > 5                     a token range scan; no WHERE scans the whole table
//! ```
//!
//! Invariant: rows and ranges are disjoint and are returned in read order: by partition key value,
//! then in clustering order. Their number is limited, because IN lists multiply.
//!
//! `relations` parses the WHERE clause, `filter` separates the relations that need filtering,
//! `index` finds their indexes, and `span` computes clustering key ranges. INSERT gives the key as
//! columns instead of relations.

mod filter;
mod index;
mod relations;
mod span;
mod static_row;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use ring::Token;
use schema::{Column, KeyRange, PartitionPrefix, RowKey, Table, TableEpoch};
use smallvec::{SmallVec, smallvec};
use types::CqlType;
use types::tuple::fields;

pub(super) use self::filter::{FilterPlan, element_of, field_of};
pub(super) use self::index::create_sai_index;
pub(super) use self::span::span_bytes;
use super::bind::{BoundValues, Expression};
use super::budget::ITEM_BYTES;
use super::error::{ConditionError, PlanError};
use super::filter::comparable;
use super::partition_key::serialized;
use super::using::Verb;

/// The key restrictions of a statement, before values are bound.
#[derive(Debug, Clone)]
pub(super) struct KeyPlan {
    table: Arc<Table>,
    /// The restriction on each partition key column, or `None` for a scan.
    partition: Option<Vec<Choice>>,
    /// The token range restriction.
    tokens: TokenSlice,
    /// The `=` and IN restrictions on a prefix of the clustering key. Each covers one or more
    /// columns.
    clustering: Vec<Choice>,
    /// The range restriction on the clustering columns after that prefix.
    slice: Slice,
    /// Whether the statement addresses only the static rows of its partitions.
    is_static: bool,
    /// Whether the statement is a SELECT.
    is_read: bool,
}

/// An `=` or IN restriction on one or more consecutive key columns.
#[derive(Debug, Clone)]
struct Choice {
    /// The number of columns.
    width: usize,
    allowed: Allowed,
}

#[derive(Debug, Clone)]
enum Allowed {
    /// `= value`.
    Equal(Tuple),
    /// `IN (a, b, …)`.
    In(Vec<Tuple>),
    /// `IN ?` on one column, bound to a list of values.
    List(Expression),
    /// `(a, b) IN ?`, bound to a list of tuples.
    Tuples(Expression),
}

/// The values of one or more consecutive columns.
#[derive(Debug, Clone)]
enum Tuple {
    /// One expression per column.
    Parts(Vec<Expression>),
    /// One bind marker for the whole tuple.
    Whole(Expression),
}

/// The bounds on the clustering columns after the `=` and IN prefix. Each bound covers one or more
/// columns, which are compared as a tuple.
#[derive(Debug, Clone, Default)]
struct Slice {
    lower: Option<Limit>,
    upper: Option<Limit>,
}

#[derive(Debug, Clone)]
struct Limit {
    width: usize,
    values: Tuple,
    is_inclusive: bool,
}

/// Bounds of `token(…)`.
#[derive(Debug, Clone, Default)]
struct TokenSlice {
    lower: Option<TokenLimit>,
    upper: Option<TokenLimit>,
}

#[derive(Debug, Clone)]
struct TokenLimit {
    value: Expression,
    is_inclusive: bool,
}

/// A contiguous range of rows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum RowRange {
    /// A range within one CQL partition.
    Partition {
        /// The partition's token.
        token: Token,
        /// The common prefix of the partition's stored keys.
        partition: PartitionPrefix,
        /// The range of encoded clustering keys.
        clustering: KeyRange,
        /// Whether the range includes the static row, which has no clustering key.
        has_static: bool,
    },
    /// All CQL partitions in an inclusive token range.
    Scan {
        /// The table.
        table_epoch: TableEpoch,
        /// The tokens.
        tokens: RangeInclusive<Token>,
    },
}

/// The length of the table id and table epoch at the start of a stored key.
const TABLE_EPOCH_BYTES: usize = 8;

/// The serialized values of some columns.
type Values<'a> = SmallVec<[Cow<'a, [u8]>; 1]>;

impl KeyPlan {
    /// Plans the key of an INSERT from its column values.
    pub(super) fn of_columns(
        table: &Arc<Table>,
        value_of: impl Fn(&Column) -> Option<Expression>,
    ) -> Result<Self, PlanError> {
        let (partition, clustering) = (table.partition_key(), table.clustering_key());
        Ok(Self {
            table: Arc::clone(table),
            partition: Some(choices(partition.collect(), &value_of, partition_key_missing)?),
            tokens: TokenSlice::default(),
            clustering: choices(clustering.collect(), &value_of, clustering_missing)?,
            slice: Slice::default(),
            is_static: false,
            is_read: false,
        })
    }

    /// Whether the statement addresses exactly one row, regardless of the bound values.
    pub(super) fn is_row(&self) -> bool {
        let is_one = |choice: &Choice| matches!(choice.allowed, Allowed::Equal(_));
        self.is_rows() && self.tokens.is_free() && self.choices().all(is_one)
    }

    /// Whether the statement addresses rows by full primary key rather than by range.
    pub(super) fn is_rows(&self) -> bool {
        let clustering = self.table.clustering_key().count();
        self.partition.is_some() && (self.is_static || self.chosen() == clustering)
    }

    /// Whether the partition key is unrestricted, so that the statement is a scan.
    pub(super) fn is_scan(&self) -> bool {
        self.partition.is_none()
    }

    /// Whether the statement may address several CQL partitions.
    pub(super) fn has_partitions(&self) -> bool {
        !self.partition.iter().flatten().all(Choice::is_single)
    }

    /// Returns the number of leading clustering columns that are restricted to a single value.
    pub(super) fn fixed(&self) -> usize {
        self.clustering
            .iter()
            .take_while(|choice| choice.is_single())
            .map(|choice| choice.width)
            .sum()
    }

    /// Whether the clustering key is restricted.
    pub(super) fn has_clustering(&self) -> bool {
        !self.clustering.is_empty() || !self.slice.is_free()
    }

    /// Rejects an IN that may have several values, in a conditional statement or batch.
    pub(super) fn refuse_in(&self, verb: Verb) -> Result<(), ConditionError> {
        let statements = match verb {
            Verb::Delete => "deletions",
            Verb::Check => "checks",
            Verb::Select | Verb::Insert | Verb::Update => "updates",
        };
        if self.has_partitions() {
            return Err(ConditionError::In { key: "partition key", statements });
        }
        if !self.clustering.iter().all(Choice::is_single) {
            return Err(ConditionError::In { key: "clustering key columns", statements });
        }
        Ok(())
    }

    /// Fails unless the statement addresses exactly one row.
    pub(super) fn require_row(&self) -> Result<(), PlanError> {
        self.require_rows()?;
        if self.is_row() { Ok(()) } else { Err(PlanError::NeedsRow { clause: "the statement" }) }
    }

    /// Fails unless a statement that writes single columns addresses rows by full primary key.
    pub(super) fn require_rows_for(&self, verb: Verb) -> Result<(), PlanError> {
        self.require_rows().map_err(|error| match error {
            PlanError::ClusteringMissing { columns } if verb == Verb::Delete => {
                PlanError::RangeOfColumns { columns }
            }
            PlanError::ClusteringMissing { columns } if !self.slice.is_free() => {
                PlanError::SliceInUpdate { columns }
            }
            error => error,
        })
    }

    /// Fails unless the statement addresses rows by full primary key.
    pub(super) fn require_rows(&self) -> Result<(), PlanError> {
        if self.is_static {
            return Ok(());
        }
        let rest: Vec<_> = self
            .table
            .clustering_key()
            .skip(self.chosen())
            .map(|column| column.name.as_str())
            .collect();
        if rest.is_empty() { Ok(()) } else { Err(clustering_missing(rest.join(", "))) }
    }

    /// Returns the marker index of each partition key column. The result is empty unless every
    /// column is bound directly to a marker.
    pub(super) fn partition_markers(&self) -> Vec<u16> {
        let marker = |choice: &Choice| match &choice.allowed {
            Allowed::Equal(Tuple::Parts(values)) => values.first().and_then(Expression::marker),
            Allowed::Equal(_) | Allowed::In(_) | Allowed::List(_) | Allowed::Tuples(_) => None,
        };
        self.partition.iter().flatten().map(marker).collect::<Option<_>>().unwrap_or_default()
    }

    /// Binds the key of the single row.
    ///
    /// # Errors
    /// Returns [`PlanError::NeedsRow`] unless the statement addresses [one row](Self::is_row).
    pub(super) fn bind_row(&self, values: &BoundValues<'_>) -> Result<RowKey, PlanError> {
        self.require_row()?;
        let mut key = Values::new();
        for choice in self.partition.iter().flatten() {
            key.extend(choice.bind_one(values)?);
        }
        let (_, partition) = self.locate(&key)?;
        if self.is_static {
            return Ok(partition.static_row());
        }
        let mut clustering = Vec::new();
        let mut columns = self.table.clustering_key();
        for choice in &self.clustering {
            for (value, column) in choice.bind_one(values)?.iter().zip(columns.by_ref()) {
                self.put_component(column, value, &mut clustering)?;
            }
        }
        Ok(partition.row(&clustering))
    }

    /// Binds the row keys, of which there may be none. Requires [`Self::is_rows`].
    ///
    /// # Errors
    /// Returns [`PlanError::TooManyCombinations`] if there are more than `max` keys.
    pub(super) fn bind_rows(
        &self,
        values: &BoundValues<'_>,
        max: u32,
    ) -> Result<Vec<RowKey>, PlanError> {
        let partitions = self.bind_partitions(values, max)?;
        if self.is_static {
            return Ok(partitions.iter().map(|(_, partition)| partition.static_row()).collect());
        }
        let rows = self.bind_chosen(values, max)?;
        check_product(partitions.len(), rows.len(), max)?;
        values.spend(product_bytes(&partitions, rows.iter().map(Vec::len)))?;
        let of_partition = |(_, partition): &(Token, PartitionPrefix)| {
            rows.iter().map(|row| partition.row(row)).collect::<Vec<_>>()
        };
        Ok(partitions.iter().flat_map(of_partition).collect())
    }

    /// Binds the ranges, of which there may be none, in forward read order. A single row is also a
    /// range.
    ///
    /// # Errors
    /// Returns [`PlanError::TooManyCombinations`] if there are more than `max` ranges.
    pub(super) fn bind_ranges(
        &self,
        values: &BoundValues<'_>,
        max: u32,
    ) -> Result<Vec<RowRange>, PlanError> {
        let Some(tokens) = self.tokens.bind(values, &self.table, self.is_scan())? else {
            return Ok(Vec::new());
        };
        if self.is_scan() {
            return Ok(vec![RowRange::Scan { table_epoch: self.table_epoch(), tokens }]);
        }
        let mut partitions = self.bind_partitions(values, max)?;
        partitions.retain(|(token, _)| tokens.contains(token));
        let spans = self.bind_spans(values, max)?;
        check_product(partitions.len(), spans.len(), max)?;
        values.spend(product_bytes(&partitions, spans.iter().map(span_bytes)))?;
        let has_static = self.takes_static_rows();
        let of_partition = |(token, partition): (Token, PartitionPrefix)| {
            let row_range = move |clustering: &KeyRange| RowRange::Partition {
                token,
                partition: partition.clone(),
                clustering: clustering.clone(),
                has_static,
            };
            spans.iter().map(row_range).collect::<Vec<_>>()
        };
        Ok(partitions.into_iter().flat_map(of_partition).collect())
    }

    /// Binds the CQL partition of a write that passes [`Self::refuse_in`].
    pub(super) fn bind_partition(
        &self,
        values: &BoundValues<'_>,
    ) -> Result<PartitionPrefix, PlanError> {
        let only = self.bind_partitions(values, 1)?.pop();
        Ok(only.ok_or(ConditionError::In { key: "partition key", statements: "updates" })?.1)
    }

    /// Binds the CQL partitions, sorted by partition key value.
    fn bind_partitions(
        &self,
        values: &BoundValues<'_>,
        max: u32,
    ) -> Result<Vec<(Token, PartitionPrefix)>, PlanError> {
        // Maps the order-preserving encoding of each key to its serialized values.
        let mut keys: BTreeMap<Vec<u8>, Values<'_>> = BTreeMap::from([Default::default()]);
        for (column, choice) in self.table.partition_key().zip(self.partition.iter().flatten()) {
            let chosen = choice.bind(values)?;
            check_product(keys.len(), chosen.len(), max)?;
            let mut longer = BTreeMap::new();
            for (sorts_as, key) in &keys {
                for value in chosen.iter().flatten() {
                    let mut sorts_as = sorts_as.clone();
                    comparable(&column.ty, value, &mut sorts_as)?;
                    // The serialized values take about as much as their encoding.
                    values.spend(2 * sorts_as.len() + key.len() * size_of::<Cow<'_, [u8]>>())?;
                    let key = key.iter().chain([value]).cloned().collect();
                    longer.insert(sorts_as, key);
                }
            }
            keys = longer;
        }
        keys.values().map(|key| self.locate(key)).collect()
    }

    fn locate<C: AsRef<[u8]>>(&self, columns: &[C]) -> Result<(Token, PartitionPrefix), PlanError> {
        let key = match serialized(columns) {
            Err(PlanError::EmptyKey) if self.table.view_of.is_some() => Vec::new(),
            key => key?,
        };
        let token = Token::of_key(&key);
        Ok((token, PartitionPrefix::new(self.table_epoch(), token, &key)))
    }

    fn table_epoch(&self) -> TableEpoch {
        self.table.table_epoch()
    }

    fn choices(&self) -> impl Iterator<Item = &Choice> {
        self.partition.iter().flatten().chain(&self.clustering)
    }

    /// Returns the number of clustering columns that are restricted by `=` or IN.
    fn chosen(&self) -> usize {
        self.clustering.iter().map(|choice| choice.width).sum()
    }
}

impl Choice {
    /// Whether exactly one value is allowed, regardless of the bound values.
    fn is_single(&self) -> bool {
        match &self.allowed {
            Allowed::Equal(_) => true,
            Allowed::In(each) => each.len() == 1,
            Allowed::List(_) | Allowed::Tuples(_) => false,
        }
    }

    /// Binds all allowed values.
    fn bind<'a>(&'a self, values: &BoundValues<'a>) -> Result<Vec<Values<'a>>, PlanError> {
        match &self.allowed {
            Allowed::Equal(tuple) => Ok(vec![tuple.bind(self.width, values)?]),
            Allowed::In(each) => each.iter().map(|tuple| tuple.bind(self.width, values)).collect(),
            Allowed::List(list) => {
                let each = list.bind_elements(values)?.into_iter();
                Ok(each.map(|value| smallvec![Cow::Owned(value)]).collect())
            }
            Allowed::Tuples(list) => {
                let each = list.bind_elements(values)?.into_iter();
                let of = match list.kind().thawed() {
                    CqlType::List(of) => of.as_ref(),
                    other => other,
                };
                values.spend(each.len().saturating_mul(self.width * ITEM_BYTES))?;
                each.map(|tuple| parts(of, &tuple, self.width, list.name())).collect()
            }
        }
    }

    /// Binds the values of an `=` restriction. Fails for IN.
    fn bind_one<'a>(&'a self, values: &BoundValues<'a>) -> Result<Values<'a>, PlanError> {
        match &self.allowed {
            Allowed::Equal(tuple) => tuple.bind(self.width, values),
            Allowed::In(_) | Allowed::List(_) | Allowed::Tuples(_) => {
                Err(PlanError::NeedsRow { clause: "the statement" })
            }
        }
    }
}

impl Tuple {
    /// Wraps the value of a single column.
    fn one(value: Expression) -> Self {
        Self::Parts(vec![value])
    }

    fn bind<'a>(&'a self, width: usize, values: &BoundValues<'a>) -> Result<Values<'a>, PlanError> {
        match self {
            Self::Parts(each) => each.iter().map(|value| value.bind_value(values)).collect(),
            Self::Whole(tuple) => {
                parts(tuple.kind(), &tuple.bind_value(values)?, width, tuple.name())
            }
        }
    }
}

/// Builds an `=` restriction for each column. Fails with `missing` if a column has no value.
fn choices(
    columns: Vec<&Column>,
    value_of: &impl Fn(&Column) -> Option<Expression>,
    missing: fn(String) -> PlanError,
) -> Result<Vec<Choice>, PlanError> {
    let lacks = |column: &&&Column| value_of(column).is_none();
    let lacking: Vec<_> = columns.iter().filter(lacks).map(|it| it.name.as_str()).collect();
    if !lacking.is_empty() {
        return Err(missing(lacking.join(", ")));
    }
    let values = columns.into_iter().filter_map(value_of);
    let choice = |value| Choice { width: 1, allowed: Allowed::Equal(Tuple::one(value)) };
    Ok(values.map(choice).collect())
}

/// Splits a bound tuple into column values, and rejects nulls.
fn parts<'a>(
    kind: &CqlType,
    tuple: &[u8],
    width: usize,
    name: &str,
) -> Result<Values<'a>, PlanError> {
    let refused = |source| PlanError::Value { name: name.to_owned(), source };
    let null = || PlanError::Null { name: name.to_owned() };
    let mut values = Values::with_capacity(width);
    for field in fields(kind, tuple) {
        let (_, value) = field.map_err(refused)?;
        values.push(Cow::Owned(value.ok_or_else(null)?.to_vec()));
    }
    if values.len() == width { Ok(values) } else { Err(null()) }
}

impl Slice {
    fn is_free(&self) -> bool {
        self.lower.is_none() && self.upper.is_none()
    }
}

impl TokenSlice {
    fn is_free(&self) -> bool {
        self.lower.is_none() && self.upper.is_none()
    }

    /// Binds the token range. Returns `None` if it is empty.
    fn bind(
        &self,
        values: &BoundValues<'_>,
        table: &Table,
        is_scan: bool,
    ) -> Result<Option<RangeInclusive<Token>>, PlanError> {
        let mut first = Token::MIN;
        if let Some(limit) = &self.lower {
            let token = limit.bind(values)?;
            // Tools split the ring into ranges `(start, end]`, as if no row had the minimum
            // token. The empty key of a view has it, so it belongs to the first range.
            let is_first_range = token == Token::MIN && self.upper.is_some();
            let is_inclusive = limit.is_inclusive || (is_first_range && table.view_of.is_some());
            let Some(next) = token.value().checked_add(i64::from(!is_inclusive)) else {
                return Ok(None);
            };
            first = Token::new(next);
        }
        let mut last = Token::MAX;
        if let Some(limit) = &self.upper {
            let token = limit.bind(values)?;
            // As the upper bound of a scan, the minimum token means the end of the ring. Drivers
            // that split the ring into ranges write the last range that way.
            if token != Token::MIN || !is_scan {
                let Some(before) = token.value().checked_sub(i64::from(!limit.is_inclusive)) else {
                    return Ok(None);
                };
                last = Token::new(before);
            }
        }
        Ok((first <= last).then_some(first..=last))
    }
}

impl TokenLimit {
    fn bind(&self, values: &BoundValues<'_>) -> Result<Token, PlanError> {
        let bytes = self.value.bind_proper_value(values)?;
        Ok(Token::new(bytes.as_ref().try_into().map_or(0, i64::from_be_bytes)))
    }
}

impl RowRange {
    /// Returns the token range of the rows.
    pub(super) fn tokens(&self) -> RangeInclusive<Token> {
        match self {
            Self::Partition { token, .. } => *token..=*token,
            Self::Scan { tokens, .. } => tokens.clone(),
        }
    }

    /// Returns the range of stored keys.
    pub(super) fn range(&self) -> KeyRange {
        match self {
            Self::Partition { partition, has_static: true, .. } => partition.range_with_static(),
            Self::Partition { partition, clustering, .. } => Self::keys_of(partition, clustering),
            Self::Scan { table_epoch, tokens } => table_epoch.range_of_tokens(tokens),
        }
    }

    /// Returns the stored keys of the regular rows whose clustering keys are in a range.
    pub(super) fn keys_of(partition: &PartitionPrefix, clustering: &KeyRange) -> KeyRange {
        let start = partition.row(clustering.start());
        let end = clustering.end().map(|end| Bytes::from(partition.row(end)));
        let end = end.or_else(|| partition.range().end().cloned());
        KeyRange::between(start, end.expect("a partition's key range has an end"))
    }
}

impl RowRange {
    /// Whether the range lies within this CQL partition.
    pub(super) fn is_of(&self, partition: &PartitionPrefix) -> bool {
        matches!(self, Self::Partition { partition: own, .. } if own == partition)
    }

    /// Returns a row's key without the prefix that all keys in the range share.
    pub(super) fn tail(&self, key: &Bytes) -> Bytes {
        let head_len = match self {
            // An index search may stop between the static row and the first regular row.
            Self::Partition { partition, .. } if key < partition.as_bytes() => key.len(),
            Self::Partition { partition, .. } => partition.as_bytes().len(),
            Self::Scan { .. } => TABLE_EPOCH_BYTES,
        };
        key.slice(head_len.min(key.len())..)
    }

    /// Rebuilds a key from its [tail](Self::tail).
    pub(super) fn key_of(&self, tail: &[u8]) -> Bytes {
        [&self.head(), tail].concat().into()
    }

    /// Returns the bytes that identify the range, without the table id and table epoch.
    pub(super) fn parts(&self) -> [Bytes; 3] {
        let number = |token: &Token| Bytes::copy_from_slice(&token.value().to_be_bytes());
        match self {
            Self::Partition { partition, clustering, .. } => {
                let own = partition.as_bytes().slice(TABLE_EPOCH_BYTES..);
                let end = clustering
                    .end()
                    .map_or_else(Bytes::new, |end| [b"<", &end[..]].concat().into());
                [own, clustering.start().clone(), end]
            }
            Self::Scan { tokens, .. } => {
                [Bytes::from_static(b"scan"), number(tokens.start()), number(tokens.end())]
            }
        }
    }

    /// Returns the prefix that all keys in the range share.
    fn head(&self) -> Bytes {
        match self {
            Self::Partition { partition, .. } => partition.as_bytes().clone(),
            Self::Scan { table_epoch, .. } => {
                [table_epoch.table.to_be_bytes(), table_epoch.epoch.to_be_bytes()].concat().into()
            }
        }
    }
}

/// Fails if `these * those` exceeds `max`.
fn check_product(these: usize, those: usize, max: u32) -> Result<(), PlanError> {
    if these.saturating_mul(those) > max as usize {
        return Err(PlanError::TooManyCombinations { max });
    }
    Ok(())
}

/// Returns the size of all keys that combine one of the partitions with a clustering key of one of
/// these lengths.
fn product_bytes(
    partitions: &[(Token, PartitionPrefix)],
    clustering: impl ExactSizeIterator<Item = usize>,
) -> usize {
    let prefixes: usize = partitions.iter().map(|(_, it)| it.as_bytes().len() + ITEM_BYTES).sum();
    let of_prefixes = prefixes.saturating_mul(clustering.len());
    of_prefixes.saturating_add(clustering.sum::<usize>().saturating_mul(partitions.len()))
}

fn partition_key_missing(columns: String) -> PlanError {
    PlanError::PartitionKeyMissing { columns }
}

fn clustering_missing(columns: String) -> PlanError {
    PlanError::ClusteringMissing { columns }
}
