//! The prepared statement cache.
//!
//! A prepared statement keeps its syntax tree, and is planned again when the metadata epoch
//! changes. Its id is derived from its keyspace, text and bind marker types, so it is the same on
//! every node. A statement whose table names are all qualified has no keyspace, so that `USE` does
//! not change its id. If a statement is evicted, the driver prepares it again.
//!
//! Drivers cache the result columns from the PREPARE response. If the columns change, the statement
//! must be prepared again. That is required once per connection, because the node cannot tell which
//! connections belong to one client. In protocol v5, results carry the changed columns, so only
//! changed bind markers require a new PREPARE.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::ArcSwap;
use bytes::Bytes;
use moka::policy::EvictionPolicy;
use moka::sync::Cache;
use plan::{self, Prepared, prepared_id};
use schema::Snapshot;
use schema::access::{Actor, Stage};
use sql::{BatchStatement, Shape, Statement};
use wire::{ErrorKind, ErrorReply};

use crate::memory::{LARGE_BYTES, MemoryUse};

/// The maximum number of changed statements that one connection tracks.
const SENT_COLUMNS_MAX: usize = 1_000;

/// The id of a prepared statement.
type StatementId = [u8; 16];

/// A statement that was parsed and planned.
#[derive(Debug)]
pub(super) struct KnownStatement {
    /// The id, which is the same on all nodes.
    pub(super) id: StatementId,
    /// The text as the client sent it. A statement about roles is printed, without its password.
    pub(super) text: Box<str>,
    /// The estimated memory of the text, the syntax tree and the plan.
    pub(super) bytes: usize,
    /// The keyspace of its unqualified names.
    pub(super) keyspace: Option<Arc<str>>,
    /// The statement without its literals, for the statistics.
    pub(super) shape: Arc<Shape>,
    syntax: Statement,
    prepared: ArcSwap<Prepared>,
    /// How often its result columns or bind markers have changed since this node cached it.
    changes: u32,
    /// How often its bind markers have changed.
    marker_changes: u32,
    /// Whether a schema change has altered its columns or types, which invalidates this entry.
    is_over: AtomicBool,
}

impl KnownStatement {
    /// Returns the statement as planned under the metadata epoch of `snapshot`.
    ///
    /// # Errors
    /// [`ErrorKind::Unprepared`] if its columns or types have changed.
    pub(super) fn under(&self, snapshot: &Snapshot) -> Result<Arc<Prepared>, ErrorReply> {
        let prepared = self.prepared.load_full();
        if prepared.epoch() == snapshot.epoch() {
            return Ok(prepared);
        }
        let prepared = plan::prepare(&self.syntax, self.keyspace.as_deref(), snapshot)?;
        if !prepared.is_like(&self.prepared.load()) {
            self.is_over.store(true, Ordering::Relaxed);
            return Err(unprepared(&self.id));
        }
        let prepared = Arc::new(prepared);
        self.prepared.store(Arc::clone(&prepared));
        Ok(prepared)
    }

    /// Whether the statement must be prepared again.
    pub(super) fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }
}

/// The statements that clients have prepared.
#[derive(Debug)]
pub(super) struct StatementCache {
    known: Cache<StatementId, Arc<KnownStatement>>,
    bytes_max: usize,
}

impl StatementCache {
    pub(super) fn new(statements_max: u32, bytes_max: usize) -> Self {
        // A large statement counts as several, so that one capacity bounds both number and memory.
        let unit = bytes_max.div_ceil(statements_max.max(1) as usize);
        let weight = move |_: &StatementId, known: &Arc<KnownStatement>| {
            u32::try_from(known.bytes.div_ceil(unit)).unwrap_or(u32::MAX).min(statements_max).max(1)
        };
        // With LRU, a newly prepared statement is always admitted, and an unused one is evicted.
        let known = Cache::builder()
            .max_capacity(statements_max.into())
            .weigher(weight)
            .eviction_policy(EvictionPolicy::lru());
        Self { known: known.build(), bytes_max }
    }

    pub(super) fn memory(&self) -> MemoryUse {
        let used = self.known.iter().map(|(_, known)| known.bytes).sum();
        MemoryUse::of_cache("prepared_statements", used, self.bytes_max)
    }

    pub(super) fn find(&self, id: &[u8]) -> Option<Arc<KnownStatement>> {
        self.known.get(&StatementId::try_from(id).ok()?)
    }

