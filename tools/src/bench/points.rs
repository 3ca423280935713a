//! The time series of the workloads `batch`, `merge-batch` and `slice`.

use std::sync::atomic::{AtomicI64, Ordering};

use bytes::Bytes;
use driver::{Prepared, Session};

pub(super) const COLUMNS: &str = "k bigint, at bigint, v bigint, PRIMARY KEY (k, at)";

/// The number of rows in each partition that `slice` reads.
const PARTITION_ROWS: i64 = 1_000;
const BATCH_ROWS: i64 = 50;

/// The number of partitions that `batch` writes. Their keys are negative.
const SERIES: i64 = 1_000;

/// The statements of one table.
#[derive(Debug)]
pub(super) struct Points {
    insert: Prepared,
    select: Prepared,
    /// The first clustering key of the next batch.
    next: AtomicI64,
}

impl Points {
    pub(super) fn new(insert: Prepared, select: Prepared) -> Self {
        Self { insert, select, next: AtomicI64::new(0) }
    }

    /// Writes the whole partition of the row `key`, if that is its first row.
    pub(super) async fn fill(&self, session: &Session, key: u32) -> Result<(), String> {
        let key = i64::from(key);
        if key % PARTITION_ROWS == 0 {
            for batch in 0..PARTITION_ROWS / BATCH_ROWS {
                self.write(session, key / PARTITION_ROWS, batch * BATCH_ROWS).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn append(&self, session: &Session, key: u32) -> Result<(), String> {
        let first = self.next.fetch_add(BATCH_ROWS, Ordering::Relaxed);
        self.write(session, -1 - i64::from(key) % SERIES, first).await
    }

    /// Reads a slice that starts in the first half of the partition of the row `key`.
    pub(super) async fn read(&self, session: &Session, key: u32) -> Result<(), String> {
        let key = i64::from(key);
        let request =
            self.select.bind_raw(values(&[key / PARTITION_ROWS, key % PARTITION_ROWS / 2]));
        let request = request.map_err(|error| error.to_string())?;
        session.execute(request).await.map(drop).map_err(|error| error.to_string())
    }

    async fn write(&self, session: &Session, partition: i64, first: i64) -> Result<(), String> {
        let rows = (first..first + BATCH_ROWS).map(|at| values(&[partition, at, at])).collect();
        session.execute_rows(&self.insert, rows).await.map_err(|error| error.to_string())
    }
}

/// The insert and the select for [`Points::new`]. They use only standard CQL.
pub(super) fn statements(table: &str) -> [String; 2] {
    [
        format!("INSERT INTO {table} (k, at, v) VALUES (?, ?, ?)"),
        format!("SELECT at, v FROM {table} WHERE k = ? AND at >= ? LIMIT 500"),
    ]
}

fn values(numbers: &[i64]) -> Vec<Option<Bytes>> {
    numbers.iter().map(|it| Some(Bytes::copy_from_slice(&it.to_be_bytes()))).collect()
}
