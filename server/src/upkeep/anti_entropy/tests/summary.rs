//! Tests of comparing many tables at once.

use repair::summary::GroupDigests;

use super::*;
use crate::cluster::Feature;
use crate::upkeep::anti_entropy::summary::Scope;

const TABLES: u32 = 300;

/// Gives `nodes` the tables 0 to `TABLES`, each with the same row, and announces their features.
async fn with_tables(nodes: Vec<Node>) -> Vec<Node> {
    let mut value = nodes[0].all.cluster.snapshot().unwrap().value.clone();
    let definitions = Arc::make_mut(&mut value.schema);
    definitions.next_table = TABLES;
    let tables = &mut definitions.keyspaces.get_mut("app").unwrap().tables;
    for id in 1..TABLES {
        let table =
            schema::Table { id: TableId(id), name: format!("t{id}"), ..tables["t"].clone() };
        tables.insert(table.name.clone(), table);
    }
    value.epoch += 1;
    for node in &nodes {
        node.all.cluster.install(Snapshot::new(value.clone()).unwrap());
        write(node, 0..TABLES, 0).await;
        for peer in &nodes {
            node.all.cluster.note_features(peer.host, Feature::ALL.into_iter().collect());
        }
    }
    nodes
}

/// Writes the row `number` in each of `tables`.
async fn write(node: &Node, tables: impl IntoIterator<Item = u32>, number: u64) {
    let key = number.to_be_bytes();
    let row = |table| {
        let key = RowKey::new(TableEpoch { table, epoch: 0 }, Token::of_key(&key), &key, &[]);
        (key.into(), cells(1, "value"))
    };
    node.all.replica.apply(tables.into_iter().map(row).collect(), &Missed::new()).await.unwrap();
}

/// Returns the sessions that `node` starts during `work`, and their bytes.
async fn cost(node: &Node, work: impl Future<Output = ()>) -> (u64, u64) {
    let counters = node.all.counters();
    let read = || {
        [&counters.exchanges, &counters.bytes_sent, &counters.bytes_received]
            .map(|counter| counter.load(Ordering::Relaxed))
    };
    let before = read();
    work.await;
    let after = read();
    (after[0] - before[0], after[1] + after[2] - before[1] - before[2])
}

/// Two replicas that have digested all their tables.
async fn settled_pair() -> Vec<Node> {
    let nodes = with_tables(cluster(2, Conflict::Lww).await).await;
    for node in &nodes {
        let ring = node.all.cluster.snapshot().unwrap().ring.partitions();
        let all: Vec<u16> = ring.iter().map(ring::PartitionId::number).collect();
        let deadline = node.all.clock.now() + Duration::from_hours(1);
        for table in 0..TABLES {
            let table_epoch = TableEpoch { table, epoch: 0 };
            node.all.digests.of_table(table_epoch, ring, &all, Duration::MAX, deadline).await;
        }
    }
    nodes
}

#[tokio::test]
async fn one_digest_completes_the_repair_of_all_idle_tables_on_both_nodes() {
    let nodes = settled_pair().await;
    let rows_read = || nodes.iter().map(|node| node.engine.stats().rows_read).sum::<u64>();
    let before = rows_read();
    assert_eq!(cost(&nodes[0], nodes[0].all.round()).await, (1, 22));
    assert_eq!(rows_read(), before);
    nodes[1].all.round().await;
    for node in &nodes {
        let status = node.all.exchanges();
        assert!(status.iter().all(|it| it.complete == 8 && it.oldest_s.is_some()), "{status:?}");
        let stored = exchange_times(node.engine.as_ref(), node.commits.store_identity().store);
        assert_eq!([status.len(), stored.unwrap().len()], [TABLES as usize; 2]);
    }
}

#[tokio::test]
async fn only_the_tables_that_differ_get_sessions() {
    let nodes = settled_pair().await;
    for number in 1..4 {
        write(&nodes[0], [7], number).await;
        write(&nodes[1], [200], number).await;
        let (sessions, bytes) = cost(&nodes[0], nodes[0].all.round()).await;
        assert_eq!(sessions, 3, "the summary and two tables");
        assert!(nodes[0].rows() == nodes[1].rows());
        // Each session receives the 2 048 leaves of one ring partition.
        assert!(bytes < 2 * (32 << 10) + 4_000, "{bytes} bytes");
    }
}

