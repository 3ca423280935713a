//! A minimal synchronous client for native protocol v4.
//!
//! It has one connection to one node, so the test chooses the coordinator. It has no retries, pool
//! or automatic timestamps, and can send arbitrary bytes. It shares no code with the server.

pub mod code;
mod reply;

use std::collections::VecDeque;
use std::io::{ErrorKind, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Error, Result, bail, ensure};
use rustls::{ClientConfig, ClientConnection};
use types::Consistency;
use uuid::Uuid;

use crate::place::CQL_PORT;
use crate::transient::Transient;

pub use reply::{Refusal, Reply, Rows, read as read_reply};

/// Response timeout, longer than every server timeout.
const ANSWER_LIMIT: Duration = Duration::from_mins(1);
/// The protocol's maximum size of a response body.
const ANSWER_BYTES_MAX: usize = 256 << 20;
/// Version, flags, stream (two bytes), opcode, length (four bytes).
pub const HEADER_BYTES: usize = 9;

/// The opcodes that tests send and read.
pub mod opcode {
    /// An error response.
    pub const ERROR: u8 = 0x00;
    /// Initializes a connection.
    pub const STARTUP: u8 = 0x01;
    /// The connection is ready.
    pub const READY: u8 = 0x02;
    /// The client must log in.
    pub const AUTHENTICATE: u8 = 0x03;
    /// Requests the supported options.
    pub const OPTIONS: u8 = 0x05;
    /// Lists the supported options.
    pub const SUPPORTED: u8 = 0x06;
    /// Executes statement text.
    pub const QUERY: u8 = 0x07;
    /// The result of a statement.
    pub const RESULT: u8 = 0x08;
    /// Prepares a statement.
    pub const PREPARE: u8 = 0x09;
    /// Executes a prepared statement.
    pub const EXECUTE: u8 = 0x0A;
    /// Subscribes to events.
    pub const REGISTER: u8 = 0x0B;
    /// An event pushed by the server.
    pub const EVENT: u8 = 0x0C;
    /// Executes a batch.
    pub const BATCH: u8 = 0x0D;
    /// Sends a name and a password.
    pub const AUTH_RESPONSE: u8 = 0x0F;
    /// The client has logged in.
    pub const AUTH_SUCCESS: u8 = 0x10;
}

/// A raw frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Frame {
    /// Protocol version. The highest bit marks a response.
    pub version: u8,
    /// Bit 8: the body begins with warnings.
    pub flags: u8,
    /// The stream id of the request.
    pub stream: i16,
    /// The message type.
    pub opcode: u8,
    /// The body.
    pub body: Vec<u8>,
}

/// One connection to one node.
#[derive(Debug)]
pub struct Client {
    socket: TcpStream,
    tls: Option<ClientConnection>,
    stream: i16,
    warnings: Vec<String>,
    events: VecDeque<String>,
}

trait Io: Read + Write {}

impl<T: Read + Write> Io for T {}

/// The options of a QUERY request.
#[derive(Debug, Clone, Copy)]
pub struct Ask<'a> {
    /// The consistency level of the request.
    pub level: Consistency,
    /// The page size, if the result is paged.
    pub page_rows: Option<i32>,
    /// The paging state from the previous page.
    pub paging_state: Option<&'a [u8]>,
    /// The client's timestamp, as drivers send it.
    pub timestamp_us: Option<i64>,
}

impl Ask<'_> {
    /// Returns options for an unpaged query at `level`.
    pub fn at(level: Consistency) -> Self {
        Self { level, page_rows: None, paging_state: None, timestamp_us: None }
    }

    /// A request for the first page.
    pub fn paged(level: Consistency, page_rows: i32) -> Self {
        Self { page_rows: Some(page_rows), ..Self::at(level) }
    }
}

/// A BATCH request.
#[derive(Debug, Clone)]
pub struct Batch<'a> {
    /// 0 logged, 1 unlogged, 2 counter.
    pub kind: u8,
    /// The statements with their values.
    pub statements: Vec<(BatchStatement<'a>, Vec<Option<Vec<u8>>>)>,
    /// The consistency level.
    pub level: Consistency,
    /// The client's timestamp.
    pub timestamp: Option<i64>,
}

