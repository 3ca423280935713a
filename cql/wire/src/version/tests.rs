//! Tests the differences between versions 5 and 4 against other protocol implementations.

use bytes::BytesMut;
use cassandra_protocol::compression::Compression as OracleCompression;
use cassandra_protocol::consistency::Consistency as OracleConsistency;
use cassandra_protocol::frame::message_batch::{
    BatchQuery, BatchQuerySubj, BatchType, BodyReqBatch,
};
use cassandra_protocol::frame::message_execute::BodyReqExecuteOwned;
use cassandra_protocol::frame::message_prepare::BodyReqPrepare;
use cassandra_protocol::frame::message_query::BodyReqQuery;
use cassandra_protocol::frame::message_response::ResponseBody;
use cassandra_protocol::frame::message_result::{ResResultBody, RowsMetadataFlags};
use cassandra_protocol::frame::{
    Direction, Envelope, Flags, Opcode, Serialize, Version as OracleVersion,
};
use cassandra_protocol::query::{QueryParams as OracleParams, QueryValues};
use cassandra_protocol::types::value::Value as OracleValue;
use cassandra_protocol::types::{CBytes, CBytesShort};
use proptest::option::of;
use proptest::prelude::*;
use tokio_util::codec::Decoder;
use types::{Consistency, CqlType};

use super::*;
use crate::client::{BODY_BYTES_MAX, hex};
use crate::columns::{ColumnSpec, Columns};
use crate::error::{ErrorKind, ErrorReply, FailureReason, WriteType};
use crate::frame::{FrameCodec, FramingError};
use crate::reply::{Prepared, ReplyWriter, RowsHead};
use crate::request::{Overrides, Request, RequestError};

fn codec() -> FrameCodec {
    let mut codec = FrameCodec::new(BODY_BYTES_MAX);
    codec.decode(&mut BytesMut::from(&hex("05 00 0000 05 00000000")[..])).unwrap().unwrap();
    codec.ready(None);
    codec
}

fn request(opcode: Opcode, body: &impl Serialize) -> Result<Request, RequestError> {
    let body = body.serialize_to_vec(OracleVersion::V5);
    let (version, direction) = (OracleVersion::V5, Direction::Request);
    let envelope = Envelope::new(version, direction, Flags::empty(), opcode, 0, body, None, vec![]);
    let bytes = envelope.encode_with(OracleCompression::None).unwrap();
    codec().decode(&mut BytesMut::from(&bytes[..])).unwrap().unwrap().request
}

