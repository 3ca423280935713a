//! Lists the replicas and fallback nodes of a row, and compares their copies.
//!
//! A copy is current if it equals the merge of all copies that the nodes have sent.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use ring::HostId;
use schema::{ReadDigest, RowCopy, Snapshot};

use super::RowLookup;
use super::content::CopyContent;
use crate::writers::Writers;

/// What one node reports about a row.
#[derive(Debug, Clone, Default)]
pub struct LocalCopy {
    /// The size and the digest of the stored row, or `None` if the node does not have it.
    pub stored: Option<(u64, ReadDigest)>,
    /// The row, unless it was too large to send.
    pub row: Option<RowCopy>,
    /// The replicas for which the node has a hint of this row.
    pub hints_for: Vec<HostId>,
}

/// One node's part in storing a row.
#[derive(Debug, Clone)]
pub struct NodeCopy {
    /// The node's host id.
    pub host: HostId,
    /// Its internode address.
    pub address: SocketAddr,
    /// Its name in messages.
    pub name: String,
    /// `replica` or `fallback`.
    pub role: &'static str,
    /// `up`, or the reason why the node has sent no copy.
    pub state: String,
    /// The replica that is down, and whose writes this node now accepts.
    pub stands_in_for: Option<String>,
    /// How its copy compares with the others. `None` if the key names no row.
    pub copy: Option<&'static str>,
    /// The size of its copy.
    pub bytes: Option<u64>,
    /// A short text that is equal for equal copies.
    pub digest: Option<String>,
    /// The replicas for which it has a hint of this row.
    pub hints_for: Vec<String>,
    /// The content of its copy.
    pub content: CopyContent,
}

/// Each member's copy, or the reason why it has sent none.
type Copies = BTreeMap<HostId, Result<LocalCopy, String>>;

impl RowLookup {
    /// Returns the replicas in preference order, and then the fallback nodes in ring order.
    ///
    /// There are as many fallback nodes as replicas, if the cluster has them. Any further node is
    /// listed if it is a stand-in, or has the row or a hint.
    pub fn nodes(
        &self,
        snapshot: &Snapshot,
        alive: &BTreeSet<HostId>,
        copies: &Copies,
        now_us: i64,
    ) -> Vec<NodeCopy> {
        let keyspace = snapshot.keyspaces.get(&self.table.keyspace);
        let replicas = keyspace.map_or(&[][..], |it| it.placement.replicas(self.partition));
        let is_alive = |host| alive.contains(&host);
        let sloppy = keyspace.filter(|_| self.table.sloppy_quorum);
        let stand_ins =
            sloppy.map(|it| it.placement.stand_ins(&snapshot.goal, self.partition, is_alive));
        let stand_ins = stand_ins.unwrap_or_default();
        let copy_of = |host: HostId| copies.get(&host).and_then(|copy| copy.as_ref().ok());
        let is_involved = |host: HostId| {
            stand_ins.iter().any(|stand_in| stand_in.host == host)
                || copy_of(host).is_some_and(|it| it.stored.is_some() || !it.hints_for.is_empty())
        };
        let hosts = self.listed_hosts(snapshot, replicas, is_involved);
        let (newest, writers) = (self.newest_digest(copies), Writers::of(snapshot));
        let is_stored = copies.values().flatten().any(|copy| copy.stored.is_some());
        let describe = |host: HostId| {
            let (copy, is_replica) = (copy_of(host), replicas.contains(&host));
            let stored = copy.and_then(|copy| copy.stored);
            let comparison = match (stored, newest) {
                _ if copy.is_none() => "unknown",
                (None, _) if is_replica && is_stored => "missing",
                (None, _) => "none",
                (Some((_, digest)), Some(newest)) if digest == newest => "current",
                (Some(_), Some(_)) => "stale",
                (Some(_), None) => "differs",
            };
            let state = match copies.get(&host) {
                Some(Ok(_)) => "up",
                Some(Err(why)) => why,
                None => "not a member",
            };
            let absent = stand_ins.iter().find(|stand_in| stand_in.host == host);
            let hints_for = copy.iter().flat_map(|copy| &copy.hints_for);
            let row = copy.and_then(|copy| copy.row.as_ref());
            let content = row.map(|row| CopyContent::of(&self.table, row, &writers, now_us));
            Some(NodeCopy {
                host,
                address: snapshot.member(host)?.internode,
                name: snapshot.node_name(host),
                role: if is_replica { "replica" } else { "fallback" },
                state: state.to_owned(),
                stands_in_for: absent.map(|stand_in| snapshot.node_name(stand_in.absent)),
                copy: self.is_row().then_some(comparison),
                bytes: stored.map(|(bytes, _)| bytes),
                digest: stored.map(|(_, digest)| short_digest(snapshot, digest)),
                hints_for: hints_for.map(|host| snapshot.node_name(*host)).collect(),
                content: content.unwrap_or_default(),
            })
        };
        hosts.into_iter().filter_map(describe).collect()
    }

    fn listed_hosts(
        &self,
        snapshot: &Snapshot,
        replicas: &[HostId],
        is_involved: impl Fn(HostId) -> bool,
    ) -> Vec<HostId> {
        let members = replicas.iter().filter_map(|host| snapshot.member(*host));
        let datacenters: BTreeSet<&String> = members.map(|member| &member.datacenter).collect();
        let mut hosts = replicas.to_vec();
        for node in snapshot.goal.walk_from(self.partition) {
            let is_next =
                hosts.len() < 2 * replicas.len() && datacenters.contains(&node.datacenter);
            if !hosts.contains(&node.host) && (is_next || is_involved(node.host)) {
                hosts.push(node.host);
            }
        }
        // A member that is leaving is not in the goal ring, but may still have the row.
        for member in &snapshot.value.members {
            if !hosts.contains(&member.host) && is_involved(member.host) {
                hosts.push(member.host);
            }
        }
        hosts
    }

    /// Returns the digest of the merge of all copies. Returns `None` if the copies differ and one
    /// was too large to send.
    fn newest_digest(&self, copies: &Copies) -> Option<ReadDigest> {
        let stored = || copies.values().flatten().filter(|copy| copy.stored.is_some());
        let first = stored().next()?.stored;
        if stored().all(|copy| copy.stored == first) {
            return first.map(|(_, digest)| digest);
        }
        let mut merged = RowCopy::new(self.table.conflict);
        for copy in stored() {
            merged.merge(copy.row.as_ref()?);
        }
        Some(merged.digest())
    }
}

/// Shortens a digest. The hash is keyed, because the admin port shows digests but no values, and a
/// plain hash would confirm a guessed value.
fn short_digest(snapshot: &Snapshot, digest: ReadDigest) -> String {
    let mut hasher = blake3::Hasher::new_derive_key("starling system_views.replicas digest");
    hasher.update(&snapshot.value.secrets.current.key).update(&digest.0);
    hasher.finalize().to_hex()[..8].to_owned()
}
