//! TLS settings: which certificates a client trusts, which name it expects in them, and which
//! certificate it presents.
//!
//! Invariant: every setting verifies the dates. It verifies the chain too, unless the node's
//! certificate is itself a trusted one, and a name, unless [`Tls::accept_any_name`] is used.

mod failure;
mod probe;

use std::fmt;
use std::fs::File;
use std::io::Read as _;
use std::path::Path;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{
    WebPkiServerVerifier, verify_server_cert_signed_by_trust_anchor, verify_server_name,
};
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use scylla::client::session::TlsContext;

pub use failure::TlsFailure;
use failure::webpki_cause;
pub(crate) use probe::Probe;

/// The maximum size of a PEM file. A bundle of all public CAs has about 250 KiB.
const PEM_BYTES_MAX: u64 = 4 << 20;

/// The CAs that a session trusts. Pass it to [`Builder::tls`](crate::Builder::tls).
///
/// A node's certificate must name the IP address that the session connects to, unless
/// [`Tls::verify_name`] is used. The certificates that nodes derive from the cluster secret do.
///
/// ```no_run
/// use starling_driver::{Session, Tls};
///
/// async fn example(password: String) -> Result<(), Box<dyn std::error::Error>> {
///     // starling secret ca > ca.pem
///     let builder = Session::builder().contact("db1.example").tls(Tls::ca_file("ca.pem")?);
///     let session = builder.user("shop", password).connect().await?;
///     Ok(())
/// }
/// ```
#[derive(Clone)]
pub struct Tls {
    verifier: Verifier,
    certificate: Option<Arc<CertifiedKey>>,
}

/// Why TLS settings are invalid.
///
/// ```
/// let error = starling_driver::Tls::ca_pem("hello").unwrap_err();
/// assert_eq!(error.to_string(), "cannot use the CA text: no certificate in PEM format");
/// ```
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TlsError {
    /// No CA certificate could be loaded.
    #[error("cannot use {what}: {why}")]
    Roots {
        /// The source of the certificates.
        what: String,
        /// What is wrong.
        why: String,
    },
    /// The name to verify is invalid.
    #[error("invalid TLS name {name:?}: expected a host name or an IP address, without a port")]
    Name {
        /// The name given.
        name: String,
    },
    /// The client certificate or its key is unusable.
    #[error("cannot use the client certificate: {why}")]
    ClientCertificate {
        /// What is wrong.
        why: String,
    },
}

impl Tls {
    /// Trusts the CA certificates in a PEM file, such as the output of `starling secret ca`. The
    /// file may also hold a node's self-signed certificate. It is read once.
    ///
    /// ```
    /// assert!(starling_driver::Tls::ca_file("/no/such/ca.pem").is_err());
    /// ```
    pub fn ca_file(path: impl AsRef<Path>) -> Result<Self, TlsError> {
        let path = path.as_ref();
        let unusable =
            |why| TlsError::Roots { what: format!("the CA file {}", path.display()), why };
        read_pem(path).and_then(|pem| Self::parse(&pem)).map_err(unusable)
    }

    /// Trusts the CA certificates in a PEM text.
    ///
    /// ```no_run
    /// use starling_driver::{Session, Tls, TlsError};
    ///
    /// fn example(pem: &[u8]) -> Result<(), TlsError> {
    ///     let builder = Session::builder().tls(Tls::ca_pem(pem)?);
    ///     Ok(())
    /// }
    /// ```
    pub fn ca_pem(pem: impl AsRef<[u8]>) -> Result<Self, TlsError> {
        let unusable = |why| TlsError::Roots { what: "the CA text".to_owned(), why };
        Self::parse(pem.as_ref()).map_err(unusable)
    }

    /// Trusts the CAs of the operating system, or those in `SSL_CERT_FILE` and `SSL_CERT_DIR`.
    ///
    /// ```no_run
    /// use starling_driver::{Tls, TlsError};
    ///
    /// fn example() -> Result<(), TlsError> {
    ///     let tls = Tls::system_roots()?.verify_name("db.example.com")?;
    ///     Ok(())
    /// }
    /// ```
    pub fn system_roots() -> Result<Self, TlsError> {
        let found = rustls_native_certs::load_native_certs();
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(found.certs.iter().cloned());
        Self::trust(roots, found.certs).map_err(|_| TlsError::Roots {
            what: "the system's CA certificates".to_owned(),
            why: found.errors.first().map_or("none is installed".to_owned(), ToString::to_string),
        })
    }

