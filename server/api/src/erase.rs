//! `/api/erase`: begins an erasure, and shows how far each node is.

use serde::{Deserialize, Serialize};

use crate::MissingNode;

/// The request of `POST /api/erase`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EraseRequest {
    /// The keyspace and the name of the only table whose values are erased.
    pub table: Option<(String, String)>,
}

/// The response of `POST /api/erase`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EraseStarted {
    /// The erasure that is running now.
    pub erasure: Erasure,
    /// `false` if an earlier erasure is unfinished, so that the request has begun none.
    pub is_new: bool,
}

/// One erasure.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Erasure {
    /// A random id.
    pub id: String,
    /// A later erasure has a higher number.
    pub number: u64,
    /// As in [`EraseRequest`].
    pub table: Option<(String, String)>,
    /// When it began, in microseconds since the Unix epoch. It covers what had ended by then.
    pub begun_us: i64,
}

/// The response of `GET /api/erase`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EraseStatus {
    /// The latest erasure, if there has been one.
    pub erasure: Option<Erasure>,
    /// Whether all members have finished it.
    pub is_done: bool,
    /// The members that take part in it, by address.
    pub nodes: Vec<NodeErasure>,
    /// The members that have not responded.
    pub missing: Vec<MissingNode>,
}

/// One member's part of an erasure.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeErasure {
    /// The member's internode address.
    pub address: String,
    /// Its step, such as `2/5 rows`, or `done`.
    pub step: String,
    /// How much of that step it has done.
    pub percent: u8,
    /// What it waits for, or why its last attempt has failed.
    pub obstacle: Option<String>,
    /// What it could not remove.
    pub leftovers: Vec<String>,
}
