//! A client for a node's admin HTTP API.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use ring::{HostId, Ring};
use serde_json::Value;
use uuid::Uuid;

use crate::place::ADMIN_PORT;
use crate::transient::Transient;

/// Counts WAL fsyncs.
pub const LOG_SYNCS: &str = "starling_commit_log_syncs_total";
/// Counts the mutations submitted to a store.
pub const MUTATIONS: &str = "starling_commit_mutations_total";

/// Counts point reads of a store.
pub const STORE_READS: &str = "starling_store_reads_total";

/// Counts how often a node marked a peer down.
pub const DEATHS: &str = "starling_nodes_taken_for_dead_total";
/// Counts internode connections closed because of corrupt data.
pub const CORRUPT: &str = "starling_peer_connections_corrupt_total";
/// Counts internode connections closed because they were unresponsive.
pub const SILENT: &str = "starling_peer_connections_silent_total";
/// Counts speculative retries of reads.
pub const SPARES: &str = "starling_speculative_reads_total";
/// Counts the speculative retries that helped their read.
pub const SPARES_WON: &str = "starling_speculative_reads_won_total";

/// Request timeout. It is long because some requests digest a million rows.
const LIMIT: Duration = Duration::from_mins(1);

/// Whether the node reports that it is ready.
pub fn is_ready(node: IpAddr) -> bool {
    get(node, "/ready").is_ok_and(|(status, _)| status == 200)
}

/// Returns the status code and body of `/ready`.
pub fn readiness(node: IpAddr) -> Result<(u16, String)> {
    get(node, "/ready")
}

/// Returns the JSON response of `GET /api/…`.
pub fn api(node: IpAddr, path: &str) -> Result<Value> {
    let (status, body) = get(node, &format!("/api/{path}"))?;
    ensure!(status == 200, "{node} answered /api/{path} with {status}: {body}");
    serde_json::from_str(&body)
        .with_context(|| format!("invalid JSON from {node}/api/{path}: {body}"))
}

/// Sends `POST /api/…` and returns the JSON response.
pub fn change(node: IpAddr, path: &str, body: &Value) -> Result<Value> {
    post(node, path, body.to_string().as_bytes())
}

/// Like [`change`], with any bytes as the body.
pub fn post(node: IpAddr, path: &str, body: &[u8]) -> Result<Value> {
    let url = format!("http://{node}:{ADMIN_PORT}/api/{path}");
    let mut answer = agent().post(url).content_type("application/json").send(body).map_err(mark)?;
    let (status, text) = (answer.status().as_u16(), answer.body_mut().read_to_string()?);
    ensure!(status == 200, "{node} answered /api/{path} with {status}: {text}");
    serde_json::from_str(&text)
        .with_context(|| format!("invalid JSON from {node}/api/{path}: {text}"))
}

/// The sum of a counter over all its labels.
///
/// # Errors
/// If the node has no counter of this name, so that a misspelt one does not read as 0.
pub fn counter(node: IpAddr, name: &str) -> Result<u64> {
    sum(&metrics(node)?, name)?.with_context(|| format!("{node} has no counter {name}"))
}

/// Returns the values of all series of a metric that need not be whole numbers.
pub fn values(node: IpAddr, name: &str) -> Result<Vec<f64>> {
    let metrics = metrics(node)?;
    let series = metrics.lines().filter(|it| it.split(['{', ' ']).next() == Some(name));
    let values: Vec<_> = series.filter_map(|it| it.rsplit(' ').next()?.parse().ok()).collect();
    ensure!(!values.is_empty(), "{node} has no metric {name}");
    Ok(values)
}

/// Returns the CPU time of a node's process, in seconds.
pub fn cpu_seconds(node: IpAddr) -> Result<f64> {
    Ok(values(node, "starling_process_cpu_seconds_total")?[0])
}

/// Returns the text of `/metrics`.
pub fn metrics(node: IpAddr) -> Result<String> {
    let (status, body) = get(node, "/metrics")?;
    ensure!(status == 200, "{node} answered /metrics with {status}");
    Ok(body)
}

/// Returns the value of a gauge.
///
/// # Errors
/// If the node has no metric of this name.
pub fn gauge(node: IpAddr, name: &str) -> Result<u64> {
    counter(node, name)
}

/// A node's identity and its view of the cluster metadata.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    /// The node's host id.
    pub host: Uuid,
    /// The cluster id, generated when the cluster was formed.
    pub cluster: Uuid,
    /// The epoch of the metadata that the node serves from.
    pub epoch: u64,
    /// The store id, which identifies this incarnation of the data directory.
    pub store: String,
    /// The ids of the stores that vote on the next metadata change.
    pub acceptors: Vec<String>,
}

/// Asks a node for its status.
pub fn status(node: IpAddr) -> Result<Status> {
    let value = api(node, "status")?;
    let acceptors = list(&value, "acceptors")?.iter().map(as_text);
    Ok(Status {
        host: text(&value, "host_id")?.parse()?,
        cluster: text(&value, "cluster_id")?.parse()?,
        epoch: number(&value, "epoch")?,
        store: text(&value, "store_id")?,
        acceptors: acceptors.collect::<Result<_>>()?,
    })
}

