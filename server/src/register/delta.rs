//! Delta encoding of votes and metadata fetches.
//!
//! Promises, accept requests and fetches each contain a whole metadata value, which differs little
//! from the previous one. The sender therefore names its installed value by digest as the *base*.
//! Both the request and the response are compressed with zstd, using the base as the dictionary. A
//! receiver that lacks the base refuses, and the sender repeats the request uncompressed.
//!
//! Invariant: a message expands to exactly the bytes that would have been sent without a base.
//! CASPaxos and the stored formats are not affected.

use std::collections::VecDeque;
use std::io::{Read, Write};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use ring::register::{RegisterValue, Version};
use schema::EncodedMetadata;
use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::peer::{
    Body, CallError, Class, PeerAnswer, PeerReply, PeerRequest, Pool, Refusal, Target,
};

/// The number of recent values that a node keeps as bases.
const BASES_MAX: usize = 4;

/// A shorter message is compressed without the base, because indexing the base costs more.
const INDEXED_BYTES_MIN: usize = 256;

/// The base-2 logarithm of the largest window that zstd decodes by default.
const WINDOW_LOG_MAX: u32 = 27;

/// A request whose body or response contains a metadata value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MetadataRequest {
    Fetch,
    Vote,
}

/// An encoded metadata value against which messages are compressed.
#[derive(Debug, Clone)]
pub struct DeltaBase {
    digest: [u8; 16],
    value: Bytes,
    /// The maximum length of an expanded message.
    message_bytes_max: usize,
}

/// The recent metadata values of this node, and the calls that use them as bases.
#[derive(Debug)]
pub struct Deltas {
    cluster: Arc<Cluster>,
    pool: Arc<Pool>,
    bases: Mutex<Bases>,
}

#[derive(Debug, Default)]
struct Bases {
    /// The newest chosen value.
    chosen: Option<(Version, DeltaBase)>,
    /// The last [`BASES_MAX`] chosen or proposed values, oldest first.
    recent: VecDeque<DeltaBase>,
}

impl DeltaBase {
    /// Returns the encoded metadata.
    pub fn into_value(self) -> Bytes {
        self.value
    }

    /// Compresses a message. Returns `None` if it is too long for [`Self::expand`].
    pub fn compress(&self, message: &[u8]) -> Option<Bytes> {
        (message.len() <= self.message_bytes_max).then(|| self.encode(message).ok())?
    }

    /// Reverses [`Self::compress`]. Returns `None` if the delta is malformed or too long.
    pub fn expand(&self, delta: &[u8]) -> Option<Bytes> {
        let decoder = zstd::Decoder::with_ref_prefix(delta, &self.value).ok()?;
        let mut message = Vec::new();
        decoder.take(self.message_bytes_max as u64 + 1).read_to_end(&mut message).ok()?;
        (message.len() <= self.message_bytes_max).then(|| message.into())
    }

    fn new(value: Bytes, message_bytes_max: usize) -> Self {
        let mut digest = [0; 16];
        digest.copy_from_slice(&blake3::hash(&value).as_bytes()[..16]);
        Self { digest, value, message_bytes_max }
    }

    fn encode(&self, message: &[u8]) -> std::io::Result<Bytes> {
        let prefix = if message.len() < INDEXED_BYTES_MIN { &[] } else { &self.value[..] };
        let mut encoder = zstd::Encoder::with_ref_prefix(Vec::new(), 1, prefix)?;
        // The window must reach from the end of the message back to the start of the base.
        let window = (prefix.len() + message.len()).max(1 << 10).next_power_of_two();
        encoder.window_log(window.ilog2().min(WINDOW_LOG_MAX))?;
        encoder.long_distance_matching(true)?;
        encoder.include_checksum(true)?;
        encoder.set_pledged_src_size(Some(message.len() as u64))?;
        encoder.write_all(message)?;
        encoder.finish().map(Bytes::from)
    }
}

impl Deltas {
    /// Returns the newest chosen value of this node, or `None` if it has no metadata.
    pub fn installed(&self) -> Option<DeltaBase> {
        let snapshot = self.cluster.snapshot()?;
        let noted = self.bases.lock().chosen.as_ref().map(|(version, _)| *version);
        if noted < Some(snapshot.value.version()) {
            self.note_chosen(&EncodedMetadata::from(&snapshot.value));
        }
        self.bases.lock().chosen.as_ref().map(|(_, base)| base.clone())
    }

    /// Returns the value with this digest, if it is the installed one or a recent one.
    pub fn find(&self, digest: [u8; 16]) -> Option<DeltaBase> {
        let installed = self.installed();
        let bases = self.bases.lock();
        installed.iter().chain(&bases.recent).find(|base| base.digest == digest).cloned()
    }

    pub(super) fn new(cluster: Arc<Cluster>, pool: Arc<Pool>) -> Self {
        Self { cluster, pool, bases: Mutex::default() }
    }

    /// Records a chosen value that is on this node's disk.
    pub(super) fn note_chosen(&self, value: &EncodedMetadata) {
        let base = self.remember(value);
        let chosen = &mut self.bases.lock().chosen;
        if chosen.as_ref().is_none_or(|(version, _)| *version < value.version()) {
            *chosen = Some((value.version(), base));
        }
    }

