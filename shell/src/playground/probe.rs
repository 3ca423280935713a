//! Asks the nodes of a playground for their view of the cluster, on their admin ports.
//!
//! The timeouts are short, because callers poll and Ctrl-C takes effect only between requests.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use api::{MemberStatus, ReplaceSeed, Status};
use reqwest::RequestBuilder;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::common::host::ADMIN_PORT;
use crate::common::http;

/// The timeout of a query.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);
/// The timeout of a metadata change, which can take ten seconds on the node.
const CHANGE_LIMIT: Duration = Duration::from_secs(15);
/// How long a node may hash its rows. It caches the roots, so a second attempt gets further.
const SCAN_LIMIT: Duration = Duration::from_secs(15);

/// Merkle roots, by table and ring partition.
type Roots = BTreeMap<String, BTreeMap<u16, String>>;

/// Returns the member at this address. Prefers a live one to one that it has replaced.
pub(super) fn member(view: &Status, address: IpAddr) -> Option<&MemberStatus> {
    let there = view
        .members
        .iter()
        .filter(|member| member.address.parse().is_ok_and(|it: SocketAddr| it.ip() == address));
    there.max_by_key(|member| member.is_up())
}

/// Returns an acceptor whose store no member has any longer.
pub(super) fn lost_vote(view: &Status) -> Option<&str> {
    let is_held = |store: &str| view.members.iter().any(|member| member.store_id == store);
    view.acceptors.iter().map(String::as_str).find(|store| !is_held(store))
}

/// Fetches a node's view, or returns why that failed.
pub(super) fn view(address: IpAddr) -> Result<Status, String> {
    let view = get(address, "/api/status", ANSWER_LIMIT);
    view.map_err(|_| format!("{address} is not responding yet"))
}

/// Returns why a node is not ready, or `None` if it is.
pub(super) fn unready(address: IpAddr) -> Option<String> {
    match view(address) {
        Ok(view) => (!view.ready).then(|| format!("{address}: {}", view.reason)),
        Err(why) => Some(why),
    }
}

/// Fetches a node's Merkle roots, or returns why that failed.
pub(super) fn roots(address: IpAddr) -> Result<Roots, String> {
    #[derive(Deserialize)]
    struct Digests {
        tables: Roots,
    }
    get::<Digests>(address, "/api/digests", SCAN_LIMIT).map(|digests| digests.tables)
}

/// Gives the vote of the lost store `old` to the store `new`, as `starling seed replace` does.
pub(super) fn replace_seed(address: IpAddr, old: &str, new: &str) -> Result<(), String> {
    let request = http::client(None, CHANGE_LIMIT).post(url(address, "/api/seed/replace"));
    let response = body_of(request.json(&ReplaceSeed { old: old.into(), new: new.into() }));
    response.map(drop).map_err(|error| format!("its vote as a seed is not restored yet: {error}"))
}

fn url(address: IpAddr, path: &str) -> String {
    format!("http://{address}:{ADMIN_PORT}{path}")
}

fn get<T: DeserializeOwned>(address: IpAddr, path: &str, limit: Duration) -> Result<T, String> {
    let body = body_of(http::client(None, limit).get(url(address, path)))?;
    serde_json::from_slice(&body).map_err(|error| error.to_string())
}

/// Sends a request, and returns the body of a successful response.
fn body_of(request: RequestBuilder) -> Result<Vec<u8>, String> {
    let response = http::send(request).map_err(|error| error.to_string())?;
    response.status.is_success().then_some(response.body).ok_or_else(|| response.status.to_string())
}
