//! Address translation for drivers. Nodes behind proxies advertise the proxy's address, but only
//! internode connections go through the proxy.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use async_trait::async_trait;
use scylla::errors::TranslationError;
use scylla::policies::address_translator::{AddressTranslator, UntranslatedPeer};

/// Offset from the last octet of a proxy's address to that of its node.
pub(crate) const BEHIND_PROXIES: u8 = 100;

/// Translates a proxy's address to its node's.
#[derive(Debug, Clone, Copy)]
pub struct BehindProxies;

#[async_trait]
impl AddressTranslator for BehindProxies {
    async fn translate_address(
        &self,
        peer: &UntranslatedPeer,
    ) -> Result<SocketAddr, TranslationError> {
        Ok(behind(peer.untranslated_address()))
    }
}

/// Returns the node's address for a proxy's address. A node's address is unchanged.
pub fn behind(address: SocketAddr) -> SocketAddr {
    let IpAddr::V4(front) = address.ip() else { return address };
    let [a, b, c, last] = front.octets();
    let last = if last < BEHIND_PROXIES { last + BEHIND_PROXIES } else { last };
    SocketAddr::new(IpAddr::V4(Ipv4Addr::new(a, b, c, last)), address.port())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proxy_and_node_addresses_both_map_to_the_node() {
        let address = |text: &str| text.parse::<SocketAddr>().unwrap();
        assert_eq!(behind(address("127.77.3.2:9042")), address("127.77.3.102:9042"));
        assert_eq!(behind(address("127.77.3.102:9042")), address("127.77.3.102:9042"));
    }
}
