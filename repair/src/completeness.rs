//! Bounds on the writes that a replica may lack, derived from complete rounds of anti-entropy.
//!
//! After a complete round, the peer has every write that the node had when the round began. Either
//! of the two may know the time of a direction. All times are in microseconds since the Unix epoch.

use std::collections::BTreeMap;

use ring::HostId;
use serde::{Deserialize, Serialize};

/// What a node knows about the ring partitions that it shares with one peer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Completeness {
    /// The peer has every write that this node had at this time.
    pub sent_us: Option<i64>,
    /// This node has every write that the peer had at this time.
    pub received_us: Option<i64>,
}

/// What a node knows about each peer with which it shares ring partitions.
pub type CompletenessByPeer = BTreeMap<HostId, Completeness>;

/// Returns the time up to which `replica` has every write that any of `nodes` had, or `None` if
/// that is unknown. It is `now_us` if none of them shares a ring partition with `replica`.
pub fn complete_as_of_us(
    replica: HostId,
    nodes: &BTreeMap<HostId, &CompletenessByPeer>,
    now_us: i64,
) -> Option<i64> {
    let of_pairs = nodes.iter().filter_map(|(node, peers)| {
        let received_us = nodes.get(&replica).and_then(|peers| peers.get(node)?.received_us);
        Some(peers.get(&replica)?.sent_us.max(received_us))
    });
    // `None` is less than any time, so one unknown pair makes the result unknown.
    of_pairs.min().unwrap_or(Some(now_us))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_is_as_complete_as_its_oldest_pair_whichever_side_knows_it() {
        let [a, b, c, d] = [1, 2, 3, 4].map(|number| HostId(uuid::Uuid::from_u128(number)));
        let known = |sent_us, received_us| Completeness { sent_us, received_us };
        let of_a = [(b, known(Some(50), Some(40))), (c, known(Some(30), Some(30)))].into();
        let of_b = [(a, known(Some(10), None)), (c, known(Some(20), None))].into();
        let of_c = [(a, known(None, None)), (b, known(None, None))].into();
        let times = |nodes: &[(HostId, &CompletenessByPeer)]| {
            [a, b, c, d].map(|host| complete_as_of_us(host, &nodes.iter().copied().collect(), 99))
        };
        let all = [(a, &of_a), (b, &of_b), (c, &of_c)];
        assert_eq!(times(&all), [Some(30), None, Some(20), Some(99)]);
        assert_eq!(times(&all[..2]), [Some(40), Some(50), Some(20), Some(99)]);
        assert_eq!(times(&all[1..2]), [Some(10), Some(99), Some(20), Some(99)]);
    }
}
