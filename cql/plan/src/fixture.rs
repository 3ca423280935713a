//! Test fixtures: a small cluster to plan against, and the client side of the protocol.

use std::collections::BTreeMap;
use std::num::{NonZeroU32, NonZeroU64};
use std::sync::{Arc, LazyLock};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use proptest::prelude::*;
use repair::cells::Row;
use repair::version::{
    Actor, Dot, Expiry, SiblingLimits, Siblings, Version, VersionColumn, VersionVector, Write,
};
use ring::register::{Acceptors, ChangeId, Stores};
use ring::{HostId, StoreId};
use schema::access::Rights;
use schema::{
    ClusterMetadata, Conflict, InitialMetadata, Member, MetadataChange, PeerMetadata,
    ReplicaMutation, RowChange, RowCopy, RowKey, Secret, Secrets, Snapshot, Table,
};
use tokio_util::codec::Decoder;
use types::native::NATIVES;
use types::{Consistency, CqlType};
use uuid::Uuid;

use super::{
    BindContext, Changes, ClientDriver, Guardrail, Guardrails, Limits, LocalNode, Plan, PlanError,
    Prepared, ReadPartitionPlan, ReadRowPlan, ResultFormat, prepare,
};

/// The default request time.
pub(super) const NOW_US: i64 = 1_700_000_000_000_000;

/// Keyspace `app` on three nodes in two data centers. A fourth node joined later and owns nothing.
pub(super) struct Fixture {
    pub(super) snapshot: Snapshot,
    pub(super) rights: Rights,
    pub(super) local: LocalNode,
    pub(super) peer_metadata: BTreeMap<HostId, PeerMetadata>,
    pub(super) limits: Limits,
}

const DEFINITIONS: &[&str] = &[
    "CREATE KEYSPACE app WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
    "CREATE TABLE app.t (k int PRIMARY KEY, v text, w int, tags set<text>) WITH comment = 'x'",
    "CREATE TABLE app.lines (p int, c int, d text, v text, PRIMARY KEY (p, c, d)) \
     WITH CLUSTERING ORDER BY (c DESC, d ASC)",
    "CREATE TABLE app.pairs (a text, b blob, v text, PRIMARY KEY ((a, b)))",
    "CREATE TABLE app.things (id text PRIMARY KEY, int int, bigint bigint, text text, blob blob, \
     boolean boolean, uuid uuid, timestamp timestamp, tags set<text>)",
    "CREATE TABLE app.bags (k int PRIMARY KEY, s set<text>, m map<text, int>, l list<text>, \
     f frozen<set<text>>, v text)",
];

impl Fixture {
    pub(super) fn new() -> Self {
        // Property tests create thousands of fixtures.
        static VALUE: LazyLock<ClusterMetadata> = LazyLock::new(|| {
            let mut value = founded();
            for host in [2, 3] {
                apply(&mut value, &MetadataChange::Join(member(host)));
            }
            let mut fixture = Fixture::of_metadata(value);
            for definition in DEFINITIONS {
                fixture.define(definition);
            }
            fixture.change(&MetadataChange::Join(member(4)));
            fixture.snapshot.value
        });
        Self::of_metadata(VALUE.clone())
    }

    fn of_metadata(value: ClusterMetadata) -> Self {
        Self {
            snapshot: Snapshot::new(value).unwrap(),
            rights: Rights::anonymous(),
            local: local(),
            peer_metadata: BTreeMap::new(),
            limits: limits(),
        }
    }

    /// Executes a DDL statement.
    pub(super) fn define(&mut self, text: &str) {
        let Ok(Plan::Schema(plan)) = self.plan(text) else { panic!("{text}") };
        self.change(&plan.change);
    }

    /// Executes a DDL statement, or returns why it was refused.
    pub(super) fn try_define(&mut self, text: &str) -> Result<(), String> {
        let statement = sql::parse(text).map_err(|error| error.to_string())?;
        let plan = prepare(&statement, Some("app"), &self.snapshot)
            .and_then(|prepared| prepared.bind(&wire::Values::default(), &self.request()));
        let Plan::Schema(plan) = plan.map_err(|error| error.to_string())? else { return Ok(()) };
        let value = &self.snapshot.value;
        let next = plan.change.apply(value, ChangeId(u128::from(value.epoch)));
        self.snapshot = Snapshot::new(next.map_err(|declined| format!("{declined:?}"))?).unwrap();
        Ok(())
    }

