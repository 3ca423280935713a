//! Benchmark results: as a table, as JSON, and compared with an earlier run.

use std::num::{NonZeroU16, NonZeroU32};

use driver::types::Consistency;
use serde::{Deserialize, Serialize};
use shell::common::print::Table;

use super::load::Done;
use super::workload::Workload;

/// All workloads of a run.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Report {
    pub(super) outcomes: Vec<Outcome>,
}

/// The results of one workload.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Outcome {
    workload: Workload,
    level: Consistency,
    in_flight: NonZeroU16,
    /// The scheduled operations per second, or `None` for a closed loop.
    rate: Option<NonZeroU32>,
    operations: u64,
    failures: u64,
    /// The first error.
    failure: Option<String>,
    per_second: f64,
    /// The operations whose condition was true. `None` for a workload without conditions.
    applied: Option<u64>,
    applied_per_second: Option<f64>,
    p50_ms: f64,
    p99_ms: f64,
    p999_ms: f64,
    max_ms: f64,
    /// CPU microseconds per operation, summed over all nodes. `None` if any node's value is
    /// missing, or if no node was measured.
    cpu_us: Option<f64>,
    nodes: Vec<NodeCpu>,
    /// The fewest applied transfers of any client. `None` for other workloads.
    fewest_applied: Option<u64>,
    /// The failures with `Overloaded`, as after a lost conflict. `None` for other workloads.
    overloaded: Option<u64>,
}

/// One node's CPU usage.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct NodeCpu {
    address: String,
    /// CPU microseconds per operation.
    cpu_us: Option<f64>,
}

impl Outcome {
    /// `cpu` has the CPU seconds that each node used, if known.
    #[expect(clippy::cast_precision_loss, reason = "the results are approximate")]
    pub(super) fn new(
        workload: Workload,
        (level, in_flight, rate): (Consistency, NonZeroU16, Option<NonZeroU32>),
        done: &Done,
        cpu: Vec<(String, Option<f64>)>,
    ) -> Self {
        let operations = done.times.count();
        let applied = workload.is_conditional().then(|| operations - done.not_applied);
        let is_transfer = workload == Workload::Transfer;
        let each = |seconds: f64| seconds * 1e6 / operations.max(1) as f64;
        let nodes: Vec<_> = cpu
            .into_iter()
            .map(|(address, seconds)| NodeCpu { address, cpu_us: seconds.map(each) })
            .collect();
        Self {
            workload,
            level,
            in_flight,
            rate,
            operations,
            failures: done.failures,
            failure: done.failure.clone(),
            per_second: operations as f64 / done.took.as_secs_f64(),
            applied,
            applied_per_second: applied.map(|count| count as f64 / done.took.as_secs_f64()),
            p50_ms: done.times.permille_ms(500),
            p99_ms: done.times.permille_ms(990),
            p999_ms: done.times.permille_ms(999),
            max_ms: done.times.permille_ms(1_000),
            cpu_us: nodes
                .iter()
                .map(|it| it.cpu_us)
                .sum::<Option<_>>()
                .filter(|_| !nodes.is_empty()),
            nodes,
            fewest_applied: done.fewest_applied.filter(|_| is_transfer),
            overloaded: is_transfer.then_some(done.overloaded),
        }
    }

    /// Formats what the table lacks about transfers. Returns `None` for other workloads.
    fn transfer_summary(&self) -> Option<String> {
        let Self { operations, failures, in_flight, .. } = self;
        let applied = self.applied?;
        let fewest = self.fewest_applied?;
        let overloaded = self.overloaded?;
        let not_applied = operations - applied;
        Some(format!(
            "transfer: {applied} applied, {not_applied} not applied, {failures} failed \
             ({overloaded} with Overloaded)\n\
             transfer: each of {in_flight} clients applied at least {fewest}; the total is \
             unchanged\n"
        ))
    }
}

impl Report {
    pub(super) fn json(&self) -> String {
        let json = serde_json::to_string_pretty(self).expect("results are serializable");
        format!("{json}\n")
    }

