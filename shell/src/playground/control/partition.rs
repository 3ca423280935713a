//! `\node cut` and `\node heal`: network partitions between the nodes of a playground.
//!
//! Each node is on one *side*, and reaches only the nodes of that side. A cut moves the named nodes
//! to a new side. `server/src/network/cuts.rs` enforces it.

use api::MemberStatus;

use super::{NodeError, Playground, Progress};
use crate::playground::plan::NodeName;
use crate::playground::probe;

impl Playground {
    /// Cuts these nodes off from all others. Returns a description of the outcome.
    pub(crate) async fn cut(&self, numbers: &[usize]) -> Result<String, NodeError> {
        let named = numbers.iter().map(|number| self.find(*number));
        let named = named.collect::<Result<Vec<_>, _>>()?;
        let (inside, outside): (Vec<_>, Vec<_>) = self.all().partition(|it| named.contains(it));
        if outside.is_empty() {
            return Err(NodeError::NoOtherSide);
        }
        self.move_to_new_side(&inside).await?;
        Ok(format!(
            "cut {} off from {}; each side sees the other down",
            describe(&inside),
            describe(&outside)
        ))
    }

    /// Ends all cuts. Returns a description of the outcome.
    pub(crate) async fn heal(&self) -> Result<String, NodeError> {
        let done = if self.is_partitioned() { "healed the network" } else { "nothing was cut" };
        // Even without a cut, this finishes a heal that was interrupted.
        self.move_to_new_side(&self.all().collect::<Vec<_>>()).await?;
        for node in self.running() {
            self.wait_until_up(node).await?;
        }
        Ok(format!("{done}; all running nodes see each other up"))
    }

    /// Returns the nodes from which this one is cut off.
    pub(crate) fn cut_from(&self, node: NodeName) -> Vec<NodeName> {
        self.nodes().cut_from(&self.plan, node.index)
    }

    pub(super) fn is_partitioned(&self) -> bool {
        !self.cut_from(self.plan.node(0)).is_empty()
    }

    /// Returns the running nodes on the side of this one.
    pub(super) fn reachable(&self, node: NodeName) -> Vec<NodeName> {
        let cut = self.cut_from(node);
        self.running().into_iter().filter(|other| !cut.contains(other)).collect()
    }

    /// Checks that a node sees its side up, and the other sides down.
    pub(super) fn sees_only_its_side(&self, node: NodeName) -> Progress {
        let view = probe::view(node.address)?;
        let is_up =
            |other: &NodeName| probe::member(&view, other.address).is_some_and(MemberStatus::is_up);
        if let Some(other) = self.cut_from(node).into_iter().find(is_up) {
            return Err(format!("it still sees {other} up"));
        }
        match self.reachable(node).into_iter().find(|other| *other != node && !is_up(other)) {
            Some(other) => Err(format!("it has no contact with {other} yet")),
            None => Ok(()),
        }
    }

    async fn move_to_new_side(&self, nodes: &[NodeName]) -> Result<(), NodeError> {
        self.nodes().move_to_new_side(nodes);
        self.nodes().send_cuts(&self.plan)?;
        for node in self.running() {
            self.wait(node, || Ok(self.sees_only_its_side(node))).await?;
        }
        Ok(())
    }
}

/// Returns the numbers of the nodes, as in `4, 5`.
pub(super) fn numbers(nodes: &[NodeName]) -> String {
    nodes.iter().map(|node| node.number().to_string()).collect::<Vec<_>>().join(", ")
}

fn describe(nodes: &[NodeName]) -> String {
    format!("{} {}", if nodes.len() == 1 { "node" } else { "nodes" }, numbers(nodes))
}
