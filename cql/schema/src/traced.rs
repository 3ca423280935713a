//! What is kept of a traced request: as one node tells it another, and as `system_traces` shows it.
//!
//! Callers: the tracing of the server, and the planner. Pure.

use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// A traced request as it is shown, and as one node tells it another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kept {
    /// Its name.
    pub id: Uuid,
    /// Where other nodes reach its coordinator.
    pub coordinator: SocketAddr,
    /// When it began, in microseconds since the Unix epoch, by the coordinator's clock.
    pub started_us: i64,
    /// How long its client waited, in microseconds; none while it does.
    pub duration_us: Option<u64>,
    /// What was asked; none before that is known.
    pub asked: Option<Asked>,
    /// What was done, in the order of the times.
    pub events: Vec<Event>,
}

/// What was asked, and by whom.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Asked {
    /// Where the client sits.
    pub client: IpAddr,
    /// What kind of request it is, in words.
    pub request: String,
    /// The statement, level and page size, by name.
    pub parameters: Vec<(String, String)>,
}

/// Which part of a node did something.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Component {
    /// What speaks with clients.
    Front,
    /// What carries out operations on replicas.
    Coord,
    /// What works on this node's own copy.
    Replica,
}

impl Component {
    /// Its name in an event.
    pub fn name(self) -> &'static str {
        match self {
            Self::Front => "front",
            Self::Coord => "coord",
            Self::Replica => "replica",
        }
    }
}

/// One step of a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// When, in microseconds since the begin of the trace that it is in.
    pub at_us: u64,
    /// Where other nodes reach the node that did it.
    pub source: SocketAddr,
    /// When, in microseconds since that node's own part began.
    pub source_elapsed_us: u64,
    /// Which part of it.
    pub component: Component,
    /// What was done.
    pub activity: String,
}
