//! The clients of the size and backup tests, on the `scylla` driver with its default settings.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::net::{IpAddr, SocketAddr};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use anyhow::Result;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use harness::place::CQL_PORT;
use harness::{TestRng, threads};
use scylla::client::session::Session;
use scylla::client::session_builder::SessionBuilder;
use scylla::statement::batch::{Batch, BatchType};
use scylla::statement::prepared::PreparedStatement;
use tokio::runtime::{Builder, Runtime};

pub(crate) const TABLE: &str =
    "CREATE TABLE app.t (p bigint, n int, c int, v blob, PRIMARY KEY (p, n)) WITH conflict = 'lww'";

/// The rows of a CQL partition. The table is filled with one batch for each.
const PARTITION_ROWS: u32 = 50;

/// The size of a value. It cannot be compressed.
const VALUE_BYTES: usize = 96;

/// Multiplying by this scatters consecutive numbers.
const SCATTER: u32 = 0x9E37_79B1;

const IN_FLIGHT_MAX: usize = 256;

pub(crate) struct Clients {
    session: Session,
    insert: PreparedStatement,
    runtime: Runtime,
    written: AtomicU32,
}

impl Clients {
    pub(crate) fn connect(node: IpAddr) -> Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let builder = SessionBuilder::new().known_node_addr(SocketAddr::new(node, CQL_PORT));
        let session = runtime.block_on(builder.build())?;
        let insert = session.prepare("INSERT INTO app.t (p, n, c, v) VALUES (?, ?, ?, ?)");
        Ok(Self { insert: runtime.block_on(insert)?, session, runtime, written: 0.into() })
    }

    /// Returns the number of rows that loads have written.
    pub(crate) fn written(&self) -> u32 {
        self.written.load(Ordering::Relaxed)
    }

    /// Writes the first `rows` rows.
    pub(crate) fn fill(&self, rows: u32) -> Result<()> {
        self.write_all(0..rows, 0)
    }

    /// Writes a version of `rows`, which must be whole CQL partitions.
    pub(crate) fn write_all(&self, rows: Range<u32>, version: u32) -> Result<()> {
        let statements = vec![self.insert.clone().into(); PARTITION_ROWS as usize];
        let mut batch = Batch::new_with_statements(BatchType::Unlogged, statements);
        // The driver then retries a batch that it has sent to a killed node.
        batch.set_is_idempotent(true);
        let batch = &batch;
        let firsts = stream::iter(rows.step_by(PARTITION_ROWS as usize)).map(Ok);
        self.runtime.block_on(firsts.try_for_each_concurrent(32, |first| async move {
            let values = (first..first + PARTITION_ROWS).map(|number| row(number, version));
            self.session.batch(batch, values.collect::<Vec<_>>()).await?;
            self.written.fetch_add(PARTITION_ROWS, Ordering::Relaxed);
            Ok(())
        }))
    }

    /// Gives `count` scattered ones of the first `rows` rows a new version.
    pub(crate) fn change(&self, rows: u32, count: u32, version: u32) -> Result<()> {
        let numbers = (0..count).map(|at| Ok((version * count + at).wrapping_mul(SCATTER) % rows));
        let write = async |number| {
            Ok(self.session.execute_unpaged(&self.insert, row(number, version)).await.map(drop)?)
        };
        self.runtime.block_on(stream::iter(numbers).try_for_each_concurrent(IN_FLIGHT_MAX, &write))
    }

    /// Returns the number of rows, and a hash of their values and write times.
    pub(crate) fn fingerprint(&self) -> Result<(u32, u64)> {
        self.runtime.block_on(async {
            let select = "SELECT p, n, c, v, writetime(v) FROM app.t";
            let pager = self.session.query_iter(select, ()).await?;
            let rows = pager.rows_stream::<(i64, i32, i32, Vec<u8>, i64)>()?;
            let hasher = &BuildHasherDefault::<DefaultHasher>::new();
            let add = async |(count, hash), row| Ok((count + 1, hasher.hash_one((hash, row))));
            Ok(rows.try_fold((0, 0), add).await?)
        })
    }

    /// Runs `happens` while random ones of the first `rows` rows are written.
    pub(crate) fn overwriting(
        &self,
        rows: u32,
        per_second: u32,
        happens: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        let chosen = |count: u32| row(count.wrapping_mul(SCATTER) % rows, count);
        self.writing(per_second, chosen, happens).map(drop)
    }

    /// Runs `happens` while new CQL partitions of one row are written. Returns their number.
    pub(crate) fn inserting(
        &self,
        per_second: u32,
        happens: impl FnOnce() -> Result<()>,
    ) -> Result<u32> {
        self.writing(per_second, |it| row(it * PARTITION_ROWS, it), happens)
    }

    /// Runs `happens` while rows are appended to the time series of 100 sensors. Returns their
    /// number.
    pub(crate) fn appending(
        &self,
        per_second: u32,
        happens: impl FnOnce() -> Result<()>,
    ) -> Result<u32> {
        let reading = |count: u32| {
            let (_, _, c, value) = row(count, 0);
            (i64::from(count % 100), count.cast_signed(), c, value)
        };
        self.writing(per_second, reading, happens)
    }

    /// Returns the number of acknowledged writes. Others fail because their node is down.
    fn writing(
        &self,
        per_second: u32,
        chosen: impl Fn(u32) -> (i64, i32, i32, Vec<u8>) + Sync,
        happens: impl FnOnce() -> Result<()>,
    ) -> Result<u32> {
        let before = self.written();
        let insert = &self.insert;
        let write = async |count: u32| {
            let result = self.session.execute_unpaged(insert, chosen(count)).await;
            self.written.fetch_add(result.is_ok().into(), Ordering::Relaxed);
        };
        let requests = async |stop: &AtomicBool| {
            let ticks = tokio::time::interval(Duration::from_secs(1) / per_second);
            let counts = stream::unfold((ticks, 1), |(mut ticks, count)| async move {
                ticks.tick().await;
                Some((count, (ticks, count + 1)))
            });
            let counts = counts.take_while(|_| std::future::ready(!stop.load(Ordering::Relaxed)));
            counts.for_each_concurrent(IN_FLIGHT_MAX, &write).await;
            anyhow::Ok(())
        };
        threads::beside(|stop| self.runtime.block_on(requests(stop)), happens)?;
        Ok(self.written() - before)
    }
}

/// The columns of a row in one of its versions.
fn row(number: u32, version: u32) -> (i64, i32, i32, Vec<u8>) {
    let value = TestRng::of(u64::from(number) << 32 | u64::from(version)).bytes(VALUE_BYTES);
    let (partition, index) = (number / PARTITION_ROWS, number % PARTITION_ROWS);
    (partition.into(), index.cast_signed(), (number % 100_003).cast_signed(), value)
}