/// Returns a node's view of each member, `up` or `down`, by host id.
pub fn states(node: IpAddr) -> Result<BTreeMap<Uuid, String>> {
    let value = api(node, "status")?;
    let members = list(&value, "members")?.iter();
    members.map(|member| Ok((text(member, "host_id")?.parse()?, text(member, "state")?))).collect()
}

/// Checks that a status has no moves, and `count` members that own ring partitions. Returns them.
pub fn settled_members(status: &Value, count: usize) -> Result<&[Value]> {
    let members = list(status, "members")?;
    let are_replicas = members.iter().all(|member| member["role"] == "replica");
    let is_settled = members.len() == count && are_replicas && list(status, "moves")?.is_empty();
    ensure!(is_settled, "expected {count} members at rest: {status}");
    Ok(members)
}

/// Returns the number of pending hints in a response of `/api/hints`.
pub fn pending_hints(hints: &Value) -> Result<u64> {
    list(hints, "targets")?.iter().map(|target| number(target, "pending")).sum()
}

/// Returns the digest of the metadata for each epoch that a node has learned.
pub fn epochs(node: IpAddr) -> Result<BTreeMap<u64, String>> {
    let value = api(node, "epochs")?;
    let records = list(&value, "epochs")?.iter();
    records.map(|record| Ok((number(record, "epoch")?, text(record, "digest")?))).collect()
}

/// Returns a node's ring: the members and the owners of the ring partitions.
pub fn ring(node: IpAddr) -> Result<Ring> {
    let status = api(node, "status")?;
    let members = list(&status, "members")?.iter().map(|member| {
        let (datacenter, rack) = (text(member, "datacenter")?, text(member, "rack")?);
        Ok(ring::Node { host: HostId(text(member, "host_id")?.parse()?), datacenter, rack })
    });
    let value = api(node, "ring")?;
    let tokens = list(&value, "partitions")?;
    // A ring partition's owners in all data centers are listed consecutively.
    let mut owners: BTreeMap<u64, Vec<HostId>> = BTreeMap::new();
    for token in tokens {
        let owner = HostId(text(token, "owner")?.parse()?);
        owners.entry(number(token, "number")?).or_default().push(owner);
    }
    let datacenters = owners.values().map(Vec::len).max().unwrap_or(0);
    let of = |datacenter: usize| owners.values().map(|of| of[datacenter]).collect();
    let owners = (0..datacenters).map(of).collect();
    let ring = Ring::of_datacenters(members.collect::<Result<_>>()?, owners)?;
    for ((_, token, _), shown) in ring.tokens().zip(tokens) {
        let end = shown.get("end").and_then(Value::as_i64);
        ensure!(end == Some(token.value()), "unexpected end token in {shown}");
    }
    Ok(ring)
}

fn list<'a>(value: &'a Value, key: &str) -> Result<&'a Vec<Value>> {
    let field = value.get(key).and_then(Value::as_array);
    field.with_context(|| format!("no list {key} in {value}"))
}

fn text(value: &Value, key: &str) -> Result<String> {
    as_text(value.get(key).with_context(|| format!("no {key} in {value}"))?)
}

fn as_text(value: &Value) -> Result<String> {
    value.as_str().map(str::to_owned).with_context(|| format!("not a string: {value}"))
}

fn number(value: &Value, key: &str) -> Result<u64> {
    let field = value.get(key).and_then(Value::as_u64);
    field.with_context(|| format!("no number {key} in {value}"))
}

/// Sums a metric. Lines have the form `name value` or `name{labels} value`.
fn sum(metrics: &str, name: &str) -> Result<Option<u64>> {
    let mut total = None;
    for line in metrics.lines().filter(|line| !line.starts_with('#')) {
        let Some((series, value)) = line.rsplit_once(' ') else { continue };
        if series.split('{').next() == Some(name) {
            *total.get_or_insert(0) += value.parse::<u64>()?;
        }
    }
    Ok(total)
}

fn get(node: IpAddr, path: &str) -> Result<(u16, String)> {
    let mut answer =
        agent().get(format!("http://{node}:{ADMIN_PORT}{path}")).call().map_err(mark)?;
    let status = answer.status().as_u16();
    Ok((status, answer.body_mut().read_to_string()?))
}

/// Marks a request that has timed out or found no listener.
fn mark(error: ureq::Error) -> anyhow::Error {
    match &error {
        ureq::Error::Timeout(_) => Transient::Timeout.mark(error),
        ureq::Error::Io(cause) if cause.kind() == ErrorKind::ConnectionRefused => {
            Transient::Connection.mark(error)
        }
        _ => error.into(),
    }
}

fn agent() -> ureq::Agent {
    let config = ureq::Agent::config_builder().timeout_global(Some(LIMIT));
    config.http_status_as_error(false).build().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_counter_is_summed_over_its_labels() {
        let text =
            "# TYPE writes counter\nwrites_total{t=\"a\"} 2\nwrites_total{t=\"b\"} 3\nwrites 9\n";
        assert_eq!(sum(text, "writes_total").unwrap(), Some(5));
        assert_eq!(sum(text, "nosuch").unwrap(), None);
    }
}
