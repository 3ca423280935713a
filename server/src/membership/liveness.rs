//! The failure detector's state machine: marks nodes up or down and damps flapping.
//!
//! ```text
//!         heartbeat            probe succeeds          2 failed probes (5 if heartbeats continue)
//! down ─────────────> arriving ──────────────> alive ─────────────────────────────────────> down
//!   └ flapping: held down for a while            └ suspect, or no recent response: probed
//! ```
//!
//! Heartbeats are relayed by other nodes and show only that a node can send. A node is therefore
//! marked up only after it responds to a probe. It is marked down when both direct and indirect
//! probes fail.
//!
//! Invariants: missed heartbeats alone never mark a probeable node down. A failed probe is ignored
//! if this node was paused during it. A restart clears a node's flapping history.
//!
//! This module is pure: `gossip` passes in heartbeats, probe results and the time.
//!
//! Source: Das et al., *SWIM* (2002), and Dadgar et al., *Lifeguard* (arXiv 1707.00788).

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use ring::HostId;
use tokio::time::Instant;

/// The number of consecutive failed probes that mark a suspect node down.
const FAILURES_MAX: u8 = 2;

/// The number of consecutive failed probes that mark a node down while its heartbeats continue.
const FAILURES_OF_HEARD_MAX: u8 = 5;

/// A node with current heartbeats is also probed once its last response is this old.
const PROOF: Duration = Duration::from_secs(2);

/// A probe that takes longer than this means that this node was paused.
const PAUSE: Duration = Duration::from_millis(1_500);

/// How long a down event counts towards flapping.
const MEMORY: Duration = Duration::from_mins(1);

/// The number of down events within [`MEMORY`] that cause no hold-down.
const DEATHS_FREE: usize = 3;

/// The first hold-down time of a flapping node. It doubles with each further down event.
const HOLD: Duration = Duration::from_secs(1);

/// The maximum hold-down time.
const HOLD_MAX: Duration = Duration::from_secs(30);

/// The result of probing a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// The node responded to a direct or an indirect probe.
    Answers,
    /// No probe got a response in time.
    NoResponse,
    /// No probe got a response, and the node's host refused the connection.
    Gone,
}

