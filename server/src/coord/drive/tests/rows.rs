//! Tests of writes to several rows of one CQL partition, and of traces.

use repair::version::Guard;

use super::*;

impl Restarted {
    /// A DELETE of a row, without a context.
    fn removal(&self, row: &[u8]) -> RowChange {
        let mut removal = self.insert(row);
        removal.reads_first = true;
        if let ReplicaMutation::Versioned { write, .. } = &mut removal.change {
            write.change = repair::version::Change::Remove;
        }
        removal
    }
}

#[tokio::test]
async fn rows_of_one_write_are_stamped_together_and_sent_together() {
    let confirmed = Restarted::confirmed(1).await;
    let changes = [&b"a"[..], b"b", b"a"].map(|row| confirmed.insert(row)).to_vec();
    let mut write = write_of(changes);
    write.level = Consistency::All;
    let written = confirmed.coordinator.write(write).await.unwrap().written;
    let versions: Vec<usize> = written
        .iter()
        .map(|result| result.row.clone().into_siblings().unwrap().versions().len())
        .collect();
    assert_eq!(versions.len(), 3, "each change is answered");
    for peer in &confirmed.peers {
        let applied = peer.applied.lock();
        let [rows] = &applied[..] else { panic!("{applied:?}") };
        let sent: BTreeSet<_> = rows.iter().map(|(key, _)| key.clone()).collect();
        let expected = [&b"a"[..], b"b"].map(|row| confirmed.key(row).into());
        assert_eq!((sent, rows.len()), (BTreeSet::from(expected), 2));
        for (key, row) in rows {
            let key = RowKey::read(key.clone()).unwrap();
            let here = confirmed.fetch(key.clustering()).map(|row| row.encode());
            assert_eq!(here.as_deref(), Some(&row[..]), "the last state is sent");
        }
    }
}

#[tokio::test]
async fn a_row_is_replicated_during_the_local_fsync() {
    let confirmed = Restarted::confirmed(1).await;
    let write = |row: &[u8]| {
        let level = Consistency::Quorum;
        PartitionWrite { level, ..write_of(vec![confirmed.insert(row)]) }
    };
    // The first actor epoch after a start must be on disk before any row is sent.
    let first = confirmed.coordinator.write(write(b"a")).await.unwrap();
    assert_eq!(first.written.len(), 1);
    confirmed.peers[0].applied.lock().clear();
    confirmed.commit_ms.store(500, Ordering::Relaxed);
    let sent = async {
        while confirmed.peers[0].applied.lock().is_empty() {
            tokio::task::yield_now().await;
        }
        confirmed.fetch(b"b")
    };
    let (second, here) = tokio::join!(confirmed.coordinator.write(write(b"b")), sent);
    assert_eq!(here, None);
    assert_eq!(second.unwrap().ack_count, AckCount { replicas: 3, stand_ins: 0 });
    assert!(confirmed.fetch(b"b").is_some(), "the next local read finds the row");
}

#[tokio::test]
async fn each_delete_without_context_removes_what_it_reads_first() {
    let confirmed = Restarted::confirmed(1).await;
    let inserts = [&b"a"[..], b"b"].map(|row| confirmed.insert(row)).to_vec();
    let inserted = confirmed.coordinator.write(write_of(inserts)).await.unwrap();
    assert_eq!(replaced(&inserted.written), 0);
    assert_eq!(confirmed.forwarded(), [0, 0], "a confirmed replica stamps its own writes");
    let removals = [&b"a"[..], b"b"].map(|row| confirmed.removal(row)).to_vec();
    let written = confirmed.coordinator.write(write_of(removals)).await.unwrap().written;
    assert_eq!(written.iter().map(|result| result.replaced).collect::<Vec<_>>(), [1, 1]);
    assert!(
        written.iter().all(|result| result.row.clone().into_siblings().unwrap().is_tombstone())
    );
}

