//! The record of a traced request, which nodes send to each other and `system_traces` shows.
//!
//! The server records these types, and the planner turns them into rows.

use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::access::Actor;

/// The record of one traced request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TraceRecord {
    /// The trace id.
    pub id: Uuid,
    /// The coordinator's internode address.
    pub coordinator: SocketAddr,
    /// The start time by the coordinator's clock, in microseconds since the Unix epoch.
    pub started_us: i64,
    /// The time until the response, in microseconds. `None` while the request is in progress.
    pub duration_us: Option<u64>,
    /// The client's request. `None` until it has been recorded.
    pub asked: Option<TraceRequest>,
    /// The events, sorted by time.
    pub events: Vec<Event>,
}

impl TraceRecord {
    /// Whether the request was sent by the role that `actor` has logged in as.
    pub fn is_of(&self, actor: &Actor) -> bool {
        let (Some(asked), Some(own)) = (&self.asked, TraceRequest::parameters_of(actor)) else {
            return false;
        };
        own.iter().all(|parameter| asked.parameters.contains(parameter))
    }
}

/// A traced request and its client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TraceRequest {
    /// The client's address.
    pub client: IpAddr,
    /// A description of the kind of request.
    pub request: String,
    /// The statement, consistency level, page size and role, as name-value pairs.
    pub parameters: Vec<(String, String)>,
}

impl TraceRequest {
    /// Returns the parameters that name the client's role. They are not fields, because earlier
    /// releases decode this type. The id tells a role from a dropped one of the same name.
    pub fn parameters_of(actor: &Actor) -> Option<[(String, String); 2]> {
        let Actor::Role { id, name } = actor else { return None };
        Some([("role".to_owned(), name.to_string()), ("role_id".to_owned(), id.0.to_string())])
    }
}

/// The component of a node that recorded an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Component {
    /// The CQL front end.
    Front,
    /// The coordinator.
    Coord,
    /// The local replica.
    Replica,
}

impl Component {
    /// Returns the name shown in an event.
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
    /// The time since the start of the enclosing trace, in microseconds.
    pub at_us: u64,
    /// The internode address of the node that recorded the event.
    pub source: SocketAddr,
    /// The time since that node started its part, in microseconds.
    pub source_elapsed_us: u64,
    /// The component that recorded the event.
    pub component: Component,
    /// A description of the step.
    pub activity: String,
}
