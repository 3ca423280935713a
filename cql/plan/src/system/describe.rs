//! A common description of user tables and system tables, for the schema tables and DESCRIBE.

use std::collections::BTreeMap;

use schema::{ColumnKind, Conflict, IndexTarget, Snapshot, SpeculativeRetry, Table};
use sql::Name;
use types::Order;
use uuid::Uuid;

use super::table::{Part, SystemTable, View};
use crate::kept;

/// The index option that holds the class of a custom index.
pub(crate) const INDEX_CLASS_OPTION: &str = "class_name";

/// The description of a table.
pub(crate) struct Described<'a> {
    pub(crate) keyspace: &'a str,
    pub(crate) name: &'a str,
    pub(super) id: Uuid,
    pub(crate) comment: &'a str,
    pub(crate) speculative_retry: SpeculativeRetry,
    /// In seconds. 0 means no TTL.
    pub(crate) default_ttl: u32,
    /// The stored Cassandra options, or `None` for a system table.
    pub(crate) options: Option<&'a BTreeMap<String, String>>,
    /// The Starling-specific write options, or `None` for a system table or a view.
    pub(crate) handling: Option<Handling>,
    pub(crate) columns: Vec<DescribedColumn<'a>>,
}

impl Described<'_> {
    pub(crate) fn is_compact(&self) -> bool {
        self.options.is_some_and(|options| options.contains_key(schema::COMPACT_STORAGE))
    }
}

/// The conflict mode and sloppy quorum setting of a table.
pub(crate) struct Handling {
    pub(crate) conflict: Conflict,
    pub(crate) sloppy_quorum: bool,
}

/// The description of a column.
pub(crate) struct DescribedColumn<'a> {
    pub(crate) name: &'a str,
    /// `partition_key`, `clustering`, `static` or `regular`.
    pub(crate) kind: &'static str,
    /// The position within the partition key or clustering key, or -1 for other columns.
    pub(super) position: i32,
    /// `asc`, `desc` or `none`.
    pub(crate) order: &'static str,
    /// The type in CQL syntax.
    pub(crate) ty: String,
}

/// The description of a secondary index.
pub(crate) struct DescribedIndex<'a> {
    pub(crate) keyspace: &'a str,
    pub(crate) table: &'a str,
    pub(crate) name: &'a str,
    /// The indexed column in CQL syntax, such as `v` or `keys(m)`.
    pub(crate) target: String,
    /// The stored options, including [`INDEX_CLASS_OPTION`].
    pub(crate) options: &'a BTreeMap<String, String>,
}

impl<'a> DescribedIndex<'a> {
    /// Returns the indexes of a table, sorted by name.
    pub(crate) fn all(table: &'a Table) -> impl Iterator<Item = Self> {
        table.indexes.iter().filter_map(|index| {
            // Cassandra does not quote these two words here, and cqlengine compares the text.
            let column = match table.indexed_column(index)?.name.as_str() {
                name @ ("as" | "cast") => name.to_owned(),
                name => Name::new(name).to_string(),
            };
            let target = match index.target {
                IndexTarget::Whole if index.ty.thawed().is_unfrozen_collection() => {
                    format!("full({column})")
                }
                IndexTarget::Whole => column,
                IndexTarget::Values => format!("values({column})"),
                IndexTarget::Keys => format!("keys({column})"),
                IndexTarget::Entries => format!("entries({column})"),
            };
            let (name, options) = (&index.name, &index.options);
            Some(Self { keyspace: &table.keyspace, table: &table.name, name, target, options })
        })
    }

    /// The class name of a custom index, as its CREATE statement gave it.
    pub(crate) fn class(&self) -> Option<&'a str> {
        self.options.get(INDEX_CLASS_OPTION).map(String::as_str)
    }
}

/// Returns the tables of all non-virtual keyspaces, sorted by keyspace and name.
pub(super) fn stored<'a>(view: &View<'a>) -> Vec<Described<'a>> {
    let mut described: Vec<_> =
        view.own_tables().filter(|table| !table.is_virtual()).map(of_system).collect();
    for entry in view.snapshot.keyspaces.values() {
        described.extend(entry.tables.values().map(|table| of_table(view.snapshot, table)));
    }
    described.sort_by(|one, other| (one.keyspace, one.name).cmp(&(other.keyspace, other.name)));
    described
}