#[tokio::test]
async fn a_peer_of_an_earlier_release_gets_one_session_per_table() {
    let nodes = with_tables(cluster(2, Conflict::Lww).await).await;
    nodes[0].all.cluster.note_features(nodes[1].host, [Feature::BatchLog].into_iter().collect());
    write(&nodes[1], [200], 1).await;
    assert_eq!(cost(&nodes[0], nodes[0].all.round()).await.0, u64::from(TABLES));
    assert!(nodes[0].rows() == nodes[1].rows());
}

#[tokio::test]
async fn a_fenced_peer_completes_no_repair_and_is_asked_once() {
    let nodes = settled_pair().await;
    nodes[1].commits.renew(StoreId(4_711)).await.unwrap();
    assert_eq!(cost(&nodes[0], nodes[0].all.round()).await.0, 1);
    assert!(nodes[0].all.exchanges().iter().all(|it| it.complete == 0 && it.failure.is_some()));
    assert!(nodes[1].all.exchanges().iter().all(|it| it.complete == 0));
}

#[tokio::test]
async fn a_loss_that_a_preview_has_found_is_repaired_by_the_next_round() {
    let nodes = settled_pair().await;
    nodes[1].behind_its_back([0], None);
    let share = nodes[0].share(&nodes[1]);
    let preview = nodes[0].all.run_session(&share, Mode::Preview, Duration::ZERO).await;
    assert_eq!(preview.found.differences, 1);
    nodes[0].all.round().await;
    assert!(nodes[0].rows() == nodes[1].rows());
}

#[tokio::test]
async fn streaming_skips_equal_tables_but_not_those_with_unreadable_rows() {
    let nodes = settled_pair().await;
    let partitions = nodes[0].share(&nodes[1]).partitions;
    let copy = async |is_whole: bool| {
        let copied = nodes[0].all.copy("app", nodes[1].host, &partitions).await;
        assert_eq!((copied.is_complete, copied.is_whole), (true, is_whole));
    };
    write(&nodes[1], [200], 1).await;
    assert_eq!(cost(&nodes[0], copy(true)).await.0, 2, "the summary and one table");
    assert!(nodes[0].rows() == nodes[1].rows());
    nodes[1].behind_its_back([5], Some(&Bytes::from_static(b"\x01 no row")));
    nodes[0].all.run_session(&nodes[0].share(&nodes[1]), Mode::Preview, Duration::ZERO).await;
    copy(false).await;
}

#[tokio::test]
async fn requests_keep_their_bytes_and_bad_ones_are_rejected() {
    let nodes = cluster(2, Conflict::Lww).await;
    let groups = GroupDigests { depth: u8::MAX, digests: [(2, Digest::ZERO)].into() };
    let encode = |scope: Scope| postcard::to_stdvec(&(scope, &groups)).unwrap();
    let of = |partitions| encode(Scope::Keyspace { name: "app".to_owned(), partitions });
    let tail = [&[255, 1, 2][..], &[0; 16]].concat();
    assert_eq!(encode(Scope::Shared), [&[0][..], &tail].concat());
    assert_eq!(of(vec![4]), [&b"\x01\x03app\x01\x04"[..], &tail].concat());
    let now_us = nodes[0].all.clock.wall_us();
    let ask = async |created_us: i64, request: Vec<u8>| {
        nodes[0].all.compare_tables(nodes[1].host, false, created_us, &request).await
    };
    assert_eq!(ask(now_us, of(vec![4])).await, Ok(vec![0]));
    assert_eq!(ask(now_us, vec![255]).await, Err(Refusal::Damaged));
    assert!(matches!(ask(0, of(vec![4])).await, Err(Refusal::Stale { .. })));
    for partitions in [vec![8], vec![4, 4]] {
        assert!(matches!(ask(now_us, of(partitions)).await, Err(Refusal::NotReplica { .. })));
    }
}
