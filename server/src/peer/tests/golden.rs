//! Pins the bytes that nodes exchange, because releases run side by side during an upgrade.
//!
//! Postcard encodes variants and fields by position. Renaming them is safe, and so is appending a
//! variant behind a feature check. Reordering, inserting or retyping is not.

use bytes::Bytes;
use repair::changes::Cause;
use repair::version::{CellEdit, CellWrite, Change, IdempotencyKey, ListEnd, RowEdit};
use std::fmt::Debug;

use ring::{HostId, StoreId};
use serde::Serialize;
use serde::de::DeserializeOwned;
use types::Consistency;
use uuid::Uuid;

use crate::coord::{AckCount, RowError, WriteError};
use crate::peer::message::{Class, Head, Hello, PeerAnswer, PeerRequest, RangeRequest, Refusal};
use crate::peer::{RelayRole, RelayedApply, SlicesRequest, TurnRequest};
use crate::replica::ReceiptError;

const SLICES: SlicesRequest = SlicesRequest {
    table: 1,
    table_epoch: 2,
    rows_max: 3,
    total_rows_max: 4,
    bytes_max: 5,
    needs_first: true,
    is_reverse: false,
    metadata_epoch: 9,
};

const ID: Uuid = Uuid::from_bytes([0xaa; 16]);

/// Checks the variants of an enum, in order, against their bytes after the variant's index. `ID`
/// stands for [`ID`]. A variant that is missing from the end of the list fails too.
#[track_caller]
fn assert_variants<T>(variants: &[(T, &str)])
where
    T: Serialize + DeserializeOwned + PartialEq + Debug,
{
    for (index, (value, fields)) in variants.iter().enumerate() {
        let fields = fields.replace("ID", &format!("10{}", " aa".repeat(16)));
        let fields =
            fields.split_whitespace().map(|byte| u8::from_str_radix(byte, 16).expect("hex"));
        let bytes: Vec<u8> = u8::try_from(index).into_iter().chain(fields).collect();
        assert_eq!(postcard::to_stdvec(value).as_ref(), Ok(&bytes), "{value:?}");
        assert_eq!(postcard::from_bytes::<T>(&bytes).as_ref(), Ok(value));
    }
    let next = postcard::to_stdvec(&variants.len()).expect("a number can be encoded");
    assert_eq!(postcard::from_bytes::<T>(&next), Err(postcard::Error::SerdeDeCustom), "unpinned");
}

