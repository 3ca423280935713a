//! The admin page in a real browser, and the same information on the command line.

use std::net::IpAddr;
use std::process::Output;

use anyhow::{Result, ensure};
use serde_json::json;
use starling_tests::browser::Browser;
use starling_tests::cluster::settle;
use starling_tests::{Cluster, admin, place};

const DEFINITIONS: &[&str] = &[
    "CREATE KEYSPACE app WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
    "CREATE TABLE app.t (k text PRIMARY KEY, v int)",
];

fn starling(node: IpAddr, command: &[&str]) -> Result<Output> {
    let mut program = std::process::Command::new(place::binary()?);
    Ok(program.args(command).args(["--host", &node.to_string()]).output()?)
}

#[test]
fn the_page_shows_the_cluster_and_what_is_wrong_with_it() -> Result<()> {
    let mut cluster = Cluster::builder("page").nodes(3).start()?;
    cluster.define(DEFINITIONS)?;
    let mut client = cluster.node(0).client()?;
    for v in 0..2 {
        client.run(&format!("INSERT INTO app.t (k, v) VALUES ('<b id=x>bold</b>', {v})"))?;
    }
    let url = format!("http://{}:{}/", cluster.node(0).address(), place::ADMIN_PORT);
    let mut wide = Browser::open(&url, 1200, 900)?;
    for text in ["✓ ready", "3 of 3", "writes per second", "app.t", "all nodes are up to date"] {
        wide.wait_for(text)?;
    }
    wide.value("document.querySelectorAll('details').forEach((it) => { it.open = true; })")?;
    for text in ["k = '<b id=x>bold</b>'", "256 of 256", "traces.slow"] {
        wide.wait_for(text)?;
    }
    ensure!(wide.value("document.getElementById('x')")?.is_null(), "a key became markup");
    let mut narrow = Browser::open(&url, 390, 800)?;
    narrow.wait_for("app.t")?;
    let widths = narrow.value("[document.documentElement.scrollWidth, innerWidth]")?;
    ensure!(widths == json!([390, 390]), "the page overflows a phone screen: {widths}");
    cluster.node(1).kill()?;
    cluster.node(2).kill()?;
    wide.wait_for("2 of 3 nodes are down")?;
    wide.wait_for("QUORUM and ALL fail, the schema cannot change")?;
    for page in [&wide, &narrow] {
        let strange: Vec<_> = page
            .requests()
            .into_iter()
            .filter(|it| !it.starts_with(&url) && *it != "data:,")
            .collect();
        ensure!(strange.is_empty(), "the page made external requests: {strange:?}");
        ensure!(page.complaints().is_empty(), "{:?}", page.complaints());
    }
    cluster.finish()
}

#[test]
fn the_page_shows_a_node_that_joins_and_what_moves_to_it() -> Result<()> {
    // The new node begins to copy only after the test.
    let builder = Cluster::builder("page-moves").nodes(4).set_on(3, "moves.settle=10min");
    let mut cluster = builder.set("cluster.nodes_min=3").build()?;
    (0..3).try_for_each(|node| cluster.node(node).start())?;
    cluster.wait_ready()?;
    cluster.define(DEFINITIONS)?;
    let url = format!("http://{}:{}/", cluster.node(0).address(), place::ADMIN_PORT);
    let mut page = Browser::open(&url, 1200, 900)?;
    page.wait_for("3 of 3")?;
    assert_eq!(page.value("document.body.innerText.includes('Streaming in progress')")?, false);
    cluster.node(3).start()?;
    page.value("document.querySelector('[data-view=ring]').open = true")?;
    let progress = format!("{}:7000 has 0 of 192 copies", cluster.node(3).address());
    for text in ["joining", "Streaming in progress", &progress, "streaming to"] {
        page.wait_for(text)?;
    }
    ensure!(page.complaints().is_empty(), "{:?}", page.complaints());
    let select = "SELECT copies, copies_planned, copies_to_fetch FROM system_views.nodes \
                  WHERE role = 'joining'";
    assert_eq!(cluster.node(0).client()?.rows(select)?.shown()?, ["0 | 192 | 192"]);
    cluster.finish()
}

