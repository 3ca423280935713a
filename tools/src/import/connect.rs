//! Connects to one side of an import.
//!
//! A local consistency level means the data center of the coordinator. With such a level, only the
//! nodes in the data center of the first contact point coordinate requests.

use std::collections::BTreeSet;

use driver::scylla::policies::load_balancing::DefaultPolicy;
use driver::{Builder, Session};
use shell::common::access::{Access, AccessError};
use shell::common::host::{CQL_PORT, Host};
use shell::common::screen::warn;
use types::Consistency;

use super::error::ImportError;

/// A connected cluster.
pub(super) struct Connection {
    pub(super) session: Session,
    /// The data center that requests stay in, if the cluster has others.
    pub(super) datacenter: Option<String>,
}

impl Connection {
    /// `failed` names the side in an error.
    pub(super) async fn open(
        builder: Builder,
        (hosts, access): (&[Host], &Access),
        level: Consistency,
        failed: fn(AccessError) -> ImportError,
    ) -> Result<Self, ImportError> {
        let contacts: Vec<_> = hosts.iter().map(|host| host.at(CQL_PORT)).collect();
        let (session, access) = access.connect(builder.clone(), &contacts).await.map_err(failed)?;
        access.warn_if_anonymous(&session);
        let state = session.scylla().get_cluster_state();
        let nodes = state.get_nodes_info();
        if !level.is_local() || nodes.iter().all(|node| node.datacenter == nodes[0].datacenter) {
            return Ok(Self { session, datacenter: None });
        }
        let contacted = session.contacted().await;
        let names: Vec<_> = contacted.iter().filter_map(|it| it.datacenter.clone()).collect();
        let shown = contacts.join(", ");
        let Some(name) = names.first().cloned() else {
            warn(&format!("{level} uses any data center, because the node at {shown} is unknown"));
            return Ok(Self { session, datacenter: None });
        };
        if names.iter().any(|other| *other != name) {
            warn(&format!("{level} uses {name}, the first of the data centers of {shown}"));
        }
        let policy = DefaultPolicy::builder().prefer_datacenter(name.clone());
        let builder = builder.load_balancing(policy.permit_dc_failover(false).build());
        let (session, _) = access.connect(builder, &contacts).await.map_err(failed)?;
        Ok(Self { session, datacenter: Some(name) })
    }

    /// Identifies the nodes. A cluster that was cloned from disks differs only in its addresses.
    pub(super) fn nodes(&self) -> BTreeSet<String> {
        let state = self.session.scylla().get_cluster_state();
        state.get_nodes_info().iter().map(|it| format!("{} {}", it.host_id, it.address)).collect()
    }
}