impl<'a> Batch<'a> {
    /// Returns an unlogged batch that executes a prepared statement once for each list of values.
    pub fn unlogged(
        id: &'a [u8],
        rows: impl Iterator<Item = Vec<Option<Vec<u8>>>>,
        level: Consistency,
    ) -> Self {
        let statements = rows.map(|values| (BatchStatement::Prepared(id), values)).collect();
        Self { kind: 1, statements, level, timestamp: None }
    }
}

/// A statement of a BATCH request.
#[derive(Debug, Clone, Copy)]
pub enum BatchStatement<'a> {
    /// Its text.
    Text(&'a str),
    /// The id of a prepared one.
    Prepared(&'a [u8]),
}

impl Client {
    /// Opens a TCP connection without sending STARTUP.
    pub fn dial(node: IpAddr) -> Result<Self> {
        let address = SocketAddr::new(node, CQL_PORT);
        let socket = TcpStream::connect_timeout(&address, ANSWER_LIMIT).map_err(|error| {
            Transient::Connection.mark(format!("cannot connect to {address}: {error}"))
        })?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(ANSWER_LIMIT))?;
        socket.set_write_timeout(Some(ANSWER_LIMIT))?;
        Ok(Self { socket, tls: None, stream: 0, warnings: Vec::new(), events: VecDeque::new() })
    }

    /// Like [`Self::dial`], and completes a TLS handshake that verifies the node's address.
    pub fn dial_tls(node: IpAddr, config: ClientConfig) -> Result<Self> {
        let mut client = Self::dial(node)?;
        let mut tls = ClientConnection::new(Arc::new(config), node.into())?;
        tls.complete_io(&mut client.socket)?;
        Ok(Self { tls: Some(tls), ..client })
    }

    /// A connection that is ready for statements.
    pub fn connect(node: IpAddr) -> Result<Self> {
        let mut client = Self::dial(node)?;
        match client.startup()? {
            Reply::Ready => Ok(client),
            reply => bail!("{node} answered STARTUP with {reply:?}"),
        }
    }

    /// A connection that is ready for statements. It logs in if the node asks for it.
    pub fn log_in(node: IpAddr, user: &str, password: &str) -> Result<Self> {
        Self::dial(node)?.start_as(user, password)
    }

    /// Sends STARTUP, and logs in if the node asks for it.
    pub fn start_as(mut self, user: &str, password: &str) -> Result<Self> {
        let reply = match self.startup()? {
            Reply::Authenticate => self.send_password(user, password)?,
            reply => reply,
        };
        ensure!(matches!(reply, Reply::Ready | Reply::LoggedIn), "login of {user}: {reply:?}");
        Ok(self)
    }

    /// Sends `AUTH_RESPONSE`.
    pub fn send_password(&mut self, user: &str, password: &str) -> Result<Reply> {
        self.exchange(opcode::AUTH_RESPONSE, &password_body(user, password))
    }

    /// Returns the local address of the connection.
    pub fn local_address(&self) -> Result<SocketAddr> {
        Ok(self.socket.local_addr()?)
    }

    /// Sends STARTUP.
    pub fn startup(&mut self) -> Result<Reply> {
        self.exchange(opcode::STARTUP, &startup_body())
    }

    /// Executes a statement at QUORUM and returns the response, which may be an error.
    pub fn query(&mut self, statement: &str) -> Result<Reply> {
        self.query_at(statement, Consistency::Quorum)
    }

    /// Like [`Self::query`], but at `level`.
    pub fn query_at(&mut self, statement: &str, level: Consistency) -> Result<Reply> {
        self.ask(statement, &Ask::at(level))
    }

    /// Like [`Self::query`], but with the given options.
    pub fn ask(&mut self, statement: &str, ask: &Ask<'_>) -> Result<Reply> {
        self.exchange(opcode::QUERY, &query_body(statement, ask))
            .with_context(|| format!("no answer to {statement}"))
    }

    /// Prepares a statement and returns the response, which may be an error.
    pub fn prepare(&mut self, statement: &str) -> Result<Reply> {
        let mut body = Vec::new();
        put_long_string(&mut body, statement);
        self.exchange(opcode::PREPARE, &body)
    }

    /// Like [`Self::prepare`], but requires success and returns the statement's id.
    pub fn prepared_id(&mut self, statement: &str) -> Result<Vec<u8>> {
        match self.prepare(statement)? {
            Reply::Prepared(id) => Ok(id),
            other => bail!("cannot prepare {statement}: {other:?}"),
        }
    }

    /// Executes a BATCH request and returns the response, which may be an error.
    pub fn batch(&mut self, batch: &Batch<'_>) -> Result<Reply> {
        self.exchange(opcode::BATCH, &batch_body(batch))
    }

    /// Executes a statement at QUORUM and requires success.
    pub fn run(&mut self, statement: &str) -> Result<()> {
        self.run_at(statement, Consistency::Quorum)
    }

    /// Executes a statement at `level` and requires success.
    pub fn run_at(&mut self, statement: &str, level: Consistency) -> Result<()> {
        match self.query_at(statement, level)? {
            Reply::Refused(refusal) => Err(refused(statement, level, &refusal)),
            _ => Ok(()),
        }
    }

    /// Executes a statement at QUORUM and returns its rows.
    pub fn rows(&mut self, statement: &str) -> Result<Rows> {
        self.rows_at(statement, Consistency::Quorum)
    }

    /// Executes a statement at `level` and returns its rows.
    pub fn rows_at(&mut self, statement: &str, level: Consistency) -> Result<Rows> {
        self.rows_asked(statement, &Ask::at(level))
    }

    /// Executes a statement with the given options and returns its rows, or one page of them.
    pub fn rows_asked(&mut self, statement: &str, ask: &Ask<'_>) -> Result<Rows> {
        match self.ask(statement, ask)? {
            Reply::Rows(rows) => Ok(rows),
            Reply::Refused(refusal) => Err(refused(statement, ask.level, &refusal)),
            reply => bail!("{statement} at {}: wanted rows, got {reply:?}", ask.level),
        }
    }

    /// Passes each page of a SELECT to `take`.
    pub fn for_each_page(
        &mut self,
        select: &str,
        ask: &Ask<'_>,
        mut take: impl FnMut(&Rows) -> Result<()>,
    ) -> Result<()> {
        let mut state: Option<Vec<u8>> = None;
        loop {
            let page = self.rows_asked(select, &Ask { paging_state: state.as_deref(), ..*ask })?;
            take(&page)?;
            state = page.paging_state;
            if state.is_none() {
                return Ok(());
            }
        }
    }

    /// Reads a SELECT at QUORUM in pages of `page_rows`, and formats all its rows.
    pub fn shown_in_pages(&mut self, select: &str, page_rows: i32) -> Result<Vec<String>> {
        let mut shown = Vec::new();
        self.for_each_page(select, &Ask::paged(Consistency::Quorum, page_rows), |page| {
            shown.extend(page.shown()?);
            ensure!(shown.len() < 10_000, "the pages of {select} do not end");
            Ok(())
        })?;
        Ok(shown)
    }

    /// Executes a statement at QUORUM that must fail, and returns the error.
    pub fn refusal(&mut self, statement: &str) -> Result<Refusal> {
        self.refusal_at(statement, Consistency::Quorum)
    }

    /// Executes a statement at `level` that must fail, and returns the error.
    pub fn refusal_at(&mut self, statement: &str, level: Consistency) -> Result<Refusal> {
        self.query_at(statement, level)?
            .refusal()
            .with_context(|| format!("{statement} at {level}"))
    }

    /// Returns the context of a row, as a blob literal. `row` is a table with a WHERE clause.
    pub fn context_of(&mut self, row: &str) -> Result<String> {
        let rows = self.rows(&format!("SELECT context() FROM {row}"))?;
        Ok(blob_literal(rows.bytes(0, "context()")?))
    }

    /// Returns a new idempotency key for the CQL partition `k` of a table, as a blob literal.
    pub fn idempotency_key(&mut self, table: &str, k: usize) -> Result<String> {
        let rows = self.rows(&format!("SELECT idempotency_key() FROM {table} WHERE k = {k}"))?;
        Ok(blob_literal(rows.bytes(0, "idempotency_key()")?))
    }

    /// Returns the warnings of the last response.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// Sends one request and reads its response.
    pub fn exchange(&mut self, opcode: u8, body: &[u8]) -> Result<Reply> {
        self.stream = (self.stream + 1) % 1_000;
        self.send(&frame_bytes(4, self.stream, opcode, body))?;
        let mut frame = self.receive().map_err(mark_timeout)?;
        while frame.opcode == opcode::EVENT {
            self.note_event(&frame)?;
            frame = self.receive()?;
        }
        ensure!(frame.stream == self.stream, "unexpected response on stream {}", frame.stream);
        let (reply, warnings) = reply::read(&frame)?;
        self.warnings = warnings;
        Ok(reply)
    }

    /// Sends a traced request. Returns the id of its trace, and whether it has succeeded.
    pub fn trace(&mut self, code: u8, body: &[u8]) -> Result<(Uuid, bool)> {
        const TRACING: u8 = 0x02;
        let mut bytes = frame_bytes(4, 1, code, body);
        bytes[1] = TRACING;
        self.send(&bytes)?;
        let frame = self.receive()?;
        let id =
            frame.body.get(..16).filter(|_| frame.flags & TRACING != 0).context("no trace id")?;
        Ok((Uuid::from_slice(id)?, frame.opcode == opcode::RESULT))
    }

    /// Subscribes to events of these kinds.
    pub fn register(&mut self, kinds: &[&str]) -> Result<()> {
        let mut body = u16::try_from(kinds.len())?.to_be_bytes().to_vec();
        for kind in kinds {
            put_string(&mut body, kind);
        }
        match self.exchange(opcode::REGISTER, &body)? {
            Reply::Ready => Ok(()),
            reply => bail!("REGISTER {kinds:?}: {reply:?}"),
        }
    }

    /// Returns the next event as text, such as `STATUS_CHANGE DOWN 127.0.0.1:9042`.
    ///
    /// # Errors
    /// If no event arrives within `limit`.
    pub fn next_event(&mut self, limit: Duration) -> Result<String> {
        if self.events.is_empty() {
            self.socket.set_read_timeout(Some(limit))?;
            let frame = self.receive().with_context(|| format!("no event within {limit:?}"));
            self.socket.set_read_timeout(Some(ANSWER_LIMIT))?;
            self.note_event(&frame?)?;
        }
        self.events.pop_front().context("the event queue is empty")
    }

    /// Runs `act` on the connection, through TLS if it has that.
    fn io<T>(&mut self, act: impl FnOnce(&mut dyn Io) -> T) -> T {
        match &mut self.tls {
            None => act(&mut self.socket),
            Some(tls) => act(&mut rustls::Stream::new(tls, &mut self.socket)),
        }
    }

    fn note_event(&mut self, frame: &Frame) -> Result<()> {
        ensure!(frame.stream == -1, "an event on stream {}", frame.stream);
        self.events.push_back(reply::event(frame)?);
        Ok(())
    }

    /// Sends raw bytes.
    pub fn send(&mut self, bytes: &[u8]) -> Result<()> {
        Ok(self.io(|io| io.write_all(bytes))?)
    }

    /// Sends a QUERY on a stream, without waiting for its response.
    pub fn send_query(&mut self, stream: i16, statement: &str, ask: &Ask<'_>) -> Result<()> {
        self.send(&frame_bytes(4, stream, opcode::QUERY, &query_body(statement, ask)))
    }

    /// Shuts down the sending half of the connection.
    pub fn finish_sending(&mut self) -> Result<()> {
        Ok(self.socket.shutdown(std::net::Shutdown::Write)?)
    }

    /// Reads one frame.
    pub fn receive(&mut self) -> Result<Frame> {
        let mut header = [0; HEADER_BYTES];
        self.io(|io| io.read_exact(&mut header)).context("cannot read the response header")?;
        let [version, flags, stream @ .., opcode, _, _, _, _] = header;
        let length = u32::from_be_bytes([header[5], header[6], header[7], header[8]]);
        let length = usize::try_from(length)?;
        ensure!(length <= ANSWER_BYTES_MAX, "response too large: {length} bytes");
        let mut body = vec![0; length];
        self.io(|io| io.read_exact(&mut body)).context("cannot read the response body")?;
        Ok(Frame { version, flags, stream: i16::from_be_bytes(stream), opcode, body })
    }

    /// Reads until the server closes the connection.
    ///
    /// # Errors
    /// If a read times out first.
    pub fn drain(&mut self) -> Result<()> {
        let mut bytes = [0; 4096];
        loop {
            match self.io(|io| io.read(&mut bytes)) {
                Ok(0) => return Ok(()),
                Err(error) if error.kind() == ErrorKind::ConnectionReset => return Ok(()),
                read => read.context("the server did not close the connection")?,
            };
        }
    }

    /// Reads an error response. Returns `None` if the server closed the connection instead.
    ///
    /// # Errors
    /// If the read times out, or the response is not an error.
    pub fn refusal_or_end(&mut self) -> Result<Option<Refusal>> {
        let mut first = [0; 1];
        match self.socket.peek(&mut first) {
            Ok(0) => return Ok(None),
            Err(error) if error.kind() == ErrorKind::ConnectionReset => return Ok(None),
            peeked => peeked.context("no response and no disconnect")?,
        };
        reply::read(&self.receive()?)?.0.refusal().map(Some)
    }
}

