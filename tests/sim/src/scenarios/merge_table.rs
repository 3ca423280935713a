//! The table of the scenarios in which clients send timestamps.

use std::time::Duration;

use anyhow::Result;
use harness::{Consistency, Reply};

use super::Testbed;
use crate::client::Response;
use crate::host::NODES;
use crate::session::Session;
use crate::tables::{KEYSPACE, Table};

/// A merge table, and unused keys of one of its ring partitions.
pub(super) struct MergeTable {
    pub(super) name: String,
    pub(super) replicas: [u8; 3],
    keys: Vec<usize>,
    reader: Session,
}

impl MergeTable {
    pub(super) async fn create(testbed: &Testbed, keys: usize) -> Result<Self> {
        let (name, mut reader) = (format!("{KEYSPACE}.ordered"), Session::new(99, testbed));
        let columns = "(k int, c int, v int, m map<int, int>, PRIMARY KEY (k, c))";
        let create = format!("CREATE TABLE IF NOT EXISTS {name} {columns} WITH conflict = 'merge'");
        reader.define(&create).await?;
        testbed.until_known(&(0..NODES).collect::<Vec<_>>()).await?;
        testbed.pause(Duration::from_millis(500)).await;
        let (partition, replicas) = testbed.any_partition()?;
        let keys = testbed.rows_of(&[Table::Flock], partition, keys)?;
        Ok(Self { name, replicas, keys: keys.into_iter().map(|(_, k)| k).collect(), reader })
    }

    pub(super) fn next_key(&mut self) -> Option<usize> {
        self.keys.pop()
    }

    /// Returns a statement that sets the column and a map entry.
    pub(super) fn set(&self, k: usize, value: i64) -> String {
        format!("UPDATE {} SET v = {value}, m[0] = {value} WHERE k = {k} AND c = 0", self.name)
    }

    /// Returns a DELETE of the CQL partition, of the row, or of its cells.
    pub(super) fn delete(&self, k: usize, kind: usize) -> String {
        let (cells, row) = [("", ""), ("", "AND c = 0"), ("v, m[0]", "AND c = 0")][kind];
        format!("DELETE {cells} FROM {} WHERE k = {k} {row}", self.name)
    }

    /// Checks that the column and the map entry each have one of `values`. If there are none, the row
    /// must be absent.
    pub(super) async fn expect(
        &mut self,
        testbed: &Testbed,
        k: usize,
        values: &[i64],
        otherwise: &str,
    ) -> Result<()> {
        for cell in ["v", "m[0]"] {
            let select = format!("SELECT {cell} FROM {} WHERE k = {k}", self.name);
            let shown = self.reader.rows(&select, Consistency::All).await?.shown()?;
            let is_absent = values.is_empty() && shown.is_empty();
            if !is_absent && !values.iter().any(|value| shown == [value.to_string()]) {
                testbed.ledger.record_violation(format!("{otherwise}: {select} returns {shown:?}"));
            }
        }
        Ok(())
    }
}

impl Testbed {
    /// Stalls the commits that a node begins during `work` by 0.2 to 2 seconds, and waits for them.
    pub(super) async fn stall<T>(&self, node: u8, work: impl Future<Output = T>) -> T {
        let stall = Duration::from_millis([200, 250, 300, 400, 800, 2_000][self.random.below(6)]);
        self.slow_down(&[node], stall);
        let result = work.await;
        self.slow_down(&[node], Duration::ZERO);
        tokio::time::sleep(stall + Duration::from_millis(100)).await;
        result
    }

    pub(super) fn any_write_level(&self) -> Consistency {
        [Consistency::Quorum, Consistency::LocalOne][self.random.below(2)]
    }
}

/// Whether a write has succeeded without a warning.
pub(super) fn is_clean(response: Option<Response>) -> bool {
    response.is_some_and(|it| it.reply == Reply::Void && it.warnings.is_empty())
}
