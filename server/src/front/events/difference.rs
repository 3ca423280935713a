//! Computes the events between two states of the cluster.
//!
//! The order is: removed nodes, new nodes, status changes, schema changes. As in Cassandra, a
//! keyspace is created before its tables and dropped after them, and a table likewise for its
//! materialized views. The events of a view have the target TABLE.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use ring::HostId;
use schema::{Column, IndexId, Keyspace, Leaving, MaterializedView, Snapshot, Table};
use types::UserType;
use wire::{Event, Schema, SchemaChange, StatusChange, TopologyChange};

use super::ClientTopology;

/// Returns the events that lead from `before` to `after`, for clients of the node `me`.
pub(super) fn events(before: &ClientTopology, after: &ClientTopology, me: HostId) -> Vec<Event> {
    let mut events = Vec::new();
    let (old, new) = (nodes(&before.snapshot, me), nodes(&after.snapshot, me));
    let (old_open, new_open) = (open_nodes(&before.snapshot, me), open_nodes(&after.snapshot, me));
    let event_of = |change| move |node| Event::Topology { change, node };
    // Clients identify nodes by address, so a node whose address changes is removed and added.
    // An address that another known node has taken over is not removed.
    let mut staying = new.clone();
    staying.retain(|host, node| old.get(host) == Some(node));
    staying.extend(after.snapshot.member(me).map(|member| (me, member.cql)));
    let is_unused = |node: &SocketAddr| !staying.values().any(|it| it == node);
    let removed = missing_from(&new_open, &old_open).filter(is_unused);
    events.extend(removed.map(event_of(TopologyChange::RemovedNode)));
    events.extend(missing_from(&old, &new).map(event_of(TopologyChange::NewNode)));
    for (host, node) in &new {
        let was_up = before.up.contains(host) && old.get(host) == Some(node);
        let change = match (was_up, after.up.contains(host)) {
            (false, true) => StatusChange::Up,
            (true, false) => StatusChange::Down,
            (false, false) | (true, true) => continue,
        };
        events.push(Event::Status { change, node: *node });
    }
    if before.snapshot.schema_version != after.snapshot.schema_version {
        let changes =
            schema(&before.snapshot.value.schema.keyspaces, &after.snapshot.value.schema.keyspaces);
        events.extend(changes.into_iter().map(Event::Schema));
    }
    events
}

/// Returns the CQL address of each peer that clients can see.
fn nodes(snapshot: &Snapshot, me: HostId) -> BTreeMap<HostId, SocketAddr> {
    snapshot.value.peers_of(me).map(|peer| (peer.host, peer.cql)).collect()
}

/// Like [`nodes`], but a decommissioning node counts until it has left. Drivers close their
/// connections to a removed node at once, so it must first answer the requests that it accepted.
fn open_nodes(snapshot: &Snapshot, me: HostId) -> BTreeMap<HostId, SocketAddr> {
    let leaving = snapshot.value.leaving.iter();
    let leaving = leaving.filter(|(host, how)| **host != me && **how == Leaving::Decommissioning);
    let leaving = leaving.filter_map(|(host, _)| Some((*host, snapshot.member(*host)?.cql)));
    nodes(snapshot, me).into_iter().chain(leaving).collect()
}

/// Returns the addresses of the `nodes` that `from` lacks or has under another address.
fn missing_from(
    from: &BTreeMap<HostId, SocketAddr>,
    nodes: &BTreeMap<HostId, SocketAddr>,
) -> impl Iterator<Item = SocketAddr> {
    nodes.iter().filter(|(host, node)| from.get(host) != Some(node)).map(|(_, node)| *node)
}

