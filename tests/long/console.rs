//! The web console in a real browser, and the same information on the command line.

mod scale;
mod statistics;
mod totals;
mod views;

use std::net::IpAddr;
use std::process::Command;

use anyhow::{Result, ensure};
use harness::browser::Browser;
use harness::commands::run_on;
use harness::{Cluster, admin, place};
use serde_json::json;

const TABLES: &[&str] = &["CREATE TABLE app.t (k text PRIMARY KEY, v int)"];

fn console_url(node: IpAddr) -> String {
    format!("http://{node}:{}/", place::ADMIN_PORT)
}

/// Opens a view of the console, and waits until it shows all `texts`.
fn visit(page: &mut Browser, view: &str, texts: &[&str]) -> Result<()> {
    page.value(&format!("location.hash = {}", json!(format!("#/{view}"))))?;
    texts.iter().try_for_each(|text| page.wait_for(text))
}

#[test]
fn the_page_shows_a_node_that_joins_and_what_moves_to_it() -> Result<()> {
    // The new node begins to copy only after the test.
    let builder = Cluster::builder("page-moves").nodes(4).set_on(3, "moves.settle=10min");
    let mut cluster = builder.start_first(3)?;
    cluster.define_app(3, TABLES)?;
    let mut page = Browser::open(&console_url(cluster.node(0).address()), 1200, 900)?;
    visit(&mut page, "ring", &["3 of 3", "ring partitions"])?;
    assert_eq!(page.value("document.body.innerText.includes('Streaming in progress')")?, false);
    cluster.node(3).start()?;
    let progress = format!("{}:7000 has 0 of 192 copies", cluster.node(3).address());
    for text in ["joining", "Streaming in progress", &progress, "Streaming to", " moving"] {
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
    Browser::open_rebound(&url("console.example"), node)?.wait_for("✓ 1 of 1 node ready")?;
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
        let answer = Command::new("curl").args(program).output()?;
        ensure!(answer.status.success(), "{path}: {answer:?}");
    }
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
        ensure!(run_on(node, &["view", name])?.status.success(), "starling view {name}");
    }
    ensure!(run_on(node, &["view", "../status"])?.status.code() == Some(1));
    cluster.finish()
}

#[test]
fn the_page_of_a_secured_cluster_works_after_the_browser_has_logged_in() -> Result<()> {
    let cluster = Cluster::builder("page-secured").nodes(1).secured().start_app(&[
        TABLES[0],
        "CREATE ROLE watcher WITH LOGIN = true AND PASSWORD = 'watches'",
        "GRANT SELECT ON KEYSPACE system_views TO watcher",
        "CREATE ROLE reader WITH LOGIN = true AND PASSWORD = 'reads'",
        "GRANT SELECT ON KEYSPACE app TO reader",
    ])?;
    let address = format!("{}:{}/", cluster.addresses()[0], place::ADMIN_PORT);
    // A headless browser has no login dialog, but remembers the credentials of a URL.
    let mut browser = Browser::open(&format!("http://watcher:watches@{address}"), 1200, 900)?;
    browser.wait_for("Starling")?;
    browser.go_to(&format!("http://{address}"))?;
    visit(&mut browser, "", &["✓ 1 of 1 node ready", "ring partitions"])?;
    visit(&mut browser, "tables", &["app.t"])?;
    visit(&mut browser, "tables?keyspace=app&table=t", &["k\ttext\tpartition key"])?;
    visit(&mut browser, "hot-keys", &["only the keys of tables on which the role has SELECT"])?;
    visit(&mut browser, "key?table=app.t&key='a'", &["watcher has no SELECT permission"])?;
    ensure!(browser.complaints().is_empty(), "{:?}", browser.complaints());
    let url = format!("http://{address}api/console/tables/app/t");
    let refused =
        Command::new("curl").args(["--silent", "--user", "reader:reads", &url]).output()?;
    let refused = String::from_utf8_lossy(&refused.stdout);
    ensure!(refused.contains("reader has no SELECT permission"), "{refused}");
    for path in ["overview", "tables", "tables/app/t", "slow_queries", "statements", "table_stats"]
    {
        let anonymous = admin::api(cluster.addresses()[0], &format!("console/{path}"));
        ensure!(anonymous.is_err_and(|error| error.to_string().contains("with 401")), "{path}");
    }
    cluster.finish()
}
