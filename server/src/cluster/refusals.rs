//! Running nodes that cannot take part in the cluster, and the reasons.
//!
//! A handshake fails if the nodes belong to different clusters. A node that passes the handshake
//! may still be unable to register, for example in another rack. It then gossips the obstacle.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::Cluster;

/// The maximum number of addresses. The oldest entry makes room for a new one.
const ADDRESSES_MAX: usize = 64;

/// The maximum length of a reason, which may come from another machine.
const REASON_CHARS_MAX: usize = 300;

/// How long a refusal is reported. A node that keeps running tries again sooner.
const REPORTED_FOR: Duration = Duration::from_secs(30);

/// The direction and cause of a refusal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RefusalKind {
    /// The other node runs a release that this one cannot work with.
    Outdated,
    /// This node refused the other node's handshake.
    ByThisNode,
    /// The other node refused this node's handshake.
    ByPeer,
    /// The other node reports that it cannot register with the cluster.
    CannotRegister,
}

/// The latest refusal of each kind for each internode address.
#[derive(Debug, Default)]
pub struct Refusals(Mutex<Entries>);

type Entries = BTreeMap<(SocketAddr, RefusalKind), (String, Instant)>;

impl Refusals {
    /// Records a refusal. Returns its description if it is not a repetition.
    pub fn note(
        &self,
        address: SocketAddr,
        kind: RefusalKind,
        reason: &str,
        now: Instant,
    ) -> Option<String> {
        let printable = reason.chars().filter(|it| !it.is_control());
        let reason: String = printable.take(REASON_CHARS_MAX).collect();
        let mut entries = self.0.lock();
        let before = entries.insert((address, kind), (reason.clone(), now));
        if entries.len() > ADDRESSES_MAX
            && let Some((&oldest, _)) = entries.iter().min_by_key(|(_, (_, at))| *at)
        {
            entries.remove(&oldest);
        }
        let is_repeated = before.is_some_and(|(was, at)| was == reason && now < at + REPORTED_FOR);
        (!is_repeated).then(|| describe(address, kind, &reason))
    }

    /// Forgets a refusal that no longer applies.
    pub fn clear(&self, address: SocketAddr, kind: RefusalKind) {
        self.0.lock().remove(&(address, kind));
    }

    /// Returns the reason if the node at `address` has recently refused a handshake.
    pub fn by_peer(&self, address: SocketAddr, now: Instant) -> Option<String> {
        let entries = self.0.lock();
        let (reason, at) = entries.get(&(address, RefusalKind::ByPeer))?;
        (now < *at + REPORTED_FOR).then(|| reason.clone())
    }

    /// Describes the recent refusals, with one sentence per address.
    pub fn recent(&self, now: Instant) -> Vec<String> {
        let mut sentences = BTreeMap::new();
        for (&(address, kind), (reason, at)) in self.0.lock().iter() {
            if now < *at + REPORTED_FOR {
                sentences.entry(address).or_insert_with(|| describe(address, kind, reason));
            }
        }
        sentences.into_values().collect()
    }
}

impl Cluster {
    /// Describes a running member or seed of an unsupported release, if this node must not write
    /// anything that such a release cannot read. That is so if the live nodes do not outnumber
    /// those nodes, or if one of them is live itself: it then gets data through nodes of 0.1.7.
    pub fn outdated_obstacle(&self, now: Instant) -> Option<String> {
        let mut outdated = self.refusals.0.lock().clone();
        outdated.retain(|(address, kind), (_, at)| {
            *kind == RefusalKind::Outdated
                && now < *at + REPORTED_FOR
                && self.contacts().contains(address)
        });
        let (reason, _) = outdated.values().next()?;
        let (snapshot, alive) = (self.snapshot(), self.alive());
        let is_relayed = snapshot.iter().flat_map(|it| &it.value.members).any(|member| {
            alive.contains(&member.host)
                && outdated.contains_key(&(member.internode, RefusalKind::Outdated))
        });
        (is_relayed || outdated.len() >= alive.len()).then(|| reason.clone())
    }
}

fn describe(address: SocketAddr, kind: RefusalKind, reason: &str) -> String {
    match kind {
        RefusalKind::Outdated => reason.to_owned(),
        RefusalKind::ByThisNode => format!("refused a connection from {address}: {reason}"),
        RefusalKind::ByPeer => format!("{address} refused a connection from this node: {reason}"),
        RefusalKind::CannotRegister => {
            format!("{address} is running but cannot join the cluster; it reports: {reason}")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::{Clock as _, SystemClock};

    fn address(port: u16) -> SocketAddr {
        ([10, 0, 0, 1], port).into()
    }

    #[test]
    fn an_outdated_contact_is_an_obstacle_until_it_stops_or_is_outnumbered() {
        let [me, other] = [1, 2].map(|number| schema::testing::member(number).host);
        let cluster = Cluster::new(me);
        let now = SystemClock.now();
        cluster.refusals().note(address(1), RefusalKind::Outdated, "old", now);
        assert_eq!(cluster.outdated_obstacle(now), None, "it is a stranger");
        cluster.note_seed("seed", address(1));
        assert_eq!(cluster.outdated_obstacle(now).as_deref(), Some("old"));
        assert_eq!(cluster.outdated_obstacle(now + REPORTED_FOR), None);
        cluster.set_alive([other].into());
        assert_eq!(cluster.outdated_obstacle(now), None);
    }

    #[test]
    fn a_refusal_is_logged_once_and_reported_while_it_repeats() {
        let refusals = Refusals::default();
        let now = SystemClock.now();
        let note = |now| refusals.note(address(1), RefusalKind::ByPeer, "other\ncluster", now);
        let sentence = "10.0.0.1:1 refused a connection from this node: othercluster";
        assert_eq!([note(now), note(now)], [Some(sentence.to_owned()), None]);
        assert_eq!(refusals.recent(now), [sentence]);
        assert_eq!(refusals.recent(now + REPORTED_FOR), [""; 0]);
        assert!(refusals.by_peer(address(1), now).is_some());
        assert_eq!(refusals.by_peer(address(1), now + REPORTED_FOR), None);
        refusals.clear(address(1), RefusalKind::ByPeer);
        assert_eq!(refusals.by_peer(address(1), now), None);
    }

    #[test]
    fn many_long_refusals_take_bounded_memory() {
        let refusals = Refusals::default();
        let now = SystemClock.now();
        for port in 0..640 {
            refusals.note(address(port), RefusalKind::ByThisNode, &"x".repeat(3_000), now);
        }
        let recent = refusals.recent(now);
        assert_eq!(recent.len(), ADDRESSES_MAX);
        assert!(recent.iter().all(|sentence| sentence.len() < REASON_CHARS_MAX + 100));
    }
}
