//! Looks up what every member stores of one row, for `system_views.replicas` and the admin API.
//!
//! All members are asked, because a former stand-in may still have the row and its hint.
//!
//! Invariant: a look-up changes nothing. It bypasses the coordinator, so there is no read repair.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use plan::{LocalCopy, LookupError, NodeCopy, NodeQuery, PlanError, RowLookup};
use ring::HostId;
use schema::access::{Actor, Rights};
use schema::{Conflict, ReadDigest, RowCopy, RowKey, Snapshot};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use wire::{ErrorKind, ErrorReply};

use super::request::{Done, Outcome};
use super::{Front, FrontParts};
use crate::coord::Coordinator;
use crate::reports::{Gathered, Report, Reporter, missing_warning};

/// Of a larger row, a member sends only the size and the digest.
const ROW_BYTES_MAX: usize = 1 << 20;

/// How many look-ups a node runs at once. Each can hold a copy of the row from every member.
const LOOKUPS_MAX: usize = 16;

/// The result of a look-up.
#[derive(Debug)]
pub struct RowReplicas {
    /// The row.
    pub lookup: RowLookup,
    /// Its replicas and fallback nodes.
    pub nodes: Vec<NodeCopy>,
    /// What the result leaves out.
    pub warnings: Vec<String>,
}

/// Reports this node's copy of a row, and limits the look-ups that this node runs.
#[derive(Debug)]
pub(super) struct RowLookups {
    coordinator: Arc<Coordinator>,
    running: Semaphore,
}

#[derive(Serialize, Deserialize)]
struct RowQuery {
    conflict: Conflict,
    key: Bytes,
}

#[derive(Serialize, Deserialize)]
struct RowReport {
    /// The size and the digest of the encoded row, if it is stored.
    stored: Option<(u64, [u8; 16])>,
    /// The encoded row, unless it exceeds [`ROW_BYTES_MAX`].
    row: Option<Bytes>,
    hints_for: Vec<HostId>,
}

impl Report for RowReport {
    const NAME: &'static str = "row/1";
    type Query = RowQuery;
}

impl Front {
    /// Looks up a row for a caller of the admin port. The table is named as in CQL.
    ///
    /// # Errors
    /// The error that a CQL client would get. In particular, `actor` needs SELECT on the table,
    /// unless it is `None`.
    pub async fn replicas(
        &self,
        actor: Option<&Actor>,
        table: &str,
        key: &str,
    ) -> Result<RowReplicas, ErrorReply> {
        let snapshot = self.snapshot()?;
        let table = sql::parse_table_name(table).ok().filter(|it| it.keyspace.is_some());
        let table = table.ok_or_else(|| {
            ErrorReply::new(ErrorKind::Invalid, "invalid table name: expected keyspace.table")
        })?;
        let all = Rights::anonymous();
        let rights = actor.map_or(Ok(&all), |actor| snapshot.rights.of(actor));
        let lookup = RowLookup::new(&snapshot, rights.map_err(PlanError::from)?, &table, key)?;
        Ok(self.look_up(&snapshot, lookup).await)
    }

    /// Executes a query of `system_views.replicas`.
    pub(super) async fn replica_rows(&self, query: NodeQuery) -> Result<Done, ErrorReply> {
        let snapshot = self.snapshot()?;
        let Some(lookup) = query.row_lookup(&snapshot)? else {
            let warnings = vec![LookupError::Restrictions.to_string()];
            return Ok(Done { warnings, ..Outcome::Rows(query.answer(Vec::new())?).into() });
        };
        let RowReplicas { lookup, nodes, warnings } = self.look_up(&snapshot, lookup).await;
        let records = lookup.records(nodes, |host| self.parts.cluster.history_of(host).name);
        Ok(Done { warnings, ..Outcome::Rows(query.answer(records)?).into() })
    }

    async fn look_up(&self, snapshot: &Snapshot, lookup: RowLookup) -> RowReplicas {
        let _turn = self.row_lookups.running.acquire().await;
        let conflict = lookup.table.conflict;
        let query = RowQuery { conflict, key: lookup.key.as_bytes().clone() };
        let Gathered { reports, mut missing } =
            self.parts.reports.gather::<RowReport>(&query).await;
        let mut copies = BTreeMap::new();
        copies.extend(reports.into_iter().map(|(member, it)| (member.host, it.decode(conflict))));
        copies.extend(missing.iter().map(|member| (member.host, Err(member.reason.to_string()))));
        let (alive, now_us) = (self.parts.cluster.alive(), self.parts.clock.wall_us());
        let nodes = lookup.nodes(snapshot, &alive, &copies, now_us);
        missing.retain(|member| nodes.iter().all(|node| node.host != member.host));
        let is_large = copies.values().flatten().any(|it| it.stored.is_some() && it.row.is_none());
        let large = format!("A copy of more than {ROW_BYTES_MAX} bytes shows only its size");
        let warnings = [lookup.warning(), missing_warning(&missing), is_large.then_some(large)];
        RowReplicas { lookup, nodes, warnings: warnings.into_iter().flatten().collect() }
    }
}

impl RowLookups {
    /// Creates the reporter and registers it. It serves reports until it is dropped.
    pub(super) fn register(parts: &FrontParts) -> Arc<Self> {
        let reporter = Arc::new(Self {
            coordinator: Arc::clone(&parts.coordinator),
            running: Semaphore::new(LOOKUPS_MAX),
        });
        parts.reports.register::<RowReport>(&reporter);
        reporter
    }
}

#[async_trait]
impl Reporter<RowReport> for RowLookups {
    async fn report(&self, query: RowQuery) -> Result<RowReport, String> {
        let (replica, cluster) = (&self.coordinator.replica, &self.coordinator.cluster);
        let snapshot = cluster.snapshot().filter(|_| !replica.is_fenced()).ok_or("catching up")?;
        let key = RowKey::read(query.key).map_err(|_| "malformed query")?;
        let (conflict, wanted) = (query.conflict, key.clone());
        let row = replica.read(move |reader| reader.fetch(conflict, &wanted)).await;
        let row = row.map_err(|_| "unreadable row")?;
        let row = row.filter(|row| !row.is_unwritten());
        let encoded = row.as_ref().map(|row| Bytes::from(row.encode()));
        let stored = encoded.as_ref().zip(row).map(|(it, row)| (it.len() as u64, row.digest().0));
        // The hint of a range tombstone is stored under the key of its CQL partition.
        let partition = key.partition();
        let has_ranges = query.conflict == Conflict::Lww && !key.clustering().is_empty();
        let mut hints_for = Vec::new();
        for host in snapshot.value.members.iter().map(|member| member.host) {
            let has_hint =
                |key: &Bytes| replica.keeps_hint(key, &[host]).map_err(|_| "unreadable hint");
            if has_hint(key.as_bytes())? || (has_ranges && has_hint(partition.as_bytes())?) {
                hints_for.push(host);
            }
        }
        Ok(RowReport { stored, row: encoded.filter(|it| it.len() <= ROW_BYTES_MAX), hints_for })
    }
}

impl RowReport {
    fn decode(self, conflict: Conflict) -> Result<LocalCopy, String> {
        let row = self.row.map(|row| RowCopy::decode(conflict, &row)).transpose();
        Ok(LocalCopy {
            stored: self.stored.map(|(bytes, digest)| (bytes, ReadDigest(digest))),
            row: row.map_err(|_| "unreadable row")?,
            hints_for: self.hints_for,
        })
    }
}
