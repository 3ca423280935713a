//! Which nodes have missed rows, and how hand-over to them gets on.

use plan::HintStats;
use serde::Serialize;

use super::status::AdminState;
use crate::front::ViewFailure;

/// The hints that this node keeps.
#[derive(Debug, Serialize)]
pub struct Hints {
    /// By the node that has missed the rows.
    pub targets: Vec<HintTarget>,
    /// The bytes of rows that this node holds in the place of others, about.
    pub held_bytes: u64,
    /// How many hints were delivered since this node started.
    pub delivered: u64,
    /// The bytes of the rows that went with them.
    pub delivered_bytes: u64,
}

/// The hints for one node.
#[derive(Debug, Serialize)]
pub struct HintTarget {
    /// Its permanent name.
    pub host_id: String,
    /// Where other nodes reach it; empty where it is no member any more.
    pub address: String,
    /// `up` or `down`, as this node sees it.
    pub state: &'static str,
    /// How many rows it has missed.
    pub pending: u64,
    /// How many were delivered in the current delivery.
    pub delivered: u64,
    /// Whether it did not take the last ones.
    pub stuck: bool,
    /// How long the rest will take at the pace so far.
    pub seconds_left: Option<f64>,
}

impl AdminState {
    /// The hints that this node keeps.
    ///
    /// # Errors
    /// They cannot be read.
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
