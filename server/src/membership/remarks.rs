//! Membership warnings for operators. Each is one sentence and names the command that fixes it.
//!
//! This module is pure. The warnings appear in the log, in `/ready` and in the admin status.

use std::collections::{BTreeMap, BTreeSet};

use ring::{HostId, StoreId, Strategy};
use schema::{ClusterMetadata, Member};

use crate::cluster::{Cluster, Seed};

/// One node's view of the cluster, from which the warnings are derived.
#[derive(Debug)]
pub struct MembershipWarnings<'a> {
    value: &'a ClusterMetadata,
    me: HostId,
    alive: BTreeSet<HostId>,
    /// The names that the members have reported.
    names: BTreeMap<HostId, String>,
    /// The seeds in this node's configuration, by name.
    seeds: BTreeMap<String, Seed>,
}

impl<'a> MembershipWarnings<'a> {
    /// Captures the state of `cluster` together with the metadata `value`.
    pub fn of(cluster: &Cluster, value: &'a ClusterMetadata) -> Self {
        let alive = BTreeSet::clone(&cluster.alive());
        let hosts = value.members.iter().map(|member| member.host);
        let names = hosts.filter_map(|host| Some((host, cluster.history_of(host).name?))).collect();
        Self { value, me: cluster.me(), alive, names, seeds: cluster.seeds() }
    }

    /// Returns warnings about members that lack ring partitions or a vote in the register.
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
        let mut remarks: Vec<_> =
            self.own_share().into_iter().chain(successors.flatten()).collect();
        // While the cluster is forming, some seeds have not registered yet.
        if self.value.is_formed() {
            remarks.extend(votes);
        }
        remarks
    }

    /// Returns warnings about seeds and keyspaces that no longer match the membership.
    pub fn on_settings(&self) -> Vec<String> {
        let seeds = self.former_seeds().into_iter().chain(self.too_few_votes());
        seeds.chain(self.simple_keyspaces()).chain(self.shared_client_address()).collect()
    }

    /// Warns if two running nodes give drivers the same address, as after copying a configuration.
    fn shared_client_address(&self) -> Option<String> {
        let mut seen = BTreeMap::new();
        let mut live = self.value.members.iter().filter(|member| self.alive.contains(&member.host));
        live.find_map(|Member { cql, internode, .. }| {
            let other = seen.insert(*cql, *internode).filter(|other| other != internode)?;
            Some(format!(
                "{other} and {internode} both advertise {cql}, so drivers see one node: change \
                 cql.advertise or cql.advertise_port"
            ))
        })
    }

    /// Warns if fewer nodes vote than are configured as seeds, as after growth from one node.
    pub(super) fn too_few_votes(&self) -> Option<String> {
        let is_seed = |it: &&Member| {
            !self.value.leaving.contains_key(&it.host)
                && self.seeds.values().any(|seed| is_at(seed, it))
        };
        let seeds = self.value.members.iter().filter(is_seed);
        let seeds: BTreeSet<_> = seeds.map(|member| member.internode.to_string()).collect();
        let voters = self.value.acceptors.now().as_slice().len();
        let count = [5, 3].into_iter().find(|count| voters < *count && *count <= seeds.len())?;
        let nodes = seeds.into_iter().take(count).collect::<Vec<_>>().join(" ");
        Some(format!(
            "only {voters} of {count} seeds can vote on schema and membership changes: run \
             `starling seed set {nodes}`"
        ))
    }

    fn own_share(&self) -> Option<String> {
        self.value.member(self.me)?;
        let waits = self.value.stays(self.me) && !self.value.owns_partitions(self.me);
        waits.then(|| "this node coordinates requests and owns no partitions yet".to_owned())
    }

    /// Pairs each member that is down but not removed with a live member that may be its new
    /// identity: its standby, one at its address, or a joining one with its name.
    pub(super) fn successors(&self) -> impl Iterator<Item = (&Member, &Member)> {
        let members = || self.value.members.iter();
        let is_down = |it: &&Member| !self.alive.contains(&it.host) && !self.value.is_lost(it.host);
        members().filter(is_down).filter_map(move |old| {
            let name = self.names.get(&old.host);
            let is_there = |new: &&Member| {
                let has_name = name.is_some() && self.names.get(&new.host) == name;
                self.alive.contains(&new.host)
                    && !self.value.is_lost(new.host)
                    && match self.value.predecessor_of(new.host) {
                        Some(predecessor) => predecessor == old.host,
                        None => {
                            new.internode == old.internode
                                || (has_name && self.value.is_joining(new.host))
                        }
                    }
            };
            Some((old, members().find(is_there)?))
        })
    }

    fn votes(&self, member: &Member) -> bool {
        self.value.acceptors.now().contains(member.store)
    }

    /// Returns the acceptors that are no member's store. Their node has a new store id or has not
    /// registered yet.
    fn unheld_votes(&self) -> impl Iterator<Item = StoreId> {
        let is_held = |store: &StoreId| self.value.members.iter().any(|it| it.store == *store);
        self.value.acceptors.now().as_slice().iter().copied().filter(move |it| !is_held(it))
    }

    /// Returns the members that could become acceptors, configured seeds first.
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
        // While the cluster is forming, some seeds have not registered yet.
        (!former.is_empty() && self.unheld_votes().next().is_none()).then(|| {
            format!(
                "cluster.seeds names nodes that are not members ({}): new nodes use that list to \
                 find the cluster, so replace them with members",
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
                "keyspace {} is replicated by SimpleStrategy, which ignores data centers: its \
                 replicas span all {}, and LOCAL consistency levels may fail; ALTER it to \
                 NetworkTopologyStrategy",
                simple.name,
                datacenters.len()
            )
        })
    }
}

