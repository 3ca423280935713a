//! Records that the operator has asked for the current recovery, and so expects its loss.
//!
//! ```text
//! local: "declared/1" -> the declaration (postcard)
//! ```
//!
//! The record is deleted when the fence is lifted, or when a start finds another loss.

use serde::{Deserialize, Serialize};

use crate::store::commit::WriteTxn;
use crate::store::engine::{Batch, Engine, Family};

const KEY: &str = "declared/1";

/// The command that has given the store its new id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Declaration {
    /// `starling rolled-back`.
    RolledBack,
    /// `starling clone apply`.
    Cloned,
}

/// Returns the declaration. An unreadable record counts as missing.
pub fn declaration(engine: &dyn Engine) -> Option<Declaration> {
    super::read(engine, KEY).ok().flatten()
}

/// Replaces or deletes the record.
pub(in crate::store) fn set(batch: &mut Batch, declaration: Option<Declaration>) {
    match declaration {
        Some(declaration) => batch.put(Family::Local, KEY, super::encode(&declaration)),
        None => batch.delete(Family::Local, KEY),
    }
}

/// Deletes the record.
pub(super) fn forget(txn: &mut WriteTxn<'_>) {
    txn.delete(Family::Local, KEY);
}
