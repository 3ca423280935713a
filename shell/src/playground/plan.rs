//! The settings of a playground's nodes.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;

use super::Conflict;
use super::place::{INTERNODE_PORT, home};

/// The settings of the nodes.
#[derive(Debug, Clone)]
pub(super) struct Plan {
    /// The directory of the playground.
    pub(super) dir: PathBuf,
    /// The address of the first node.
    pub(super) first: Ipv4Addr,
    /// The number of nodes that formed the cluster. Further nodes were added later.
    pub(super) founders: usize,
    /// The default conflict mode of tables, if the user has chosen one.
    pub(super) conflict: Option<Conflict>,
    /// How many processors they share.
    pub(super) processors: usize,
}

/// Identifies a node of the playground.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct NodeName {
    /// Its position, counted from 0.
    pub(super) index: usize,
    /// Its address.
    pub(crate) address: IpAddr,
}

impl NodeName {
    /// Returns the number by which the user knows the node.
    pub(crate) fn number(self) -> usize {
        self.index + 1
    }
}

impl fmt::Display for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {} ({})", self.number(), self.address)
    }
}

impl Plan {
    /// Returns the node at this position.
    pub(super) fn node(&self, index: usize) -> NodeName {
        let offset = u32::try_from(index).expect("a playground has few nodes");
        NodeName { index, address: Ipv4Addr::from_bits(self.first.to_bits() + offset).into() }
    }

    /// Returns the number of seeds: the first three nodes, or only the first if fewer than three
    /// formed the cluster.
    pub(super) fn seed_count(&self) -> usize {
        if self.founders < 3 { 1 } else { 3 }
    }

    /// Returns a node's command-line arguments, without the program name.
    pub(super) fn arguments(&self, index: usize) -> Vec<String> {
        let conflict = match self.conflict {
            None => "",
            Some(Conflict::Siblings) => "siblings",
            Some(Conflict::Merge) => "merge",
            Some(Conflict::Lww) => "lww",
        };
        let mut arguments = vec![
            "serve".to_owned(),
            "--in-playground".to_owned(),
            "--data-dir".to_owned(),
            self.data(index).display().to_string(),
            "--listen".to_owned(),
            self.node(index).address.to_string(),
        ];
        arguments.extend(self.seeds().flat_map(|seed| ["--seed".to_owned(), seed]));
        let settings = [
            // Wait for all nodes, so that each has its share of the ring from the start.
            format!("cluster.nodes_min={}", self.founders),
            // The tutorial names the replicas of its rows.
            "cluster.ordered_ring=true".to_owned(),
            format!("tables.default_conflict={conflict}"),
            format!("node.threads={}", (self.processors / self.founders).max(1)),
            // Each node would otherwise size its store for the whole machine.
            "store.cache_bytes=256MiB".to_owned(),
            "store.memtable_bytes=64MiB".to_owned(),
            "store.background_jobs=2".to_owned(),
        ];
        arguments.extend(settings.into_iter().flat_map(|it| ["--set".to_owned(), it]));
        arguments
    }

    /// Returns a node's data directory.
    pub(super) fn data(&self, index: usize) -> PathBuf {
        home(&self.dir, index).join("data")
    }

    /// Returns a node's log file.
    pub(super) fn log(&self, index: usize) -> PathBuf {
        home(&self.dir, index).join("log")
    }

    fn seeds(&self) -> impl Iterator<Item = String> {
        (0..self.seed_count()).map(|index| format!("{}:{INTERNODE_PORT}", self.node(index).address))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(founders: usize) -> Plan {
        let (dir, first) = (PathBuf::from("/play"), Ipv4Addr::LOCALHOST);
        Plan { dir, first, founders, conflict: Some(Conflict::Lww), processors: 8 }
    }

    #[test]
    fn every_node_gets_the_same_seeds() {
        let seeds = |nodes| plan(nodes).seeds().collect::<Vec<_>>();
        assert_eq!(seeds(1), ["127.0.0.1:7000"]);
        assert_eq!(seeds(2), ["127.0.0.1:7000"]);
        let three = ["127.0.0.1:7000", "127.0.0.2:7000", "127.0.0.3:7000"];
        assert_eq!(seeds(3), three);
        assert_eq!(seeds(5), three);
    }

    #[test]
    fn an_added_node_has_the_settings_of_the_founders() {
        let arguments = plan(2).arguments(2).join(" ");
        let expected = "serve --in-playground --data-dir /play/node3/data --listen 127.0.0.3 \
                        --seed 127.0.0.1:7000 --set cluster.nodes_min=2 \
                        --set cluster.ordered_ring=true --set tables.default_conflict=lww \
                        --set node.threads=4 --set store.cache_bytes=256MiB \
                        --set store.memtable_bytes=64MiB --set store.background_jobs=2";
        assert_eq!(arguments, expected);
    }
}
