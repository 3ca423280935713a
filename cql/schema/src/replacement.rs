//! The rules by which a new member replaces one that has lost its disk, its *predecessor*.
//!
//! ```text
//! standby --predecessor is removed--> takes its ring partitions and its vote --moves end--> done
//!    `----predecessor returns-------> an ordinary new member, or no member if it is down
//! ```
//!
//! A standby owns nothing, so no data moves before that decision. The server's
//! `membership/replacement` proposes the steps.

use std::collections::BTreeMap;

use ring::HostId;
use serde::{Deserialize, Serialize};

use super::change::ChangeError;
use super::layout::Layout;
use super::moves;
use super::value::{ClusterMetadata, Member};

/// The part of the metadata that replacements need.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Replacements {
    names: BTreeMap<HostId, String>,
    /// The predecessor of each new member, until the replacement is complete.
    predecessors: BTreeMap<HostId, HostId>,
}

/// A change of [`Replacements`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ReplacementChange {
    /// Records or removes the name of a member.
    SetName(HostId, Option<String>),
    /// Registers a new node as a standby.
    StandBy {
        /// The new node.
        member: Member,
        /// Its name.
        name: Option<String>,
        /// The member that it may replace.
        predecessor: HostId,
        /// Earlier standbys that have lost their disks too. They are removed.
        abandoned: Vec<HostId>,
    },
    /// Makes a standby an ordinary new member.
    Release(HostId),
    /// Removes a standby that owns no ring partition. This change is never sent to another node.
    Forget(HostId),
}

impl ClusterMetadata {
    /// Returns whether any member has recorded a name or a predecessor.
    pub fn records_replacements(&self) -> bool {
        self.replacements != Replacements::default()
    }

    /// Returns the name that a member has recorded.
    pub fn name_of(&self, host: HostId) -> Option<&str> {
        self.replacements.names.get(&host).map(String::as_str)
    }

    /// Returns the node that `host` replaces or may replace, until `host` has its rows.
    pub fn predecessor_of(&self, host: HostId) -> Option<HostId> {
        self.replacements.predecessors.get(&host).copied()
    }

    /// Returns whether a member waits for the removal of its predecessor.
    pub fn is_standby(&self, host: HostId) -> bool {
        self.predecessor_of(host)
            .is_some_and(|old| self.member(old).is_some() && !self.is_lost(old))
    }

    /// Returns whether a member was removed, and another one is taking its place.
    pub fn is_being_replaced(&self, host: HostId) -> bool {
        self.is_lost(host) && self.replacements.predecessors.values().any(|old| *old == host)
    }

    /// Returns whether a member still lacks some of its first ring partitions.
    pub fn is_joining(&self, host: HostId) -> bool {
        !self.owns_partitions(host) && self.layouts.iter().any(|layout| layout.names(host))
    }
}

impl ReplacementChange {
    pub(super) fn apply(&self, next: &mut ClusterMetadata) -> Result<(), ChangeError> {
        match self {
            Self::SetName(host, name) => {
                next.replacements.names.remove(host);
                next.replacements.names.extend(name.clone().map(|name| (*host, name)));
                Ok(())
            }
            Self::StandBy { member, .. } if next.member(member.host).is_some() => Ok(()),
            Self::StandBy { member, name, predecessor, abandoned } => {
                for &host in abandoned {
                    forget_standby(next, host);
                }
                next.replacements.names.extend(name.clone().map(|name| (member.host, name)));
                next.replacements.predecessors.insert(member.host, *predecessor);
                moves::join(next, member)
            }
            Self::Release(host) => {
                let standby = next.member(*host).filter(|_| next.is_standby(*host));
                let Some(member) = standby.cloned() else { return Ok(()) };
                next.replacements.predecessors.remove(host);
                moves::join(next, &member)
            }
            Self::Forget(host) => {
                forget_standby(next, *host);
                Ok(())
            }
        }
    }
}

/// Removes a standby that owns no ring partition. After a cancelled replacement, it may have a vote
/// and standbys of its own. Both pass to its predecessor.
fn forget_standby(next: &mut ClusterMetadata, host: HostId) {
    let Some(standby) = next.member(host) else { return };
    let Some(old) = next.predecessor_of(host).and_then(|old| next.member(old)) else { return };
    if next.is_lost(old.host) || next.layouts.iter().any(|layout| layout.names(host)) {
        return;
    }
    let predecessor = old.host;
    if let Ok(acceptors) = next.acceptors.replaced(standby.store, old.store, next.epoch + 1) {
        next.acceptors = acceptors;
    }
    if next.is_free(host) {
        moves::forget_member(next, host);
        let orphans = next.replacements.predecessors.values_mut().filter(|it| **it == host);
        orphans.for_each(|it| *it = predecessor);
    }
}

/// Gives the vote and the ring partitions of a member that has just been removed to its standby.
/// Returns `false` if the ring needs a new plan instead.
pub(super) fn hand_over(next: &mut ClusterMetadata, host: HostId) -> bool {
    let Some(old) = next.member(host).cloned() else { return false };
    let is_waiting =
        |it: &&Member| next.predecessor_of(it.host) == Some(host) && next.stays(it.host);
    let standbys: Vec<Member> = next.members.iter().filter(is_waiting).cloned().collect();
    let rank = |it: &&Member| {
        (it.datacenter == old.datacenter, next.name_of(it.host) == next.name_of(host))
    };
    let Some(new) = standbys.iter().max_by_key(rank) else { return false };
    if let Ok(acceptors) = next.acceptors.replaced(old.store, new.store, next.epoch + 1) {
        next.acceptors = acceptors;
    }
    let goal = &next.layouts[usize::from(next.goal())];
    let is_alike = new.datacenter == old.datacenter
        && new.rack == old.rack
        && next.weight_of(new.host) == next.weight_of(host);
    if !is_alike || standbys.len() > 1 || !goal.names(host) {
        return false;
    }
    let mut owners = goal.owners.clone();
    for owner in owners.iter_mut().flat_map(|it| &mut it.hosts).filter(|it| **it == host) {
        *owner = new.host;
    }
    next.layouts.push(Layout::new(owners));
    true
}

