//! Registered clients receive events for changes made through any node.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::cluster::settle;
use harness::cql::simple_keyspace;
use harness::place::CQL_PORT;
use harness::python::{self, Python};
use harness::{Client, Cluster, Consistency, threads, wait};
use scylla::client::session::Session;
use scylla::client::session_builder::SessionBuilder;

/// Timeout for the event of a completed change, sized for a heavily loaded machine.
const EVENT_LIMIT: Duration = Duration::from_secs(30);

/// A connection to each running node that has registered for these kinds.
fn listeners(cluster: &Cluster, kinds: &[&str]) -> Result<Vec<Client>> {
    let listener = |node: &harness::Node| {
        let mut client = node.client()?;
        client.register(kinds)?;
        Ok(client)
    };
    cluster.running().map(listener).collect()
}

fn expect(client: &mut Client, event: &str) -> Result<()> {
    let next = client.next_event(EVENT_LIMIT)?;
    ensure!(next == event, "wanted {event}, got {next}");
    Ok(())
}

/// Requires the next event about `node` to be `change`.
fn expect_of(client: &mut Client, node: IpAddr, change: &str) -> Result<()> {
    loop {
        let event = client.next_event(EVENT_LIMIT)?;
        if event.ends_with(&format!(" {node}:{CQL_PORT}")) {
            ensure!(event == format!("{change} {node}:{CQL_PORT}"), "wanted {change}, got {event}");
            return Ok(());
        }
        // Other nodes may only just have connected to each other.
        ensure!(event.starts_with("STATUS_CHANGE UP "), "{event}");
    }
}

/// A client that receives a table's event can use the table on that node at once.
#[test]
fn every_node_sends_a_schema_event_only_after_applying_the_change() -> Result<()> {
    let cluster = Cluster::builder("events-schema").start()?;
    let mut listeners = listeners(&cluster, &["SCHEMA_CHANGE"])?;
    let mut client = cluster.nodes()[0].client()?;
    client.run(&simple_keyspace("app", 3))?;
    for listener in &mut listeners {
        expect(listener, "SCHEMA_CHANGE CREATED KEYSPACE app")?;
    }
    for round in 0..20 {
        client.run(&format!("CREATE TABLE app.t{round} (k int PRIMARY KEY, v text)"))?;
        for listener in &mut listeners {
            expect(listener, &format!("SCHEMA_CHANGE CREATED TABLE app t{round}"))?;
            listener.run(&format!("INSERT INTO app.t{round} (k, v) VALUES (1, 'x')"))?;
        }
    }
    client.run("DROP TABLE app.t0")?;
    for listener in &mut listeners {
        expect(listener, "SCHEMA_CHANGE DROPPED TABLE app t0")?;
        let refusal = listener.refusal("SELECT v FROM app.t0 WHERE k = 1")?;
        ensure!(refusal.message.contains("t0"), "{refusal:?}");
    }
    cluster.finish()
}

#[test]
fn events_announce_when_a_node_joins_goes_down_or_comes_up() -> Result<()> {
    let builder = Cluster::builder("events-nodes").seeds(1);
    let mut cluster = builder.start_first(2)?;
    let mut listeners = listeners(&cluster, &["TOPOLOGY_CHANGE", "STATUS_CHANGE"])?;
    let third = cluster.nodes()[2].address();
    cluster.node(2).start()?;
    for listener in &mut listeners {
        expect_of(listener, third, "TOPOLOGY_CHANGE NEW_NODE")?;
        expect_of(listener, third, "STATUS_CHANGE UP")?;
    }
    for _ in 0..3 {
        let killed_at = wait::now();
        cluster.node(2).kill()?;
        for listener in &mut listeners {
            expect_of(listener, third, "STATUS_CHANGE DOWN")?;
        }
        eprintln!("announced down after {:?}", killed_at.elapsed());
        cluster.node(2).start()?;
        for listener in &mut listeners {
            expect_of(listener, third, "STATUS_CHANGE UP")?;
            // No retry: a client may connect as soon as it receives the UP event.
            let mut client = Client::connect(third)?;
            client.rows_at("SELECT key FROM system.local", Consistency::One)?;
        }
    }
    cluster.finish()
}

/// Makes the changes that the driver in the test below must observe. Each waits until the driver is
/// ready: a node merges quick changes into one difference, and the driver reorders its refreshes.
fn disturb(cluster: &mut Cluster) -> Result<()> {
    let mut client = cluster.nodes()[1].client()?;
    let changes = [
        &simple_keyspace("app", 3),
        "CREATE TABLE app.gone (k int PRIMARY KEY)",
        "CREATE TABLE app.stays (k int PRIMARY KEY, v text)",
        "DROP TABLE app.gone",
    ];
    for (step, change) in changes.into_iter().enumerate() {
        settle("the driver to be ready", || client.run(&format!("USE ready{step}")))?;
        client.run(change)?;
    }
    cluster.take_down(2)?;
    cluster.bring_up(2)
}

#[test]
fn the_python_driver_learns_of_changes_without_asking() -> Result<()> {
    let driver = Python::with(python::DRIVER)?;
    let mut cluster = Cluster::builder("events-python").start()?;
    let [first, _, victim] = cluster.addresses()[..] else { anyhow::bail!("three nodes") };
    let arguments = [first.to_string(), victim.to_string()];
    let listen = |_: &_| driver.run("events.py", &arguments, Duration::from_mins(3));
    let (seen, ()) = threads::beside(listen, || disturb(&mut cluster))?;
    eprintln!("{seen}");
    cluster.finish()
}

async fn connect(cluster: &Cluster) -> Result<Session> {
    let contact = format!("{}:{CQL_PORT}", cluster.addresses()[0]);
    // At this interval, the driver refreshes only the keyspaces that events have named.
    let refresh = Duration::from_secs(1);
    let builder = SessionBuilder::new().known_node(contact);
    Ok(builder.cluster_metadata_refresh_interval(refresh).build().await?)
}

async fn tables(session: &Session, wanted: &[&str]) -> Result<()> {
    let start = wait::now();
    loop {
        let state = session.get_cluster_state();
        let keyspace = state.get_keyspace("app");
        let mut known: Vec<_> =
            keyspace.into_iter().flat_map(|it| it.tables.keys().map(String::as_str)).collect();
        known.sort_unstable();
        if known == wanted {
            return Ok(());
        }
        ensure!(start.elapsed() < EVENT_LIMIT, "the driver knows {known:?}, not {wanted:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test]
async fn the_scylla_driver_learns_of_changes_without_asking() -> Result<()> {
    let cluster = Cluster::builder("events-scylla").start()?;
    let session = connect(&cluster).await?;
    let mut client = cluster.nodes()[1].client()?;
    client.run(&simple_keyspace("app", 3))?;
    client.run("CREATE TABLE app.one (k int PRIMARY KEY)")?;
    tables(&session, &["one"]).await?;
    client.run("CREATE TABLE app.two (k int PRIMARY KEY)")?;
    tables(&session, &["one", "two"]).await?;
    client.run("DROP TABLE app.one")?;
    tables(&session, &["two"]).await?;
    client.run("DROP KEYSPACE app")?;
    tables(&session, &[]).await?;
    drop(session);
    cluster.finish()
}
