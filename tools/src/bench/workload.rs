//! The workloads' operations and the tables that they use.

use std::fmt;

use bytes::Bytes;
use driver::{ExecuteError, Prepared, ServerErrorKind, Session};
use fastrand::Rng;
use serde::{Deserialize, Serialize};
use shell::common::screen::note;

use super::compare_and_set::{self, Registers};
use super::points::{self, Points};
use super::transfer::{self, Accounts};

/// The keyspace of the tables.
const KEYSPACE: &str = "starling_bench";

const ONE_VALUE: &str = "k bigint PRIMARY KEY, v blob";

/// The number of rows in each partition of the table `series`.
const PARTITION_ROWS: u32 = 100;

/// The number of keys in a statement of `read-in`.
const IN_KEYS: u32 = 20;

/// The row of `hot-cas`, which `cas` does not write.
const CONTENDED_KEY: i64 = -1;

/// A benchmark workload.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum, Serialize, Deserialize,
)]
#[serde(rename_all = "kebab-case")]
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
    /// Read the newest ten of the 100 rows of a partition.
    Partition,
    /// Write rows of those partitions.
    PartitionWrite,
    /// Half writes, half reads of the newest ten rows, on the same partitions.
    PartitionMixed,
    /// Write a single row of a last-write-wins table repeatedly.
    Hot,
    /// Overwrite rows of a merge table.
    MergeWrite,
    /// Read rows of a merge table.
    MergeRead,
    /// Increment counters, one in each row.
    Increment,
    /// Increment a single counter repeatedly.
    HotIncrement,
    /// Compare and set rows of a last-write-wins table with conditional statements.
    Cas,
    /// Compare and set a single row, for which all operations compete.
    HotCas,
    /// Read 20 rows of a last-write-wins table with `IN`.
    ReadIn,
    /// Append 50 narrow rows to a partition in one batch.
    Batch,
    /// Read 500 of the 1000 narrow rows of a partition.
    Slice,
    /// Append 50 narrow rows to a partition of a merge table in one batch.
    MergeBatch,
    /// Move money between two accounts in a transaction, and verify the total afterwards.
    Transfer,
}

impl Workload {
    /// What the workload needs that a standard CQL server does not have.
    pub(super) fn special_feature(self) -> Option<&'static str> {
        match self {
            Self::Siblings => Some("a siblings table"),
            Self::MergeWrite | Self::MergeRead | Self::MergeBatch => Some("a merge table"),
            Self::Transfer => Some("transactions"),
            _ => None,
        }
    }

    /// Whether an operation has a condition, and so may not be applied.
    pub(super) fn is_conditional(self) -> bool {
        self.has_registers() || self == Self::Transfer
    }

    /// Whether the workload compares and sets single rows.
    fn has_registers(self) -> bool {
        matches!(self, Self::Cas | Self::HotCas)
    }

    /// Whether the workload uses the table with clustering columns.
    fn has_partitions(self) -> bool {
        matches!(self, Self::Partition | Self::PartitionWrite | Self::PartitionMixed)
    }

    /// The workload that writes the rows that this one reads, on the client or on the replicas.
    pub(super) fn filled_by(self) -> Option<Self> {
        match self {
            Self::Write
            | Self::Hot
            | Self::HotIncrement
            | Self::HotCas
            | Self::PartitionWrite
            | Self::Batch
            | Self::MergeBatch => None,
            Self::Partition | Self::PartitionMixed => Some(Self::PartitionWrite),
            Self::Read | Self::ReadIn | Self::Mixed | Self::Scan => Some(Self::Write),
            Self::MergeWrite | Self::MergeRead => Some(Self::MergeWrite),
            Self::Siblings | Self::Increment | Self::Cas | Self::Slice | Self::Transfer => {
                Some(self)
            }
        }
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
            Self::Partition => "partition",
            Self::PartitionWrite => "partition-write",
            Self::PartitionMixed => "partition-mixed",
            Self::Hot => "hot",
            Self::MergeWrite => "merge-write",
            Self::MergeRead => "merge-read",
            Self::Increment => "increment",
            Self::HotIncrement => "hot-increment",
            Self::Cas => "cas",
            Self::HotCas => "hot-cas",
            Self::ReadIn => "read-in",
            Self::Batch => "batch",
            Self::Slice => "slice",
            Self::MergeBatch => "merge-batch",
            Self::Transfer => "transfer",
        })
    }
}

