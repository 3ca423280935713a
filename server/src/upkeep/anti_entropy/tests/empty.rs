//! Tests of moves with many spans that have no rows.

use super::*;
use crate::fixture::create_table_with;
use crate::upkeep::anti_entropy::shared_ranges::keyspace_shares;
use crate::upkeep::anti_entropy::spans::spans_of;

#[tokio::test]
async fn the_requests_of_a_copy_follow_the_rows_and_not_the_tables() {
    let nodes = cluster(2, Conflict::Lww).await;
    let mut value = nodes[0].cluster.snapshot().unwrap().value.clone();
    for number in 1..20 {
        let change = create_table_with(|spec| spec.name = format!("t{number}"));
        value = change.apply(&value, ChangeId(number)).unwrap();
    }
    for node in &nodes {
        node.cluster.install(Snapshot::new(value.clone()).unwrap());
    }
    nodes[1].write([7], 1).await;
    let snapshot = nodes[0].cluster.snapshot().unwrap();
    let first = snapshot.ring.partition_of(key(7).token()).index() % 2;
    let scattered = snapshot.ring.partitions().iter().skip(first).step_by(2);
    let scattered: Vec<_> = scattered.map(ring::PartitionId::number).collect();
    let streaming = Streaming::new(Arc::clone(&nodes[0].service));
    assert!(streaming.copy("app", nodes[1].host, &scattered).await.is_whole);
    assert_eq!(nodes[0].rows(), nodes[1].rows());
    let requests = usize::MAX - nodes[1].loses_trees_at.load(Ordering::Relaxed);
    assert!(requests < 10, "{requests} requests");
    let spans = spans_of(&snapshot, &keyspace_shares(&snapshot, "app", nodes[1].host, &scattered));
    let untrusted = |node: &Node, peer| node.service.journal(|it| it.untrusted(peer, &spans)).len();
    assert_eq!([untrusted(&nodes[0], nodes[1].host), untrusted(&nodes[1], nodes[0].host)], [1, 0]);
}
