//! Finds and removes the table epochs that have rows in a store, without a scan.

use std::collections::BTreeSet;

use schema::{KeyRange, Order, TableEpoch};

use super::engine::{Engine, EngineError, Family};

/// Returns the table epochs that have rows. Cost: one seek for each.
pub(crate) fn occupied_tables(engine: &dyn Engine) -> Result<BTreeSet<TableEpoch>, EngineError> {
    let mut found = BTreeSet::new();
    let mut rest = Some(KeyRange::all());
    while let Some(range) = rest {
        let Some((key, _)) = engine.rows(Family::Rows, &range, Order::Forward, 1)?.pop() else {
            break;
        };
        let table_epoch = TableEpoch::of_key(&key);
        found.extend(table_epoch);
        rest = match table_epoch {
            Some(table_epoch) => table_epoch.range().end().cloned().map(KeyRange::from),
            None => Some(range.after(&key)),
        };
    }
    Ok(found)
}

/// Deletes all rows of a table epoch durably, and frees their files.
pub(crate) fn remove_table_epoch(
    engine: &dyn Engine,
    table_epoch: TableEpoch,
) -> Result<(), EngineError> {
    let range = table_epoch.range();
    // The confirmations of its tombstones go first, because only rows lead to it after a crash.
    if !engine.rows(Family::Derived, &range, Order::Forward, 1)?.is_empty() {
        engine.remove_range(Family::Derived, &range)?;
    }
    engine.remove_range(Family::Rows, &range)?;
    engine.maintenance().reclaim_range(Family::Rows, &range)
}
