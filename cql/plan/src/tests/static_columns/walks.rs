//! Tests arbitrary paged SELECTs with static columns against a model without static rows.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;
use repair::version::{Expiry, Version};
use schema::{RowCopy, RowKey};

use super::super::walks::{Query, Stored, limit_clauses, token};
use super::fixture;
use crate::fixture::{row, small, version};

/// A CQL partition: the number of live versions of its static row, if any, and of each row by `c`.
#[derive(Debug, Clone)]
struct Partition {
    statics: Option<usize>,
    rows: BTreeMap<i32, usize>,
}

type Model = BTreeMap<i32, Partition>;

#[derive(Debug, Clone, Copy)]
enum Which {
    All,
    Some,
    One(bool),
    /// The rows after this one.
    Above(i32, bool),
}

fn stored(model: &Model) -> Stored {
    let fixture = fixture();
    let v = fixture.column_id("shared", "v");
    let s = fixture.column_id("shared", "s");
    let table = fixture.snapshot.table("app", "shared").unwrap();
    let table_epoch = table.table_epoch();
    let mut rows: Vec<(Bytes, RowCopy)> = Vec::new();
    for (p, partition) in model {
        let key = |c: i32| {
            let clustering = (c.cast_unsigned() ^ 1 << 31).to_be_bytes();
            RowKey::new(table_epoch, token(*p), &p.to_be_bytes(), &clustering)
        };
        let copy = |column: u32, count: usize, marker, name: String| {
            let one = |n: usize| {
                let value = format!("{name}.{n}");
                let value = [(column, value.as_bytes(), Expiry::Never)];
                Version { marker, ..version(n as u64 + 1, &value) }
            };
            RowCopy::Siblings(row(9, (0..count).map(one).collect()))
        };
        if let Some(count) = partition.statics {
            let key = key(0).partition().static_row();
            rows.push((key.into(), copy(s, count, None, p.to_string())));
        }
        for (c, count) in &partition.rows {
            rows.push((key(*c).into(), copy(v, *count, Some(Expiry::Never), format!("{p}.{c}"))));
        }
    }
    rows.sort_by(|one, other| one.0.cmp(&other.0));
    Stored { fixture, rows }
}

impl Query<Which> {
    fn text(&self) -> String {
        let order = |is_reverse| if is_reverse { " ORDER BY c DESC" } else { "" };
        let which = match self.which {
            Which::All => String::new(),
            Which::Some => " WHERE p IN (0, 1, 2)".to_owned(),
            Which::One(is_reverse) => format!(" WHERE p = 1{}", order(is_reverse)),
            Which::Above(c, is_reverse) => format!(" WHERE p = 1 AND c > {c}{}", order(is_reverse)),
        };
        let shown = if self.is_distinct { "DISTINCT p, s" } else { "p, c, v, s" };
        let limits = limit_clauses(self.per_partition, self.limit);
        format!("SELECT {shown} FROM shared{which}{limits}")
    }

    fn answer(&self, model: &Model) -> Vec<String> {
        let mut partitions: Vec<_> = model.iter().collect();
        match self.which {
            Which::All => partitions.sort_by_key(|(p, _)| token(**p)),
            Which::Some => partitions.retain(|(p, _)| (0..3).contains(*p)),
            Which::One(_) | Which::Above(..) => partitions.retain(|(p, _)| **p == 1),
        }
        let all = partitions.into_iter().flat_map(|(p, partition)| self.of(*p, partition));
        all.take(self.limit.map_or(usize::MAX, |limit| limit as usize)).collect()
    }

    fn of(&self, p: i32, partition: &Partition) -> Vec<String> {
        let count = partition.statics.unwrap_or(0);
        let statics: Vec<_> = (0..count).rev().map(|n| format!("{p}.{n}")).collect();
        let newest = statics.first().map_or("null", String::as_str);
        let (above, is_reverse) = match self.which {
            Which::Above(c, is_reverse) => (c, is_reverse),
            Which::One(is_reverse) => (i32::MIN, is_reverse),
            Which::All | Which::Some => (i32::MIN, false),
        };
        let mut rows: Vec<_> = partition.rows.iter().filter(|(c, _)| **c > above).collect();
        if is_reverse {
            rows.reverse();
        }
        let versions = |(c, count): (&i32, &usize)| {
            let (c, count) = (*c, *count);
            (0..count).rev().map(move |n| format!("{p} | {c} | {p}.{c}.{n} | {newest}"))
        };
        let rows: Vec<String> = rows.into_iter().flat_map(versions).collect();
        let most = self.per_partition.map_or(usize::MAX, |limit| limit as usize);
        match (self.is_distinct, rows.is_empty(), self.which) {
            (true, _, _) if count > 0 => statics.iter().map(|s| format!("{p} | {s}")).collect(),
            (true, is_empty, _) => (!is_empty).then(|| format!("{p} | null")).into_iter().collect(),
            (false, true, Which::Above(..)) => Vec::new(),
            (false, true, _) => {
                statics.iter().take(most).map(|s| format!("{p} | null | null | {s}")).collect()
            }
            (false, false, _) => rows.into_iter().take(most).collect(),
        }
    }
}