    /// Records a value that may be chosen soon.
    pub(super) fn note_proposed(&self, value: &EncodedMetadata) {
        self.remember(value);
    }

    /// Sends a request, compressed if the peer has the base. Returns the
    /// uncompressed body of the response, or `None` if the peer refused.
    pub(super) async fn call(
        &self,
        to: Target,
        kind: MetadataRequest,
        body: Bytes,
        deadline: Instant,
    ) -> Result<Option<Bytes>, CallError> {
        let (whole, expected) = match kind {
            MetadataRequest::Fetch => (PeerRequest::Metadata, PeerAnswer::Metadata),
            MetadataRequest::Vote => (PeerRequest::Register, PeerAnswer::Register),
        };
        if let Some((base, request, delta)) = self.delta_request(kind, &body) {
            let reply = self.send(to, request, delta, deadline).await?;
            match reply.answer {
                PeerAnswer::Delta => return Ok(base.expand(&reply.body)),
                // The peer lacks the base, or has a lower frame limit.
                PeerAnswer::Refused(Refusal::NotReady | Refusal::Damaged) => {}
                answer => return Ok((answer == expected).then_some(reply.body)),
            }
        }
        let reply = self.send(to, whole, body, deadline).await?;
        Ok((reply.answer == expected).then_some(reply.body))
    }

    async fn send(
        &self,
        to: Target,
        request: PeerRequest,
        body: Bytes,
        deadline: Instant,
    ) -> Result<PeerReply, CallError> {
        let counter = &self.pool.counters().metadata_bytes;
        counter.add(body.len() as u64);
        let (epoch, body) = (self.cluster.epoch(), Body::from_iter([body]));
        let reply = self.pool.call(to, Class::Control, epoch, request, body, deadline).await?;
        counter.add(reply.body.len() as u64);
        Ok(reply)
    }

    fn delta_request(
        &self,
        kind: MetadataRequest,
        body: &[u8],
    ) -> Option<(DeltaBase, PeerRequest, Bytes)> {
        let base = self.installed()?;
        let (request, delta) = match kind {
            MetadataRequest::Fetch => {
                (PeerRequest::MetadataDelta { base: base.digest }, Bytes::new())
            }
            MetadataRequest::Vote => {
                (PeerRequest::RegisterDelta { base: base.digest }, base.compress(body)?)
            }
        };
        Some((base, request, delta))
    }

    fn remember(&self, value: &EncodedMetadata) -> DeltaBase {
        let base = DeltaBase::new(value.bytes().clone(), self.pool.row_bytes_max());
        let recent = &mut self.bases.lock().recent;
        recent.retain(|other| other.digest != base.digest);
        if recent.len() == BASES_MAX {
            recent.pop_front();
        }
        recent.push_back(base.clone());
        base
    }
}

#[cfg(test)]
mod tests {
    use ring::register::ChangeId;
    use schema::testing::{after, create_keyspace, create_table, drop_table, formed};
    use schema::{ClusterMetadata, Table, TableId};

    use super::*;
    use crate::clock::Random;

    /// Metadata with many tables and a full list of change ids.
    fn with_tables(count: u32) -> ClusterMetadata {
        let mut value = after(formed(), &[create_keyspace("app", 3), create_table(false)]);
        let (table, random) =
            (value.schema.keyspaces["app"].tables["t"].clone(), Random::seeded(1));
        for number in 1..count {
            let name = format!("t{number}");
            let table = Table { id: TableId(number), name: name.clone(), ..table.clone() };
            value.schema_mut().keyspaces.get_mut("app").unwrap().tables.insert(name, table);
            value.changes.remember(ChangeId(random.next_u128()), number.into());
        }
        value
    }

    #[test]
    fn the_delta_of_one_change_is_small_whatever_the_size_of_the_schema() {
        for tables in [1, 1_000, 20_000] {
            let before = with_tables(tables);
            let base = DeltaBase::new(before.encode(), 1 << 30);
            let message = after(before, &[drop_table(false)]).encode();
            let delta = base.compress(&message).unwrap();
            assert!(delta.len() < 1_024, "{} bytes for {tables} tables", delta.len());
            assert_eq!(base.expand(&delta), Some(message));
        }
    }

    #[test]
    fn only_an_intact_delta_of_the_same_base_expands() {
        let [base, other] = [100, 101].map(|n| DeltaBase::new(with_tables(n).encode(), 1 << 20));
        for message in [&b""[..], b"short", &other.value] {
            let delta = base.compress(message).unwrap();
            assert_eq!(base.expand(&delta).unwrap(), message);
            assert_eq!(base.expand(&delta[..delta.len() - 1]), None);
        }
        assert_eq!(other.expand(&base.compress(&base.value).unwrap()), None);
    }

    #[test]
    fn a_message_over_the_limit_is_neither_compressed_nor_expanded() {
        let [narrow, wide] = [1_000, 1_001].map(|max| DeltaBase::new(formed().encode(), max));
        assert_eq!(narrow.compress(&[0; 1_001]), None);
        assert_eq!(narrow.expand(&wide.compress(&[0; 1_001]).unwrap()), None);
    }
}
