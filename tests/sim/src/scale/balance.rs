//! Measures the balance of replicas and the size of the metadata, for several numbers of ring
//! partitions.
//!
//! The last nodes join one at a time, because a ring that has grown is less regular than a new one.

use anyhow::{Context as _, Result, ensure};
use ring::register::{CHANGES_MAX, ChangeId};
use ring::{StoreId, Strategy};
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
         | during a join | most moved by a join | slowest plan |",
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
    let mut grown = claimed(first, partitions, &random)?;
    let (last, later) = later.split_last().context("no node joins")?;
    let (mut plan_ms_max, mut moved_max) = (0, 0);
    // Without a keyspace, each join ends at once.
    for member in later {
        let (owners_before, cpu_before) = (grown.layouts[0].owners[0].hosts.clone(), cpu_time());
        grown = after(grown, &[MetadataChange::Join(member.clone())]);
        plan_ms_max = plan_ms_max.max(cpu_time().saturating_sub(cpu_before).as_millis());
        let owners = grown.layouts[0].owners[0].hosts.iter().zip(&owners_before);
        moved_max = moved_max.max(owners.filter(|(now, before)| now != before).count());
    }
    let strategy = Strategy::NetworkTopology([(DATACENTER.to_owned(), 3)].into());
    let keyspace = keyspace("app", strategy);
    let settled =
        after(grown, &[MetadataChange::CreateKeyspace { keyspace, if_not_exists: false }]);
    let settled_kib = settled.encode().len() >> 10;
    let joining = after(settled, &[MetadataChange::Join(last.clone())]);
    let joining_kib = joining.encode().len() >> 10;
    let copies = Snapshot::new(joining)?.copies();
    let replicas = members.iter().map(|it| copies.get(&it.host).map_or(0, |it| it.planned));
    let (least, most) = (replicas.clone().min().unwrap_or(0), replicas.clone().max().unwrap_or(0));
    let above_mean = most * members.len() * 100 / replicas.sum::<usize>() - 100;
    Ok(format!(
        "{least} to {most} | +{above_mean} % | {settled_kib} KiB | {joining_kib} KiB | \
         {moved_max} | {plan_ms_max} ms"
    ))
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
    let nodes: Vec<_> = members.iter().map(Member::node).collect();
    let (unowned, spread) =
        (vec![None; value.partition_states.len()], usize::try_from(value.claim_spread)?);
    let owners = &mut value.layouts[0].owners[0];
    owners.datacenter = Some(DATACENTER.to_owned());
    owners.hosts = ring::claim(&nodes, &unowned, spread)?;
    for _ in 0..CHANGES_MAX {
        value.epoch += 1;
        value.changes.remember(ChangeId(random.next_u128()), value.epoch);
    }
    Ok(value)
}