#[tokio::test]
async fn nothing_is_written_if_the_read_for_a_delete_fails() {
    let mut confirmed = Restarted::confirmed(1).await;
    confirmed.coordinator.parts_mut().timeouts.write = Duration::from_millis(300);
    for peer in &confirmed.peers {
        peer.refusal.set(Refusal::StoreFailed).unwrap();
    }
    let mut write = write_of(vec![confirmed.insert(b"a"), confirmed.removal(b"b")]);
    let level = Consistency::Quorum;
    write.level = level;
    let outcome = confirmed.coordinator.write(write).await;
    assert_eq!(outcome, Err(WriteError::Timeout { level, received: 0, required: 2 }));
    assert_eq!(confirmed.fetch(b"a"), None);
}

#[tokio::test]
async fn a_forwarded_write_round_trips_through_its_encoding() {
    let restarted = Restarted::with_peers([true, true], 1).await;
    let table = Arc::clone(&restarted.cells);
    let operand = Bytes::from_static(b"operand");
    let cells = RowChange::cells(table, restarted.key(b"c"), operand);
    let mut write = write_of(vec![restarted.insert(b"a"), restarted.removal(b"b"), cells]);
    for checked in write.versioned_mut().take(1) {
        checked.guard = Guard::Changes { dropped: vec![7] };
        checked.is_strict = true;
    }
    let tables = [&restarted.table, &restarted.table, &restarted.cells];
    let body = encode(&to_forwarded(&write));
    let rows = crate::peer::decode::<crate::peer::ForwardedWrite>(&body).unwrap().changes;
    let placed = |((key, body), table): ((Bytes, _), &Arc<Table>)| {
        (Arc::clone(table), RowKey::read(key).unwrap(), body)
    };
    let changes: Vec<_> = rows.into_iter().zip(tables).map(placed).collect();
    let read = |changes| read_forwarded(changes, false, write.level, SiblingLimits::default());
    assert_eq!(format!("{:?}", read(changes.clone()).unwrap()), format!("{write:?}"));
    let mut elsewhere = changes;
    elsewhere[1].1 = RowKey::new(restarted.table.table_epoch(), Token::new(1), b"k", b"b");
    assert!(read(elsewhere).is_none(), "a write cannot span two CQL partitions");
}

#[tokio::test]
async fn a_traced_write_records_its_stamp_and_acknowledgements() {
    let confirmed = Restarted::confirmed(1).await;
    let here = SocketAddr::from(([127, 0, 0, 1], 7000));
    let trace = Trace::begin(Arc::new(SystemClock), here);
    let mut write = write_of(vec![confirmed.insert(b"a")]);
    write.level = Consistency::All;
    confirmed.coordinator.write(write.clone()).await.unwrap();
    assert_eq!(trace.events(), [], "an untraced write records no events");
    confirmed.coordinator.tracing(trace.clone()).write(write).await.unwrap();
    let activities: Vec<String> = trace.events().into_iter().map(|event| event.activity).collect();
    let at = |phrase: &str| activities.iter().position(|activity| activity.contains(phrase));
    let steps = ["replicas", "Stamping here", "Sending rows", "on disk here", "has it on disk"];
    let places =
        steps.map(|phrase| at(phrase).unwrap_or_else(|| panic!("{phrase}: {activities:?}")));
    assert!(places.is_sorted(), "{activities:?}");
    let acknowledged = activities.iter().filter(|activity| activity.contains("has it on disk"));
    assert_eq!(acknowledged.count(), 2, "{activities:?}");
    assert!(at("Enough replicas have acknowledged: 3").is_some(), "{activities:?}");
}

#[tokio::test]
async fn a_traced_read_records_the_merged_row() {
    let confirmed = Restarted::confirmed(1).await;
    confirmed.coordinator.write(write_of(vec![confirmed.insert(b"a")])).await.unwrap();
    let trace = Trace::begin(Arc::new(SystemClock), ([127, 0, 0, 1], 7000).into());
    let table = Arc::clone(&confirmed.table);
    let key = confirmed.key(b"a");
    let level = Consistency::One;
    let read = RowRead::new(table, key, level);
    confirmed.coordinator.tracing(trace.clone()).read_row(read).await.unwrap();
    let activities: Vec<String> = trace.events().into_iter().map(|event| event.activity).collect();
    assert!(activities.contains(&"Read the row here: 1 version".to_owned()), "{activities:?}");
    assert_eq!(activities.last().map(String::as_str), Some("Merged the answers: 1 version"));
}
