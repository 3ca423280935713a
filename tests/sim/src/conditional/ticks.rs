//! The ids and the times that the clients of a run share.

use std::cell::Cell;
use std::time::Duration;

use harness::checkers::linearizable::WriteId;

/// A source of unique ids and times.
#[derive(Default)]
pub(super) struct Ticks {
    last_id: Cell<WriteId>,
    last_time: Cell<Duration>,
}

impl Ticks {
    /// Returns an id that no write has had.
    pub(super) fn next_id(&self) -> WriteId {
        self.last_id.set(self.last_id.get() + 1);
        self.last_id.get()
    }

    /// Returns the simulated time, raised so that the events of one tick keep their order.
    pub(super) fn now(&self) -> Duration {
        let elapsed = turmoil::sim_elapsed().unwrap_or_default();
        self.last_time.set(elapsed.max(self.last_time.get() + Duration::from_nanos(1)));
        self.last_time.get()
    }
}