    /// Expects `name` in the certificate of every node, instead of the node's IP address. Use this
    /// for certificates that have only host names, and behind port forwarding or NAT.
    ///
    /// Every derived certificate has the name `node.starling.invalid`. The name is not sent to the
    /// node (SNI).
    ///
    /// ```no_run
    /// use starling_driver::{Tls, TlsError};
    ///
    /// fn example() -> Result<(), TlsError> {
    ///     let tls = Tls::ca_file("ca.pem")?.verify_name("node.starling.invalid")?;
    ///     Ok(())
    /// }
    /// ```
    pub fn verify_name(mut self, name: &str) -> Result<Self, TlsError> {
        let invalid = |_| TlsError::Name { name: name.to_owned() };
        self.verifier.name = Some(ServerName::try_from(name).map_err(invalid)?.to_owned());
        self.verifier.checks_name = true;
        Ok(self)
    }

    /// Verifies the chain and the dates of a certificate, but no name. Use this for certificates
    /// that have only a common name (CN). Whoever has a certificate from a trusted CA can then pose
    /// as a node, so trust only a CA of the cluster.
    ///
    /// ```no_run
    /// use starling_driver::{Tls, TlsError};
    ///
    /// fn example() -> Result<Tls, TlsError> {
    ///     Ok(Tls::ca_file("ca.pem")?.accept_any_name())
    /// }
    /// ```
    #[must_use]
    pub fn accept_any_name(mut self) -> Self {
        self.verifier.checks_name = false;
        self
    }

    /// Presents a client certificate. The session logs in as the role of the certificate's identity
    /// (`ADD IDENTITY`), and needs no password.
    ///
    /// `chain` is a PEM file with the certificate and any intermediate CAs, and `key` has its
    /// unencrypted key. They may be the same file, and are read once.
    ///
    /// ```no_run
    /// use starling_driver::{Tls, TlsError};
    ///
    /// fn example() -> Result<(), TlsError> {
    ///     let tls = Tls::ca_file("ca.pem")?.client_certificate_files("shop.pem", "shop.key")?;
    ///     Ok(())
    /// }
    /// ```
    pub fn client_certificate_files(
        self,
        chain: impl AsRef<Path>,
        key: impl AsRef<Path>,
    ) -> Result<Self, TlsError> {
        let read = |path: &Path| {
            let named = |why| format!("{}: {why}", path.display());
            read_pem(path).map_err(|why| TlsError::ClientCertificate { why: named(why) })
        };
        self.client_certificate_pem(read(chain.as_ref())?, read(key.as_ref())?)
    }

    /// Like [`Tls::client_certificate_files`], with PEM texts.
    ///
    /// ```no_run
    /// use starling_driver::{Tls, TlsError};
    ///
    /// fn example(tls: Tls, chain: &str, key: &str) -> Result<Tls, TlsError> {
    ///     tls.client_certificate_pem(chain, key)
    /// }
    /// ```
    pub fn client_certificate_pem(
        self,
        chain: impl AsRef<[u8]>,
        key: impl AsRef<[u8]>,
    ) -> Result<Self, TlsError> {
        let unusable = |why: &str| TlsError::ClientCertificate { why: why.to_owned() };
        let chain = certificates(chain.as_ref()).map_err(|why| unusable(&why))?;
        let key = PrivateKeyDer::from_pem_slice(key.as_ref());
        let key = key.map_err(|_| unusable("no unencrypted private key in PEM format"))?;
        let certified = CertifiedKey::from_der(chain, key, &aws_lc_rs::default_provider());
        let certified = certified.map_err(|error| {
            unusable(match error {
                rustls::Error::InconsistentKeys(_) => "the key does not belong to it",
                rustls::Error::InvalidCertificate(_) => {
                    "it is malformed or has X.509 version 1; issue it again with a subjectAltName"
                }
                _ => "unsupported key; use RSA with 2048 bits or more, ECDSA or Ed25519",
            })
        })?;
        Ok(Self { certificate: Some(Arc::new(certified)), ..self })
    }

