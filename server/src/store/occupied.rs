//! Finds the tables that have rows in a store, without a scan.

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
