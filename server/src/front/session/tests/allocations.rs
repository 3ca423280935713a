//! Pins the allocations of prepared statements on a node that is their only replica.
//!
//! The session and the commit loop run on one thread, whose allocations are counted. Those of
//! RocksDB's C++ code are not.

use schema::{ColumnKind, Conflict};
use types::{CqlType, Order};

use super::*;
use crate::faults::Faults;
use crate::fixture::{create_table_with, running_replica};
use crate::store::rocks::RocksOptions;

const PREPARE: u8 = 0x09;
const EXECUTE: u8 = 0x0a;
const BATCH: u8 = 0x0d;
const QUORUM: &[u8] = &[0, 4];

/// The mean is rounded down, so that the occasional growth of a buffer does not count.
const REQUESTS: u32 = 100;

async fn connect(folder: &std::path::Path) -> Connected {
    let mut opened = crate::store::open(folder, &RocksOptions::default(), &mut || 1).unwrap();
    opened.add_cache(1 << 24, Faults::NONE);
    let front = front_of(running_replica(opened).with_partition_cache(1 << 24));
    let table = create_table_with(|spec| {
        spec.conflict = Some(Conflict::Lww);
        spec.columns.push((
            "c".to_owned(),
            ColumnKind::Clustering(0, Order::Ascending),
            CqlType::Int,
        ));
    });
    let value = schema::testing::after(founded(1), &[create_keyspace("app", 1), table]);
    front.parts.cluster.install(Snapshot::new(value).unwrap());
    front.parts.phase.store(Arc::new(Phase::Member));
    let mut client = Connected::to(front, 1 << 16);
    client.send(1, STARTUP, b"\0\x01\0\x0bCQL_VERSION\0\x053.0.0").await;
    assert_eq!(client.answer().await, (1, READY));
    client
}

fn sized(bytes: &[u8]) -> Vec<u8> {
    [&u32::try_from(bytes.len()).unwrap().to_be_bytes(), bytes].concat()
}

/// Returns the statement's id, with its length.
async fn prepare(client: &mut Connected, text: &str) -> Vec<u8> {
    client.send(1, PREPARE, &sized(text.as_bytes())).await;
    let (head, body) = client.reply().await;
    assert_eq!(head, (1, RESULT));
    body[4..22].to_vec()
}

/// The values `k` and `c`, and optionally `v`.
fn values(clustering: u32, text: Option<&str>) -> Vec<u8> {
    let keys = [7, clustering].map(|key| sized(&key.to_be_bytes())).concat();
    let count = 2 + u8::from(text.is_some());
    [vec![0, count], keys, text.map(|it| sized(it.as_bytes())).unwrap_or_default()].concat()
}

#[test]
fn a_read_a_write_and_a_batch_make_few_allocations() {
    let folder = tempfile::tempdir().unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let mut client = runtime.block_on(connect(folder.path()));
    let insert =
        runtime.block_on(prepare(&mut client, "INSERT INTO app.t (k, c, v) VALUES (?, ?, ?)"));
    let select =
        runtime.block_on(prepare(&mut client, "SELECT v FROM app.t WHERE k = ? AND c = ?"));
    let execute =
        |id: &[u8], values: Vec<u8>| frame(1, EXECUTE, &[id, QUORUM, &[1], &values].concat());
    let batch = |number: u32| {
        let row = |at| [&[1], &insert[..], &values(number * 50 + at, Some("text"))].concat();
        let rows: Vec<u8> = (0..50).flat_map(row).collect();
        frame(1, BATCH, &[&[1, 0, 50], &rows[..], QUORUM, &[0]].concat())
    };
    let mut mean = |request: &dyn Fn(u32) -> Vec<u8>| {
        let frames: Vec<_> = (0..REQUESTS).map(request).collect();
        let mut run = || {
            for frame in &frames {
                runtime.block_on(client.writer.write_all(frame)).unwrap();
                assert_eq!(runtime.block_on(client.answer()), (1, RESULT));
            }
        };
        // The first run fills the caches.
        run();
        allocation_counter::measure(run).count_total / u64::from(REQUESTS)
    };
    let write = mean(&|number| execute(&insert, values(number, Some("text"))));
    let read = mean(&|number| execute(&select, values(number, None)));
    let batch = mean(&|number| batch(REQUESTS + number));
    assert!(read <= 17, "a read made {read} allocations");
    assert!(write <= 40, "a write made {write} allocations");
    assert!(batch <= 680, "a batch of 50 rows made {batch} allocations");
}
