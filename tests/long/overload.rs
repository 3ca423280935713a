//! No request can stall a node or exhaust its memory. `make prove-overload` runs these tests.
//!
//! The nodes run in containers with `OVERLOAD_MIB` of memory, and choose their sizes themselves.
//! `OVERLOAD_NODES` is their number, and `OVERLOAD_KINDS` selects heavy clients by name. Latencies
//! are printed, never asserted.

mod capped;
mod heavy;
mod kinds;

use std::net::IpAddr;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::{Client, Cluster, Consistency, TestRng, admin, threads, wait};

use self::capped::Containers;
use self::heavy::HeavyClient;

/// How long after the load a node may take to answer a light client without errors.
const RECOVERY: Duration = Duration::from_secs(10);

/// The pause of the light client between two requests.
const LIGHT_PAUSE: Duration = Duration::from_millis(2);

#[test]
#[ignore = "needs a container engine: make prove-overload"]
fn nodes_survive_all_heavy_clients_at_once() -> Result<()> {
    let (_containers, cluster) = start("overload")?;
    let nodes = cluster.addresses();
    let mut rng = TestRng::asked_for("OVERLOAD_SEED", "the heavy statements")?;
    let clients = kinds::selected().enumerate().flat_map(|(at, kind)| [(at, kind), (at + 1, kind)]);
    let mut clients: Vec<_> = clients
        .map(|(at, kind)| HeavyClient::new(kind, nodes[at % nodes.len()], rng.split()))
        .collect();
    let peak = beside(&mut clients, || {
        let (mut peak, begun) = (0.0_f64, wait::now());
        while begun.elapsed() < wait::duration_of("OVERLOAD_S", Duration::from_mins(1))? {
            for &node in &nodes {
                ensure!(admin::is_ready(node), "{node} is not ready");
                let used = admin::values(node, "starling_memory_used_bytes")?;
                peak = used.into_iter().fold(peak, f64::max);
            }
            sleep(Duration::from_millis(250));
        }
        Ok(peak)
    })?;
    let ended = wait::now();
    for &node in &nodes {
        wait::until_ok("normal service", RECOVERY, || light(node, Duration::from_millis(100)))?;
    }
    eprintln!(
        "at most {:.0} MiB resident; normal after {:.1?}",
        peak / 1_048_576.0,
        ended.elapsed()
    );
    for client in &clients {
        eprintln!("{client}");
    }
    heavy::verify(&clients)?;
    cluster.finish()
}

#[test]
#[ignore = "needs a container engine: make prove-overload"]
fn a_light_client_has_no_errors_beside_any_heavy_one() -> Result<()> {
    let (_containers, cluster) = start("neighbours")?;
    let (node, time) = (cluster.addresses()[0], Duration::from_secs(6));
    let mut rng = TestRng::asked_for("OVERLOAD_SEED", "the heavy statements")?;
    let mut clients = Vec::new();
    for kind in kinds::selected() {
        rest(&cluster)?;
        let alone = light(node, time)?;
        let mut client = [HeavyClient::new(kind, node, rng.split())];
        let loaded = beside(&mut client, || light(node, time)).context(kind.name)?;
        let [read, write] = [0, 1].map(|at| {
            let (ratio, alone) = (loaded[at].div_duration_f64(alone[at]), alone[at]);
            format!("{ratio:4.1} x {alone:5.1?}")
        });
        eprintln!("p99 of reads {read}, of writes {write} | {}", client[0]);
        clients.extend(client);
    }
    heavy::verify(&clients)?;
    cluster.finish()
}

/// Starts the nodes, and writes the rows. The containers must outlive the cluster.
fn start(name: &str) -> Result<(Containers, Cluster)> {
    let nodes = wait::count_of("OVERLOAD_NODES", 3)?;
    let containers = Containers::new(wait::count_of("OVERLOAD_MIB", 512)?)?;
    let builder = Cluster::builder(name).shipped_timeouts().nodes(nodes).seeds(if nodes == 1 {
        0
    } else {
        nodes
    });
    let cluster = containers.run(builder)?.listed(kinds::WARNINGS).start()?;
    cluster.define_app(nodes.min(3), kinds::SCHEMA)?;
    let mut client = cluster.nodes()[0].client()?;
    kinds::rows().try_for_each(|statement| client.run_at(&statement, Consistency::All))?;
    rest(&cluster)?;
    Ok((containers, cluster))
}

/// Waits until the nodes are nearly idle.
fn rest(cluster: &Cluster) -> Result<()> {
    let cpu = || cluster.addresses().into_iter().map(admin::cpu_seconds).sum::<Result<f64>>();
    wait::until_true("idle nodes", Duration::from_mins(3), || {
        let before = cpu()?;
        sleep(Duration::from_secs(1));
        Ok(cpu()? - before < 0.2)
    })
}

/// Runs `happens` while the clients send their statements.
fn beside<T>(clients: &mut [HeavyClient], happens: impl FnOnce() -> Result<T>) -> Result<T> {
    Ok(threads::beside(|stop| threads::each(clients, |it| it.run(stop)), happens)?.1)
}

/// Reads and writes small rows by turns. Returns the p99 of each, or the first error.
fn light(node: IpAddr, time: Duration) -> Result<[Duration; 2]> {
    let (mut client, begun) = (Client::connect(node)?, wait::now());
    let mut took = [Vec::new(), Vec::new()];
    while begun.elapsed() < time {
        let key = took[0].len() % 100;
        let read = format!("SELECT v FROM app.light WHERE k = {key}");
        let write = format!("INSERT INTO app.light (k, v) VALUES ({key}, {key})");
        for (statement, took) in [read, write].iter().zip(&mut took) {
            let sent = wait::now();
            client.run_at(statement, Consistency::Quorum)?;
            took.push(sent.elapsed());
            sleep(LIGHT_PAUSE);
        }
    }
    Ok(took.map(|mut took| {
        took.sort_unstable();
        took[took.len() * 99 / 100]
    }))
}
