//! `system_views.replicas`: where one row lives, and what each node stores of it.
//!
//! ```text
//! table and key --> RowLookup --(front asks every member for its copy)--> one NodeCopy per node
//! ```
//!
//! Invariants: a look-up exists only if the client has SELECT on the table. Its result has a
//! bounded size, whatever the size of the row.

mod content;
mod nodes;

use std::sync::Arc;

use ring::{HostId, PartitionId};
use schema::access::{Permission, Resource, Rights, is_system_keyspace};
use schema::{Column, RowKey, Snapshot, Table};
use sql::{Name, Qualified};
use types::Value;

use super::bound::BoundSelect;
use super::table::{
    NodeTable, Record, Rows, SystemTable, appended, clustering, partition, regular, text,
};
use crate::bind::{BoundValues, Markers};
use crate::column::has_static;
use crate::error::{LookupError, PlanError};
use crate::key::KeyPlan;

pub use content::{CopyContent, CopyEntry};
pub use nodes::{LocalCopy, NodeCopy};

/// The longest text of a key. The largest key fits as a blob constant.
const KEY_TEXT_BYTES_MAX: usize = 256 << 10;

/// The type of a list of [`CopyEntry`].
const ENTRIES: &str = "frozen<list<frozen<tuple<text, bigint, text>>>>";

pub(super) const TABLES: &[SystemTable] = &[SystemTable {
    keyspace: "system_views",
    name: "replicas",
    comment: "what each replica stores of one row; select it by keyspace, table and key",
    columns: &[
        partition("keyspace_name", "text"),
        clustering("table_name", "text"),
        clustering("key", "text"),
        clustering("position", "int"),
        regular("bytes", "bigint"),
        regular("cells", ENTRIES),
        regular("copy", "text"),
        regular("deleted_us", "bigint"),
        regular("digest", "text"),
        regular("hints_for", "frozen<list<text>>"),
        regular("host_id", "uuid"),
        regular("node", "text"),
        regular("omitted", "int"),
        regular("partition", "int"),
        regular("role", "text"),
        regular("stands_in_for", "text"),
        regular("state", "text"),
        regular("token", "bigint"),
        regular("version_vector", "frozen<list<text>>"),
        regular("versions", ENTRIES),
        appended("name", "text"),
    ],
    rows: Rows::Node(NodeTable::Replicas),
}];

/// A row whose replicas the client may inspect.
#[derive(Debug, Clone)]
pub struct RowLookup {
    /// The table.
    pub table: Arc<Table>,
    /// The row's key. For a partition key alone, it is the key of the static row.
    pub key: RowKey,
    /// The ring partition of the row.
    pub partition: PartitionId,
    /// The key as the client wrote it.
    key_text: String,
}

impl RowLookup {
    /// Resolves a table and a key. The key is the primary key or the partition key, as
    /// comma-separated CQL constants.
    ///
    /// # Errors
    /// Returns [`PlanError`] for an unknown table, a missing permission or an invalid key.
    pub fn new(
        snapshot: &Snapshot,
        rights: &Rights,
        table: &Qualified,
        key_text: &str,
    ) -> Result<Self, PlanError> {
        let keyspace = table.keyspace.as_ref().ok_or(PlanError::NoKeyspace)?.text.clone();
        if is_system_keyspace(&keyspace) {
            return Err(LookupError::SystemTable { table: table.to_string() }.into());
        }
        let unknown = || LookupError::UnknownTable { table: table.to_string() };
        let table = Arc::clone(snapshot.table(&keyspace, &table.name.text).ok_or_else(unknown)?);
        rights.require(Permission::Select, &Resource::table(&keyspace, &table.name))?;
        let key = row_key(&table, key_text)?;
        let partition = snapshot.ring.partition_of(key.token());
        Ok(Self { table, key, partition, key_text: key_text.to_owned() })
    }

    /// Resolves the row that a SELECT names. Returns `None` if it has no WHERE clause, because
    /// tools read every system table in that way.
    pub(super) fn of_select(
        select: &BoundSelect,
        snapshot: &Snapshot,
        rights: &Rights,
    ) -> Result<Option<Self>, PlanError> {
        if select.filters.is_empty() {
            return Ok(None);
        }
        let only = |column| {
            let value =
                select.allowed(column).filter(|all| all.len() == 1).and_then(|it| it.first());
            value.and_then(|value| str::from_utf8(value).ok()).ok_or(LookupError::Restrictions)
        };
        let (keyspace, name) = (Name::new(only("keyspace_name")?), Name::new(only("table_name")?));
        let table = Qualified { keyspace: Some(keyspace), name };
        Self::new(snapshot, rights, &table, only("key")?).map(Some)
    }