#[test]
fn a_page_whose_name_is_made_to_lead_to_a_node_reads_nothing_of_it() -> Result<()> {
    let builder = Cluster::builder("rebound").nodes(1).seeds(0);
    let mut cluster = builder.set("admin.hosts=console.example").start()?;
    let node = cluster.node(0).address();
    let url = |name: &str| format!("http://{name}:{}/", place::ADMIN_PORT);
    Browser::open_rebound(&url("console.example"), node)?.wait_for("✓ ready")?;
    let mut page = Browser::open_rebound(&url("stranger.example"), node)?;
    page.wait_for("\"stranger.example\" is not a known name of this node")?;
    page.wait_for("admin.hosts")?;
    // The page is same-origin, so it could read any response. It also disguises its headers.
    let asked = "fetch('/api/status', {referrerPolicy: 'no-referrer', \
                 headers: {'User-Agent': 'curl/8.5.0', 'Accept-Language': '', 'Accept': '*/*'}})\
                 .then((answer) => answer.status)";
    let status = page.value(asked)?;
    ensure!(status == 403, "a foreign origin got status {status}");
    // Monitoring tools may use any host name that resolves to the node.
    for path in ["/metrics", "/ready"] {
        let url = format!("http://{node}:{}{path}", place::ADMIN_PORT);
        let program = ["--silent", "--fail", "--header", "Host: starling-1:7080", &url];
        let answer = std::process::Command::new("curl").args(program).output()?;
        ensure!(answer.status.success(), "{path}: {answer:?}");
    }
    cluster.finish()
}

#[test]
fn a_terminal_shows_what_dead_nodes_mean_and_the_exit_says_that_something_is_wrong() -> Result<()> {
    let mut cluster = Cluster::builder("status").nodes(3).start()?;
    cluster.define(DEFINITIONS)?;
    let node = cluster.node(0).address();
    settle("a status with all nodes up", || {
        let well = starling(node, &["status"])?;
        ensure!(well.status.success(), "{well:?}");
        Ok(())
    })?;
    ensure!(starling(node, &["status", "--ready"])?.stdout == b"ready\n");
    cluster.node(2).kill()?;
    let ill = settle("the status to name the down node", || {
        let ill = starling(node, &["status"])?;
        ensure!(ill.status.code() == Some(1), "{ill:?}");
        Ok(ill)
    })?;
    let text = String::from_utf8_lossy(&ill.stdout);
    ensure!(text.contains("1 of 3 nodes is down") && text.contains("ALL fails"), "{text}");
    ensure!(starling(node, &["status", "--ready"])?.status.success(), "it must stay ready");
    cluster.node(2).start()?;
    cluster.wait_ready()?;
    let log = cluster.node(0).log()?;
    ensure!(log.matches("ready: clients connect to").count() == 1, "it was ready all along: {log}");
    cluster.finish()
}

#[test]
fn every_view_is_the_same_for_clients_and_operators() -> Result<()> {
    let mut cluster = Cluster::builder("views").nodes(1).seeds(0).start()?;
    let mut client = cluster.node(0).client()?;
    let node = cluster.node(0).address();
    let views = admin::api(node, "view")?;
    let names =
        views["views"].as_array().into_iter().flatten().filter_map(|it| it["name"].as_str());
    let names: Vec<_> = names.collect();
    ensure!(names.len() >= 10, "{names:?}");
    for name in names {
        let view = admin::api(node, &format!("view/{name}"))?;
        let rows = client.rows(&format!("SELECT * FROM system_views.{name}"))?;
        let shown = view["rows"].as_array().map_or(0, Vec::len);
        ensure!(rows.count() == shown, "{name}: {shown} rows, and {} for clients", rows.count());
        ensure!(starling(node, &["view", name])?.status.success(), "starling view {name}");
    }
    ensure!(starling(node, &["view", "../status"])?.status.code() == Some(1));
    cluster.finish()
}

#[test]
fn the_page_of_a_secured_cluster_works_after_the_browser_has_logged_in() -> Result<()> {
    let cluster = Cluster::builder("page-secured").nodes(1).secured().start()?;
    cluster.define(&[
        "CREATE ROLE watcher WITH LOGIN = true AND PASSWORD = 'watches'",
        "GRANT SELECT ON KEYSPACE system_views TO watcher",
    ])?;
    let address = format!("{}:{}/", cluster.addresses()[0], place::ADMIN_PORT);
    // A headless browser has no login dialog, but remembers the credentials of a URL.
    let mut browser = Browser::open(&format!("http://watcher:watches@{address}"), 1200, 900)?;
    browser.wait_for("Starling")?;
    browser.go_to(&format!("http://{address}"))?;
    for text in ["✓ ready", "1 of 1"] {
        browser.wait_for(text)?;
    }
    cluster.finish()
}
