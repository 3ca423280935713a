//! Reads a staleness view through the CQL port.

use anyhow::{Context as _, Result, bail};
use harness::{Consistency, Reply, Rows};
use types::Value;

use super::node_at;
use crate::client::Client;

/// One row of `system_views.staleness` or `system_views.cluster_staleness`.
#[derive(Debug)]
pub(super) struct ViewRow {
    pub(super) replica: u8,
    pub(super) level: String,
    pub(super) writes: u64,
    pub(super) missed: u64,
    /// The upper bound in microseconds and the count of each bucket.
    pub(super) delays_us: Vec<(u64, u64)>,
    pub(super) complete_as_of_us: Option<i64>,
}

pub(super) async fn read(client: &mut Client, view: &str) -> Result<Vec<ViewRow>> {
    let select = format!("SELECT * FROM system_views.{view}");
    let reply = client.query(&select, Consistency::One).await?;
    let Reply::Rows(rows) = reply else { bail!("{select}: {reply:?}") };
    (0..rows.count()).map(|row| read_row(&rows, row)).collect()
}

fn read_row(rows: &Rows, row: usize) -> Result<ViewRow> {
    let value = |column: &str| -> Result<Option<Value>> {
        let at = rows.columns.iter().position(|name| name == column);
        let kind = at.and_then(|at| rows.kinds[at].as_ref()).context("unknown column")?;
        Ok(rows.cell(row, column)?.map(|bytes| Value::decode(kind, bytes)).transpose()?)
    };
    let count = |value: Option<Value>| match value {
        Some(Value::Bigint(count)) => Ok(u64::try_from(count)?),
        other => Err(anyhow::anyhow!("{other:?} is not a count")),
    };
    let (Some(Value::Inet(address)), Some(Value::Map(delays))) =
        (value("address")?, value("delays_us")?)
    else {
        bail!("a row lacks its address or its delays");
    };
    let bucket = |(bound, writes)| Ok((count(Some(bound))?, count(Some(writes))?));
    Ok(ViewRow {
        replica: node_at(address).context("unknown address")?,
        level: rows.text(row, "level")?.to_owned(),
        writes: count(value("writes")?)?,
        missed: count(value("missed")?)?,
        delays_us: delays.into_iter().map(bucket).collect::<Result<_>>()?,
        complete_as_of_us: match value("complete_as_of")? {
            Some(Value::Timestamp(ms)) => Some(ms * 1_000),
            _ => None,
        },
    })
}
