//! Corrects two estimates from disk: the number of hints, and the bytes held as a stand-in.

use std::sync::Arc;

use schema::{KeyRange, Snapshot};
use tokio::time::{sleep, timeout};

use super::{HandOff, PAUSE, batch};
use crate::pacer::Pacer;
use crate::replica::Replica;
use crate::store::engine::EngineError;

/// Recounting the hints takes one part in this many of the time.
const RECOUNT_DIVISOR: u32 = 100;

impl HandOff {
    /// Runs until the task is dropped. It reads nothing while all counts are exact.
    pub(super) async fn keep_recounting(&self) {
        let pacer = Pacer::one_in(RECOUNT_DIVISOR);
        loop {
            let begun = self.node.clock.now();
            for host in self.targets().hosts() {
                let piece = move |replica: &Replica| {
                    replica.commits().hints().recount_piece(replica.engine().as_ref(), host)
                };
                // Delivery reports hints that cannot be read.
                while self.targets().needs_recount(host)
                    && self.node.replica.read_in_pool(piece).await == Ok(true)
                {}
            }
            pacer.rest(begun, self.node.clock.now()).await;
            sleep(PAUSE).await;
        }
    }

    /// Measures the stand-in rows at the start, and whenever liveness has changed.
    pub(super) async fn keep_measuring(&self) {
        let mut liveness = self.node.cluster.watch_liveness();
        let mut is_due = true;
        loop {
            if self.targets().hosts().is_empty() {
                self.node.replica.stand_in_quota().set(0);
                is_due = false;
            } else if is_due
                && let Some(snapshot) = self.node.cluster.snapshot()
                && let Ok(bytes) = self.held_bytes(&snapshot).await
            {
                self.node.replica.stand_in_quota().set(bytes);
                is_due = false;
            }
            is_due |= timeout(PAUSE, liveness.changed()).await.is_ok();
        }
    }

    /// Returns the size of the rows that this node holds as a stand-in, in bytes.
    async fn held_bytes(&self, snapshot: &Arc<Snapshot>) -> Result<u64, EngineError> {
        let me = self.node.cluster.me();
        let mut rest = Some(KeyRange::all());
        let mut total = 0;
        while let Some(range) = rest {
            let snapshot = Arc::clone(snapshot);
            let piece = self.node.replica.read_in_pool(move |replica| {
                let engine = replica.engine().as_ref();
                let (hints, rest) = batch::list(engine, &range)?;
                // Most hints are for a node's own rows, and there can be a billion of them.
                let later = hints.last().and_then(|last| batch::after_owned(&snapshot, me, last));
                let rest = rest.map(|rest| later.map_or(rest, KeyRange::from));
                Ok((batch::held_bytes(engine, &snapshot, me, &hints)?, rest))
            });
            let (bytes, later) = piece.await?;
            (total, rest) = (total + bytes, later);
        }
        Ok(total)
    }
}
