//! DESCRIBE: lists schema objects and generates the statements that recreate them.
//!
//! Invariant: the statements shown for a keyspace are valid in their order, and recreate the same
//! objects. System objects are shown inside comments, so that the full schema can be run as a
//! script.
//!
//! The syntax and result columns are those of Cassandra 4, whose `cqlsh` sends DESCRIBE to the
//! server. Functions and aggregates are not supported, so their lists are empty and lookups
//! fail. WITH INTERNALS adds nothing, because no internal detail is needed to recreate an object.

mod create;
#[cfg(test)]
mod tests;
mod user_types;

use bytes::Bytes;
use schema::{Keyspace, Snapshot};
use sql::{Describe, DescribeKind, DescribeSubject, Name, Qualified};
use types::{CqlType, UserType, Value};

use self::create::{added_field_text, index_text, keyspace_text, table_text, type_text, view_text};
use self::user_types::{Creation, creations};
use super::catalog::PrepareContext;
use super::context::BindContext;
use super::error::{DescribeError, PlanError};
use super::rows::LocalRows;
use super::system::{self, DescribedIndex, DescribedTable};

/// The keyspace and table that Cassandra reports in the result metadata of DESCRIBE.
const KEYSPACE: &str = "system";
const TABLE: &str = "describe";

/// The snitch reported to drivers. Each node's data center and rack come from its own config file.
const SNITCH: &str = "GossipingPropertyFileSnitch";
const PARTITIONER: &str = "Murmur3Partitioner";

/// A DESCRIBE whose objects exist.
#[derive(Debug, Clone)]
pub(super) struct DescribePlan {
    subject: DescribeSubject,
    /// The keyspace of the session.
    keyspace: Option<String>,
    columns: wire::Columns,
}

/// A schema object and its CREATE statement.
struct Element {
    keyspace: String,
    kind: &'static str,
    name: String,
    create: String,
}

impl DescribePlan {
    pub(super) fn new(describe: &Describe, session: PrepareContext<'_>) -> Result<Self, PlanError> {
        let subject = describe.subject.clone();
        let keyspace = session.keyspace.map(str::to_owned);
        let plan = Self { columns: columns(&subject, session.keyspace), subject, keyspace };
        plan.rows(session.snapshot)?;
        Ok(plan)
    }

    /// The columns of the result.
    pub(super) fn columns(&self) -> &wire::Columns {
        &self.columns
    }

    /// Computes the result from the request's metadata snapshot.
    pub(super) fn bind(&self, request: &BindContext<'_>) -> Result<LocalRows, PlanError> {
        if let Some(state) = request.paging_state {
            return LocalRows::after(&self.columns, state);
        }
        let (columns, rows) = (self.columns.clone(), self.rows(request.snapshot)?);
        Ok(LocalRows { columns, rows, paging_state: None }.into_page(request.page_size))
    }

    fn rows(&self, snapshot: &Snapshot) -> Result<Vec<Vec<Option<Bytes>>>, DescribeError> {
        let schema = Schema { snapshot, current: self.keyspace.as_deref() };
        let elements = match &self.subject {
            DescribeSubject::Cluster => return schema.cluster().map(|row| vec![row]),
            DescribeSubject::All(kind) => return schema.list(*kind),
            DescribeSubject::Schema { is_full } => schema.all(*is_full),
            DescribeSubject::Keyspace { is_only, keyspace } => {
                schema.keyspace(schema.keyspace_or_current(keyspace.as_ref())?, *is_only)?
            }
            DescribeSubject::One { kind, name } => schema.one(*kind, name)?,
            DescribeSubject::Any(name) => schema.any(name)?,
        };
        Ok(elements.iter().map(Element::row).collect())
    }
}

impl Element {
    fn of_table(table: &DescribedTable<'_>) -> Self {
        Self {
            keyspace: table.keyspace.to_owned(),
            kind: "table",
            name: table.name.to_owned(),
            create: table_text(table),
        }
    }

    fn of_index(index: &DescribedIndex<'_>) -> Self {
        Self {
            keyspace: index.keyspace.to_owned(),
            kind: "index",
            name: index.name.to_owned(),
            create: index_text(index),
        }
    }

    fn of_type(user: &UserType, create: String) -> Self {
        Self { keyspace: user.keyspace.clone(), kind: "type", name: user.name.clone(), create }
    }

    fn row(&self) -> Vec<Option<Bytes>> {
        let mut row = listed(&self.keyspace, self.kind, &self.name);
        row.push(Some(cell(&self.create)));
        row
    }
}

/// The schema as a session sees it.
struct Schema<'a> {
    snapshot: &'a Snapshot,
    current: Option<&'a str>,
}

