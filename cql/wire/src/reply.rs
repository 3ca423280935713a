//! Encodes response frames.
//!
//! A [`ReplyWriter`] appends one response to a buffer that may already contain others, so that all
//! pending responses are sent in one write. Rows are written directly into that buffer. The header
//! is reserved first, and its length field is filled in last.
//!
//! ```text
//! header  [tracing id]  [warnings]  body
//! ```
//!
//! Invariant: the buffer contains only complete frames. Dropping an unfinished writer removes its
//! partial frame, and a body that exceeds the protocol's limit is replaced by an error.
//!
//! Specification: native protocol v4 and v5, §4.2.

use bytes::{BufMut, BytesMut};
use uuid::Uuid;

use crate::columns::Columns;
use crate::compress::Compression;
use crate::error::{ErrorKind, ErrorReply};
use crate::event::{Event, SchemaChange};
use crate::frame::{HEADER_BYTES, PROTOCOL_BODY_BYTES_MAX, REPLY, flag, opcode};
use crate::notation::{put_bytes, put_count, put_short_bytes, put_string, put_strings};
use crate::version::Version;

/// The stream id of events.
const EVENT_STREAM: i16 = -1;

/// The maximum number of warnings in one response.
const WARNINGS_MAX: usize = 64;

/// The kinds of `RESULT`.
mod kind {
    pub(super) const VOID: i32 = 1;
    pub(super) const ROWS: i32 = 2;
    pub(super) const SET_KEYSPACE: i32 = 3;
    pub(super) const PREPARED: i32 = 4;
    pub(super) const SCHEMA_CHANGE: i32 = 5;
}

/// The metadata flags of a `RESULT`.
mod columns_flag {
    pub(super) const ONE_TABLE: i32 = 1;
    pub(super) const MORE_PAGES: i32 = 2;
    pub(super) const NO_COLUMNS: i32 = 4;
    /// Since version 5.
    pub(super) const NEW_ID: i32 = 8;
}

/// Appends one reply to a buffer.
#[derive(Debug)]
#[must_use = "a reply is written by the method that names it"]
pub struct ReplyWriter<'a> {
    out: &'a mut BytesMut,
    stream: i16,
    version: Version,
    compression: Option<Compression>,
    tracing_id: Option<Uuid>,
    warnings: &'a [String],
    known_columns: Option<&'a [u8]>,
}

impl<'a> ReplyWriter<'a> {
    /// Creates a writer that appends the response for `stream` to `out`.
    pub fn new(out: &'a mut BytesMut, stream: i16) -> Self {
        Self {
            out,
            stream,
            version: Version::default(),
            compression: None,
            tracing_id: None,
            warnings: &[],
            known_columns: None,
        }
    }

    /// Sets the protocol version of the response.
    #[inline]
    pub fn of_version(self, version: Version) -> Self {
        Self { version, ..self }
    }

    /// Sets the id of the result metadata that the client has cached. If the result's id differs,
    /// the response includes the new metadata. Ignored before version 5.
    #[inline]
    pub fn with_known_columns(self, id: Option<&'a [u8]>) -> Self {
        Self { known_columns: id, ..self }
    }

    /// Sets the compression, which is used only if it makes the body shorter.
    pub fn compressed(self, compression: Option<Compression>) -> Self {
        Self { compression, ..self }
    }

    /// Adds the request's tracing id.
    pub fn traced(self, tracing_id: Option<Uuid>) -> Self {
        Self { tracing_id, ..self }
    }

    /// Adds warnings. At most 64 are sent.
    pub fn warned(self, warnings: &'a [String]) -> Self {
        Self { warnings, ..self }
    }

    /// `READY`: `STARTUP` succeeded.
    pub fn ready(self) {
        self.open(opcode::READY).close();
    }

    /// `AUTHENTICATE`: `STARTUP` succeeded, and the client must send its name and password. Some
    /// drivers refuse any authenticator but Cassandra's.
    pub fn authenticate(self) {
        let reply = self.open(opcode::AUTHENTICATE);
        put_string(reply.out, "org.apache.cassandra.auth.PasswordAuthenticator");
        reply.close();
    }

    /// `AUTH_SUCCESS`, with a null token: the client has logged in.
    pub fn auth_success(self) {
        let reply = self.open(opcode::AUTH_SUCCESS);
        reply.out.put_i32(-1);
        reply.close();
    }

    /// `SUPPORTED`: the options that `STARTUP` accepts. `cql_version` is the language version.
    pub fn supported(self, cql_version: &str) {
        let reply = self.open(opcode::SUPPORTED);
        let options: [(_, &[&str]); 3] = [
            ("CQL_VERSION", &[cql_version]),
            ("COMPRESSION", &[Compression::Lz4.name()]),
            ("PROTOCOL_VERSIONS", &Version::NAMES),
        ];
        reply.out.put_u16(3);
        for (name, values) in options {
            put_string(reply.out, name);
            put_strings(reply.out, values);
        }
        reply.close();
    }

    /// `ERROR`.
    pub fn error(self, error: &ErrorReply) {
        let reply = self.open(opcode::ERROR);
        error.put(reply.out, reply.version);
        reply.close();
    }

