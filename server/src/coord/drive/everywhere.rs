//! Rows as another store has them, merged by all their replicas: how a backup comes back.
//!
//! They need no stamp, for they bring their dots and timestamps along, and merging them again changes
//! nothing. So they take the way of cells, with hints of those who miss them. Only true replicas count.

use bytes::Bytes;
use ring::Token;
use schema::Table;
use tokio::time::Instant;
use types::Consistency;

use super::Coordinator;
use super::in_flight::outcome;
use super::replica_plan::keyspace_of;
use crate::coord::ack_count::AckCount;
use crate::coord::error::WriteError;

impl Coordinator {
    /// Has all replicas merge rows of one partition of the ring, that of `token`; answers when a quorum of them
    /// has all on disk.
    ///
    /// # Errors
    /// [`WriteError`]: some replicas may have merged them all the same.
    pub async fn merge_everywhere(
        &self,
        table: &Table,
        token: Token,
        rows: Vec<(Bytes, Bytes)>,
        deadline: Instant,
    ) -> Result<AckCount, WriteError> {
        loop {
            let (then, told) = outcome();
            let snapshot = self.metadata();
            let keyspace = keyspace_of(&snapshot, table)?;
            let partition = snapshot.ring.partition_of(token);
            let plan =
                self.replica_plan_in(&snapshot, keyspace, partition, Consistency::Quorum, false)?;
            let in_flight = self.begin_rows(&plan, rows.clone(), deadline, then);
            let (outcome, newer) = told.of(&in_flight).await;
            if outcome.is_ok() || !self.catch_up(newer, deadline).await {
                return outcome;
            }
        }
    }
}
