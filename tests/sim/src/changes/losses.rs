//! Counts the stores whose logs have ended without a complete handover.
//!
//! It follows the list of members, and does not use the nodes' own record of ended stores.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ring::{HostId, StoreId};
use schema::Leaving;
use tokio::time::sleep;

use super::Workload;
use crate::copies;
use crate::scenarios::Testbed;

/// Polling interval, which is shorter than a change of the metadata.
const LOOK_EVERY: Duration = Duration::from_millis(10);

/// The stores that have ended so far.
#[derive(Default)]
pub(super) struct Losses {
    epoch: u64,
    /// The stores of the members that were not lost in `epoch`. Each has its host, and whether that
    /// was being decommissioned.
    stores: BTreeMap<StoreId, (HostId, bool)>,
    lost: BTreeSet<StoreId>,
}

/// Returns the number of lost logs, according to the newest metadata.
pub(super) fn count(workload: &Workload, testbed: &Testbed) -> usize {
    let mut losses = workload.losses.borrow_mut();
    if let Some(metadata) = copies::metadata(&testbed.hosts).filter(|it| it.epoch() > losses.epoch)
    {
        let value = &metadata.value;
        let is_leaving = |host| value.leaving.get(&host) == Some(&Leaving::Decommissioning);
        let members = value.members.iter().filter(|it| !value.is_lost(it.host));
        let stores = members.map(|it| (it.store, (it.host, is_leaving(it.host)))).collect();
        losses.epoch = metadata.epoch();
        for (store, (host, was_leaving)) in std::mem::replace(&mut losses.stores, stores) {
            let has_left = was_leaving && metadata.member(host).is_none();
            let has_ended = !losses.stores.contains_key(&store);
            // A node that proposes to leave before the first log begins reports no handover.
            let is_early = value.change_logs.is_empty() && is_leaving(host);
            if is_early || has_ended && (!has_left || workload.focus.trims()) {
                testbed.record.note(format_args!("the log of {store:?} is lost"));
                losses.lost.insert(store);
            }
        }
    }
    losses.lost.len()
}

/// Follows every change of the metadata. Never returns.
pub(super) async fn keep_counting(workload: &Workload, testbed: &Testbed) {
    let mut known = Vec::new();
    loop {
        let chosen: Vec<_> = testbed.hosts.iter().map(|host| copies::chosen_bytes(host)).collect();
        if chosen != known {
            known = chosen;
            count(workload, testbed);
        }
        sleep(LOOK_EVERY).await;
    }
}
