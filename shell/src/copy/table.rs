//! The schema of the copied table, and the statements that read and write it.

use std::fmt::Write as _;

use driver::{Answer, ExecuteError, Prepared, ServerErrorKind, Session};
use types::{Consistency, CqlType, Value};
use uuid::Uuid;

use super::CopyError;
use super::retry::Retries;

/// A table as the server describes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Table {
    pub(super) keyspace: String,
    pub(super) name: String,
    /// Distinguishes the table from a later one with the same name.
    pub(super) id: Uuid,
    /// All columns in cqlsh's order: the partition key, the clustering key, the others by name.
    pub(super) columns: Vec<Column>,
    /// How many of the first columns are the partition key.
    partition_len: usize,
    /// How many of the first columns are the primary key.
    key_len: usize,
    pub(super) keeps_siblings: bool,
}

/// One column.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Column {
    pub(super) name: String,
    pub(super) kind: CqlType,
    pub(super) is_key: bool,
}

const COLUMNS: &str = "SELECT column_name, kind, position, type FROM system_schema.columns \
                       WHERE keyspace_name = ? AND table_name = ?";
const ID: &str = "SELECT id FROM system_schema.tables WHERE keyspace_name = ? AND table_name = ?";
const CONFLICT: &str =
    "SELECT conflict FROM system_views.tables WHERE keyspace_name = ? AND table_name = ?";

impl Table {
    /// Fetches the table's schema from the server.
    pub(super) async fn describe(
        session: &Session,
        (keyspace, name): (String, String),
        retries: Retries,
    ) -> Result<Self, CopyError> {
        let names = [&keyspace, &name].map(|it| Some(Value::Text(it.clone())));
        let ask = |text| ask(session, text, &names, retries);
        let mut found = described(&ask(COLUMNS).await?, &format!("{keyspace}.{name}"))?;
        let Some(Value::Uuid(id)) = first(&ask(ID).await?) else {
            return Err(CopyError::NoTable { table: format!("{keyspace}.{name}") });
        };
        let keeps_siblings = match ask(CONFLICT).await {
            // Only Starling has siblings tables and this view.
            Err(CopyError::Execute(ExecuteError::Server(error)))
                if error.kind == ServerErrorKind::Invalid =>
            {
                false
            }
            answer => first(&answer?) == Some(Value::Text("siblings".to_owned())),
        };
        found.sort_by(|a, b| (a.role, a.position, &a.name).cmp(&(b.role, b.position, &b.name)));
        let up_to = |role| found.iter().filter(|it| it.role <= role).count();
        let (partition_len, key_len) = (up_to(Role::Partition), up_to(Role::Clustering));
        let column = |it: Described| Column {
            is_key: it.role <= Role::Clustering,
            name: it.name,
            kind: it.kind,
        };
        let columns = found.into_iter().map(column).collect();
        Ok(Self { keyspace, name, id, columns, partition_len, key_len, keeps_siblings })
    }

    /// Returns the columns with these names, or all columns if `names` is empty.
    pub(super) fn named(&self, names: &[String]) -> Result<Vec<Column>, CopyError> {
        if names.is_empty() {
            return Ok(self.columns.clone());
        }
        let mut columns: Vec<Column> = Vec::new();
        for name in names {
            if columns.iter().any(|it| it.name == *name) {
                return Err(CopyError::Twice { column: name.clone() });
            }
            let column = self.columns.iter().find(|it| it.name == *name);
            columns.push(column.cloned().ok_or_else(|| self.no_column(name))?);
        }
        Ok(columns)
    }

    /// Maps a header field to a column name, tolerating differences in case and whitespace.
    pub(super) fn meant(&self, name: &str) -> String {
        let name = name.trim();
        let plain =
            |name: &str| name.split_whitespace().collect::<Vec<_>>().join("_").to_lowercase();
        let mut like = self.columns.iter().filter(|it| plain(&it.name) == plain(name));
        match (like.next(), like.next()) {
            (Some(only), None) => only.name.clone(),
            _ => name.to_owned(),
        }
    }

    pub(super) fn no_column(&self, name: &str) -> CopyError {
        CopyError::NoColumn { column: name.to_owned(), table: self.shown() }
    }

    pub(super) fn key(&self) -> &[Column] {
        &self.columns[..self.key_len]
    }

    /// The qualified name, for messages.
    pub(super) fn shown(&self) -> String {
        format!("{}.{}", self.keyspace, self.name)
    }

    /// The quoted and qualified name, for statements.
    fn path(&self) -> String {
        format!("{}.{}", quoted(&self.keyspace), quoted(&self.name))
    }

    /// Builds a SELECT for a token range. Its markers are the exclusive start and the inclusive
    /// end.
    pub(super) fn select_range(&self, columns: &[Column], with_contexts: bool) -> String {
        let contexts = if with_contexts { ", context()" } else { "" };
        let key = list(&self.columns[..self.partition_len]);
        format!(
            "SELECT {}{contexts} FROM {} WHERE token({key}) > ? AND token({key}) <= ?",
            list(columns),
            self.path()
        )
    }

    /// Builds a SELECT for the versions of one row. Its markers are the primary key.
    pub(super) fn select_row(&self, columns: &[Column]) -> String {
        let mut text = format!("SELECT {} FROM {} WHERE ", list(columns), self.path());
        for (place, column) in self.key().iter().enumerate() {
            let and = if place > 0 { " AND " } else { "" };
            write!(text, "{and}{} = ?", quoted(&column.name))
                .expect("writing to a String cannot fail");
        }
        text
    }