#[test]
fn requests_keep_their_bytes() {
    use PeerRequest as R;
    let (table, table_epoch, partition, created_us) = (1, 2, 3, 4);
    let (host, level) = (HostId(ID), Consistency::Quorum);
    let range = RangeRequest {
        table,
        table_epoch,
        first: -1,
        last: 3,
        start_len: 4,
        rows_max: 5,
        is_reverse: true,
        as_stand_in: false,
        digest: false,
    };
    let role = RelayRole::Receiver { is_large: false };
    assert_variants(&[(RelayRole::Relay { receivers: vec![host] }, "01 ID"), (role.clone(), "00")]);
    let relayed = RelayedApply { created_us, missed: Vec::new(), as_stand_in: true, id: ID, role };
    assert_variants(&[
        (R::Ping, ""),
        (R::Metadata, ""),
        (R::Register, ""),
        (R::Propose, ""),
        (R::HighestEpoch { store: StoreId(7) }, "07"),
        (R::Gossip, ""),
        (R::LegacyWrite { level, as_stand_in: true }, "04 01"),
        (R::Apply { created_us, missed: vec![host], as_stand_in: true }, "08 01 ID 01"),
        (R::ReadRow { as_stand_in: false, digest: true }, "00 01"),
        (R::ReadRange(range), "01 02 01 06 04 05 01 00 00"),
        (R::Probe { host }, "ID"),
        (R::Hint { missed: vec![host] }, "01 ID"),
        (R::Exchange, ""),
        (R::HasHints { table, table_epoch, partition }, "01 02 03"),
        (R::Holding, ""),
        (R::Purge { created_us }, "08"),
        (R::Recall, ""),
        (R::RepairRows, ""),
        (R::Trace { session: ID }, "ID"),
        (R::Copy, ""),
        (R::KeepBatch { id: ID }, "ID"),
        (R::ForgetBatch { id: ID, is_withdrawn: true }, "ID 01"),
        (R::BackupStep, ""),
        (R::DropExpired { expired_us: 4 }, "08"),
        (R::PurgeCells { created_us }, "08"),
        (R::MetadataDelta { base: [7; 16] }, &"07 ".repeat(16)),
        (R::RegisterDelta { base: [7; 16] }, &"07 ".repeat(16)),
        (R::SeekRange { range, may_abridge: true }, "01 02 01 06 04 05 01 00 00 01"),
        (R::CompareTables, ""),
        (R::BackupFiles, ""),
        (R::Security, ""),
        (R::Report { name: "a/1".to_owned() }, "03 61 2f 31"),
        (R::Conditional, ""),
        (R::Paxos, ""),
        (R::PaxosGroups, ""),
        (R::Search, ""),
        (R::ReadSelected(range), "01 02 01 06 04 05 01 00 00"),
        (R::Compare { created_us }, "08"),
        (R::HoldingRows, ""),
        (R::CoveredRows, ""),
        (R::LoadRows { created_us }, "08"),
        (R::ReadLarge { bytes_max: 5, known: Bytes::new(), read: "r".into() }, "05 00 01 72"),
        (R::AnnounceDelete, ""),
        (
            R::ApplyOther {
                created_us,
                missed: Vec::new(),
                as_stand_in: true,
                cause: Cause::Upkeep,
            },
            "08 00 01 03",
        ),
        (R::ReadChanges, ""),
        (R::InheritChanges, ""),
        (
            R::EvaluateRange { range, seeks: true, pushdown_len: 7, metadata_epoch: 9 },
            "01 02 01 06 04 05 01 00 00 01 07 09",
        ),
        (R::ReadSlices(SLICES), "01 02 03 04 05 01 00 09"),
        (R::ApplyRelayed(Box::new(relayed)), "08 00 01 ID 01 00"),
        (R::RelayedRows { id: ID }, "ID"),
        (R::Turn(TurnRequest::Backlog), "02"),
        (R::DepositTicket { number: 7 }, "07"),
        (R::RedeemTicket { number: 7 }, "07"),
        (R::CheckPlace, ""),
        (R::ReadNewer { rows: 3, as_stand_in: true }, "03 01"),
        (R::HoldingStretches, ""),
        (R::PurgeStretches { created_us }, "08"),
        (R::SkipDead { range, now_us: 3 }, "01 02 01 06 04 05 01 00 00 06"),
        (R::ReadClock, ""),
        (R::Write { level, as_stand_in: true }, "04 01"),
    ]);
}

#[test]
fn turns_keep_their_bytes() {
    use TurnRequest as T;
    assert_variants(&[T::Handoff, T::EndHandoff, T::Backlog, T::EndBacklog].map(|it| (it, "")));
}

#[test]
fn responses_keep_their_bytes() {
    use PeerAnswer as A;
    assert_variants(&[
        (A::Pong, ""),
        (A::Metadata, ""),
        (A::Register, ""),
        (A::Proposed, ""),
        (A::HighestEpoch { epoch: 5, bound_us: Some(3) }, "05 01 06"),
        (A::Applied, ""),
        (A::Row, ""),
        (A::Rows { heads: 2, more: true }, "02 01"),
        (A::Written, ""),
        (A::Refused(Refusal::Overloaded), "03"),
        (A::NoResponse, ""),
        (A::Digest([7; 16]), &"07 ".repeat(16)),
        (A::Hints(true), "01"),
        (A::Holding, ""),
        (A::Recall, ""),
        (A::Exchanged { is_fenced: true }, "01"),
        (A::Trace, ""),
        (A::Copied, ""),
        (A::Delta, ""),
        (A::AbridgedRows { more: true, digest: [1; 16] }, &"01 ".repeat(17)),
        (A::Security, ""),
        (A::Report, ""),
        (A::Paxos, ""),
        (A::Candidates, ""),
        (A::Changes, ""),
        (A::EvaluatedRows { digest: [1; 16], page_bytes: 1 }, &"01 ".repeat(17)),
        (A::NotRelayed, ""),
        (A::NewerRows, ""),
        (A::Slices { is_full: true }, "01"),
        (A::DeadRun, ""),
    ]);
    assert_variants(&[
        (Refusal::NotReplica { epoch: 5 }, "05"),
        (Refusal::UnknownTable { table: 5 }, "05"),
        (Refusal::Stale { age_us: 5 }, "0a"),
        (Refusal::Overloaded, ""),
        (Refusal::NoSpace, ""),
        (Refusal::NotReady, ""),
        (Refusal::Damaged, ""),
        (Refusal::StoreFailed, ""),
        (Refusal::TableEnded { epoch: 5 }, "05"),
        (Refusal::NoStandIn, ""),
        (Refusal::Fenced, ""),
        (Refusal::TooLarge { bytes: 5 }, "05"),
        (Refusal::OverLimit { bytes: 5 }, "05"),
    ]);
}

