//! Concurrent schema changes while seed nodes are killed: the history is linear and loses nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::cql::simple_keyspace;
use harness::{Client, Cluster, Consistency, Node, Reply, Writer, Writers, admin, threads};
use parking_lot::Mutex;
use uuid::Uuid;

const CLIENTS: usize = 8;
/// Duration of each phase, with all seeds up or with one down, while the clients keep working.
const PHASE: Duration = Duration::from_secs(2);
/// Tables that all clients create at the same time.
const SHARED: usize = 20;

/// One client's history of the tables that only it creates and drops.
#[derive(Debug, Default)]
struct Ledger {
    /// Tables whose creation was acknowledged and that the client never tried to drop.
    created: BTreeSet<String>,
    /// Tables whose drop was acknowledged.
    dropped: BTreeSet<String>,
    /// Everything that this client tried to create.
    tried: BTreeSet<String>,
}

#[test]
fn eight_clients_change_one_schema_while_each_seed_dies_in_turn() -> Result<()> {
    let mut cluster = Cluster::builder("ddl").shipped_timeouts().start_app(&[])?;
    let nodes = cluster.addresses();
    let ledgers: [Mutex<Ledger>; CLIENTS] = Default::default();
    let step = |writer: &mut Writer<'_>| {
        let name = format!("own_{}_{}", writer.number, writer.step);
        let step = writer.step;
        let mut ledger = ledgers[writer.number].lock();
        // A kill may break the connection.
        let _ = writer.request(|client| change(client, name, step, &mut ledger));
    };
    let writers = Writers::new(CLIENTS, Consistency::Quorum, nodes.clone());
    writers.run_while(step, || kill_in_turn(&mut cluster))?;
    let ledgers = ledgers.map(Mutex::into_inner);
    cluster.wait_schema()?;
    let created: usize = ledgers.iter().map(|ledger| ledger.created.len()).sum();
    let dropped: usize = ledgers.iter().map(|ledger| ledger.dropped.len()).sum();
    let epochs = history(&nodes)?.len();
    eprintln!("{created} tables created, {dropped} dropped, {epochs} epochs in the history");
    ensure!(created > CLIENTS && dropped > CLIENTS, "the clients did little");
    assert_one_schema(&cluster, &ledgers)?;
    cluster.finish()
}

fn kill_in_turn(cluster: &mut Cluster) -> Result<()> {
    for seed in 0..3 {
        thread::sleep(PHASE);
        cluster.node(seed).kill()?;
        thread::sleep(PHASE);
        cluster.bring_up(seed)?;
    }
    thread::sleep(PHASE);
    Ok(())
}

/// Creates the private table `name`, races for a shared one, and drops an old one.
fn change(connection: &mut Client, name: String, step: usize, ledger: &mut Ledger) -> Result<()> {
    ledger.tried.insert(name.clone());
    let create = format!("CREATE TABLE app.{name} (k int PRIMARY KEY)");
    if matches!(connection.query(&create)?, Reply::SchemaChange) {
        ledger.created.insert(name);
    }
    let shared =
        format!("CREATE TABLE IF NOT EXISTS app.shared_{} (k int PRIMARY KEY)", step % SHARED);
    connection.query(&shared)?;
    if step % 2 == 1
        && let Some(victim) = ledger.created.pop_first()
        && matches!(connection.query(&format!("DROP TABLE app.{victim}"))?, Reply::SchemaChange)
    {
        ledger.dropped.insert(victim);
    }
    Ok(())
}

/// Collects each metadata epoch's digest from all nodes. Two digests for one epoch are a fork.
fn history(nodes: &[IpAddr]) -> Result<BTreeMap<u64, String>> {
    let mut history = BTreeMap::<u64, String>::new();
    for node in nodes {
        let epochs = admin::epochs(*node)?;
        ensure!(epochs.len() > 10, "{node} remembers {} epochs", epochs.len());
        for (epoch, digest) in epochs {
            let known = history.entry(epoch).or_insert_with(|| digest.clone());
            ensure!(*known == digest, "epoch {epoch} has two values");
        }
    }
    Ok(history)
}

