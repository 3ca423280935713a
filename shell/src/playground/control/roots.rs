//! `\node roots`: compares the Merkle roots of a playground's nodes from outside.
//!
//! `SHOW REPAIR` asks through one node, so it cannot see across a network partition.

use std::collections::BTreeMap;

use super::partition::numbers;
use super::{NodeError, Playground};
use crate::playground::plan::NodeName;
use crate::playground::probe;

/// A ring partition of a table whose replicas have different Merkle roots.
#[derive(Debug)]
pub(crate) struct RootDifference {
    pub(crate) table: String,
    pub(crate) partition: u16,
    /// Each distinct root, with the numbers of the nodes that have it.
    pub(crate) roots: Vec<(String, String)>,
}

impl Playground {
    /// Returns where the roots of the running nodes differ.
    pub(crate) fn root_differences(&self) -> Result<Vec<RootDifference>, NodeError> {
        let running = self.running();
        if running.len() < 2 {
            return Err(NodeError::NothingToCompare);
        }
        let mut all: BTreeMap<_, Vec<(String, Vec<NodeName>)>> = BTreeMap::new();
        for node in running {
            let tables = probe::roots(node.address);
            for (table, roots) in tables.map_err(|why| NodeError::NoRoots { node, why })? {
                for (partition, root) in roots {
                    let groups = all.entry((table.clone(), partition)).or_default();
                    match groups.iter_mut().find(|(known, _)| *known == root) {
                        Some((_, nodes)) => nodes.push(node),
                        None => groups.push((root, vec![node])),
                    }
                }
            }
        }
        all.retain(|_, groups| groups.len() > 1);
        let differences = all.into_iter().map(|((table, partition), groups)| {
            let roots = groups.into_iter().map(|(root, nodes)| (root, numbers(&nodes))).collect();
            RootDifference { table, partition, roots }
        });
        Ok(differences.collect())
    }
}