    /// Parses, plans and caches a statement.
    pub(super) fn prepare(
        &self,
        text: &str,
        keyspace: Option<&Arc<str>>,
        snapshot: &Snapshot,
        actor: &Actor,
    ) -> Result<Arc<KnownStatement>, ErrorReply> {
        let syntax = parse(text)?;
        let prepared = plan::prepare(&syntax, keyspace.map(AsRef::as_ref), snapshot)?;
        let is_about_roles =
            matches!(syntax, Statement::Role(_)) && snapshot.value.access.stage != Stage::Open;
        let types =
            if is_about_roles { Some(id_salt(snapshot, actor)) } else { prepared.marker_types() };
        let keyspace = keyspace.filter(|_| !is_qualified(&syntax));
        let id = prepared_id(keyspace.map(AsRef::as_ref), text, types.as_deref());
        let (mut changes, mut marker_changes) = (0, 0);
        if let Some(known) = self.known.get(&id) {
            let before = known.prepared.load();
            if !known.is_over() && prepared.is_like(&before) {
                return Ok(known);
            }
            known.is_over.store(true, Ordering::Relaxed);
            changes = known.changes + 1;
            let has_other_markers = prepared.markers() != before.markers();
            marker_changes = known.marker_changes + u32::from(has_other_markers);
        }
        // Constants are held as text, as syntax and in the plan. The syntax tree of the terms is
        // smaller than their plan.
        let bytes = 3 * text.len() + 2 * prepared.bytes();
        let prepared = ArcSwap::from_pointee(prepared);
        let text = if is_about_roles { syntax.to_string().into() } else { text.into() };
        let shape = Arc::new(Shape::of(syntax.clone(), keyspace.map(AsRef::as_ref)).printed());
        let keyspace = keyspace.cloned();
        let is_over = AtomicBool::new(false);
        let known = Arc::new(KnownStatement {
            id,
            text,
            bytes,
            keyspace,
            shape,
            syntax,
            prepared,
            changes,
            marker_changes,
            is_over,
        });
        self.known.insert(id, Arc::clone(&known));
        if bytes > LARGE_BYTES {
            // The cache otherwise defers evictions for many insertions.
            self.known.run_pending_tasks();
        }
        Ok(known)
    }

    /// Prepares a statement again with its current result columns, for a protocol v5 client.
    ///
    /// # Errors
    /// [`ErrorKind::Unprepared`] if its bind markers have changed too.
    pub(super) fn renew(
        &self,
        known: &KnownStatement,
        snapshot: &Snapshot,
        actor: &Actor,
    ) -> Result<Arc<Prepared>, ErrorReply> {
        let keyspace = known.keyspace.as_ref();
        let renewed = self.prepare(&known.text, keyspace, snapshot, actor)?;
        if renewed.id != known.id || renewed.marker_changes != known.marker_changes {
            return Err(unprepared(&known.id));
        }
        renewed.under(snapshot)
    }
}

/// For each changed statement, the number of changes that one connection's client knows of.
#[derive(Debug, Default)]
pub(super) struct SentColumns {
    sent: BTreeMap<StatementId, u32>,
    /// Whether results carry changed columns (protocol v5), so that only bind marker changes count.
    come_with_rows: bool,
}

impl SentColumns {
    /// Records that the client has prepared the statement, and so knows its current columns.
    pub(super) fn note(&mut self, known: &KnownStatement) {
        if known.changes > 0 {
            if self.sent.len() >= SENT_COLUMNS_MAX {
                self.sent.clear();
            }
            self.sent.insert(known.id, self.changes_of(known));
        }
    }

    /// Counts only bind marker changes from now on.
    pub(super) fn come_with_rows(&mut self) {
        self.come_with_rows = true;
    }

    fn changes_of(&self, known: &KnownStatement) -> u32 {
        if self.come_with_rows { known.marker_changes } else { known.changes }
    }

    /// Whether the client may have cached outdated columns. This returns `true` once per change.
    pub(super) fn needs_new_prepare(&mut self, known: &KnownStatement) -> bool {
        let needs_new_prepare = known.changes > 0
            && self.changes_of(known) > 0
            && self.sent.get(&known.id) != Some(&self.changes_of(known));
        self.note(known);
        needs_new_prepare
    }
}

/// Returns what the id of a statement about roles covers besides its text. All nodes know it, but
/// no client does, and it differs between roles. A client could otherwise obtain the ids of another
/// role, and test guesses of a password against the cache.
fn id_salt(snapshot: &Snapshot, actor: &Actor) -> String {
    let key = &snapshot.value.secrets.current.key;
    let key = blake3::derive_key("starling ids of role statements", key);
    blake3::keyed_hash(&key, actor.role().unwrap_or_default().as_bytes()).to_string()
}

/// Whether a statement reads or writes rows and names the keyspace of each table.
fn is_qualified(statement: &Statement) -> bool {
    match statement {
        Statement::Select(select) => select.table.keyspace.is_some(),
        Statement::Insert(insert) => insert.table.keyspace.is_some(),
        Statement::Update(update) => update.table.keyspace.is_some(),
        Statement::Delete(delete) => delete.table.keyspace.is_some(),
        Statement::Check(check) => check.table.keyspace.is_some(),
        Statement::Batch(batch) => batch.statements.iter().all(|statement| match statement {
            BatchStatement::Insert(insert) => insert.table.keyspace.is_some(),
            BatchStatement::Update(update) => update.table.keyspace.is_some(),
            BatchStatement::Delete(delete) => delete.table.keyspace.is_some(),
            BatchStatement::Check(check) => check.table.keyspace.is_some(),
        }),
        _ => false,
    }
}

/// Returns the error that makes a driver prepare the statement again automatically.
pub(super) fn unprepared(id: &[u8]) -> ErrorReply {
    ErrorKind::Unprepared { id: Bytes::copy_from_slice(id) }.into()
}

/// Parses one statement.
pub(super) fn parse(text: &str) -> Result<Statement, ErrorReply> {
    sql::parse(text).map_err(|error| ErrorReply::new(ErrorKind::Syntax, error.to_string()))
}