/// Removes the complete replacements, and the names of former members.
pub(super) fn forget_finished(next: &mut ClusterMetadata) {
    let mut kept = std::mem::take(&mut next.replacements);
    let is_member = |host: HostId| next.member(host).is_some();
    kept.names.retain(|host, _| is_member(*host));
    kept.predecessors
        .retain(|new, old| is_member(*new) && (is_member(*old) || next.is_joining(*new)));
    next.replacements = kept;
}

#[cfg(test)]
mod tests {
    use ring::register::ChangeId;

    use super::*;
    use crate::testing::{after, create_keyspace, formed, golden, host, member};
    use crate::{ChangeDeclined, Leaving, MetadataChange};

    fn stand_by(number: u8, predecessor: u128, abandoned: &[HostId]) -> MetadataChange {
        MetadataChange::Replacement(ReplacementChange::StandBy {
            member: Member { rack: member(3).rack, ..member(number) },
            name: Some("db".to_owned()),
            predecessor: host(predecessor),
            abandoned: abandoned.to_vec(),
        })
    }

    fn remove(number: u128) -> MetadataChange {
        let leaving = Some(Leaving::Lost { accepts_loss: false });
        MetadataChange::SetLeaving { host: host(number), leaving }
    }

    /// Three replicas, and member 4 as the standby of member 3.
    fn waiting() -> ClusterMetadata {
        after(formed(), &[create_keyspace("app", 3), stand_by(4, 3, &[])])
    }

    /// Checks that a member ends with exactly the ring partitions and the vote of member 3.
    fn assert_takes_over(value: ClusterMetadata, number: u8) {
        let Member { host: new, store, .. } = member(number);
        let value = after(value, &[MetadataChange::Ready { store, partitions: (0..8).collect() }]);
        assert!(value.predecessor_of(new).is_some() && value.acceptors.now().contains(store));
        let partitions = (0..8).map(|partition| (partition, value.epoch)).collect();
        let value = after(value, &[MetadataChange::Complete { store, partitions }]);
        assert_eq!(value.predecessor_of(new), None);
        assert_eq!(value.members.len(), 3);
        let before = formed().layouts[0].owners[0].hosts.clone();
        let expected = before.into_iter().map(|it| if it == host(3) { new } else { it });
        assert_eq!(value.layouts[0].owners[0].hosts, expected.collect::<Vec<_>>());
    }

    #[test]
    fn a_standby_owns_nothing_until_its_predecessor_is_removed_or_returns() {
        assert!(waiting().is_settled() && !waiting().lacks_share(host(4)));
        assert_takes_over(after(waiting(), &[remove(3)]), 4);
        let release = MetadataChange::Replacement(ReplacementChange::Release(host(4)));
        assert!(after(waiting(), &[release]).is_joining(host(4)));
    }

    #[test]
    fn the_new_disk_may_be_lost_too() {
        assert_takes_over(after(waiting(), &[stand_by(5, 3, &[host(4)]), remove(3)]), 5);
        assert_takes_over(after(waiting(), &[remove(3), stand_by(5, 4, &[]), remove(4)]), 5);
    }

    #[test]
    fn only_a_standby_without_ring_partitions_is_forgotten() {
        let forget = |number| MetadataChange::Replacement(ReplacementChange::Forget(host(number)));
        let stay = MetadataChange::SetLeaving { host: host(3), leaving: None };
        let cancelled = after(waiting(), &[remove(3), stand_by(5, 4, &[]), stay.clone()]);
        let value = after(cancelled, &[forget(4), forget(5)]);
        assert_eq!(value.members, formed().members);
        assert_eq!(value.acceptors.now(), formed().acceptors.now());

        let store = member(4).store;
        let ready = MetadataChange::Ready { store, partitions: vec![0] };
        let joint = after(waiting(), &[remove(3), ready]);
        let complete = MetadataChange::Complete { store, partitions: vec![(0, joint.epoch)] };
        for value in [after(waiting(), &[remove(3)]), after(joint, &[complete, stay])] {
            assert_eq!(forget(4).apply(&value, ChangeId(0)), Err(ChangeDeclined::Nothing));
        }
    }

    #[test]
    fn format_12_is_stable() {
        let eleventh = golden(include_str!("../golden/metadata-11.hex"));
        let mut value = ClusterMetadata::decode(&eleventh).unwrap();
        value.replacements.names.insert(host(2), "db".to_owned());
        value.replacements.predecessors.insert(host(2), host(3));
        let added = golden(concat!(
            "011000000000000000000000000000000002026462",
            "011000000000000000000000000000000002",
            "1000000000000000000000000000000003",
        ));
        let bytes = [&[12], &eleventh[1..], &added[..]].concat();
        assert_eq!(hex::encode(value.encode()), hex::encode(&bytes));
        assert_eq!(ClusterMetadata::decode(&bytes), Ok(value));
    }
}