impl<'a> Schema<'a> {
    /// Returns all keyspaces, including system keyspaces, sorted by name.
    fn keyspaces(&self) -> Vec<&'a str> {
        let users = self.snapshot.keyspaces.keys().map(String::as_str);
        let mut names: Vec<&str> = users.chain(system::keyspaces(self.snapshot)).collect();
        names.sort_unstable();
        names
    }

    /// Returns the tables of a keyspace, sorted by name.
    fn tables(&self, keyspace: &str) -> Vec<DescribedTable<'a>> {
        system::described(self.snapshot, keyspace)
    }

    fn own(&self, keyspace: &str) -> Option<&'a Keyspace> {
        self.snapshot.keyspaces.get(keyspace).map(|entry| &entry.keyspace)
    }

    fn check(&self, keyspace: &str) -> Result<(), DescribeError> {
        let is_there = self.keyspaces().contains(&keyspace);
        if is_there { Ok(()) } else { Err(DescribeError::NoSuchKeyspace { name: keyspace.into() }) }
    }

    fn keyspace_or_current<'n>(&self, name: Option<&'n Name>) -> Result<&'n str, DescribeError>
    where
        'a: 'n,
    {
        let named = name.map(|name| name.text.as_str());
        named.or(self.current).ok_or(DescribeError::NoKeyspace)
    }

    /// Lists the objects of one kind in the current keyspace, or in all keyspaces if none is set.
    fn list(&self, kind: DescribeKind) -> Result<Vec<Vec<Option<Bytes>>>, DescribeError> {
        if kind == DescribeKind::Keyspace {
            let names = self.keyspaces().into_iter();
            return Ok(names.map(|name| listed(name, "keyspace", name)).collect());
        }
        let within = match self.current {
            Some(current) => {
                self.check(current)?;
                vec![current]
            }
            None => self.keyspaces(),
        };
        if kind == DescribeKind::Type {
            let types = within.into_iter().filter_map(|keyspace| self.own(keyspace));
            let types = types.flat_map(|keyspace| keyspace.types.values());
            return Ok(types.map(|user| listed(&user.keyspace, "type", &user.name)).collect());
        }
        if kind != DescribeKind::Table {
            return Ok(Vec::new());
        }
        let tables = within.into_iter().flat_map(|keyspace| self.tables(keyspace));
        Ok(tables.map(|table| listed(table.keyspace, "table", table.name)).collect())
    }

    /// Describes a keyspace and, unless `is_only` is set, its types, tables, indexes and views.
    fn keyspace(&self, keyspace: &str, is_only: bool) -> Result<Vec<Element>, DescribeError> {
        self.check(keyspace)?;
        let create = keyspace_text(keyspace, self.own(keyspace), &self.snapshot.value.members);
        let (name, kind) = (keyspace.to_owned(), "keyspace");
        let mut elements = vec![Element { keyspace: name.clone(), kind, name, create }];
        if !is_only {
            let types = self.own(keyspace).map(creations).unwrap_or_default();
            for Creation { user, fields } in &types {
                elements.push(Element::of_type(user, type_text(user, *fields)));
            }
            elements.extend(self.tables(keyspace).iter().flat_map(|it| self.table(it)));
            for Creation { user, fields } in types.iter().rev() {
                let added = user.fields().skip(*fields).map(|it| added_field_text(user, it));
                elements.extend(added.map(|text| Element::of_type(user, text)));
            }
        }
        Ok(elements)
    }

    fn all(&self, is_full: bool) -> Vec<Element> {
        let names = self.keyspaces().into_iter();
        let wanted = names.filter(|name| is_full || self.own(name).is_some());
        wanted.flat_map(|name| self.keyspace(name, false).unwrap_or_default()).collect()
    }

    fn one(&self, kind: DescribeKind, name: &Qualified) -> Result<Vec<Element>, DescribeError> {
        let keyspace = self.keyspace_or_current(name.keyspace.as_ref())?;
        self.check(keyspace)?;
        let found = match kind {
            DescribeKind::Table => self.find_table(keyspace, &name.name.text),
            DescribeKind::Index => self.find_index(keyspace, &name.name.text),
            DescribeKind::Type => self.find_type(keyspace, &name.name.text),
            DescribeKind::View => self.find_view(keyspace, &name.name.text),
            _ => None,
        };
        found.ok_or_else(|| DescribeError::missing(kind, &name.name.text, keyspace))
    }

    /// Describes the keyspace with this name, or else an object in the given or current keyspace.
    fn any(&self, name: &Qualified) -> Result<Vec<Element>, DescribeError> {
        let text = name.name.text.as_str();
        if name.keyspace.is_none() && self.keyspaces().contains(&text) {
            return self.keyspace(text, false);
        }
        let named = name.keyspace.as_ref().map(|name| name.text.as_str());
        let Some(keyspace) = named.or(self.current) else {
            return Err(DescribeError::NoSuchKeyspace { name: text.to_owned() });
        };
        self.check(keyspace)?;
        let missing =
            || DescribeError::NotFound { name: text.to_owned(), keyspace: keyspace.to_owned() };
        let found = self.find_table(keyspace, text).or_else(|| self.find_type(keyspace, text));
        let found = found.or_else(|| self.find_view(keyspace, text));
        found.or_else(|| self.find_index(keyspace, text)).ok_or_else(missing)
    }

    fn find_type(&self, keyspace: &str, name: &str) -> Option<Vec<Element>> {
        let user = self.own(keyspace)?.types.get(name)?;
        Some(vec![Element::of_type(user, type_text(user, user.kinds.len()))])
    }

    fn find_index(&self, keyspace: &str, name: &str) -> Option<Vec<Element>> {
        let (table, _) = self.own(keyspace)?.index(name)?;
        let index = DescribedIndex::all(table).find(|index| index.name == name)?;
        Some(vec![Element::of_index(&index)])
    }

    fn find_view(&self, keyspace: &str, name: &str) -> Option<Vec<Element>> {
        let table = self.snapshot.view(keyspace, name)?;
        let described = system::described_table(self.snapshot, table);
        let create = view_text(&described, table.view_of.as_deref()?);
        let (keyspace, name) = (keyspace.to_owned(), name.to_owned());
        Some(vec![Element { keyspace, kind: "materialized_view", name, create }])
    }

    fn find_table(&self, keyspace: &str, table: &str) -> Option<Vec<Element>> {
        self.tables(keyspace).iter().find(|it| it.name == table).map(|it| self.table(it))
    }

    /// Describes a table, followed by its indexes and views.
    fn table(&self, table: &DescribedTable<'_>) -> Vec<Element> {
        let stored = self.snapshot.table(table.keyspace, table.name);
        let indexes = stored.into_iter().flat_map(|stored| DescribedIndex::all(stored));
        let indexes = indexes.map(|index| Element::of_index(&index));
        let views = stored.into_iter().flat_map(|stored| &stored.views);
        let views = views.filter_map(|view| self.find_view(table.keyspace, &view.name)).flatten();
        [Element::of_table(table)].into_iter().chain(indexes).chain(views).collect()
    }

    /// Describes the cluster. If the session uses a user keyspace, includes its token ownership.
    fn cluster(&self) -> Result<Vec<Option<Bytes>>, DescribeError> {
        let name = &self.snapshot.value.name;
        let mut row = [cell(name), cell(PARTITIONER), cell(SNITCH)].map(Some).to_vec();
        if let Some(current) = self.current {
            self.check(current)?;
            let encoded = self.ownership(current).encode(&ownership_type());
            row.push(Some(encoded.expect("the map matches its type").into()));
        }
        Ok(row)
    }

    /// Maps the last token of each ring partition to the addresses of its replicas.
    fn ownership(&self, keyspace: &str) -> Value {
        let Some(entry) = self.snapshot.keyspaces.get(keyspace) else {
            return Value::Map(Vec::new());
        };
        let ring = &self.snapshot.ring;
        let mut ranges: Vec<_> = ring.partitions().iter().collect();
        // The map's keys are strings, so they must be in string order.
        ranges.sort_by_cached_key(|partition| ring.end_of(*partition).value().to_string());
        let range = |partition| {
            let replicas = entry.placement.replicas(partition).iter();
            let members = replicas.filter_map(|host| self.snapshot.member(*host));
            let addresses = members.map(|member| Value::Text(member.internode.to_string()));
            let end = ring.end_of(partition).value().to_string();
            (Value::Text(end), Value::List(addresses.collect()))
        };
        Value::Map(ranges.into_iter().map(range).collect())
    }
}

