//! The storage side of expiry: drops expired values, and those of dropped columns.
//!
//! [`repair::expiry`] defines the rule, and `upkeep/reclaim/visit` drives it.

use std::sync::Arc;

use bytes::Bytes;
use repair::expiry::{ExpiryRules, drop_expired};
use schema::Table;

use super::rewrite::{Rule, Shrunk};
use crate::faults::plant;
use crate::replica::Replica;
use crate::store::commit::CommitError;

/// A time, and the ids of the dropped columns.
type Expired = (i64, Arc<[u32]>);

/// Returns the expiry rules of a table.
pub fn expiry_rules(table: &Table) -> ExpiryRules {
    let is_dropped = |id: &u32| table.columns.iter().all(|column| column.id.0 != *id);
    let dropped = (0..table.next_column).filter(is_dropped).collect();
    ExpiryRules { dropped, is_indexed: !(table.indexes.is_empty() && table.views.is_empty()) }
}

impl Replica {
    /// Drops the values of these rows that have expired at `now`, and those of the `dropped` columns.
    ///
    /// # Errors
    /// The store failed. Some values may have been dropped anyway.
    pub async fn drop_expired(
        &self,
        keys: Vec<Bytes>,
        now: i64,
        dropped: &[u32],
    ) -> Result<(), CommitError> {
        let mut rule: Rule<Expired> = without_expired;
        plant!(self.faults, ForgetExpired, rule = without_markers);
        plant!(self.faults, DropExpiredWinner, rule = without_dead_cells);
        let expired: Expired = (now, dropped.into());
        let rows: Vec<_> = keys.into_iter().map(|key| (key, expired.clone())).collect();
        let dropped = self.rewrite(&rows, rule, true).await?;
        self.counters.expired_bytes.add(dropped as u64);
        Ok(())
    }
}

fn without_expired(_: &[u8], value: &Bytes, (now, dropped): &Expired) -> Option<Shrunk> {
    let rest = drop_expired(value, *now, dropped)?;
    Some(Shrunk { count: value.len().saturating_sub(rest.len()), value: Some(rest) })
}

/// For `ForgetExpired`: also removes the null cells.
fn without_markers(_: &[u8], value: &Bytes, (now, dropped): &Expired) -> Option<Shrunk> {
    let mut row = repair::cells::Row::decode(&drop_expired(value, *now, dropped)?.into()).ok()?;
    let count = row.purge_cells(&row.null_cells()?);
    Some(Shrunk { value: Some(row.encode()), count })
}

/// For `DropExpiredWinner`.
fn without_dead_cells(_: &[u8], value: &Bytes, (now, _): &Expired) -> Option<Shrunk> {
    let row =
        crate::replica::faults::only_living(&repair::version::Siblings::decode(value).ok()?, *now);
    Some(Shrunk { value: Some(row.encode()), count: 0 })
}
