//! A TCP proxy in front of an S3 server, which begins an outage in the middle of a transfer.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::wait;

/// What the store does with a request during an outage.
#[derive(Debug, Clone, Copy)]
pub enum Outage {
    /// It responds with 503 `SlowDown`.
    Throttles,
    /// It responds with 403 `QuotaExceeded`, which clients do not retry.
    Refuses,
    /// It closes the connection.
    Disconnects,
}

/// The proxy. Its threads end with the test process.
pub struct OutageProxy {
    address: SocketAddr,
    plan: Arc<Mutex<Option<Plan>>>,
}

struct Plan {
    outage: Outage,
    /// The bytes that still pass, in both directions.
    bytes_left: usize,
    lasts: Duration,
    begun: Option<Instant>,
}

impl OutageProxy {
    /// Starts a proxy that passes everything on.
    pub fn start(server: SocketAddr) -> io::Result<Self> {
        let listener = TcpListener::bind((server.ip(), 0))?;
        let (address, plan) = (listener.local_addr()?, Arc::default());
        let shared = Arc::clone(&plan);
        thread::Builder::new().spawn(move || {
            for client in listener.incoming().flatten() {
                let plan = Arc::clone(&shared);
                let _ = thread::Builder::new().spawn(move || serve(&client, server, &plan));
            }
        })?;
        Ok(Self { address, plan })
    }

    /// The address for clients.
    pub fn endpoint(&self) -> SocketAddr {
        self.address
    }

    /// Runs `work`, with an outage that begins after `bytes` and ends after `lasts`.
    ///
    /// # Panics
    /// If the outage did not begin.
    pub fn during<T>(
        &self,
        outage: Outage,
        bytes: usize,
        lasts: Duration,
        work: impl FnOnce() -> T,
    ) -> T {
        let plan = || self.plan.lock();
        *plan() = Some(Plan { outage, bytes_left: bytes, lasts, begun: None });
        let outcome = work();
        assert!(plan().take().is_some_and(|it| it.begun.is_some()), "{outage:?} did not begin");
        outcome
    }
}

fn serve(client: &TcpStream, server: SocketAddr, plan: &Mutex<Option<Plan>>) -> io::Result<()> {
    let server = &TcpStream::connect(server)?;
    thread::scope(|scope| {
        scope.spawn(|| {
            // A response that has begun breaks off.
            if !matches!(pump(server, client, plan), Ok(None)) {
                let _ = client.shutdown(Shutdown::Both);
            }
        });
        let outage = pump(client, server, plan);
        let _ = server.shutdown(Shutdown::Both);
        let (status, code) = match outage? {
            Some(Outage::Throttles) => ("503 Slow Down", "SlowDown"),
            Some(Outage::Refuses) => ("403 Forbidden", "QuotaExceeded"),
            Some(Outage::Disconnects) | None => return client.shutdown(Shutdown::Both),
        };
        let body = format!("<Error><Code>{code}</Code><Message>not now</Message></Error>");
        let head =
            format!("HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: {}", body.len());
        let mut client = client;
        client.write_all(format!("{head}\r\n\r\n{body}").as_bytes())?;
        // Closing with unread bytes would reset the connection before the response is read.
        io::copy(&mut client, &mut io::sink()).map(drop)
    })
}

/// Copies bytes until the sender closes its side, or until an outage, which is returned.
fn pump(
    mut from: &TcpStream,
    mut to: &TcpStream,
    plan: &Mutex<Option<Plan>>,
) -> io::Result<Option<Outage>> {
    let mut buffer = vec![0; 64 << 10];
    loop {
        let bytes = from.read(&mut buffer)?;
        if bytes == 0 {
            return Ok(None);
        }
        if let Some(plan) = &mut *plan.lock() {
            plan.bytes_left = plan.bytes_left.saturating_sub(bytes);
            if plan.bytes_left == 0
                && plan.begun.get_or_insert_with(wait::now).elapsed() < plan.lasts
            {
                return Ok(Some(plan.outage));
            }
        }
        to.write_all(&buffer[..bytes])?;
    }
}
