//! `starling clone`, with the commands of its page in the manual.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use harness::cluster::{Builder, settle};
use harness::commands::{starling, succeed};
use harness::manual::Manual;
use harness::{Advice, Cluster, Consistency, Node, place};

const TABLES: [&str; 3] = [
    "CREATE TABLE app.t (k int PRIMARY KEY, v int) WITH conflict = 'merge' AND cdc = true",
    "CREATE INDEX ON app.t (v)",
    "CREATE TABLE app.sums (k int PRIMARY KEY, n counter)",
];

/// The manual's commands, for the addresses of two test clusters.
struct Commands {
    plan: String,
    apply: String,
}

impl Commands {
    fn new(source: &Cluster, clone: &Cluster, file: &Path) -> Result<Self> {
        let manual = Manual::read("docs/how-to/clone.md")?;
        let file = file.to_string_lossy();
        let mut plan = manual.command("starling clone plan")?.replace("staging.plan", &file);
        for (network, cluster) in [("10.0.0", source), ("10.9.0", clone)] {
            for (address, number) in cluster.addresses().iter().zip(1..) {
                plan = plan.replace(&format!("{network}.{number}"), &address.to_string());
            }
        }
        let apply = manual.command("starling clone apply")?.replace("staging.plan", &file);
        Ok(Self { plan, apply })
    }
}

fn with_words<T>(line: &str, node: &Node, run: impl Fn(&[&str]) -> T) -> T {
    let line = line.replace("/var/lib/starling", &node.data_dir().to_string_lossy());
    run(&line.split(' ').skip(1).collect::<Vec<_>>())
}

fn expect_failure(line: &str, node: &Node, why: &str) -> Result<()> {
    let outcome = with_words(line, node, starling)?;
    ensure!(outcome.status.code() == Some(1) && outcome.stderr.contains(why), "{outcome:?}");
    Ok(())
}

fn expect_refused_start(node: &mut Node, why: &str) -> Result<()> {
    node.start()?;
    node.expect_exit(why, 1)
}

/// A refused handshake is a warning, so the check of the logs finds any contact between clusters.
fn builder(name: &str) -> Builder {
    Cluster::builder(name).set("cluster.partitions=4")
}

fn copy(from: &Node, to: &Node) -> Result<()> {
    ensure!(
        Command::new("cp").arg("-a").args([from.data_dir(), to.data_dir()]).status()?.success()
    );
    Ok(())
}

fn rows(node: &Node, query: &str) -> Result<Vec<String>> {
    settle(query, || node.client()?.rows_at(query, Consistency::All)?.sorted())
}

fn start(cluster: &mut Cluster) -> Result<()> {
    cluster.bring_up_all()?;
    cluster.nodes().iter().try_for_each(|node| rows(node, "SELECT k FROM app.t").map(drop))
}

fn write(node: &Node, key: usize) -> Result<()> {
    let mut client = node.client()?;
    client.run(&format!("INSERT INTO app.t (k, v) VALUES ({key}, 7) IF NOT EXISTS"))?;
    client.run(&format!("UPDATE app.sums SET n = n + {key} WHERE k = 0"))
}

/// Clones three copies of which the last has the newest metadata, with an operator's mistakes.
fn make_clone(source: &Cluster, clone: &mut Cluster, home: &Path) -> Result<Commands> {
    let old = source.addresses()[2].to_string();
    let new = clone.addresses()[2].to_string();
    let early = Commands::new(source, clone, &home.join("early"))?;
    let subset = early.plan.replace(&format!(" --node {old}={new}"), "");
    expect_failure(&subset, clone.node(0), "has all nodes of its source")?;
    expect_failure(&early.plan.replace(&new, &old), clone.node(0), "belongs to the source")?;
    with_words(&early.plan, clone.node(0), succeed)?;
    with_words(&early.apply, clone.node(0), succeed)?;
    expect_failure(&early.apply, &source.nodes()[0], "is in use by")?;
    expect_failure(&early.apply, clone.node(2), "newer metadata than the plan")?;

    let commands = Commands::new(source, clone, &home.join("plan"))?;
    let apply = Advice::find(&with_words(&commands.plan, clone.node(2), succeed)?, "clone apply")?;
    let obstacle = clone.node(1).data_dir().join("identity.new");
    fs::create_dir(&obstacle)?;
    expect_failure(&commands.apply, clone.node(1), "identity.new")?;
    fs::remove_dir(obstacle)?;
    expect_refused_start(clone.node(1), "was interrupted")?;
    for node in clone.nodes() {
        apply.clone().fill("DIR", node.data_dir().display()).follow()?;
    }
    Ok(commands)
}

