//! Reads a node's CPU time from its metrics.

use shell::common::access::Access;

use super::AdminArgs;
use super::http::Answer;

const METRIC: &str = "starling_process_cpu_seconds_total ";

/// Returns the CPU seconds that the node has used since it started. Returns `None` if its admin
/// port does not respond, or if its release lacks the metric.
pub(crate) fn cpu_seconds(address: &str, access: &Access) -> Option<f64> {
    let node = AdminArgs::new(address.parse().ok()?, access.clone());
    read(&Answer::get(&node, "/metrics").ok()?.into_text())
}

fn read(metrics: &str) -> Option<f64> {
    metrics.lines().find_map(|line| line.strip_prefix(METRIC))?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_metric_is_found_among_others() {
        let metrics = "# TYPE starling_process_cpu_seconds counter\n\
                       starling_process_cpu_seconds_total 1.25\nother 2\n";
        assert_eq!(read(metrics), Some(1.25));
        assert_eq!(read("other 2\n"), None);
    }
}
