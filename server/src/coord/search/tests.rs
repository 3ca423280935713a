use proptest::prelude::*;
use ring::{Strategy, Token};
use schema::testing::{after, create_keyspace, create_rich_table, create_type, formed, host};
use schema::{Conflict, PartitionPrefix, RowCopy, TableEpoch};
use types::Consistency;

use super::view::ViewRound;
use super::*;
use crate::coord::MergedPage;
use crate::faults::Faults;

const TABLE_EPOCH: TableEpoch = TableEpoch { table: 0, epoch: 0 };

fn table_with_static_column() -> Table {
    let value = after(formed(), &[create_keyspace("app", 3), create_type(), create_rich_table()]);
    value.schema.keyspaces["app"].tables["rich"].clone()
}

/// Row 0 is the static row.
fn key(partition: u8, row: u8) -> Bytes {
    let prefix = PartitionPrefix::new(TABLE_EPOCH, Token::new(partition.into()), &[partition]);
    if row == 0 { prefix.static_row() } else { prefix.row(&[row]) }.into()
}

/// Begins a search of segments with these replicas. Nodes with lower numbers are better.
fn begin(level: Consistency, segments: &[[u128; 3]]) -> (SearchOp, Requests) {
    let segment = |numbers: &[u128; 3]| {
        let strategy = Strategy::Simple { replication_factor: 3 };
        let tally = Tally::new(level, &strategy, "dc", numbers.map(|number| (host(number), "dc")));
        (Hosts::from_slice(&numbers.map(host)), tally)
    };
    let segments: Vec<_> = segments.iter().map(segment).collect();
    let segments: Vec<_> = segments.iter().map(|(hosts, tally)| (hosts, tally)).collect();
    SearchOp::begin(&segments, |hosts| hosts)
}

#[test]
fn a_search_asks_only_the_nodes_that_its_level_needs() {
    let ring: Vec<_> = (0..252).map(|first| [0, 1, 2].map(|next| (first + next) % 9)).collect();
    for (level, nodes) in [(Consistency::One, 3), (Consistency::Quorum, 6), (Consistency::All, 9)] {
        let (mut op, requests) = begin(level, &ring);
        assert_eq!(requests.len(), nodes, "{level}");
        for (from, segments) in requests {
            assert!(op.unmet().is_some());
            op.on_answer(from, &segments);
        }
        assert_eq!(op.unmet(), None);
    }
}

#[test]
fn the_nearest_frontier_ends_a_search_in_either_direction() {
    for (order, nearest) in [(Order::Forward, 1), (Order::Reverse, 3)] {
        let mut all = Candidates::default();
        for row in [Some(1), Some(3), None, Some(2)] {
            let frontier = row.map(|row| key(1, row));
            merge(&mut all, Candidates { frontier, ..Candidates::default() }, order);
        }
        assert_eq!(all.frontier, Some(key(1, nearest)));
    }
}

#[test]
fn a_row_that_moves_within_a_round_of_a_view_is_shown_under_its_new_key() {
    let offered = vec![(key(1, 1), key(8, 1)), (key(1, 2), key(9, 1))];
    let range = TABLE_EPOCH.range();
    let mut round =
        ViewRound::new(range, Order::Forward, offered, Some(key(1, 5)), 9, Faults::NONE);
    let rows = [key(1, 6), key(1, 4)].map(|key| (key, RowCopy::new(Conflict::Lww)));
    round.on_rows(rows.clone().into_iter(), None);
    assert_eq!(round.next_read(), None);
    assert_eq!(round.finish(), MergedPage::new(rows[1..].to_vec(), Some(key(1, 5))));
}

#[test]
fn each_node_gets_one_request_and_a_failure_is_replaced_in_each_segment() {
    let (mut op, requests) = begin(Consistency::Quorum, &[[1, 2, 3], [2, 1, 4]]);
    assert_eq!(requests, Requests::from([(host(1), vec![0, 1]), (host(2), vec![0, 1])]));
    op.on_answer(host(1), &[0, 1]);
    let replacements = Requests::from([(host(3), vec![0]), (host(4), vec![1])]);
    assert_eq!(op.on_failed(host(2), &[0, 1]), replacements);
    op.on_answer(host(3), &[0]);
    assert!(op.unmet().is_some());
    op.on_answer(host(4), &[1]);
    assert_eq!(op.unmet(), None);
}

