//! Every view of the console, on a wide screen and on a phone.

use anyhow::{Result, ensure};
use harness::browser::Browser;
use harness::{Cluster, Consistency, admin};

use super::{TABLES, console_url, visit};

const MARKUP: &str = "'<b id=x>bold</b>'";

#[test]
fn the_page_shows_the_cluster_and_what_is_wrong_with_it() -> Result<()> {
    let mut cluster =
        Cluster::builder("page").nodes(3).set_on(1, "traces.slow=1us").start_app(TABLES)?;
    // Another node than that of the page coordinates the writes, and logs them as slow.
    let mut client = cluster.node(1).client()?;
    for v in 0..2 {
        let insert = format!("INSERT INTO app.t (k, v) VALUES ({MARKUP}, {v})");
        client.run_at(&insert, Consistency::All)?;
    }
    cluster
        .define(&["CREATE TABLE app.m (k int PRIMARY KEY, mail int) WITH conflict = 'merge'"])?;
    let seen = client.context_of("app.m WHERE k = 7")?;
    for mail in 0..3 {
        let update = format!("UPDATE app.m USING CONTEXT {seen} SET mail = {mail} WHERE k = 7");
        client.run_at(&update, Consistency::All)?;
    }
    let node = cluster.node(0).address();
    let (url, host) = (console_url(node), admin::status(node)?.host.to_string());
    let mut page = Browser::open(&url, 1400, 900)?;
    let views: [(&str, &[&str]); 12] = [
        ("", &["✓ 3 of 3 nodes ready", "Writes per second", "ring partitions"]),
        ("nodes", &["datacenter1/rack1"]),
        (&format!("nodes/{host}"), &[&host, "of one core"]),
        ("events", &["app.m", "table created", "started with release"]),
        ("ring", &["Owners", "33%"]),
        ("tables", &["app.t"]),
        ("tables?keyspace=app&table=t", &["Table app.t", "partition key"]),
        ("statements", &["INSERT INTO app.t (k, v) VALUES (?, ?)"]),
        ("hot-keys", &[MARKUP]),
        ("replication", &["No hints were found. This covers all nodes."]),
        ("slow-queries", &[&format!("VALUES ({MARKUP}, 1)")]),
        (&format!("key?table=app.t&key={MARKUP}"), &["✓ current", "version vector"]),
    ];
    for width in [390, 1400] {
        page.resize(width, 900)?;
        for (view, texts) in views {
            visit(&mut page, view, texts)?;
            ensure!(page.value("document.getElementById('x')")?.is_null(), "markup in {view}");
            let excess = page.value(&format!("document.documentElement.scrollWidth - {width}"))?;
            ensure!(excess.as_i64() <= Some(0), "{view:?} overflows {width} px by {excess}");
        }
    }
    // Three replicas store the row with two siblings, and the row with three concurrent values.
    visit(&mut page, "tables", &["B\t1\t2", "B\t1\t3"])?;
    page.value("document.querySelector('details').open = true")?;
    page.wait_for(&format!("k = {MARKUP}"))?;
    page.wait_for("[\"mail\"]")?;
    cluster.define(&["CREATE INDEX by_mail ON app.m (mail)"])?;
    page.value("document.querySelectorAll('details')[1].open = true")?;
    page.wait_for("by_mail")?;
    page.wait_for("progress")?;
    cluster.define(&["CREATE TABLE app.followed (k int PRIMARY KEY) WITH cdc = true"])?;
    page.value("document.querySelectorAll('details')[2].open = true")?;
    page.wait_for("SELECT * FROM system_views.cluster_change_logs")?;
    page.wait_for("app\tfollowed\t")?;
    visit(&mut page, &format!("nodes/{host}"), &["Settings"])?;
    page.value("document.querySelectorAll('details').forEach((it) => { it.open = true; })")?;
    page.wait_for("admin.hosts")?;
    visit(&mut page, "key?table=app.nosuch&key=1", &["✗", "nosuch"])?;
    visit(&mut page, "nodes/nosuch", &["The cluster has no such node."])?;
    visit(&mut page, "", &["! No complete backup is known"])?;
    let folder = cluster.node(0).data_dir().join("monday").display().to_string();
    cluster.command(1, &["backup", &folder])?;
    visit(&mut page, "", &["✓ Last backup ", "backup completed"])?;

    cluster.node(1).kill()?;
    page.wait_for("QUORUM works; consistency level ALL does not")?;
    cluster.node(2).kill()?;
    let outage = ["2 of 3 nodes are down", "ONE works; consistency levels QUORUM and ALL do not"];
    visit(&mut page, "", &outage)?;
    page.wait_for("✗ down since ")?;
    visit(&mut page, "events?kind=node", &["✗ is down"])?;
    visit(&mut page, "replication", &["No hints were found. This covers only 1 of 3 nodes."])?;
    cluster.node(0).kill()?;
    page.wait_for("✗ State unknown")?;

    let requests = page.requests();
    ensure!(requests.iter().all(|it| it.starts_with(&url)), "external requests: {requests:?}");
    let whole_hours = requests.iter().filter(|it| it.ends_with("/api/console/overview"));
    assert_eq!(whole_hours.count(), 1, "the history is fetched once: {requests:?}");
    ensure!(page.complaints().is_empty(), "{:?}", page.complaints());
    cluster.finish()
}

#[test]
fn the_page_of_a_table_shows_its_columns_and_its_key() -> Result<()> {
    let cluster = Cluster::builder("page-table").nodes(1).seeds(0).start_app(&[
        "CREATE TABLE app.\"Carts\" (shop int, owner text, added timestamp, total int STATIC, \
         \"<b id=x>bold</b>\" map<text, int>, PRIMARY KEY ((shop, owner), added)) \
         WITH CLUSTERING ORDER BY (added DESC) AND conflict = 'lww'",
    ])?;
    let mut page = Browser::open(&console_url(cluster.addresses()[0]), 1400, 900)?;
    visit(&mut page, "tables", &["app.\"Carts\""])?;
    page.value("document.querySelector('td a').click()")?;
    for text in [
        "((shop, owner), added)",
        "last write wins",
        "owner\ttext\tpartition key",
        "added\ttimestamp\tclustering key, descending",
        "total\tint\tstatic",
        "\"<b id=x>bold</b>\"\tmap<text, int>",
    ] {
        page.wait_for(text)?;
    }
    ensure!(page.value("document.getElementById('x')")?.is_null(), "markup in a column's name");
    cluster.define(&["DROP TABLE app.\"Carts\""])?;
    page.wait_for("there is no table app.Carts")?;
    visit(&mut page, "tables?keyspace=app&table=<b id=x>b</b>", &["no table app.<b id=x>b</b>"])?;
    ensure!(page.complaints().is_empty(), "{:?}", page.complaints());
    cluster.finish()
}
