use proptest::prelude::*;
use ring::{Strategy, Token};
use schema::testing::{after, create_rich_table, create_type, formed, keyspace};
use schema::{MetadataChange, PartitionPrefix, TableEpoch};
use types::Consistency;
use uuid::Uuid;

use super::*;

const TABLE_EPOCH: TableEpoch = TableEpoch { table: 0, epoch: 0 };

fn table_with_static_column() -> Table {
    let keyspace = keyspace("app", Strategy::Simple { replication_factor: 3 });
    let create = MetadataChange::CreateKeyspace { keyspace, if_not_exists: false };
    let value = after(formed(), &[create, create_type(), create_rich_table()]);
    value.schema.keyspaces["app"].tables["rich"].clone()
}

/// Row 0 is the static row.
fn key(partition: u8, row: u8) -> Bytes {
    let prefix = PartitionPrefix::new(TABLE_EPOCH, Token::new(partition.into()), &[partition]);
    if row == 0 { prefix.static_row() } else { prefix.row(&[row]) }.into()
}

#[test]
fn each_node_gets_one_request_and_a_failure_is_replaced_in_each_segment() {
    let host = |number| HostId(Uuid::from_u128(number));
    let segment = |numbers: [u128; 3]| {
        let strategy = Strategy::Simple { replication_factor: 3 };
        let tally =
            Tally::new(Consistency::Quorum, &strategy, "dc", numbers.map(|it| (host(it), "dc")));
        (numbers.into_iter().map(host).collect(), tally)
    };
    let (mut op, requests) = SearchOp::begin([[1, 2, 3], [2, 1, 4]].map(segment).into_iter());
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
    let (keys_max, nodes, segments) = (100, 9, 256);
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
        let (mut range, mut read) = (TABLE_EPOCH.range(), Vec::new());
        for round in 0.. {
            prop_assert!(round < 40);
            let mut found = Candidates::default();
            for replica in &replicas {
                let mut rest = replica.iter().map(|it| key(it.0, it.1)).filter(|it| range.contains(it));
                let keys: Vec<_> = rest.by_ref().take(returned_max).collect();
                let frontier = rest.next().and(keys.last().cloned());
                merge(&mut found, Candidates { keys, frontier, next_score: None });
            }
            let Selection { ranges, resume_after } = Selection::new(&table, &range, &found, keys_max);
            read.extend(ranges.iter().flat_map(|range| all().filter(|it| range.contains(&key(it.0, it.1)))));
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
