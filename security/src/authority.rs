//! The two certificate authorities that are derived from a secret.
//!
//! A CA's key and name depend only on the secret, so every node computes the same trust anchor.
//! The keys of the certificates that it issues are random and stay in memory.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, IsCa, KeyPair, KeyUsagePurpose, date_time_ymd,
};
use rustls::RootCertStore;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::PrivateKeyDer;
use rustls::sign::CertifiedKey;

use crate::NODE_NAME;
use crate::secret::Secret;
use crate::signature::DerivedKey;

/// How long a certificate for clients is valid.
pub(crate) const CLIENT_VALIDITY: Duration = Duration::from_hours(30 * 24);

/// A certificate for clients is valid this long before it is issued, for clocks that are behind.
const BACKDATED: Duration = Duration::from_hours(24);

/// Why a certificate cannot be made or used.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the fields")]
pub enum CertificateError {
    /// A certificate cannot be issued, usually because of an invalid name.
    #[error("cannot issue a certificate: {0}")]
    Issue(#[from] rcgen::Error),
    /// The TLS library refuses a derived certificate.
    #[error("cannot set up TLS: {0}")]
    Tls(#[from] rustls::Error),
    /// The operator's certificate or key is unusable.
    #[error("{}: {why}", path.display())]
    File { path: PathBuf, why: String },
}

/// Whose connections a CA secures. The CAs differ, so that a certificate which clients see cannot
/// be used to pose as a node.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Purpose {
    Nodes,
    Clients,
}

/// A certificate authority.
pub(crate) struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    pub(crate) fn of(secret: &Secret, purpose: Purpose) -> Result<Self, CertificateError> {
        let (params, key) = parts_of(secret, purpose)?;
        Ok(Self(CertifiedIssuer::self_signed(params, key.pair)?))
    }

    /// Returns the certificate of the CA for clients. Its bytes depend only on the secret.
    pub(crate) fn client_pem(secret: &Secret) -> Result<String, CertificateError> {
        let (params, key) = parts_of(secret, Purpose::Clients)?;
        Ok(params.self_signed(&key)?.pem())
    }

    /// Issues a node's certificate for other nodes. It never expires, so that a wrong clock cannot
    /// split a cluster.
    pub(crate) fn issue_for_nodes(&self) -> Result<Arc<CertifiedKey>, CertificateError> {
        let mut params = unlimited("Starling node", vec![NODE_NAME.to_owned()])?;
        params.extended_key_usages.push(ExtendedKeyUsagePurpose::ClientAuth);
        self.issue(params)
    }

    /// Issues a node's certificate for clients. `now` is the time since the Unix epoch.
    pub(crate) fn issue_for_clients(
        &self,
        names: &[String],
        now: Duration,
    ) -> Result<Arc<CertifiedKey>, CertificateError> {
        let names = names.iter().cloned().chain([NODE_NAME.to_owned()]).collect();
        let mut params = unlimited("Starling node", names)?;
        params.not_after = params.not_before + now + CLIENT_VALIDITY;
        params.not_before += now.saturating_sub(BACKDATED);
        self.issue(params)
    }

    fn issue(&self, mut params: CertificateParams) -> Result<Arc<CertifiedKey>, CertificateError> {
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        let key = KeyPair::generate()?;
        let chain = vec![params.signed_by(&key, &self.0)?.into()];
        Ok(Arc::new(CertifiedKey::from_der(chain, PrivateKeyDer::from(key), &provider())?))
    }
}

/// Returns the CAs of `secrets` as trust anchors.
pub(crate) fn roots(
    secrets: &[Secret],
    purpose: Purpose,
) -> Result<RootCertStore, CertificateError> {
    let mut roots = RootCertStore::empty();
    for secret in secrets {
        roots.add(Authority::of(secret, purpose)?.0.der().clone())?;
    }
    Ok(roots)
}

pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::aws_lc_rs::default_provider())
}

/// The parameters of a certificate that is valid at any time.
fn unlimited(subject: &str, names: Vec<String>) -> Result<CertificateParams, rcgen::Error> {
    let mut params = CertificateParams::new(names)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, subject);
    (params.not_before, params.not_after) =
        (date_time_ymd(1970, 1, 1), date_time_ymd(9999, 12, 31));
    Ok(params)
}

/// Returns the parameters and the key of a CA.
fn parts_of(
    secret: &Secret,
    purpose: Purpose,
) -> Result<(CertificateParams, DerivedKey), rcgen::Error> {
    let (context, name) = match purpose {
        Purpose::Nodes => ("starling 2026-12-26 node CA key", "node"),
        Purpose::Clients => ("starling 2026-12-26 client CA key", "client"),
    };
    let mut params = unlimited(&format!("Starling {name} CA {}", secret.id()), Vec::new())?;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    // A browser may have other bytes under the default number, and NSS refuses a second
    // certificate with the same issuer and number.
    params.serial_number = Some(secret.id().0.into());
    Ok((params, DerivedKey::new(secret.derive(context))?))
}
