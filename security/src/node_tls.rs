//! Mutual TLS 1.3 between nodes.

use std::fmt;
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::SingleCertAndKey;
use rustls::version::TLS13;
use rustls::{ClientConfig, ServerConfig};

use crate::authority::{Authority, CertificateError, Purpose, provider, roots};
use crate::secret::{Secret, SecretFile, SecretId};

/// A node's TLS settings for other nodes. Sessions are never resumed, so that every connection is
/// verified against the current secrets.
pub struct NodeTls {
    /// For connections that this node accepts.
    pub server: Arc<ServerConfig>,
    /// For connections that this node opens, under the name [`NODE_NAME`](crate::NODE_NAME).
    pub client: Arc<ClientConfig>,
    issuers: Vec<(SecretId, Arc<dyn ClientCertVerifier>)>,
}

impl NodeTls {
    /// Issues a certificate under the first secret, and trusts those of all secrets.
    pub fn new(secrets: &SecretFile) -> Result<Self, CertificateError> {
        let own = Authority::of(secrets.current(), Purpose::Nodes)?.issue_for_nodes()?;
        let own = Arc::new(SingleCertAndKey::from(own));
        let mut server = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(verifier(secrets.all())?)
            .with_cert_resolver(own.clone());
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 0;
        let mut client = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])?
            .with_root_certificates(roots(secrets.all(), Purpose::Nodes)?)
            .with_client_cert_resolver(own);
        client.resumption = Resumption::disabled();
        let issuer = |secret: &Secret| Ok((secret.id(), verifier(std::slice::from_ref(secret))?));
        let issuers = secrets.all().iter().map(issuer).collect::<Result<_, CertificateError>>()?;
        Ok(Self { server: Arc::new(server), client: Arc::new(client), issuers })
    }

    /// Returns the secret under which a peer's certificate was issued. When that secret is removed,
    /// the connection must be closed.
    pub fn issuer_of(&self, certificate: &CertificateDer<'_>) -> Option<SecretId> {
        // Node certificates are valid at any time.
        let time = UnixTime::since_unix_epoch(std::time::Duration::from_hours(24));
        let issued = |verifier: &Arc<dyn ClientCertVerifier>| {
            verifier.verify_client_cert(certificate, &[], time).is_ok()
        };
        self.issuers.iter().find(|(_, verifier)| issued(verifier)).map(|(id, _)| *id)
    }
}

impl fmt::Debug for NodeTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("NodeTls")
    }
}

fn verifier(secrets: &[Secret]) -> Result<Arc<dyn ClientCertVerifier>, CertificateError> {
    let roots = Arc::new(roots(secrets, Purpose::Nodes)?);
    let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider()).build();
    verifier.map_err(|error| rustls::Error::General(error.to_string()).into())
}
