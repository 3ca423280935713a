//! Mutual TLS on internode connections.
//!
//! While the cluster is open, a member with `--insecure` dials TLS first and falls back to plain
//! text, so that it can run beside nodes without the secret.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::FutureExt as _;
use futures::future::BoxFuture;
use schema::access::Stage;
use security::{SecretId, explain};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::policy::Security;
use super::stream::sniff;
use crate::faults::plant;
use crate::network::{Connection, Network, Reader, Writer};

/// What the other end of an internode connection has proved.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Trust {
    Plain,
    Secret(SecretId),
}

/// An outgoing connection.
pub struct Dialed {
    /// The connection. It fails when this node no longer trusts the peer.
    pub connection: Connection,
    /// Completes when the connection should be replaced, because the secrets have changed or it may
    /// now get TLS.
    pub renewal: BoxFuture<'static, ()>,
}

/// Why an outgoing connection was not made.
#[derive(Debug)]
pub enum DialError {
    /// The peer cannot be reached.
    Io(io::Error),
    /// The TLS handshake failed for this reason.
    Tls(String),
}

/// Why an incoming connection was not accepted.
#[derive(Debug)]
pub enum PeerRefusal {
    /// It has ended early.
    Closed,
    /// It is in plain text. The caller may tell the other end so.
    Plain(Connection),
    /// The TLS handshake failed for this reason.
    Tls(String),
}

impl DialError {
    /// Classifies an error on a new connection. In TLS 1.3, a node learns only with its first read
    /// that the peer has refused its certificate.
    pub fn of(error: io::Error) -> Self {
        explain(&error).map_or(Self::Io(error), |why| Self::Tls(other_secret(&why)))
    }
}

impl Security {
    /// Connects to another node.
    pub async fn dial(
        self: &Arc<Self>,
        network: &dyn Network,
        to: SocketAddr,
        carries: &'static str,
    ) -> Result<Dialed, DialError> {
        let (mut rotated, mut upgrade) = (self.rotated.subscribe(), self.upgrade.subscribe());
        let connect = async || network.connect(to, carries).await.map_err(DialError::Io);
        let (connection, trust) = match self.credentials.connect_peer(connect().await?).await {
            Ok((connection, secret)) => (connection, Trust::Secret(secret)),
            Err(_) if self.allows_plain_peers() => (connect().await?, Trust::Plain),
            Err(error) => {
                return Err(match DialError::of(error) {
                    DialError::Io(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                        let why = "it closed the connection during the TLS handshake: it is \
                                   stopping, or runs without --secret-file";
                        DialError::Tls(why.to_owned())
                    }
                    other => other,
                });
            }
        };
        let renewal = async move {
            tokio::select! {
                biased;
                _ = rotated.changed() => {}
                _ = upgrade.changed(), if trust == Trust::Plain => {}
            }
        };
        let link = (trust == Trust::Plain).then(|| PlainLink::new(Arc::clone(self), to));
        Ok(Dialed { connection: self.revocable(connection, trust, link), renewal: renewal.boxed() })
    }

    /// Accepts a connection from another node. It fails when this node no longer trusts the peer.
    pub async fn accept_peer(
        self: &Arc<Self>,
        connection: Connection,
    ) -> Result<Connection, PeerRefusal> {
        let (connection, is_tls) = sniff(connection).await.map_err(|_| PeerRefusal::Closed)?;
        let (connection, trust) = if is_tls {
            let refusal = |error| match explain(&error) {
                Some(why) => PeerRefusal::Tls(other_secret(&why)),
                None => PeerRefusal::Closed,
            };
            let accepted = self.credentials.accept_peer(connection).await.map_err(refusal)?;
            (accepted.0, Trust::Secret(accepted.1))
        } else if self.allows_plain_peers() {
            (connection, Trust::Plain)
        } else {
            return Err(PeerRefusal::Plain(connection));
        };
        Ok(self.revocable(connection, trust, None))
    }

    /// An empty node does not know the stage. It must not take its first metadata in plain text.
    fn allows_plain_peers(&self) -> bool {
        plant!(self.faults, FallBackToPlain, return true);
        self.stage() == Stage::Open && self.cluster.epoch() > 0
    }

    fn revocable(
        self: &Arc<Self>,
        connection: Connection,
        trust: Trust,
        link: Option<PlainLink>,
    ) -> Connection {
        let Connection { reader, mut writer, peer, input } = connection;
        let mut revoked = self.revoked.subscribe();
        let revoked = async move {
            // The sender lives as long as the node.
            let _ = revoked.wait_for(|revoked| revoked.contains(&trust)).await;
        };
        let plain = (trust == Trust::Plain).then(|| Arc::clone(self));
        if let Some(security) = plain.clone() {
            writer = Box::new(PlainWriter { writer, security, _link: link });
        }
        let reader = Box::new(RevocableReader { reader, revoked: Some(revoked.boxed()), plain });
        Connection { reader, writer, peer, input }
    }
}

fn other_secret(why: &str) -> String {
    format!("TLS failed, {why}: compare the nodes' secrets with `starling secret id`")
}

fn distrusted<T>() -> Poll<io::Result<T>> {
    Poll::Ready(Err(io::Error::other("the connection is no longer trusted")))
}

/// A reader that fails once its kind of connection is revoked, even while it is idle.
struct RevocableReader {
    reader: Reader,
    revoked: Option<BoxFuture<'static, ()>>,
    /// Set for plain text, which must end with the very metadata that forbids it.
    plain: Option<Arc<Security>>,
}

impl AsyncRead for RevocableReader {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.revoked.take_if(|revoked| revoked.poll_unpin(cx).is_ready());
        if self.revoked.is_none() || self.plain.as_ref().is_some_and(|it| !it.allows_plain_peers())
        {
            return distrusted();
        }
        Pin::new(&mut self.reader).poll_read(cx, buffer)
    }
}

/// A writer that fails once plain text is forbidden. A request that is still running could
/// otherwise be answered with newer metadata.
struct PlainWriter {
    writer: Writer,
    security: Arc<Security>,
    _link: Option<PlainLink>,
}

impl AsyncWrite for PlainWriter {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if !self.security.allows_plain_peers() {
            return distrusted();
        }
        Pin::new(&mut self.writer).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.writer).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.writer).poll_shutdown(cx)
    }
}

/// Counts an outgoing connection in plain text while it lives.
struct PlainLink(Arc<Security>, SocketAddr);

impl PlainLink {
    fn new(security: Arc<Security>, to: SocketAddr) -> Self {
        *security.plain_links.lock().entry(to).or_default() += 1;
        Self(security, to)
    }
}

impl Drop for PlainLink {
    fn drop(&mut self) {
        self.0.plain_links.lock().retain(|to, count| {
            *count -= usize::from(*to == self.1);
            *count > 0
        });
    }
}
