//! The cost of TLS and permissions, and what a flood of strangers leaves for clients.
//!
//! Two clusters run at once, and the workloads take turns on them. The flood opens 10 000 silent
//! connections and sends 1 000 wrong passwords a second to one node, all on loopback.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use starling_server::clock::Stopwatch;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::JoinSet;

use super::{Costs, ROUNDS, bench};

const OPEN: &str = "127.0.1.1";
const SECURED: &str = "127.0.2.1";
const TARGET: (Ipv4Addr, u16) = (Ipv4Addr::new(127, 0, 2, 1), 9042);
const PASSWORD: &str = "of the benchmark";

/// The flood opens this many silent connections in each millisecond, until there are 10 000.
const SILENT_PER_MS: u32 = 2;
const SILENT_MAX: u32 = 10_000;

/// The flood ends after this many milliseconds at the latest.
const FLOOD_MS_MAX: u32 = 60_000;

const AUTH_SUCCESS: u8 = 0x10;

/// Runs the rounds, and adds their costs.
pub(super) fn measure(starling: &str, home: &Path, costs: &mut Costs) -> Result<()> {
    fs::create_dir_all(home)?;
    let (secret, password) = (format!("{}/secret", home.display()), home.join("password"));
    run(starling, &["secret", "new", &secret])?;
    fs::write(&password, PASSWORD)?;
    let password = password.display().to_string();
    let superuser = ["--secret-file", &secret];
    let role = [&superuser[..], &["-u", "bench", "--password-file", &password]].concat();
    let _clusters =
        [Nodes::start(starling, home, 1, &[])?, Nodes::start(starling, home, 2, &superuser)?];
    // The role creates the benchmark's keyspace, and so gets its grants on it.
    let create = format!(
        "CREATE ROLE bench WITH PASSWORD = '{PASSWORD}' AND LOGIN = true; \
         GRANT CREATE ON ALL KEYSPACES TO bench"
    );
    run(starling, &[&["shell", SECURED, "-e", &create], &superuser[..]].concat())?;
    let mut turns = [
        (["role write", "role read"], SECURED, &role[..]),
        (["tls write", "tls read"], SECURED, &superuser[..]),
        (["open write", "open read"], OPEN, &[][..]),
    ];
    for round in 1..=ROUNDS {
        eprintln!("secured round {round} of {ROUNDS}");
        for (names, host, options) in turns {
            for (name, workload) in names.into_iter().zip(["write", "read"]) {
                costs.note(name, bench(starling, host, workload, options)?);
            }
        }
        turns.reverse();
        costs.note("flood read", during_flood(|| bench(starling, SECURED, "read", &role))?);
    }
    Ok(())
}

fn run(starling: &str, words: &[&str]) -> Result<()> {
    let ran = Command::new(starling).args(words).output()?;
    ensure!(ran.status.success(), "{}: {}", words[0], String::from_utf8_lossy(&ran.stderr));
    Ok(())
}

/// Three nodes on `127.0.network.1` to `.3`.
struct Nodes(Vec<Child>);

impl Nodes {
    fn start(starling: &str, home: &Path, network: u8, options: &[&str]) -> Result<Self> {
        let addresses = [1, 2, 3].map(|node| format!("127.0.{network}.{node}"));
        let mut nodes = Self(Vec::new());
        for address in &addresses {
            let mut command = Command::new(starling);
            command.args(["serve", "--listen", address, "--data-dir"]).arg(home.join(address));
            command.args(addresses.iter().map(|seed| format!("--seed={seed}:7000")));
            nodes.0.push(command.args(options).stderr(Stdio::null()).spawn()?);
        }
        for _ in 0..120 {
            if addresses
                .iter()
                .all(|it| run(starling, &["status", "--ready", "--host", it]).is_ok())
            {
                return Ok(nodes);
            }
            std::thread::sleep(Duration::from_millis(250));
        }
        bail!("the nodes are not ready after 30 s")
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        for node in &mut self.0 {
            // A node that has ended already needs neither.
            let _ = node.kill().and_then(|()| node.wait());
        }
    }
}

fn during_flood<T>(work: impl FnOnce() -> Result<T>) -> Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let flood = scope.spawn(|| runtime.block_on(flood(&is_over)));
        let outcome = work();
        is_over.store(true, Ordering::Relaxed);
        flood.join().expect("the flood does not panic").and(outcome)
    })
}

async fn flood(is_over: &AtomicBool) -> Result<()> {
    static ANSWERED: AtomicU32 = AtomicU32::new(0);
    let (mut tasks, mut ticks) = (JoinSet::new(), tokio::time::interval(Duration::from_millis(1)));
    let (stopwatch, mut logins, mut sent) = (Stopwatch::start(), JoinSet::new(), 0);
    while sent < FLOOD_MS_MAX && !is_over.load(Ordering::Relaxed) {
        ticks.tick().await;
        sent += 1;
        for _ in (0..SILENT_PER_MS).filter(|_| sent * SILENT_PER_MS <= SILENT_MAX) {
            tasks.spawn(async { Ok(connect([127, 0, 3, 1]).await?.read_u8().await.map(drop)?) });
        }
        tasks.spawn(async move {
            log_in([127, 0, 3, 2], &format!("guess {sent}")).await?;
            ANSWERED.fetch_add(1, Ordering::Relaxed);
            anyhow::Ok(())
        });
        if sent % 1_000 == 0 {
            // Each of these is a new machine with the right password of the role under attack.
            let from = [127, 0, 4, u8::try_from(sent / 1_000)?];
            logins.spawn(async move {
                let stopwatch = Stopwatch::start();
                ensure!(log_in(from, PASSWORD).await? == AUTH_SUCCESS, "a right password failed");
                Ok(stopwatch.elapsed())
            });
        }
        while tasks.try_join_next().is_some() {}
    }
    let slowest =
        logins.join_all().await.into_iter().collect::<Result<Vec<_>>>()?.into_iter().max();
    let (answered, took) = (ANSWERED.swap(0, Ordering::Relaxed), stopwatch.elapsed());
    eprintln!(
        "flood of {took:.1?}: {answered} of {sent} guesses answered, slowest login {slowest:.0?}"
    );
    Ok(())
}

async fn connect(from: [u8; 4]) -> Result<TcpStream> {
    let socket = TcpSocket::new_v4()?;
    socket.bind(SocketAddr::from((from, 0)))?;
    Ok(socket.connect(TARGET.into()).await?)
}

/// Sends STARTUP and a password of the role `bench`. Returns the opcode of the second reply.
async fn log_in(from: [u8; 4], password: &str) -> Result<u8> {
    let token = format!("\0bench\0{password}");
    let token = [&u32::try_from(token.len())?.to_be_bytes(), token.as_bytes()].concat();
    let (mut stream, mut header) = (connect(from).await?, [0; 5]);
    for (opcode, body) in [(0x01, &b"\0\x01\0\x0bCQL_VERSION\0\x053.0.0"[..]), (0x0F, &token)] {
        let length = u32::try_from(body.len())?.to_be_bytes();
        stream.write_all(&[&[4, 0, 0, 0, opcode], &length[..], body].concat()).await?;
        stream.read_exact(&mut header).await?;
        let mut reply = vec![0; stream.read_u32().await? as usize];
        stream.read_exact(&mut reply).await?;
    }
    Ok(header[4])
}
