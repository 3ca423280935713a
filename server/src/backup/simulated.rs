//! The steps of a backup on one simulated node, which has no files.
//!
//! The simulation is the coordinator. It copies the disks between `Begin` and `Cut`.

use bytes::Bytes;

use super::error::BackupError;
use super::steps::Step;
use super::take::Backups;
use crate::replica::BatchRecord;

impl Backups {
    /// Executes the first step of a backup of these keyspaces with transactions.
    ///
    /// # Errors
    /// [`BackupError`].
    pub async fn simulate_begin(
        &self,
        backup: u128,
        keyspaces: &[&str],
    ) -> Result<(), BackupError> {
        let keyspaces = keyspaces.iter().copied().map(str::to_owned).collect();
        self.participant.execute(Step::BeginWithTransactions(backup, keyspaces)).await.map(drop)
    }

    /// Cuts the retained writes. The cuts of all nodes must lie within 500 ms, or be repeated.
    ///
    /// # Errors
    /// The session has ended.
    pub async fn simulate_cut(&self, backup: u128) -> Result<(), BackupError> {
        self.participant.execute(Step::Cut(backup)).await.map(drop)
    }

    /// Ends the session, and returns the keys and rows that a restore merges with the copies.
    ///
    /// # Errors
    /// The session has ended, or the cut has a gap.
    pub fn simulate_finish(&self, backup: u128) -> Result<Vec<(Bytes, Bytes)>, BackupError> {
        let mut rows = Vec::new();
        for (key, value) in self.participant.finish_without_part(backup)?.records {
            let record = BatchRecord::decode(&key, &value).ok_or(BackupError::Gap)?;
            rows.extend(record.batch.writes.into_iter().flat_map(|write| write.rows));
        }
        Ok(rows)
    }
}
