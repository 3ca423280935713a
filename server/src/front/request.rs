//! A client's request on its way through `front`: what was asked, and how it ended.

use std::net::IpAddr;
use std::sync::Arc;

use bytes::BytesMut;
use plan::{Prepared, TypeNames};
use schema::{RowCopy, Table};
use smallvec::SmallVec;
use tokio::time::Instant;
use types::Consistency;
use wire::{Batch, Compression, Execute, Overrides, Query, Version};

use super::memory::MemoryPermit;
use super::requests::Operation;
use super::traced::Traced;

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
    /// The statements as the current attempt has planned them.
    pub(super) prepared: SmallVec<[Arc<Prepared>; 1]>,
    /// The labels under which metrics count it, if it reads or writes rows.
    pub(super) series: Option<(Operation, Consistency)>,
    /// How often it was dispatched. A TRUNCATE during an attempt causes another one.
    pub(super) attempts: usize,
}

impl InFlightRequest {
    pub(super) fn new(statement: StatementRequest, context: RequestContext) -> Box<Self> {
        Box::new(Self { statement, context, prepared: SmallVec::new(), series: None, attempts: 0 })
    }
}

impl StatementRequest {
    /// The consistency level that the client sent.
    pub(super) fn consistency(&self) -> Consistency {
        match self {
            Self::Query(query) => query.params.consistency,
            Self::Execute(execute) => execute.params.consistency,
            Self::Batch(batch) => batch.consistency,
        }
    }
}

/// An answer, and what it changes in the session.
#[derive(Debug, Default)]
pub(super) struct ClientReply {
    /// The encoded frame.
    pub(super) bytes: BytesMut,
    /// The session's keyspace from now on.
    pub(super) keyspace: Option<Arc<str>>,
    /// Whether it was much work for a thread, also where it is short.
    pub(super) is_long: bool,
}

/// What a request is carried out under.
#[derive(Debug, Clone)]
pub(super) struct RequestContext {
    /// The stream to answer on.
    pub(super) stream: i16,
    /// The version of the protocol to answer in.
    pub(super) version: Version,
    /// When it came.
    pub(super) begun: Instant,
    /// Where the client sits.
    pub(super) client: IpAddr,
    /// The session's keyspace.
    pub(super) keyspace: Option<Arc<str>>,
    /// How the client reads the names of types.
    pub(super) type_names: TypeNames,
    /// How answers are compressed.
    pub(super) compression: Option<Compression>,
    /// The id of the columns that the client takes the result to have, if it has said so.
    pub(super) known_columns: Option<Arc<[u8]>>,
    /// Whether they may be left out of the answer if they are still the same.
    pub(super) may_skip_columns: bool,
    /// Where it is noted how the request is carried out, if the client wants to know.
    pub(super) traced: Option<Arc<Traced>>,
    /// What a long request takes of the memory of all.
    pub(super) _memory: Option<Arc<MemoryPermit>>,
}

impl RequestContext {
    /// Heeds what the client wants for this request only.
    pub(super) fn apply_overrides(&mut self, overrides: &Overrides) {
        if let Some(keyspace) = &overrides.keyspace {
            self.keyspace = Some((&**keyspace).into());
        }
    }
}

/// What a statement leads to.
pub(super) enum Outcome {
    Void,
    Keyspace(String),
    Schema(wire::SchemaChange),
    Rows(plan::LocalRows),
    Row { answer: plan::ResultFormat, key: schema::RowKey, row: RowCopy },
    Page(plan::Page),
}

/// An outcome with the warnings that go with it.
pub(super) struct Done {
    pub(super) outcome: Outcome,
    pub(super) warnings: Vec<String>,
    /// The table, where the client was warned of siblings that it has left.
    pub(super) collects: Option<Arc<Table>>,
    /// Whether it was a batch that happens as a whole, and once.
    pub(super) is_logged: bool,
    /// What long rows take of the memory of all.
    pub(super) memory: Option<MemoryPermit>,
}

impl From<Outcome> for Done {
    fn from(outcome: Outcome) -> Self {
        Self { outcome, warnings: Vec::new(), collects: None, is_logged: false, memory: None }
    }
}
