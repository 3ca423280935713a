//! What an operator should look after among the members, a sentence each, with the command that does it.
//!
//! Callers: the log of `membership`, `/ready` and the status of `admin`. Pure.

use std::collections::{BTreeMap, BTreeSet};

use ring::{HostId, StoreId, Strategy};
use schema::{ClusterMetadata, Member};

use crate::cluster::{Cluster, Seed};

/// The cluster as one node knows it.
#[derive(Debug)]
pub struct Remarks<'a> {
    value: &'a ClusterMetadata,
    me: HostId,
    alive: BTreeSet<HostId>,
    /// Those of its configuration, by name.
    seeds: BTreeMap<String, Seed>,
}

impl<'a> Remarks<'a> {
    /// Of the node that knows `cluster`, under these metadata.
    pub fn of(cluster: &Cluster, value: &'a ClusterMetadata) -> Self {
        let alive = BTreeSet::clone(&cluster.alive());
        Self { value, me: cluster.me(), alive, seeds: cluster.seeds() }
    }

    /// Members that lack their share or their vote.
    pub fn on_members(&self) -> Vec<String> {
        let successors = self.successors().flat_map(|(old, new)| {
            let place = format!(
                "{} has a new identity: if the old one's disk is lost, `starling remove {}` gives it \
                 that node's place",
                new.internode, old.host
            );
            let has_lost_vote = self.votes(old) && !self.votes(new);
            [Some(place), has_lost_vote.then(|| lost_vote(old.store, new))]
        });
        let votes = self.unheld_votes().zip(self.without_vote());
        let votes = votes.map(|(old, new)| lost_vote(old, new));
        self.own_share().into_iter().chain(successors.flatten()).chain(votes).collect()
    }

    /// Seeds and keyspaces that no longer fit the members.
    pub fn on_settings(&self) -> Vec<String> {
        self.former_seeds().into_iter().chain(self.simple_keyspaces()).collect()
    }

    fn own_share(&self) -> Option<String> {
        self.value.member(self.me)?;
        let waits = self.value.stays(self.me) && !self.value.owns_partitions(self.me);
        waits.then(|| "this node coordinates requests and owns no partitions yet".to_owned())
    }

    /// Members that are down and not removed, each with a live one at its address.
    fn successors(&self) -> impl Iterator<Item = (&Member, &Member)> {
        let members = || self.value.members.iter();
        let is_down = |it: &&Member| !self.alive.contains(&it.host) && !self.value.is_lost(it.host);
        members().filter(is_down).filter_map(move |old| {
            let is_there =
                |new: &&Member| new.internode == old.internode && self.alive.contains(&new.host);
            Some((old, members().find(is_there)?))
        })
    }

    fn votes(&self, member: &Member) -> bool {
        self.value.acceptors.now().contains(member.store)
    }

    /// The stores that vote and that no member has: it has another one by now, or has not registered yet.
    fn unheld_votes(&self) -> impl Iterator<Item = StoreId> {
        let is_held = |store: &StoreId| self.value.members.iter().any(|it| it.store == *store);
        self.value.acceptors.now().as_slice().iter().copied().filter(move |it| !is_held(it))
    }

    /// Who could take a vote, configured seeds first.
    fn without_vote(&self) -> impl Iterator<Item = &Member> {
        let can = |it: &&Member| {
            self.alive.contains(&it.host) && self.value.stays(it.host) && !self.votes(it)
        };
        let mut members: Vec<_> = self.value.members.iter().filter(can).collect();
        members.sort_by_key(|member| !self.seeds.values().any(|seed| is_at(seed, member)));
        members.into_iter()
    }

    fn former_seeds(&self) -> Option<String> {
        let is_member = |seed: &Seed| self.value.members.iter().any(|member| is_at(seed, member));
        let former = self.seeds.iter().filter(|(_, seed)| !is_member(seed));
        let former: Vec<_> = former.map(|(name, _)| name.as_str()).collect();
        // While the cluster is being formed its seeds have not all registered.
        (!former.is_empty() && self.unheld_votes().next().is_none()).then(|| {
            format!(
                "cluster.seeds names nodes that are no members ({}): new nodes find the cluster by \
                 that list, so name members in it",
                former.join(", ")
            )
        })
    }

    fn simple_keyspaces(&self) -> Option<String> {
        let owners = self.value.members.iter().filter(|member| self.value.stays(member.host));
        let datacenters: BTreeSet<_> = owners.map(|member| &member.datacenter).collect();
        let mut keyspaces = self.value.schema.keyspaces.values();
        let simple = keyspaces.find(|it| matches!(it.strategy, Strategy::Simple { .. }))?;
        (datacenters.len() > 1).then(|| {
            format!(
                "keyspace {} is replicated by SimpleStrategy, which knows no data centers: its copies \
                 lie in all {}, and LOCAL levels may fail; ALTER it to NetworkTopologyStrategy",
                simple.name,
                datacenters.len()
            )
        })
    }
}