/// Starts the clone with a seed at the address of a node of its source, which is stopped meanwhile.
fn start_with_recycled_seed(source: &mut Cluster, clone: &mut Cluster) -> Result<()> {
    let seed = |cluster: &Cluster| format!("{}:{}", cluster.addresses()[2], place::INTERNODE_PORT);
    let own = seed(clone);
    source.node(2).stop()?;
    clone.node(1).replace_seed(2, &seed(source));
    expect_refused_start(clone.node(1), "belongs to its source")?;
    let refusal = clone.node(1).log()?;
    fs::remove_file(refusal.rsplit("remove ").next().unwrap_or_default().trim())?;
    start(clone)?;
    // Only the first start checks the seeds.
    clone.node(0).stop()?;
    clone.node(0).replace_seed(2, &seed(source));
    start(clone)?;
    clone.kill_all()?;
    // Without its metadata, a clone could not tell its source from its own cluster.
    let node = clone.node(0);
    node.back_up()?;
    fs::remove_dir_all(node.data_dir().join("rows"))?;
    expect_refused_start(node, "belongs to its source")?;
    node.go_back()?;
    (0..2).for_each(|node| clone.node(node).replace_seed(2, &own));
    start(source)
}

#[test]
fn a_clone_runs_beside_its_source_with_the_same_secret() -> Result<()> {
    let home = place::scratch("clone-plans")?;
    let mut source = builder("clone-source").secured().start_app(&TABLES)?;
    let mut clone = builder("clone").build()?;
    (0..3).for_each(|node| clone.node(node).use_secret(source.secret()));
    // The first copy has a stop record. The others have hints, more rows and a newer schema.
    write(source.node(0), 1)?;
    source.node(0).stop()?;
    copy(source.node(0), clone.node(0))?;
    source.wait_alive()?;
    write(source.node(1), 2)?;
    source.define(&["CREATE TABLE app.late (k int PRIMARY KEY)"])?;
    source.node(1).client()?.run("INSERT INTO app.late (k) VALUES (1)")?;
    source.kill_all()?;
    (1..3).try_for_each(|node| copy(source.node(node), clone.node(node)))?;
    start(&mut source)?;

    let commands = make_clone(&source, &mut clone, home.path())?;
    start_with_recycled_seed(&mut source, &mut clone)?;
    start(&mut clone)?;
    assert_eq!(rows(clone.node(0), "SELECT k FROM app.late")?, ["1"]);
    clone.define(&["TRUNCATE app.late"])?;
    for (cluster, key) in [(&source, 3), (&clone, 4)] {
        write(&cluster.nodes()[0], key)?;
        cluster.define(&[&format!("CREATE TABLE app.only{key} (k int PRIMARY KEY)")])?;
    }
    // An ordinary copy would now take the place of its original.
    source.node(0).stop()?;
    clone.kill_all()?;
    with_words(&commands.apply, clone.node(0), succeed)?;
    start(&mut clone)?;
    start(&mut source)?;

    for (cluster, key, late) in [(&source, 3, 1), (&clone, 4, 0)] {
        for node in cluster.nodes() {
            assert_eq!(
                rows(node, "SELECT k FROM app.t WHERE v = 7")?,
                ["1", "2", &key.to_string()]
            );
            assert_eq!(rows(node, "SELECT n FROM app.sums")?, [(3 + key).to_string()]);
            assert_eq!(rows(node, "SELECT k FROM app.late")?.len(), late);
            let tables = rows(node, "SELECT table_name FROM system_schema.tables")?.concat();
            assert_eq!(["only3", "only4"].map(|it| tables.contains(it)), [key == 3, key == 4]);
        }
    }
    clone.finish()?;
    source.finish()
}
