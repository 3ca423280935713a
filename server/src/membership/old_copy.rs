//! Decides whether a data directory that has gone back may predate a purge.
//!
//! ```text
//! note    in a handshake: the lost time exceeds the strictest limit, so the store is in doubt
//! check   with the witness's metadata: refuse the tables that have rows and exceed their own limit
//! ```
//!
//! Invariant: a store in doubt stays behind its fence, sends no row and deletes none. The witnesses
//! keep the places that it lacks, so that a refused copy does not discredit its original.

use schema::{Snapshot, TableId, Wait};

use super::witness::Witness;
use crate::replica::occupied_tables;
use crate::store::records::old_copy::{LostTime, OldCopy};

impl Witness {
    /// Returns whether the store's rows may be used. If they may predate a purge, the node exits.
    /// If `snapshot` is older than the metadata of a witness, a later call decides.
    pub(super) async fn check_old_copy(&self, snapshot: &Snapshot) -> bool {
        let decided = self.decide(snapshot).await;
        if let Err(error) = &decided {
            tracing::error!(%error, "could not check the age of the data directory");
        }
        decided.unwrap_or(false)
    }

    /// Puts a renewed store in doubt if it has lost more than the strictest `wait` allows. The
    /// caller holds the lock `recovering`.
    pub(super) async fn note_loss(&self, lost: LostTime, wait: Wait) -> anyhow::Result<()> {
        if !self.exceeds(lost, wait) {
            return Ok(());
        }
        let engine = self.engine.as_ref();
        let store = self.commits.store_identity().store;
        let copy = match OldCopy::load(engine)?.filter(|known| known.store == store) {
            Some(known) if known.lost.gap >= lost.gap || known.refused_names().is_some() => {
                return Ok(());
            }
            Some(known) => {
                let lost = LostTime { epoch: lost.epoch.max(known.lost.epoch), ..lost };
                OldCopy { lost, refused: None, ..known }
            }
            None => {
                let tables = occupied_tables(engine)?.into_iter().map(|it| (it.table, it.epoch));
                OldCopy { store, tables: tables.collect(), lost, refused: None }
            }
        };
        tracing::info!(lost = ?lost.gap, lost.epoch, "checking whether rows may predate a purge");
        Ok(self.commits.commit(copy).await?)
    }

    async fn decide(&self, snapshot: &Snapshot) -> anyhow::Result<bool> {
        let _turn = self.state.recovering.lock().await;
        let Some(mut copy) = OldCopy::load(self.engine.as_ref())? else { return Ok(true) };
        if copy.refused.is_none() {
            if snapshot.epoch() < copy.lost.epoch {
                return Ok(false);
            }
            let too_old = |&(id, epoch): &(u32, u32)| {
                let table = snapshot.table_by_id(TableId(id)).filter(|it| it.epoch == epoch)?;
                let wait = snapshot.value.waits.of(table.id);
                self.exceeds(copy.lost, wait).then(|| ((id, epoch), table.full_name()))
            };
            copy.refused = Some(copy.tables.iter().filter_map(too_old).collect());
            self.commits.commit(copy.clone()).await?;
        }
        let Some(tables) = copy.refused_names() else { return Ok(true) };
        self.refuse_tables(tables);
        Ok(false)
    }

    fn exceeds(&self, lost: LostTime, wait: Wait) -> bool {
        lost.gap > wait.age_max(lost.copied_us, self.gc_age / 2)
    }
}
