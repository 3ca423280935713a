//! The replica's side of client reads and writes: one function for each message.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ring::{HostId, Token};
use schema::{KeyRange, Order, ReadDigest, RowKey, Table, TableEpoch};
use types::Consistency;

use super::{Outcome, PeerHandler, refusal};
use crate::cluster::{Cluster, Feature};
use crate::coord::{PageForm, page_answer};
use crate::node::table_epoch::current_table;
use crate::peer::{Body, PeerAnswer, RangeRequest, ReceivedRequest, Refusal, RowList};
use crate::replica::{FetchFailure, Missed, Reader};
use crate::trace::Trace;

pub(super) type ReadAnswer = Result<(PeerAnswer, Body), FetchFailure>;

impl PeerHandler {
    /// Merges rows into the local store. `respond` gets the response after the fsync, or a refusal
    /// immediately. It must not block.
    pub(super) fn apply(
        &self,
        body: Bytes,
        created_us: i64,
        missed: &[HostId],
        as_stand_in: bool,
        respond: impl FnOnce(&Cluster, PeerAnswer) + Send + 'static,
    ) {
        let Merge { rows, missed, table_epochs } =
            match self.to_apply(body, created_us, missed, as_stand_in) {
                Ok(merge) => merge,
                Err(refusal) => return respond(&self.cluster, PeerAnswer::Refused(refusal)),
            };
        let cluster = Arc::clone(&self.cluster);
        self.replica.apply_with_callback(rows, &missed, move |applied| {
            let applied = applied.map_err(|failure| refusal(&failure));
            let applied = applied.and_then(|()| still_current(&cluster, &table_epochs));
            respond(&cluster, applied.map_or_else(PeerAnswer::Refused, |()| PeerAnswer::Applied));
        });
    }

    /// Runs a validated read at once. Returns `None` if it would have to wait for a slow disk.
    pub(super) fn read_now(
        &self,
        from: HostId,
        read: Result<impl Fn(&Reader<'_>) -> ReadAnswer, Refusal>,
    ) -> Option<Outcome> {
        let answer = match read {
            Ok(read) => self.replica.read_now(read)?.map_err(|_| Refusal::StoreFailed),
            Err(refusal) => Err(refusal),
        };
        Some(answer.and_then(|answer| self.if_sendable(from, answer)))
    }

    pub(super) async fn read_row(
        &self,
        from: HostId,
        key: Bytes,
        as_stand_in: bool,
        digest: bool,
        wait: Duration,
    ) -> Outcome {
        self.answer_read(from, wait, self.row_reading(key, as_stand_in, digest)?).await
    }

    /// Validates a request for a row, and returns the read that answers it.
    pub(super) fn row_reading(
        &self,
        key: Bytes,
        as_stand_in: bool,
        digest: bool,
    ) -> Result<impl Fn(&Reader<'_>) -> ReadAnswer + use<>, Refusal> {
        if self.anti_entropy.fence().is_up() {
            return Err(Refusal::Fenced);
        }
        let (key, table) = self.row(key, as_stand_in)?;
        Ok(move |reader: &Reader<'_>| {
            if digest {
                let ReadDigest(digest) = reader.digest(table.conflict, &key)?;
                return Ok((PeerAnswer::Digest(digest), Body::new()));
            }
            let row = reader.fetch(table.conflict, &key)?;
            Ok((PeerAnswer::Row, row.iter().map(|row| Bytes::from(row.encode())).collect()))
        })
    }

