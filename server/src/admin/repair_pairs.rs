//! Compares the current Merkle roots of all replicas of some tables, for
//! `system_views.repair_pairs`. It transfers no rows and does not change the repair history.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use plan::RepairPair;
use ring::HostId;
use schema::{Snapshot, Table, TableEpoch};
use serde::{Deserialize, Serialize};
use tokio_util::task::AbortOnDropHandle;

use super::views::Views;
use crate::front::Coverage;
use crate::reports::{Report, Reporter};
use crate::upkeep::anti_entropy::TableRoots;

/// The maximum number of tables that one query compares.
const TABLES_MAX: usize = 100;
/// How long a member hashes rows. It must respond within the timeout of a report.
const SCAN_TIME: Duration = Duration::from_secs(1);

/// A member's Merkle roots, by table id.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct RootsReport(BTreeMap<u32, TableRoots>);

impl Report for RootsReport {
    const NAME: &'static str = "roots/1";
    /// Table ids with their table epochs.
    type Query = Vec<(u32, u32)>;
}

/// One of two replicas that are compared.
#[derive(Clone, Copy)]
struct Side<'a> {
    host: HostId,
    address: SocketAddr,
    /// `None` if the node has not reported on the table.
    report: Option<&'a TableRoots>,
}

#[async_trait]
impl Reporter<RootsReport> for Views {
    async fn report(&self, tables: Vec<(u32, u32)>) -> Result<RootsReport, String> {
        let tables = tables.into_iter().take(TABLES_MAX);
        let tables: Vec<_> = tables.map(|(table, epoch)| TableEpoch { table, epoch }).collect();
        let deadline = self.clock.now() + SCAN_TIME;
        let service = Arc::clone(&self.anti_entropy);
        let scan = self.upkeep.spawn(async move { service.table_roots(&tables, deadline).await });
        AbortOnDropHandle::new(scan).await.map(RootsReport).map_err(|error| error.to_string())
    }
}

impl Views {
    /// Returns a comparison for each table and each pair of nodes that share ring partitions of it.
    pub(super) async fn compare_roots(
        &self,
        mut tables: Vec<Arc<Table>>,
    ) -> (Vec<RepairPair>, Coverage) {
        let Some(snapshot) = self.cluster.snapshot() else { return Default::default() };
        let mut limits = Vec::new();
        if tables.len() > TABLES_MAX {
            let all = tables.len();
            limits.push(format!("Only {TABLES_MAX} of {all} tables were compared. Name a table"));
            tables.truncate(TABLES_MAX);
        }
        let query = tables.iter().map(|table| (table.id.0, table.epoch)).collect();
        let gathered = self.reports.gather::<RootsReport>(&query).await;
        let reports: BTreeMap<_, _> =
            gathered.reports.iter().map(|(member, report)| (member.host, &report.0)).collect();
        let mut pairs = Vec::new();
        for table in &tables {
            let side = |(address, host): (SocketAddr, HostId)| {
                let report = reports.get(&host).and_then(|tables| tables.get(&table.id.0));
                Side { host, address, report }
            };
            for (nodes, partitions) in shared_partitions(&snapshot, &table.keyspace) {
                pairs.push(compare(table, nodes.map(side), &partitions));
            }
            tokio::task::yield_now().await;
        }
        let is_hashing = |report: &RootsReport| report.0.values().any(|it| !it.is_complete);
        let hashing = gathered.reports.iter().filter(|(_, report)| is_hashing(report));
        let hashing: Vec<_> = hashing.map(|(it, _)| it.internode.ip().to_string()).collect();
        if !hashing.is_empty() {
            let nodes = hashing.join(", ");
            limits.push(format!("Some Merkle roots of {nodes} are not computed yet. Try again"));
        }
        (pairs, Coverage { missing: gathered.missing, limits })
    }
}

/// Returns the ring partitions of a keyspace that each pair of nodes replicates.
fn shared_partitions(
    snapshot: &Snapshot,
    keyspace: &str,
) -> BTreeMap<[(SocketAddr, HostId); 2], Vec<u16>> {
    let mut shared: BTreeMap<_, Vec<u16>> = BTreeMap::new();
    let Some(entry) = snapshot.keyspaces.get(keyspace) else { return shared };
    for partition in snapshot.ring.partitions().iter() {
        let members = entry.placement.replicas(partition).iter();
        let members = members.filter_map(|host| snapshot.member(*host));
        let mut replicas: Vec<_> = members.map(|it| (it.internode, it.host)).collect();
        replicas.sort_unstable();
        for (at, one) in replicas.iter().enumerate() {
            for other in &replicas[at + 1..] {
                shared.entry([*one, *other]).or_default().push(partition.number());
            }
        }
    }
    shared
}

fn compare(table: &Table, [one, other]: [Side<'_>; 2], partitions: &[u16]) -> RepairPair {
    let (mut differing, mut unknown) = (Vec::new(), 0);
    for number in partitions {
        match [one, other].map(|side| side.report.and_then(|it| it.roots.get(number))) {
            [Some(ours), Some(theirs)] if ours == theirs => {}
            [Some(_), Some(_)] => differing.push(*number),
            _ => unknown += 1,
        }
    }
    // Either node may have started a session, and only that node counts its rows.
    let histories = [(one, other), (other, one)];
    let histories = histories.iter().filter_map(|(of, with)| of.report?.peers.get(&with.host));
    let histories: Vec<_> = histories.collect();
    RepairPair {
        keyspace: table.keyspace.clone(),
        table: table.name.clone(),
        nodes: [one.address, other.address],
        partitions: partitions.len(),
        differing,
        unknown,
        compared_seconds: histories.iter().filter_map(|it| it.compared_s).min(),
        rows_repaired: histories.iter().map(|it| it.rows_repaired).sum(),
        failure: histories.iter().find_map(|it| it.failure.clone()),
    }
}