/// Returns whether a seed is this member. The host id is checked too, because the configured
/// address may be a proxy.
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
    use schema::testing::{after, create_keyspace, founded, host, member};
    use schema::{Leaving, MetadataChange};

    use super::*;

    /// Returns metadata with four members, three of them acceptors, after `changes`.
    fn cluster(changes: &[MetadataChange]) -> ClusterMetadata {
        let joins = [2, 3, 4].map(|number| MetadataChange::Join(member(number)));
        after(after(founded(1), &joins), changes)
    }

    /// Returns the warnings of member 2, given the live members and with member 1 as the only seed.
    fn remarks(value: &ClusterMetadata, alive: &[u128]) -> Vec<String> {
        let seed = Seed { address: member(1).internode, host: None };
        let alive = alive.iter().copied().map(host);
        let seeds = [("one:7000".to_owned(), seed)];
        let remarks = MembershipWarnings {
            value,
            me: host(2),
            alive: alive.collect(),
            names: BTreeMap::new(),
            seeds: seeds.into(),
        };
        [remarks.on_members(), remarks.on_settings()].concat()
    }

    #[test]
    fn members_that_are_merely_up_or_down_cause_no_warning() {
        assert_eq!(remarks(&cluster(&[]), &[1, 2, 3, 4]), [""; 0]);
        assert_eq!(remarks(&cluster(&[]), &[2]), [""; 0]);
    }

    #[test]
    fn a_lost_acceptor_is_reported_with_a_replacement() {
        let renewed = Member { store: StoreId(7), ..member(1) };
        let value = cluster(&[MetadataChange::Join(renewed.clone())]);
        assert_eq!(remarks(&value, &[1, 2, 3, 4]), [lost_vote(member(1).store, &renewed)]);
        assert_eq!(remarks(&value, &[2, 4]), [lost_vote(member(1).store, &member(4))]);
    }

    #[test]
    fn a_new_node_at_a_down_members_address_is_reported_as_its_replacement() {
        for (old, has_vote) in [(member(1), true), (member(4), false)] {
            let new = Member { internode: old.internode, ..member(5) };
            let said = remarks(&cluster(&[MetadataChange::Join(new.clone())]), &[2, 5]);
            assert!(said[0].contains(&format!("`starling remove {}`", old.host)), "{said:?}");
            assert_eq!(said[1..], Vec::from_iter(has_vote.then(|| lost_vote(old.store, &new))));
        }
    }

    #[test]
    fn a_removed_seed_is_reported_until_a_new_node_takes_its_address() {
        let gone = [
            MetadataChange::ReplaceAcceptor { old: member(1).store, new: member(4).store },
            MetadataChange::SetLeaving {
                host: host(1),
                leaving: Some(Leaving::Lost { accepts_loss: false }),
            },
        ];
        let value = cluster(&gone);
        let said = remarks(&value, &[2, 3]);
        assert!(said.len() == 1 && said[0].contains("not members (one:7000)"), "{said:?}");
        let new = Member { internode: member(1).internode, ..member(5) };
        assert_eq!(remarks(&after(value, &[MetadataChange::Join(new)]), &[2, 3, 5]), [""; 0]);
    }

    #[test]
    fn a_simple_strategy_keyspace_is_reported_once_there_are_two_data_centers() {
        let value = cluster(&[create_keyspace("app", 2)]);
        assert_eq!(remarks(&value, &[1, 2, 3]), [""; 0]);
        let far = MetadataChange::Join(Member { datacenter: "dc2".to_owned(), ..member(5) });
        let said = remarks(&after(value, &[far]), &[1, 2, 3, 4]);
        assert!(
            said.len() == 1 && said[0].starts_with("keyspace app is replicated by"),
            "{said:?}"
        );
    }

    #[test]
    fn live_members_with_one_client_address_are_reported() {
        let value = cluster(&[MetadataChange::Join(Member { cql: member(1).cql, ..member(2) })]);
        let mut warnings = MembershipWarnings::of(&Cluster::new(member(1).host), &value);
        assert_eq!(warnings.shared_client_address(), None);
        warnings.alive.insert(member(2).host);
        assert!(warnings.on_settings().concat().contains("drivers see one node"));
    }
}
