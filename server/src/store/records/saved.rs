//! The state of background work that outlasts a restart. Losing it only repeats some work.
//!
//! ```text
//! local: "pass/1" -> the start and the position of the daily pass (postcard)
//! ```

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::store::commit::{Mutation, WriteTxn};
use crate::store::engine::{Engine, Family};

const PASS: &[u8] = b"pass/1";

/// The progress of the daily pass. Committing it stores it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PassProgress {
    /// When the pass began, in microseconds since the Unix epoch.
    pub started_us: i64,
    /// What it does next.
    pub stage: PassStage,
}

/// A stage of the daily pass.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PassStage {
    /// It visits the rows, from this table id and ring partition on.
    Rows(u32, u16),
    /// It scrubs the files, from this position of [`crate::store::engine::Maintenance::reread`] on.
    Files(Bytes),
    /// It has ended.
    Done,
}

impl Mutation for PassProgress {
    type Answer = ();

    fn size(&self) -> usize {
        size_of::<Self>()
    }

    fn may_use_reserve(&self) -> bool {
        true
    }

    fn run(self, txn: &mut WriteTxn<'_>) {
        let value = postcard::to_stdvec(&self).expect("memory accepts any value");
        txn.put(Family::Local, PASS, value);
    }
}

/// Returns the stored progress of the daily pass.
pub fn pass_progress(engine: &dyn Engine) -> Option<PassProgress> {
    postcard::from_bytes(&engine.get(Family::Local, PASS).ok()??).ok()
}
