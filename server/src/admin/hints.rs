//! `/api/hints`: the pending hints for each node, and the progress of hinted handoff.

use plan::HintStats;
use serde::Serialize;

use super::status::AdminState;
use crate::front::ViewFailure;

/// The hints stored on this node.
#[derive(Debug, Serialize)]
pub struct Hints {
    /// One entry for each node that has missed writes.
    pub targets: Vec<HintTarget>,
    /// The approximate bytes of rows that this node stores as a stand-in.
    pub held_bytes: u64,
    /// The number of hints delivered since this node started.
    pub delivered: u64,
    /// The bytes of rows sent for those hints.
    pub delivered_bytes: u64,
}

/// The hints for one node.
#[derive(Debug, Serialize)]
pub struct HintTarget {
    /// The host id of the target node.
    pub host_id: String,
    /// The target's internode address. Empty if it is no longer a member.
    pub address: String,
    /// `up` or `down`, as this node sees it.
    pub state: &'static str,
    /// The number of rows that the target has missed.
    pub pending: u64,
    /// The number of hints delivered in the current handoff.
    pub delivered: u64,
    /// Whether the target failed to accept the last batch.
    pub stuck: bool,
    /// The estimated remaining time, at the delivery rate so far.
    pub seconds_left: Option<f64>,
}

impl AdminState {
    /// Returns the hints stored on this node.
    ///
    /// # Errors
    /// [`ViewFailure`] if the hints cannot be read from the store.
    pub async fn hints(&self) -> Result<Hints, ViewFailure> {
        let (delivered, delivered_bytes) = self.handoff.delivered();
        Ok(Hints {
            targets: self.front.views().hints().await?.into_iter().map(HintTarget::from).collect(),
            held_bytes: self.replica.stand_in_quota().bytes(),
            delivered,
            delivered_bytes,
        })
    }
}

impl From<HintStats> for HintTarget {
    fn from(shown: HintStats) -> Self {
        Self {
            host_id: shown.host.to_string(),
            address: shown.address.map(|address| address.to_string()).unwrap_or_default(),
            state: if shown.is_up { "up" } else { "down" },
            pending: shown.pending,
            delivered: shown.delivered,
            stuck: shown.is_stuck,
            seconds_left: shown.seconds_left,
        }
    }
}
