//! Sends the rows of a write to another data center once. One target there is their *relay*.
//!
//! ```text
//! coordinator ══ request with the rows ══> relay
//!      │                                     ║ the rows, at once
//!      └──────── request without them ───> each other target: a *receiver*
//! ```
//!
//! Every target gets its own request, checks it and responds to the coordinator, as in one data
//! center. Acknowledgements, metadata epochs, hints and traces therefore never pass the relay.
//!
//! Invariant: no write depends on its relay. A receiver reports rows that do not arrive in time,
//! and the coordinator then sends them directly. It keeps them until each receiver has responded or
//! lost its connection. Without the memory for that, it uses no relay.

mod receive;

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use parking_lot::Mutex;
use ring::HostId;
use uuid::Uuid;

use self::receive::Arrivals;
use super::in_flight::WriteInFlight;
use crate::coord::read::gather::Hosts;
use crate::coord::write::ack_tracker::SendTo;
use crate::coord::write::relay_paths::{RelayPath, RelayPaths};
use crate::faults::plant;
use crate::memory::Reservation;
use crate::peer::{
    Body, CallError, OnReply, PeerAnswer, PeerReply, PeerRequest, RelayRole, RelayedApply,
};

/// Rows below one part in this many of a large row (256 bytes) are sent directly. A relay would
/// save few bytes, and cost a message for each receiver.
const SMALL_DIVISOR: usize = 128;

/// A path that has failed is avoided for this many write timeouts.
const PAUSE_TIMEOUTS: u32 = 5;

/// A coordinator keeps rows only within one part in this many of the memory for peer queues.
const KEPT_DIVISOR: usize = 4;

/// What the bookkeeping of kept rows counts in that memory.
const OVERHEAD_BYTES: usize = 512;

/// A node's state as a coordinator and as a receiver of relayed writes.
#[derive(Debug, Default)]
pub(in crate::coord) struct Relays {
    paths: Mutex<RelayPaths>,
    arrivals: Mutex<Arrivals>,
}

/// The part of a write that goes over one relay.
pub(super) struct RelayedWrite {
    write: Arc<WriteInFlight>,
    id: Uuid,
    relay: HostId,
    receivers: Hosts,
    rows: Bytes,
    is_large: bool,
    sent_at: Instant,
    _memory: Reservation,
}

impl RelayedWrite {
    /// Chooses a relay in each data center in which one saves a copy of `rows`.
    pub(super) fn plan(write: &Arc<WriteInFlight>, rows: &Bytes) -> Vec<Arc<Self>> {
        let coordinator = &write.coordinator;
        if rows.len() < coordinator.memory().large_bytes / SMALL_DIVISOR {
            return Vec::new();
        }
        let plan_one = |targets: &Hosts| {
            let memory = coordinator.memory();
            let sent_at = coordinator.clock.now().into_std();
            let is_large = rows.len() > memory.large_bytes;
            let (relay, receivers) =
                coordinator.writes.relays.paths.lock().choose(targets, is_large, sent_at)?;
            Some(Arc::new(Self {
                _memory: memory.peer_queues.spare(rows.len() + OVERHEAD_BYTES, KEPT_DIVISOR)?,
                write: Arc::clone(write),
                id: Uuid::from_u128(coordinator.random.next_u128()),
                relay,
                receivers,
                rows: rows.clone(),
                is_large,
                sent_at,
            }))
        };
        write.plan.remote_targets.iter().filter_map(plan_one).collect()
    }

    /// Whether `host` is the relay or one of its receivers.
    pub(super) fn includes(&self, host: HostId) -> bool {
        host == self.relay || self.receivers.contains(&host)
    }

    /// Sends its request to the relay or to a receiver.
    pub(super) fn send(self: &Arc<Self>, send: SendTo) {
        let write = &self.write;
        let id = self.id;
        let to = send.to;
        let as_stand_in = send.as_stand_in;
        let missed = send.missed.to_vec();
        let call = |role, body, callback: Arc<dyn OnReply>| {
            let coordinator = &write.coordinator;
            let deadline = write.deadline;
            let created_us = coordinator.clock.wall_us();
            let apply = RelayedApply { created_us, missed, as_stand_in, id, role };
            let request = PeerRequest::ApplyRelayed(Box::new(apply));
            coordinator.call_with_callback(&write.plan, to, request, body, deadline, callback);
        };
        if to == self.relay {
            let role = RelayRole::Relay { receivers: self.receivers.to_vec() };
            call(role, Body::from_iter([self.rows.clone()]), Arc::<WriteInFlight>::clone(write));
        } else {
            // Without a body, the request never waits on the narrow connection for large rows.
            let role = RelayRole::Receiver { is_large: self.is_large };
            call(role, Body::new(), Arc::new(ReceiverCall { relayed: Arc::clone(self), send }));
        }
    }
}

/// The request to a receiver.
struct ReceiverCall {
    relayed: Arc<RelayedWrite>,
    send: SendTo,
}

impl OnReply for ReceiverCall {
    fn on_reply(self: Arc<Self>, receiver: HostId, outcome: Result<PeerReply, CallError>) {
        let RelayedWrite { ref write, relay, ref rows, is_large, sent_at, .. } = *self.relayed;
        let coordinator = &write.coordinator;
        let path = RelayPath { relay, receiver, is_large };
        let paths = &coordinator.writes.relays.paths;
        match outcome.as_ref().map(|reply| &reply.answer) {
            Ok(PeerAnswer::NotRelayed) => {
                plant!(coordinator.faults, TrustRelay, {
                    return write.event(|op| op.on_acknowledged(receiver));
                });
                let retry_at = sent_at + coordinator.timeouts.write * PAUSE_TIMEOUTS;
                paths.lock().on_failed(path, sent_at, retry_at);
                coordinator.counters.relay_resends.increment();
                return write.send(self.send.clone(), rows);
            }
            Ok(PeerAnswer::Applied) => {
                paths.lock().on_arrived(path, sent_at);
                coordinator.counters.relayed_copies.increment();
            }
            _ => {}
        }
        Arc::clone(write).on_reply(receiver, outcome);
    }
}
