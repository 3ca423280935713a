//! The plan of a clone: its first metadata, and the rules for the copies that may take it.
//!
//! ```text
//! file: "starling-clone/1", the plan (postcard), crc32
//! ```

use std::collections::BTreeSet;
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use ring::StoreId;
use ring::register::{Acceptors, RegisterValue as _, Stores, Version};
use schema::{ClusterMetadata, Member, Secret, Secrets};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::clock::Random;
use crate::config::Config;

const MAGIC: &[u8] = b"starling-clone/1";

/// What all copies need to become one cluster. It contains password hashes and a key.
#[derive(Serialize, Deserialize)]
pub struct ClonePlan {
    pub(super) origin: CopyOrigin,
    pub(super) source_addresses: BTreeSet<SocketAddr>,
    metadata: Bytes,
}

/// An internode address whose port may be left out.
#[derive(Debug, Clone, Copy)]
pub struct NodeAddress {
    ip: IpAddr,
    port: Option<u16>,
}

/// The cluster and the time that a copy is from.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct CopyOrigin {
    pub(super) cluster_id: Uuid,
    version: Version,
    time_us: i64,
}

impl ClonePlan {
    pub(super) fn new(
        mut value: ClusterMetadata,
        time_us: i64,
        nodes: &[(NodeAddress, NodeAddress)],
        seeds: &[NodeAddress],
    ) -> Result<Self> {
        ensure!(
            !value.members.iter().any(|member| value.is_lost(member.host)),
            "the source was removing a node: make the copies after that has finished"
        );
        let random = Random::system();
        let origin = CopyOrigin::of(&value, time_us);
        let source_addresses = value.members.iter().map(|member| member.internode).collect();
        value.members = relocate(&value.members, nodes, &random)?;
        let stores = seeds.iter().map(|seed| Ok(seed.find(&value.members)?.store));
        let stores: Vec<_> = stores.collect::<Result<_>>().context("invalid --seed")?;
        value.acceptors = Acceptors::formed(Stores::new(stores)?);
        value.cluster_id =
            uuid::Builder::from_random_bytes(random.next_u128().to_be_bytes()).into_uuid();
        value.secrets =
            Secrets { current: Secret { id: 0, key: random.next_key() }, previous: None };
        value.epoch += 1;
        Ok(Self { origin, source_addresses, metadata: value.encode() })
    }

    /// Returns the content of a plan file.
    pub fn encode(&self) -> Vec<u8> {
        let mut file = postcard::to_extend(self, MAGIC.to_vec()).expect("memory accepts any value");
        repair::seal(&mut file);
        file
    }

    /// Returns `None` unless `file` is an intact plan file.
    pub fn decode(file: &[u8]) -> Option<Self> {
        let body = repair::unseal(file).ok()?;
        postcard::from_bytes(body.strip_prefix(MAGIC)?).ok()
    }

    /// Returns the first metadata of the clone.
    pub fn metadata(&self) -> Result<ClusterMetadata> {
        Ok(ClusterMetadata::decode(&self.metadata)?)
    }

    /// Checks that the plan's metadata describes all rows of a copy, and that no table can have
    /// been purged between the two copies.
    pub(super) fn check(&self, copy: CopyOrigin) -> Result<()> {
        let planned = self.origin;
        let value = self.metadata()?;
        ensure!(copy.cluster_id == planned.cluster_id, "the plan is for another cluster's copies");
        // The clone would give the ids of newer tables and columns to others.
        ensure!(
            copy.version <= planned.version,
            "this copy has newer metadata than the plan: make a new plan from this copy, and apply \
             it to all copies"
        );
        ensure!(
            copy.version.generation == planned.version.generation
                && !value.has_moved_since(copy.version.epoch),
            "ring partitions moved or the seeds were reformed after this copy was made, so the \
             copies do not fit together: copy all nodes again"
        );
        let first_us = copy.time_us.min(planned.time_us);
        let last_us = copy.time_us.max(planned.time_us);
        // The metadata does not record the source's own `gc.age`.
        let limit = Config::default().gc.age / 2;
        let tables = value.schema.keyspaces.values().flat_map(|keyspace| keyspace.tables.values());
        let apart = tables.filter(|it| value.waits.of(it.id).is_stale(first_us, last_us, limit));
        let apart: Vec<_> = apart.map(schema::Table::full_name).collect();
        ensure!(
            apart.is_empty(),
            "the nodes of this copy and of the plan's copy last ran so far apart (over five days, \
             or half of a table's gc_grace_seconds) that deleted rows could return in {}: start \
             any node that has been down and copy all nodes again, closer together, or restore a \
             backup",
            apart.join(", ")
        );
        Ok(())
    }
}