    /// Turns an existing table into an LWW table, as if it had been created as one.
    pub(super) fn make_lww(mut self, table: &str) -> Self {
        let tables = &mut self.snapshot.keyspaces.get_mut("app").unwrap().tables;
        Arc::make_mut(tables.get_mut(table).unwrap()).conflict = Conflict::Lww;
        self
    }

    pub(super) fn change(&mut self, change: &MetadataChange) {
        let mut value = self.snapshot.value.clone();
        apply(&mut value, change);
        self.snapshot = Snapshot::new(value).unwrap();
    }

    pub(super) fn request(&self) -> BindContext<'_> {
        BindContext {
            now_us: NOW_US,
            wall_us: NOW_US,
            own_wall_us: NOW_US,
            write_time_us: NOW_US + 1,
            client_timestamp_us: None,
            client: Some((repair::version::ClientId(1), None)),
            operation: 0x0ABC_0000_0000_1234,
            short_stamp: None,
            consistency: Consistency::Quorum,
            page_size: None,
            paging_state: None,
            snapshot: &self.snapshot,
            rights: &self.rights,
            driver: ClientDriver::Other,
            local: &self.local,
            peer_metadata: &self.peer_metadata,
            limits: &self.limits,
        }
    }

    pub(super) fn prepare(&self, text: &str) -> Result<Prepared, PlanError> {
        let statement = sql::parse(text).unwrap_or_else(|error| panic!("{text}: {error}"));
        prepare(&statement, Some("app"), &self.snapshot)
    }

    pub(super) fn plan(&self, text: &str) -> Result<Plan, PlanError> {
        self.plan_with(text, &[])
    }

    pub(super) fn plan_with(&self, text: &str, values: &[Sent<'_>]) -> Result<Plan, PlanError> {
        self.plan_of(text, values, &self.request())
    }

    pub(super) fn plan_of(
        &self,
        text: &str,
        sent: &[Sent<'_>],
        request: &BindContext<'_>,
    ) -> Result<Plan, PlanError> {
        self.prepare(text)?.bind(&values(sent), request)
    }

    /// Plans one page of a range read. A size of 0 turns paging off.
    pub(super) fn page(&self, text: &str, size: u32, state: Option<&[u8]>) -> ReadPartitionPlan {
        let page_size = NonZeroU32::new(size);
        let request = BindContext { page_size, paging_state: state, ..self.request() };
        match self.plan_of(text, &[], &request) {
            Ok(Plan::ReadPartition(plan)) => *plan,
            other => panic!("{text}: {other:?}"),
        }
    }

    /// The id of a column in the keyspace `app`.
    pub(super) fn column_id(&self, table: &str, column: &str) -> u32 {
        self.snapshot.table("app", table).unwrap().column(column).unwrap().id.0
    }
}

fn limits() -> Limits {
    Limits {
        sealed_age_max_us: 5 * 24 * 3_600 * 1_000_000,
        siblings: SiblingLimits { warn: 25, max: 100, bytes_max: 32 << 20 },
        delete_rows_max: 10_000,
        page_rows_max: 10_000,
        result_bytes_max: 64 << 20,
        statement_bytes_max: 64 << 20,
        batch_statements_max: 10_000,
        batch_bytes_max: 4 << 20,
        future_max_us: 600 * 1_000_000,
        in_max: 10_000,
        guardrails: guardrails(),
        default_conflict: Some(Conflict::Siblings),
    }
}

/// Returns guardrails that are all disabled.
fn guardrails() -> Guardrails {
    let off = |name| Guardrail { name, warn: 0, max: 0 };
    Guardrails {
        tables: off("tables"),
        columns: off("columns"),
        indexes: off("indexes"),
        collection_items: off("collection_items"),
        collection_bytes: off("collection_bytes"),
        partition_key_bytes: off("partition_key_bytes"),
        value_bytes: off("value_bytes"),
        selected: off("in"),
        partition_rows: off("partition_rows"),
        partition_bytes: off("partition_bytes"),
        deleted_rows: off("deleted_rows"),
    }
}

fn founded() -> ClusterMetadata {
    let secrets = Secrets { current: Secret { id: 1, key: [7; 32] }, previous: None };
    let founding = InitialMetadata {
        is_secured: false,
        is_upgraded: true,
        cluster_id: Uuid::from_u128(99),
        name: "flock".to_owned(),
        partitions: 8,
        claim_spread: 3,
        nodes_min: 1,
        member: member(1),
        secrets,
    };
    founding.value(Acceptors::formed(Stores::new([StoreId(1)]).unwrap()))
}

fn apply(value: &mut ClusterMetadata, change: &MetadataChange) {
    let id = ChangeId(u128::from(value.epoch));
    *value = change.apply(value, id).unwrap_or_else(|error| panic!("{change:?}: {error:?}"));
}

pub(super) fn member(host: u8) -> Member {
    let address = |port: u16| ([127, 0, 0, host], port).into();
    Member {
        host: HostId(Uuid::from_u128(host.into())),
        store: StoreId(host.into()),
        internode: address(7000),
        cql: address(9042),
        datacenter: if host == 3 { "dc2" } else { "dc1" }.to_owned(),
        rack: format!("r{host}"),
    }
}

fn local() -> LocalNode {
    let Member { host, internode, cql, datacenter, rack, .. } = member(1);
    LocalNode {
        host,
        cql,
        internode,
        listen: internode.ip(),
        datacenter,
        rack,
        generation: 5,
        version: "0.1.0 (abc)".to_owned(),
    }
}

/// A value as a client sends it.
#[derive(Debug, Clone, Copy)]
pub(super) enum Sent<'a> {
    Null,
    Unset,
    Bytes(&'a [u8]),
    Named(&'a str, &'a [u8]),
}

/// Encodes the values in a QUERY frame and decodes them as the server does.
pub(super) fn values(sent: &[Sent<'_>]) -> wire::Values {
    let is_named = matches!(sent.first(), Some(Sent::Named(..)));
    let mut body = BytesMut::new();
    body.put_slice(b"\0\0\0\x01x\0\x01"); // The statement text and level ONE.
    body.put_u8(if is_named { 0x41 } else { 0x01 });
    body.put_u16(sent.len().try_into().unwrap());
    for one in sent {
        let bytes = match one {
            Sent::Null => Err(-1),
            Sent::Unset => Err(-2),
            Sent::Bytes(bytes) => Ok(*bytes),
            Sent::Named(name, bytes) => {
                body.put_u16(name.len().try_into().unwrap());
                body.put_slice(name.as_bytes());
                Ok(*bytes)
            }
        };
        match bytes {
            Err(sign) => body.put_i32(sign),
            Ok(bytes) => {
                body.put_i32(bytes.len().try_into().unwrap());
                body.put_slice(bytes);
            }
        }
    }
    let mut frame = BytesMut::from(&[4, 0, 0, 0, 7][..]);
    frame.put_u32(body.len().try_into().unwrap());
    frame.put_slice(&body);
    let mut codec = wire::FrameCodec::new(1 << 24);
    codec.ready(None);
    let decoded = codec.decode(&mut frame).unwrap().unwrap();
    match decoded.request.unwrap() {
        wire::Request::Query(query) => query.params.values,
        other => panic!("{other:?}"),
    }
}

/// A result as a client reads it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct DecodedResult {
    /// Name and type of each column.
    pub(super) columns: Vec<(String, CqlType)>,
    pub(super) rows: Vec<Vec<Option<Vec<u8>>>>,
}

impl DecodedResult {
    /// Formats each row as text, with cells separated by ` | `.
    pub(super) fn texts(&self) -> Vec<String> {
        let cell = |(cell, (_, kind)): (&Option<Vec<u8>>, &(String, CqlType))| match cell {
            None => "null".to_owned(),
            Some(bytes) => types::Value::decode(kind, bytes).unwrap().plain().to_string(),
        };
        let row = |row: &Vec<Option<Vec<u8>>>| {
            row.iter().zip(&self.columns).map(cell).collect::<Vec<_>>().join(" | ")
        };
        self.rows.iter().map(row).collect()
    }

    pub(super) fn names(&self) -> Vec<&str> {
        self.columns.iter().map(|(name, _)| name.as_str()).collect()
    }
}

/// Encodes a result with `write` and decodes it as a client does.
pub(super) fn shown(
    columns: &wire::Columns,
    write: impl FnOnce(&mut wire::RowsWriter<'_>),
) -> DecodedResult {
    let mut out = BytesMut::new();
    let head = wire::RowsHead { columns, paging_state: None, skip_metadata: false };
    let mut rows = wire::ReplyWriter::new(&mut out, 0).rows(&head);
    write(&mut rows);
    rows.finish();
    let mut body = out.freeze().slice(9..);
    assert_eq!(body.get_i32(), 2, "rows");
    let columns = read_columns(&mut body);
    let count = body.get_i32();
    let row = |body: &mut Bytes| columns.iter().map(|_| read_bytes(body)).collect();
    let rows = (0..count).map(|_| row(&mut body)).collect();
    assert!(body.is_empty(), "the rows end where the frame does");
    DecodedResult { columns, rows }
}

/// Names and types of encoded columns.
pub(super) fn specs(columns: &wire::Columns) -> Vec<(String, CqlType)> {
    shown(columns, |_| {}).columns
}

fn read_columns(body: &mut Bytes) -> Vec<(String, CqlType)> {
    let flags = body.get_i32();
    let count = body.get_i32();
    let is_of_one_table = flags & 1 == 1;
    if is_of_one_table {
        read_string(body);
        read_string(body);
    }
    let column = |body: &mut Bytes| {
        if !is_of_one_table {
            read_string(body);
            read_string(body);
        }
        (read_string(body), read_type(body))
    };
    (0..count).map(|_| column(body)).collect()
}

fn read_string(body: &mut Bytes) -> String {
    let length = body.get_u16().into();
    String::from_utf8(body.split_to(length).to_vec()).unwrap()
}

fn read_bytes(body: &mut Bytes) -> Option<Vec<u8>> {
    let length = usize::try_from(body.get_i32()).ok()?;
    Some(body.split_to(length).to_vec())
}

fn read_type(body: &mut Bytes) -> CqlType {
    match body.get_u16() {
        0x05 => CqlType::Counter,
        0x20 => CqlType::List(Box::new(read_type(body))),
        0x21 => {
            let key = Box::new(read_type(body));
            CqlType::Map(key, Box::new(read_type(body)))
        }
        0x22 => CqlType::Set(Box::new(read_type(body))),
        0x31 => {
            let fields = body.get_u16();
            CqlType::Tuple((0..fields).map(|_| read_type(body)).collect())
        }
        code => NATIVES.iter().find(|native| native.code == code).unwrap().kind.clone(),
    }
}

/// Formats bytes as hexadecimal.
pub(super) fn hex(bytes: &[u8]) -> String {
    let literal = types::Value::Blob(Bytes::copy_from_slice(bytes)).to_string();
    literal.trim_start_matches("0x").to_owned()
}

/// The dot of the `counter`-th write of the fixture's only actor.
pub(super) fn dot(counter: u64) -> Dot {
    let actor = Actor { store: StoreId(1), epoch: 1 };
    Dot { actor, counter: NonZeroU64::new(counter).unwrap() }
}

/// A version with these columns. Its write time in microseconds equals `counter`.
pub(super) fn version(counter: u64, columns: &[(u32, &[u8], Expiry)]) -> Version {
    let column = |&(id, value, expiry): &(u32, _, _)| VersionColumn { id, value, expiry };
    Version {
        dot: dot(counter),
        write_time: counter.try_into().unwrap(),
        marker: Some(Expiry::Never),
        columns: columns.iter().map(column).collect(),
    }
}

/// A row with these versions, whose version vector covers `counter` writes.
pub(super) fn row(counter: u64, versions: Vec<Version>) -> Siblings {
    let seen: VersionVector = NonZeroU64::new(counter).map(|_| dot(counter)).into_iter().collect();
    Siblings::from_parts(seen, versions, 0).unwrap()
}

/// A write to one row of a siblings table, and its RETURNING format.
#[derive(Debug)]
pub(super) struct OneWrite {
    pub(super) table: Arc<Table>,
    pub(super) key: RowKey,
    pub(super) write: Write,
    pub(super) reads_first: bool,
    pub(super) level: Consistency,
    pub(super) returning: Option<ResultFormat>,
}

/// Returns the changes of a plan, and asserts that it needs no reads.
pub(super) fn changes_of(plan: Result<Plan, PlanError>) -> Changes {
    match plan {
        Ok(Plan::Write(mut plan)) => {
            assert!(plan.changes.next_read().is_none(), "unexpected read: {plan:?}");
            plan.changes.finish()
        }
        other => panic!("{other:?}"),
    }
}

/// Returns the change of a plan that writes exactly one row.
pub(super) fn one_write(plan: Result<Plan, PlanError>) -> OneWrite {
    let returning = match &plan {
        Ok(Plan::Write(plan)) => plan.returning.as_ref().map(|(_, answer)| answer.clone()),
        _ => None,
    };
    let mut writes = changes_of(plan).writes;
    assert_eq!(writes.len(), 1, "{writes:?}");
    let mut partition = writes.remove(0);
    assert_eq!(partition.changes.len(), 1, "{partition:?}");
    let RowChange { table, reads_first, change } = partition.changes.remove(0);
    match change {
        ReplicaMutation::Versioned { key, write } => {
            assert_eq!(key.token(), partition.token);
            OneWrite { table, key, write, reads_first, level: partition.level, returning }
        }
        ReplicaMutation::Cells { .. } => panic!("expected a write to a siblings table"),
    }
}

/// Returns the key and the operand of a plan that makes exactly one change to an LWW table.
pub(super) fn one_operand(plan: Result<Plan, PlanError>) -> (Bytes, Bytes) {
    let writes = changes_of(plan).writes;
    assert_eq!(writes.len(), 1);
    match writes[0].changes.as_slice() {
        [RowChange { change: ReplicaMutation::Cells { key, operand }, .. }] => {
            (key.clone(), operand.clone())
        }
        other => panic!("{other:?}"),
    }
}

/// The cells of the only row that a plan writes.
pub(super) fn cells(plan: Result<Plan, PlanError>) -> Row {
    Row::decode(&one_operand(plan).1).unwrap()
}

/// Returns a plan that reads one row.
pub(super) fn one_read(plan: Result<Plan, PlanError>) -> ReadRowPlan {
    match plan {
        Ok(Plan::ReadRow(plan)) => *plan,
        other => panic!("{other:?}"),
    }
}

/// Returns the result that a client sees when a read of one row finds `stored`.
pub(super) fn shown_row(plan: &ReadRowPlan, stored: &RowCopy) -> DecodedResult {
    shown(plan.answer.columns(), |out| plan.answer.write(out, &plan.key, stored).unwrap())
}

/// Values for LIMIT, page sizes and the like: mostly small.
pub(super) fn small() -> impl Strategy<Value = u32> {
    prop_oneof![1..4_u32, 1..30_u32]
}

/// Checks that each statement gets its error code, and a message with its fragment.
pub(super) fn assert_refused(cases: &[(&str, wire::ErrorCode, &str)]) {
    let fixture = Fixture::new();
    let mut wrong = Vec::new();
    for (text, code, phrase) in cases {
        match fixture.plan(text).map_err(wire::ErrorReply::from) {
            Err(reply) if reply.kind.code() == *code && reply.message.contains(phrase) => {}
            other => wrong.push(format!("{text}\n  wanted {code:?} {phrase:?}\n  {other:?}")),
        }
    }
    assert!(wrong.is_empty(), "{} wrong:\n{}", wrong.len(), wrong.join("\n"));
}
