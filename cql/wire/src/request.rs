//! Decodes the bodies of requests.
//!
//! Strings, ids and values in a [`Request`] are slices of the frame's buffer. Copy a slice before
//! keeping it for long, or it keeps the whole buffer alive. A body must be consumed exactly:
//! trailing bytes are an error.
//!
//! ```text
//! STARTUP   [string map]
//! QUERY     [long string] <params>
//! PREPARE   [long string]
//! EXECUTE   [short bytes] <params>
//! BATCH     kind n (kind text|id values)* consistency flags [serial] [timestamp]
//! REGISTER  [string list]
//! <params>  consistency flags [values] [page size] [paging state] [serial] [timestamp]
//!
//! Version 5 widens the flags from one byte to four, and adds fields:
//! PREPARE   [long string] flags [keyspace]
//! EXECUTE   [short bytes] [short bytes: result metadata id] <params>
//! BATCH, <params>  … [keyspace] [now]
//! ```
//!
//! Specification: native protocol v4 and v5, §4.1.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::sync::Arc;

use bytes::Bytes;
use bytestring::ByteString;
use types::Consistency;

use crate::compress::{Compression, CompressionError};
use crate::event::EventKind;
use crate::frame::opcode;
use crate::login::AuthToken;
use crate::notation::Reader;
use crate::value::Values;
use crate::version::Version;

/// The maximum number of options in `STARTUP`. Drivers send about ten.
const STARTUP_OPTIONS_MAX: u16 = 64;

/// The maximum number of entries in a custom payload.
const PAYLOAD_ENTRIES_MAX: u16 = 64;

/// The minimum size of a statement in a batch: its kind, an empty id and no values.
const BATCH_STATEMENT_BYTES_MIN: usize = 5;

/// The flags that mark which optional fields of a request are present (§4.1.4, §4.1.7).
mod flag {
    pub(super) const VALUES: u32 = 0x01;
    pub(super) const SKIP_METADATA: u32 = 0x02;
    pub(super) const PAGE_SIZE: u32 = 0x04;
    pub(super) const PAGING_STATE: u32 = 0x08;
    pub(super) const SERIAL_CONSISTENCY: u32 = 0x10;
    pub(super) const TIMESTAMP: u32 = 0x20;
    pub(super) const NAMES: u32 = 0x40;
    /// Since version 5.
    pub(super) const KEYSPACE: u32 = 0x80;
    /// Since version 5.
    pub(super) const NOW: u32 = 0x100;
    /// The only flag of `PREPARE`.
    pub(super) const PREPARE_KEYSPACE: u32 = 0x01;
}

/// One request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Request {
    /// Initializes the connection with the client's options.
    Startup(Startup),
    /// The client's response to an authentication challenge.
    AuthResponse {
        /// The client's name and password.
        token: AuthToken,
    },
    /// Asks which options `STARTUP` accepts. Drivers also send it as a heartbeat.
    Options,
    /// Executes a statement.
    Query(Query),
    /// Prepares a statement.
    Prepare(Prepare),
    /// Executes a prepared statement.
    Execute(Execute),
    /// Executes a batch of statements.
    Batch(Batch),
    /// Subscribes this connection to events.
    Register {
        /// The kinds of event.
        events: BTreeSet<EventKind>,
    },
}

/// The connection options in `STARTUP`. Unknown options are ignored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Startup {
    /// All options, known and unknown.
    pub options: BTreeMap<ByteString, ByteString>,
}

impl Startup {
    /// Returns the client's CQL version, if it sent one.
    pub fn cql_version(&self) -> Option<&str> {
        self.option("CQL_VERSION")
    }

    /// Returns the requested compression, if any.
    ///
    /// # Errors
    /// [`RequestError::UnknownCompression`] if `SUPPORTED` does not list the algorithm.
    pub fn compression(&self) -> Result<Option<Compression>, RequestError> {
        let Some(name) = self.option("COMPRESSION").filter(|name| !name.is_empty()) else {
            return Ok(None);
        };
        match Compression::from_name(name) {
            Some(compression) => Ok(Some(compression)),
            None => Err(RequestError::UnknownCompression { name: name.to_owned() }),
        }
    }

    /// Looks up an option by name.
    pub fn option(&self, name: &str) -> Option<&str> {
        self.options.get(name).map(|value| &**value)
    }
}

/// A statement with its values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Query {
    /// The statement.
    pub text: ByteString,
    /// The execution parameters.
    pub params: QueryParams,
}

/// A statement to prepare.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Prepare {
    /// The statement.
    pub text: ByteString,
    /// The keyspace for unqualified names, if it overrides the session's.
    pub keyspace: Option<ByteString>,
}

