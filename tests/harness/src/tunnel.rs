//! A forwarded CQL port, which can hold the clients' requests back.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::Result;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::watch;

use crate::wait;

/// Forwards a free port to a node until it is dropped.
#[derive(Debug)]
pub struct Tunnel {
    /// The port, as `localhost:port`.
    pub host: String,
    gate: watch::Sender<Gate>,
    _runtime: Runtime,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Gate {
    Open,
    /// The first request with this text closes the gate.
    OpenUntil(&'static str),
    Closed,
}

impl Tunnel {
    /// Opens a tunnel to a node.
    pub fn to(node: IpAddr) -> Result<Self> {
        let runtime = Runtime::new()?;
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0"))?;
        let host = format!("localhost:{}", listener.local_addr()?.port());
        let gate = watch::Sender::new(Gate::Open);
        let shared = gate.clone();
        let tasks = runtime.handle().clone();
        runtime.spawn(async move {
            while let Ok((near, _)) = listener.accept().await {
                tasks.spawn(forward(near, node, shared.clone()));
            }
        });
        Ok(Self { host, gate, _runtime: runtime })
    }

    /// Calls `start`, and waits for a request with this text. That request and all later ones wait
    /// for [`Self::release`].
    pub fn hold_at<T>(&self, text: &'static str, start: impl FnOnce() -> Result<T>) -> Result<T> {
        self.gate.send_replace(Gate::OpenUntil(text));
        let started = start()?;
        let is_closed = || Ok((*self.gate.borrow() == Gate::Closed).then_some(()));
        wait::until("the request to hold", Duration::from_mins(1), is_closed)?;
        Ok(started)
    }

    /// Lets all requests pass.
    pub fn release(&self) {
        self.gate.send_replace(Gate::Open);
    }
}

async fn forward(mut near: TcpStream, node: IpAddr, gate: watch::Sender<Gate>) -> Result<()> {
    let mut far = TcpStream::connect((node, 9042)).await?;
    let (mut from_near, mut to_near) = near.split();
    let (mut from_far, mut to_far) = far.split();
    let requests = async {
        let mut bytes = Vec::with_capacity(64 << 10);
        while from_near.read_buf(&mut bytes).await? > 0 {
            let state = *gate.borrow();
            if matches!(state, Gate::OpenUntil(text) if String::from_utf8_lossy(&bytes).contains(text))
            {
                gate.send_replace(Gate::Closed);
            }
            gate.subscribe().wait_for(|state| *state != Gate::Closed).await?;
            to_far.write_all(&bytes).await?;
            bytes.clear();
        }
        Ok(())
    };
    tokio::select! {
        ended = requests => ended,
        ended = tokio::io::copy(&mut from_far, &mut to_near) => Ok(ended.map(drop)?),
    }
}
