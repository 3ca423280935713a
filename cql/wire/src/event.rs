//! Events that a node pushes to its clients.
//!
//! A client registers for [`EventKind`]s on one connection, and [`Event`]s then arrive on stream
//! −1. The response to a schema-changing statement contains the same [`SchemaChange`] as the event.

use std::net::SocketAddr;

use bytes::BytesMut;

use crate::notation::{put_inet, put_string};

/// A kind of event that a client can register for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum EventKind {
    /// A node joins or leaves the cluster.
    TopologyChange,
    /// A node is marked up or down.
    StatusChange,
    /// Keyspaces, tables or types change.
    SchemaChange,
}

impl EventKind {
    /// The kind's name in the protocol.
    pub fn name(self) -> &'static str {
        match self {
            Self::TopologyChange => "TOPOLOGY_CHANGE",
            Self::StatusChange => "STATUS_CHANGE",
            Self::SchemaChange => "SCHEMA_CHANGE",
        }
    }

    /// Looks up a kind by its protocol name.
    pub fn from_name(name: &str) -> Option<Self> {
        let all = [Self::TopologyChange, Self::StatusChange, Self::SchemaChange];
        all.into_iter().find(|kind| kind.name() == name)
    }
}

/// One event.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Event {
    /// A node joined, left or changed its tokens.
    Topology {
        /// The kind of change.
        change: TopologyChange,
        /// The node's CQL address.
        node: SocketAddr,
    },
    /// A node was marked up or down.
    Status {
        /// The new status. `Up` is sent only once the node serves clients.
        change: StatusChange,
        /// The node's CQL address.
        node: SocketAddr,
    },
    /// The schema changed.
    Schema(SchemaChange),
}

/// A change in a node's membership.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum TopologyChange {
    /// The node joined.
    NewNode,
    /// The node left.
    RemovedNode,
}

/// A change in a node's liveness.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum StatusChange {
    /// The node is reachable.
    Up,
    /// The node is unreachable.
    Down,
}

/// A change to a schema object.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum SchemaChange {
    /// The object was created.
    Created(Schema),
    /// The object was altered. Creating or dropping an index counts as altering its table.
    Updated(Schema),
    /// The object was dropped.
    Dropped(Schema),
}

/// A schema object.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Schema {
    /// A keyspace.
    Keyspace {
        /// The keyspace name.
        keyspace: String,
    },
    /// A table or a view.
    Table {
        /// The keyspace name.
        keyspace: String,
        /// The table name.
        table: String,
    },
    /// A user-defined type.
    Type {
        /// The keyspace name.
        keyspace: String,
        /// The type name.
        name: String,
    },
}

impl Event {
    /// Returns the kind that a client must register for to receive this event.
    pub fn kind(&self) -> EventKind {
        match self {
            Self::Topology { .. } => EventKind::TopologyChange,
            Self::Status { .. } => EventKind::StatusChange,
            Self::Schema(_) => EventKind::SchemaChange,
        }
    }

    /// Appends the body of an `EVENT`.
    pub(crate) fn put(&self, out: &mut BytesMut) {
        put_string(out, self.kind().name());
        match self {
            Self::Topology { change, node } => {
                put_string(out, change.name());
                put_inet(out, *node);
            }
            Self::Status { change, node } => {
                put_string(out, change.name());
                put_inet(out, *node);
            }
            Self::Schema(change) => change.put(out),
        }
    }
}

impl TopologyChange {
    fn name(self) -> &'static str {
        match self {
            Self::NewNode => "NEW_NODE",
            Self::RemovedNode => "REMOVED_NODE",
        }
    }
}

impl StatusChange {
    fn name(self) -> &'static str {
        match self {
            Self::Up => "UP",
            Self::Down => "DOWN",
        }
    }
}

impl SchemaChange {
    /// Appends the fields that a schema change event and a schema change result have in common.
    pub(crate) fn put(&self, out: &mut BytesMut) {
        let (change, schema) = match self {
            Self::Created(schema) => ("CREATED", schema),
            Self::Updated(schema) => ("UPDATED", schema),
            Self::Dropped(schema) => ("DROPPED", schema),
        };
        put_string(out, change);
        match schema {
            Schema::Keyspace { keyspace } => {
                put_string(out, "KEYSPACE");
                put_string(out, keyspace);
            }
            Schema::Table { keyspace, table } => {
                put_string(out, "TABLE");
                put_string(out, keyspace);
                put_string(out, table);
            }
            Schema::Type { keyspace, name } => {
                put_string(out, "TYPE");
                put_string(out, keyspace);
                put_string(out, name);
            }
        }
    }
}