    /// Whether the key identifies a row that can be stored. A partition key alone does so only if
    /// the table has static columns.
    pub fn is_row(&self) -> bool {
        !self.key.is_static() || has_static(&self.table)
    }

    /// Returns a warning if the key is only the partition key.
    pub fn warning(&self) -> Option<String> {
        let shown = if self.is_row() { "only the static columns" } else { "no stored data" };
        let columns = names(self.table.clustering_key());
        self.key.is_static().then(|| format!("A partition key shows {shown}: add ({columns})"))
    }

    /// Converts the nodes' copies into rows of the view. `name_of` returns a `node.name`.
    pub fn records(
        &self,
        nodes: Vec<NodeCopy>,
        name_of: impl Fn(HostId) -> Option<String>,
    ) -> Vec<Record> {
        (1..).zip(nodes).map(|(at, node)| self.record(at, name_of(node.host), node)).collect()
    }

    fn record(&self, position: i32, name: Option<String>, node: NodeCopy) -> Record {
        let texts = |each: Vec<String>| Value::List(each.into_iter().map(text).collect());
        let entries = |each: Vec<CopyEntry>| {
            let tuple = |entry: CopyEntry| {
                let fields = [text(entry.name), Value::Bigint(entry.written_us), text(entry.value)];
                Value::Tuple(fields.map(Some).into())
            };
            Value::List(each.into_iter().map(tuple).collect())
        };
        let int = |number: usize| Value::Int(i32::try_from(number).unwrap_or(i32::MAX));
        let CopyContent { version_vector, versions, cells, deleted_us, omitted } = node.content;
        let mut record = vec![
            ("keyspace_name", text(&self.table.keyspace)),
            ("table_name", text(&self.table.name)),
            ("key", text(&self.key_text)),
            ("position", Value::Int(position)),
            ("token", Value::Bigint(self.key.token().value())),
            ("partition", int(self.partition.index())),
            ("host_id", Value::Uuid(node.host.0)),
            ("node", text(node.name)),
            ("role", text(node.role)),
            ("state", text(node.state)),
            ("hints_for", texts(node.hints_for)),
            ("version_vector", texts(version_vector)),
            ("versions", entries(versions)),
            ("cells", entries(cells)),
            ("omitted", int(omitted)),
        ];
        record.extend(name.map(|name| ("name", text(name))));
        record.extend(node.stands_in_for.map(|name| ("stands_in_for", text(name))));
        record.extend(node.copy.map(|copy| ("copy", text(copy))));
        record.extend(node.digest.map(|digest| ("digest", text(digest))));
        record.extend(node.bytes.map(|bytes| ("bytes", Value::Bigint(bytes.cast_signed()))));
        record.extend(deleted_us.map(|at| ("deleted_us", Value::Bigint(at))));
        record
    }
}

fn row_key(table: &Arc<Table>, text: &str) -> Result<RowKey, PlanError> {
    if text.len() > KEY_TEXT_BYTES_MAX {
        return Err(LookupError::TooLong { max: KEY_TEXT_BYTES_MAX }.into());
    }
    let terms =
        sql::parse_values(text).map_err(|it| LookupError::Syntax { why: it.to_string() })?;
    let columns: Vec<&Column> = table.partition_key().chain(table.clustering_key()).collect();
    let is_whole = terms.len() == columns.len();
    if !is_whole && terms.len() != table.partition_key().count() {
        let (table, columns) = (table.full_name(), names(columns.into_iter()));
        return Err(LookupError::Count { table, columns, given: terms.len() }.into());
    }
    let mut markers = Markers::none();
    let mut values = Vec::new();
    for (column, term) in columns.iter().zip(&terms) {
        values.push((column.id, markers.expression(term, &column.name, &column.ty)?));
    }
    let value_of = |column: &Column| {
        values.iter().find(|(id, _)| *id == column.id).map(|(_, value)| value.clone())
    };
    let plan = if is_whole {
        KeyPlan::of_columns(table, value_of)?
    } else {
        KeyPlan::of_static_row(table, value_of)?
    };
    plan.bind_row(&BoundValues::new(&wire::Values::default(), &[])?)
}

fn names<'a>(columns: impl Iterator<Item = &'a Column>) -> String {
    columns.map(|column| Name::new(&column.name).to_string()).collect::<Vec<_>>().join(", ")
}
