//! Turns TLS errors into sentences that name the cause.

use std::io;

use rustls::{AlertDescription as Alert, CertificateError as Flaw, Error};

/// Describes why a TLS connection has failed. Returns `None` if the error is not one of TLS.
pub fn explain(error: &io::Error) -> Option<String> {
    error.get_ref()?.downcast_ref().map(explain_tls)
}

pub(crate) fn explain_tls(error: &Error) -> String {
    let why = match error {
        Error::InvalidCertificate(Flaw::UnknownIssuer | Flaw::BadSignature) => {
            "its certificate is from an unknown CA"
        }
        Error::InvalidCertificate(Flaw::Expired | Flaw::ExpiredContext { .. }) => {
            "its certificate has expired"
        }
        Error::InvalidCertificate(Flaw::NotValidYet | Flaw::NotValidYetContext { .. }) => {
            "its certificate is not valid yet"
        }
        Error::NoCertificatesPresented => "it has sent no certificate",
        Error::AlertReceived(Alert::UnknownCA | Alert::DecryptError) => {
            "it does not trust the CA of this side's certificate"
        }
        Error::AlertReceived(Alert::CertificateExpired) => {
            "it finds this side's certificate expired or not valid yet"
        }
        Error::AlertReceived(Alert::BadCertificate | Alert::CertificateUnknown) => {
            "it refuses this side's certificate, because of the CA, the name or the dates"
        }
        Error::InvalidMessage(_) => "it does not speak TLS",
        other => return other.to_string(),
    };
    why.to_owned()
}