    /// Builds an INSERT of these columns. If `attribute` is given, the last marker is its value.
    pub(super) fn insert(
        &self,
        columns: &[Column],
        ttl: Option<u32>,
        attribute: Option<&str>,
    ) -> String {
        let markers = vec!["?"; columns.len()].join(", ");
        let attributes = [
            ttl.map(|seconds| format!("TTL {seconds}")),
            attribute.map(|name| format!("{name} ?")),
        ];
        let attributes: Vec<String> = attributes.into_iter().flatten().collect();
        let using = if attributes.is_empty() {
            String::new()
        } else {
            format!(" USING {}", attributes.join(" AND "))
        };
        format!("INSERT INTO {} ({}) VALUES ({markers}){using}", self.path(), list(columns))
    }

    /// Whether the table is empty.
    pub(super) async fn is_empty(
        &self,
        session: &Session,
        retries: Retries,
    ) -> Result<bool, CopyError> {
        let text = format!("SELECT {} FROM {} LIMIT 1", list(self.key()), self.path());
        let any: Prepared = session.prepare(&text).await?;
        let request = any.bind(&[])?.idempotent().at(seeing(session.consistency()));
        Ok(retries.of(|| session.execute(request.clone())).await?.rows.is_empty())
    }
}

/// Returns a read level that sees all writes made at `written`. Below a quorum, any single replica
/// might be the only one that has the write, so the read needs ALL.
pub(super) fn seeing(written: Consistency) -> Consistency {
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
) -> Result<Answer, CopyError> {
    let request = session.prepare(text).await?.bind(values)?.idempotent();
    Ok(retries.of(|| session.execute(request.clone())).await?)
}

/// The first value of the first row.
fn first(answer: &Answer) -> Option<Value> {
    answer.rows.first()?.value(0).ok()?
}

fn list(columns: &[Column]) -> String {
    columns.iter().map(|column| quoted(&column.name)).collect::<Vec<_>>().join(", ")
}

fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// The role of a column. The variants are in column order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Role {
    Partition,
    Clustering,
    Other,
}

struct Described {
    name: String,
    role: Role,
    position: i32,
    kind: CqlType,
}

fn described(answer: &Answer, table: &str) -> Result<Vec<Described>, CopyError> {
    let unreadable = || CopyError::Schema { table: table.to_owned() };
    let text = |value| match value {
        Ok(Some(Value::Text(text))) => Ok(text),
        _ => Err(unreadable()),
    };
    let column = |row: &driver::Row| {
        let role = match &*text(row.value(1))? {
            "partition_key" => Role::Partition,
            "clustering" => Role::Clustering,
            _ => Role::Other,
        };
        let Ok(Some(Value::Int(position))) = row.value(2) else { return Err(unreadable()) };
        let (name, kind) = (text(row.value(0))?, text(row.value(3))?);
        let kind = kind.parse().map_err(|_| CopyError::Kind { column: name.clone(), kind })?;
        Ok(Described { name, role, position, kind })
    };
    answer.rows.iter().map(column).collect()
}

#[cfg(test)]
pub(super) mod example {
    use super::*;

    /// `k.t` with columns of these names and types, the first of which is the key.
    pub(in crate::copy) fn of(columns: &[(String, &str)]) -> Table {
        let column = |(place, (name, kind)): (usize, &(String, &str))| Column {
            name: name.clone(),
            kind: kind.parse().unwrap(),
            is_key: place == 0,
        };
        let columns = columns.iter().enumerate().map(column).collect();
        Table { columns, partition_len: 1, key_len: 1, keeps_siblings: false, ..table() }
    }

    /// `k.t (a int, b text, "V w" text, PRIMARY KEY (a, b))`.
    pub(in crate::copy) fn table() -> Table {
        let column = |name: &str, kind, is_key| Column { name: name.to_owned(), kind, is_key };
        Table {
            keyspace: "k".to_owned(),
            name: "t".to_owned(),
            id: Uuid::nil(),
            columns: vec![
                column("a", CqlType::Int, true),
                column("b", CqlType::Text, true),
                column("V w", CqlType::Text, false),
            ],
            partition_len: 1,
            key_len: 2,
            keeps_siblings: true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statements_name_everything_in_quotes() {
        let table = example::table();
        let columns = table.named(&[]).unwrap();
        assert_eq!(
            table.select_range(&columns[2..], true),
            "SELECT \"V w\", context() FROM \"k\".\"t\" \
             WHERE token(\"a\") > ? AND token(\"a\") <= ?"
        );
        assert_eq!(
            table.select_row(&columns),
            "SELECT \"a\", \"b\", \"V w\" FROM \"k\".\"t\" WHERE \"a\" = ? AND \"b\" = ?"
        );
        assert_eq!(
            table.insert(&columns[..2], Some(7), Some("CONTEXT")),
            "INSERT INTO \"k\".\"t\" (\"a\", \"b\") VALUES (?, ?) USING TTL 7 AND CONTEXT ?"
        );
        for statement in [
            table.select_range(&columns, true),
            table.insert(&columns, None, Some("CONTEXT")),
            table.insert(&columns, Some(7), Some("TIMESTAMP")),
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

    #[test]
    fn columns_are_named_once_and_exist() {
        let named = |names: &[&str]| {
            let names: Vec<String> = names.iter().map(|it| (*it).to_owned()).collect();
            example::table().named(&names).map_err(|error| error.to_string())
        };
        assert_eq!(named(&["b", "a"]).unwrap()[0].name, "b");
        assert_eq!(named(&["c"]), Err("k.t has no column c".to_owned()));
        assert_eq!(named(&["a", "a"]), Err("column a is named twice".to_owned()));
    }
}