/// Returns the tables of the virtual keyspaces.
pub(super) fn virtuals(view: &View<'_>) -> Vec<Described<'static>> {
    view.own_tables().filter(|table| table.is_virtual()).map(of_system).collect()
}

/// Returns the tables of one user or system keyspace, sorted by name.
pub(super) fn of_keyspace<'a>(
    own: impl Iterator<Item = &'static SystemTable>,
    snapshot: &'a Snapshot,
    keyspace: &str,
) -> Vec<Described<'a>> {
    let own = own.filter(|table| table.keyspace == keyspace);
    let mut described: Vec<Described<'a>> = own.map(|table| -> _ { of_system(table) }).collect();
    let entry = snapshot.keyspaces.get(keyspace);
    let users = entry.into_iter().flat_map(|entry| entry.tables.values());
    described.extend(users.map(|table| of_table(snapshot, table)));
    described.sort_by_key(|table| table.name);
    described
}

/// Returns the id by which clients know a table.
pub(super) fn id_of(snapshot: &Snapshot, table: &Table) -> Uuid {
    let cluster = snapshot.value.cluster_id;
    kept::id(&table.options).unwrap_or_else(|| match &table.view_of {
        Some(source) => uuid_of(&[cluster.as_bytes(), b"view", &source.view.id.0.to_be_bytes()]),
        None => uuid_of(&[cluster.as_bytes(), &table.id.0.to_be_bytes()]),
    })
}

/// Describes a user table or a materialized view.
pub(crate) fn of_table<'a>(snapshot: &Snapshot, table: &'a Table) -> Described<'a> {
    let columns = table.columns.iter().map(|column| {
        let (kind, position, order) = match column.kind {
            ColumnKind::Partition(at) => ("partition_key", i32::from(at), "none"),
            ColumnKind::Clustering(at, Order::Ascending) => ("clustering", i32::from(at), "asc"),
            ColumnKind::Clustering(at, Order::Descending) => ("clustering", i32::from(at), "desc"),
            ColumnKind::Static => ("static", -1, "none"),
            ColumnKind::Regular => ("regular", -1, "none"),
        };
        DescribedColumn { name: &column.name, kind, position, order, ty: column.ty.to_string() }
    });
    Described {
        keyspace: &table.keyspace,
        name: &table.name,
        id: id_of(snapshot, table),
        comment: &table.comment,
        speculative_retry: table.speculative_retry,
        default_ttl: table.default_ttl,
        options: Some(&table.options),
        handling: table
            .view_of
            .is_none()
            .then_some(Handling { conflict: table.conflict, sloppy_quorum: table.sloppy_quorum }),
        columns: columns.collect(),
    }
}

fn of_system(table: &'static SystemTable) -> Described<'static> {
    let mut next = BTreeMap::from([("partition_key", 0), ("clustering", 0)]);
    let columns = table.columns.iter().map(|column| {
        let (kind, order) = match column.part {
            Part::Partition => ("partition_key", "none"),
            Part::Clustering => ("clustering", "asc"),
            Part::Regular => ("regular", "none"),
        };
        let position = next.get_mut(kind).map_or(-1, |next| {
            *next += 1;
            *next - 1
        });
        DescribedColumn { name: column.name, kind, position, order, ty: column.ty.to_owned() }
    });
    let columns = columns.collect();
    let id = uuid_of(&[table.keyspace.as_bytes(), b".", table.name.as_bytes()]);
    let SystemTable { keyspace, name, comment, .. } = table;
    let speculative_retry = SpeculativeRetry::DEFAULT;
    let (default_ttl, options, handling) = (0, None, None);
    Described {
        keyspace,
        name,
        id,
        comment,
        speculative_retry,
        default_ttl,
        options,
        handling,
        columns,
    }
}

/// Derives a deterministic UUID from these bytes.
fn uuid_of(parts: &[&[u8]]) -> Uuid {
    let mut hasher = blake3::Hasher::new();
    for part in parts {
        hasher.update(part);
    }
    let mut bytes = [0; 16];
    hasher.finalize_xof().fill(&mut bytes);
    uuid::Builder::from_md5_bytes(bytes).into_uuid()
}
