//! Errors of connection setup: the network, TLS and login.

use std::io;

use scylla::errors::{
    ConnectionError, ConnectionPoolError, ConnectionSetupRequestErrorKind, MetadataError,
    NewSessionError, TranslationError,
};

use super::{ServerError, ServerErrorKind};
#[cfg(feature = "tls")]
use crate::TlsFailure;

/// Why a session could not connect.
///
/// ```no_run
/// use starling_driver::{ConnectError, Session};
///
/// async fn example() {
///     match Session::builder().contact("db1.example").connect().await {
///         Ok(session) => println!("connected to {}", session.cluster_name()),
///         Err(ConnectError::Refused { error, .. }) => {
///             eprintln!("not welcome: {}", error.message)
///         }
///         Err(error) => eprintln!("{error}"),
///     }
/// }
/// ```
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConnectError {
    /// No contact point was given.
    #[error("no contact point was given")]
    NoContact,
    /// No contact point resolves to an address.
    #[error("{hosts}: no such host")]
    Unresolved {
        /// The contact points.
        hosts: String,
    },
    /// No contact point accepts connections, or the connection broke during setup.
    #[error("cannot reach {hosts}: {why}")]
    Unreachable {
        /// The contact points.
        hosts: String,
        /// The error from the last contact point.
        why: String,
    },
    /// A node rejected this client, or is not accepting clients. If the login is missing or wrong,
    /// or the node requires TLS, the error's kind is [`ServerErrorKind::Authentication`].
    #[error("{hosts}: {error}")]
    Refused {
        /// The contact points.
        hosts: String,
        /// The node's error.
        error: Box<ServerError>,
    },
    /// A node was reached, but its cluster metadata could not be read.
    #[error("{hosts}: cannot read the cluster metadata: {why}")]
    Metadata {
        /// The contact points.
        hosts: String,
        /// What is wrong.
        why: String,
    },
    /// The TLS handshake failed. No password was sent.
    #[cfg(feature = "tls")]
    #[error("{hosts}: TLS failed: {failure}")]
    Tls {
        /// The contact points.
        hosts: String,
        /// The cause.
        failure: TlsFailure,
    },
}

impl ConnectError {
    /// Whether the cluster is unreachable or not ready, so that a later attempt may succeed.
    ///
    /// ```
    /// use starling_driver::ConnectError;
    ///
    /// assert!(ConnectError::Unresolved { hosts: "db1.example".to_owned() }.is_unreachable());
    /// assert!(!ConnectError::NoContact.is_unreachable());
    /// ```
    pub fn is_unreachable(&self) -> bool {
        match self {
            Self::Unresolved { .. } | Self::Unreachable { .. } => true,
            Self::Refused { error, .. } => error.kind == ServerErrorKind::Bootstrapping,
            _ => false,
        }
    }

    pub(crate) fn new(hosts: &[String], theirs: NewSessionError) -> Self {
        let hosts = hosts.join(", ");
        let broken = match theirs {
            NewSessionError::EmptyKnownNodesList => return Self::NoContact,
            NewSessionError::FailedToResolveAnyHostname(_) => return Self::Unresolved { hosts },
            NewSessionError::MetadataError(MetadataError::ConnectionPoolError(broken)) => broken,
            other => return Self::Metadata { hosts, why: other.to_string() },
        };
        if let Some(error) = refusal(&broken) {
            return Self::Refused { hosts, error: Box::new(error) };
        }
        #[cfg(feature = "tls")]
        if let Some(failure) = tls_failure(&broken) {
            return Self::Tls { hosts, failure };
        }
        Self::Unreachable { hosts, why: cause(&broken) }
    }
}

/// Says why a running session has no connection.
pub(super) fn describe(theirs: &ConnectionPoolError) -> String {
    #[cfg(feature = "tls")]
    if let Some(failure) = tls_failure(theirs) {
        return format!("TLS failed: {failure}");
    }
    let refusal = refusal(theirs).filter(|error| error.kind == ServerErrorKind::Authentication);
    refusal.map_or_else(|| theirs.to_string(), |error| error.to_string())
}

fn cause(theirs: &ConnectionPoolError) -> String {
    let ConnectionPoolError::Broken { last_connection_error } = theirs else {
        return theirs.to_string();
    };
    match last_connection_error {
        // Only a TLS handshake reads before the connection is set up.
        ConnectionError::IoError(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
            "the node closed the connection during the TLS handshake; a node without a secret file \
             does not offer TLS"
                .to_owned()
        }
        ConnectionError::TranslationError(TranslationError::IoError(error)) => error.to_string(),
        other => other.to_string(),
    }
}

#[cfg(feature = "tls")]
fn tls_failure(theirs: &ConnectionPoolError) -> Option<TlsFailure> {
    match theirs {
        ConnectionPoolError::Broken { last_connection_error: ConnectionError::IoError(error) } => {
            TlsFailure::of(error)
        }
        _ => None,
    }
}

/// Returns the error that a node sent during connection setup, if any.
fn refusal(theirs: &ConnectionPoolError) -> Option<ServerError> {
    let ConnectionPoolError::Broken {
        last_connection_error: ConnectionError::ConnectionSetupRequestError(setup),
    } = theirs
    else {
        return None;
    };
    match setup.get_error() {
        ConnectionSetupRequestErrorKind::DbError(error, message) => {
            Some(ServerError::new(None, error, message.clone()))
        }
        ConnectionSetupRequestErrorKind::MissingAuthentication => Some(ServerError {
            node: None,
            kind: ServerErrorKind::Authentication,
            message: "the cluster requires a user name and a password".to_owned(),
        }),
        _ => None,
    }
}