#[test]
fn anti_entropy_messages_keep_their_bytes() {
    use repair::compare::{Differences, Header, Reply, Request};
    let (key, span) =
        (Bytes::from_static(b"a"), Bytes::from_static(b"a")..Bytes::from_static(b"b"));
    let (digest, digest_bytes) = (repair::merkle::Digest::from_bytes([7; 16]), "07 ".repeat(16));
    let (spans, position) = (vec![span.clone()], postcard::from_bytes(&[5]).expect("a number"));
    let header = Header { from: StoreId(1), to: StoreId(2), is_fenced: true, only_gives: false };
    assert_eq!(postcard::to_stdvec(&header), Ok(vec![1, 2, 1, 0]));
    assert_variants(&[
        (Request::Hashes(key.clone()), "01 61"),
        (Request::Digests(spans.clone()), "01 01 61 01 62"),
        (
            Request::Differences { spans: spans.clone(), digests: vec![digest] },
            &format!("01 01 61 01 62 01 {digest_bytes}"),
        ),
        (Request::Fetch(vec![key.clone()]), "01 01 61"),
        (Request::Scan(span), "01 61 01 62"),
        (Request::Merge(key.clone()), "01 61"),
        (Request::Acknowledge(spans.clone(), position), "01 01 61 01 62 05"),
        (
            Request::Verify { to: (HostId(ID), StoreId(2)), spans: spans.clone(), via: None },
            "ID 02 01 01 61 01 62 00",
        ),
        (Request::Complete { at_us: 4, epoch: 3 }, "08 03"),
        (Request::Scrub(9), "09"),
        (
            Request::Tree { span: spans[0].clone(), digest, rows: 3 },
            &format!("01 61 01 62 {digest_bytes} 03"),
        ),
        (
            Request::Children {
                root: digest,
                parents: repair::merkle::Nodes { height: 4, indexes: vec![3] },
            },
            &format!("{digest_bytes} 04 01 03"),
        ),
        (
            Request::Leaves { root: digest, leaves: vec![3], digests: vec![] },
            &format!("{digest_bytes} 01 03 00"),
        ),
    ]);
    let differences =
        Differences { unlisted: vec![(key.clone(), digest)], missing: vec![3], rest: None };
    assert_variants(&[
        (Reply::Done, ""),
        (Reply::Unknown(vec![3]), "01 03"),
        (Reply::Digests(vec![Some((digest, 3)), None]), &format!("02 01 {digest_bytes} 03 00")),
        (Reply::Differences(differences), &format!("01 01 61 {digest_bytes} 01 03 00")),
        (Reply::Rows { rows: key.clone(), rest: Some(key) }, "01 61 01 01 61"),
        (Reply::Untrusted(spans), "01 01 61 01 62"),
        (Reply::Children { root: digest, digests: vec![] }, &format!("{digest_bytes} 00")),
        (Reply::NoTree, ""),
    ]);
}

#[test]
fn frame_heads_keep_their_bytes() {
    let hello = Hello {
        protocol: 6,
        cluster_name: "a".to_owned(),
        cluster_id: Some(ID),
        host: HostId(ID),
        store: StoreId(7),
        internode: ([10, 0, 0, 1], 9).into(),
        epoch: 5,
        wall_us: 4,
        class: Class::Gossip,
        is_previous_release: false,
    };
    let (id, epoch, wait_ms) = (1, 2, 3);
    let place = ring::RunPosition { run: ring::RunId(7), sequence: 8 };
    let report = ring::PlaceReport { place, generation: 1, time_us: 2 };
    assert_variants(&[
        (Head::Hello(hello), "06 01 61 01 ID ID 07 00 0a 00 00 01 09 05 08 02"),
        (Head::Unwelcome("a".to_owned()), "01 61"),
        (Head::Request { id, epoch, wait_ms, request: PeerRequest::Gossip }, "01 02 03 05"),
        (Head::Answer { id, epoch, answer: PeerAnswer::Row }, "01 02 06"),
        (Head::Traced { id, epoch, wait_ms, request: PeerRequest::Gossip }, "01 02 03 05"),
        (Head::TracedAnswer { id, epoch, answer: PeerAnswer::Row, part_len: 4 }, "01 02 06 04"),
        (
            Head::KnownPlace(Some(report), schema::Wait::FULL),
            "01 07 08 01 04 ff ff ff ff 0f ff ff ff ff 0f 00",
        ),
        (Head::OwnPlace(report), "07 08 01 04"),
    ]);
    assert_variants(
        &[Class::Rows, Class::Control, Class::Gossip, Class::Upkeep, Class::LargeRows]
            .map(|it| (it, "")),
    );
}

