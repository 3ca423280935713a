//! Tests ORDER BY across CQL partitions against a stable sort of the unsorted result.

use std::cmp::Ordering;

use proptest::prelude::*;

use super::walks::{Row, Stored, Which, line, model};
use crate::fixture::small;
use crate::{BindContext, Plan, PlanError};

/// A page size of 0 turns paging off.
const UNPAGED: u32 = 0;

proptest! {
    #[test]
    fn rows_of_several_partitions_are_sorted(
        model in model(),
        is_reverse: bool,
        by_both: bool,
        limit in prop::option::of(small()),
        round_max in 1..7_usize,
    ) {
        let which = Which::Lines(vec![3, 0, 2, 1], vec![0, 1, 2, 3]);
        let direction = |order: Ordering| if is_reverse { order.reverse() } else { order };
        let mut rows = which.rows(&model);
        rows.sort_by(|one, other| {
            let (c, d) = (direction(other.c.cmp(&one.c)), direction(one.d.cmp(&other.d)));
            let p = one.p.cmp(&other.p);
            if by_both { c.then(d).then(p) } else { c.then(p).then(d) }
        });
        let versions = |Row { p, c, d, versions }: Row| {
            (0..versions).rev().map(move |n| format!("{p} | {p}.{c}.{d}.{n}"))
        };
        let most = limit.map_or(usize::MAX, |limit| limit as usize);
        let wanted: Vec<_> = rows.into_iter().flat_map(versions).take(most).collect();

        let (c, d) = if is_reverse { ("c ASC", ", d DESC") } else { ("c DESC", ", d ASC") };
        let d = if by_both { d } else { "" };
        let limit = limit.map(|limit| format!(" LIMIT {limit}")).unwrap_or_default();
        let text = format!("SELECT p, v FROM lines{} ORDER BY {c}{d}{limit}", which.relations());
        let (pages, _) = Stored::new(&model).pages(&text, UNPAGED, round_max);
        prop_assert_eq!(pages, [wanted], "{}", text);
    }
}

#[test]
fn a_paged_request_is_refused() {
    let fixture = crate::fixture::Fixture::new();
    let request = BindContext { page_size: 100.try_into().ok(), ..fixture.request() };
    let plan = fixture.plan_of("SELECT v FROM lines WHERE p IN (1, 2) ORDER BY c", &[], &request);
    assert_eq!(plan.unwrap_err(), PlanError::OrderByOfPartitions);
}

#[test]
fn only_the_rows_within_the_limit_count_towards_the_result_size() {
    let mut stored = Stored::new(&(0..200).map(|n| line(n / 100, n)).collect());
    stored.fixture.limits.result_bytes_max = 1_000;
    let text = "SELECT c FROM lines WHERE p IN (0, 1) ORDER BY c";
    let (pages, read) = stored.pages(&format!("{text} LIMIT 2"), UNPAGED, 100);
    assert_eq!((pages.concat(), read), (vec!["0".to_owned(), "1".to_owned()], 4));

    let Ok(Plan::ReadPartition(mut plan)) = stored.fixture.plan(text) else { panic!("{text}") };
    let round = plan.page.next_round().unwrap();
    let (rows, resume_after) = stored.answer(&round.range, plan.order, 100);
    assert_eq!(plan.page.on_rows(rows, resume_after), Err(PlanError::ResultTooLong { max: 1_000 }));
}
