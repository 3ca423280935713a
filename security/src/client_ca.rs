//! The operator's CAs for client certificates, and the identity that such a certificate proves.
//!
//! The handshake proves only that the client has the key of the certificate that it presents.
//! [`ClientCa::verify`] checks the certificate afterwards. A refused client can therefore be told
//! why, and can still log in with a password. A resumed session is verified again too.
//!
//! A certificate without an identity counts as none, so the handshake does not check its key. That
//! includes every certificate that the parser refuses, such as one of X.509 version 1.
//!
//! Invariant: an identity comes only from [`ClientCa::verify`]. It and the handshake both call
//! `identity_of`, so every client that gets an identity has proved its key.

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme};

use crate::authority::{CertificateError, provider};
use crate::explain::{explain_tls, webpki_cause};
use crate::files::{certificates, unusable};
use crate::validity::Validity;

/// The maximum number of CAs. Their names must fit into one handshake message.
const AUTHORITIES_MAX: usize = 64;

/// The CAs that may issue the certificates of clients.
#[derive(Clone)]
pub struct ClientCa {
    trusted: Vec<CertificateDer<'static>>,
    standard: Arc<dyn ClientCertVerifier>,
}

/// A verified client certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientCertificate {
    /// Its first `spiffe://` URI, as in Cassandra's `SpiffeCertificateValidator`.
    pub identity: String,
    /// The dates of its chain.
    pub validity: Validity,
}

impl ClientCa {
    /// Reads a PEM file.
    pub fn read(path: &Path) -> Result<Self, CertificateError> {
        let (trusted, mut roots) = (certificates(path)?, RootCertStore::empty());
        if trusted.len() > AUTHORITIES_MAX {
            return Err(unusable(path, format!("more than {AUTHORITIES_MAX} certificates")));
        }
        for (number, certificate) in (1..).zip(&trusted) {
            let malformed = |_| unusable(path, format!("certificate {number} is malformed"));
            roots.add(certificate.clone()).map_err(malformed)?;
        }
        let standard = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider());
        Ok(Self { trusted, standard: standard.build().map_err(|error| unusable(path, error))? })
    }

    /// When all CAs are valid.
    pub fn validity(&self) -> Option<Validity> {
        Validity::of_all(&self.trusted)
    }

    /// Verifies the chain that a client has presented. `now` is the time since the Unix epoch.
    ///
    /// # Errors
    /// A sentence about the client that says what is wrong.
    pub fn verify(
        &self,
        chain: &[CertificateDer<'_>],
        now: Duration,
    ) -> Result<ClientCertificate, String> {
        let (own, intermediates) = chain.split_first().ok_or("it has sent no certificate")?;
        let now = UnixTime::since_unix_epoch(now);
        if let Err(error) = self.standard.verify_client_cert(own, intermediates, now) {
            // `openssl req -x509` marks a certificate as a CA. Its dates were checked before that.
            let is_ca = matches!(webpki_cause(&error), Some(webpki::Error::CaUsedAsEndEntity));
            if !is_ca || !self.trusted.iter().any(|it| it[..] == own[..]) {
                return Err(explain_tls(&error));
            }
        }
        let identity = identity_of(own);
        Ok(ClientCertificate {
            identity: identity.ok_or("its certificate has no spiffe:// URI in subjectAltName")?,
            validity: Validity::of_all(chain).ok_or("its certificate is malformed")?,
        })
    }

    /// Returns the verifier for handshakes, which asks for a certificate and accepts any or none.
    pub(crate) fn request(&self) -> Arc<dyn ClientCertVerifier> {
        Arc::new(KeyOnly(Arc::clone(&self.standard)))
    }
}

impl PartialEq for ClientCa {
    fn eq(&self, other: &Self) -> bool {
        self.trusted == other.trusted
    }
}

impl fmt::Debug for ClientCa {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClientCa")
    }
}

/// Returns the identity that a certificate claims, without verifying it.
fn identity_of(certificate: &CertificateDer<'_>) -> Option<String> {
    let parsed = webpki::EndEntityCert::try_from(certificate).ok()?;
    parsed.valid_uri_names().find(|it| it.starts_with("spiffe://")).map(str::to_owned)
}

/// Verifies only that a client which claims an identity has the key of its certificate.
#[derive(Debug)]
struct KeyOnly(Arc<dyn ClientCertVerifier>);

impl ClientCertVerifier for KeyOnly {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match identity_of(certificate) {
            Some(_) => self.0.verify_tls12_signature(message, certificate, signature),
            None => Ok(HandshakeSignatureValid::assertion()),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match identity_of(certificate) {
            Some(_) => self.0.verify_tls13_signature(message, certificate, signature),
            None => Ok(HandshakeSignatureValid::assertion()),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}