/// A prepared statement with its values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Execute {
    /// The statement id from the response to `PREPARE`.
    pub id: Bytes,
    /// The id of the result metadata that the client has cached. `None` before version 5.
    pub columns_id: Option<Arc<[u8]>>,
    /// The execution parameters.
    pub params: QueryParams,
}

/// The execution parameters of `QUERY` and `EXECUTE`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueryParams {
    /// The consistency level.
    pub consistency: Consistency,
    /// The values bound to the statement's markers.
    pub values: Values,
    /// Whether to omit the result's column metadata, because the client has cached it.
    pub skip_metadata: bool,
    /// The maximum number of rows per page. `None` (absent or not positive) disables paging.
    pub page_size: Option<NonZeroU32>,
    /// The paging state that was returned with the previous page.
    pub paging_state: Option<Bytes>,
    /// The consistency level for conditional writes. Drivers send it with every request.
    pub serial_consistency: Option<Consistency>,
    /// The client's write timestamp, in microseconds since the Unix epoch. Drivers send it with
    /// every request.
    pub timestamp_us: Option<i64>,
    /// Overrides for this request only. Most requests have none.
    pub overrides: Option<Box<Overrides>>,
}

/// Settings that a version 5 client can override for one request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Overrides {
    /// The keyspace for unqualified names, instead of the session's.
    pub keyspace: Option<ByteString>,
    /// The current time for expiry and for new TTLs, in seconds since the Unix epoch, instead of
    /// the server's clock.
    pub now_s: Option<u32>,
}

/// Statements to execute as a batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Batch {
    /// The batch type.
    pub kind: BatchKind,
    /// The statements, in order.
    pub statements: Vec<BatchStatement>,
    /// The consistency level.
    pub consistency: Consistency,
    /// The consistency level for conditional writes.
    pub serial_consistency: Option<Consistency>,
    /// The client's write timestamp, in microseconds since the Unix epoch.
    pub timestamp_us: Option<i64>,
    /// Overrides for this request only. Most requests have none.
    pub overrides: Option<Box<Overrides>>,
}

/// The type of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum BatchKind {
    /// Either all statements are eventually applied, or none is.
    Logged,
    /// The statements are sent together, without a batch log.
    Unlogged,
    /// The statements update counters.
    Counter,
}

/// One statement of a batch with its values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BatchStatement {
    /// The statement.
    pub statement: Statement,
    /// The values bound to the statement's markers, always by position.
    pub values: Values,
}

/// A statement in a batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Statement {
    /// The statement text.
    Text(ByteString),
    /// The id of a prepared statement.
    Prepared(Bytes),
}

