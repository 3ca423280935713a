//! The network partitions of `starling playground`, which need no firewall and no privileges.
//!
//! The playground writes the addresses that a node cannot reach to that node's standard input. No
//! port, file or setting leads here, and other nodes do not have this layer at all.
//!
//! Invariant: no byte passes between two nodes while either has cut the other off. Clients still
//! reach every node.

use std::io::{self, BufRead};
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use async_trait::async_trait;
use parking_lot::RwLock;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::{Connection, ListenSocket, Network, Purpose, Reader, Writer};

/// The peers from which a node is cut off. Clones share the list.
#[derive(Debug, Clone, Default)]
pub struct Cuts(Arc<RwLock<Vec<IpAddr>>>);

impl Cuts {
    /// Replaces the list with the addresses on each line. The end of the input empties it, so a
    /// partition cannot outlast its playground.
    pub fn follow(&self, input: impl BufRead) {
        for line in input.lines().map_while(Result::ok) {
            match line.split_whitespace().map(str::parse).collect() {
                Ok(peers) => self.set(peers),
                Err(error) => tracing::error!(%error, "ignoring a cut from the playground"),
            }
        }
        self.set(Vec::new());
    }

    /// Returns `network` without the links that are cut.
    pub fn apply_to(self, network: Arc<dyn Network>) -> Arc<dyn Network> {
        Arc::new(CutNetwork { network, cuts: self })
    }

    fn set(&self, peers: Vec<IpAddr>) {
        if *self.0.read() != peers {
            tracing::info!(unreachable = ?peers, "the playground has changed the network");
            *self.0.write() = peers;
        }
    }

    fn check(&self, peer: IpAddr) -> io::Result<()> {
        if self.0.read().contains(&peer) {
            // A refusal would tell the failure detector that the peer's process has ended.
            return Err(io::ErrorKind::HostUnreachable.into());
        }
        Ok(())
    }

    fn guard(&self, connection: Connection) -> Connection {
        let peer = connection.peer.ip();
        Connection {
            reader: Box::new(GuardedHalf { half: connection.reader, peer, cuts: self.clone() }),
            writer: Box::new(GuardedHalf { half: connection.writer, peer, cuts: self.clone() }),
            ..connection
        }
    }
}

#[derive(Debug)]
struct CutNetwork {
    network: Arc<dyn Network>,
    cuts: Cuts,
}

#[async_trait]
impl Network for CutNetwork {
    async fn connect(&self, to: SocketAddr, carries: &'static str) -> io::Result<Connection> {
        self.cuts.check(to.ip())?;
        Ok(self.cuts.guard(self.network.connect(to, carries).await?))
    }

    async fn listen(&self, at: SocketAddr, purpose: Purpose) -> io::Result<Box<dyn ListenSocket>> {
        let port = self.network.listen(at, purpose).await?;
        if purpose == Purpose::Clients {
            return Ok(port);
        }
        Ok(Box::new(CutPort { port, cuts: self.cuts.clone() }))
    }
}

#[derive(Debug)]
struct CutPort {
    port: Box<dyn ListenSocket>,
    cuts: Cuts,
}

#[async_trait]
impl ListenSocket for CutPort {
    async fn accept(&self) -> io::Result<Connection> {
        Ok(self.cuts.guard(self.port.accept().await?))
    }

    fn close_waiting(&self) {
        self.port.close_waiting();
    }

    fn address(&self) -> io::Result<SocketAddr> {
        self.port.address()
    }
}

/// Half of a connection, which fails if it is used while its peer is cut off.
struct GuardedHalf<T> {
    half: T,
    peer: IpAddr,
    cuts: Cuts,
}

impl AsyncRead for GuardedHalf<Reader> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.cuts.check(self.peer)?;
        Pin::new(&mut self.half).poll_read(cx, buffer)
    }
}

impl AsyncWrite for GuardedHalf<Writer> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.cuts.check(self.peer)?;
        Pin::new(&mut self.half).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.half).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.half).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpStream;

    use super::*;
    use crate::network::TcpNetwork;

    #[tokio::test]
    async fn a_cut_stops_peers_but_no_clients_and_ends_with_the_input() {
        for purpose in [Purpose::Peers, Purpose::Clients] {
            let cuts = Cuts::default();
            let network = cuts.clone().apply_to(Arc::new(TcpNetwork::default()));
            let port = network.listen("127.0.0.1:0".parse().unwrap(), purpose).await.unwrap();
            let address = port.address().unwrap();
            let mut remote = TcpStream::connect(address).await.unwrap();
            let mut accepted = port.accept().await.unwrap();
            let mut dialled = network.connect(address, "test").await.unwrap();

            cuts.set(vec![address.ip()]);
            remote.write_u8(1).await.unwrap();
            assert_eq!(accepted.reader.read_u8().await.is_ok(), purpose == Purpose::Clients);
            assert_eq!(accepted.writer.write_u8(2).await.is_ok(), purpose == Purpose::Clients);
            assert!(dialled.writer.write_u8(3).await.is_err());
            assert!(network.connect(address, "test").await.is_err());

            cuts.follow(&b"127.0.0.1\n"[..]);
            network.connect(address, "test").await.unwrap();
        }
    }
}
