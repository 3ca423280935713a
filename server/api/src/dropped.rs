//! `/api/dropped/…`: the rows that nodes keep after a `TRUNCATE` or `DROP`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::MissingNode;

/// The response of `/api/dropped`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DroppedStatements {
    /// The statements that can be undone, oldest first.
    pub statements: Vec<DroppedStatement>,
    /// The members that have not reported. They may know further statements.
    pub missing: Vec<MissingNode>,
}

/// A `TRUNCATE` or `DROP` whose rows at least one node keeps.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DroppedStatement {
    /// The lowest metadata epoch at which a node saw the statement.
    pub number: u64,
    /// When that was, in microseconds since the Unix epoch.
    pub dropped_us: i64,
    /// The tables that it has emptied or dropped, in the order of their ids.
    pub tables: Vec<DroppedTable>,
}

/// One table of a [`DroppedStatement`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DroppedTable {
    /// The keyspace.
    pub keyspace: String,
    /// The name of the table.
    pub name: String,
    /// The table id.
    pub table: u32,
    /// The table epoch that has ended.
    pub epoch: u32,
    /// Whether the table was truncated. Otherwise it was dropped.
    pub is_truncated: bool,
    /// Whether a table with this name has been truncated or dropped again since.
    pub has_ended_again: bool,
    /// Whether any of `stores` has a row or a tombstone of it.
    pub has_rows: bool,
    /// The estimated size of all copies.
    pub bytes: u64,
    /// The ids of the stores that keep its rows, sorted.
    pub stores: Vec<String>,
    /// The members at the time of the statement whose rows cannot be read.
    pub missing: Vec<MissingNode>,
}

/// The request of `/api/dropped/metadata`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DroppedMetadataRequest {
    /// See [`DroppedStatement::number`].
    pub number: u64,
}

/// The request of `/api/dropped/rows`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DroppedRowsRequest {
    /// See [`DroppedTable::table`].
    pub table: u32,
    /// See [`DroppedTable::epoch`].
    pub epoch: u32,
    /// See [`DroppedTable::stores`]. The request fails unless all of them can be read.
    pub stores: Vec<String>,
    /// The [`DroppedPage::rest`] of the previous page.
    pub from: Option<Vec<u8>>,
    /// See [`crate::RestoreTarget::columns`].
    pub columns: Option<BTreeMap<u32, u32>>,
}

/// The response of `/api/dropped/rows`. It is binary: the count and the length of `rest` as big
/// endian `u32`, `rest`, and the rows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DroppedPage {
    /// The number of rows. It can be 0 before the last page.
    pub count: u32,
    /// The start of the next page, or `None` if this is the last. It is never empty.
    pub rest: Option<Vec<u8>>,
    /// The merged rows, as `/api/restore/rows` takes them.
    pub rows: Vec<u8>,
}

impl DroppedPage {
    /// Returns the body of the response.
    pub fn encode(&self) -> Vec<u8> {
        let rest = self.rest.as_deref().unwrap_or_default();
        let rest_len = u32::try_from(rest.len()).unwrap_or(u32::MAX);
        [&self.count.to_be_bytes()[..], &rest_len.to_be_bytes(), rest, &self.rows].concat()
    }

    /// Reads the body of a response. Returns `None` if it is malformed.
    pub fn decode(body: &[u8]) -> Option<Self> {
        let (count, body) = body.split_first_chunk()?;
        let (rest_len, body) = body.split_first_chunk()?;
        let (rest, rows) = body.split_at_checked(u32::from_be_bytes(*rest_len) as usize)?;
        let rest = (!rest.is_empty()).then(|| rest.to_vec());
        Some(Self { count: u32::from_be_bytes(*count), rest, rows: rows.to_vec() })
    }
}

/// The request of `/api/dropped/delete`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeleteDroppedRequest {
    /// The keyspace and the name of the only table whose rows are deleted.
    pub table: Option<(String, String)>,
}

/// The response of `/api/dropped/delete`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedDropped {
    /// The qualified names of the tables whose rows a node has given up, sorted.
    pub tables: Vec<String>,
    /// The members that may still keep rows.
    pub missing: Vec<MissingNode>,
}
