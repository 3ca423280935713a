//! Chooses the index searches that can find the rows of a filter.
//!
//! Invariant: each search alone finds every row that passes the filter. The server picks one, and
//! the filter then tests all predicates on the rows that it finds.

use std::ops::Bound;

use schema::{IndexSearch, Table, TermRange};

use super::filter::{Filter, Predicate, RowTest};
use super::project::ValueSource;

/// The maximum number of searches that the server chooses from.
const SEARCHES_MAX: usize = 4;

/// A longer IN list is not searched, because each round sends it to every replica.
const TERMS_MAX: usize = 10_000;

/// How many rows a predicate is expected to match. The first class matches the fewest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Selectivity {
    Equality,
    In,
    Range,
}

/// Returns the searches for the most selective class of indexed predicates, in statement order.
/// `is_scan` is false if the statement restricts the partition key.
pub(super) fn searches(table: &Table, filter: &Filter, is_scan: bool) -> Vec<IndexSearch> {
    let helps = |test: &&RowTest| {
        let is_long = matches!(&test.passes, Predicate::Among(it) if it.len() > TERMS_MAX);
        !is_long && (is_scan || helps_in_partition(table, test))
    };
    let indexed = filter.tests().iter().filter(|test| test.index.is_some());
    let indexed: Vec<_> = indexed.filter(helps).collect();
    let best = indexed.iter().map(|test| selectivity(&test.passes)).min();
    let mut searches = Vec::new();
    for test in indexed.iter().filter(|test| Some(selectivity(&test.passes)) == best) {
        let index = test.index.and_then(|id| table.index(id));
        let search = index.map(|index| index.search(table, ranges(test, &indexed)));
        searches.extend(search.filter(|search| !searches.contains(search)));
        if searches.len() == SEARCHES_MAX {
            break;
        }
    }
    searches
}

/// Whether a search is cheaper than reading the rows of a given CQL partition. A range would walk
/// the entries of other partitions too. A value that all rows share excludes none of them.
fn helps_in_partition(table: &Table, test: &RowTest) -> bool {
    let is_shared = |source: &ValueSource| match source {
        ValueSource::Regular(id) => table.statics().any(|column| column.id.0 == *id),
        source => matches!(source, ValueSource::Partition(_)),
    };
    selectivity(&test.passes) != Selectivity::Range && !test.of.iter().any(|it| is_shared(&it.of))
}

fn selectivity(predicate: &Predicate) -> Selectivity {
    match predicate {
        Predicate::Among(values) if values.len() > 1 => Selectivity::In,
        Predicate::Among(_) | Predicate::Element(_) | Predicate::Key(_) | Predicate::Entry(..) => {
            Selectivity::Equality
        }
        Predicate::Above(..) | Predicate::Below(..) | Predicate::Prefix(_) => Selectivity::Range,
        Predicate::Like(_) | Predicate::Null => unreachable!("no index finds these"),
    }
}

/// Returns the term ranges of a predicate. A bound is combined with its opposite in `all`.
fn ranges(test: &RowTest, all: &[&RowTest]) -> Vec<TermRange> {
    match &test.passes {
        Predicate::Among(values) => values.iter().map(|value| TermRange::of_value(value)).collect(),
        Predicate::Element(value) | Predicate::Key(value) => vec![TermRange::of_value(value)],
        Predicate::Entry(key, value) => vec![TermRange::of_entry(key, value)],
        Predicate::Prefix(prefix) => vec![TermRange::of_prefix(prefix)],
        Predicate::Like(_) | Predicate::Null => unreachable!("no index finds these"),
        // Each bound may be passed by another token of the same value.
        Predicate::Above(..) | Predicate::Below(..) if test.analyzer.delimiter.is_some() => {
            vec![between([test])]
        }
        Predicate::Above(..) | Predicate::Below(..) => {
            vec![between(all.iter().copied().filter(|other| other.index == test.index))]
        }
    }
}

/// Returns the range between the bounds among these predicates.
fn between<'a>(tests: impl IntoIterator<Item = &'a RowTest>) -> TermRange {
    let bound = |value: &'a [u8], is_inclusive: bool| {
        if is_inclusive { Bound::Included(value) } else { Bound::Excluded(value) }
    };
    let (mut lower, mut upper) = (Bound::Unbounded, Bound::Unbounded);
    for test in tests {
        match &test.passes {
            Predicate::Above(value, is_inclusive) => lower = bound(value, *is_inclusive),
            Predicate::Below(value, is_inclusive) => upper = bound(value, *is_inclusive),
            _ => {}
        }
    }
    TermRange::between(lower, upper)
}
