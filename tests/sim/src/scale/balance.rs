//! Measures the balance of replicas and the size of the metadata, for several numbers of ring
//! partitions.
//!
//! The last nodes join one at a time, because a ring that has grown is less regular than a new one.

use anyhow::{Result, anyhow, ensure};
use ring::register::{CHANGES_MAX, ChangeId};
use ring::{RingChange, StoreId, Strategy};
use schema::testing::{after, founded, host, keyspace};
use schema::{ClusterMetadata, Member, MetadataChange, PartitionState, Snapshot};
use server::clock::{Random, cpu_time};

use super::address;
use crate::say;

const PARTITIONS: [u32; 4] = [256, 1_024, 4_096, 8_192];

/// The number of racks. Nodes are assigned to them in turn.
const RACKS: [u16; 2] = [1, 3];

/// How many nodes join after the first ring was claimed.
const JOINS: u16 = 7;

const DATACENTER: &str = "datacenter1";

/// Prints a table with one row for each number of racks and of ring partitions.
pub(super) fn run(nodes: u16) -> Result<()> {
    ensure!(nodes > JOINS, "--balance needs more than {JOINS} nodes");
    say(
        "| nodes | racks | ring partitions | replicas per node | fullest node | metadata \
         | during a join | most copied, of the minimum | slowest plan |",
        (),
    );
    for racks in RACKS {
        for partitions in PARTITIONS {
            let figures = measure(nodes, racks, partitions)?;
            say(&format!("| {nodes} | {racks} | {partitions} | {figures} |"), ());
        }
    }
    Ok(())
}

fn measure(nodes: u16, racks: u16, partitions: u32) -> Result<String> {
    let random = Random::seeded(1);
    let members: Vec<Member> = (0..nodes).map(|node| member(node, racks, &random)).collect();
    let (first, later) = members.split_at(usize::from(nodes - JOINS));
    let strategy = Strategy::NetworkTopology([(DATACENTER.to_owned(), 3)].into());
    let keyspace = keyspace("app", strategy);
    let create = MetadataChange::CreateKeyspace { keyspace, if_not_exists: false };
    let mut grown = after(claimed(first, partitions, &random)?, &[create]);
    let mut plan_ms_max = 0;
    let mut copied_max = 0;
    let mut joining_kib = 0;
    for member in later {
        let cpu_before = cpu_time();
        grown = join(&grown, member)?;
        plan_ms_max = plan_ms_max.max(cpu_time().saturating_sub(cpu_before).as_millis());
        joining_kib = grown.encode().len() >> 10;
        let copies = Snapshot::new(grown.clone())?.copies();
        if let Some(needed) = copies.get(&member.host) {
            let all: usize = copies.values().map(|it| it.to_copy).sum();
            copied_max = copied_max.max(100 * all / needed.planned);
        }
        // Skip the streaming.
        grown.layouts = grown.layouts.split_off(grown.layouts.len() - 1);
        grown.partition_states.fill(PartitionState::default());
    }
    let settled_kib = grown.encode().len() >> 10;
    let copies = Snapshot::new(grown)?.copies();
    let replicas = members.iter().map(|it| copies.get(&it.host).map_or(0, |it| it.planned));
    let (least, most) = (replicas.clone().min().unwrap_or(0), replicas.clone().max().unwrap_or(0));
    let above_mean = most * members.len() * 100 / replicas.sum::<usize>() - 100;
    Ok(format!(
        "{least} to {most} | +{above_mean} % | {settled_kib} KiB | {joining_kib} KiB | \
         {copied_max} % | {plan_ms_max} ms"
    ))
}

fn join(value: &ClusterMetadata, member: &Member) -> Result<ClusterMetadata> {
    MetadataChange::Join(member.clone())
        .apply(value, ChangeId(member.store.0))
        .map_err(|declined| anyhow!("the join was declined: {declined:?}"))
}

fn member(node: u16, racks: u16, random: &Random) -> Member {
    Member {
        host: host(random.next_u128()),
        store: StoreId(random.next_u128()),
        internode: (address(node), 7000).into(),
        cql: (address(node), 9042).into(),
        datacenter: DATACENTER.to_owned(),
        rack: format!("rack{}", node % racks),
    }
}

/// Returns the metadata of a cluster of `members`, with a full list of recent changes.
fn claimed(members: &[Member], partitions: u32, random: &Random) -> Result<ClusterMetadata> {
    let partition_states = vec![PartitionState::default(); usize::try_from(partitions)?];
    let mut value =
        ClusterMetadata { partitions, partition_states, members: members.to_vec(), ..founded(1) };
    value.members.sort_by_key(|member| member.host);
    let owners = &mut value.layouts[0].owners[0];
    owners.datacenter = Some(DATACENTER.to_owned());
    let nodes: Vec<_> = members.iter().map(Member::node).collect();
    let unowned = vec![None; value.partition_states.len()];
    let change = RingChange {
        nodes: &nodes,
        changed: members[0].host,
        current: &unowned,
        planned: &unowned,
        has_data: false,
        factor: usize::try_from(value.claim_spread)?,
    };
    owners.hosts = ring::claim_replicas(&change, |_| 1)?;
    for _ in 0..CHANGES_MAX {
        value.epoch += 1;
        value.changes.remember(ChangeId(random.next_u128()), value.epoch);
    }
    Ok(value)
}