/// Whether a seed is this member: a proxy may stand at the address that the configuration names.
fn is_at(seed: &Seed, member: &Member) -> bool {
    seed.host == Some(member.host) || seed.address == member.internode
}

fn lost_vote(old: StoreId, new: &Member) -> String {
    let Member { internode, store, .. } = new;
    format!(
        "store {old} is gone and cannot vote on cluster metadata: `starling seed replace {old} \
         {store}` gives its vote to {internode}"
    )
}

#[cfg(test)]
mod tests {
    use schema::testing::{after, founded, host, keyspace, member};
    use schema::{Leaving, MetadataChange};

    use super::*;

    /// Four members, of which three vote, after these changes.
    fn cluster(changes: &[MetadataChange]) -> ClusterMetadata {
        let joins = [2, 3, 4].map(|number| MetadataChange::Join(member(number)));
        after(after(founded(1), &joins), changes)
    }

    /// What the second member says, where these are alive and the first one is the configured seed.
    fn remarks(value: &ClusterMetadata, alive: &[u128]) -> Vec<String> {
        let seed = Seed { address: member(1).internode, host: None };
        let (alive, seeds) = (alive.iter().copied().map(host), [("one:7000".to_owned(), seed)]);
        let remarks = Remarks { value, me: host(2), alive: alive.collect(), seeds: seeds.into() };
        [remarks.on_members(), remarks.on_settings()].concat()
    }

    #[test]
    fn nothing_is_said_of_members_that_are_merely_up_or_down() {
        assert_eq!(remarks(&cluster(&[]), &[1, 2, 3, 4]), [""; 0]);
        assert_eq!(remarks(&cluster(&[]), &[2]), [""; 0]);
    }

    #[test]
    fn a_vote_that_went_with_a_store_is_named_with_who_can_take_it() {
        let renewed = Member { store: StoreId(7), ..member(1) };
        let value = cluster(&[MetadataChange::Join(renewed.clone())]);
        assert_eq!(remarks(&value, &[1, 2, 3, 4]), [lost_vote(member(1).store, &renewed)]);
        assert_eq!(remarks(&value, &[2, 4]), [lost_vote(member(1).store, &member(4))]);
    }

    #[test]
    fn a_new_node_at_the_address_of_a_dead_one_is_told_how_to_take_its_place() {
        for (old, has_vote) in [(member(1), true), (member(4), false)] {
            let new = Member { internode: old.internode, ..member(5) };
            let said = remarks(&cluster(&[MetadataChange::Join(new.clone())]), &[2, 5]);
            assert!(said[0].contains(&format!("`starling remove {}`", old.host)), "{said:?}");
            assert_eq!(said[1..], Vec::from_iter(has_vote.then(|| lost_vote(old.store, &new))));
        }
    }

    #[test]
    fn a_configured_seed_that_has_gone_is_named_and_a_new_node_in_its_place_needs_no_vote() {
        let gone = [
            MetadataChange::ReplaceAcceptor { old: member(1).store, new: member(4).store },
            MetadataChange::SetLeaving {
                host: host(1),
                leaving: Some(Leaving::Lost { accepts_loss: false }),
            },
        ];
        let value = cluster(&gone);
        let said = remarks(&value, &[2, 3]);
        assert!(said.len() == 1 && said[0].contains("no members (one:7000)"), "{said:?}");
        let new = Member { internode: member(1).internode, ..member(5) };
        assert_eq!(remarks(&after(value, &[MetadataChange::Join(new)]), &[2, 3, 5]), [""; 0]);
    }

    #[test]
    fn a_keyspace_that_knows_no_data_centers_is_named_when_there_is_a_second_one() {
        let keyspace = keyspace("app", Strategy::Simple { replication_factor: 2 });
        let value = cluster(&[MetadataChange::CreateKeyspace { keyspace, if_not_exists: false }]);
        assert_eq!(remarks(&value, &[1, 2, 3]), [""; 0]);
        let far = MetadataChange::Join(Member { datacenter: "dc2".to_owned(), ..member(5) });
        let said = remarks(&after(value, &[far]), &[1, 2, 3, 4]);
        assert!(
            said.len() == 1 && said[0].starts_with("keyspace app is replicated by"),
            "{said:?}"
        );
    }
}