/// Reads all pages of a SELECT at QUORUM, each through the next of the clients.
pub fn pages_in_turn(clients: &mut [Client], select: &str, page_rows: i32) -> Result<Vec<Rows>> {
    let mut pages: Vec<Rows> = Vec::new();
    while pages.last().is_none_or(|page| page.paging_state.is_some()) {
        ensure!(pages.len() < 100_000, "the pages of {select} do not end");
        let paging_state = pages.last().and_then(|page| page.paging_state.as_deref());
        let ask = Ask { paging_state, ..Ask::paged(Consistency::Quorum, page_rows) };
        let page = clients[pages.len() % clients.len()].rows_asked(select, &ask)?;
        pages.push(page);
    }
    Ok(pages)
}

/// The body of an `AUTH_RESPONSE`.
pub fn password_body(user: &str, password: &str) -> Vec<u8> {
    let mut body = Vec::new();
    put_long_string(&mut body, &format!("\0{user}\0{password}"));
    body
}

/// The body of a STARTUP.
pub fn startup_body() -> Vec<u8> {
    let mut body = 1_u16.to_be_bytes().to_vec();
    put_string(&mut body, "CQL_VERSION");
    put_string(&mut body, "3.0.0");
    body
}

/// The body of a STARTUP with a `CLIENT_ID`.
pub fn named_startup_body(client_id: &str) -> Vec<u8> {
    let mut body = 2_u16.to_be_bytes().to_vec();
    for text in ["CQL_VERSION", "3.0.0", "CLIENT_ID", client_id] {
        put_string(&mut body, text);
    }
    body
}