fn written(write: impl FnOnce(ReplyWriter<'_>)) -> BytesMut {
    let mut out = BytesMut::new();
    write(ReplyWriter::new(&mut out, 7).of_version(Version::V5));
    out
}

fn read(bytes: &[u8]) -> ResponseBody {
    let parsed = Envelope::from_buffer(bytes, OracleCompression::None).unwrap();
    assert_eq!(parsed.envelope_len, bytes.len());
    assert_eq!(parsed.envelope.version, OracleVersion::V5);
    parsed.envelope.response_body().unwrap()
}

fn read_result(bytes: &[u8]) -> ResResultBody {
    let ResponseBody::Result(result) = read(bytes) else { panic!() };
    result
}

fn columns(names: &[&str]) -> Columns {
    let spec = |name| ColumnSpec { keyspace: "k", table: "t", name, ty: &CqlType::Int };
    Columns::new(&names.iter().copied().map(spec).collect::<Vec<_>>())
}

fn overrides(keyspace: Option<String>, now: Option<i32>) -> Option<Box<Overrides>> {
    let now_s = now.map(i32::cast_unsigned);
    let is_there = keyspace.is_some() || now.is_some();
    is_there.then(|| Box::new(Overrides { keyspace: keyspace.map(Into::into), now_s }))
}

prop_compose! {
    fn params()(
        with_values: bool,
        page_size in of(1..i32::MAX),
        paging_state in of(prop::collection::vec(any::<u8>(), 0..20)),
        timestamp in of(any::<i64>()),
        keyspace in of(".{0,9}"),
        now_in_seconds in of(any::<i32>()),
    ) -> OracleParams {
        OracleParams {
            consistency: OracleConsistency::Quorum,
            values: with_values.then(|| QueryValues::SimpleValues(vec![OracleValue::Some(vec![7])])),
            page_size,
            paging_state: paging_state.map(CBytes::new),
            timestamp,
            keyspace,
            now_in_seconds,
            ..OracleParams::default()
        }
    }
}

proptest! {
    #[test]
    fn query_and_execute_are_what_others_sent(params in params(), id: [u8; 16], columns: [u8; 16]) {
        let query = BodyReqQuery { query: "Q".into(), query_params: params.clone() };
        let execute = BodyReqExecuteOwned {
            id: CBytesShort::new(id.to_vec()),
            result_metadata_id: Some(CBytesShort::new(columns.to_vec())),
            query_parameters: params.clone(),
        };
        let Ok(Request::Query(query)) = request(Opcode::Query, &query) else { panic!() };
        let Ok(Request::Execute(execute)) = request(Opcode::Execute, &execute) else { panic!() };
        prop_assert_eq!(&execute.id[..], &id);
        prop_assert_eq!(execute.columns_id.as_deref(), Some(&columns[..]));
        prop_assert_eq!(&query.params, &execute.params);
        let read = query.params;
        prop_assert_eq!(read.values.len(), usize::from(params.values.is_some()));
        prop_assert_eq!(read.timestamp_us, params.timestamp);
        let now_us = params.now_in_seconds.map(|now| i64::from(now.cast_unsigned()) * 1_000_000);
        prop_assert_eq!(read.now_us(), now_us);
        prop_assert_eq!(read.overrides, overrides(params.keyspace, params.now_in_seconds));
    }

    #[test]
    fn prepare_and_batch_are_what_others_sent(
        query: String,
        keyspace in of(".{0,9}"),
        now_in_seconds in of(any::<i32>()),
        timestamp in of(any::<i64>()),
    ) {
        let prepare = BodyReqPrepare { query: query.clone(), keyspace: keyspace.clone() };
        let Ok(Request::Prepare(prepare)) = request(Opcode::Prepare, &prepare) else { panic!() };
        prop_assert_eq!(&*prepare.text, &query);
        prop_assert_eq!(prepare.keyspace.as_deref(), keyspace.as_deref());
        let batch = BodyReqBatch {
            batch_type: BatchType::Logged,
            queries: vec![BatchQuery {
                subject: BatchQuerySubj::QueryString(query.clone()),
                values: QueryValues::SimpleValues(vec![]),
            }],
            consistency: OracleConsistency::One,
            serial_consistency: Some(OracleConsistency::Serial),
            timestamp,
            keyspace: keyspace.clone(),
            now_in_seconds,
        };
        let Ok(Request::Batch(batch)) = request(Opcode::Batch, &batch) else { panic!() };
        prop_assert_eq!((batch.timestamp_us, batch.statements.len()), (timestamp, 1));
        prop_assert_eq!(batch.overrides, overrides(keyspace, now_in_seconds));
    }
}

#[test]
fn undefined_flags_are_refused() {
    let request = |body: &str, opcode: &str| {
        let body = hex(body);
        let header = hex(&format!("05 00 0001 {opcode} 000000{:02x}", body.len()));
        codec().decode(&mut BytesMut::from(&[header, body].concat()[..])).unwrap().unwrap().request
    };
    let unknown = |flags| Err(RequestError::UnknownFlags { flags });
    assert_eq!(request("00000001 51 0001 00000200", "07"), unknown(0x200));
    assert_eq!(request("00000001 51 00000002", "09"), unknown(2));
    assert_eq!(request("00 0000 0001 80000004", "0d"), unknown(0x8000_0004));
    assert_eq!(request("00 0000 0001 00000040", "0d"), Err(RequestError::NamedBatchValues));
}

#[test]
fn a_connection_keeps_its_version() {
    let options = hex("04 00 0009 05 00000000");
    let error = codec().decode(&mut BytesMut::from(&options[..])).unwrap_err();
    let (version, connection) = (Version::V4, Version::V5);
    assert_eq!(error, FramingError::OtherVersion { version, connection, stream: 9 });
    assert_eq!(error.to_string(), "a frame of protocol version 4 on a connection of version 5");
    // A client can change its version until `STARTUP` succeeds.
    let mut codec = FrameCodec::new(BODY_BYTES_MAX);
    let mut both = BytesMut::from(&[hex("05 00 0000 05 00000000"), options].concat()[..]);
    assert_eq!(codec.decode(&mut both).unwrap().unwrap().version, Version::V5);
    assert_eq!(codec.decode(&mut both).unwrap().unwrap().version, Version::V4);
}

#[test]
fn the_compression_flag_is_ignored() {
    let options = hex("05 01 0001 05 00000000");
    let frame = codec().decode(&mut BytesMut::from(&options[..])).unwrap().unwrap();
    assert_eq!(frame.request, Ok(Request::Options));
}

#[test]
fn prepared_statements_name_their_columns() {
    let (markers, columns) = (columns(&["m"]), columns(&["a", "b"]));
    let id = [7; 16];
    let prepared = Prepared { id: &id, markers: &markers, partition_key: &[0], columns: &columns };
    let ResResultBody::Prepared(read) = read_result(&written(|reply| reply.prepared(&prepared)))
    else {
        panic!()
    };
    assert_eq!(read.id, CBytesShort::new(id.to_vec()));
    assert_eq!(read.result_metadata_id, Some(CBytesShort::new(columns.id().to_vec())));
    assert_eq!(read.metadata.pk_indexes, [0]);
    assert_eq!(read.result_metadata.col_specs.len(), 2);
}

#[test]
fn rows_include_metadata_if_the_client_has_stale_columns() {
    let (old, new) = (columns(&["a"]), columns(&["a", "b"]));
    let rows = |known: &Columns, skip_metadata| {
        let reply = written(|reply| {
            let head = RowsHead { columns: &new, paging_state: Some(b"p"), skip_metadata };
            let mut rows = reply.with_known_columns(Some(known.id())).rows(&head);
            rows.cell(Some(b"x"));
            rows.cell(None);
            rows.finish();
        });
        let ResResultBody::Rows(read) = read_result(&reply) else { panic!() };
        assert_eq!(read.rows_count, 1);
        (read.metadata.flags, read.metadata.new_metadata_id, read.metadata.col_specs.len())
    };
    let (one, more) = (RowsMetadataFlags::GLOBAL_TABLE_SPACE, RowsMetadataFlags::HAS_MORE_PAGES);
    for skip_metadata in [true, false] {
        let id = Some(CBytesShort::new(new.id().to_vec()));
        let changed = one | more | RowsMetadataFlags::METADATA_CHANGED;
        assert_eq!(rows(&old, skip_metadata), (changed, id, 2));
    }
    assert_eq!(rows(&new, true), (more | RowsMetadataFlags::NO_METADATA, None, 0));
    assert_eq!(rows(&new, false), (one | more, None, 2));
}

#[test]
fn the_metadata_id_depends_on_names_types_and_table() {
    let of = |table, name, ty: &CqlType| {
        *Columns::new(&[ColumnSpec { keyspace: "k", table, name, ty }]).id()
    };
    let id = of("t", "a", &CqlType::Int);
    assert_eq!(id, of("t", "a", &CqlType::Int));
    // Every node and every release gives the same columns the same id.
    assert_eq!(id[..4], hex("738f7fc6"));
    for other in
        [of("u", "a", &CqlType::Int), of("t", "b", &CqlType::Int), of("t", "a", &CqlType::Text)]
    {
        assert_ne!(id, other);
    }
}

/// The addresses have no port. `cassandra-protocol` expects one, so it cannot be the oracle here.
#[test]
fn failures_name_their_replicas_byte_by_byte() {
    let reasons = vec![
        ("127.0.0.1".parse().unwrap(), FailureReason::Unknown),
        ("::1".parse().unwrap(), FailureReason::Timeout),
    ];
    let (consistency, received, required, failures) = (Consistency::Quorum, 1, 2, 2);
    let map = "00000002 04 7f000001 0000 10 00000000000000000000000000000001 0002";
    let kind = ErrorKind::ReadFailure {
        consistency,
        received,
        required,
        failures,
        reasons: reasons.clone(),
        has_data: true,
    };
    let body = |kind| written(|reply| reply.error(&ErrorReply::new(kind, "")))[9..].to_vec();
    assert_eq!(body(kind), hex(&format!("00001300 0000 0004 00000001 00000002 {map} 01")));
    let write_type = WriteType::Simple;
    let kind =
        ErrorKind::WriteFailure { consistency, received, required, failures, reasons, write_type };
    let fields = format!("00000001 00000002 {map} 0006 53494d504c45");
    assert_eq!(body(kind), hex(&format!("00001500 0000 0004 {fields}")));
}

#[test]
fn cas_write_timeouts_include_the_contention_count() {
    let kind = |write_type| ErrorKind::WriteTimeout {
        consistency: Consistency::One,
        received: 0,
        required: 1,
        write_type,
    };
    let length = |write_type| written(|reply| reply.error(&kind(write_type).into())).len();
    // The name `BATCH` is two bytes longer than `CAS`, and the count has two bytes.
    assert_eq!(length(WriteType::Cas), length(WriteType::Batch));
}

#[test]
fn too_long_result_is_refused_in_the_same_version() {
    let columns = columns(&["a"]);
    let huge = vec![0; 256 << 20]; // Never touched, so it takes no memory.
    let reply = written(|reply| {
        let head = RowsHead { columns: &columns, paging_state: None, skip_metadata: false };
        let mut rows = reply.rows(&head);
        rows.cell(Some(&huge));
        rows.finish();
    });
    assert_eq!(reply[..5], hex("85 00 0007 00"));
}
