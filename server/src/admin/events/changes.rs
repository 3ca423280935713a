//! Describes the difference between two values of the cluster metadata as events.
//!
//! Invariant: a description names one fact, and does not depend on the earlier value. A node that
//! has skipped metadata epochs therefore uses the same words as the others, and its events merge
//! with theirs.

use ring::Strategy;
use schema::{ClusterMetadata, Leaving, Member, Table};
use wire::{Schema, SchemaChange};

use crate::front::schema_changes;

/// The subject of an event, and its description.
type Change = (String, String);

/// Returns the changes of the members, the seeds and the ring.
pub(in crate::admin) fn of_members(
    before: &ClusterMetadata,
    after: &ClusterMetadata,
) -> Vec<Change> {
    let mut changes = Vec::new();
    for member in &after.members {
        let facts = of_member(before, after, member).into_iter();
        changes.extend(facts.map(|fact| (member.internode.to_string(), fact)));
    }
    let gone = before.members.iter().filter(|member| after.member(member.host).is_none());
    changes.extend(gone.map(|it| (it.internode.to_string(), "is no longer a member".to_owned())));
    if before.is_settled() != after.is_settled() {
        let step = if after.is_settled() { "finished" } else { "started" };
        changes.push(("ring".to_owned(), format!("{step} moving ring partitions")));
    }
    changes
}

fn of_member(before: &ClusterMetadata, after: &ClusterMetadata, member: &Member) -> Vec<String> {
    let Member { host, datacenter, rack, .. } = member;
    let Some(known) = before.member(*host) else {
        return vec![format!("joined the cluster in {datacenter}, {rack}")];
    };
    let mut facts = Vec::new();
    if known.store != member.store {
        facts.push(format!("has the new store id {}", member.store));
    }
    if *known != (Member { store: known.store, ..member.clone() }) {
        facts.push(format!("is now at {} in {datacenter}, {rack}", member.internode));
    }
    let leaving = after.leaving.get(host);
    if before.leaving.get(host) != leaving {
        let fact = match leaving {
            Some(Leaving::Decommissioning) => "is being decommissioned",
            Some(Leaving::Lost { accepts_loss: false }) => "is being removed as lost",
            Some(Leaving::Lost { accepts_loss: true }) => "is being removed with --accept-loss",
            None => "stays: its departure was cancelled",
        };
        facts.push(fact.to_owned());
    }
    if before.weight_of(*host) != after.weight_of(*host) {
        facts.push(format!("has the new weight {}", after.weight_of(*host)));
    }
    let votes = after.acceptors.now().contains(member.store);
    if before.acceptors.now().contains(known.store) != votes {
        facts.push(if votes { "votes as a seed" } else { "no longer votes as a seed" }.to_owned());
    }
    facts
}

/// Returns the changes of keyspaces, tables and types.
pub(in crate::admin) fn of_schema(
    before: &ClusterMetadata,
    after: &ClusterMetadata,
) -> Vec<Change> {
    let (old, new) = (&before.schema.keyspaces, &after.schema.keyspaces);
    let mut changes = Vec::new();
    for change in schema_changes(old, new) {
        let (object, verb) = match change {
            // The tables are compared below, in more detail.
            SchemaChange::Updated(Schema::Table { .. }) => continue,
            SchemaChange::Created(object) => (object, "created"),
            SchemaChange::Updated(object) => (object, "altered"),
            SchemaChange::Dropped(object) => (object, "dropped"),
        };
        changes.push(match object {
            Schema::Keyspace { keyspace } => match (old.get(&keyspace), new.get(&keyspace)) {
                (Some(old), Some(new)) if old.strategy != new.strategy => {
                    (keyspace, format!("replication changed to {}", replication(&new.strategy)))
                }
                _ => (keyspace, format!("keyspace {verb}")),
            },
            Schema::Table { keyspace, table } => {
                let within = if verb == "dropped" { old } else { new };
                // A view is reported below, as a change of its table.
                if within.get(&keyspace).is_some_and(|it| it.view(&table).is_some()) {
                    continue;
                }
                (format!("{keyspace}.{table}"), format!("table {verb}"))
            }
            Schema::Type { keyspace, name } => {
                (format!("{keyspace}.{name}"), format!("type {verb}"))
            }
        });
    }
    for table in new.values().flat_map(|keyspace| keyspace.tables.values()) {
        let known = old.get(&table.keyspace).and_then(|it| it.tables.get(&table.name));
        if let Some(known) = known.filter(|known| known.id == table.id && *known != table) {
            let facts = of_table(known, table).into_iter();
            changes.extend(facts.map(|fact| (table.full_name(), fact)));
        }
    }
    changes
}

fn of_table(before: &Table, after: &Table) -> Vec<String> {
    let mut facts = Vec::new();
    for (one, other, [column, index]) in
        [(before, after, ["dropped", "dropped"]), (after, before, ["added", "created"])]
    {
        let columns = one.columns.iter().filter(|it| other.columns.iter().all(|c| c.id != it.id));
        facts.extend(columns.map(|it| format!("column {} {column}", it.name)));
        let indexes = one.indexes.iter().filter(|it| other.indexes.iter().all(|i| i.id != it.id));
        facts.extend(indexes.map(|it| format!("index {} {index}", it.name)));
        let views = one.views.iter().filter(|it| other.view(it.id).is_none());
        facts.extend(views.map(|it| format!("materialized view {} {index}", it.name)));
    }
    if before.epoch != after.epoch {
        facts.push("table truncated".to_owned());
    }
    if facts.is_empty() {
        facts.push("table altered".to_owned());
    }
    facts
}

fn replication(strategy: &Strategy) -> String {
    match strategy {
        Strategy::Simple { replication_factor } => replication_factor.to_string(),
        Strategy::NetworkTopology(factors) => {
            let each = factors.iter().map(|(datacenter, it)| format!("{it} in {datacenter}"));
            each.collect::<Vec<_>>().join(", ")
        }
    }
}
