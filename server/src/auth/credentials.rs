//! A node's secrets and certificates, which are injected into it like the network.

use std::sync::Arc;
use std::{fmt, io};

use async_trait::async_trait;
use security::{SecretFile, SecretId};

use crate::network::Connection;

/// Performs TLS handshakes. [`SecretFiles`](super::SecretFiles) uses rustls. The simulation has an
/// implementation without cryptography, whose bytes depend only on the seed.
#[async_trait]
pub trait Credentials: Send + Sync + fmt::Debug + 'static {
    /// Secures a connection to another node. Also returns the secret that the peer has proved.
    async fn connect_peer(&self, connection: Connection) -> io::Result<(Connection, SecretId)>;

    /// Like [`Self::connect_peer`], for a connection that another node has opened.
    async fn accept_peer(&self, connection: Connection) -> io::Result<(Connection, SecretId)>;

    /// Secures a connection of a CQL or HTTP client.
    async fn accept_client(&self, connection: Connection) -> io::Result<Connection>;

    /// The secrets that the node has now.
    fn secrets(&self) -> Arc<SecretFile>;

    /// Picks up changed files, and renews the certificate for clients when it is due.
    async fn reload(self: Arc<Self>);
}
