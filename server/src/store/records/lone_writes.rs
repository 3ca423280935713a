//! Records that the store has acknowledged writes before it reached any peer.
//!
//! A peer may later refuse the store as an old copy. The operator must then know that emptying it
//! loses those writes.
//!
//! ```text
//! local: "lone-writes" -> version 1 (u8)
//! ```

use crate::store::commit::{Mutation, WriteTxn};
use crate::store::engine::{Engine, Family};

const KEY: &[u8] = b"lone-writes";
const VERSION: &[u8] = &[1];

/// Stores the record together with a client's write, if the node is alone.
pub fn note_write(txn: &mut WriteTxn<'_>) {
    if txn.is_alone() {
        txn.put(Family::Local, KEY, VERSION);
    }
}

/// Whether the store may have such writes. An unreadable record counts as present.
pub fn has_lone_writes(engine: &dyn Engine) -> bool {
    !matches!(engine.get(Family::Local, KEY), Ok(None))
}

/// Deletes the record.
#[derive(Debug)]
pub struct ForgetLoneWrites;

impl Mutation for ForgetLoneWrites {
    type Answer = ();

    fn size(&self) -> usize {
        KEY.len()
    }

    fn run(self, txn: &mut WriteTxn<'_>) {
        txn.delete(Family::Local, KEY);
    }
}