/// The statements of all workloads.
#[derive(Debug)]
pub(super) struct Tables {
    session: Session,
    write: Prepared,
    read: Prepared,
    read_in: Prepared,
    scan: Prepared,
    /// The read and the write for the siblings table.
    siblings: Option<(Prepared, Prepared)>,
    /// The read and the write for the merge table.
    merge: Option<(Prepared, Prepared)>,
    increment: Option<Prepared>,
    /// The read and the write for the table with clustering columns.
    series: Option<(Prepared, Prepared)>,
    registers: Option<Registers>,
    points: Option<Points>,
    merged_points: Option<Points>,
    accounts: Option<Accounts>,
}

impl Tables {
    /// Creates any missing tables and prepares the statements. With `plain`, creates only
    /// standard CQL tables.
    ///
    /// The merge table and the counter table are created only for their workloads.
    pub(super) async fn prepare(
        session: Session,
        workloads: &[Workload],
        copies: u8,
        plain: bool,
    ) -> Result<Self, ExecuteError> {
        let replication = format!("{{'class': 'SimpleStrategy', 'replication_factor': {copies}}}");
        let keyspace =
            format!("CREATE KEYSPACE IF NOT EXISTS {KEYSPACE} WITH replication = {replication}");
        session.execute(keyspace.as_str()).await?;
        let create = async |table: &str, columns: &str, mode: Option<&str>| {
            let options = mode.map(|it| format!(" WITH conflict = '{it}'")).unwrap_or_default();
            let text =
                format!("CREATE TABLE IF NOT EXISTS {KEYSPACE}.{table} ({columns}){options}");
            session.execute(text.as_str()).await
        };
        let prepare = async |text: &str| {
            let text = text.replace("FROM ", &format!("FROM {KEYSPACE}."));
            let text = text.replace("INTO ", &format!("INTO {KEYSPACE}."));
            let text = text.replace("UPDATE ", &format!("UPDATE {KEYSPACE}."));
            session.prepare(&text).await.map(Prepared::routed)
        };
        create("cells", ONE_VALUE, (!plain).then_some("lww")).await?;
        let mut siblings = None;
        if !plain {
            create("versions", ONE_VALUE, Some("siblings")).await?;
            let read = prepare("SELECT context(), v FROM versions WHERE k = ?").await?;
            let write = "INSERT INTO versions (k, v) VALUES (?, ?) USING CONTEXT ?";
            siblings = Some((read, prepare(write).await?));
        }
        let mut merge = None;
        if workloads.iter().any(|it| matches!(it, Workload::MergeWrite | Workload::MergeRead)) {
            create("merged", ONE_VALUE, Some("merge")).await?;
            let read = prepare("SELECT v FROM merged WHERE k = ?").await?;
            merge = Some((read, prepare("INSERT INTO merged (k, v) VALUES (?, ?)").await?));
        }
        let mut increment = None;
        if workloads.iter().any(|it| matches!(it, Workload::Increment | Workload::HotIncrement)) {
            create("counters", "k bigint PRIMARY KEY, n counter", None).await?;
            increment = Some(prepare("UPDATE counters SET n = n + 1 WHERE k = ?").await?);
        }
        let mut series = None;
        if workloads.iter().any(|it| it.has_partitions()) {
            let columns = "k bigint, at bigint, v blob, PRIMARY KEY (k, at)";
            create("series", columns, (!plain).then_some("lww")).await?;
            let read = prepare("SELECT at, v FROM series WHERE k = ? ORDER BY at DESC LIMIT 10");
            let write = prepare("INSERT INTO series (k, at, v) VALUES (?, ?, ?)");
            series = Some((read.await?, write.await?));
        }
        let mut registers = None;
        if workloads.iter().any(|it| it.has_registers()) {
            create("registers", compare_and_set::COLUMNS, (!plain).then_some("lww")).await?;
            let insert = prepare(compare_and_set::INSERT).await?;
            registers = Some(Registers::new(insert, prepare(compare_and_set::UPDATE).await?));
        }
        let points_in = async |table: &str, mode: Option<&str>| {
            create(table, points::COLUMNS, mode).await?;
            let [insert, select] = points::statements(table);
            Ok::<_, ExecuteError>(Points::new(prepare(&insert).await?, prepare(&select).await?))
        };
        let mut points = None;
        if workloads.iter().any(|it| matches!(it, Workload::Batch | Workload::Slice)) {
            points = Some(points_in("points", (!plain).then_some("lww")).await?);
        }
        let mut merged_points = None;
        if workloads.contains(&Workload::MergeBatch) {
            merged_points = Some(points_in("merged_points", Some("merge")).await?);
        }
        let mut accounts = None;
        if workloads.contains(&Workload::Transfer) {
            for (table, columns) in transfer::TABLES {
                create(table, columns, Some("lww")).await?;
            }
            let insert = prepare(transfer::INSERT).await?;
            let select = prepare(transfer::SELECT).await?;
            accounts = Some(Accounts::new(insert, select, prepare(transfer::BATCH).await?));
        }
        let markers = ["?"; IN_KEYS as usize].join(", ");
        Ok(Self {
            read_in: prepare(&format!("SELECT k, v FROM cells WHERE k IN ({markers})")).await?,
            points,
            merged_points,
            accounts,
            write: prepare("INSERT INTO cells (k, v) VALUES (?, ?)").await?,
            read: prepare("SELECT v FROM cells WHERE k = ?").await?,
            scan: prepare("SELECT k, v FROM cells WHERE token(k) >= ? LIMIT 1000").await?,
            siblings,
            merge,
            increment,
            series,
            registers,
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

    /// Writes the row `key` before the measurement.
    pub(super) async fn fill_row(
        &self,
        workload: Workload,
        key: u32,
        value: &Bytes,
    ) -> Result<bool, String> {
        if workload == Workload::Transfer {
            return self.accounts()?.open(&self.session, key).await.map(|()| true);
        }
        if workload.has_registers() {
            return self.registers()?.reset(&self.session, key.into(), value).await.map(|()| true);
        }
        if workload == Workload::Slice {
            return self.points(workload)?.fill(&self.session, key).await.map(|()| true);
        }
        self.execute_operation(workload, (key, key + 1), value, 0).await
    }

    /// Executes one operation on the row `key` among `keys`. `choice` is a random number. Returns
    /// `false` if the operation had a condition that failed.
    pub(super) async fn execute_operation(
        &self,
        workload: Workload,
        (key, keys): (u32, u32),
        value: &Bytes,
        choice: u64,
    ) -> Result<bool, String> {
        if workload == Workload::Transfer {
            return self.accounts()?.transfer(&self.session, (key, keys), choice).await;
        } else if workload.has_registers() {
            let key = if workload == Workload::HotCas { CONTENDED_KEY } else { key.into() };
            return self.registers()?.compare_and_set(&self.session, key, value).await;
        } else if matches!(workload, Workload::Batch | Workload::MergeBatch) {
            return self.points(workload)?.append(&self.session, key).await.map(|()| true);
        } else if workload == Workload::Slice {
            return self.points(workload)?.read(&self.session, key).await.map(|()| true);
        }
        let bytes = |number: i64| Some(Bytes::copy_from_slice(&number.to_be_bytes()));
        let partition = i64::from(key / PARTITION_ROWS);
        let at = i64::from(key % PARTITION_ROWS);
        let key = bytes(key.into());
        let writes = match workload {
            Workload::Mixed | Workload::PartitionMixed => choice.is_multiple_of(2),
            workload => matches!(workload, Workload::Write | Workload::PartitionWrite),
        };
        let merge = || self.merge.as_ref().ok_or("there is no merge table");
        let increment = || self.increment.as_ref().ok_or("there is no counter table");
        let series = || self.series.as_ref().ok_or("there is no table with partitions");
        match workload {
            _ if workload.has_partitions() && writes => {
                let values = vec![bytes(partition), bytes(at), Some(value.clone())];
                self.send(&series()?.1, values).await?
            }
            _ if workload.has_partitions() => {
                self.send(&series()?.0, vec![bytes(partition)]).await?
            }
            Workload::ReadIn => {
                let mut random = Rng::with_seed(choice);
                let chosen = (0..IN_KEYS).map(|_| bytes(random.u32(..keys).into())).collect();
                self.send(&self.read_in, chosen).await?
            }
            Workload::MergeRead => self.send(&merge()?.0, vec![key]).await?,
            Workload::MergeWrite => self.send(&merge()?.1, vec![key, Some(value.clone())]).await?,
            Workload::Increment => self.send(increment()?, vec![key]).await?,
            Workload::HotIncrement => self.send(increment()?, vec![bytes(0)]).await?,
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
        Ok(true)
    }

    /// Checks that the transfers have kept the total of the `keys` accounts.
    pub(super) async fn verify_total(&self, keys: u32) -> Result<(), String> {
        self.accounts()?.verify(&self.session, keys).await
    }

    /// Returns how many transfers have failed with `Overloaded` since the last call.
    pub(super) fn take_overloaded(&self) -> u64 {
        self.accounts.as_ref().map_or(0, Accounts::take_overloaded)
    }

    fn accounts(&self) -> Result<&Accounts, &'static str> {
        self.accounts.as_ref().ok_or("there is no table of accounts")
    }

    fn points(&self, workload: Workload) -> Result<&Points, &'static str> {
        let points =
            if workload == Workload::MergeBatch { &self.merged_points } else { &self.points };
        points.as_ref().ok_or("there is no table of narrow rows")
    }

    fn registers(&self) -> Result<&Registers, &'static str> {
        self.registers.as_ref().ok_or("there is no table for conditional statements")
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
