//! The internode port: accepts connections, and completes their TLS and internode handshakes.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use security::TLS_FIRST_BYTE;
use tokio::io::AsyncWriteExt;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_util::codec::FramedRead;

use super::{Handler, InboundConnection};
use crate::auth::{PeerRefusal, PendingConnections, Security};
use crate::network::{Connection, ListenSocket, Network, Purpose, Reader, Writer};
use crate::peer::codec::{Frame, FrameDecoder};
use crate::peer::counters::PeerCounters;
use crate::peer::link::{frames, write_head};
use crate::peer::message::{Class, Head, Hello};
use crate::peer::pool::{Handshake, check_welcome};
use crate::peer::{places, release};

/// How long a handshake may take.
const HANDSHAKE_MAX: Duration = Duration::from_secs(5);

/// The maximum number of incoming connections.
const CONNECTIONS_MAX: usize = 4_096;

/// The listening socket of the internode port.
#[derive(Debug)]
pub struct Listener {
    port: Box<dyn ListenSocket>,
    frame_bytes_max: usize,
    /// The runtime that serves connections of [`Class::Upkeep`].
    upkeep: Handle,
    /// The runtime that serves those of [`Class::LargeRows`].
    heavy: Handle,
    /// Set on a node with a secret.
    pending: Option<Arc<PendingConnections>>,
}

impl Listener {
    /// Binds the port.
    pub async fn bind(
        network: &dyn Network,
        address: SocketAddr,
        frame_bytes_max: usize,
    ) -> std::io::Result<Self> {
        let port = network.listen(address, Purpose::Peers).await?;
        let (upkeep, heavy) = (Handle::current(), Handle::current());
        Ok(Self { port, frame_bytes_max, upkeep, heavy, pending: None })
    }

    /// Serves repair, streaming and purge requests on `upkeep`, as they scan whole ring partitions,
    /// and large rows on `heavy`.
    #[must_use]
    pub fn with_runtimes(self, upkeep: Handle, heavy: Option<Handle>) -> Self {
        Self { upkeep, heavy: heavy.unwrap_or_else(Handle::current), ..self }
    }

    /// Gives the connections that have not completed their handshake a limit of their own.
    #[must_use]
    pub fn with_pending(self, pending: Option<Arc<PendingConnections>>) -> Self {
        Self { pending, ..self }
    }

    /// The bound address.
    pub fn address(&self) -> std::io::Result<SocketAddr> {
        self.port.address()
    }

    /// Accepts connections until the task is dropped. Corrupted connections are counted.
    #[expect(clippy::disallowed_methods, reason = "one task per connection")]
    pub async fn serve<H: Handler>(
        self,
        local: Arc<dyn Handshake>,
        handler: Arc<H>,
        counters: Arc<PeerCounters>,
    ) {
        let places = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        let mut pauses = local.watch_pauses();
        loop {
            let place = Arc::clone(&places).acquire_owned().await;
            let Ok(connection) = pauses.accept(self.port.as_ref()).await else {
                // Probably out of file descriptors. Wait for other connections to close.
                tokio::time::sleep(Duration::from_millis(50)).await;
                continue;
            };
            let (local, handler) = (Arc::clone(&local), Arc::clone(&handler));
            let counters = Arc::clone(&counters);
            let pauses = pauses.clone();
            let (bytes_max, upkeep, heavy) =
                (self.frame_bytes_max, self.upkeep.clone(), self.heavy.clone());
            let ticket = self.pending.as_ref().map(|pending| pending.enter(connection.peer.ip()));
            tokio::spawn(async move {
                let welcomed = welcome(connection, local.as_ref(), bytes_max, &counters);
                let welcomed = timeout(HANDSHAKE_MAX, Box::pin(welcomed));
                let welcomed = match ticket {
                    Some(ticket) => ticket.limit(welcomed).await,
                    None => Some(welcomed.await),
                };
                let Some(Ok(Some(Welcomed { from, compresses, frames, writer }))) = welcomed else {
                    return;
                };
                let runtime = match from.class {
                    Class::Upkeep => upkeep,
                    Class::LargeRows => heavy,
                    Class::Rows | Class::Control | Class::Gossip => Handle::current(),
                };
                runtime.spawn(async move {
                    let _place = place;
                    InboundConnection::new(from, compresses, handler, bytes_max, counters, pauses)
                        .run(frames, writer)
                        .await;
                });
            });
        }
    }
}

/// A connection after the handshake.
struct Welcomed {
    from: Hello,
    compresses: bool,
    frames: FramedRead<Reader, FrameDecoder>,
    writer: Writer,
}

async fn welcome(
    connection: Connection,
    local: &dyn Handshake,
    bytes_max: usize,
    counters: &PeerCounters,
) -> Option<Welcomed> {
    let Connection { reader, mut writer, .. } = match local.security() {
        Some(security) => secure(connection, local, security).await?,
        None => connection,
    };
    let mut frames = frames(reader, bytes_max);
    let (theirs, body) = match frames.next().await? {
        Ok(Frame { head: Head::Hello(theirs), body }) => {
            (release::with_release(theirs, &body), body)
        }
        // A node with a secret tries TLS first.
        Err(_) if frames.read_buffer().first() == Some(&TLS_FIRST_BYTE) => return None,
        // The remote end may not be a Starling node at all, so this is not logged.
        Err(error) if error.is_corruption() => {
            counters.corrupt.increment();
            return None;
        }
        Ok(_) | Err(_) => return None,
    };
    let mine = local.hello(theirs.class);
    if let Err(why) = check_welcome(&mine, &theirs) {
        local.refused(theirs.internode, &why);
        write_head(&mut writer, &Head::Unwelcome(why)).await.ok()?;
        return None;
    }
    if let Err(why) = release::check(local, &theirs, &body) {
        write_head(&mut writer, &Head::Unwelcome(why)).await.ok()?;
        return None;
    }
    release::write_hello(&mut writer, local, mine).await.ok()?;
    local.met(&theirs);
    places::exchange(local, &theirs, &body, &mut frames, &mut writer).await?;
    Some(Welcomed { from: theirs, compresses: release::compresses(local, &body), frames, writer })
}

/// Completes the TLS handshake, if the connection begins one or the cluster requires it.
async fn secure(
    connection: Connection,
    local: &dyn Handshake,
    security: &Arc<Security>,
) -> Option<Connection> {
    // The peer's own port is not known yet. It is usually that of this node.
    let peer = SocketAddr::new(connection.peer.ip(), local.hello(Class::Control).internode.port());
    match security.accept_peer(connection).await {
        Ok(connection) => return Some(connection),
        Err(PeerRefusal::Closed) => {}
        Err(PeerRefusal::Tls(why)) => local.refused(peer, &why),
        Err(PeerRefusal::Plain(Connection { mut reader, mut writer, .. })) => {
            let why = "it requires TLS: start the node with the cluster's --secret-file";
            local.refused(peer, "it is in plain text, and this node requires TLS");
            write_head(&mut writer, &Head::Unwelcome(why.to_owned())).await.ok()?;
            writer.shutdown().await.ok()?;
            // Closing with unread input would cause a reset, which can discard the reason.
            tokio::io::copy(&mut reader, &mut tokio::io::sink()).await.ok()?;
        }
    }
    None
}