    /// A `RESULT` of kind `Void`: the statement succeeded.
    pub fn void(self) {
        self.open_result(kind::VOID).close();
    }

    /// `RESULT` of `USE`.
    pub fn set_keyspace(self, keyspace: &str) {
        let reply = self.open_result(kind::SET_KEYSPACE);
        put_string(reply.out, keyspace);
        reply.close();
    }

    /// `RESULT` of a statement that changed the schema.
    pub fn schema_change(self, change: &SchemaChange) {
        let reply = self.open_result(kind::SCHEMA_CHANGE);
        change.put(reply.out);
        reply.close();
    }

    /// `RESULT` of `PREPARE`.
    pub fn prepared(self, prepared: &Prepared<'_>) {
        let reply = self.open_result(kind::PREPARED);
        prepared.put(reply.out, reply.version);
        reply.close();
    }

    /// Starts a `RESULT` with rows. Append the cells to the returned writer.
    pub fn rows(self, head: &RowsHead<'_>) -> RowsWriter<'a> {
        let detail = match self.known_columns {
            Some(id) if self.version > Version::V4 && id != head.columns.id() => {
                MetadataDetail::New
            }
            _ if head.skip_metadata => MetadataDetail::Nothing,
            _ => MetadataDetail::Columns,
        };
        let reply = self.open_result(kind::ROWS);
        put_columns(reply.out, head.columns, head.paging_state, detail);
        let row_count_at = reply.out.len();
        reply.out.put_i32(0);
        RowsWriter { reply, columns: head.columns.len(), cells: 0, row_count_at }
    }

    /// `EVENT`, for a client that has registered for its kind.
    pub fn event(out: &mut BytesMut, version: Version, event: &Event) {
        let writer = ReplyWriter::new(out, EVENT_STREAM).of_version(version);
        let reply = writer.open(opcode::EVENT);
        event.put(reply.out);
        reply.close();
    }

    fn open_result(self, kind: i32) -> OpenReply<'a> {
        let reply = self.open(opcode::RESULT);
        reply.out.put_i32(kind);
        reply
    }

    /// Writes the header with a placeholder length, then the tracing id and the warnings.
    fn open(self, opcode: u8) -> OpenReply<'a> {
        let begin = self.out.len();
        self.out.put_u8(REPLY | self.version.number());
        self.out.put_u8(self.flags());
        self.out.put_i16(self.stream);
        self.out.put_u8(opcode);
        self.out.put_u32(0);
        if let Some(id) = self.tracing_id {
            self.out.put_slice(id.as_bytes());
        }
        if !self.warnings.is_empty() {
            let count = self.warnings.len().min(WARNINGS_MAX);
            put_strings(self.out, &self.warnings[..count]);
        }
        OpenReply {
            out: self.out,
            begin,
            stream: self.stream,
            version: self.version,
            compression: self.compression,
            is_too_long: false,
            is_closed: false,
        }
    }

    fn flags(&self) -> u8 {
        let traced = if self.tracing_id.is_some() { flag::TRACED } else { 0 };
        let warned = if self.warnings.is_empty() { 0 } else { flag::WARNED };
        traced | warned
    }
}

/// The response to `PREPARE`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Prepared<'a> {
    /// The statement id, which is the same on every node and across restarts.
    pub id: &'a [u8],
    /// The statement's bind markers.
    pub markers: &'a Columns,
    /// The marker index of each partition key column, in key order. Empty unless all of them are
    /// bound directly. Clients use it for token-aware routing.
    pub partition_key: &'a [u16],
    /// The result columns. Empty unless the statement returns rows.
    pub columns: &'a Columns,
}

impl Prepared<'_> {
    fn put(&self, out: &mut BytesMut, version: Version) {
        put_short_bytes(out, self.id);
        if version > Version::V4 {
            put_short_bytes(out, self.columns.id());
        }
        let markers = self.markers;
        out.put_i32(if markers.is_of_one_table() { columns_flag::ONE_TABLE } else { 0 });
        put_count(out, markers.len());
        put_count(out, self.partition_key.len());
        for marker in self.partition_key {
            out.put_u16(*marker);
        }
        out.put_slice(markers.specs());
        let detail =
            if self.columns.is_empty() { MetadataDetail::Nothing } else { MetadataDetail::Columns };
        put_columns(out, self.columns, None, detail);
    }
}

/// The metadata that precedes the rows of a result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RowsHead<'a> {
    /// The columns.
    pub columns: &'a Columns,
    /// The paging state of the next page, or `None` on the last page.
    pub paging_state: Option<&'a [u8]>,
    /// Whether the client asked to omit the column metadata. It is sent anyway if the client's copy
    /// is outdated; see [`ReplyWriter::with_known_columns`].
    pub skip_metadata: bool,
}

/// Appends the rows of one result, cell by cell.
#[derive(Debug)]
#[must_use = "rows are sent only once they are finished"]
pub struct RowsWriter<'a> {
    reply: OpenReply<'a>,
    columns: usize,
    cells: usize,
    row_count_at: usize,
}