/// Keeps one result row for each key, which is in the first `key_columns` columns.
fn without_siblings(mut lines: Vec<String>, key_columns: usize) -> Vec<String> {
    lines.dedup_by_key(|line| line.split('|').take(key_columns).collect::<Vec<_>>().join("|"));
    lines
}

fn partition() -> impl Strategy<Value = Partition> {
    let rows = prop::collection::btree_map(0..6_i32, 0..3_usize, 0..5);
    (prop::option::of(0..3_usize), rows).prop_map(|(statics, rows)| Partition { statics, rows })
}

fn query() -> impl Strategy<Value = Query<Which>> {
    let which = prop_oneof![
        Just(Which::All),
        Just(Which::Some),
        any::<bool>().prop_map(Which::One),
        (0..6_i32, any::<bool>()).prop_map(|(c, is_reverse)| Which::Above(c, is_reverse)),
    ];
    let limit = || prop::option::of(small());
    (which, any::<bool>(), limit(), limit()).prop_map(|(which, distinct, per_partition, limit)| {
        let is_distinct = distinct && !matches!(which, Which::Above(..) | Which::One(true));
        let per_partition = per_partition.filter(|_| !is_distinct);
        Query { which, is_distinct, per_partition, limit }
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(512))]

    #[test]
    fn pages_add_up_to_the_full_result(
        model in prop::collection::btree_map(0..5_i32, partition(), 0..5),
        query in query(),
        size in small(),
        round_max in 1..6_usize,
    ) {
        let (pages, _) = stored(&model).pages(&query.text(), size, round_max);
        prop_assert_eq!(pages.concat(), query.answer(&model), "{}", query.text());
    }

    #[test]
    fn grouped_pages_return_each_partition_once(
        model in prop::collection::btree_map(0..5_i32, partition(), 0..5),
        which in prop_oneof![Just(Which::All), Just(Which::Some), Just(Which::One(false))],
        is_distinct: bool,
        size in 1..4_u32,
        round_max in 1..6_usize,
        pauses: bool,
    ) {
        let query = Query { which, is_distinct, per_partition: None, limit: None };
        let mut wanted = query.answer(&model);
        wanted.dedup_by_key(|line| line.chars().next());
        let limit = if is_distinct { "" } else { " PER PARTITION LIMIT 1" };
        let text = format!("{} GROUP BY p{limit}", query.text());
        let (pages, _) = stored(&model).pages_with(&text, size, (round_max, pauses));
        prop_assert_eq!(pages.concat(), wanted, "{}", text);
    }

    #[test]
    fn an_aggregate_with_distinct_counts_the_distinct_rows(
        model in prop::collection::btree_map(0..5_i32, partition(), 0..5), round_max in 1..6_usize,
    ) {
        let all = Query { which: Which::All, is_distinct: true, per_partition: None, limit: None };
        let text = "SELECT DISTINCT count(p) FROM shared";
        let (pages, _) = stored(&model).pages(text, 2, round_max);
        prop_assert_eq!(pages, [[without_siblings(all.answer(&model), 1).len().to_string()]]);
    }

    #[test]
    fn a_partition_of_nothing_but_static_columns_counts_as_one_row(
        model in prop::collection::btree_map(0..5_i32, partition(), 0..5), round_max in 1..6_usize,
    ) {
        let all = Query { which: Which::All, is_distinct: false, per_partition: None, limit: None };
        let (pages, _) = stored(&model).pages("SELECT count(*), count(c) FROM shared", 9, round_max);
        let answer = without_siblings(all.answer(&model), 2);
        let rows = answer.iter().filter(|line| !line.contains("| null | null |")).count();
        prop_assert_eq!(pages, [[format!("{} | {rows}", answer.len())]]);
    }
}
