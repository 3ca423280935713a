//! Tests of the rounds that verify recent changes, and of what ends the trust in a peer.

use super::*;
use crate::fixture::cell_bytes;
use crate::peer::TurnRequest;
use crate::store::journal::TrustRecord;

/// Two nodes with the same 20 000 rows, which trust each other.
async fn trusting() -> Vec<Node> {
    let nodes = cluster(2, Conflict::Lww).await;
    write_to_all(&nodes, 0..20_000, 1).await;
    for node in &nodes {
        node.round().await;
    }
    nodes
}

/// Runs a round of each node. Returns the rows that they have read, and checks that they are equal.
async fn rows_read_by_a_round(nodes: &[Node]) -> u64 {
    let stats = || nodes.iter().map(|it| it.engine.maintenance().stats());
    let read = || stats().map(|it| it.reads + it.rows_read).sum::<u64>();
    let before = read();
    for node in nodes {
        node.round().await;
    }
    let count = read() - before;
    assert!(nodes[0].rows() == nodes[1].rows(), "the replicas differ");
    count
}

#[tokio::test]
async fn a_round_reads_only_the_rows_of_writes_that_a_peer_has_missed() {
    let nodes = trusting().await;
    write_to_all(&nodes, 0..1_000, 2).await;
    let before_us = nodes[0].service.node.clock.wall_us();
    assert_eq!(rows_read_by_a_round(&nodes).await, 0);
    let known = nodes[0].service.completeness()[&nodes[1].host];
    assert!(known.sent_us.min(known.received_us) >= Some(before_us), "{known:?}");
    nodes[0].write([7], 3).await;
    nodes[1].write([8, 30_000], 3).await;
    assert!((3..50).contains(&rows_read_by_a_round(&nodes).await));
}

#[tokio::test]
async fn a_table_that_had_no_rows_at_the_start_is_never_compared() {
    let nodes = cluster(2, Conflict::Lww).await;
    for node in &nodes {
        node.service.resume();
        node.write(0..1_000, 1).await;
    }
    assert_eq!(rows_read_by_a_round(&nodes).await, 0);
    assert!(nodes[0].service.completeness()[&nodes[1].host].sent_us.is_some());
}

#[tokio::test]
async fn writes_that_overflow_the_journal_are_found_by_comparing_stored_rows() {
    let nodes = trusting().await;
    nodes[0].write(0..JOURNAL_BYTES / 20, 2).await;
    nodes[0].service.collect_changes();
    nodes[0].service.drop_excess().await.unwrap();
    nodes[0].service.save_trust().await;
    assert_eq!(nodes[0].commits.journal().bytes_from(nodes[0].engine.as_ref(), 0), Ok(0));
    assert!(rows_read_by_a_round(&nodes).await >= 40_000);
    assert_eq!(nodes[0].service.lag().partitions, 0);
}

#[tokio::test]
async fn a_store_without_stored_trust_compares_all_rows_once() {
    let nodes = cluster(2, Conflict::Lww).await;
    for node in &nodes {
        node.behind_its_back(0..2_000, Some(&cell_bytes(1, 1, "value")));
    }
    nodes[0].behind_its_back([7], Some(&cell_bytes(1, 2, "missed")));
    for node in &nodes {
        node.service.resume();
    }
    assert!(rows_read_by_a_round(&nodes).await >= 2_000);
    assert!(rows_read_by_a_round(&nodes).await < 50);
}

#[tokio::test]
async fn stored_trust_holds_only_for_the_store_that_has_written_it() {
    for is_renewed in [false, true] {
        let nodes = trusting().await;
        let service = &nodes[0].service;
        service.save_trust().await;
        service.journal(|journal| journal.retain(|_, _, _| false));
        if is_renewed {
            nodes[0].commits.renew(StoreId(4_711)).await.unwrap();
        }
        service.resume();
        assert_eq!(service.journal(|journal| journal.has_trust(nodes[1].host)), !is_renewed);
    }
}

#[tokio::test]
async fn both_nodes_know_a_place_that_covers_the_rows_of_a_comparison() {
    let nodes = cluster(2, Conflict::Lww).await;
    nodes[0].write(0..10, 1).await;
    nodes[1].write(10..20, 1).await;
    nodes[0].run_session(&nodes[1], Mode::Repair).await;
    for (node, peer) in [(&nodes[0], &nodes[1]), (&nodes[1], &nodes[0])] {
        let known = node.replica.peer_places().get(peer.host).unwrap();
        assert_eq!(known.place, peer.replica.place_report().place);
    }
}

#[tokio::test]
async fn an_idle_node_removes_its_verified_records_and_then_writes_nothing() {
    let nodes = trusting().await;
    let node = &nodes[0];
    let engine = nodes[0].engine.as_ref();
    let idle = async || {
        node.round().await;
        tokio::time::pause();
        _ = tokio::time::timeout(Duration::from_secs(65), node.service.keep_saving()).await;
        tokio::time::resume();
        engine.sequence()
    };
    assert_eq!(idle().await, idle().await);
    assert_eq!(node.commits.journal().bytes_from(engine, 0), Ok(0));
    assert_eq!(TrustRecord::load(engine).unwrap().unwrap().numbers, 20_000..20_000);
}

