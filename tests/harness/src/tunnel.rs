//! A forwarded port, which records all that passes and can hold the clients' requests back.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;

use crate::place::CQL_PORT;
use crate::wait;

/// Forwards a port until it is dropped.
#[derive(Debug)]
pub struct Tunnel {
    /// The port, as `localhost:port`.
    pub host: String,
    shared: Arc<Shared>,
    _runtime: Runtime,
}

#[derive(Debug)]
struct Shared {
    targets: Vec<SocketAddr>,
    gate: watch::Sender<Gate>,
    /// The bytes of each direction of each connection.
    streams: Mutex<Vec<Vec<u8>>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Gate {
    Open,
    /// The first request with this text closes the gate.
    OpenUntil(&'static str),
    Closed,
}

impl Tunnel {
    /// Forwards a free port to the CQL port of a node.
    pub fn to(node: IpAddr) -> Result<Self> {
        Self::between((Ipv4Addr::LOCALHOST, 0).into(), vec![(node, CQL_PORT).into()])
    }

    /// Forwards each connection to `front` to the first of the `targets` that listens.
    pub fn between(front: SocketAddr, targets: Vec<SocketAddr>) -> Result<Self> {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let listener = runtime.block_on(TcpListener::bind(front));
        let listener = listener.with_context(|| format!("cannot listen on {front}"))?;
        let host = format!("localhost:{}", listener.local_addr()?.port());
        let gate = watch::Sender::new(Gate::Open);
        let shared = Arc::new(Shared { targets, gate, streams: Mutex::default() });
        let of_tasks = Arc::clone(&shared);
        let tasks = runtime.handle().clone();
        runtime.spawn(async move {
            while let Ok((near, _)) = listener.accept().await {
                tasks.spawn(forward(near, Arc::clone(&of_tasks)));
            }
        });
        Ok(Self { host, shared, _runtime: runtime })
    }

    /// Returns all that has passed in either direction, as an eavesdropper would see it.
    pub fn seen(&self) -> Vec<u8> {
        self.shared.streams.lock().concat()
    }

    /// Calls `start`, and waits for a request with this text. That request and all later ones wait
    /// for [`Self::release`].
    pub fn hold_at<T>(&self, text: &'static str, start: impl FnOnce() -> Result<T>) -> Result<T> {
        self.shared.gate.send_replace(Gate::OpenUntil(text));
        let started = start()?;
        let is_closed = || Ok((*self.shared.gate.borrow() == Gate::Closed).then_some(()));
        wait::until("the request to hold", Duration::from_mins(1), is_closed)?;
        Ok(started)
    }

    /// Lets all requests pass.
    pub fn release(&self) {
        self.shared.gate.send_replace(Gate::Open);
    }
}

async fn forward(mut near: TcpStream, shared: Arc<Shared>) -> Result<()> {
    let mut far = TcpStream::connect(&shared.targets[..]).await?;
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    let (from_near, to_near) = near.split();
    let (from_far, to_far) = far.split();
    let open = watch::Sender::new(Gate::Open);
    let requests = copy(from_near, to_far, &shared.gate, &shared.streams);
    let responses = copy(from_far, to_near, &open, &shared.streams);
    tokio::try_join!(requests, responses).map(drop)
}

/// Copies one direction of a connection through a gate, and records it as a new stream.
async fn copy(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    gate: &watch::Sender<Gate>,
    streams: &Mutex<Vec<Vec<u8>>>,
) -> Result<()> {
    let index = {
        let mut streams = streams.lock();
        streams.push(Vec::new());
        streams.len() - 1
    };
    let mut bytes = Vec::with_capacity(64 << 10);
    while from.read_buf(&mut bytes).await? > 0 {
        streams.lock()[index].extend(&bytes);
        let state = *gate.borrow();
        if matches!(state, Gate::OpenUntil(text) if String::from_utf8_lossy(&bytes).contains(text))
        {
            gate.send_replace(Gate::Closed);
        }
        gate.subscribe().wait_for(|state| *state != Gate::Closed).await?;
        to.write_all(&bytes).await?;
        bytes.clear();
    }
    Ok(to.shutdown().await?)
}
