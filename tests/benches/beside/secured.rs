//! The cost of TLS and permissions, and what a flood of strangers leaves for clients.
//!
//! An open and a secured cluster are loaded at the same time, so that changes of the machine's
//! speed affect both. They get the same rate, because the cost of an operation depends on how many
//! share an fsync or a packet. A permission check costs far less than the noise of that
//! comparison, so it is timed alone.
//!
//! The flood opens 10 000 silent connections and sends 1 000 wrong passwords a second to one node,
//! all on loopback.

use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::place::CQL_PORT;
use harness::{Cluster, threads, wait};
use schema::access::{ADMIN, Access, Actor, Permission, Resource, Role, RoleId};
use schema::testing::formed;
use schema::{ClusterMetadata, Snapshot};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::JoinSet;

use super::{Cost, Costs, ROUNDS, bench, builder, host, timed};

const PASSWORD: &str = "of the benchmark";

/// The flood opens this many silent connections in each millisecond, until there are 10 000.
const SILENT_PER_MS: u32 = 2;
const SILENT_MAX: u32 = 10_000;

/// The flood ends after this many milliseconds at the latest.
const FLOOD_MS_MAX: u32 = 60_000;

/// The load of both clusters. Two cores sustain it twice.
const EQUAL_RATE: [&str; 2] = ["--rate", "4000"];

const AUTH_SUCCESS: u8 = 0x10;

/// Runs the rounds, and returns their costs.
pub(super) fn measure(starling: &str) -> Result<Costs> {
    let mut costs = Costs::default();
    let clusters = [builder(starling).start()?, builder(starling).secured().start()?];
    let [open_host, secured_host] = &clusters.each_ref().map(host);
    let secret = clusters[1].secret_file().display().to_string();
    let password = format!("{secret}.password");
    fs::write(&password, PASSWORD)?;
    let role = ["--secret-file", &secret, "-u", "bench", "--password-file", &password];
    // The role creates the benchmark's keyspace, and so gets its grants on it.
    clusters[1].define(&[
        &format!("CREATE ROLE bench WITH PASSWORD = '{PASSWORD}' AND LOGIN = true"),
        "GRANT CREATE ON ALL KEYSPACES TO bench",
        "GRANT SELECT ON KEYSPACE system_views TO bench",
    ])?;
    for round in (1..).take(ROUNDS) {
        eprintln!("secured round {round} of {ROUNDS}");
        for (workload, open, secured) in
            [("write", "open write", "secured write"), ("read", "open read", "secured read")]
        {
            std::thread::scope(|scope| {
                let other = scope.spawn(|| bench(starling, open_host, workload, &EQUAL_RATE));
                let options = [&role[..], &EQUAL_RATE].concat();
                costs.note(secured, bench(starling, secured_host, workload, &options)?);
                costs.note(open, other.join().expect("a benchmark does not panic")?);
                anyhow::Ok(())
            })?;
        }
        costs.note("check", check_permissions()?);
        let options = [&role[..], &["--seconds", "5"]].concat();
        let read = || bench(starling, secured_host, "read", &options);
        costs.note("calm read", read()?);
        costs.note("flood read", during_flood(clusters[1].addresses()[0], round, read)?);
    }
    clusters.into_iter().try_for_each(Cluster::finish)?;
    Ok(costs)
}

/// Times what binding a statement does for permissions, among 1 000 roles. The role has a grant on
/// each of 1 000 tables.
fn check_permissions() -> Result<Cost> {
    const CHECKS: u32 = 1_000_000;
    let mut access = Access::secured();
    let plain = Role { is_superuser: false, ..access.roles[ADMIN].clone() };
    let tables: Vec<_> =
        (0..1_000).map(|it| Resource::table("app", &format!("table_{it}"))).collect();
    for number in 2..=1_000 {
        access.roles.insert(format!("role_{number}"), Role { id: RoleId(number), ..plain.clone() });
    }
    let grants = tables.iter().map(|table| (table.clone(), Permission::Select.into())).collect();
    access.roles.insert("role_500".to_owned(), Role { id: RoleId(500), grants, ..plain });
    let snapshot = Snapshot::new(ClusterMetadata { access: access.into(), ..formed() })?;
    let actor = Actor::Role { id: RoleId(500), name: "role_500".into() };
    timed(CHECKS, || {
        for table in tables.iter().cycle().take(CHECKS as usize) {
            let actor = std::hint::black_box(actor.clone());
            snapshot.rights.of(&actor)?.require(Permission::Select, table)?;
        }
        Ok(())
    })
}

