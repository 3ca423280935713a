//! Microbenchmarks of the steps of a request. Run `make bench-parts` before and after a change.
//!
//! Prints the median of several rounds, in nanoseconds per operation. Only the last benchmark does
//! I/O: it commits to a disk.

#![allow(clippy::print_stdout, reason = "the benchmark prints its results")]

use std::collections::BTreeMap;
use std::hint::black_box;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use plan::{self, BindContext, ClientDriver, Limits, LocalNode, Plan, Prepared};
use repair::cells::{self, WriteStamp};
use repair::changes::Cause;
use repair::version::{
    Change, Columns, EpochSource, Expiry, Minter, SafeRule, Siblings, VersionColumn, Write, stamp,
};
use ring::register::ChangeId;
use ring::{HostId, StoreId, Token};
use schema::access::Actor;
use schema::testing::{founded, member};
use schema::{ClusterMetadata, Member, RowKey, Snapshot, TableEpoch};
use starling_server::clock::Stopwatch;
use starling_server::config::Config;
use starling_server::faults::Faults;
use starling_server::replica::{Apply, IncomingRow, Missed};
use starling_server::store;
use starling_server::store::commit::{Committer, Job};
use starling_server::store::rocks::RocksOptions;
use tokio_util::codec::Decoder;
use types::Consistency;
use wire::{FrameCodec, Request, Values};

const ROUNDS: usize = 9;
const ROUND: Duration = Duration::from_millis(100);

/// How many writes are committed together.
const GROUP: u32 = 64;

fn main() {
    merges();
    frames();
    statements();
    commits();
}

/// Times an operation and prints its duration divided by `parts`.
fn measure(name: &str, parts: u32, mut operation: impl FnMut()) {
    let mut rounds: Vec<f64> = (0..ROUNDS).map(|_| round(&mut operation)).collect();
    rounds.sort_by(f64::total_cmp);
    println!("{name:<46} {:>9.0} ns", rounds[ROUNDS / 2] / f64::from(parts));
}

fn round(operation: &mut impl FnMut()) -> f64 {
    let (stopwatch, mut count) = (Stopwatch::start(), 0_u32);
    while stopwatch.elapsed() < ROUND {
        (0..8).for_each(|_| operation());
        count += 8;
    }
    stopwatch.elapsed().as_secs_f64() * 1e9 / f64::from(count)
}

fn cells_of(timestamp: i64) -> cells::Row {
    let mut row = cells::Row::default();
    let stamp = WriteStamp { timestamp, operation: 1 };
    row.set(1, stamp, Expiry::Never, Some(vec![7; 200].into()));
    row
}

struct Epochs(u64);

impl EpochSource for Epochs {
    fn next_epoch(&mut self) -> u64 {
        self.0 += 1;
        self.0
    }
}

/// Returns `row` after a store has stamped a 200-byte version on it.
fn stamped(store: u128, row: Option<&Siblings>) -> Siblings {
    let mut minter = Minter { store: StoreId(store), epochs: Epochs(0), rule: SafeRule };
    let column = VersionColumn { id: 1, value: &[7; 200], expiry: Expiry::Never };
    let columns = Columns::from_iter([column]);
    let change = Change::Insert { columns, marker: Expiry::Never };
    let write = Write::blind(change, 1);
    stamp(row, &write, &mut minter).expect("an insert always succeeds").row
}

fn merges() {
    let (older, newer) = (cells_of(1), cells_of(2));
    let encoded = [older.encode(), newer.encode()];
    measure("merge two rows of cells", 1, || {
        let mut row = older.clone();
        row.merge(black_box(&newer));
        black_box(row);
    });
    measure("merge two stored rows of cells", 1, || {
        black_box(cells::merge_encoded(Some(&encoded[0]), [black_box(&encoded[1][..])]));
    });
    let (one, other) = (stamped(1, None), stamped(2, None));
    measure("merge two siblings", 1, || {
        let mut row = one.clone();
        black_box(row.merge(black_box(&other)));
    });
    measure("stamp a row that has a version", 1, || {
        black_box(stamped(3, Some(black_box(&one))));
    });
    let stored = Bytes::from(one.encode());
    measure("read a stored row of siblings", 1, || {
        black_box(Siblings::decode(black_box(&stored)).is_ok());
    });
}

/// Encodes an EXECUTE frame with these bound values.
fn execute(values: &[&[u8]]) -> Vec<u8> {
    let mut body = Vec::new();
    body.put_u16(16);
    body.put_slice(&[5; 16]);
    body.put_u16(0x0004); // QUORUM
    body.put_u8(0x01); // with values
    body.put_u16(values.len().try_into().expect("two at most"));
    for value in values {
        body.put_u32(value.len().try_into().expect("short values"));
        body.put_slice(value);
    }
    let mut frame = vec![4, 0, 0, 1, 0x0a];
    frame.put_u32(body.len().try_into().expect("a short body"));
    frame.extend(body);
    frame
}

