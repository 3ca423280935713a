//! The state of background work that outlasts a restart. Losing it only repeats some work.
//!
//! ```text
//! local: "journal/1" -> store id, sequence number, the journal of 0.1.4 (postcard)
//!        "pass/1"    -> the start and the position of the daily pass    (postcard)
//! ```

use bytes::Bytes;
use repair::compare::Span;
use repair::journal::Changes;
use ring::{HostId, StoreId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::store::commit::{Mutation, WriteTxn};
use crate::store::engine::{Batch, Durability, Engine, Family};

const JOURNAL: &[u8] = b"journal/1";
const PASS: &[u8] = b"pass/1";

/// The journal that release 0.1.4 saves at a clean stop.
#[derive(Debug, Deserialize)]
pub struct SavedJournal {
    /// The unverified changes, oldest first.
    pub segments: Vec<Changes>,
    /// Each peer with its store, the index of its first unverified segment, and its trusted spans.
    pub peers: Vec<(HostId, StoreId, usize, Vec<Span>)>,
}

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
        txn.put(Family::Local, PASS, encode(&self));
    }
}

/// Returns the stored progress of the daily pass.
pub fn pass_progress(engine: &dyn Engine) -> Option<PassProgress> {
    read(engine, PASS)
}

/// Deletes the saved journal. Returns it if it is that of `store`, and nothing was committed after
/// it and before this run, whose first sequence number is given.
pub fn take_journal(
    engine: &dyn Engine,
    store: StoreId,
    first_sequence: u64,
) -> Option<SavedJournal> {
    let (owner, sequence, journal): (StoreId, u64, _) = read(engine, JOURNAL)?;
    let mut batch = Batch::default();
    batch.delete(Family::Local, JOURNAL);
    engine.commit(&batch, Durability::Synced).ok()?;
    (owner == store && sequence.checked_add(1) == Some(first_sequence)).then_some(journal)
}

fn encode(value: &impl Serialize) -> Vec<u8> {
    postcard::to_stdvec(value).expect("memory accepts any value")
}

fn read<T: DeserializeOwned>(engine: &dyn Engine, key: &[u8]) -> Option<T> {
    postcard::from_bytes(&engine.get(Family::Local, key).ok()??).ok()
}