/// The body of a QUERY without values.
pub fn query_body(statement: &str, ask: &Ask<'_>) -> Vec<u8> {
    let mut body = Vec::new();
    put_long_string(&mut body, statement);
    body.extend(ask.level.code().to_be_bytes());
    let page = if ask.page_rows.is_some() { 0x04 } else { 0 };
    let state = if ask.paging_state.is_some() { 0x08 } else { 0 };
    let timestamp = if ask.timestamp_us.is_some() { 0x20 } else { 0 };
    body.push(page | state | timestamp);
    if let Some(rows) = ask.page_rows {
        body.extend(rows.to_be_bytes());
    }
    if let Some(state) = ask.paging_state {
        body.extend(length_u32(state).to_be_bytes());
        body.extend(state);
    }
    body.extend(ask.timestamp_us.into_iter().flat_map(i64::to_be_bytes));
    body
}

/// The body of a BATCH.
pub fn batch_body(batch: &Batch<'_>) -> Vec<u8> {
    let length_u16 = |length: usize| u16::try_from(length).expect("tests send short batches");
    let mut body = vec![batch.kind];
    body.extend(length_u16(batch.statements.len()).to_be_bytes());
    for (statement, values) in &batch.statements {
        match statement {
            BatchStatement::Text(text) => {
                body.push(0);
                put_long_string(&mut body, text);
            }
            BatchStatement::Prepared(id) => {
                body.push(1);
                body.extend(length_u16(id.len()).to_be_bytes());
                body.extend(*id);
            }
        }
        body.extend(length_u16(values.len()).to_be_bytes());
        for value in values {
            match value {
                Some(bytes) => {
                    body.extend(length_u32(bytes).to_be_bytes());
                    body.extend(bytes);
                }
                None => body.extend((-1_i32).to_be_bytes()),
            }
        }
    }
    body.extend(batch.level.code().to_be_bytes());
    body.push(if batch.timestamp.is_some() { 0x20 } else { 0 });
    body.extend(batch.timestamp.into_iter().flat_map(i64::to_be_bytes));
    body
}

