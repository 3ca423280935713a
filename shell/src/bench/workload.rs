//! The workloads' operations and the tables that they use.

use std::fmt;

use bytes::Bytes;
use driver::{ExecuteError, Prepared, ServerErrorKind, Session};
use serde::{Deserialize, Serialize};

use crate::screen::note;

/// The keyspace of the tables.
const KEYSPACE: &str = "starling_bench";

/// A benchmark workload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Workload {
    /// Write rows of a last-write-wins table.
    Write,
    /// Read rows of a last-write-wins table.
    Read,
    /// Half writes, half reads, on a last-write-wins table.
    Mixed,
    /// Read a row of a siblings table, then write it with the context of the read.
    Siblings,
    /// Read pages of 1000 rows from a last-write-wins table.
    Scan,
    /// Write a single row of a last-write-wins table repeatedly.
    Hot,
}

impl Workload {
    /// Whether the workload needs a siblings table.
    pub(super) fn is_of_siblings(self) -> bool {
        self == Self::Siblings
    }
}

impl fmt::Display for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Write => "write",
            Self::Read => "read",
            Self::Mixed => "mixed",
            Self::Siblings => "siblings",
            Self::Scan => "scan",
            Self::Hot => "hot",
        })
    }
}

/// The statements of all workloads.
#[derive(Debug)]
pub(super) struct Tables {
    session: Session,
    write: Prepared,
    read: Prepared,
    scan: Prepared,
    /// The read and the write for the siblings table.
    siblings: Option<(Prepared, Prepared)>,
}

impl Tables {
    /// Creates any missing tables and prepares the statements. With `plain`, creates only a
    /// standard CQL table.
    pub(super) async fn prepare(
        session: Session,
        copies: u8,
        plain: bool,
    ) -> Result<Self, ExecuteError> {
        let replication = format!("{{'class': 'SimpleStrategy', 'replication_factor': {copies}}}");
        let keyspace =
            format!("CREATE KEYSPACE IF NOT EXISTS {KEYSPACE} WITH replication = {replication}");
        session.execute(keyspace.as_str()).await?;
        let tables: &[_] = if plain {
            &[("cells", "")]
        } else {
            &[("cells", " WITH conflict = 'lww'"), ("versions", " WITH conflict = 'siblings'")]
        };
        for (table, options) in tables {
            let create = format!(
                "CREATE TABLE IF NOT EXISTS {KEYSPACE}.{table} (k bigint PRIMARY KEY, v blob){options}"
            );
            session.execute(create.as_str()).await?;
        }
        let prepare = async |text: &str| {
            let text = text.replace("FROM ", &format!("FROM {KEYSPACE}."));
            let text = text.replace("INTO ", &format!("INTO {KEYSPACE}."));
            session.prepare(&text).await.map(Prepared::routed)
        };
        Ok(Self {
            write: prepare("INSERT INTO cells (k, v) VALUES (?, ?)").await?,
            read: prepare("SELECT v FROM cells WHERE k = ?").await?,
            scan: prepare("SELECT k, v FROM cells WHERE token(k) >= ? LIMIT 1000").await?,
            siblings: if plain {
                None
            } else {
                let read = prepare("SELECT context(), v FROM versions WHERE k = ?").await?;
                let write = "INSERT INTO versions (k, v) VALUES (?, ?) USING CONTEXT ?";
                Some((read, prepare(write).await?))
            },
            session,
        })
    }

    /// The addresses of all nodes.
    pub(super) async fn nodes(&self) -> Result<Vec<String>, ExecuteError> {
        let answer = match self.session.execute("SELECT address FROM system_views.nodes").await {
            Err(ExecuteError::Server(error)) if error.kind == ServerErrorKind::Unauthorized => {
                note(&format!("warning: CPU time is not measured: {}", error.message));
                return Ok(Vec::new());
            }
            answer => answer?,
        };
        let addresses = answer.rows.iter().filter_map(|row| row.value(0).ok().flatten());
        let mut nodes: Vec<_> =
            addresses.map(|address| address.to_string().trim_matches('\'').to_owned()).collect();
        nodes.sort();
        Ok(nodes)
    }

    /// Executes one operation on the row `key`. `choice` is a random number.
    pub(super) async fn execute_operation(
        &self,
        workload: Workload,
        key: u32,
        value: &Bytes,
        choice: u64,
    ) -> Result<(), String> {
        let bytes = |number: i64| Some(Bytes::copy_from_slice(&number.to_be_bytes()));
        let key = bytes(key.into());
        let writes = match workload {
            Workload::Mixed => choice.is_multiple_of(2),
            workload => workload == Workload::Write,
        };
        match workload {
            Workload::Hot => self.send(&self.write, vec![bytes(0), Some(value.clone())]).await?,
            Workload::Scan => self.send(&self.scan, vec![bytes(choice.cast_signed())]).await?,
            Workload::Siblings => {
                let (read, write) = self.siblings.as_ref().ok_or("there is no siblings table")?;
                let context = self.send(read, vec![key.clone()]).await?;
                self.send(write, vec![key, Some(value.clone()), context]).await?
            }
            _ if writes => self.send(&self.write, vec![key, Some(value.clone())]).await?,
            _ => self.send(&self.read, vec![key]).await?,
        };
        Ok(())
    }

    /// Executes a statement, and returns the first column of the first row.
    async fn send(
        &self,
        statement: &Prepared,
        values: Vec<Option<Bytes>>,
    ) -> Result<Option<Bytes>, String> {
        let request = statement.bind_raw(values).map_err(|error| error.to_string())?;
        let answer = self.session.execute(request).await.map_err(|error| error.to_string())?;
        Ok(answer.rows.first().and_then(|row| row.raw(0).cloned()))
    }
}