/// Why a request could not be decoded. The connection stays usable, because the start of the next
/// frame is known.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum RequestError {
    #[error("unknown opcode 0x{opcode:02x} of a request")]
    UnknownOpcode { opcode: u8 },
    /// The body exceeds the limit and was discarded unread.
    #[error("request of {bytes} bytes is too long; the limit is {bytes_max}")]
    TooLong { bytes: usize, bytes_max: usize },
    #[error(transparent)]
    Compression(#[from] CompressionError),
    #[error("request ends {missing} bytes before the end of its {field}")]
    Truncated {
        field: &'static str,
        /// The number of missing bytes.
        missing: usize,
    },
    #[error("request has {bytes} bytes too many")]
    TrailingBytes {
        /// The number of extra bytes.
        bytes: usize,
    },
    #[error("invalid negative length {length} of a {field}")]
    NegativeLength { field: &'static str, length: i32 },
    #[error("{field} is not UTF-8")]
    NotUtf8 { field: &'static str },
    /// A list exceeds its limit, which is higher than any client needs.
    #[error("{count} entries of {field}; the limit is {count_max}")]
    TooMany { field: &'static str, count: u16, count_max: u16 },
    #[error("unknown consistency level {code}")]
    UnknownConsistency { code: u16 },
    /// The request sets flags that its protocol version does not define.
    #[error("unknown flags 0x{flags:02x} in a request")]
    UnknownFlags { flags: u32 },
    #[error("unknown kind of batch {kind}")]
    UnknownBatchKind { kind: u8 },
    #[error("unknown kind of statement in a batch {kind}")]
    UnknownStatementKind { kind: u8 },
    /// A batch sets the flag for named values, which the batch format cannot represent.
    #[error("values in a batch cannot have names")]
    NamedBatchValues,
    #[error("unknown event {name:?}")]
    UnknownEvent { name: String },
    /// `STARTUP` requests a compression algorithm that `SUPPORTED` does not list.
    #[error("unknown compression {name:?}")]
    UnknownCompression { name: String },
}

impl Request {
    /// Decodes the entire body of a request with the opcode `code`.
    pub(crate) fn read(
        code: u8,
        version: Version,
        reader: &mut Reader<'_>,
    ) -> Result<Self, RequestError> {
        let request = match code {
            opcode::STARTUP => Self::Startup(Startup::read(reader)?),
            opcode::OPTIONS => Self::Options,
            opcode::QUERY => Self::Query(Query::read(version, reader)?),
            opcode::PREPARE => Self::Prepare(Prepare::read(version, reader)?),
            opcode::EXECUTE => Self::Execute(Execute::read(version, reader)?),
            opcode::REGISTER => Self::Register { events: read_events(reader)? },
            opcode::BATCH => Self::Batch(Batch::read(version, reader)?),
            opcode::AUTH_RESPONSE => {
                let token = reader.bytes("token")?;
                Self::AuthResponse { token: AuthToken(token.map(|token| reader.share(token))) }
            }
            opcode => return Err(RequestError::UnknownOpcode { opcode }),
        };
        reader.finish()?;
        Ok(request)
    }
}

impl Startup {
    fn read(reader: &mut Reader<'_>) -> Result<Self, RequestError> {
        let count = read_count(reader, "STARTUP", STARTUP_OPTIONS_MAX)?;
        let mut options = BTreeMap::new();
        for _ in 0..count {
            let name = reader.text("name of an option")?;
            options.insert(name, reader.text("option")?);
        }
        Ok(Self { options })
    }
}

impl Query {
    fn read(version: Version, reader: &mut Reader<'_>) -> Result<Self, RequestError> {
        let text = reader.long_text("statement")?;
        Ok(Self { text, params: QueryParams::read(version, reader)? })
    }
}

impl Prepare {
    fn read(version: Version, reader: &mut Reader<'_>) -> Result<Self, RequestError> {
        let text = reader.long_text("statement")?;
        let flags = if version > Version::V4 { read_flags(version, reader)? } else { 0 };
        refuse_flags(flags & !flag::PREPARE_KEYSPACE)?;
        let has_keyspace = flags & flag::PREPARE_KEYSPACE != 0;
        let keyspace = if has_keyspace { Some(reader.text("keyspace")?) } else { None };
        Ok(Self { text, keyspace })
    }
}

impl Execute {
    fn read(version: Version, reader: &mut Reader<'_>) -> Result<Self, RequestError> {
        let id = reader.short_bytes("statement id")?;
        let columns_id = if version > Version::V4 {
            Some(reader.short_bytes("id of the columns")?.into())
        } else {
            None
        };
        let id = reader.share(id);
        Ok(Self { id, columns_id, params: QueryParams::read(version, reader)? })
    }
}

impl QueryParams {
    /// Returns the parameters of a request that sets only its consistency level.
    pub fn at(consistency: Consistency) -> Self {
        Self {
            consistency,
            values: Values::default(),
            skip_metadata: false,
            page_size: None,
            paging_state: None,
            serial_consistency: None,
            timestamp_us: None,
            overrides: None,
        }
    }

    /// Returns the client's override of the current time, in microseconds since the Unix epoch.
    pub fn now_us(&self) -> Option<i64> {
        let now_s = self.overrides.as_ref()?.now_s?;
        Some(i64::from(now_s) * 1_000_000)
    }

    fn read(version: Version, reader: &mut Reader<'_>) -> Result<Self, RequestError> {
        let consistency = read_consistency(reader)?;
        let flags = read_flags(version, reader)?;
        let has = |flag| flags & flag != 0;
        refuse_flags(flags & !known_flags(version))?;
        let values = if has(flag::VALUES) {
            Values::read(reader, has(flag::NAMES))?
        } else {
            Values::default()
        };
        let page_size = if has(flag::PAGE_SIZE) { reader.i32("page size")? } else { 0 };
        let paging_state =
            if has(flag::PAGING_STATE) { reader.bytes("paging state")? } else { None };
        Ok(Self {
            consistency,
            values,
            skip_metadata: has(flag::SKIP_METADATA),
            page_size: u32::try_from(page_size).ok().and_then(NonZeroU32::new),
            paging_state: paging_state.map(|state| reader.share(state)),
            serial_consistency: read_serial_consistency(reader, flags)?,
            timestamp_us: read_timestamp(reader, flags)?,
            overrides: Overrides::read(reader, flags)?,
        })
    }
}

impl Overrides {
    fn read(reader: &mut Reader<'_>, flags: u32) -> Result<Option<Box<Self>>, RequestError> {
        if flags & (flag::KEYSPACE | flag::NOW) == 0 {
            return Ok(None);
        }
        let has_keyspace = flags & flag::KEYSPACE != 0;
        let keyspace = if has_keyspace { Some(reader.text("keyspace")?) } else { None };
        // The value is read as unsigned, so that it lasts until 2106.
        let has_now = flags & flag::NOW != 0;
        let now_s =
            if has_now { Some(reader.i32("now in seconds")?.cast_unsigned()) } else { None };
        Ok(Some(Box::new(Self { keyspace, now_s })))
    }
}

impl Batch {
    fn read(version: Version, reader: &mut Reader<'_>) -> Result<Self, RequestError> {
        let kind = BatchKind::read(reader)?;
        let count = usize::from(reader.u16("count of statements")?);
        let room = reader.rest().len() / BATCH_STATEMENT_BYTES_MIN;
        let mut statements = Vec::with_capacity(count.min(room));
        for _ in 0..count {
            statements.push(BatchStatement::read(reader)?);
        }
        let consistency = read_consistency(reader)?;
        let flags = read_flags(version, reader)?;
        if flags & flag::NAMES != 0 {
            return Err(RequestError::NamedBatchValues);
        }
        let of_statements =
            flag::VALUES | flag::SKIP_METADATA | flag::PAGE_SIZE | flag::PAGING_STATE;
        refuse_flags(flags & !(known_flags(version) & !of_statements))?;
        Ok(Self {
            kind,
            statements,
            consistency,
            serial_consistency: read_serial_consistency(reader, flags)?,
            timestamp_us: read_timestamp(reader, flags)?,
            overrides: Overrides::read(reader, flags)?,
        })
    }
}

impl BatchKind {
    fn read(reader: &mut Reader<'_>) -> Result<Self, RequestError> {
        match reader.u8("kind of batch")? {
            0 => Ok(Self::Logged),
            1 => Ok(Self::Unlogged),
            2 => Ok(Self::Counter),
            kind => Err(RequestError::UnknownBatchKind { kind }),
        }
    }
}

impl BatchStatement {
    fn read(reader: &mut Reader<'_>) -> Result<Self, RequestError> {
        let statement = match reader.u8("kind of statement")? {
            0 => Statement::Text(reader.long_text("statement")?),
            1 => {
                let id = reader.short_bytes("statement id")?;
                Statement::Prepared(reader.share(id))
            }
            kind => return Err(RequestError::UnknownStatementKind { kind }),
        };
        Ok(Self { statement, values: Values::read(reader, false)? })
    }
}

/// Validates and skips a custom payload, which comes before the body proper.
pub(crate) fn skip_payload(reader: &mut Reader<'_>) -> Result<(), RequestError> {
    let count = read_count(reader, "custom payload", PAYLOAD_ENTRIES_MAX)?;
    for _ in 0..count {
        reader.text("name in a custom payload")?;
        reader.bytes("custom payload")?;
    }
    Ok(())
}

fn read_events(reader: &mut Reader<'_>) -> Result<BTreeSet<EventKind>, RequestError> {
    let count = reader.u16("count of events")?;
    let mut events = BTreeSet::new();
    for _ in 0..count {
        let name = reader.string("event")?;
        let Some(event) = EventKind::from_name(name) else {
            return Err(RequestError::UnknownEvent { name: name.to_owned() });
        };
        events.insert(event);
    }
    Ok(events)
}

fn read_count(
    reader: &mut Reader<'_>,
    field: &'static str,
    count_max: u16,
) -> Result<u16, RequestError> {
    match reader.u16(field)? {
        count if count <= count_max => Ok(count),
        count => Err(RequestError::TooMany { field, count, count_max }),
    }
}

fn read_flags(version: Version, reader: &mut Reader<'_>) -> Result<u32, RequestError> {
    match version {
        Version::V4 => reader.u8("flags").map(u32::from),
        Version::V5 => reader.i32("flags").map(i32::cast_unsigned),
    }
}

/// Returns the request flags that `version` defines.
fn known_flags(version: Version) -> u32 {
    match version {
        Version::V4 => 0x7F,
        Version::V5 => 0x7F | flag::KEYSPACE | flag::NOW,
    }
}

fn refuse_flags(unknown: u32) -> Result<(), RequestError> {
    if unknown == 0 { Ok(()) } else { Err(RequestError::UnknownFlags { flags: unknown }) }
}

fn read_consistency(reader: &mut Reader<'_>) -> Result<Consistency, RequestError> {
    let code = reader.u16("consistency")?;
    Consistency::from_code(code).ok_or(RequestError::UnknownConsistency { code })
}

fn read_serial_consistency(
    reader: &mut Reader<'_>,
    flags: u32,
) -> Result<Option<Consistency>, RequestError> {
    match flags & flag::SERIAL_CONSISTENCY {
        0 => Ok(None),
        _ => read_consistency(reader).map(Some),
    }
}

fn read_timestamp(reader: &mut Reader<'_>, flags: u32) -> Result<Option<i64>, RequestError> {
    match flags & flag::TIMESTAMP {
        0 => Ok(None),
        _ => reader.i64("timestamp").map(Some),
    }
}

#[cfg(test)]
mod oracle;
#[cfg(test)]
mod tests;
