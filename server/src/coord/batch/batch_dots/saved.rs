//! Carries the actors of logged batches over a clean restart, so that it adds none to any row.
//!
//! Invariant: a saved state is used by at most one process, and no actor is used after it has been
//! saved. The state is valid only under the store's writer id, which no second start from the same
//! disk can keep.
//!
//! ```text
//! state = version 1 (u8), then in postcard: the store's writer id, the actors' own id, sequence,
//!         retired up to, weak up to, metadata epoch, (actor epoch, counter)* of unsettled dots
//! ```

use ring::StoreId;
use serde::{Deserialize, Serialize};

use super::{BatchDots, LastDot};

const VERSION: u8 = 1;

#[derive(Serialize, Deserialize)]
struct Saved {
    writer: StoreId,
    store: StoreId,
    sequence: u64,
    retired_up_to: u64,
    weak_up_to: u64,
    metadata: u64,
    unsettled: Vec<(u64, u64)>,
}

impl BatchDots {
    /// Starts to reuse actors: those in `saved` if they were saved under `writer`, and otherwise
    /// new ones with the store id `name`. Call this once.
    pub(in crate::coord) fn open(&self, saved: Option<&[u8]>, writer: StoreId, name: StoreId) {
        let saved = saved
            .and_then(|bytes| postcard::from_bytes::<Saved>(bytes.strip_prefix(&[VERSION])?).ok());
        let mut state = self.state.lock();
        let Some(saved) = saved.filter(|saved| saved.writer == writer) else {
            state.store = Some(name);
            return;
        };
        let unsettled = |(epoch, counter)| (epoch, LastDot { counter, is_settled: false });
        state.store = Some(saved.store);
        state.sequence = state.sequence.max(saved.sequence);
        state.last = saved.unsettled.into_iter().map(unsettled).collect();
        (state.retired_up_to, state.weak_up_to) = (saved.retired_up_to, saved.weak_up_to);
        // The next batch compares this with the current metadata.
        state.metadata = saved.metadata;
    }

    /// Stops reusing actors, and returns the state to save. Returns `None` if they were not open.
    pub(in crate::coord) fn close(&self, writer: StoreId) -> Option<Vec<u8>> {
        let mut state = self.state.lock();
        let unsettled = state.last.iter().filter(|(_, last)| !last.is_settled);
        let unsettled = unsettled.map(|(epoch, last)| (*epoch, last.counter)).collect();
        let saved = Saved {
            writer,
            store: state.store.take()?,
            sequence: state.sequence,
            retired_up_to: state.retired_up_to,
            weak_up_to: state.weak_up_to,
            metadata: state.metadata,
            unsettled,
        };
        postcard::to_extend(&saved, vec![VERSION]).ok()
    }
}
