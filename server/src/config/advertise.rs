//! `listen.advertise`: the address at which other nodes and clients reach this node.

use std::convert::Infallible;
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{Config, ListenConfig};

/// The value of `listen.advertise`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Advertise {
    /// Use `listen.address`.
    #[default]
    Listen,
    /// Use this address.
    Address(IpAddr),
    /// Use the address of a network interface or host name. A container gets a new address on each
    /// start, so its address cannot be written in a file.
    Name(String),
    /// A name that has been resolved.
    Found {
        /// The interface or host name.
        name: String,
        /// The address that it resolved to.
        address: IpAddr,
    },
}

impl Advertise {
    /// Returns the interface or host name, if one is configured.
    pub fn name(&self) -> Option<&str> {
        match self {
            Self::Listen | Self::Address(_) => None,
            Self::Name(name) | Self::Found { name, .. } => Some(name),
        }
    }
}

/// The advertised name did not resolve to a usable address.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "listen.advertise: cannot resolve {name:?}: expected an IP address, or a network interface or \
     host name with an address that other nodes can reach"
)]
pub struct NotFound {
    name: String,
}

impl FromStr for Advertise {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Self, Infallible> {
        Ok(match text.parse() {
            _ if text.is_empty() => Self::Listen,
            Ok(address) => Self::Address(address),
            Err(_) => Self::Name(text.to_owned()),
        })
    }
}

impl fmt::Display for Advertise {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Listen => Ok(()),
            Self::Address(address) | Self::Found { address, .. } => address.fmt(f),
            Self::Name(name) => f.write_str(name),
        }
    }
}

impl Serialize for Advertise {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Advertise {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

impl ListenConfig {
    /// The address that other nodes and clients connect to.
    pub fn advertised(&self) -> IpAddr {
        match self.advertise {
            Advertise::Address(address) | Advertise::Found { address, .. } => address,
            Advertise::Listen | Advertise::Name(_) => self.address,
        }
    }

    /// Keeps the addresses that other hosts can reach. Those in the IP family of `listen.address`
    /// come first.
    fn reachable(&self, mut found: Vec<IpAddr>) -> Vec<IpAddr> {
        // A machine's host name often resolves to loopback, which other hosts cannot reach.
        found.retain(|address| {
            let is_own = address.is_unspecified() || is_link_local(*address);
            !is_own && (self.address.is_loopback() || !address.is_loopback())
        });
        found.sort_by_key(|address| address.is_ipv4() != self.address.is_ipv4());
        found
    }

    /// Returns the node's new address, given that its advertised name now resolves to `found`.
    /// Returns `None` if the current address is still valid, or if there is no usable new one yet.
    pub fn moved_to(&self, found: Vec<IpAddr>) -> Option<IpAddr> {
        let found = self.reachable(found);
        if found.contains(&self.advertised()) { None } else { found.first().copied() }
    }
}

impl Config {
    /// The address and port that drivers are given for this node.
    pub fn cql_advertised(&self) -> SocketAddr {
        let address = self.cql.advertise.unwrap_or_else(|| self.listen.advertised());
        let port = Some(self.cql.advertise_port).filter(|port| *port != 0);
        SocketAddr::new(address, port.unwrap_or(self.cql.port))
    }

    /// Resolves a name in `listen.advertise`. `find` returns the addresses of an interface or host.
    /// An address in the IP family of `listen.address` is preferred.
    ///
    /// # Errors
    /// [`NotFound`] if there is no usable address. A later start may find one.
    pub fn look_up_advertised(
        &mut self,
        find: impl FnOnce(&str) -> Vec<IpAddr>,
    ) -> Result<(), NotFound> {
        let Advertise::Name(name) = &self.listen.advertise else { return Ok(()) };
        let Some(address) = self.listen.reachable(find(name)).first().copied() else {
            return Err(NotFound { name: name.clone() });
        };
        self.listen.advertise = Advertise::Found { name: name.clone(), address };
        Ok(())
    }
}

/// Whether an address is link-local, and so identifies a different host on each network.
fn is_link_local(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_resolves_to_an_address_in_the_listen_family() {
        let found = ["127.0.1.1", "fe80::1", "fd00::1", "172.18.0.2"]
            .map(|it| it.parse::<IpAddr>().unwrap());
        for (listens, advertised) in [("0.0.0.0", "172.18.0.2"), ("::", "fd00::1")] {
            let mut config = Config::default();
            config.listen.address = listens.parse().unwrap();
            config.listen.advertise = "eth0".parse().unwrap();
            config.look_up_advertised(|_| found.to_vec()).unwrap();
            assert_eq!(config.listen.advertised().to_string(), advertised);
            assert_eq!(config.listen.advertise.name(), Some("eth0"));
        }
        let mut config = Config::default();
        config.listen.advertise = Advertise::Name("eth9".to_owned());
        let error = config.look_up_advertised(|_| found[1..2].to_vec()).unwrap_err();
        assert!(error.to_string().contains("cannot resolve \"eth9\""), "{error}");
    }
    #[test]
    fn a_node_has_moved_when_its_name_resolves_only_to_other_usable_addresses() {
        let addresses = |all: &[&str]| all.iter().map(|it| it.parse().unwrap()).collect::<Vec<_>>();
        let mut config = Config::default();
        config.listen.address = "0.0.0.0".parse().unwrap();
        config.listen.advertise = "eth0".parse().unwrap();
        config.look_up_advertised(|_| addresses(&["172.18.0.2"])).unwrap();
        for (found, moved) in [
            (&["172.18.0.2"][..], None),
            (&["172.18.0.9", "172.18.0.2"], None),
            (&[], None),
            (&["127.0.0.1", "fe80::1"], None),
            (&["127.0.0.1", "172.18.0.9"], Some("172.18.0.9")),
        ] {
            let advertised = config.listen.moved_to(addresses(found)).map(|it| it.to_string());
            assert_eq!(advertised.as_deref(), moved, "{found:?}");
        }
    }
}
