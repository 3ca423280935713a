//! SHOW STALENESS: how soon reads at ONE see a write, and which replicas may lack older writes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use driver::{Request, Row};
use types::Value;

use super::statement::report_metadata;
use super::{Shell, ShellError};
use crate::common::print::{Format, Table};

const SELECT: &str = "SELECT address, port, level, writes, fresh_at_once, p50_ms, p99_ms, p999_ms, \
                      missed, hints_pending, complete_as_of FROM system_views.cluster_staleness";

/// One row of the view.
#[derive(Debug, Clone)]
struct ReplicaStaleness {
    address: SocketAddr,
    level: String,
    writes: i64,
    fresh: i64,
    /// The p50, p99 and p99.9 of the delay. Each is `None` if too many writes were missed.
    quantiles_ms: [Option<f64>; 3],
    missed: i64,
    hints: i64,
    complete_as_of_ms: Option<i64>,
}

impl Shell {
    /// Prints a summary, or the rows of the view if the output format is meant for programs.
    pub(super) async fn show_staleness(&mut self) -> Result<(), ShellError> {
        if self.format != Format::Table {
            return self.statement(SELECT).await;
        }
        self.last = Some("SHOW STALENESS".to_owned());
        let answer = self.session.execute(Request::from(SELECT).idempotent()).await?;
        report_metadata(&answer, &mut self.home);
        let rows = answer.rows.iter().filter_map(ReplicaStaleness::read).collect();
        Ok(self.output.data(&summary(rows))?)
    }
}

impl ReplicaStaleness {
    fn read(row: &Row) -> Option<Self> {
        let cell = |column| row.find(column).ok().flatten();
        let integer = |column| match cell(column)? {
            Value::Bigint(number) | Value::Timestamp(number) => Some(number),
            Value::Int(number) => Some(number.into()),
            _ => None,
        };
        let double = |column| match cell(column)? {
            Value::Double(number) => Some(number),
            _ => None,
        };
        let (Value::Inet(ip), Value::Text(level)) = (cell("address")?, cell("level")?) else {
            return None;
        };
        Some(Self {
            address: SocketAddr::new(ip, integer("port")?.try_into().ok()?),
            level,
            writes: integer("writes")?,
            fresh: integer("fresh_at_once")?,
            quantiles_ms: ["p50_ms", "p99_ms", "p999_ms"].map(double),
            missed: integer("missed")?,
            hints: integer("hints_pending")?,
            complete_as_of_ms: integer("complete_as_of"),
        })
    }
}

/// Formats one section for each write level, and one about older writes.
fn summary(mut rows: Vec<ReplicaStaleness>) -> String {
    rows.sort_by_key(|row| row.address);
    let ports: BTreeSet<u16> = rows.iter().map(|row| row.address.port()).collect();
    let name = |row: &ReplicaStaleness| match ports.len() {
        1 => row.address.ip().to_string(),
        _ => row.address.to_string(),
    };
    let mut levels: BTreeMap<&str, Vec<&ReplicaStaleness>> = BTreeMap::new();
    for row in rows.iter().filter(|row| row.writes > 0) {
        levels.entry(&row.level).or_default().push(row);
    }
    let mut sections: Vec<String> =
        levels.iter().map(|(level, rows)| delays(level, rows, &name)).collect();
    if sections.is_empty() {
        sections.push("There were no writes in the last minute.\n".to_owned());
    }
    sections.push(completeness(&rows, &name));
    sections.join("\n")
}

/// Formats the delays of the writes at one level.
fn delays(
    level: &str,
    rows: &[&ReplicaStaleness],
    name: &impl Fn(&ReplicaStaleness) -> String,
) -> String {
    let mut table =
        Table::new(["replica", "writes", "at once", "p50 ms", "p99 ms", "p99.9 ms", "missed"]);
    for row in rows {
        let [p50, p99, p999] = row.quantiles_ms.map(|ms| ms.map_or("-".to_owned(), milliseconds));
        let (writes, fresh) = (row.writes.to_string(), percent(row.fresh, row.writes));
        table.line([name(row), writes, fresh, p50, p99, p999, row.missed.to_string()]);
    }
    (1..7).for_each(|column| table.align_right(column));
    let lagging = rows.iter().filter(|row| row.quantiles_ms[2].is_none());
    let slowest = rows.iter().filter_map(|row| row.quantiles_ms[2]).reduce(f64::max);
    let mut lines: Vec<String> = lagging
        .map(|row| format!("{} missed {} of {} writes.\n", name(row), row.missed, row.writes))
        .collect();
    let replicas = if lines.is_empty() { "any replica" } else { "any other replica" };
    lines.extend(slowest.map(|ms| {
        let when =
            if ms > 0.0 { format!("after {} ms", milliseconds(ms)) } else { "at once".to_owned() };
        format!("Reads at ONE from {replicas} see 99.9 % of these writes {when}.\n")
    }));
    format!("Writes at {level} in the last minute:\n\n{}\n{}", table.text(), lines.concat())
}

/// Formats the pending hints of each replica, and the time up to which it has all writes.
fn completeness(rows: &[ReplicaStaleness], name: &impl Fn(&ReplicaStaleness) -> String) -> String {
    let mut table = Table::new(["replica", "hints pending", "complete as of"]);
    let mut lines = Vec::new();
    for of_replica in rows.chunk_by(|one, next| one.address == next.address) {
        let row = &of_replica[0];
        let time = row.complete_as_of_ms.and_then(chrono::DateTime::from_timestamp_millis);
        let time = time.map(|time| time.format("%Y-%m-%d %H:%M:%S UTC").to_string());
        table.line([&name(row), &row.hints.to_string(), time.as_deref().unwrap_or("unknown")]);
        if row.hints > 0 || of_replica.iter().any(|row| row.missed > 0) {
            let since = time.map_or("of any age".to_owned(), |time| format!("since {time}"));
            lines.push(format!("{} may lack writes {since}.\n", name(row)));
        }
    }
    table.align_right(1);
    let gap = if lines.is_empty() { "" } else { "\n" };
    format!("Verified by anti-entropy:\n\n{}{gap}{}", table.text(), lines.concat())
}

/// Rounds up, so that the figure never understates a delay.
fn milliseconds(ms: f64) -> String {
    format!("{:.1}", (ms * 10.0).ceil() / 10.0)
}

/// Rounds down, so that only all writes are 100 %.
fn percent(part: i64, whole: i64) -> String {
    let per_mille = part.saturating_mul(1_000) / whole.max(1);
    format!("{}.{} %", per_mille / 10, per_mille % 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_is_the_example_in_the_manual() {
        let row = |host: u8, fresh, quantiles_ms, missed, seconds: i64| ReplicaStaleness {
            address: SocketAddr::from(([127, 0, 0, host], 7_000)),
            level: "QUORUM".to_owned(),
            writes: 12_000,
            fresh,
            quantiles_ms,
            missed,
            hints: missed,
            complete_as_of_ms: Some((1_790_000_000 + seconds) * 1_000),
        };
        let text = summary(vec![
            row(3, 6_100, [Some(0.0), None, None], 840, 0),
            row(1, 9_420, [Some(0.0), Some(1.536), Some(3.584)], 0, 21),
            row(2, 9_310, [Some(0.0), Some(1.792), Some(4.096)], 0, 21),
        ]);
        let manual = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/concepts/staleness.md");
        assert!(std::fs::read_to_string(manual).unwrap().contains(&text), "{text}");
    }
}