#[test]
fn results_of_forwarded_writes_keep_their_bytes() {
    let level = Consistency::Quorum;
    assert_variants(&[
        (WriteError::Unavailable { level, required: 2, alive: 1 }, "04 02 01"),
        (WriteError::Timeout { level, received: 1, required: 2 }, "04 01 02"),
        (WriteError::Invalid(RowError::Counter), "04"),
        (WriteError::Overloaded, ""),
        (WriteError::NoSpace, ""),
        (WriteError::NotReady, ""),
        (WriteError::Damaged, ""),
        (WriteError::Store, ""),
        (WriteError::Outdated, ""),
        (WriteError::Throttled, ""),
        (WriteError::KeyReplicaDown { level, node: "a".to_owned() }, "04 01 61"),
        (WriteError::Paused, ""),
        (WriteError::TooLarge, ""),
    ]);
    assert_variants(&[
        (RowError::BasesDiffer { columns: vec![7] }, "01 07"),
        (RowError::TooManySiblings { siblings: 7 }, "07"),
        (RowError::Set { column: 7 }, "07"),
        (RowError::ListIndex { column: 7, index: 1, len: 3 }, "07 02 03"),
        (RowError::Counter, ""),
        (RowError::TooLong { bytes: 7 }, "07"),
        (RowError::TooManyValues { values: 7 }, "07"),
        (RowError::CounterRange { column: 7 }, "07"),
        (RowError::Receipt(ReceiptError::Reused), "02"),
        (RowError::TooManyCells { cells: 7 }, "07"),
        (RowError::RowExists, ""),
    ]);
    let receipts = [ReceiptError::Expired, ReceiptError::StoreGone, ReceiptError::Reused];
    assert_variants(&receipts.map(|it| (it, "")));
    assert_eq!(postcard::to_stdvec(&AckCount { replicas: 2, stand_ins: 1 }), Ok(vec![2, 1]));
}

#[test]
fn a_stretch_keeps_its_bytes() {
    let (span, digest) = ("a".into().."b".into(), repair::merkle::Digest::from_bytes([7; 16]));
    let stretch = repair::tombstone::Stretch { span, rows: 2, bytes: 9, digest };
    assert_eq!(
        postcard::to_stdvec(&stretch),
        Ok([&[1, b'a', 1, b'b', 2, 9][..], &[7; 16]].concat())
    );
}

#[test]
fn writes_to_merge_tables_keep_their_bytes() {
    let (key, value) = (Bytes::from_static(b"k"), Bytes::from_static(b"v"));
    assert_variants(&[
        (CellEdit::Value(Some(value.clone())), "01 01 76"),
        (CellEdit::Clear, ""),
        (CellEdit::Element { path: key, value: None }, "01 6b 00"),
        (CellEdit::Push(ListEnd::Back, value.clone()), "01 01 76"),
        (CellEdit::PutAt { index: 1, value: None }, "02 00"),
        (CellEdit::RemoveValue(value), "01 76"),
        (CellEdit::Add(-2), "03"),
        (CellEdit::Forget, ""),
        (CellEdit::AddUnchecked(-2), "03"),
    ]);
    assert_variants(&[RowEdit::Update, RowEdit::Insert, RowEdit::Delete].map(|it| (it, "")));
    let write = CellWrite {
        edits: vec![(9, CellEdit::Clear)],
        idempotency_key: Some(IdempotencyKey { store: StoreId(5), issued_us: 3, nonce: 7 }),
        ..CellWrite::new(RowEdit::Delete, true)
    };
    let bytes = postcard::to_stdvec(&Change::from(write));
    assert_eq!(bytes, Ok(vec![4, 2, 1, 9, 1, 1, 0, 1, 1, 5, 6, 7]));
}
