//! The phases that a node passes through to become a member.

use std::sync::Arc;

use schema::Snapshot;

use crate::cluster::Cluster;

/// A node's progress towards membership.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Phase {
    /// Waiting for seeds to respond.
    Seeds {
        /// The configured addresses of the seeds that have not responded.
        silent: Vec<String>,
    },
    /// All seeds have responded and are agreeing on the first value of the register.
    Forming {
        /// Why the last attempt failed, if known.
        obstacle: Option<String>,
    },
    /// This node's entry in the metadata is missing or out of date.
    Registering {
        /// Why the node cannot register, if known.
        obstacle: Option<String>,
    },
    /// Waiting for a peer to confirm that this store was not rolled back.
    Confirming,
    /// Registered, but waiting for members that have not joined yet, are not known to be live, or
    /// report newer metadata.
    Listening {
        /// The number of such members.
        silent: usize,
    },
    /// Registered and confirmed.
    Member,
    /// No longer a member, and about to exit. The peers do not report that as a problem.
    Former,
}

impl Phase {
    /// Returns the metadata to serve clients with, or `None` if the node does not serve them yet.
    ///
    /// A restarted member of a formed cluster serves clients before its peers confirm it. Reads
    /// need no confirmation, and writes that need it are rejected individually.
    pub fn serving(&self, cluster: &Cluster) -> Option<Arc<Snapshot>> {
        let is_in = matches!(self, Self::Member | Self::Confirming | Self::Listening { .. });
        cluster.snapshot().filter(|snapshot| is_in && snapshot.value.is_formed())
    }

    /// Describes what the node is waiting for, for logs and operators. Returns `None` for a member.
    pub fn waits_for(&self) -> Option<String> {
        let because = |what: &str, obstacle: &Option<String>| match obstacle {
            Some(obstacle) => format!("{what}: {obstacle}"),
            None => what.to_owned(),
        };
        match self {
            Self::Seeds { silent } => {
                Some(format!("waiting for seeds that have not answered: {}", silent.join(", ")))
            }
            Self::Forming { obstacle } => {
                Some(because("the seeds are forming the cluster", obstacle))
            }
            Self::Registering { obstacle } => {
                Some(because("registering with the cluster", obstacle))
            }
            Self::Confirming => {
                Some("waiting for a peer to confirm that this store was not rolled back".to_owned())
            }
            Self::Listening { silent } => {
                let members = if *silent == 1 { "member" } else { "members" };
                Some(format!("waiting to hear from {silent} {members}"))
            }
            Self::Member => None,
            Self::Former => Some("this node is no longer a member of the cluster".to_owned()),
        }
    }

    /// Returns the problem that an operator must fix before the node can proceed.
    pub(crate) fn obstacle(&self) -> Option<&str> {
        match self {
            Self::Forming { obstacle } | Self::Registering { obstacle } => obstacle.as_deref(),
            _ => None,
        }
    }
}
