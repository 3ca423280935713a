//! The types that carry a client's request through `front`, from its arrival to its reply.

use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::BytesMut;
use plan::{ClientDriver, Prepared};
use repair::version::{ClientClock, ClientId, WriteWarnings};
use schema::access::Actor;
use schema::{RowCopy, Table};
use smallvec::SmallVec;
use sql::Shape;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use types::Consistency;
use wire::{Batch, Compression, ErrorReply, Execute, Overrides, Query, Version};

use super::memory::{ConnectionMemory, RequestPermit};
use super::requests::Operation;
use super::statement::KnownStatement;
use super::traced::RequestTrace;
use crate::auth::Proofs;
use crate::coord::ClientShare;
use crate::memory::Reservation;
use crate::network::PauseWatch;

/// A request to execute CQL.
#[derive(Debug)]
pub(super) enum StatementRequest {
    Query(Query),
    Execute(Execute),
    Batch(Batch),
}

/// A request from its arrival to its reply.
pub(super) struct InFlightRequest {
    pub(super) statement: StatementRequest,
    pub(super) context: RequestContext,
    /// The statements as the current attempt has planned them, without consecutive repeats.
    pub(super) prepared: SmallVec<[Arc<Prepared>; 1]>,
    /// The cached statement of an EXECUTE. The cache may evict it before it is logged.
    pub(super) known: Option<Arc<KnownStatement>>,
    /// The shape of a QUERY or a BATCH.
    pub(super) shape: Option<Arc<Shape>>,
    /// The stored rows that it has examined. A future holds only a shared reference to the request.
    rows_read: AtomicU64,
    /// The labels under which metrics count it, if it reads or writes rows.
    pub(super) series: Option<(Operation, Consistency)>,
    /// How often it was dispatched. A TRUNCATE during an attempt causes another one.
    pub(super) attempts: usize,
    /// Lets an operator stop it. It is created when the statement is listed as running.
    pub(super) cancel: OnceLock<CancellationToken>,
    /// Its size as it was received.
    bytes: usize,
    /// Accounts for the request and its plan together, so that alone they may exceed the limit.
    memory: Option<RequestPermit>,
    /// The size of its first read, if that is known to be large.
    pub(super) expected_bytes: usize,
    /// Whether an earlier attempt may have written to a table that was not truncated.
    pub(super) has_written: bool,
    /// Whether its connection had no other request when it arrived.
    pub(super) is_alone: bool,
    /// The clock of its connection, if the client is known by its address.
    pub(super) clock: Option<ClientClock>,
}

impl InFlightRequest {
    pub(super) fn new(
        statement: StatementRequest,
        context: RequestContext,
        bytes: usize,
    ) -> Box<Self> {
        let prepared = SmallVec::new();
        Box::new(Self {
            statement,
            context,
            prepared,
            known: None,
            shape: None,
            rows_read: AtomicU64::new(0),
            series: None,
            attempts: 0,
            cancel: OnceLock::new(),
            bytes,
            memory: None,
            expected_bytes: 0,
            has_written: false,
            is_alone: false,
            clock: None,
        })
    }

    /// Replaces its reservation by one for the request and `more` bytes.
    pub(super) fn reserve(
        &mut self,
        more: usize,
        memory: &ConnectionMemory,
    ) -> Result<(), ErrorReply> {
        self.memory = None;
        self.memory = memory.admit(self.bytes + more)?;
        Ok(())
    }

    /// The size of its reservation beyond the request.
    pub(super) fn reserved(&self) -> usize {
        self.memory.as_ref().map_or(0, |it| it.bytes() - self.bytes)
    }

    /// The statement without its literals, or `None` if its prepared id was unknown.
    pub(super) fn shape(&self) -> Option<&Shape> {
        self.known.as_ref().map(|known| &*known.shape).or(self.shape.as_deref())
    }

    pub(super) fn rows_read(&self) -> u64 {
        self.rows_read.load(Ordering::Relaxed)
    }

    /// Whether an operator has cancelled it.
    pub(super) fn is_cancelled(&self) -> bool {
        self.cancel.get().is_some_and(CancellationToken::is_cancelled)
    }

    pub(super) fn set_rows_read(&self, rows: u64) {
        self.rows_read.store(rows, Ordering::Relaxed);
    }

    /// The consistency level under which logs and views show it.
    pub(super) fn level(&self) -> Consistency {
        self.series.map_or_else(|| self.statement.consistency(), |(_, level)| level)
    }
}

