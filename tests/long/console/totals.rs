//! The console's figures are those of the whole cluster.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use harness::browser::Browser;
use harness::cluster::settle;
use harness::{Cluster, Consistency, admin, place};
use serde_json::Value;

use super::{TABLES, console_url};

/// Moves the pointer across the first chart, and integrates the write rate that its legend shows.
const CHARTED_WRITES: &str = "(() => {
    const chart = document.querySelector('.chart'), plot = chart.querySelector('.plot');
    const { left, right } = plot.getBoundingClientRect(), rates = new Map();
    for (let clientX = left; clientX <= right; clientX += 1) {
        plot.dispatchEvent(new PointerEvent('pointermove', { clientX }));
        const rate = chart.querySelectorAll('.legend b')[1].textContent.replaceAll(',', '');
        rates.set(chart.querySelector('.muted').textContent, Number(rate) || 0);
    }
    return 5 * [...rates.values()].reduce((sum, rate) => sum + rate, 0);
})()";

#[test]
fn the_page_shows_the_rate_and_the_hints_of_all_nodes() -> Result<()> {
    let mut cluster = Cluster::builder("page-totals").nodes(5).start_app(TABLES)?;
    let nodes = cluster.addresses();

    // The page opens after the load, so its chart comes from the history that the nodes keep.
    let operations = bench_writes(&cluster)?;
    let mut page = Browser::open(&console_url(nodes[0]), 1400, 900)?;
    page.wait_for("5 of 5 nodes ready")?;
    settle("the chart to show the writes of the benchmark", || {
        let charted = page.value(CHARTED_WRITES)?.as_f64().context("no number")?;
        ensure!((charted / operations - 1.0).abs() < 0.1, "{charted} writes, not {operations}");
        Ok(())
    })?;

    cluster.node(3).kill()?;
    cluster.node(4).kill()?;
    // A write may be forwarded, so every live node must know which replicas need stand-ins.
    cluster.wait_alive()?;
    for node in 0..3 {
        let mut client = cluster.node(node).client()?;
        for key in 0..30 {
            let insert = format!("INSERT INTO app.t (k, v) VALUES ('{node}-{key}', 0)");
            client.run_at(&insert, Consistency::Quorum)?;
        }
    }
    let missing = format!("The figures do not include {} (down), {} (down)", nodes[3], nodes[4]);
    for node in &nodes[..3] {
        page.go_to(&console_url(*node))?;
        settle("the page to show the hints of all nodes", || {
            let held = nodes[..3].iter().map(|it| admin::gauge(*it, "starling_hints_pending"));
            let held: Vec<u64> = held.collect::<Result<_>>()?;
            let total: u64 = held.iter().sum();
            ensure!(held.iter().all(|hints| *hints < total), "one node has all hints: {held:?}");
            let shown =
                page.value("[location.hostname, document.querySelector('#hints b').innerText]")?;
            let hints = shown[1].as_str().context("no text")?.replace(',', "");
            ensure!(shown[0] == node.to_string() && hints == total.to_string(), "{shown} {held:?}");
            Ok(())
        })?;
        for text in ["✗ 2 of 5 nodes down", &missing, "only 3 of 5 nodes"] {
            page.wait_for(text)?;
        }
    }
    ensure!(page.complaints().is_empty(), "{:?}", page.complaints());
    drop(page);
    cluster.finish()
}

/// Runs `starling bench`, and returns the number of writes that it reports.
fn bench_writes(cluster: &Cluster) -> Result<f64> {
    let scratch = place::scratch("page-bench")?;
    let file = scratch.path().join("results.json");
    let mut bench = std::process::Command::new(place::binary()?);
    bench.args(["bench", "--workload", "write", "--seconds", "3", "--rate", "300", "--json"]);
    let output = bench.arg(&file).arg(cluster.addresses()[0].to_string()).output()?;
    ensure!(output.status.success(), "{output:?}");
    let results: Value = serde_json::from_slice(&fs::read(file)?)?;
    results["outcomes"][0]["operations"].as_f64().with_context(|| format!("no count in {results}"))
}
