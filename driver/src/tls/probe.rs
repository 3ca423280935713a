//! Bounds the time of TLS handshakes.
//!
//! The `scylla` crate waits for a handshake without a timeout, and a new session waits for all
//! nodes. One frozen node, whose kernel still accepts connections, would block it forever. So each
//! connection is preceded by a handshake with a timeout. The crate's only hook before it connects
//! is the address translator.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use rustls::ClientConfig;
use scylla::errors::TranslationError;
use scylla::policies::address_translator::{AddressTranslator, UntranslatedPeer};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::routes::resolve;

/// Detects nodes that do not respond to a TLS handshake.
pub(crate) struct Probe {
    pub(crate) config: Arc<ClientConfig>,
    /// The session's translator, which is applied first.
    pub(crate) translator: Option<Arc<dyn AddressTranslator>>,
    pub(crate) limit: Duration,
}

impl Probe {
    /// Replaces the contact points that have a silent address with their other addresses.
    ///
    /// # Errors
    /// All addresses are silent.
    pub(crate) async fn responsive(&self, contacts: &[String]) -> io::Result<Vec<String>> {
        let mut kept = Vec::new();
        let mut silence = None;
        for contact in contacts {
            let addresses = resolve(contact).await;
            let mut responsive = Vec::new();
            for address in &addresses {
                match self.check(*address).await {
                    Ok(()) => responsive.push(address.to_string()),
                    Err(error) => silence = Some(error),
                }
            }
            if responsive.len() == addresses.len() {
                // The session resolves a name again if it loses all nodes.
                kept.push(contact.clone());
            } else {
                kept.append(&mut responsive);
            }
        }
        silence.filter(|_| kept.is_empty()).map_or(Ok(kept), Err)
    }

    /// Fails only after a timeout. The real connection reports all other errors.
    async fn check(&self, address: SocketAddr) -> io::Result<()> {
        let handshake = async {
            let stream = TcpStream::connect(address).await?;
            let connector = TlsConnector::from(Arc::clone(&self.config));
            connector.connect(address.ip().into(), stream).await?.shutdown().await
        };
        tokio::time::timeout(self.limit, handshake).await.map(drop).map_err(|_| {
            let why = format!("no response to the TLS handshake within {:?}", self.limit);
            io::Error::new(io::ErrorKind::TimedOut, why)
        })
    }
}

#[async_trait]
impl AddressTranslator for Probe {
    async fn translate_address(
        &self,
        peer: &UntranslatedPeer,
    ) -> Result<SocketAddr, TranslationError> {
        let address = match &self.translator {
            Some(translator) => translator.translate_address(peer).await?,
            None => peer.untranslated_address(),
        };
        self.check(address).await.map_err(|error| TranslationError::IoError(Arc::new(error)))?;
        Ok(address)
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use rustls::RootCertStore;
    use rustls::crypto::aws_lc_rs;

    use super::*;

    #[tokio::test]
    async fn only_silent_contact_points_are_dropped() {
        let config = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()));
        let config = config
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(RootCertStore::empty());
        let config = Arc::new(config.with_no_client_auth());
        let probe = Probe { config, translator: None, limit: Duration::from_millis(500) };
        let frozen = TcpListener::bind("127.0.0.1:0").unwrap();
        let closed = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let contacts = [frozen.local_addr().unwrap().to_string(), closed.to_string()];
        assert_eq!(probe.responsive(&contacts).await.unwrap(), contacts[1..]);
        let error = probe.responsive(&contacts[..1]).await.unwrap_err();
        assert_eq!(error.to_string(), "no response to the TLS handshake within 500ms");
    }
}
