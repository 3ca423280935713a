//! Tests of when cleanup may remove a moved ring partition with one range deletion.

use super::*;
use crate::fixture::cell_bytes;

#[tokio::test]
async fn a_partition_with_a_row_that_cannot_be_read_is_not_counted() {
    let node = &cluster(1, Conflict::Lww).await[0];
    let snapshot = node.cluster.snapshot().unwrap();
    let count = async |number| {
        let partition = snapshot.ring.partition_of(key(number).token());
        let tokens = snapshot.ring.partitions().tokens_of(partition);
        node.replica.count_rows(span_of(TABLE_EPOCH, &tokens)).await.unwrap()
    };
    node.write([1], 1).await;
    node.behind_its_back([2], Some(&Bytes::from_static(b"\x01 no row")));
    assert_eq!((count(1).await, count(2).await), (Some(1), None));
}

#[tokio::test]
async fn cleanup_deletes_row_by_row_while_a_row_has_a_hint() {
    let nodes = cluster(3, Conflict::Lww).await;
    let replica = &nodes[0].replica;
    let missed = nodes[1].host;
    let other = nodes[2].host;
    nodes[0].write(0..1_000, 1).await;
    replica.keep_hints(vec![key(7).into()], &[missed]).await.unwrap();
    let tokens = Token::MIN..=Token::MAX;
    let at_once =
        |owners: &[HostId]| replica.prepare_range_cleanup(TABLE_EPOCH, &tokens, 1_000, owners);
    assert!(at_once(&[other]).unwrap().is_some());
    assert!(at_once(&[other, missed]).unwrap().is_none());
    let mut rest = Some(TABLE_EPOCH.range());
    while let Some(range) = rest {
        let (rows, behind) = replica.next_unowned_rows(&range, &[other, missed]).await.unwrap();
        replica.delete_unowned_rows(&rows, false).await.unwrap();
        rest = behind;
    }
    assert_eq!(nodes[0].rows(), [(key(7).into(), cell_bytes(1, 1, "value"))]);
}