/// A request as bytes.
pub fn frame_bytes(version: u8, stream: i16, opcode: u8, body: &[u8]) -> Vec<u8> {
    let mut bytes = header_bytes(version, stream, opcode, length_u32(body)).to_vec();
    bytes.extend(body);
    bytes
}

/// The header of a request that declares a body of this length.
pub fn header_bytes(version: u8, stream: i16, opcode: u8, length: u32) -> [u8; HEADER_BYTES] {
    let [s0, s1] = stream.to_be_bytes();
    let [l0, l1, l2, l3] = length.to_be_bytes();
    [version, 0, s0, s1, opcode, l0, l1, l2, l3]
}

/// A `[long string]`.
pub fn put_long_string(out: &mut Vec<u8>, text: &str) {
    out.extend(length_u32(text.as_bytes()).to_be_bytes());
    out.extend(text.as_bytes());
}

/// A `[string]`.
pub fn put_string(out: &mut Vec<u8>, text: &str) {
    let length = u16::try_from(text.len()).expect("tests send short strings");
    out.extend(length.to_be_bytes());
    out.extend(text.as_bytes());
}

/// Returns the statement that creates a keyspace with `SimpleStrategy`.
pub fn simple_keyspace(name: &str, factor: usize) -> String {
    format!(
        "CREATE KEYSPACE {name} WITH replication = \
         {{'class': 'SimpleStrategy', 'replication_factor': {factor}}}"
    )
}

/// Formats a CQL blob literal.
pub fn blob_literal(bytes: &[u8]) -> String {
    format!("0x{}", hex::encode(bytes))
}

/// Returns the error for a statement that should have succeeded.
fn refused(statement: &str, level: Consistency, refusal: &Refusal) -> Error {
    let text = format!("{statement} at {level}: {refusal:?}");
    match refusal.code {
        code::READ_TIMEOUT | code::WRITE_TIMEOUT => Transient::Timeout.mark(text),
        _ => Error::msg(text),
    }
}

/// Marks the error of a socket whose read timeout has passed.
fn mark_timeout(error: Error) -> Error {
    match error.downcast_ref().map(std::io::Error::kind) {
        Some(ErrorKind::WouldBlock) => Transient::Timeout.mark(error),
        _ => error,
    }
}

fn length_u32(bytes: &[u8]) -> u32 {
    u32::try_from(bytes.len()).expect("tests send short bodies")
}