impl RowsWriter<'_> {
    /// The number of complete rows so far.
    #[inline]
    pub fn row_count(&self) -> usize {
        self.cells.checked_div(self.columns).unwrap_or(0)
    }

    /// Appends a cell: the next column of this row, or the first of the next.
    pub fn cell(&mut self, value: Option<&[u8]>) {
        self.cells += 1;
        if self.reply.has_room_for(value.map_or(0, <[u8]>::len)) {
            put_bytes(self.reply.out, value);
        }
    }

    /// Appends cells that are already encoded.
    pub fn append(&mut self, cells: &Cells) {
        self.cells += cells.count;
        if self.reply.has_room_for(cells.encoded.len()) {
            self.reply.out.put_slice(&cells.encoded);
        }
    }

    /// Completes the reply.
    ///
    /// # Panics
    /// If the last row lacks cells.
    pub fn finish(self) {
        let rows = self.row_count();
        assert_eq!(self.cells, rows * self.columns, "every row has a cell for every column");
        put_count_at(self.reply.out, self.row_count_at, rows);
        self.reply.close();
    }
}

/// A sink for the cells of result rows.
pub trait CellWriter {
    /// Appends a cell: the next column of this row, or the first of the next.
    fn cell(&mut self, value: Option<&[u8]>);
}

impl CellWriter for RowsWriter<'_> {
    fn cell(&mut self, value: Option<&[u8]>) {
        RowsWriter::cell(self, value);
    }
}

/// A buffer of encoded cells, for a result whose metadata may not be known yet.
#[derive(Debug, Clone, Default)]
pub struct Cells {
    encoded: BytesMut,
    count: usize,
}

impl Cells {
    /// Returns the encoded size in bytes.
    pub fn bytes(&self) -> usize {
        self.encoded.len()
    }
}

impl CellWriter for Cells {
    fn cell(&mut self, value: Option<&[u8]>) {
        self.count += 1;
        put_bytes(&mut self.encoded, value);
    }
}

/// A frame that is being written. Dropping it before `close` removes it from the buffer.
#[derive(Debug)]
struct OpenReply<'a> {
    out: &'a mut BytesMut,
    begin: usize,
    stream: i16,
    version: Version,
    compression: Option<Compression>,
    is_too_long: bool,
    is_closed: bool,
}

impl OpenReply<'_> {
    fn body_bytes(&self) -> usize {
        self.out.len() - self.begin - HEADER_BYTES
    }

    /// Returns whether `bytes` more fit in the body. After one `false`, it always returns `false`.
    fn has_room_for(&mut self, bytes: usize) -> bool {
        let room = PROTOCOL_BODY_BYTES_MAX.checked_sub(self.body_bytes());
        self.is_too_long |= room.is_none_or(|room| bytes > room);
        !self.is_too_long
    }

    fn close(mut self) {
        self.is_closed = true;
        let body_at = self.begin + HEADER_BYTES;
        if !self.has_room_for(0) {
            return self.replace_by_error();
        }
        if let Some(compression) = self.compression
            && compression.pack(self.out, body_at)
        {
            self.out[self.begin + 1] |= flag::COMPRESSED;
        }
        let bytes = self.body_bytes();
        put_count_at(self.out, body_at - size_of::<i32>(), bytes);
    }

    fn replace_by_error(&mut self) {
        self.out.truncate(self.begin);
        let message = format!("result is longer than {PROTOCOL_BODY_BYTES_MAX} bytes");
        let error = ErrorReply::new(ErrorKind::Server, message);
        ReplyWriter::new(self.out, self.stream).of_version(self.version).error(&error);
    }
}

impl Drop for OpenReply<'_> {
    fn drop(&mut self) {
        if !self.is_closed {
            self.out.truncate(self.begin);
        }
    }
}

/// How much column metadata a result includes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum MetadataDetail {
    /// Only the column count.
    Nothing,
    Columns,
    /// The columns and their new id, because the client's copy is outdated.
    New,
}

fn put_columns(
    out: &mut BytesMut,
    columns: &Columns,
    paging_state: Option<&[u8]>,
    detail: MetadataDetail,
) {
    let table = match (detail, columns.is_of_one_table()) {
        (MetadataDetail::Nothing, _) => columns_flag::NO_COLUMNS,
        (_, true) => columns_flag::ONE_TABLE,
        (_, false) => 0,
    };
    let new = if detail == MetadataDetail::New { columns_flag::NEW_ID } else { 0 };
    let pages = if paging_state.is_some() { columns_flag::MORE_PAGES } else { 0 };
    out.put_i32(table | pages | new);
    put_count(out, columns.len());
    if paging_state.is_some() {
        put_bytes(out, paging_state);
    }
    if detail == MetadataDetail::New {
        put_short_bytes(out, columns.id());
    }
    if detail != MetadataDetail::Nothing {
        out.put_slice(columns.specs());
    }
}

fn put_count_at(out: &mut BytesMut, at: usize, count: usize) {
    let count = i32::try_from(count).unwrap_or(i32::MAX);
    out[at..at + size_of::<i32>()].copy_from_slice(&count.to_be_bytes());
}

#[cfg(test)]
mod oracle;
#[cfg(test)]
mod tests;
