//! The form of a table in the records of local indexes.

use serde::{Deserialize, Serialize};

use super::shapes::{Shape, TableV4};
use crate::Table;

/// A table without its indexes and views, as in format 4.
///
/// A node builds a local index again if it cannot read the record. So the record keeps this form
/// through an upgrade, and through a return to 0.1.7.
#[derive(Serialize, Deserialize)]
pub struct BareTable(TableV4);

impl From<&Table> for BareTable {
    fn from(table: &Table) -> Self {
        Self(TableV4::of(table))
    }
}

impl From<BareTable> for Table {
    fn from(table: BareTable) -> Self {
        table.0.into_current()
    }
}