/// Returns the tables of `app` that a node reports to drivers, by name.
fn tables(node: &Node) -> Result<BTreeMap<String, Uuid>> {
    let query = "SELECT table_name, id FROM system_schema.tables WHERE keyspace_name = 'app'";
    let rows = node.client()?.rows_at(query, Consistency::One)?;
    let mut tables = BTreeMap::new();
    for row in 0..rows.count() {
        let is_new = tables.insert(rows.text(row, "table_name")?.to_owned(), rows.uuid(row, "id")?);
        ensure!(is_new.is_none(), "a table is listed twice");
    }
    Ok(tables)
}

fn assert_one_schema(cluster: &Cluster, ledgers: &[Ledger]) -> Result<()> {
    let views = cluster.nodes().iter().map(tables).collect::<Result<Vec<_>>>()?;
    let tables = &views[0];
    ensure!(views.iter().all(|view| view == tables), "the nodes report different tables");
    let ids: BTreeSet<_> = tables.values().collect();
    ensure!(ids.len() == tables.len(), "two tables share an id");
    for ledger in ledgers {
        let lost: Vec<_> = ledger.created.iter().filter(|it| !tables.contains_key(*it)).collect();
        ensure!(lost.is_empty(), "acknowledged tables are lost: {lost:?}");
        let back: Vec<_> = ledger.dropped.iter().filter(|it| tables.contains_key(*it)).collect();
        ensure!(back.is_empty(), "dropped tables are back: {back:?}");
    }
    let own: BTreeSet<_> = ledgers.iter().flat_map(|ledger| &ledger.tried).collect();
    let strange = tables.keys().find(|it| !own.contains(it) && !it.starts_with("shared_"));
    ensure!(strange.is_none(), "no client created {strange:?}");
    Ok(())
}

#[test]
fn without_a_majority_of_seeds_data_is_served_and_the_schema_cannot_change() -> Result<()> {
    let mut cluster = Cluster::builder("minority")
        .shipped_timeouts()
        .start_app(&["CREATE TABLE app.t (k int PRIMARY KEY, v text)"])?;
    cluster.node(1).kill()?;
    cluster.node(2).kill()?;
    let down = cluster.addresses().split_off(1);
    let mut client = cluster.node(0).client()?;
    for statement in
        ["CREATE TABLE app.u (k int PRIMARY KEY)", &simple_keyspace("other", 1), "DROP TABLE app.t"]
    {
        let refusal = client.refusal(statement)?;
        ensure!(refusal.message.contains("did not agree"), "{statement}: {refusal:?}");
        let names_seeds = down.iter().all(|node| refusal.message.contains(&node.to_string()));
        ensure!(names_seeds && !refusal.message.contains("StoreId"), "{refusal:?}");
        ensure!(refusal.message.contains("rows still work"), "{statement}: {refusal:?}");
    }
    client.run_at("INSERT INTO app.t (k, v) VALUES (1, 'x')", Consistency::One)?;
    let rows = client.rows_at("SELECT v FROM app.t WHERE k = 1", Consistency::One)?;
    assert_eq!(rows.texts("v")?, ["x"]);

    cluster.bring_up(1)?;
    cluster.define(&["CREATE TABLE app.u (k int PRIMARY KEY)"])?;
    cluster.finish()
}

/// Eight clients race to create each table. One succeeds, and the others get "already exists".
#[test]
fn a_table_is_created_once_however_many_ask_for_it() -> Result<()> {
    let cluster = Cluster::builder("race").start_app(&[])?;
    let nodes = cluster.addresses();
    let mut clients = (0..CLIENTS)
        .map(|client| Client::connect(nodes[client % nodes.len()]))
        .collect::<Result<Vec<_>>>()?;
    for name in 0..10 {
        let create = format!("CREATE TABLE app.race_{name} (k int PRIMARY KEY)");
        let replies = threads::each(&mut clients, |client| client.query(&create))?;
        let won = replies.iter().filter(|reply| matches!(reply, Reply::SchemaChange)).count();
        let lost = replies.iter().filter(|reply| is_already_exists(reply)).count();
        assert_eq!((won, lost), (1, CLIENTS - 1), "{replies:?}");
    }
    cluster.wait_schema()?;
    cluster.finish()
}

fn is_already_exists(reply: &Reply) -> bool {
    matches!(reply, Reply::Refused(refusal) if refusal.code == 0x2400)
}
