//! The schema of the copied table, and the statements that read and write it.

use driver::{BindError, ConflictMode, ExecuteError, Request, Row, ServerErrorKind, Session};
use sql::Name;
use types::{CONDITION_NEEDED, Consistency, CqlType, Value};
use uuid::Uuid;

use super::retry::{Retries, is_transient};

/// A table as the server describes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Table {
    /// The unquoted name of its keyspace.
    pub keyspace: String,
    /// Its unquoted name.
    pub name: String,
    /// Distinguishes the table from a later one with the same name.
    pub id: Uuid,
    /// How often it was truncated, or 0 if the server does not say.
    pub truncations: u32,
    /// All columns in cqlsh's order: the partition key, the clustering key, the others by name.
    pub columns: Vec<Column>,
    /// `Lww` for a server without conflict modes.
    pub mode: ConflictMode,
    /// The names of the counters. Their type in `columns` is `bigint`.
    pub counters: Vec<String>,
    /// Whether it is a materialized view, with the id, truncations and mode of its base table.
    pub is_view: bool,
}

/// One column.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Column {
    /// Its unquoted name.
    pub name: String,
    /// Its type.
    pub kind: CqlType,
    /// Its place in the primary key, if any.
    pub role: Role,
}

/// The role of a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// Part of the partition key.
    Partition,
    /// Part of the clustering key.
    Clustering,
    /// Shared by the rows of a CQL partition.
    Static,
    /// Any other column.
    Regular,
}

impl Role {
    /// Whether the column belongs to the primary key.
    pub fn is_key(self) -> bool {
        self <= Self::Clustering
    }

    /// Whether all rows of a CQL partition have the same value.
    pub(crate) fn is_shared(self) -> bool {
        matches!(self, Self::Partition | Self::Static)
    }
}

/// What a statement reads or writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// Ordinary rows.
    Rows,
    /// The static columns of CQL partitions. In a siblings table they have their own versions.
    Statics,
}

impl Scope {
    /// The last role that belongs to the key.
    pub fn key(self) -> Role {
        if self == Self::Rows { Role::Clustering } else { Role::Partition }
    }

    /// The keywords that begin a read.
    pub fn select(self) -> &'static str {
        if self == Self::Rows { "SELECT" } else { "SELECT DISTINCT" }
    }
}