/// Returns the changes that lead from the keyspaces `old` to `new`.
pub(crate) fn schema<'a>(
    old: &'a BTreeMap<String, Keyspace>,
    new: &'a BTreeMap<String, Keyspace>,
) -> Vec<SchemaChange> {
    const NONE: &BTreeMap<String, Table> = &BTreeMap::new();
    const NO_TYPES: &BTreeMap<String, UserType> = &BTreeMap::new();
    let mut changes = Vec::new();
    for name in union(old, new) {
        let keyspace = || Schema::Keyspace { keyspace: name.clone() };
        let (before, after) = (old.get(name), new.get(name));
        match (before, after) {
            (None, Some(_)) => changes.push(SchemaChange::Created(keyspace())),
            (Some(before), Some(after)) if !has_same_options(before, after) => {
                changes.push(SchemaChange::Updated(keyspace()));
            }
            _ => {}
        }
        let types = |keyspace: Option<&'a Keyspace>| keyspace.map_or(NO_TYPES, |it| &it.types);
        let (old_types, new_types) = (types(before), types(after));
        let of_type = |of: &String| Schema::Type { keyspace: name.clone(), name: of.clone() };
        // A type is created before the tables that use it, and dropped after them.
        changes.extend(new_types.iter().filter_map(|(of, kind)| match old_types.get(of) {
            None => Some(SchemaChange::Created(of_type(of))),
            Some(before) => (before != kind).then(|| SchemaChange::Updated(of_type(of))),
        }));
        let tables = |keyspace: Option<&'a Keyspace>| keyspace.map_or(NONE, |it| &it.tables);
        let (old_views, new_views) = (views(tables(before)), views(tables(after)));
        let of_view = |(view, _): &ViewShape<'_>| Schema::Table {
            keyspace: name.clone(),
            table: view.name.clone(),
        };
        let gone = old_views.iter().filter(|(id, _)| !new_views.contains_key(*id));
        changes.extend(gone.map(|(_, view)| SchemaChange::Dropped(of_view(view))));
        table_changes(name, tables(before), tables(after), &mut changes);
        changes.extend(new_views.iter().filter_map(|(id, view)| match old_views.get(id) {
            None => Some(SchemaChange::Created(of_view(view))),
            Some(before) => (before != view).then(|| SchemaChange::Updated(of_view(view))),
        }));
        let gone = old_types.keys().filter(|of| !new_types.contains_key(*of));
        changes.extend(gone.map(|of| SchemaChange::Dropped(of_type(of))));
        if after.is_none() {
            changes.push(SchemaChange::Dropped(keyspace()));
        }
    }
    changes
}

fn table_changes(
    keyspace: &str,
    old: &BTreeMap<String, Table>,
    new: &BTreeMap<String, Table>,
    changes: &mut Vec<SchemaChange>,
) {
    for name in union(old, new) {
        let table = || Schema::Table { keyspace: keyspace.to_owned(), table: name.clone() };
        match (old.get(name), new.get(name)) {
            (Some(before), Some(after)) if before.id == after.id => {
                if !has_same_shape(before, after) {
                    changes.push(SchemaChange::Updated(table()));
                }
            }
            (before, after) => {
                // A table that was dropped and recreated has a new id, and gets both events.
                changes.extend(before.map(|_| SchemaChange::Dropped(table())));
                changes.extend(after.map(|_| SchemaChange::Created(table())));
            }
        }
    }
}

/// What clients see of a materialized view: its definition and its columns.
type ViewShape<'a> = (&'a MaterializedView, Vec<&'a Column>);

fn views(tables: &BTreeMap<String, Table>) -> BTreeMap<IndexId, ViewShape<'_>> {
    let mut views = BTreeMap::new();
    for base in tables.values() {
        for view in &base.views {
            let columns: Vec<_> = base.columns.iter().filter(|it| view.selects(it)).collect();
            views.insert(view.id, (view, columns));
        }
    }
    views
}

fn union<'a, T>(
    old: &'a BTreeMap<String, T>,
    new: &'a BTreeMap<String, T>,
) -> BTreeSet<&'a String> {
    old.keys().chain(new.keys()).collect()
}

/// Whether two states of a keyspace are equal apart from their tables and types.
fn has_same_options(before: &Keyspace, after: &Keyspace) -> bool {
    let Keyspace { strategy, durable_writes, conflict, sloppy_quorum, .. } = before;
    (strategy, durable_writes) == (&after.strategy, &after.durable_writes)
        && (conflict, sloppy_quorum) == (&after.conflict, &after.sloppy_quorum)
}

/// Whether two states of a table look the same to clients. A TRUNCATE is not a visible change,
/// and views have their own events.
fn has_same_shape(before: &Table, after: &Table) -> bool {
    let same_epoch = Table { epoch: after.epoch, views: after.views.clone(), ..before.clone() };
    same_epoch == *after
}
