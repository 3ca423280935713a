//! TLS 1.2 and 1.3 on the CQL port and the admin port.

use std::fmt;
use std::fs::File;
use std::io::Read as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::{ClientHello, ParsedCertificate, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{CertificateError as Flaw, ClientConfig, RootCertStore, ServerConfig};

use crate::NODE_NAME;
use crate::authority::{Authority, CertificateError, Purpose, provider, roots};
use crate::explain::explain_tls;
use crate::secret::{Secret, SecretFile};

/// The maximum size of a certificate file or a key file.
const PEM_BYTES_MAX: u64 = 1 << 20;

/// A node's TLS settings for clients.
pub struct ClientTls(pub Arc<ServerConfig>);

impl ClientTls {
    /// Issues a certificate for `names`, which are host names or IP addresses. If `own` is given,
    /// only clients that ask for [`NODE_NAME`] get it. `now` is the time since the Unix epoch.
    pub fn new(
        secret: &Secret,
        names: &[String],
        own: Option<&OwnCertificate>,
        now: Duration,
    ) -> Result<Self, CertificateError> {
        let derived = Authority::of(secret, Purpose::Clients)?.issue_for_clients(names, now)?;
        let resolver = Resolver { derived, own: own.map(|own| Arc::clone(&own.0)) };
        let config = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(resolver));
        Ok(Self(Arc::new(config)))
    }
}

impl fmt::Debug for ClientTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClientTls")
    }
}

/// Returns the TLS settings of a client that trusts only the nodes which have one of `secrets`.
pub fn trust_cluster(secrets: &SecretFile) -> Result<ClientConfig, CertificateError> {
    Ok(ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots(secrets.all(), Purpose::Clients)?)
        .with_no_client_auth())
}

/// The operator's certificate chain with its key.
#[derive(Clone)]
pub struct OwnCertificate(Arc<CertifiedKey>);

impl OwnCertificate {
    /// Reads two PEM files, which may be the same file.
    pub fn read(chain_path: &Path, key_path: &Path) -> Result<Self, CertificateError> {
        let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&read(chain_path)?).collect();
        let chain = chain.ok().filter(|chain| !chain.is_empty());
        let chain = chain.ok_or_else(|| unusable(chain_path, "no certificate in PEM format"))?;
        let key = PrivateKeyDer::from_pem_slice(&read(key_path)?);
        let key =
            key.map_err(|_| unusable(key_path, "no unencrypted private key in PEM format"))?;
        match CertifiedKey::from_der(chain, key, &provider()) {
            Ok(certified) => Ok(Self(Arc::new(certified))),
            Err(rustls::Error::InconsistentKeys(_)) => {
                let first = format!("the first certificate in {}", chain_path.display());
                Err(unusable(key_path, format!("the key does not belong to {first}")))
            }
            Err(error @ rustls::Error::InvalidCertificate(_)) => Err(unusable(chain_path, error)),
            Err(error) => Err(unusable(key_path, error)),
        }
    }

    /// Says why the certificate is not valid at `now`, the time since the Unix epoch.
    pub fn invalid_at(&self, now: Duration) -> Option<String> {
        let certificate = ParsedCertificate::try_from(self.0.cert.first()?).ok()?;
        let (now, no_roots) = (UnixTime::since_unix_epoch(now), RootCertStore::empty());
        // The dates are checked before the issuer, which this node cannot know.
        match verify_server_cert_signed_by_trust_anchor(&certificate, &no_roots, &[], now, &[]) {
            Err(
                error @ rustls::Error::InvalidCertificate(
                    Flaw::ExpiredContext { .. } | Flaw::NotValidYetContext { .. },
                ),
            ) => Some(explain_tls(&error)),
            _ => None,
        }
    }
}

impl PartialEq for OwnCertificate {
    fn eq(&self, other: &Self) -> bool {
        self.0.cert == other.0.cert
    }
}

impl fmt::Debug for OwnCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OwnCertificate")
    }
}

#[derive(Debug)]
struct Resolver {
    derived: Arc<CertifiedKey>,
    own: Option<Arc<CertifiedKey>>,
}

impl ResolvesServerCert for Resolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let is_in_alpn = hello.alpn().into_iter().flatten().any(|it| it == NODE_NAME.as_bytes());
        let wants_derived = is_in_alpn || hello.server_name() == Some(NODE_NAME);
        let own = self.own.as_ref().filter(|_| !wants_derived);
        Some(Arc::clone(own.unwrap_or(&self.derived)))
    }
}

fn read(path: &Path) -> Result<Vec<u8>, CertificateError> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(PEM_BYTES_MAX).read_to_end(&mut bytes));
    read.map_err(|error| unusable(path, format!("cannot read it: {error}")))?;
    Ok(bytes)
}

fn unusable(path: &Path, why: impl fmt::Display) -> CertificateError {
    CertificateError::File { path: path.to_owned(), why: why.to_string() }
}
