//! The access check of the admin port.
//!
//! Anyone who can reach the port may inspect the node with GET. Every other request changes
//! something or returns stored rows, and must come from the node's own machine. The check is a
//! layer around all routes, so it covers new routes too and runs before a body is read.

use std::net::{IpAddr, SocketAddr};

use axum::extract::{ConnectInfo, Request};
use axum::http::{Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use nix::ifaddrs::getifaddrs;
use nix::sys::socket::SockaddrStorage;

/// Middleware that refuses all requests from other machines, except GET and HEAD.
pub(super) async fn check_access(
    ConnectInfo(from): ConnectInfo<SocketAddr>,
    request: Request,
    next: Next,
) -> Response {
    let is_open = [Method::GET, Method::HEAD].contains(request.method());
    if is_open || is_local(from, own_addresses) {
        return next.run(request).await;
    }
    let why = format!(
        "this command is accepted only from the node's own machine, not from {}: run it there\n",
        from.ip().to_canonical()
    );
    (StatusCode::FORBIDDEN, why).into_response()
}

/// An IP address and its IPv6 scope id. A link-local address is unique only within its scope.
type ScopedAddress = (IpAddr, u32);

/// Whether a connection comes from this machine. Another machine cannot complete a TCP handshake
/// from one of our addresses, because the replies never leave this machine.
fn is_local(from: SocketAddr, own_addresses: impl FnOnce() -> Vec<ScopedAddress>) -> bool {
    let from = scoped(from);
    from.0.is_loopback() || own_addresses().contains(&from)
}

/// Returns the addresses of all network interfaces. They are not cached, because they can change.
fn own_addresses() -> Vec<ScopedAddress> {
    let interfaces = getifaddrs().inspect_err(|error| {
        tracing::warn!(%error, "cannot list the addresses of this machine for the access check");
    });
    let socket_address = |address: SockaddrStorage| {
        let v4 = address.as_sockaddr_in().map(|it| SocketAddr::V4((*it).into()));
        v4.or_else(|| address.as_sockaddr_in6().map(|it| SocketAddr::V6((*it).into())))
    };
    let addresses = interfaces.into_iter().flatten().filter_map(|it| it.address);
    addresses.filter_map(socket_address).map(scoped).collect()
}

fn scoped(address: SocketAddr) -> ScopedAddress {
    match address {
        SocketAddr::V4(_) => (address.ip(), 0),
        SocketAddr::V6(v6) => (address.ip().to_canonical(), v6.scope_id()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_and_the_addresses_of_this_machine_are_local() {
        let parse = |text: &str| text.parse::<SocketAddr>().unwrap();
        let own = || ["10.0.0.1:0", "[fd00::1]:0", "[fe80::1%2]:0"].map(parse).map(scoped).into();
        for local in [
            "127.3.2.1:9",
            "[::1]:9",
            "[::ffff:127.0.0.1]:9",
            "10.0.0.1:9",
            "[::ffff:10.0.0.1]:9",
            "[fd00::1]:9",
            "[fe80::1%2]:9",
        ] {
            assert!(is_local(parse(local), own), "{local}");
        }
        for remote in
            ["10.0.0.2:9", "[::ffff:10.0.0.2]:9", "[fd00::2]:9", "[fe80::1%3]:9", "0.0.0.0:9"]
        {
            assert!(!is_local(parse(remote), own), "{remote}");
        }
    }
}
