//! Why a node of the playground could not be controlled.

use std::io;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::time::Duration;

use crate::playground::place::{NODES_MAX, PlaceError};
use crate::playground::plan::NodeName;

/// Why a `\node` command or the start of a node failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NodeError {
    #[error("there is no node {number}: the nodes are numbered from 1 to {count}")]
    Unknown { number: usize, count: usize },
    #[error("{node} is already {state}")]
    Already { node: NodeName, state: &'static str },
    /// The action does not apply to the node's state, and another one must come first.
    #[error("{node} is {state}: run \\node {remedy} {}", node.number())]
    Inactive { node: NodeName, state: &'static str, remedy: &'static str },
    #[error("the network is cut: run \\node heal")]
    Partitioned,
    #[error("no node is left for the other side: name only the nodes of one side")]
    NoOtherSide,
    /// The command needs another node, which is not running or not reachable.
    #[error("{purpose}, but {cause}")]
    Needs { purpose: &'static str, cause: Box<Self> },
    /// The only seed has the only vote on the cluster's metadata.
    #[error("{node} is the only seed and cannot be wiped: use a playground with --nodes 3 or more")]
    OnlySeed { node: NodeName },
    #[error("a playground has at most {NODES_MAX} nodes")]
    Full,
    #[error("nothing to compare: fewer than two nodes are running")]
    NothingToCompare,
    #[error("{node} has not reported its Merkle roots: {why}; try again")]
    NoRoots { node: NodeName, why: String },
    #[error("{node} exited with {status}; the end of {log}:\n{tail}", log = log.display())]
    Exited { node: NodeName, status: ExitStatus, log: PathBuf, tail: String },
    /// The cluster did not reach the expected state in time.
    #[error("stopped waiting for {node} after {limit:?}: {why}; \\node shows its state")]
    Timeout { node: NodeName, limit: Duration, why: String },
    /// The node's directory or address cannot be used.
    #[error(transparent)]
    Place(#[from] PlaceError),
    #[error("cannot run or signal a node's process: {0}")]
    Io(#[from] io::Error),
}
