//! Orders the senders of the rows that a node has missed, so that each row travels once.
//!
//! The receiver grants a *turn*. Hinted handoffs share it, and never wait. Batches of the journals'
//! backlogs then hold it one at a time, in order of arrival, and find that most rows are there.
//!
//! Safety never depends on the turn: a sender that cannot ask for it goes ahead.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use parking_lot::Mutex;
use ring::HostId;
use tokio::time::{Instant, sleep};

use super::AntiEntropy;
use crate::peer::{Call, Class, PeerAnswer, PeerRequest, TurnRequest};

/// A sender loses its turn if it has not asked again within this time.
const LAPSE: Duration = Duration::from_secs(10);

/// How often a sender asks while it has the turn. This is also the timeout of a request.
const RENEW_PAUSE: Duration = Duration::from_secs(2);

/// How often a sender asks while it waits.
const WAIT_PAUSE: Duration = Duration::from_millis(100);

/// A waiting sender loses its position in the queue if it has not asked again within this time.
const WAIT_LAPSE: Duration = Duration::from_secs(1);

/// The nodes that send missed rows to this one, or wait to do so.
#[derive(Debug, Default)]
pub(super) struct Turns(Mutex<Senders>);

/// Each sender has the time at which its entry lapses.
#[derive(Debug, Default)]
struct Senders {
    handoffs: BTreeMap<HostId, Instant>,
    backlog: Option<(HostId, Instant)>,
    waiting: Vec<(HostId, Instant)>,
}

impl AntiEntropy {
    /// Handles a peer's request, and returns whether it is granted.
    pub fn grant_turn(&self, from: HostId, request: TurnRequest) -> bool {
        self.turns.0.lock().grant(from, request, self.node.clock.now())
    }

    /// Runs a batch of the backlog for `peer`. Returns `None` if the turn has not come by `until`.
    pub(super) async fn in_turn<T>(
        &self,
        peer: HostId,
        until: Instant,
        batch: impl Future<Output = T>,
    ) -> Option<T> {
        while !self.ask_turn(peer, TurnRequest::Backlog).await {
            if self.node.clock.now() >= until {
                return None;
            }
            sleep(WAIT_PAUSE).await;
        }
        let renewals = async {
            sleep(RENEW_PAUSE).await;
            self.keep_turn(peer, TurnRequest::Backlog).await
        };
        let result = tokio::select! {
            biased;
            result = batch => result,
            never = renewals => match never {},
        };
        self.ask_turn(peer, TurnRequest::EndBacklog).await;
        Some(result)
    }

    /// Takes and renews a turn until the future is dropped.
    pub(in crate::upkeep) async fn keep_turn(&self, peer: HostId, turn: TurnRequest) -> Infallible {
        loop {
            self.ask_turn(peer, turn).await;
            sleep(RENEW_PAUSE).await;
        }
    }

    /// Returns `false` only if the peer has responded that this node must wait.
    pub(in crate::upkeep) async fn ask_turn(&self, peer: HostId, request: TurnRequest) -> bool {
        let Some(snapshot) = self.node.cluster.snapshot() else { return true };
        let call = Call::postcard(PeerRequest::Turn(request), &(), PeerAnswer::Applied);
        let call = call.on(Class::Control).at_epoch(0);
        self.node.peers.call_live(&snapshot, peer, &call, RENEW_PAUSE).await.unwrap_or(true)
    }
}

impl Senders {
    fn grant(&mut self, from: HostId, request: TurnRequest, now: Instant) -> bool {
        self.handoffs.retain(|_, lapse| now < *lapse);
        self.backlog.take_if(|(_, lapse)| now >= *lapse);
        self.waiting.retain(|(_, lapse)| now < *lapse);
        match request {
            TurnRequest::Handoff => _ = self.handoffs.insert(from, now + LAPSE),
            TurnRequest::EndHandoff => _ = self.handoffs.remove(&from),
            TurnRequest::Backlog => return self.grant_backlog(from, now),
            TurnRequest::EndBacklog => _ = self.backlog.take_if(|(host, _)| *host == from),
        }
        true
    }

    fn grant_backlog(&mut self, from: HostId, now: Instant) -> bool {
        let is_next =
            self.handoffs.is_empty() && self.waiting.first().is_none_or(|it| it.0 == from);
        let is_granted = self.backlog.map_or(is_next, |(host, _)| host == from);
        if is_granted {
            self.backlog = Some((from, now + LAPSE));
            self.waiting.retain(|(host, _)| *host != from);
        } else if let Some((_, lapse)) = self.waiting.iter_mut().find(|(host, _)| *host == from) {
            *lapse = now + WAIT_LAPSE;
        } else {
            self.waiting.push((from, now + WAIT_LAPSE));
        }
        is_granted
    }
}

#[cfg(test)]
mod tests {
    use super::TurnRequest::{Backlog, EndBacklog, EndHandoff, Handoff};
    use super::*;

    /// Each step has its second, the sender, the request and the expected response.
    #[expect(clippy::disallowed_methods, reason = "the test needs a start time")]
    fn check(steps: &[(u64, u128, TurnRequest, bool)]) {
        let mut senders = Senders::default();
        let start = Instant::now();
        for (index, &(second, from, request, is_granted)) in steps.iter().enumerate() {
            let from = HostId(uuid::Uuid::from_u128(from));
            let at = Duration::from_secs(second);
            assert_eq!(senders.grant(from, request, start + at), is_granted, "step {index}");
        }
    }

    #[test]
    fn backlogs_alternate_after_all_handoffs() {
        check(&[
            (0, 1, Handoff, true),
            (0, 2, Handoff, true),
            (0, 1, EndHandoff, true),
            (0, 1, Backlog, false),
            (0, 2, EndHandoff, true),
            (0, 2, Backlog, false),
            (0, 1, Backlog, true),
            (0, 3, EndBacklog, true),
            (0, 2, Backlog, false),
            (0, 1, EndBacklog, true),
            (0, 1, Backlog, false),
            (0, 2, Backlog, true),
        ]);
    }

    #[test]
    fn a_sender_that_stops_asking_loses_its_turn_and_its_position() {
        check(&[
            (0, 1, Handoff, true),
            (9, 2, Backlog, false),
            (10, 3, Backlog, true),
            (15, 3, Backlog, true),
            (24, 2, Backlog, false),
            (25, 2, Backlog, true),
        ]);
    }
}
