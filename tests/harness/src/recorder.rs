//! A TCP proxy that records everything which passes, as an eavesdropper would.

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;

/// The bytes of one direction of one connection, and the port that it was made to.
type Stream = (u16, Vec<u8>);

/// Recording proxies. Dropping this value stops them.
#[derive(Debug)]
pub struct Recorder {
    streams: Arc<Mutex<Vec<Stream>>>,
    _runtime: Runtime,
}

impl Recorder {
    /// Forwards the connections to each first address to the second one.
    pub fn start(routes: impl IntoIterator<Item = (SocketAddr, SocketAddr)>) -> Result<Self> {
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        let (runtime, streams) = (runtime.worker_threads(1).enable_all().build()?, Arc::default());
        for (front, behind) in routes {
            let listener = runtime.block_on(TcpListener::bind(front));
            let listener = listener.with_context(|| format!("cannot listen on {front}"))?;
            let (streams, tasks) = (Arc::clone(&streams), runtime.handle().clone());
            runtime.spawn(async move {
                while let Ok((near, _)) = listener.accept().await {
                    tasks.spawn(forward(near, behind, Arc::clone(&streams)));
                }
            });
        }
        Ok(Self { streams, _runtime: runtime })
    }

    /// Returns all that was sent to or from a port.
    pub fn seen_on(&self, port: u16) -> Vec<u8> {
        let streams = self.streams.lock();
        streams.iter().filter(|(of, _)| *of == port).flat_map(|(_, bytes)| bytes).copied().collect()
    }
}

async fn forward(
    mut near: TcpStream,
    to: SocketAddr,
    streams: Arc<Mutex<Vec<Stream>>>,
) -> Result<()> {
    let mut far = TcpStream::connect(to).await?;
    near.set_nodelay(true).and(far.set_nodelay(true))?;
    let ((from_near, to_near), (from_far, to_far)) = (near.split(), far.split());
    let copy = |from, to_half| copy(from, to_half, to.port(), &streams);
    tokio::try_join!(copy(from_near, to_far), copy(from_far, to_near)).map(drop)
}

async fn copy(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    port: u16,
    streams: &Mutex<Vec<Stream>>,
) -> Result<()> {
    let streams = || streams.lock();
    let index = {
        let mut streams = streams();
        streams.push((port, Vec::new()));
        streams.len() - 1
    };
    let mut bytes = vec![0; 16 << 10];
    while let count @ 1.. = from.read(&mut bytes).await? {
        streams()[index].1.extend_from_slice(&bytes[..count]);
        to.write_all(&bytes[..count]).await?;
    }
    Ok(to.shutdown().await?)
}