fn decoded(codec: &mut FrameCodec, frame: &[u8]) -> Values {
    let decoded = codec.decode(&mut BytesMut::from(frame));
    let frame = decoded.ok().flatten().expect("a whole frame");
    match frame.request {
        Ok(Request::Execute(execute)) => execute.params.values,
        other => panic!("{other:?}"),
    }
}

fn frames() {
    let mut codec = FrameCodec::new(1 << 20);
    codec.ready(None);
    let frame = execute(&[&[0; 8], &[7; 200]]);
    measure("decode a client's frame", 1, || {
        black_box(decoded(&mut codec, black_box(&frame)));
    });
}

/// The metadata and other context needed to bind a statement.
struct Planner {
    snapshot: Snapshot,
    local: LocalNode,
    limits: Limits,
}

impl Planner {
    fn new() -> Self {
        let Member { host, internode, cql, datacenter, rack, .. } = member(1);
        let (listen, generation, version) = (cql.ip(), 1, String::new());
        let local =
            LocalNode { host, cql, internode, listen, datacenter, rack, generation, version };
        let snapshot = Snapshot::new(founded(1)).expect("valid initial metadata");
        let mut planner = Self { snapshot, local, limits: Config::default().limits() };
        planner.define(
            "CREATE KEYSPACE app WITH replication = {'class': 'SimpleStrategy', \
             'replication_factor': 1}",
        );
        planner
            .define("CREATE TABLE app.cells (k bigint PRIMARY KEY, v blob) WITH conflict = 'lww'");
        planner
    }

    fn define(&mut self, text: &str) {
        let planned = self.prepare(text).bind(&Values::default(), &self.context());
        let Ok(Plan::Schema(plan)) = planned else { panic!("{text}") };
        let value: &ClusterMetadata = &self.snapshot.value;
        let value = plan
            .change
            .apply(value, ChangeId(value.epoch.into()))
            .expect("the schema change applies");
        self.snapshot = Snapshot::new(value).expect("valid metadata");
    }

    fn prepare(&self, text: &str) -> Prepared {
        let statement = sql::parse(text).expect("a statement");
        plan::prepare(&statement, None, &self.snapshot).expect("the statement matches the schema")
    }

    fn context(&self) -> BindContext<'_> {
        const NOBODY: &BTreeMap<HostId, schema::PeerMetadata> = &BTreeMap::new();
        BindContext {
            now_us: 1_700_000_000_000_000,
            wall_us: 1_700_000_000_000_000,
            own_wall_us: 1_700_000_000_000_000,
            write_time_us: 1_700_000_000_000_001,
            client_timestamp_us: None,
            client: Some((repair::version::ClientId(1), None)),
            operation: 1,
            consistency: Consistency::Quorum,
            page_size: None,
            paging_state: None,
            snapshot: &self.snapshot,
            rights: self.snapshot.rights.of(&Actor::Anonymous).expect("the cluster is open"),
            driver: ClientDriver::Other,
            local: &self.local,
            peer_metadata: NOBODY,
            limits: &self.limits,
        }
    }
}

fn statements() {
    let planner = Planner::new();
    let mut codec = FrameCodec::new(1 << 20);
    codec.ready(None);
    let (read, write) =
        ("SELECT v FROM app.cells WHERE k = ?", "INSERT INTO app.cells (k, v) VALUES (?, ?)");
    measure("parse and plan a SELECT", 1, || drop(black_box(planner.prepare(black_box(read)))));
    let one = decoded(&mut codec, &execute(&[&[0; 8]]));
    let two = decoded(&mut codec, &execute(&[&[0; 8], &[7; 200]]));
    for (name, text, values) in [("bind a SELECT", read, one), ("bind an INSERT", write, two)] {
        let prepared = planner.prepare(text);
        measure(name, 1, || {
            black_box(prepared.bind(black_box(&values), &planner.context()).is_ok());
        });
    }
}

fn commits() {
    let home = tempfile::tempdir().expect("a directory");
    let opened =
        store::open(home.path(), &RocksOptions::default(), &mut || 1).expect("a new store");
    let mut committer = Committer::new(opened, Faults::NONE).expect("a new store");
    let (operand, counters) = (Bytes::from(cells_of(1).encode()), Arc::default());
    let mut number = 0_u64;
    measure("commit one of 64 writes, fsync included", GROUP, || {
        let jobs = (0..GROUP).map(|_| {
            number = number.wrapping_add(0x9E37_79B9_7F4A_7C15);
            let table_epoch = TableEpoch { table: 1, epoch: 1 };
            let token = Token::new(number.cast_signed());
            let key = RowKey::new(table_epoch, token, &number.to_be_bytes(), &[]).into();
            let rows = vec![IncomingRow::Cells { key, operand: operand.clone(), garbage: None }];
            let (missed, counters) = (Missed::new(), Arc::clone(&counters));
            Job::new(Apply { rows, cause: Cause::Write, missed, rule: SafeRule, counters }).0
        });
        committer.run_group(jobs).expect("a disk that works");
    });
}
