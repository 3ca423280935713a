//! Purges the null cells of live LWW rows, such as removed and expired collection elements.
//!
//! Such a row may change constantly, so its replicas rarely hold the same bytes. A confirmation
//! therefore writes the null cells to all replicas, instead of comparing them. Everything else is
//! as for rows: two confirmations `gc.age` apart, with no hints on any member.

use bytes::Bytes;
use futures::future::join_all;
use repair::pieces::pieces;
use repair::tombstone::CellConfirmation;

use super::{Blocked, PurgeTask, PurgeWorker, REQUEST_BYTES_MAX, read_cells, row_lists};
use crate::faults::Fault;
use crate::peer::PeerRequest;

/// Row keys, each with null cells that are encoded as a row.
type NullCells = Vec<(Bytes, Bytes)>;

impl PurgeWorker {
    /// Confirms `new` cells for the first time, and purges `ripe` ones. Returns the number of rows
    /// that now wait for their second confirmation.
    pub(super) async fn purge_cells(
        &self,
        duty: &PurgeTask<'_>,
        new: NullCells,
        ripe: NullCells,
    ) -> Result<usize, Blocked> {
        if new.is_empty() && ripe.is_empty() {
            return Ok(0);
        }
        if self.faults.on(Fault::PurgeCellsEarly) {
            return self.remove_cells(duty, &new).await.map(|()| 0);
        }
        self.check_no_hints(duty).await?;
        self.write_to_all(duty, in_pieces(new.iter().chain(&ripe))).await?;
        self.remove_cells(duty, &ripe).await?;
        let (since, count) = (self.clock.wall_us(), new.len());
        let note = |(key, cells)| (key, Some(CellConfirmation { cells, since }.encode().into()));
        let spent = ripe.into_iter().map(|(key, _)| (key, None));
        self.replica.note_confirmed(new.into_iter().map(note).chain(spent).collect()).await?;
        Ok(count)
    }

    /// Removes cells on all replicas. If a replica misses the request, anti-entropy restores its
    /// cells to the others and the process starts over.
    async fn remove_cells(&self, duty: &PurgeTask<'_>, rows: &NullCells) -> Result<(), Blocked> {
        let created_us = self.clock.wall_us();
        for body in row_lists(in_pieces(rows)) {
            let sends = duty.others.iter().map(|host| {
                self.ask(duty.snapshot, *host, PeerRequest::PurgeCells { created_us }, body.clone())
            });
            let here = self.replica.purge_cells(read_cells(body.clone()).unwrap_or_default());
            futures::future::join(join_all(sends), here).await.1?;
        }
        Ok(())
    }
}

/// Splits the cells of each row into pieces that fit in a request.
fn in_pieces<'a>(rows: impl IntoIterator<Item = &'a (Bytes, Bytes)>) -> NullCells {
    let split = |(key, cells): &(Bytes, Bytes)| {
        let pieces = pieces(cells, REQUEST_BYTES_MAX).into_iter();
        pieces.map(|piece| (key.clone(), piece)).collect::<Vec<_>>()
    };
    rows.into_iter().flat_map(split).collect()
}
