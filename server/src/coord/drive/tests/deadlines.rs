//! Writes end at their own deadlines, whatever else is in the deadline queue.

use futures::future::join_all;
use tokio::time::timeout;

use super::*;
use crate::coord::write::drive::deadlines::WRITES_MAX;

const SHORT: Duration = Duration::from_millis(100);

#[tokio::test]
async fn a_write_with_a_short_deadline_does_not_wait_for_one_with_a_long_deadline() {
    let restarted = Restarted::on_a_hanging_disk([true, true], 1).await;
    restarted.coordinator.start_write(restarted.write(), drop);
    // Let the queue's task fall asleep until the long deadline.
    tokio::task::yield_now().await;
    let level = Consistency::One;
    let forwarded = restarted.receive(SHORT);
    let response = timeout(WAIT / 2, forwarded).await.expect("its own deadline ends it").unwrap();
    let result: Result<(), WriteError> = postcard::from_bytes(&response).unwrap();
    assert_eq!(result, Err(WriteError::Timeout { level, received: 0, required: 1 }));
}

#[tokio::test]
async fn writes_that_do_not_fit_into_the_deadline_queue_time_out_too() {
    let mut restarted = Restarted::on_a_hanging_disk([true, true], 1).await;
    restarted.coordinator.parts_mut().timeouts.write = SHORT;
    let start = |_| {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        restarted.coordinator.start_write(restarted.write(), |result| drop(sender.send(result)));
        receiver
    };
    let mut writes: Vec<_> = (0..WRITES_MAX + 10).map(start).collect();
    assert_eq!(restarted.coordinator.counters.hints_forgone.get(), 10);
    let results = timeout(WAIT, join_all(writes.split_off(WRITES_MAX))).await.unwrap();
    for result in results {
        assert!(matches!(result, Ok(Err(WriteError::Timeout { .. }))), "{result:?}");
    }
}

#[tokio::test]
async fn writes_still_time_out_after_one_has_panicked_at_its_deadline() {
    let mut restarted = Restarted::on_a_hanging_disk([true, true], 1).await;
    restarted.coordinator.parts_mut().timeouts.write = SHORT;
    restarted.coordinator.start_write(restarted.write(), |_| panic!("a bug in a callback"));
    let (sender, receiver) = tokio::sync::oneshot::channel();
    restarted.coordinator.start_write(restarted.write(), |result| drop(sender.send(result)));
    let result = timeout(WAIT, receiver).await.unwrap();
    assert!(matches!(result, Ok(Err(WriteError::Timeout { .. }))), "{result:?}");
}
