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
        let subject = subject(after, member, after.is_lost(member.host));
        changes.extend(facts.map(|fact| (subject.clone(), fact)));
    }
    for gone in before.members.iter().filter(|member| after.member(member.host).is_none()) {
        let fact = if shares_address(after, gone) {
            format!("was removed, and another node has its address {}", gone.internode)
        } else {
            "is no longer a member".to_owned()
        };
        changes.push((subject(after, gone, true), fact));
    }
    if before.is_settled() != after.is_settled() {
        let step = if after.is_settled() { "finished" } else { "started" };
        changes.push(("ring".to_owned(), format!("{step} moving ring partitions")));
    }
    changes
}

/// Returns the subject of a member's event, which is its address. A member that is down or removed
/// goes by its host id if another one has that address, as after a replacement.
pub(in crate::admin) fn subject(value: &ClusterMetadata, member: &Member, is_away: bool) -> String {
    if is_away && shares_address(value, member) {
        format!("host {}", member.host)
    } else {
        member.internode.to_string()
    }
}

fn shares_address(value: &ClusterMetadata, member: &Member) -> bool {
    let mut others = value.members.iter().filter(|other| other.host != member.host);
    others.any(|other| other.internode == member.internode)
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

#[cfg(test)]
mod tests {
    use schema::testing::{
        after, alter_table, create_type, create_view, drop_table, index_spec, member,
    };
    use schema::{Alteration, MetadataChange, ViewChange};

    use super::*;
    use crate::fixture::{truncate_table, with_table};
    use crate::front::authors::removals;

    #[test]
    fn a_removed_member_goes_by_its_host_id_if_another_one_has_its_address() {
        let old = member(3);
        for (internode, subject) in [
            (old.internode, format!("host {}", old.host)),
            (member(4).internode, old.internode.to_string()),
        ] {
            let mut both = with_table(3);
            both.members.push(Member { internode, ..member(4) });
            let mut lost = both.clone();
            lost.leaving.insert(old.host, Leaving::Lost { accepts_loss: false });
            let mut gone = both.clone();
            gone.members.retain(|member| *member != old);
            let changes = [of_members(&both, &lost), of_members(&lost, &gone)].concat();
            let subjects: Vec<_> = changes.iter().map(|change| &change.0).collect();
            assert_eq!(subjects, [&subject; 2], "{changes:?}");
        }
    }

    #[test]
    fn the_coordinator_describes_a_removal_in_the_words_of_its_event() {
        let app = || "app".to_owned();
        let table = || "t".to_owned();
        let if_exists = false;
        let mut spec = index_spec();
        spec.name = Some("i".to_owned());
        let view = ViewChange::Drop { name: "t_by_v".to_owned(), if_exists };
        let column = Alteration::Drop { columns: vec!["v".to_owned()], if_exists };
        let index = MetadataChange::CreateIndex { spec, if_not_exists: false };
        let mut before = after(with_table(3), &[create_type(), create_view(), index]);
        for change in [
            truncate_table(),
            MetadataChange::DropIndex {
                keyspace: app(),
                table: table(),
                name: "i".to_owned(),
                if_exists,
            },
            MetadataChange::View { keyspace: app(), table: table(), change: view },
            alter_table("t", column),
            drop_table(if_exists),
            MetadataChange::DropType { keyspace: app(), name: "address".to_owned(), if_exists },
            MetadataChange::DropKeyspace { name: app(), if_exists },
        ] {
            let removed = removals(&change);
            let next = after(before.clone(), &[change]);
            assert_eq!(removed, of_schema(&before, &next));
            before = next;
        }
    }
}
