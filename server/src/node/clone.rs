//! `starling clone`: turns stopped copies of a cluster's data directories into a new cluster.
//!
//! ```text
//! plan    one copy's metadata ─> a new cluster id, store ids, addresses, seeds and sealing key
//! apply   on each copy: mark the directory, replace its register and store id, complete the mark
//! ```
//!
//! The copies may differ in their metadata, so one plan gives all of them the same first value.
//! Host ids stay, and with them the ring and the hints. As after a rollback, the new store ids end
//! writer ids, receipts and trust, and each node recovers rows and Paxos state behind its fence.
//!
//! The copies have no common cut, and that recovery may cancel a decision, because no store's votes
//! count. Transactions are therefore whole only if none was open from the first copy to the last.
//! The decision groups stay in the metadata, so a lock in a copy ends like any other.
//!
//! Invariant: from its first change on, a copy starts only as a member of the clone. Its metadata
//! has no address of the source, and it refuses seeds at those addresses at its first start, or
//! if it has lost that metadata.

mod plan;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use schema::ClusterMetadata;
use serde::{Deserialize, Serialize};

use self::plan::CopyOrigin;
pub use self::plan::{ClonePlan, NodeAddress};
use crate::config::Config;
use crate::membership::resolve;
use crate::register::{self, CHOSEN};
use crate::store::directory::{Directory as _, read_small};
use crate::store::engine::{Engine, Family};
use crate::store::stopped::{StoppedStore, start_counter_in};

/// The file with the [`CloneMark`]. It is outside the rows, so that it outlasts their loss.
const MARK: &str = "clone";

/// What a directory remembers of its source, as JSON.
#[derive(Serialize, Deserialize)]
struct CloneMark {
    origin: CopyOrigin,
    source_addresses: BTreeSet<SocketAddr>,
    /// While the store has this counter, it has not run as a clone, and can take another plan.
    start_counter: u64,
    is_complete: bool,
}

/// Plans a clone from the copy in `path`. `nodes` has the old and the new address of each member,
/// and `seeds` are new addresses. With `were_writes_stopped`, the operator states that no
/// conditional write ran while the copies were made.
///
/// # Errors
/// The copy cannot be opened, the addresses do not fit its members, or the copies may hold a part
/// of a transaction.
pub fn plan(
    path: &Path,
    nodes: &[(NodeAddress, NodeAddress)],
    seeds: &[NodeAddress],
    were_writes_stopped: bool,
) -> Result<ClonePlan> {
    let store = StoppedStore::open(path)?;
    let value = metadata(&store)?;
    ensure!(
        were_writes_stopped || value.decision_groups.is_empty(),
        "the copies may hold a part of a transaction in these keyspaces: {}. Restore a backup \
         instead. Or stop their conditional writes, make the copies once \
         system_views.cluster_locks is empty, and add --writes-stopped",
        value.decision_groups.keyspaces().collect::<Vec<_>>().join(", ")
    );
    ClonePlan::new(value, store.time_us()?, nodes, seeds)
}

/// Makes the copy in `path` a node of the clone, and returns its internode address. A repeated call
/// finishes an interrupted one, and otherwise changes nothing.
///
/// # Errors
/// The copy cannot be opened or written, or does not fit the plan.
pub fn apply(path: &Path, plan: &ClonePlan) -> Result<SocketAddr> {
    let store = StoppedStore::open(path)?;
    let own = metadata(&store)?;
    let first = plan.metadata()?;
    let member = first.member(store.host()).context("this node is not a member in the plan")?;
    let earlier = CloneMark::read(path)?;
    let start_counter = store.start_counter();
    let unstarted = earlier.as_ref().filter(|mark| mark.start_counter == start_counter);
    if own.cluster_id == first.cluster_id && unstarted.is_none() {
        return Ok(member.internode);
    }
    let origin = match unstarted {
        Some(mark) if own.cluster_id != plan.origin.cluster_id => mark.origin,
        _ => CopyOrigin::of(&own, store.time_us()?),
    };
    plan.check(origin)?;
    let mut source_addresses = plan.source_addresses.clone();
    source_addresses.extend(earlier.into_iter().flat_map(|mark| mark.source_addresses));
    let mut mark = CloneMark { origin, source_addresses, start_counter, is_complete: false };
    store.directory.replace(MARK, &serde_json::to_vec(&mark)?)?;
    store.renew(member.store, register::reset(&store.engine, &first)?)?;
    mark.is_complete = true;
    store.directory.replace(MARK, &serde_json::to_vec(&mark)?)?;
    Ok(member.internode)
}

/// Refuses the start of a clone that is unfinished, or that still has its source's seeds.
/// `store` is `None` before the store is opened.
pub(super) async fn check_start(config: &Config, store: Option<&dyn Engine>) -> Result<()> {
    let path = config.node.data_dir.join(MARK);
    // Opening the store explains better what is wrong with an unusable directory.
    if !path.is_file() {
        return Ok(());
    }
    let Some(mark) = CloneMark::read(&config.node.data_dir)? else { return Ok(()) };
    ensure!(mark.is_complete, "`starling clone apply` was interrupted: run it again");
    // Addresses get recycled. Once the clone has run, the handshake keeps the clusters apart. That
    // needs the cluster id of its metadata.
    let is_apart = match store {
        None => start_counter_in(&config.node.data_dir).is_some_and(|it| it != mark.start_counter),
        Some(store) => store.get(Family::Register, CHOSEN).is_ok_and(|it| it.is_some()),
    };
    if is_apart {
        return Ok(());
    }
    for seed in &config.cluster.seeds {
        ensure!(
            !resolve(seed).await.iter().any(|address| mark.source_addresses.contains(address)),
            "this node is a clone, and the seed {seed} belongs to its source: set cluster.seeds \
             to the seeds of the clone. If the clone has taken over that address, remove {}",
            path.display()
        );
    }
    Ok(())
}

impl CloneMark {
    fn read(directory: &Path) -> Result<Option<Self>> {
        let path = directory.join(MARK);
        let mark = read_small(&path)?.map(|bytes| serde_json::from_slice(&bytes));
        mark.transpose().with_context(|| format!("{} is damaged", path.display()))
    }
}

fn metadata(store: &StoppedStore) -> Result<ClusterMetadata> {
    let stored = register::newest_stored(&store.engine)?;
    Ok(stored.context("this node has never joined a cluster")?.value)
}
