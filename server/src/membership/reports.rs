//! What members report about each other: their names, and how long they have been down.

use std::time::Duration;

use async_trait::async_trait;
use ring::HostId;
use serde::{Deserialize, Serialize};

use crate::cluster::Cluster;
use crate::reports::{Report, Reporter};

/// The names of the requested members, as far as a node knows them.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Names(pub(crate) Vec<Option<String>>);

impl Report for Names {
    const NAME: &'static str = "names/1";
    type Query = Vec<HostId>;
}

#[async_trait]
impl Reporter<Names> for Cluster {
    async fn report(&self, hosts: Vec<HostId>) -> Result<Names, String> {
        Ok(Names(hosts.into_iter().map(|host| self.history_of(host).name).collect()))
    }
}

/// The least time for which a node has not reached the requested member. A node that is recovering
/// reports an error instead, because it may need the rows of that member.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Downtime(pub(crate) Duration);

impl Report for Downtime {
    const NAME: &'static str = "downtime/1";
    type Query = HostId;
}