fn during_flood<T>(node: IpAddr, round: u8, work: impl FnOnce() -> Result<T>) -> Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    Ok(threads::beside(|is_over| runtime.block_on(flood(node, round, is_over)), work)?.1)
}

async fn flood(node: IpAddr, round: u8, is_over: &AtomicBool) -> Result<()> {
    static ANSWERED: AtomicU32 = AtomicU32::new(0);
    let mut tasks = JoinSet::new();
    let mut ticks = tokio::time::interval(Duration::from_millis(1));
    let begun = wait::now();
    let mut logins = JoinSet::new();
    let mut sent = 0;
    while sent < FLOOD_MS_MAX && !is_over.load(Ordering::Relaxed) {
        ticks.tick().await;
        sent += 1;
        for _ in (0..SILENT_PER_MS).filter(|_| sent * SILENT_PER_MS <= SILENT_MAX) {
            tasks.spawn(async move {
                Ok(connect(node, [127, 0, 3, 1]).await?.read_u8().await.map(drop)?)
            });
        }
        tasks.spawn(async move {
            log_in(node, [127, 0, 3, 2], &format!("guess {sent}")).await?;
            ANSWERED.fetch_add(1, Ordering::Relaxed);
            anyhow::Ok(())
        });
        if sent % 1_000 == 0 {
            // Each of these is a new machine with the right password of the role under attack.
            let from = [127, 1, round, u8::try_from(sent / 1_000)?];
            logins.spawn(async move {
                let begun = wait::now();
                ensure!(
                    log_in(node, from, PASSWORD).await? == AUTH_SUCCESS,
                    "a right password failed"
                );
                Ok(begun.elapsed())
            });
        }
        while tasks.try_join_next().is_some() {}
    }
    let slowest =
        logins.join_all().await.into_iter().collect::<Result<Vec<_>>>()?.into_iter().max();
    let slowest = slowest.unwrap_or_default();
    let answered = ANSWERED.swap(0, Ordering::Relaxed);
    let took = begun.elapsed();
    eprintln!(
        "flood of {took:.1?}: {answered} of {sent} guesses answered, slowest login {slowest:.2?}"
    );
    Ok(())
}

async fn connect(node: IpAddr, from: [u8; 4]) -> Result<TcpStream> {
    let socket = TcpSocket::new_v4()?;
    socket.bind(SocketAddr::from((from, 0)))?;
    Ok(socket.connect((node, CQL_PORT).into()).await?)
}

/// Sends STARTUP and a password of the role `bench`. Returns the opcode of the second reply.
async fn log_in(node: IpAddr, from: [u8; 4], password: &str) -> Result<u8> {
    let token = format!("\0bench\0{password}");
    let token = [&u32::try_from(token.len())?.to_be_bytes(), token.as_bytes()].concat();
    let mut stream = connect(node, from).await?;
    let mut header = [0; 5];
    for (opcode, body) in [(0x01, &b"\0\x01\0\x0bCQL_VERSION\0\x053.0.0"[..]), (0x0F, &token)] {
        let length = u32::try_from(body.len())?.to_be_bytes();
        stream.write_all(&[&[4, 0, 0, 0, opcode], &length[..], body].concat()).await?;
        stream.read_exact(&mut header).await?;
        let mut reply = vec![0; stream.read_u32().await? as usize];
        stream.read_exact(&mut reply).await?;
    }
    Ok(header[4])
}