impl CopyOrigin {
    pub(super) fn of(value: &ClusterMetadata, time_us: i64) -> Self {
        Self { cluster_id: value.cluster_id, version: value.version(), time_us }
    }
}

impl NodeAddress {
    fn or_port(self, port: u16) -> SocketAddr {
        SocketAddr::new(self.ip, self.port.unwrap_or(port))
    }

    fn names(self, member: &Member) -> bool {
        self.or_port(member.internode.port()) == member.internode
    }

    fn find(self, members: &[Member]) -> Result<&Member> {
        let named: Vec<_> = members.iter().filter(|member| self.names(member)).collect();
        let [member] = named[..] else {
            let all: Vec<_> = members.iter().map(|member| member.internode.to_string()).collect();
            bail!("{self} must name exactly one of the nodes {}", all.join(", "));
        };
        Ok(member)
    }
}

impl FromStr for NodeAddress {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let whole = text.parse().map(|it: SocketAddr| Self { ip: it.ip(), port: Some(it.port()) });
        let parsed = whole.or_else(|_| text.parse().map(|ip| Self { ip, port: None })).ok();
        let usable = parsed.filter(|it| !it.ip.is_unspecified() && it.port != Some(0));
        usable.ok_or_else(|| format!("invalid address {text:?}: expected a node's IP or IP:PORT"))
    }
}

impl fmt::Display for NodeAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.port {
            Some(port) => write!(f, "{}", SocketAddr::new(self.ip, port)),
            None => write!(f, "{}", self.ip),
        }
    }
}

/// Returns the members with their new addresses and with new store ids.
fn relocate(
    members: &[Member],
    nodes: &[(NodeAddress, NodeAddress)],
    random: &Random,
) -> Result<Vec<Member>> {
    for (old, _) in nodes {
        old.find(members).context("invalid --node")?;
    }
    let mut taken: BTreeSet<_> = members.iter().map(|member| member.internode).collect();
    let relocate = |member: &Member| {
        let given: Vec<_> = nodes.iter().filter(|(old, _)| old.names(member)).collect();
        let [(_, new)] = given[..] else {
            bail!(
                "{} needs exactly one --node. A clone has all nodes of its source; to fill a \
                 smaller cluster, restore a backup into it",
                member.internode
            );
        };
        let internode = new.or_port(member.internode.port());
        ensure!(taken.insert(internode), "{internode} belongs to the source, or is given twice");
        // A node registers its own CQL port at its first start.
        let mut cql = SocketAddr::new(new.ip, member.cql.port());
        if members.iter().any(|source| source.cql == cql) {
            cql = internode;
        }
        Ok(Member { store: StoreId(random.next_u128()), internode, cql, ..member.clone() })
    };
    members.iter().map(relocate).collect()
}

#[cfg(test)]
mod tests {
    use schema::testing::{after, create_keyspace, create_table, formed};

    use super::*;

    fn plan(value: &ClusterMetadata) -> ClonePlan {
        let node = |(member, number): (&Member, u8)| {
            let old = member.internode.to_string().parse().unwrap();
            (old, format!("192.0.2.{number}").parse().unwrap())
        };
        let nodes: Vec<_> = value.members.iter().zip(1..).map(node).collect();
        ClonePlan::new(value.clone(), 0, &nodes, &[nodes[0].1]).unwrap()
    }

    #[test]
    fn a_copy_from_before_a_move_or_of_another_week_is_refused() {
        let mut value = after(formed(), &[create_keyspace("app", 3), create_table(false)]);
        let older = CopyOrigin::of(&formed(), 0);
        plan(&value).check(older).unwrap();
        let late = CopyOrigin { time_us: 7 * 86_400_000_000, ..older };
        let refusal = plan(&value).check(late).unwrap_err().to_string();
        assert!(
            refusal.contains("return in app.t: start any node that has been down"),
            "{refusal}"
        );
        let five_days_us = 5 * 86_400_000_000;
        plan(&value).check(CopyOrigin { time_us: five_days_us, ..older }).unwrap();
        assert!(plan(&value).check(CopyOrigin { time_us: five_days_us + 1, ..older }).is_err());
        value.partition_states[0].since = value.epoch;
        assert!(plan(&value).check(older).unwrap_err().to_string().contains("moved"));
    }

    #[test]
    fn a_damaged_plan_file_is_refused() {
        let mut file = plan(&formed()).encode();
        assert!(ClonePlan::decode(&file).is_some());
        assert!((0..file.len()).all(|end| ClonePlan::decode(&file[..end]).is_none()));
        file[MAGIC.len() + 2] ^= 1;
        assert!(ClonePlan::decode(&file).is_none());
    }
}
