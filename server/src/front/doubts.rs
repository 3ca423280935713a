//! Turns the doubts about a successful write into warnings, and counts them.

use std::sync::atomic::{AtomicBool, Ordering};

use repair::version::{Doubt, Doubts};

use super::request::{Done, InFlightRequest};
use super::{Front, FrontCounters};

const OVERTAKEN: &str = "a write with a later timestamp from the same address has overtaken this \
    one; that is correct for one program, but several need equal clocks or cql.order_by_connection";

const CLOCK_BEHIND: &str = "this write and another from the same address were not ordered by their \
    timestamps, because the clock of one seems to be behind: a CLIENT_ID avoids this guess";

const INCOMPLETE_READ: &str = "a live replica did not respond to the read before this write, so \
    the write may conflict with earlier ones that only that replica has";

const UNCONFIRMED: &str = "this write has replaced recent values of other clients without a quorum: \
    if several clients pipeline writes of these cells, read the row to check it";

const UNSWEPT: &str = "a live replica did not confirm this DELETE in time, so earlier writes of this \
    client that were still in flight may remain: repeat the DELETE";

impl Front {
    /// Adds the warnings. Those that may be harmless are sent once per connection.
    pub(super) fn warn_of_doubts(&self, done: &mut Done, request: &InFlightRequest) {
        if done.doubts == Doubts::default() {
            return;
        }
        let (counters, client) = (&self.counters, &request.context.client);
        // A client that pipelines its writes expects them to overtake each other.
        let overtaken_once = (!request.is_alone).then_some(&client.knows_overtaken);
        let behind_once = Some(&client.knows_clock_behind);
        for (doubt, text, counter, once) in [
            (Doubt::Overtaken, OVERTAKEN, &counters.writes_overtaken, overtaken_once),
            (Doubt::ClockBehind, CLOCK_BEHIND, &counters.writes_clock_behind, behind_once),
            (Doubt::IncompleteRead, INCOMPLETE_READ, &counters.writes_incomplete_read, None),
            (Doubt::Unconfirmed, UNCONFIRMED, &counters.writes_unconfirmed, None),
            (Doubt::Unswept, UNSWEPT, &counters.deletes_unswept, None),
        ] {
            if done.doubts.contains(doubt) {
                FrontCounters::count(counter);
                if once.is_none_or(|knows: &AtomicBool| !knows.swap(true, Ordering::Relaxed)) {
                    done.warnings.push(text.to_owned());
                }
            }
        }
    }
}