fn ownership_type() -> CqlType {
    CqlType::Map(
        Box::new(CqlType::Text),
        Box::new(CqlType::Frozen(Box::new(CqlType::List(Box::new(CqlType::Text))))),
    )
}

fn columns(subject: &DescribeSubject, current: Option<&str>) -> wire::Columns {
    let mut named: Vec<(&str, CqlType)> = Vec::new();
    let mut texts = |names: &[&'static str]| {
        named.extend(names.iter().map(|name| (*name, CqlType::Text)));
    };
    match subject {
        DescribeSubject::Cluster => {
            texts(&["cluster", "partitioner", "snitch"]);
            named.extend(current.map(|_| ("range_ownership", ownership_type())));
        }
        DescribeSubject::All(_) => texts(&["keyspace_name", "type", "name"]),
        _ => texts(&["keyspace_name", "type", "name", "create_statement"]),
    }
    let spec = |(name, ty)| wire::ColumnSpec { keyspace: KEYSPACE, table: TABLE, name, ty };
    let specs: Vec<_> = named.iter().map(|(name, ty)| spec((name, ty))).collect();
    wire::Columns::new(&specs)
}

/// Returns one row of a listing. Names are quoted where CQL requires it.
fn listed(keyspace: &str, kind: &str, name: &str) -> Vec<Option<Bytes>> {
    let quoted = |name: &str| Name::new(name).to_string();
    [cell(&quoted(keyspace)), cell(kind), cell(&quoted(name))].map(Some).to_vec()
}

fn cell(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}
