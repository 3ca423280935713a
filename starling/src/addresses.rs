//! Resolves network interface names and host names to addresses.

use std::net::{IpAddr, ToSocketAddrs as _};
use std::time::Duration;

use nix::ifaddrs::getifaddrs;
use server::config::ListenConfig;

/// How often a node checks whether its advertised address has changed.
const LOOK_EVERY: Duration = Duration::from_secs(3);

/// Returns the addresses of the interface with this name or, failing that, of the host.
pub(crate) fn of(name: &str) -> Vec<IpAddr> {
    let of_interface = of_interface(name);
    if !of_interface.is_empty() {
        return of_interface;
    }
    let found = (name, 0).to_socket_addrs();
    found.map_or_else(|_| Vec::new(), |found| found.map(|address| address.ip()).collect())
}

/// Waits until the node's advertised name resolves to the same new address twice in a row. This
/// happens when a container is moved to another network. Never returns if the node advertises no
/// name.
pub(crate) async fn moved(listen: &ListenConfig) {
    let Some(name) = listen.advertise.name() else { return std::future::pending().await };
    let mut before = None;
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let name = name.to_owned();
        let found = tokio::task::spawn_blocking(move || of(&name)).await;
        let now = listen.moved_to(found.unwrap_or_default());
        if let Some(address) = now.filter(|_| now == before) {
            tracing::warn!(
                "this node has moved to {address}: restarting to announce the new address"
            );
            return;
        }
        before = now;
    }
}

fn of_interface(name: &str) -> Vec<IpAddr> {
    let Ok(all) = getifaddrs() else { return Vec::new() };
    let addresses = all.filter(|it| it.interface_name == name).filter_map(|it| it.address);
    let ip = |address: nix::sys::socket::SockaddrStorage| {
        let v4 = address.as_sockaddr_in().map(|it| IpAddr::V4(it.ip()));
        v4.or_else(|| address.as_sockaddr_in6().map(|it| IpAddr::V6(it.ip())))
    };
    addresses.filter_map(ip).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interfaces_and_hosts_are_found_by_name() {
        let loopback: IpAddr = [127, 0, 0, 1].into();
        assert!(of("lo").contains(&loopback));
        assert!(of("localhost").iter().any(IpAddr::is_loopback));
        assert!(of("no such host").is_empty());
    }
}