    /// Returns these settings as a `rustls` configuration, to be adjusted or used by another client.
    ///
    /// ```no_run
    /// use starling_driver::{Session, Tls};
    ///
    /// fn example(tls: Tls) {
    ///     let mut config = tls.into_config();
    ///     config.resumption = starling_driver::rustls::client::Resumption::disabled();
    ///     let builder = Session::builder().tls(std::sync::Arc::new(config));
    /// }
    /// ```
    pub fn into_config(self) -> ClientConfig {
        let builder = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()
            .expect("the default provider supports the default versions");
        let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(self.verifier));
        match self.certificate {
            Some(own) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own))),
            None => builder.with_no_client_auth(),
        }
    }

    fn parse(pem: &[u8]) -> Result<Self, String> {
        let trusted = certificates(pem)?;
        let mut roots = RootCertStore::empty();
        for (number, certificate) in (1..).zip(&trusted) {
            roots.add(certificate.clone()).map_err(|_| malformed(number))?;
        }
        Self::trust(roots, trusted)
    }

    fn trust(roots: RootCertStore, trusted: Vec<CertificateDer<'static>>) -> Result<Self, String> {
        let roots = Arc::new(roots);
        let provider = Arc::new(aws_lc_rs::default_provider());
        let standard = WebPkiServerVerifier::builder_with_provider(Arc::clone(&roots), provider);
        let standard = standard.build().map_err(|error| error.to_string())?;
        let verifier =
            Verifier { standard, roots, trusted: trusted.into(), name: None, checks_name: true };
        Ok(Self { verifier, certificate: None })
    }
}

impl From<Tls> for TlsContext {
    fn from(tls: Tls) -> Self {
        Arc::new(tls.into_config()).into()
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").field("name", &self.verifier.name).finish_non_exhaustive()
    }
}

fn read_pem(path: &Path) -> Result<Vec<u8>, String> {
    let mut pem = Vec::new();
    let read = File::open(path).and_then(|file| file.take(PEM_BYTES_MAX + 1).read_to_end(&mut pem));
    if read.map_err(|error| error.to_string())? as u64 > PEM_BYTES_MAX {
        return Err(format!("it is longer than {PEM_BYTES_MAX} bytes"));
    }
    Ok(pem)
}

/// Returns the certificates in a PEM text. There is at least one.
fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    // The parser's errors quote the text, which may be a key or a secret.
    let numbered = (1..).zip(CertificateDer::pem_slice_iter(pem));
    let all: Vec<_> = numbered
        .map(|(number, parsed)| parsed.map_err(|_| malformed(number)))
        .collect::<Result<_, _>>()?;
    if all.is_empty() { Err("no certificate in PEM format".to_owned()) } else { Ok(all) }
}

fn malformed(number: usize) -> String {
    format!("certificate {number} is malformed")
}

/// The standard verification, which also accepts a trusted certificate as a node's own.
#[derive(Debug, Clone)]
struct Verifier {
    standard: Arc<WebPkiServerVerifier>,
    roots: Arc<RootCertStore>,
    trusted: Arc<[CertificateDer<'static>]>,
    /// The name to expect at all addresses.
    name: Option<ServerName<'static>>,
    checks_name: bool,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        address: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let parsed = ParsedCertificate::try_from(certificate)?;
        let algorithms = aws_lc_rs::default_provider().signature_verification_algorithms.all;
        match verify_server_cert_signed_by_trust_anchor(
            &parsed,
            &self.roots,
            intermediates,
            now,
            algorithms,
        ) {
            // `openssl req -x509` marks a certificate as a CA. Its dates were checked before that.
            Err(error)
                if matches!(webpki_cause(&error), Some(webpki::Error::CaUsedAsEndEntity))
                    && self.trusted.iter().any(|trusted| trusted[..] == certificate[..]) => {}
            outcome => outcome?,
        }
        if self.checks_name {
            verify_server_name(&parsed, self.name.as_ref().map_or(address, |name| name))?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.standard.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.standard.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.standard.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unusable_ca_is_named_and_not_quoted() {
        let why = |path| Tls::ca_file(path).unwrap_err().to_string();
        assert!(why("/no/ca.pem").starts_with("cannot use the CA file /no/ca.pem: No such file"));
        assert!(why("/dev/null").ends_with("no certificate in PEM format"));
        assert!(why("/dev/zero").ends_with("it is longer than 4194304 bytes"));
        for body in ["AAAA\n-----END CERTIFICATE-----\n", "AAAA\n"] {
            let error = Tls::ca_pem(format!("-----BEGIN CERTIFICATE-----\n{body}")).unwrap_err();
            assert_eq!(error.to_string(), "cannot use the CA text: certificate 1 is malformed");
        }
    }
}
