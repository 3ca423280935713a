//! Reads a node's CPU time from its metrics.

use std::time::Duration;

use shell::common::access::Access;
use shell::common::host::{ADMIN_PORT, Host};
use tokio::net::TcpStream;

use super::AdminArgs;
use super::http::Answer;

const METRIC: &str = "starling_process_cpu_seconds_total ";
/// Long enough for TCP to repeat a lost SYN once.
const PROBE_LIMIT: Duration = Duration::from_millis(1_500);

/// Tries the admin ports of all nodes at once, and returns the nodes that take no connection.
/// Behind a tunnel, each request to such a node would wait for its timeout.
pub(crate) async fn unreachable_nodes(addresses: &[String]) -> Vec<String> {
    let probes = futures::future::join_all(addresses.iter().map(|it| connect(it))).await;
    let failed = addresses.iter().zip(probes).filter(|(_, stream)| stream.is_none());
    failed.map(|(address, _)| address.clone()).collect()
}

async fn connect(address: &str) -> Option<TcpStream> {
    let admin = address.parse::<Host>().ok()?.at(ADMIN_PORT);
    tokio::time::timeout(PROBE_LIMIT, TcpStream::connect(admin)).await.ok()?.ok()
}

/// Returns the CPU seconds that the node has used since it started. Returns `None` if its admin
/// port does not respond, or has no such metric.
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
    fn only_nodes_that_take_no_connection_are_unreachable() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let closed = tokio::net::TcpSocket::new_v4().unwrap();
        closed.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let nodes = [listener.local_addr(), closed.local_addr()].map(|it| it.unwrap().to_string());
        let runtime = tokio::runtime::Runtime::new().unwrap();
        assert_eq!(runtime.block_on(unreachable_nodes(&nodes)), nodes[1..]);
    }

    #[test]
    fn the_metric_is_found_among_others() {
        let metrics = "# TYPE starling_process_cpu_seconds counter\n\
                       starling_process_cpu_seconds_total 1.25\nother 2\n";
        assert_eq!(read(metrics), Some(1.25));
        assert_eq!(read("other 2\n"), None);
    }
}
