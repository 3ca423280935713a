//! Tests of writes while disks are sick.

use super::*;

async fn sick_node() -> Restarted {
    let node = Restarted::confirmed(1).await;
    node.coordinator.cluster.note_disk(node.coordinator.cluster.me(), true);
    node
}

#[tokio::test]
async fn a_sick_node_stamps_a_forwarded_write_whose_sender_still_waits() {
    let node = sick_node().await;
    assert_eq!(node.receive(WAIT).await.err(), None, "the sender has tried the others");
    assert_eq!(node.receive(Duration::ZERO).await, Err(Refusal::NotReady));
}

#[tokio::test]
async fn a_sick_node_stamps_only_what_no_other_replica_may_have_stamped() {
    let unavailable = WriteError::Unavailable { level: Consistency::One, required: 1, alive: 0 };
    for error in [WriteError::Overloaded, unavailable, WriteError::Store] {
        let node = sick_node().await;
        for peer in &node.peers {
            peer.write_error.set(error.clone()).unwrap();
        }
        let expected = if error.may_have_applied() { Err(error) } else { Ok(0) };
        assert_eq!(node.replaced().await, expected);
    }
}

#[tokio::test]
async fn a_batch_is_logged_on_healthy_disks() {
    let node = Restarted::with_peers([true, true], 1).await;
    let cluster = &node.coordinator.cluster;
    cluster.note_disk(host(2), true);
    assert_eq!(
        node.coordinator.logged_batches().log_holders().unwrap().first(),
        [host(3), cluster.me()]
    );
}