    /// Runs a read. If the disk pool has no thread for it within `wait`, the read is dropped.
    pub(super) async fn answer_read(
        &self,
        to: HostId,
        wait: Duration,
        read: impl Fn(&Reader<'_>) -> ReadAnswer + Send + 'static,
    ) -> Outcome {
        let answer = tokio::time::timeout(wait, self.replica.read(read)).await;
        let answer = answer.map_err(|_| Refusal::Overloaded)?;
        self.if_sendable(to, answer.map_err(|_| Refusal::StoreFailed)?)
    }

    /// Refuses a read whose response is too large to send. An earlier release does not know that
    /// refusal, so its request times out instead.
    fn if_sendable(&self, to: HostId, (answer, body): (PeerAnswer, Body)) -> Outcome {
        let bytes: usize = body.iter().map(Bytes::len).sum();
        if !self.pool.can_send(&body) && self.cluster.supports(to, Feature::DeadCells) == Some(true)
        {
            return Err(Refusal::TooLarge { bytes: bytes as u64 });
        }
        Ok((answer, body))
    }

    /// Coordinates a write that another node has forwarded.
    pub(super) async fn write(
        &self,
        body: Bytes,
        level: Consistency,
        as_stand_in: bool,
        wait: Duration,
        trace: Trace,
    ) -> Outcome {
        let rows = RowList::read(body).ok_or(Refusal::Damaged)?;
        let placed =
            |(key, change)| self.row(key, as_stand_in).map(|(key, table)| (table, key, change));
        let changes = rows.into_iter().map(placed).collect::<Result<Vec<_>, _>>()?;
        let table_epochs = table_epochs(changes.iter().map(|(_, key, _)| key));
        let traced = trace.is_on().then(|| self.coordinator.tracing(trace));
        let coordinator = traced.as_ref().unwrap_or(&self.coordinator);
        // A refusal makes the sender repeat the write, also in the tables that were not truncated.
        let would_count_twice =
            table_epochs.len() > 1 && changes.iter().any(|(it, ..)| it.conflict.has_counters());
        let written = coordinator.write_forwarded(changes, level, wait, self.limits).await?;
        if !would_count_twice {
            still_current(&self.cluster, &table_epochs)?;
        }
        Ok((PeerAnswer::Written, Body::from_iter([written])))
    }

    /// Proposes a conditional statement that its coordinator has forwarded.
    pub(super) async fn conditional(&self, from: HostId, body: &[u8], wait: Duration) -> Outcome {
        let bind = |statement: &[u8]| self.front.bind_forwarded(statement);
        let outcome = Box::pin(self.serial.serve_forwarded(from, body, wait, bind)).await?;
        Ok((PeerAnswer::Paxos, outcome))
    }

    /// Decodes and validates the rows of an `Apply` request.
    fn to_apply(
        &self,
        body: Bytes,
        created_us: i64,
        missed: &[HostId],
        as_stand_in: bool,
    ) -> Result<Merge, Refusal> {
        self.refuse_old(created_us)?;
        let rows = RowList::read(body).ok_or(Refusal::Damaged)?;
        let keys =
            rows.iter().map(|(key, _)| self.row(key.clone(), as_stand_in).map(|(key, _)| key));
        let table_epochs = table_epochs(&keys.collect::<Result<Vec<_>, _>>()?);
        if as_stand_in {
            self.admit(rows.iter().map(|(key, row)| key.len() + row.len()).sum())?;
        }
        let missed = if as_stand_in { missed.into() } else { self.coordinator.hinted(missed) };
        Ok(Merge { rows, missed, table_epochs })
    }

    /// Rejects rows that were read or created too long ago.
    pub(super) fn refuse_old(&self, created_us: i64) -> Result<(), Refusal> {
        let age_us = self.clock.wall_us().saturating_sub(created_us);
        let is_old = i128::from(age_us) > self.age_max.as_micros().cast_signed();
        if is_old { Err(Refusal::Stale { age_us }) } else { Ok(()) }
    }

    /// Reserves stand-in quota for rows of another node.
    fn admit(&self, bytes: usize) -> Result<(), Refusal> {
        if self.replica.stand_in_quota().admit(bytes) { Ok(()) } else { Err(Refusal::NoStandIn) }
    }

    /// Reads a page of a range of keys, or its digest.
    pub(super) async fn read_range(
        &self,
        from: HostId,
        received: &ReceivedRequest,
        request: RangeRequest,
        form: PageForm,
    ) -> Outcome {
        let wait = Duration::from_millis(received.wait_ms.into());
        self.answer_read(from, wait, self.range_reading(received, request, form)?).await
    }

    /// Validates a request for a page, and returns the read that answers it.
    pub(super) fn range_reading(
        &self,
        received: &ReceivedRequest,
        request: RangeRequest,
        form: PageForm,
    ) -> Result<impl Fn(&Reader<'_>) -> ReadAnswer + use<>, Refusal> {
        let RangeRequest {
            table,
            table_epoch,
            first,
            last,
            start_len,
            rows_max,
            is_reverse,
            as_stand_in,
            digest,
        } = request;
        if self.anti_entropy.fence().is_up() {
            return Err(Refusal::Fenced);
        }
        let (start, end) = received.split_body(start_len).ok_or(Refusal::Damaged)?;
        let asked =
            if end.is_empty() { KeyRange::from(start) } else { KeyRange::between(start, end) };
        let table_epoch = TableEpoch { table, epoch: table_epoch };
        let tokens = Token::new(first)..=Token::new(last);
        let table = self.table(table_epoch, &tokens, as_stand_in)?;
        // Rows outside these tokens may belong to ring partitions that this node does not own.
        let range = asked.within(&table_epoch.range_of_tokens(&tokens));
        if range.is_empty() {
            return Err(Refusal::Damaged);
        }
        let order = if is_reverse { Order::Reverse } else { Order::Forward };
        let query = form.query(table.conflict, range, order, rows_max);
        Ok(move |reader: &Reader<'_>| Ok(page_answer(&*reader.page(&query)?, digest, form)))
    }

    /// Decodes a row key and returns it with its table. The key's table epoch must be current, and
    /// this node must be a replica of the row or a stand-in.
    pub(super) fn row(
        &self,
        key: Bytes,
        as_stand_in: bool,
    ) -> Result<(RowKey, Arc<Table>), Refusal> {
        let key = RowKey::read(key).map_err(|_| Refusal::Damaged)?;
        let token = key.token();
        let table = self.table(key.table_epoch(), &(token..=token), as_stand_in)?;
        Ok((key, table))
    }

    /// Returns the table. `table_epoch` must be current, and this node must be a replica of all of
    /// `tokens` or a stand-in.
    pub(super) fn table(
        &self,
        table_epoch: TableEpoch,
        tokens: &RangeInclusive<Token>,
        as_stand_in: bool,
    ) -> Result<Arc<Table>, Refusal> {
        let snapshot = self.cluster.snapshot().ok_or(Refusal::NotReady)?;
        let epoch = snapshot.epoch();
        let table = current_table(&snapshot, table_epoch)?;
        let keyspace = snapshot.keyspaces.get(&table.keyspace);
        let placement = &keyspace.ok_or(Refusal::NotReplica { epoch })?.placement;
        let ring = &snapshot.ring;
        let mine = |partition| placement.replicas(partition).contains(&self.cluster.me());
        let (first, last) = (ring.partition_of(*tokens.start()), ring.partition_of(*tokens.end()));
        let owns_all = if as_stand_in {
            true
        } else if first == last {
            mine(first)
        } else {
            ring.partitions().iter().filter(|it| (first..=last).contains(it)).all(mine)
        };
        if owns_all { Ok(Arc::clone(table)) } else { Err(Refusal::NotReplica { epoch }) }
    }
}

/// Validated rows that are ready to be merged.
struct Merge {
    /// Keys and rows.
    rows: Vec<(Bytes, Bytes)>,
    /// The replicas that have missed the rows and need hints.
    missed: Missed,
    table_epochs: Vec<TableEpoch>,
}

/// Checks after a write that its table epochs are still current. Otherwise the coordinator must not
/// count the acknowledgement.
pub(super) fn still_current(cluster: &Cluster, table_epochs: &[TableEpoch]) -> Result<(), Refusal> {
    let snapshot = cluster.snapshot().ok_or(Refusal::NotReady)?;
    table_epochs
        .iter()
        .try_for_each(|table_epoch| current_table(&snapshot, *table_epoch).map(|_| ()))
}

/// Returns the table epochs of a write's rows, without consecutive duplicates.
pub(super) fn table_epochs<'a>(keys: impl IntoIterator<Item = &'a RowKey>) -> Vec<TableEpoch> {
    let mut table_epochs: Vec<TableEpoch> = keys.into_iter().map(RowKey::table_epoch).collect();
    table_epochs.dedup();
    table_epochs
}
