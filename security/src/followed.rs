//! The secret file of a command, which may run for longer than a rotation of the secret.
//!
//! Invariant: a new connection trusts exactly the secrets of the file's latest valid content.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, Error, SignatureScheme};

use crate::NODE_NAME;
use crate::authority::{CertificateError, Purpose, provider, roots};
use crate::secret::SecretFile;

/// A secret file that is read again for each use.
#[derive(Debug)]
pub struct FollowedSecrets {
    path: PathBuf,
    last_valid: Mutex<SecretFile>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl FollowedSecrets {
    /// Follows the file from which `secrets` were read.
    pub fn new(path: &Path, secrets: SecretFile) -> Self {
        let algorithms = provider().signature_verification_algorithms;
        Self { path: path.to_owned(), last_valid: Mutex::new(secrets), algorithms }
    }

    /// The path of the file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Reads the file. If it has become unusable, returns its previous secrets, as a node does.
    pub fn latest(&self) -> SecretFile {
        let mut last_valid = self.last_valid.lock().unwrap_or_else(PoisonError::into_inner);
        // A second read of a pipe could block.
        if self.path.is_file()
            && let Ok(secrets) = SecretFile::read(&self.path)
        {
            *last_valid = secrets;
        }
        last_valid.clone()
    }

    /// Returns TLS settings that trust the nodes which have one of the secrets, at any address.
    pub fn client_config(self: &Arc<Self>) -> Result<ClientConfig, CertificateError> {
        let mut config = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(Arc::<Self>::clone(self))
            .with_no_client_auth();
        // Asks for the derived certificate, in case the node also has the operator's.
        config.alpn_protocols = vec![NODE_NAME.into(), "http/1.1".into()];
        // A resumed session is not verified, so it would outlive a removed secret.
        config.resumption = Resumption::disabled();
        Ok(config)
    }
}

impl ServerCertVerifier for FollowedSecrets {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let failed = |error: &dyn ToString| Error::General(error.to_string());
        let roots = roots(self.latest().all(), Purpose::Clients).map_err(|it| failed(&it))?;
        let standard = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider());
        let standard = standard.build().map_err(|it| failed(&it))?;
        let name = ServerName::try_from(NODE_NAME).expect("it is a host name");
        standard.verify_server_cert(certificate, intermediates, &name, ocsp, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
