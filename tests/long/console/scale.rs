//! `make prove-console`: measures the console's load time and its cost on a large cluster.
//!
//! `CONSOLE_NODES` and `CONSOLE_TABLES` set the size. The cost is the difference between the CPU time
//! of all nodes with and without an open page. An idle cluster's CPU time varies, so the phases
//! alternate. Each lasts `CONSOLE_S` seconds.

use std::net::IpAddr;
use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::browser::Browser;
use harness::{Cluster, admin, wait};

use super::console_url;

const ROUNDS: u32 = 3;

#[test]
#[ignore = "a measurement, which `make prove-console` runs"]
fn load_time_and_cost_of_an_open_page() -> Result<()> {
    let nodes = wait::count_of("CONSOLE_NODES", 20)?;
    let tables = wait::count_of("CONSOLE_TABLES", 1_000)?;
    let phase = wait::duration_of("CONSOLE_S", Duration::from_secs(40))?;
    let cluster = Cluster::builder("page-scale").nodes(nodes).start()?;
    fill(&cluster, tables)?;
    let addresses = cluster.addresses();
    let url = console_url(addresses[0]);
    let views = [("overview", "ring partitions".to_owned()), ("tables", "app.t0".to_owned())];
    eprintln!("{nodes} nodes, {tables} tables");

    let mut page = Browser::open("about:blank", 1400, 900)?;
    for (view, text) in &views {
        let start = wait::now();
        page.go_to(&format!("{url}#/{view}"))?;
        page.wait_for(text)?;
        eprintln!("{view}: loaded in {:.2} s (target: 2 s)", start.elapsed().as_secs_f64());
        page.wait_for(&format!("{nodes} of {nodes} nodes ready"))?;
        page.go_to("about:blank")?;
    }

    let (mut closed, mut open) = (Vec::new(), [Vec::new(), Vec::new()]);
    for _ in 0..ROUNDS {
        closed.push(core_percent(&addresses, phase)?);
        for ((view, text), open) in views.iter().zip(&mut open) {
            page.go_to(&format!("{url}#/{view}"))?;
            page.wait_for(text)?;
            open.push(core_percent(&addresses, phase)?);
            page.go_to("about:blank")?;
        }
    }
    let mean = |percents: &[f64]| percents.iter().sum::<f64>() / f64::from(ROUNDS);
    eprintln!("no page: all nodes use {closed:.2?} % of a core");
    for ((view, _), open) in views.iter().zip(&open) {
        let cost = mean(open) - mean(&closed);
        eprintln!(
            "{view}: {open:.2?}, so the page costs {cost:.2} % of a core (target: under 2 %)"
        );
    }
    ensure!(page.complaints().is_empty(), "{:?}", page.complaints());
    cluster.finish()
}

/// Creates the tables, each with one row.
fn fill(cluster: &Cluster, tables: usize) -> Result<()> {
    let mut client = cluster.nodes()[0].client()?;
    cluster.define_app(3, &[])?;
    for table in 0..tables {
        client.run(&format!("CREATE TABLE app.t{table} (k int PRIMARY KEY, v int)"))?;
    }
    cluster.wait_schema()?;
    (0..tables)
        .try_for_each(|it| client.run(&format!("INSERT INTO app.t{it} (k, v) VALUES ({it}, 0)")))
}

/// Waits for `phase`, and returns the CPU usage of all nodes meanwhile, in percent of one core.
fn core_percent(nodes: &[IpAddr], phase: Duration) -> Result<f64> {
    let read = || {
        nodes
            .iter()
            .map(|it| Ok((admin::cpu_seconds(*it)?, wait::now())))
            .collect::<Result<Vec<_>>>()
    };
    let before = read()?;
    thread::sleep(phase);
    let shares = before.into_iter().zip(read()?).map(|((cpu_before, start), (cpu_after, end))| {
        (cpu_after - cpu_before) / (end - start).as_secs_f64()
    });
    Ok(100.0 * shares.sum::<f64>())
}
