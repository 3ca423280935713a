//! The causes of a failed TLS handshake, each with its remedy.

use std::io;

use rustls::{AlertDescription as Alert, CertificateError as Flaw, Error};

/// Why a TLS handshake with a node has failed.
///
/// ```no_run
/// use starling_driver::{Builder, ConnectError, TlsFailure};
///
/// async fn example(builder: Builder) {
///     if let Err(ConnectError::Tls { failure: TlsFailure::UnknownCa, .. }) =
///         builder.connect().await
///     {
///         eprintln!("the CA file is out of date");
///     }
/// }
/// ```
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TlsFailure {
    /// No trusted CA has issued the node's certificate.
    #[error(
        "the node's certificate is from an unknown CA; trust the CA that issued it (`starling \
         secret ca` prints the cluster's CA)"
    )]
    UnknownCa,
    /// The node's certificate has expired.
    #[error(
        "the node's certificate has expired; renew it (cql.tls_cert), or check the clocks of both \
         machines"
    )]
    Expired,
    /// The node's certificate is not valid yet.
    #[error("the node's certificate is not valid yet; check the clocks of both machines")]
    NotValidYet,
    /// The node's certificate lacks the expected name or address.
    #[error("{why}; verify a name that it has, or add this one to it (cql.tls_names)")]
    WrongName {
        /// The expected name, and those in the certificate.
        why: String,
    },
    /// The node did not respond with TLS.
    #[error(
        "the node does not offer TLS on this port; start it with a secret file, or connect without \
         TLS"
    )]
    NotOffered,
    /// Any other cause.
    #[error("{why}")]
    Other {
        /// The error of `rustls`.
        why: String,
    },
}

impl TlsFailure {
    /// Finds the cause in an I/O error of `rustls`. Returns `None` for any other error.
    ///
    /// ```
    /// use starling_driver::TlsFailure;
    ///
    /// assert_eq!(TlsFailure::of(&std::io::ErrorKind::ConnectionRefused.into()), None);
    /// ```
    pub fn of(error: &io::Error) -> Option<Self> {
        Some(match error.get_ref()?.downcast_ref()? {
            // A foreign CA that has the name of a trusted one gives a bad signature.
            Error::InvalidCertificate(Flaw::UnknownIssuer | Flaw::BadSignature) => Self::UnknownCa,
            Error::InvalidCertificate(Flaw::Expired | Flaw::ExpiredContext { .. }) => Self::Expired,
            Error::InvalidCertificate(Flaw::NotValidYet | Flaw::NotValidYetContext { .. }) => {
                Self::NotValidYet
            }
            Error::InvalidCertificate(
                flaw @ (Flaw::NotValidForName | Flaw::NotValidForNameContext { .. }),
            ) => Self::WrongName { why: flaw.to_string() },
            Error::InvalidMessage(_) => Self::NotOffered,
            Error::AlertReceived(Alert::CertificateRequired) => {
                Self::Other { why: "the server requires a client certificate".to_owned() }
            }
            other => Self::Other { why: other.to_string() },
        })
    }
}
