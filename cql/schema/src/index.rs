//! Secondary indexes: their definitions, and the searches that the planner asks for.
//!
//! A *term* is a byte string that stands for an indexed value. `term` derives the terms of a stored
//! row, and `search` the term ranges of a predicate. `analyzer` folds text for both.
//!
//! Invariant: if a row passes a predicate, then one of its terms is in the predicate's ranges. The
//! reverse does not hold, so the planner still filters every row that a search finds.

mod analyzer;
mod search;
mod term;
mod vector;
mod view_key;

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use types::CqlType;

pub use self::term::{Indexer, TERM_VERSION};
pub use self::vector::{Similarity, decode_vector};
pub use self::view_key::{VIEW_TERM_VERSION, ViewFilter, ViewKey};
use super::key_range::Order;
use super::tables::ColumnId;

/// An index's id, never reused within the cluster.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct IndexId(pub u32);

/// A secondary index on one column.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Index {
    /// The index id.
    pub id: IndexId,
    /// The index name, unique within the keyspace.
    pub name: String,
    /// The indexed column.
    pub column: ColumnId,
    /// The column's type when the index was created. `ALTER TYPE` therefore changes no term.
    pub ty: CqlType,
    /// The part of the column's value that is indexed.
    pub target: IndexTarget,
    /// How the index was declared.
    pub class: IndexClass,
    /// How text is turned into terms.
    pub analyzer: Analyzer,
    /// The similarity function of a vector index. Such an index has no terms.
    pub similarity: Option<Similarity>,
    /// The options of the CREATE statement, which the schema tables and DESCRIBE show. A custom
    /// index also has its `class_name` here.
    pub options: BTreeMap<String, String>,
}

/// The part of a value that an index covers.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum IndexTarget {
    /// The whole value. For a frozen collection this is `FULL(column)`.
    Whole,
    /// The elements of a list or a set, or the values of a map.
    Values,
    /// The keys of a map.
    Keys,
    /// The key-value pairs of a map.
    Entries,
}

/// The kind of Cassandra index that was declared. One engine serves all of them. The class decides
/// only which predicates need no `ALLOW FILTERING`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum IndexClass {
    /// `CREATE INDEX` without `USING`.
    Plain,
    /// A storage-attached index.
    Sai,
    /// SASI in `PREFIX` mode.
    Sasi,
}

/// The text options of an index. The default leaves text as it is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Analyzer {
    /// Whether text is converted to lower case.
    pub ignores_case: bool,
    /// Whether text is converted to Unicode normalization form C.
    pub normalizes: bool,
    /// Whether letters are replaced by their ASCII equivalents.
    pub folds_to_ascii: bool,
    /// If set, text is split at this character, and each part is a term.
    pub delimiter: Option<char>,
}

/// The terms from `start` (inclusive) to `end` (exclusive), in byte order.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct TermRange {
    /// The lowest term.
    pub start: Bytes,
    /// The first term after the range, or `None` if the range is unbounded.
    pub end: Option<Bytes>,
}

/// A search for the rows that may pass one predicate.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct IndexSearch {
    /// The index.
    pub index: IndexId,
    /// Ranges that are sorted, disjoint and not empty. Without any, no row passes.
    pub terms: Vec<TermRange>,
}

/// A search for the rows whose vectors are most similar to `query`.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct NearestSearch {
    /// The vector index.
    pub index: IndexId,
    /// The query vector. Its elements are finite, and it has the column's dimensions.
    pub query: Vec<f32>,
    /// The statement's LIMIT.
    pub limit: u32,
}

/// A search for the first rows of a materialized view.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ViewSearch {
    /// The view.
    pub index: IndexId,
    /// The view's row keys, from their tokens on.
    pub terms: TermRange,
    /// Whether the search begins at the end of the range.
    pub is_reverse: bool,
}

impl ViewSearch {
    /// The direction of the search.
    pub fn order(&self) -> Order {
        if self.is_reverse { Order::Reverse } else { Order::Forward }
    }
}

impl TermRange {
    /// Returns the range that contains only `term`.
    pub fn of_term(term: &[u8]) -> Self {
        let end = Bytes::from([term, &[0]].concat());
        Self { start: end.slice(..term.len()), end: Some(end) }
    }

    /// Whether `term` is in the range.
    pub fn contains(&self, term: &[u8]) -> bool {
        self.start.as_ref() <= term && self.end.as_ref().is_none_or(|end| term < end.as_ref())
    }
}

impl IndexSearch {
    /// Whether `term` is in one of the ranges.
    pub fn contains(&self, term: &[u8]) -> bool {
        let after = self.terms.partition_point(|range| range.start.as_ref() <= term);
        after.checked_sub(1).is_some_and(|last| self.terms[last].contains(term))
    }
}

impl fmt::Display for IndexId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