/// Why a table cannot be described or read.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum TableError {
    #[error("there is no table {table}")]
    NoTable { table: String },
    #[error("{table}: this shell cannot parse the node's description of the columns")]
    Schema { table: String },
    #[error("column {column} has type {kind}, which COPY does not support")]
    Kind { column: String, kind: String },
    #[error(
        "{CONDITION_NEEDED}, so nothing was written: stop the table's writers, run ALTER TABLE \
         {table} WITH conditional_only = false, and try again. Set the option to true again before \
         you start the writers"
    )]
    ConditionalOnly { table: String },
    #[error(transparent)]
    Execute(#[from] ExecuteError),
    #[error(transparent)]
    Bind(#[from] BindError),
}

const COLUMNS: &str = "SELECT column_name, kind, position, type FROM system_schema.columns \
                       WHERE keyspace_name = ? AND table_name = ?";
const ID: &str = "SELECT id FROM system_schema.tables WHERE keyspace_name = ? AND table_name = ?";
const BASE: &str =
    "SELECT base_table_name FROM system_schema.views WHERE keyspace_name = ? AND view_name = ?";
const CONDITIONAL_ONLY: &str =
    "SELECT conditional_only FROM system_views.tables WHERE keyspace_name = ? AND table_name = ?";
const TRUNCATIONS: &str = "SELECT truncated_at FROM system.local";

impl Table {
    /// Fetches the table's schema from the server.
    pub async fn describe(
        session: &Session,
        (keyspace, name): (String, String),
        retries: Retries,
    ) -> Result<Self, TableError> {
        let of = |name: &String| [&keyspace, name].map(|it| Some(Value::Text(it.clone())));
        let columns = ask(session, COLUMNS, &of(&name), retries).await?;
        let found = described(&columns, &format!("{keyspace}.{name}"))?;
        let (base, is_view) = match first(&ask(session, BASE, &of(&name), retries).await?) {
            Some(Value::Text(base)) => (base, true),
            _ => (name.clone(), false),
        };
        let Some(Value::Uuid(id)) = first(&ask(session, ID, &of(&base), retries).await?) else {
            return Err(TableError::NoTable { table: format!("{keyspace}.{name}") });
        };
        let mode = match retries.of(|| session.conflict_mode(&keyspace, &base)).await {
            // Only Starling has conflict modes.
            Err(ExecuteError::Server(error)) if error.kind == ServerErrorKind::Invalid => None,
            mode => mode?,
        };
        let truncations = if mode.is_some() { truncations(session, id, retries).await? } else { 0 };
        let mode = mode.unwrap_or(ConflictMode::Lww);
        let counters = found.iter().filter(|it| it.is_counter()).map(|it| it.name.clone());
        let counters = counters.collect();
        let columns = Vec::new();
        let base = Self { keyspace, name: base, id, truncations, columns, mode, counters, is_view };
        let columns = base.typed(session, found).await?;
        Ok(Self { name, columns, ..base })
    }

    /// Fails if the table takes only conditional writes.
    pub(crate) async fn allow_plain_writes(
        &self,
        session: &Session,
        retries: Retries,
    ) -> Result<(), TableError> {
        let key = [&self.keyspace, &self.name].map(|it| Some(Value::Text(it.clone())));
        match ask(session, CONDITIONAL_ONLY, &key, retries).await {
            Ok(rows) if first(&rows) == Some(Value::Boolean(true)) => {
                let table = format!("{}.{}", Name::new(&self.keyspace), Name::new(&self.name));
                Err(TableError::ConditionalOnly { table })
            }
            // The server lacks the option.
            Err(TableError::Execute(ExecuteError::Server(error)))
                if error.kind == ServerErrorKind::Invalid =>
            {
                Ok(())
            }
            answer => answer.map(drop),
        }
    }

    /// Whether this is a siblings table.
    pub fn keeps_siblings(&self) -> bool {
        self.mode == ConflictMode::Siblings
    }

    /// Whether one of its columns is a counter.
    pub fn is_counter(&self, column: &Column) -> bool {
        self.counters.contains(&column.name)
    }

    /// Whether the table has counters and no other column outside of its key. It refuses INSERT.
    pub(crate) fn has_only_counters(&self) -> bool {
        let values = self.columns.len() - self.key(Role::Clustering).len();
        !self.counters.is_empty() && self.counters.len() == values
    }

    /// Determines the types of the columns.
    ///
    /// `system_schema` has only the names of user-defined types, and omits their quotes for this
    /// driver. The markers of a prepared INSERT have the complete types, except for `frozen`.
    async fn typed(
        &self,
        session: &Session,
        found: Vec<Described>,
    ) -> Result<Vec<Column>, TableError> {
        let untyped =
            |it: &Described| Column { name: it.name.clone(), kind: CqlType::Blob, role: it.role };
        let inserted: Vec<_> = found.iter().filter(|it| !it.is_counter()).map(untyped).collect();
        let text = if inserted.len() < found.len() && inserted.iter().all(|it| it.role.is_key()) {
            // A table of counters refuses an INSERT, but its other columns can all be restricted.
            Self { columns: inserted.clone(), ..self.clone() }.select_row(
                &inserted,
                "",
                Scope::Rows,
            )
        } else {
            self.insert(&inserted, None, &[])
        };
        let markers = match session.prepare(&text).await {
            Ok(prepared) => prepared.markers().to_vec(),
            // Some tables refuse an INSERT, such as the system tables.
            Err(error @ ExecuteError::Server(_)) if !is_transient(&error) => Vec::new(),
            Err(error) => return Err(error.into()),
        };
        let mut markers = markers.iter();
        let column = |described: Described| {
            let is_counter = described.is_counter();
            let Described { name, role, kind, .. } = described;
            if is_counter {
                return Ok(Column { name, kind: CqlType::Bigint, role });
            }
            let known = match markers.next().and_then(|marker| marker.kind.as_ref()) {
                Some(of) if kind.starts_with("frozen<") => {
                    CqlType::Frozen(of.thawed().clone().into())
                }
                Some(of) => of.clone(),
                None => {
                    kind.parse().map_err(|_| TableError::Kind { column: name.clone(), kind })?
                }
            };
            Ok(Column { name, kind: known, role })
        };
        found.into_iter().map(column).collect()
    }

    /// Returns the columns with a role up to `last`, which is a role of the primary key.
    pub fn key(&self, last: Role) -> &[Column] {
        &self.columns[..self.columns.iter().take_while(|column| column.role <= last).count()]
    }

    /// The qualified name, for messages.
    pub fn shown(&self) -> String {
        format!("{}.{}", self.keyspace, self.name)
    }

    /// The quoted and qualified name, for statements.
    pub fn path(&self) -> String {
        format!("{}.{}", quoted(&self.keyspace), quoted(&self.name))
    }

    /// The expression for a row's token.
    pub fn token(&self) -> String {
        format!("token({})", list(self.key(Role::Partition)))
    }

    /// Builds a SELECT of columns and further expressions for a token range. Its markers are the
    /// exclusive start and the inclusive end.
    pub(crate) fn select_range(&self, columns: &[Column], more: &[&str], scope: Scope) -> String {
        let (columns, token) = (list(columns), self.token());
        let selected = [&[&*columns], more].concat().join(", ");
        format!(
            "{} {selected} FROM {} WHERE {token} > ? AND {token} <= ?",
            scope.select(),
            self.path()
        )
    }

    /// Builds a SELECT for the versions of one row or static row. Its markers are the key.
    /// `more` continues the list of the columns.
    pub(crate) fn select_row(&self, columns: &[Column], more: &str, scope: Scope) -> String {
        let key = self.key_relations(scope);
        format!("{} {}{more} FROM {} WHERE {key}", scope.select(), list(columns), self.path())
    }

    /// Builds an UPDATE that adds to counters. Its markers are the idempotency key, the amounts and
    /// the key.
    pub(crate) fn increment(&self, counters: &[&Column], scope: Scope) -> String {
        let add = |counter: &&Column| format!("{0} = {0} + ?", quoted(&counter.name));
        let additions = counters.iter().map(add).collect::<Vec<_>>().join(", ");
        let key = self.key_relations(scope);
        format!("UPDATE {} USING IDEMPOTENCY KEY ? SET {additions} WHERE {key}", self.path())
    }

    /// Builds the relations of a WHERE clause, with a marker for each key column.
    pub fn key_relations(&self, scope: Scope) -> String {
        let key = self.key(scope.key()).iter().map(|it| format!("{} = ?", quoted(&it.name)));
        key.collect::<Vec<_>>().join(" AND ")
    }

    /// Builds an INSERT of these columns. The last markers are the values of `attributes`.
    pub(crate) fn insert(
        &self,
        columns: &[Column],
        ttl: Option<u32>,
        attributes: &[&str],
    ) -> String {
        let markers = vec!["?"; columns.len()].join(", ");
        let ttl = ttl.map(|seconds| format!("TTL {seconds}"));
        let marked = attributes.iter().map(|name| format!("{name} ?"));
        let attributes: Vec<String> = ttl.into_iter().chain(marked).collect();
        let using = if attributes.is_empty() {
            String::new()
        } else {
            format!(" USING {}", attributes.join(" AND "))
        };
        format!("INSERT INTO {} ({}) VALUES ({markers}){using}", self.path(), list(columns))
    }
}

/// Returns a read level that sees all writes made at `written`. Below a quorum, any single replica
/// might be the only one that has the write, so the read needs ALL.
pub fn seeing(written: Consistency) -> Consistency {
    match written {
        Consistency::Quorum
        | Consistency::LocalQuorum
        | Consistency::EachQuorum
        | Consistency::All => written,
        _ => Consistency::All,
    }
}

async fn ask(
    session: &Session,
    text: &str,
    values: &[Option<Value>],
    retries: Retries,
) -> Result<Vec<Row>, TableError> {
    let request = session.prepare(text).await?.bind(values)?.idempotent();
    Ok(retries.of(|| all_pages(session, request.clone())).await?)
}

/// Asks a node of Starling how often a table was truncated.
async fn truncations(session: &Session, id: Uuid, retries: Retries) -> Result<u32, TableError> {
    let Some(Value::Map(tables)) = first(&ask(session, TRUNCATIONS, &[], retries).await?) else {
        return Ok(0);
    };
    Ok(match tables.into_iter().find(|(table, _)| *table == Value::Uuid(id)) {
        Some((_, Value::Blob(count))) => count.first_chunk().copied().map_or(0, u32::from_be_bytes),
        _ => 0,
    })
}

/// Reads all rows of a result. A table may have more columns than fit in one page.
async fn all_pages(session: &Session, request: Request) -> Result<Vec<Row>, ExecuteError> {
    let (mut pages, mut rows) = (session.pages(request), Vec::new());
    while let Some(page) = pages.next().await? {
        rows.extend(page.rows);
    }
    Ok(rows)
}

/// The first value of the first row.
fn first(rows: &[Row]) -> Option<Value> {
    rows.first()?.value(0).ok()?
}

/// Returns the quoted names of the columns, separated by commas.
pub fn list(columns: &[Column]) -> String {
    columns.iter().map(|column| quoted(&column.name)).collect::<Vec<_>>().join(", ")
}

/// Quotes an identifier.
pub fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// A row of `system_schema.columns`.
struct Described {
    name: String,
    role: Role,
    position: i32,
    kind: String,
}

impl Described {
    fn is_counter(&self) -> bool {
        self.kind == "counter"
    }
}

/// Parses the rows of `system_schema.columns`, and sorts them as [`Table::columns`] says.
fn described(rows: &[Row], table: &str) -> Result<Vec<Described>, TableError> {
    let unreadable = || TableError::Schema { table: table.to_owned() };
    let text = |value| match value {
        Ok(Some(Value::Text(text))) => Ok(text),
        _ => Err(unreadable()),
    };
    let mut columns = Vec::new();
    for row in rows {
        let role = match &*text(row.value(1))? {
            "partition_key" => Role::Partition,
            "clustering" => Role::Clustering,
            "static" => Role::Static,
            _ => Role::Regular,
        };
        let Ok(Some(Value::Int(position))) = row.value(2) else { return Err(unreadable()) };
        let (name, kind) = (text(row.value(0))?, text(row.value(3))?);
        columns.push(Described { name, role, position, kind });
    }
    // Files without a header depend on this order: static columns sort among the regular ones.
    columns.sort_by_cached_key(|it| (it.role.min(Role::Static), it.position, it.name.clone()));
    Ok(columns)
}

#[cfg(test)]
pub(crate) mod example {
    use super::*;

    /// `k.t` with columns of these names and types, the first of which is the key.
    pub(crate) fn of(columns: &[(String, &str)]) -> Table {
        let column = |(place, (name, kind)): (usize, &(String, &str))| Column {
            name: name.clone(),
            kind: kind.parse().unwrap(),
            role: if place == 0 { Role::Partition } else { Role::Regular },
        };
        let columns = columns.iter().enumerate().map(column).collect();
        Table { columns, mode: ConflictMode::Lww, ..table() }
    }

    /// `k.t (a int, b text, "V w" text, PRIMARY KEY (a, b))`.
    pub(crate) fn table() -> Table {
        let column = |name: &str, kind, role| Column { name: name.to_owned(), kind, role };
        Table {
            keyspace: "k".to_owned(),
            name: "t".to_owned(),
            id: Uuid::nil(),
            truncations: 0,
            columns: vec![
                column("a", CqlType::Int, Role::Partition),
                column("b", CqlType::Text, Role::Clustering),
                column("V w", CqlType::Text, Role::Regular),
            ],
            mode: ConflictMode::Siblings,
            counters: Vec::new(),
            is_view: false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statements_name_everything_in_quotes() {
        let table = example::table();
        let columns = table.columns.clone();
        assert_eq!(
            table.select_range(&columns[2..], &["context()"], Scope::Rows),
            "SELECT \"V w\", context() FROM \"k\".\"t\" \
             WHERE token(\"a\") > ? AND token(\"a\") <= ?"
        );
        assert_eq!(
            table.select_row(&columns, "", Scope::Rows),
            "SELECT \"a\", \"b\", \"V w\" FROM \"k\".\"t\" WHERE \"a\" = ? AND \"b\" = ?"
        );
        assert_eq!(
            table.insert(&columns[..2], Some(7), &["CONTEXT"]),
            "INSERT INTO \"k\".\"t\" (\"a\", \"b\") VALUES (?, ?) USING TTL 7 AND CONTEXT ?"
        );
        for statement in [
            table.select_range(&columns, &[&table.token()], Scope::Statics),
            table.insert(&columns, None, &["CONTEXT"]),
            table.insert(&columns, Some(7), &["TIMESTAMP"]),
        ] {
            sql::parse(&statement).unwrap_or_else(|error| panic!("{statement}: {error}"));
        }
    }

    #[test]
    fn writes_below_quorum_are_read_at_all() {
        assert_eq!(seeing(Consistency::LocalQuorum), Consistency::LocalQuorum);
        for level in [Consistency::Any, Consistency::One, Consistency::Two, Consistency::LocalOne] {
            assert_eq!(seeing(level), Consistency::All);
        }
    }
}
