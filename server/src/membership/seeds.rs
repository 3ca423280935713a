//! Resolves the names of the seeds, and finds the address at which each one responds.
//!
//! A name can have addresses on which its node does not listen: one of the other IP family, or the
//! `127.0.1.1` that Debian gives to the machine's own name.

use std::net::{IpAddr, SocketAddr};

use futures::future::join_all;
use tokio::time::timeout;

use super::{Found, Membership, SEED_WAIT};
use crate::peer::{PeerReply, PeerRequest, Target};

/// How many addresses of one name are tried. Each can take [`SEED_WAIT`].
const ADDRESSES_MAX: usize = 4;

impl Membership {
    /// Pings every seed and fetches the newest metadata that any of them has.
    pub(super) async fn ping_seeds(&self) -> Found {
        let dials = self.proposals.seeds().as_slice().iter().map(|seed| self.dial(seed));
        let found: Found = join_all(dials).await;
        let replies = found.iter().filter_map(|(_, reply)| reply.as_ref());
        if let Some(newest) = replies.max_by_key(|reply| reply.epoch) {
            let deadline = self.clock.now() + SEED_WAIT;
            self.metadata_cache.catch_up(newest.from.internode, newest.epoch, deadline).await;
        }
        found
    }

    /// Returns a seed as configured. A name is followed by the address that is tried first.
    pub(super) fn describe_seed(&self, seed: &str) -> String {
        match self.cluster.seeds().get(seed) {
            _ if seed.parse::<SocketAddr>().is_ok() => seed.to_owned(),
            Some(known) => format!("{seed} (at {})", known.address.ip()),
            None => format!("{seed} (its name does not resolve)"),
        }
    }

    async fn dial(&self, seed: &str) -> (String, Option<PeerReply>) {
        let own = self.address.internode.ip();
        let mut addresses = candidates(seed, resolve(seed).await, own, host_name);
        let last_used = self.cluster.seeds().get(seed).map(|known| known.address);
        addresses.sort_by_key(|address| Some(*address) != last_used);
        if let Some(first) = addresses.first() {
            self.cluster.note_seed(seed, *first);
        }
        for address in addresses {
            if let Some(reply) = self.ask(Target { address, host: None }, PeerRequest::Ping).await {
                self.cluster.note_seed(seed, address);
                self.cluster.note_seed_host(seed, reply.from.host);
                return (seed.to_owned(), Some(reply));
            }
            if self.cluster.refusals().by_peer(address, self.clock.now()).is_some() {
                // The status finds the seed's reason under this address.
                self.cluster.note_seed(seed, address);
            }
        }
        (seed.to_owned(), None)
    }
}

/// Returns all addresses of `host:port`.
pub(crate) async fn resolve(seed: &str) -> Vec<SocketAddr> {
    if let Ok(address) = seed.parse() {
        return vec![address];
    }
    match timeout(SEED_WAIT, tokio::net::lookup_host(seed)).await {
        Ok(Ok(addresses)) => return addresses.collect(),
        Ok(Err(error)) => tracing::debug!(seed, %error, "could not resolve the address of a seed"),
        Err(_) => tracing::debug!(seed, "timed out resolving the address of a seed"),
    }
    Vec::new()
}

/// Orders the addresses of a seed for a node that advertises `own`.
///
/// If the machine's own name resolves to loopback, `own` is added. Loopback alone is no proof: a
/// cloned machine can have its original's `/etc/hosts`, and would then form a second cluster.
fn candidates(
    seed: &str,
    mut resolved: Vec<SocketAddr>,
    own: IpAddr,
    host_name: impl FnOnce() -> String,
) -> Vec<SocketAddr> {
    resolved.sort_by_key(|address| address.is_ipv4() != own.is_ipv4());
    resolved.truncate(ADDRESSES_MAX);
    let label = |name: &str| name.trim().split(['.', ':']).next().map(str::to_ascii_lowercase);
    if let Some(loopback) = resolved.iter().copied().find(|address| address.ip().is_loopback())
        && !own.is_loopback()
        && label(seed) == label(&host_name())
    {
        resolved.push(SocketAddr::new(own, loopback.port()));
    }
    resolved
}

fn host_name() -> String {
    std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_own_family_comes_first_and_only_the_own_name_means_the_own_address() {
        let parse = |text: &str| -> Vec<SocketAddr> {
            text.split(' ').map(|address| address.parse().unwrap()).collect()
        };
        for (seed, resolved, own, expected) in [
            ("db2:7", "[fd00::2]:7 10.0.0.2:7", "10.0.0.1", "10.0.0.2:7 [fd00::2]:7"),
            ("db2:7", "10.0.0.2:7 [fd00::2]:7", "fd00::1", "[fd00::2]:7 10.0.0.2:7"),
            ("DB1.example:7", "127.0.1.1:7", "10.0.0.1", "127.0.1.1:7 10.0.0.1:7"),
            ("db1.elsewhere:7", "10.9.0.1:7", "10.0.0.1", "10.9.0.1:7"),
            ("db2:7", "127.0.1.1:7", "10.0.0.1", "127.0.1.1:7"),
            ("db1:7", "127.0.0.1:7", "127.0.0.2", "127.0.0.1:7"),
        ] {
            let found = candidates(seed, parse(resolved), own.parse().unwrap(), || "db1\n".into());
            assert_eq!(found, parse(expected), "{seed} from {own}");
        }
    }
}