#[test]
fn one_round_fills_the_page_however_frequent_the_matches_are() {
    let keys_max = 100;
    let nodes = 9;
    let segments = 256;
    for per_segment in [1, 3, 20, 100, 10_000] {
        // Each segment contributes its matches until the page is full.
        let taken =
            |segment: usize| per_segment.min(100_usize.saturating_sub(segment * per_segment));
        let mut asked = 0;
        for node in 0..nodes {
            let own: Vec<_> = (node..segments).step_by(nodes).collect();
            let quota = key_quota(keys_max, &own) as usize;
            assert!(quota >= own.iter().copied().map(taken).sum(), "{per_segment} {node}");
            asked += quota;
        }
        assert!(asked <= 500, "{asked}");
    }
}

proptest! {
    /// Each base row is offered under its value, and under one that a stale replica has.
    #[test]
    fn the_rounds_of_a_view_return_its_sorted_rows_however_short_the_reads_are(
        values in prop::collection::btree_map(1..30_u8, (0..5_u8, 0..5_u8), 0..20),
        (read_max, keys_max) in (1..6_usize, 1..12_usize),
        order in prop::sample::select(vec![Order::Forward, Order::Reverse]),
    ) {
        let current: BTreeMap<_, _> =
            values.iter().map(|(row, pair)| (key(*row, 1), key(pair.0, *row))).collect();
        let mut range = TABLE_EPOCH.range();
        let mut shown = Vec::new();
        loop {
            let offered = values.iter().flat_map(|(row, pair)| {
                [pair.0, pair.1].map(|value| (key(value, *row), key(*row, 1)))
            });
            let offered = offered.filter(|(entry, _)| range.contains(entry)).collect();
            let mut round =
                ViewRound::new(range.clone(), order, offered, None, keys_max, Faults::NONE);
            while let Some(Selection { ranges, .. }) = round.next_read() {
                let row = |range: &KeyRange| {
                    (current[range.start()].clone(), RowCopy::new(Conflict::Lww))
                };
                let last = ranges.get(read_max - 1).map(|range| range.start().clone());
                round.on_rows(ranges.iter().take(read_max).map(row), last);
            }
            let page = round.finish();
            shown.extend(page.rows.into_iter().map(|row| row.0));
            let Some(last) = page.resume_after else { break };
            range = if order == Order::Forward { range.after(&last) } else { range.before(&last) };
        }
        let mut expected: Vec<_> = current.into_values().collect();
        expected.sort();
        if order == Order::Reverse {
            expected.reverse();
        }
        prop_assert_eq!(shown, expected);
    }

    /// Two replicas return different keys, a few at a time.
    #[test]
    fn the_rounds_read_each_match_once_and_after_its_static_row(
        replicas in [
            prop::collection::btree_set((0..4_u8, 0..4_u8), 0..9),
            prop::collection::btree_set((0..4_u8, 0..4_u8), 0..9),
        ],
        (returned_max, keys_max) in (1..4_usize, 1..4_usize),
    ) {
        let table = table_with_static_column();
        let all = || (0..4).flat_map(|partition| (0..4).map(move |row| (partition, row)));
        let mut range = TABLE_EPOCH.range();
        let mut read = Vec::new();
        for round in 0.. {
            prop_assert!(round < 40);
            let mut found = Candidates::default();
            for replica in &replicas {
                let entries = replica.iter().map(|&(value, row)| key(value, row));
                let mut rest = entries.filter(|entry| range.contains(entry));
                let keys: Vec<_> = rest.by_ref().take(returned_max).collect();
                let frontier = rest.next().and(keys.last().cloned());
                merge(&mut found, Candidates { keys, frontier, next_score: None }, Order::Forward);
            }
            let Selection { ranges, resume_after } = Selection::new(&table, &range, &found, keys_max);
            read.extend(ranges.iter().flat_map(|range| {
                all().filter(|pair| range.contains(&key(pair.0, pair.1)))
            }));
            let Some(last) = resume_after else { break };
            range = range.after(&last);
        }
        prop_assert!(read.is_sorted_by(|one, other| one < other), "{read:?}");
        for (partition, row) in all() {
            let has = |row| replicas.iter().any(|replica| replica.contains(&(partition, row)));
            if has(row) || has(0) {
                prop_assert!(read.contains(&(partition, row)) && read.contains(&(partition, 0)));
            }
        }
    }
}

#[test]
fn a_search_of_a_static_column_starts_at_the_static_row() {
    for row in [0, 2] {
        assert_eq!(with_static_row(&TABLE_EPOCH.range().after(&key(1, row))).start(), &key(1, 0));
    }
    assert_eq!(with_static_row(&TABLE_EPOCH.range()), TABLE_EPOCH.range());
}