    /// Formats one line per workload, each followed by its change from `earlier`.
    pub(super) fn text(&self, earlier: Option<&Self>) -> String {
        let names =
            ["", "ops/s", "p50 ms", "p99 ms", "p99.9 ms", "max ms", "failed", "node CPU µs/op"];
        let mut table = Table::new(names);
        (1..names.len()).for_each(|column| table.align_right(column));
        for outcome in &self.outcomes {
            let cpu = outcome.cpu_us.map_or_else(|| "?".to_owned(), |us| format!("{us:.1}"));
            table.line([
                outcome.workload.to_string(),
                format!("{:.0}", outcome.per_second),
                format!("{:.2}", outcome.p50_ms),
                format!("{:.2}", outcome.p99_ms),
                format!("{:.2}", outcome.p999_ms),
                format!("{:.2}", outcome.max_ms),
                outcome.failures.to_string(),
                cpu,
            ]);
            let is_same = |other: &&Outcome| other.workload == outcome.workload;
            if let Some(before) = earlier.and_then(|it| it.outcomes.iter().find(is_same)) {
                let cpu = before.cpu_us.zip(outcome.cpu_us);
                table.line([
                    "  change".to_owned(),
                    change(before.per_second, outcome.per_second),
                    change(before.p50_ms, outcome.p50_ms),
                    change(before.p99_ms, outcome.p99_ms),
                    change(before.p999_ms, outcome.p999_ms),
                    change(before.max_ms, outcome.max_ms),
                    String::new(),
                    cpu.map_or_else(String::new, |(before, after)| change(before, after)),
                ]);
            }
            if let Some(applied) = outcome.applied_per_second {
                let mut line = names.map(|_| String::new());
                (line[0], line[1]) = ("  applied".to_owned(), format!("{applied:.0}"));
                table.line(line);
            }
        }
        let failures = self.outcomes.iter().filter_map(|outcome| outcome.failure.as_ref());
        let failures = failures.map(|failure| format!("failed: {failure}\n"));
        let summaries = self.outcomes.iter().filter_map(Outcome::transfer_summary);
        table.text() + &summaries.chain(failures).collect::<String>()
    }
}

/// Formats the relative change in percent.
fn change(before: f64, after: f64) -> String {
    if before > 0.0 { format!("{:+.0} %", (after / before - 1.0) * 100.0) } else { String::new() }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn report(operations: u32) -> Report {
        let mut done = Done { took: Duration::from_secs(2), ..Done::default() };
        (0..operations).for_each(|_| done.times.note(Duration::from_millis(4)));
        let how = (Consistency::Quorum, NonZeroU16::MIN, None);
        let cpu = vec![("a".to_owned(), Some(0.01)), ("b".to_owned(), Some(0.03))];
        Report { outcomes: vec![Outcome::new(Workload::Read, how, &done, cpu)] }
    }

    #[test]
    fn a_conditional_workload_also_shows_its_applied_operations() {
        let mut done = Done { took: Duration::from_secs(2), not_applied: 80, ..Done::default() };
        (0..100).for_each(|_| done.times.note(Duration::from_millis(4)));
        let how = (Consistency::Quorum, NonZeroU16::MIN, None);
        let outcomes = vec![Outcome::new(Workload::HotCas, how, &done, Vec::new())];
        let text = Report { outcomes }.text(None);
        let lines: Vec<_> =
            text.lines().map(|line| line.split('|').map(str::trim).collect::<Vec<_>>()).collect();
        assert_eq!([&lines[2][..2], &lines[3][..2]], [["hot-cas", "50"], ["applied", "10"]]);
    }

    #[test]
    fn results_round_trip_through_their_file_and_show_changes() {
        let before = report(100);
        let after = report(200);
        let read: Report = serde_json::from_str(&before.json()).unwrap();
        assert_eq!(read, before);
        let text = after.text(Some(&read));
        let lines: Vec<_> =
            text.lines().map(|line| line.split('|').map(str::trim).collect::<Vec<_>>()).collect();
        assert_eq!(lines[2][..3], ["read", "100", "4.00"]);
        assert_eq!(lines[2][7], "200.0", "40 ms of CPU for 200 reads");
        assert_eq!(lines[3][..3], ["change", "+100 %", "+0 %"]);
        assert_eq!(lines[3][7], "-50 %");
    }
}
