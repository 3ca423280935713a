//! Lets a node keep its writer id across a clean restart, so that its rows gain no actor.
//!
//! ```text
//! stop    deposit a random ticket with one live peer, the notary, and store it in the stop record
//! start   redeem the ticket; without the notary's approval, the store takes a new writer id
//! ```
//!
//! Invariant: a ticket is redeemed at most once, however many copies of the stop record exist. A
//! notary keeps tickets only in memory, where no disk snapshot can bring one back.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use ring::HostId;

use crate::clock::Random;
use crate::cluster::Cluster;
use crate::peer::{Call, Class, PeerAnswer, PeerRequest, Peers};
use crate::store::commit::CommitHandle;
use crate::store::writer::Ticket;

/// The timeout of a request to a notary.
const WAIT: Duration = Duration::from_secs(1);

/// How many peers a stopping node tries. One that counts as live may have just stopped.
const CANDIDATES_MAX: usize = 3;

/// The tickets that other members have deposited with this node: the latest of each.
#[derive(Debug, Default)]
pub struct Notary(Mutex<BTreeMap<HostId, u64>>);

impl Notary {
    /// Stores a ticket, and forgets those of nodes that are not members. Returns whether it is kept.
    pub fn accept(&self, cluster: &Cluster, host: HostId, number: u64) -> bool {
        let Some(snapshot) = cluster.snapshot() else { return false };
        let mut tickets = self.0.lock();
        tickets.insert(host, number);
        tickets.retain(|host, _| snapshot.member(*host).is_some());
        tickets.contains_key(&host)
    }

    /// Removes a ticket. Returns whether it was there.
    pub fn approve(&self, host: HostId, number: u64) -> bool {
        let mut tickets = self.0.lock();
        let is_known = tickets.get(&host) == Some(&number);
        if is_known {
            tickets.remove(&host);
        }
        is_known
    }
}

/// Deposits a ticket for the next start. Call this before the commit loop stops.
///
/// It prefers a peer in another rack, which is less likely to restart together with this node.
pub async fn deposit(peers: &Peers, commits: &CommitHandle, random: &Random) {
    let cluster = &peers.cluster;
    let alive = peers.cluster.alive();
    let Some(snapshot) = cluster.snapshot() else { return };
    let Some(me) = snapshot.member(cluster.me()) else { return };
    let members = snapshot.value.members.iter();
    let mut candidates: Vec<_> =
        members.filter(|it| it.host != me.host && alive.contains(&it.host)).collect();
    candidates.sort_by_cached_key(|it| {
        (it.datacenter == me.datacenter && it.rack == me.rack, random.next_u64())
    });
    for notary in candidates.into_iter().take(CANDIDATES_MAX) {
        let number = random.next_u64();
        let request = call(PeerRequest::DepositTicket { number });
        if peers.call(notary, &request, WAIT).await == Ok(true) {
            return commits.writer().note_deposit(Ticket { notary: notary.host, number });
        }
    }
}

/// Redeems the ticket of the last stop, if there is one. Call this before the store is confirmed.
pub(super) async fn redeem(peers: &Peers, commits: &CommitHandle) {
    let Some(Ticket { notary, number }) = commits.writer().unredeemed() else { return };
    let Some(snapshot) = peers.cluster.snapshot() else { return };
    let Some(notary) = snapshot.member(notary) else { return };
    if peers.call(notary, &call(PeerRequest::RedeemTicket { number }), WAIT).await == Ok(true) {
        commits.writer().keep();
    }
}

fn call(request: PeerRequest) -> Call<bool> {
    Call::postcard(request, &(), PeerAnswer::Applied).on(Class::Control).at_epoch(0)
}

#[cfg(test)]
mod tests {
    use schema::Snapshot;
    use schema::testing::{formed, member};

    use super::*;

    #[test]
    fn only_the_latest_ticket_of_a_member_is_approved_and_only_once() {
        let notary = Notary::default();
        let cluster = Cluster::new(member(1).host);
        cluster.install(Snapshot::new(formed()).unwrap());
        let accept = |(node, number)| notary.accept(&cluster, member(node).host, number);
        assert_eq!([(2, 7), (2, 8), (99, 8)].map(accept), [true, true, false]);
        let approve = |(node, number)| notary.approve(member(node).host, number);
        assert_eq!([(2, 7), (3, 8), (2, 8), (2, 8)].map(approve), [false, false, true, false]);
    }
}
