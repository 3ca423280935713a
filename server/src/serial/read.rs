//! Reads rows from a quorum under a term, and repairs the quorum if its copies differ.
//!
//! The read also confirms that no later term was established before it began.

use std::sync::Arc;

use bytes::Bytes;
use plan::FoundRows;
use schema::RowCopy;

use super::Serial;
use super::acceptor::digest;
use super::message::{Failure, Reply, Request};
use super::term::{Term, TermError};
use crate::faults::plant;
use crate::peer::RowList;

impl Serial {
    /// Merges a quorum's copies of the rows at `keys` into `found`. Returns the keys whose copies
    /// differ. This node's copies may have up to `bytes_max`.
    pub(super) async fn read(
        self: &Arc<Self>,
        term: &Term,
        keys: impl Iterator<Item = Bytes>,
        found: &mut FoundRows,
        bytes_max: usize,
    ) -> Result<Vec<Bytes>, TermError> {
        let ballot = term.ballot;
        let conflict = term.group.table.conflict;
        let mut merge = |reply: Reply| {
            let Reply::Rows(rows) = reply else { return Err(Failure::Damaged) };
            for (key, row) in &rows {
                let row = RowCopy::decode(conflict, row).map_err(|_| Failure::Damaged)?;
                found.merge(key.clone(), &row);
            }
            Ok(rows)
        };
        let all = Request::Read { ballot, rows: keys.map(|key| (key, None)).collect() };
        let own = self.accept(self.message(&term.group, all), bytes_max).await.and_then(&mut merge);
        let own = own.map_err(TermError::Local)?;
        plant!(self.faults, EvaluateOwnCopy, return Ok(Vec::new()));
        // With the digests, the other replicas send only the rows that differ.
        let rows = own.into_iter().map(|(key, row)| (key, Some(digest(&row)))).collect();
        let mut differing = Vec::new();
        for (_, reply) in self.ask_quorum(term, &Request::Read { ballot, rows }).await? {
            let rows = merge(reply).map_err(TermError::NoQuorum)?;
            differing.extend(rows.into_iter().map(|(key, _)| key));
        }
        differing.sort();
        differing.dedup();
        Ok(differing)
    }

    /// Stores the merged rows at `keys` on a quorum, so that no later read returns less.
    pub(super) async fn repair(
        self: &Arc<Self>,
        term: &Term,
        keys: &[Bytes],
        found: &FoundRows,
    ) -> Result<(), TermError> {
        let mut rows = RowList::default();
        for (key, row) in keys.iter().filter_map(|key| Some((key, found.get(key)?))) {
            rows.push(key, &row.encode());
        }
        let has_logs = !term.group.snapshot.value.change_logs.is_empty();
        let body = rows.into_body();
        // A change log must tell a repair from a new write.
        let commit = if has_logs { Request::Repair(body) } else { Request::Commit(body) };
        let here = async { self.ask_here(&term.group, commit.clone()).await };
        let (here, others) = tokio::join!(biased; here, self.ask_quorum(term, &commit));
        here.map_err(TermError::Local).and(others)?;
        // The copies may have differed because a later term has written some of the rows.
        self.confirm(term).await
    }

    /// Checks with a quorum that no later term was established before this call.
    pub(super) async fn confirm(self: &Arc<Self>, term: &Term) -> Result<(), TermError> {
        self.read(term, std::iter::empty(), &mut FoundRows::default(), 0).await.map(drop)
    }
}