impl StatementRequest {
    /// The timestamp that the driver sent.
    pub(super) fn timestamp_us(&self) -> Option<i64> {
        match self {
            Self::Query(query) => query.params.timestamp_us,
            Self::Execute(execute) => execute.params.timestamp_us,
            Self::Batch(batch) => batch.timestamp_us,
        }
    }

    /// The consistency level that the client sent.
    pub(super) fn consistency(&self) -> Consistency {
        match self {
            Self::Query(query) => query.params.consistency,
            Self::Execute(execute) => execute.params.consistency,
            Self::Batch(batch) => batch.consistency,
        }
    }
}

/// An encoded reply, and its effect on the session.
#[derive(Debug, Default)]
pub(super) struct ClientReply {
    /// The encoded frame.
    pub(super) bytes: BytesMut,
    /// The session's new keyspace, after a USE statement.
    pub(super) keyspace: Option<Arc<str>>,
    /// The error that replaces a large reply if memory is short, if the request has written.
    pub(super) if_refused: Option<ErrorReply>,
    /// The number of rows in the result of a statement, or `None` if the reply is an error.
    pub(super) rows: Option<usize>,
}

/// What the requests of one connection share.
#[derive(Debug)]
pub(super) struct ClientConnection {
    pub(super) address: IpAddr,
    /// Set by STARTUP.
    pub(super) id: OnceLock<ClientId>,
    /// Whether the client was warned of a write that lost, and of one that won, by a guess.
    pub(super) knows_overtaken: AtomicBool,
    pub(super) knows_clock_behind: AtomicBool,
    pub(super) proofs: Arc<Proofs>,
    pub(super) share: Arc<ClientShare>,
    /// Cancelled when the client has closed the connection, or its sending side.
    pub(super) hung_up: CancellationToken,
    pub(super) pauses: PauseWatch,
}

/// The connection state and options under which a request executes.
#[derive(Debug, Clone)]
pub(super) struct RequestContext {
    /// The stream id of the reply.
    pub(super) stream: i16,
    /// The protocol version of the reply.
    pub(super) version: Version,
    /// When the request arrived.
    pub(super) begun: Instant,
    /// The client's connection.
    pub(super) client: Arc<ClientConnection>,
    /// The client's role, if it has logged in.
    pub(super) actor: Actor,
    /// The session's keyspace.
    pub(super) keyspace: Option<Arc<str>>,
    /// The client's driver.
    pub(super) driver: ClientDriver,
    /// The compression of the reply frame.
    pub(super) compression: Option<Compression>,
    /// The id of the result columns that the client expects, if it sent one (protocol v5).
    pub(super) known_columns: Option<Arc<[u8]>>,
    /// Whether the reply may omit the result columns if they are unchanged.
    pub(super) may_skip_columns: bool,
    /// The request's trace, if the client asked for tracing.
    pub(super) traced: Option<Arc<RequestTrace>>,
}

impl RequestContext {
    /// Applies the options that the client set for this request only.
    pub(super) fn apply_overrides(&mut self, overrides: &Overrides) {
        if let Some(keyspace) = &overrides.keyspace {
            self.keyspace = Some((&**keyspace).into());
        }
    }
}

/// The result of a statement.
pub(super) enum Outcome {
    Void,
    Keyspace(String),
    Schema(wire::SchemaChange),
    Rows(plan::LocalRows),
    Conditional(plan::LocalRows),
    Row { answer: plan::ResultFormat, key: schema::RowKey, row: RowCopy },
    Page(plan::Page),
}

/// An outcome with its warnings.
pub(super) struct Done {
    pub(super) outcome: Outcome,
    pub(super) warnings: Vec<String>,
    /// Further warnings of a write.
    pub(super) write_warnings: WriteWarnings,
    /// The written table, if the client is warned about siblings in it.
    pub(super) collects: Option<Arc<Table>>,
    /// Whether the request was a logged batch or an applied conditional statement, which must not
    /// be executed again.
    pub(super) is_final: bool,
    /// Accounts for large rows.
    pub(super) _memory: Option<Reservation>,
}

impl From<Outcome> for Done {
    fn from(outcome: Outcome) -> Self {
        Self {
            outcome,
            warnings: Vec::default(),
            write_warnings: WriteWarnings::default(),
            collects: None,
            is_final: false,
            _memory: None,
        }
    }
}
