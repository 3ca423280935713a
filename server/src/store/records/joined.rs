//! Records whether this node has ever been a member of a cluster.
//!
//! A former member was decommissioned or removed, so its rows are no longer a valid replica.
//! `membership` writes and checks the record.
//!
//! ```text
//! local: "joined" -> version 1 (u8)
//! ```

use crate::store::commit::{Mutation, WriteTxn};
use crate::store::engine::{Engine, EngineError, Family};

const KEY: &[u8] = b"joined";
const VERSION: u8 = 1;

/// Returns whether the node has ever joined a cluster.
///
/// # Errors
/// The disk cannot be read.
pub fn has_joined(engine: &dyn Engine) -> Result<bool, EngineError> {
    Ok(engine.get(Family::Local, KEY)?.is_some())
}

/// Records that this node is a member.
#[derive(Debug)]
pub struct NoteJoined;

impl Mutation for NoteJoined {
    type Answer = ();

    fn size(&self) -> usize {
        KEY.len() + 1
    }

    fn may_use_reserve(&self) -> bool {
        true
    }

    fn run(self, txn: &mut WriteTxn<'_>) {
        txn.put(Family::Local, KEY, vec![VERSION]);
    }
}
