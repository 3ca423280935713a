//! Rotates the secret under load with the commands of the manual, and forgets each step once.

use std::fs;
use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::manual::Manual;
use harness::{Advice, Client, Cluster, Consistency, Terminal, admin, threads};

use super::shell::User;

const NODES: usize = 3;

/// The steps that every node needs.
const STEPS: [&str; 3] = ["starling secret add", "starling secret use", "starling secret remove"];

/// The fingerprints in the manual.
const NEW: &str = "7f3a09c1";
const OLD: &str = "52be6d40";

/// Longer than a node takes to close the connections of a removed secret.
const REVOKED_AFTER: Duration = Duration::from_secs(5);

struct Operator {
    user: User,
    manual: Manual,
    /// The address and the secret file of each node.
    nodes: Vec<(IpAddr, PathBuf)>,
}

#[test]
fn the_status_names_a_forgotten_node_and_no_step_cuts_it_off() -> Result<()> {
    let builder = Cluster::builder("rotation").nodes(NODES).secured();
    let mut cluster = builder.set("cluster.nodes_min=3").build()?;
    let (user, mut nodes) = (User::of(&cluster)?, Vec::new());
    for (index, address) in cluster.addresses().into_iter().enumerate() {
        let file = user.home.path().join(format!("secret{index}"));
        fs::copy(cluster.secret_file(), &file)?;
        fs::set_permissions(&file, fs::Permissions::from_mode(0o640))?;
        cluster.node(index).set(&format!("security.secret_file={}", file.display()));
        nodes.push((address, file));
    }
    cluster.bring_up_all()?;
    let role = "CREATE ROLE load WITH LOGIN = true AND SUPERUSER = true AND PASSWORD = 'p'";
    cluster.define_app(NODES, &["CREATE TABLE app.t (k int PRIMARY KEY, v int)", role])?;
    cluster.wait_alive()?;
    let operator = Operator { user, manual: Manual::read("docs/security.md")?, nodes };

    let rotate = || {
        for step in [None, Some(0), Some(1), Some(2)] {
            operator.rotate(step).with_context(|| format!("forgetting the step {step:?}"))?;
        }
        thread::sleep(REVOKED_AFTER);
        anyhow::Ok(())
    };
    threads::beside(|is_done| write_everywhere(&cluster.addresses(), is_done), rotate)?;
    assert_eq!(cluster.total(admin::DEATHS)?, 0);
    for (_, file) in &operator.nodes {
        assert_eq!(fs::metadata(file)?.permissions().mode() & 0o777, 0o640);
    }
    cluster.finish()
}

#[test]
fn a_lock_and_a_change_stream_survive_a_rotation() -> Result<()> {
    let cluster = Cluster::builder("rotated-commands")
        .nodes(1)
        .secured()
        .start_app(&["CREATE TABLE app.t (k text PRIMARY KEY) WITH cdc = true"])?;
    let (user, mut witness) = (User::of(&cluster)?, cluster.nodes()[0].client()?);
    witness.run("INSERT INTO app.t (k) VALUES ('before')")?;
    let start = |command: &str, rest: &str| {
        let line = format!("exec starling {command} --host $NODE --secret-file $SECRET {rest}");
        Terminal::start(&user.command(&line))
    };
    let mut changes = start("changes app.t", "--position-file position --snapshot")?;
    let mut lock = start("lock job", "--ttl 1h -- sh -c 'echo began; read -r line'")?;
    changes.expect("before")?;
    lock.expect("began")?;

    user.run(
        "old=$(starling secret id $SECRET) && new=$(starling secret new | starling secret add - \
         $SECRET) && starling secret use $new $SECRET --host $NODE && starling secret remove $old \
         $SECRET --host $NODE",
    )?;
    // The node closes all connections that have logged in with the old secret.
    witness.drain()?;
    let insert = "-e \"INSERT INTO app.t (k) VALUES ('afterwards')\"";
    start("shell", insert)?.finish()?;
    changes.expect("afterwards")?;
    // The lock is free only if its holder could log in again to release it.
    lock.type_in("\r")?;
    lock.finish()?;
    start("lock job", "--wait 0s -- true")?.finish()?;
    drop(changes);
    cluster.finish()
}

/// Writes through every node to all replicas, so that any broken link fails a request.
fn write_everywhere(nodes: &[IpAddr], is_done: &AtomicBool) -> Result<()> {
    let clients = nodes.iter().map(|node| Client::log_in(*node, "load", "p"));
    let (mut clients, mut key) = (clients.collect::<Result<Vec<_>>>()?, 0);
    while !is_done.load(Ordering::Relaxed) {
        for client in &mut clients {
            key += 1;
            client
                .run_at(&format!("INSERT INTO app.t (k, v) VALUES ({key}, 1)"), Consistency::All)?;
        }
        thread::sleep(Duration::from_millis(50));
    }
    ensure!(key > 30, "only {key} writes");
    Ok(())
}

impl Operator {
    /// Rotates the secret. The step with the number `forgotten` is at first left out on the node
    /// with that number.
    fn rotate(&self, forgotten: Option<usize>) -> Result<()> {
        let old = self.user.run(&self.on(0, "starling secret id"))?;
        self.user.run(&self.manual.command("starling secret new new.secret")?)?;
        let new = self.user.run("starling secret id new.secret && mv new.secret made")?;
        let line = |step: usize, node: usize| -> Result<String> {
            let line = self.manual.command(STEPS[step])?.replace("10.0.0.1", "$NODE");
            let line = line.replace(NEW, new.trim()).replace(OLD, old.trim());
            Ok(format!("cp made new.secret; {}", self.on(node, &line)))
        };
        for (step, command) in STEPS.iter().enumerate() {
            let skipped = forgotten.filter(|it| *it == step);
            for node in (0..NODES).filter(|node| Some(*node) != skipped) {
                self.user.run(&line(step, node)?)?;
            }
            if let Some(node) = skipped {
                self.expect_next(command, &[node])?;
                if step + 1 < STEPS.len() {
                    for early in 0..NODES {
                        self.user.refused(&line(step + 1, early)?, 1, "is unchanged")?;
                    }
                    let refusal = self.user.outcome(&line(step + 1, node + 1)?)?.stderr;
                    let status = Advice::find(&refusal, "secure status")?.to_string();
                    ensure!(self.user.run(&self.on(node + 1, &status))?.contains(command));
                    self.expect_next(command, &[node])?;
                }
                self.user.run(&line(step, node)?)?;
            }
            match STEPS.get(step + 1) {
                Some(next) => self.expect_next(next, &[0, 1, 2])?,
                None => self.expect_next("nothing; the cluster is secured", &[])?,
            }
        }
        self.user.run("rm -f new.secret made").map(drop)
    }

    /// Checks that the status of every node names `step` and exactly the nodes `behind`.
    fn expect_next(&self, step: &str, behind: &[usize]) -> Result<()> {
        for (asked, (address, _)) in self.nodes.iter().enumerate() {
            let status = format!("starling secure status --host {address}");
            let status = self.user.run(&self.on(asked, &status))?;
            let (_, next) = status.split_once("next: ").context("no next step")?;
            let is_named = |node: &usize| next.contains(&format!("{}:", self.nodes[*node].0));
            let named: Vec<_> = (0..NODES).filter(is_named).collect();
            ensure!(next.contains(step) && named == behind, "expected {step}: {status}");
        }
        Ok(())
    }

    /// Returns a command line as it runs on the machine of a node.
    fn on(&self, node: usize, line: &str) -> String {
        format!("STARLING_SECURITY__SECRET_FILE={} {line}", self.nodes[node].1.display())
    }
}