/// A change in a node's liveness.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LivenessChange {
    /// The node is now up.
    Up,
    /// The node is now down.
    Down {
        /// How long the node stays down even if its heartbeats resume. Zero unless it is flapping.
        hold: Duration,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum NodeState {
    Down,
    Arriving,
    Alive {
        is_heard: bool,
        answered_at: Instant,
        /// Consecutive failed probes.
        failures: u8,
    },
}

#[derive(Debug)]
struct Node {
    /// Increases with every start of the node.
    generation: u64,
    state: NodeState,
    /// Whether the node's address is known, so that it can be probed.
    can_be_asked: bool,
    /// Whether a probe is in flight.
    is_asked: bool,
    /// When the node was marked down, most recent first. At most [`DEATHS_MAX`] entries.
    deaths: VecDeque<Instant>,
    held_until: Option<Instant>,
}

/// The maximum number of down events kept per node.
const DEATHS_MAX: usize = 16;

impl Node {
    fn new(generation: u64) -> Self {
        Self {
            generation,
            state: NodeState::Down,
            can_be_asked: false,
            is_asked: false,
            deaths: VecDeque::new(),
            held_until: None,
        }
    }

    fn is_alive(&self) -> bool {
        matches!(self.state, NodeState::Alive { .. })
    }

    /// Returns whether the node is due for a probe.
    fn is_open(&self, now: Instant) -> bool {
        match self.state {
            _ if self.is_asked || !self.can_be_asked => false,
            NodeState::Down => false,
            NodeState::Arriving => true,
            NodeState::Alive { is_heard, answered_at, failures } => {
                let is_proven = now.saturating_duration_since(answered_at) < PROOF;
                !is_heard || failures > 0 || !is_proven
            }
        }
    }

    /// Marks the node down and returns its hold-down time.
    fn die(&mut self, now: Instant) -> Duration {
        self.state = NodeState::Down;
        self.deaths.retain(|death| now.saturating_duration_since(*death) < MEMORY);
        self.deaths.truncate(DEATHS_MAX - 1);
        self.deaths.push_front(now);
        let Some(excess) = self.deaths.len().checked_sub(DEATHS_FREE + 1) else {
            return Duration::ZERO;
        };
        let doublings = u32::try_from(excess).unwrap_or(u32::MAX);
        let hold = 2_u32.checked_pow(doublings).map_or(HOLD_MAX, |times| HOLD * times);
        let hold = hold.min(HOLD_MAX);
        self.held_until = Some(now + hold);
        hold
    }
}

/// The liveness of every other node seen in gossip.
#[derive(Debug, Default)]
pub struct Liveness(BTreeMap<HostId, Node>);

impl Liveness {
    /// Records which nodes have current heartbeats, with their generations. All others are suspect.
    ///
    /// `can_be_asked` says whether a node's address is known. If it is not, heartbeats alone decide
    /// the node's liveness.
    pub fn hear(
        &mut self,
        heard: &BTreeMap<HostId, u64>,
        can_be_asked: impl Fn(HostId) -> bool,
        now: Instant,
    ) {
        for (host, generation) in heard {
            let node = self.0.entry(*host).or_insert_with(|| Node::new(*generation));
            if *generation > node.generation {
                let Node { state, is_asked, .. } = *node;
                *node = Node { state, is_asked, ..Node::new(*generation) };
            }
            node.can_be_asked = can_be_asked(*host);
            let is_held = node.held_until.is_some_and(|until| now < until);
            node.state = match node.state {
                NodeState::Down | NodeState::Arriving if !node.can_be_asked => {
                    NodeState::Alive { is_heard: true, answered_at: now, failures: 0 }
                }
                NodeState::Down if !is_held => NodeState::Arriving,
                NodeState::Alive { answered_at, failures, .. } => {
                    NodeState::Alive { is_heard: true, answered_at, failures }
                }
                as_it_was => as_it_was,
            };
        }
        for (host, node) in self.0.iter_mut().filter(|(host, _)| !heard.contains_key(host)) {
            node.can_be_asked = can_be_asked(*host);
            node.state = match node.state {
                NodeState::Alive { answered_at, failures, .. } if node.can_be_asked => {
                    NodeState::Alive { is_heard: false, answered_at, failures }
                }
                _ => NodeState::Down,
            };
        }
    }

    /// Returns the nodes to probe now. Each node has at most one probe in flight.
    pub fn ask(&mut self, now: Instant) -> Vec<HostId> {
        let due = self.0.iter_mut().filter(|(_, node)| node.is_open(now));
        let asked = due.map(|(host, node)| {
            node.is_asked = true;
            *host
        });
        asked.collect()
    }

    /// Records the result and duration of a probe. Returns the change in liveness, if any.
    pub fn on_asked(
        &mut self,
        host: HostId,
        outcome: Outcome,
        took: Duration,
        now: Instant,
    ) -> Option<LivenessChange> {
        let node = self.0.get_mut(&host)?;
        node.is_asked = false;
        if outcome == Outcome::Answers {
            let is_new = node.state == NodeState::Arriving;
            if let NodeState::Alive { answered_at, failures, .. } = &mut node.state {
                (*answered_at, *failures) = (now, 0);
            } else if is_new {
                node.state = NodeState::Alive { is_heard: true, answered_at: now, failures: 0 };
            }
            return is_new.then_some(LivenessChange::Up);
        }
        let NodeState::Alive { is_heard, failures, .. } = &mut node.state else { return None };
        if took > PAUSE {
            return None;
        }
        *failures += 1;
        let failures_max = if *is_heard { FAILURES_OF_HEARD_MAX } else { FAILURES_MAX };
        let is_gone = outcome == Outcome::Gone && !*is_heard;
        let is_dead = is_gone || *failures >= failures_max;
        is_dead.then(|| LivenessChange::Down { hold: node.die(now) })
    }

    /// Returns the live nodes.
    pub fn alive(&self) -> BTreeSet<HostId> {
        self.0.iter().filter(|(_, node)| node.is_alive()).map(|(host, _)| *host).collect()
    }

    /// Returns whether a node is live and not suspect, so that it can be used for indirect probes.
    pub fn is_heard(&self, host: HostId) -> bool {
        let state = self.0.get(&host).map(|node| node.state);
        matches!(state, Some(NodeState::Alive { is_heard: true, failures: 0, .. }))
    }
}

#[cfg(test)]
mod tests;