#[tokio::test]
async fn a_backlog_waits_for_a_handoff_and_then_sends_each_row_once() {
    let nodes = trusting().await;
    let service = &nodes[0].service;
    let peer = &nodes[1];
    for timestamp in [2, 3] {
        nodes[0].write(0..2_000, timestamp).await;
    }
    let sent = || service.counters.rows_sent.get();
    peer.service.grant_turn(nodes[0].host, TurnRequest::Handoff);
    assert!(service.round_with(peer.host, Duration::ZERO, service.node.clock.now()).await);
    assert_eq!((sent(), service.journal(|it| it.count_unverified(peer.host))), (0, 4_000));
    peer.service.grant_turn(nodes[0].host, TurnRequest::EndHandoff);
    assert!(rows_read_by_a_round(&nodes).await < 20_000);
    assert_eq!((sent(), service.counters.rows_received.get()), (2_000, 0));
}

#[tokio::test]
async fn a_few_long_keys_hurry_a_round_before_they_overflow_the_journal() {
    let nodes = cluster(2, Conflict::Lww).await;
    let service = &nodes[0].service;
    service.resume();
    for (number, is_pressing) in [(1, false), (2, true)] {
        let key = RowKey::new(TABLE_EPOCH, Token::MIN, &vec![number; 40_000], &[]);
        let rows = [(key.into(), cell_bytes(1, 1, "value"))].into_iter().collect();
        service.node.replica.apply(rows, Cause::Write, &Missed::new()).await.unwrap();
        service.collect_changes();
        assert_eq!(service.is_pressing(nodes[1].host), is_pressing);
    }
}

#[tokio::test]
async fn an_incomplete_round_shows_what_remains_and_why() {
    let nodes = cluster(2, Conflict::Lww).await;
    nodes[1].commits.renew(StoreId(4_711)).await.unwrap();
    register(&nodes, &nodes[1]);
    nodes[0].round().await;
    assert_eq!(nodes[0].service.lag().partitions, 8);
    let failure = nodes[0].service.exchanges().remove(0).failure;
    assert_eq!(failure, Some(SessionFailure::Refused(Refusal::Fenced).to_string()));
    let snapshot = nodes[0].cluster.snapshot().unwrap();
    assert_eq!(nodes[0].service.problems(&snapshot), Vec::<String>::new(), "it may be brief");
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(90)).await;
    let problem = nodes[0].service.problems(&snapshot).concat();
    assert!(
        problem.contains("for 1m 3") && problem.contains("8 ring partitions remain"),
        "{problem}"
    );
}

#[tokio::test]
async fn a_long_round_shows_what_remains_before_it_ends() {
    let nodes = trusting().await;
    nodes[0].write(0..100, 2).await;
    let service = &nodes[0].service;
    let settle = Duration::from_hours(1);
    tokio::time::pause();
    let round = service.round_with(nodes[1].host, settle, service.node.clock.now());
    assert!(tokio::time::timeout(Duration::from_secs(45), round).await.is_err());
    let problem = service.problems(&service.node.cluster.snapshot().unwrap()).concat();
    assert!(problem.ends_with("for 45s: 100 recent writes remain to be verified"), "{problem}");
}

#[tokio::test]
async fn sorted_rows_become_a_file_only_where_they_replace_no_row() {
    let node = &cluster(1, Conflict::Lww).await[0];
    let rows: BTreeSet<_> =
        (0..10_000).map(|it| (Bytes::from(key(it)), cell_bytes(1, 1, "value"))).collect();
    let page = rows.into_iter().collect::<RowList>();
    let span = span_of(TABLE_EPOCH, &(Token::MIN..=Token::MAX));
    let page = page.into_body();
    assert_eq!(node.replica.load(&span, vec![page.clone()]).await, Ok(true));
    node.write([7], 2).await;
    let before = node.rows();
    assert_eq!(node.replica.load(&span, vec![page]).await, Ok(false));
    assert!(before.len() == 10_000 && node.rows() == before);
}

#[tokio::test]
async fn a_copy_reads_each_row_once_and_the_next_copy_only_what_has_changed() {
    let nodes = cluster(3, Conflict::Lww).await;
    let new = &nodes[0];
    let source = &nodes[1];
    let other = &nodes[2];
    write_to_all(&nodes[1..], 0..20_000, 1).await;
    other.service.run_session(&other.share(source), Mode::Repair).await;
    let streaming = Streaming::new(Arc::clone(&new.service));
    let read = |node: &Node| node.engine.maintenance().stats().rows_read;
    let before = [source, other].map(read);
    let partitions = [0, 1, 2, 3, 4, 5, 6, 7];
    assert!(streaming.copy("app", source.host, &partitions).await.is_whole);
    source.write([1], 2).await;
    other.write([2], 2).await;
    assert!(streaming.copy("app", other.host, &partitions).await.is_whole);
    let after = [source, other].map(read);
    assert!(after[0] - before[0] < 20_100 && after[1] - before[1] < 100, "{before:?} {after:?}");
    assert!(
        new.rows() == source.rows()
            && new.rows().contains(&(key(2).into(), cell_bytes(1, 2, "value")))
    );
}
