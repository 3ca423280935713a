//! The texts and the metrics of the warnings about a successful write.

use std::sync::atomic::{AtomicBool, Ordering};

use repair::version::{WriteWarning, WriteWarnings};

use super::Front;
use super::request::{Done, InFlightRequest};

const OVERTAKEN: &str = "a write with a later timestamp from the same address has overtaken this \
    one; that is correct for one program, but several need equal clocks or cql.order_by_connection";

const CLOCK_BEHIND: &str = "this write and another from the same address were not ordered by their \
    timestamps, because the clock of one seems to be behind: a CLIENT_ID avoids this guess";

const INCOMPLETE_READ: &str = "a live replica did not respond to the read before this write, so \
    the write may conflict with earlier ones that only that replica has, or restore columns that \
    they have deleted";

const UNCONFIRMED: &str = "this write has replaced recent values of other clients without a quorum: \
    if several clients pipeline writes of these cells, read the row to check it";

const UNSWEPT: &str = "a live replica did not confirm this DELETE in time, so earlier writes of this \
    client that were still in flight may remain: repeat the DELETE";

const STAMPED_ALONE: &str = "the node that took this write has reached no peer since its start: if \
    its data directory is an old copy, the write may build on outdated rows";

const NO_EFFECT: &str = "the write has left a row unchanged, because a siblings table removes only \
    the values that were read: read context(), then write USING CONTEXT";

impl Front {
    /// Adds the warnings. Those that may be harmless are sent once per connection.
    pub(super) fn add_write_warnings(&self, done: &mut Done, request: &InFlightRequest) {
        if done.write_warnings == WriteWarnings::default() {
            return;
        }
        let (counters, client) = (&self.counters, &request.context.client);
        // A client that pipelines its writes expects them to overtake each other.
        let overtaken_once = (!request.is_alone).then_some(&client.knows_overtaken);
        let behind_once = Some(&client.knows_clock_behind);
        for (warning, text, counter, once) in [
            (WriteWarning::Overtaken, OVERTAKEN, &counters.writes_overtaken, overtaken_once),
            (WriteWarning::ClockBehind, CLOCK_BEHIND, &counters.writes_clock_behind, behind_once),
            (WriteWarning::IncompleteRead, INCOMPLETE_READ, &counters.writes_incomplete_read, None),
            (WriteWarning::Unconfirmed, UNCONFIRMED, &counters.writes_unconfirmed, None),
            (WriteWarning::Unswept, UNSWEPT, &counters.deletes_unswept, None),
            (WriteWarning::StampedAlone, STAMPED_ALONE, &counters.writes_stamped_alone, None),
            (WriteWarning::NoEffect, NO_EFFECT, &counters.writes_no_effect, None),
        ] {
            if done.write_warnings.contains(warning) {
                counter.increment();
                if once.is_none_or(|knows: &AtomicBool| !knows.swap(true, Ordering::Relaxed)) {
                    done.warnings.push(text.to_owned());
                }
            }
        }
    }
}
