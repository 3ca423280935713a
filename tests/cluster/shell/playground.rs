//! `\node`: controlling the nodes of a playground from its shell.

use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use harness::commands::{LIMIT, rows};
use harness::place::{self, Network};
use harness::prompt::{DRAWN, PROMPT, ask};
use harness::terminal::CTRL_D;
use harness::{Terminal, wait};

/// The interactive shell of a playground.
pub(super) struct Playground(Option<Terminal>);

impl Playground {
    /// Runs `command`, which opens a playground. Returns the output before the first prompt too.
    pub(super) fn open(command: &Command) -> Result<(Self, String)> {
        let mut playground = Self(Some(Terminal::start(command)?));
        let greeting = playground.terminal().expect(PROMPT)?;
        playground.terminal().expect(DRAWN)?;
        Ok((playground, greeting))
    }

    /// Enters a line and returns its output.
    pub(super) fn ask(&mut self, line: &str) -> Result<String> {
        ask(self.terminal(), line)
    }

    /// Leaves the shell, which must succeed.
    pub(super) fn close(mut self) -> Result<()> {
        self.terminal().type_in(CTRL_D)?;
        self.0.take().map_or(Ok(()), Terminal::finish)
    }

    fn expect(&mut self, line: &str, wanted: &str) -> Result<String> {
        let seen = self.ask(line)?;
        ensure!(seen.contains(wanted), "{line}: no {wanted:?} in {seen}");
        Ok(seen)
    }

    /// Returns one column of `\node`.
    fn column(&mut self, place: usize) -> Result<Vec<String>> {
        let listed = self.ask("\\node")?;
        let cells = listed.lines().filter_map(|line| line.split('|').nth(place));
        Ok(cells.skip(1).map(|cell| cell.trim().to_owned()).collect())
    }

    fn terminal(&mut self) -> &mut Terminal {
        self.0.as_mut().expect("only `close` takes the terminal")
    }
}

impl Drop for Playground {
    /// After a failure, lets the playground stop its nodes. Killing it would leave them running.
    fn drop(&mut self) {
        if let Some(terminal) = &mut self.0 {
            let _ = Command::new("kill").arg(terminal.process_id().to_string()).status();
            let _ = terminal.wait_end();
        }
    }
}

const STATE: usize = 2;
const PID: usize = 5;
const CUT_FROM: usize = 7;

fn command(directory: &Path, network: &Network) -> Result<Command> {
    let mut command = Command::new(place::binary()?);
    command.args(["playground", "--listen", &network.address(0).to_string(), "--dir"]);
    command.arg(directory.join("nodes")).env("HOME", directory).envs(place::LONG_TIMEOUTS);
    Ok(command)
}

#[test]
fn nodes_are_stopped_paused_wiped_and_added_while_the_shell_keeps_working() -> Result<()> {
    let (network, directory) = (Network::take()?, place::scratch("node-commands")?);
    let (mut shell, greeting) = Playground::open(&command(directory.path(), &network)?)?;
    ensure!(greeting.contains("\\node") && greeting.contains("docs/tutorial.md"), "{greeting}");
    let keyspace = "CREATE KEYSPACE k WITH replication = \
                    {'class': 'SimpleStrategy', 'replication_factor': 3};";
    for statement in [keyspace, "USE k;", "CREATE TABLE t (k int PRIMARY KEY, v text);"] {
        shell.expect(statement, "(done")?;
    }
    let write = |value: &str| format!("INSERT INTO t (k, v) VALUES (1, '{value}');");
    let moved = |node| format!("the shell is now connected to {}:9042", network.address(node));

    // The shell leaves the node that it stops, and keeps its keyspace and contexts.
    shell.expect(&write("first"), "(done")?;
    shell.expect("\\node stop 1", &moved(1))?;
    shell.expect(&write("second"), "(done")?;
    shell.expect("SELECT * FROM t WHERE k = 1 USING CONSISTENCY ALL;", "navailable")?;
    assert_eq!(shell.column(STATE)?, ["stopped", "up", "up"]);
    for (line, error) in [
        ("\\node kill 1", "is already stopped"),
        ("\\node resume 1", "is stopped: run \\node start 1"),
        ("\\node start 2", "is already running"),
        ("\\node wipe 2", "is stopped: run \\node start 1"),
        ("\\node add", "is stopped: run \\node start 1"),
        ("\\node stop 0", "there is no node 0"),
        ("\\node stop 4", "the nodes are numbered from 1 to 3"),
    ] {
        shell.expect(line, error)?;
    }
    shell.expect("\\node start 1", "it is up")?;

    shell.expect("\\node pause 2", "the cluster sees it down")?;
    shell.expect(&write("third"), "(done")?;
    shell.expect("\\node start 2", "is paused: run \\node resume 2")?;
    shell.expect("\\node resume 2", "it is up")?;
    let seen = shell.expect("SELECT v FROM t WHERE k = 1 USING CONSISTENCY ALL;", "third")?;
    ensure!(seen.contains("(1 row"), "{seen}");

    // After two wiped seeds, a node can join only if their votes were restored.
    shell.expect("\\node wipe 2", "refilled")?;
    shell.expect("\\node wipe 3", "refilled")?;
    shell.expect("\\node add", "added node 4")?;
    shell.expect("\\node pause 4", "the cluster sees it down")?;
    assert_eq!(shell.column(STATE)?, ["up", "up", "up", "paused"]);
    let pids = shell.column(PID)?;
    shell.close()?;
    for (node, pid) in pids.iter().enumerate() {
        ensure!(!Path::new("/proc").join(pid).exists(), "process {pid} is left");
        TcpListener::bind((network.address(node), place::CQL_PORT))?;
    }

    // The same command opens all four nodes again.
    let mut again = command(directory.path(), &network)?;
    again.args(["--format", "json", "-e", "\\node", "-e", "SELECT v FROM k.t WHERE k = 1"]);
    let outcome = wait::run(&mut again, LIMIT)?;
    ensure!(outcome.status.success(), "{}", outcome.stderr);
    assert_eq!(rows(&outcome.stdout, "state"), ["up"; 4]);
    assert_eq!(rows(&outcome.stdout, "partitions"), [64; 4]);
    assert_eq!(rows(&outcome.stdout, "v"), ["third"]);
    Ok(())
}

#[test]
fn a_cut_outlasts_a_restart_and_ends_with_heal() -> Result<()> {
    let network = Network::take()?;
    let directory = place::scratch("cuts")?;
    let (mut shell, _) = Playground::open(&command(directory.path(), &network)?)?;
    let keyspace = "CREATE KEYSPACE k WITH replication = \
                    {'class': 'SimpleStrategy', 'replication_factor': 3};";
    let moved = format!("connected to {}:9042", network.address(2));
    let read_all = "SELECT * FROM k.t WHERE k = 1 USING CONSISTENCY ALL;";
    for (line, wanted) in [
        (keyspace, "(done"),
        ("CREATE TABLE k.t (k int PRIMARY KEY);", "(done"),
        ("\\node cut 1 4", "there is no node 4"),
        ("\\node cut 1 2 3", "no node is left for the other side"),
        ("\\node heal", "nothing was cut"),
        ("\\node cut 3 1 3", "cut nodes 1, 3 off from node 2;"),
        ("INSERT INTO k.t (k) VALUES (1);", "(done"),
        ("CREATE TYPE k.point (x int);", "no confirmation from"),
        ("\\node add", "run \\node heal"),
        ("\\node wipe 2", "run \\node heal"),
        ("\\node stop 1", &moved),
        ("\\node start 1", "it is up"),
        ("\\node roots", "these Merkle roots differ"),
        (read_all, "3 replicas required, 2 alive"),
    ] {
        shell.expect(line, wanted)?;
    }
    assert_eq!(shell.column(CUT_FROM)?, ["2", "1, 3", "2"]);
    shell.expect("\\node heal", "healed the network")?;
    assert_eq!(shell.column(CUT_FROM)?, [""; 3]);
    shell.expect(read_all, "(1 row")?;
    wait::until_ok("equal roots", LIMIT, || shell.expect("\\node roots", "replicas agree"))?;
    shell.close()
}

#[test]
fn the_shell_outlives_all_nodes() -> Result<()> {
    let (network, directory) = (Network::take()?, place::scratch("all-nodes")?);
    let (mut shell, _) = Playground::open(command(directory.path(), &network)?.arg("--nodes=2"))?;
    shell.expect("\\node wipe 1", "is the only seed")?;
    shell.expect("\\node kill 2", "the cluster sees it down")?;
    shell.expect("\\node kill 1", "no node is running")?;
    shell.expect("\\node start 1", "not ready until a second node runs")?;
    assert_eq!(shell.column(STATE)?, ["not ready", "stopped"]);
    shell.expect("\\node start 2", "it is up")?;
    shell.expect("SELECT key FROM system.local;", "(1 row")?;
    shell.close()
}

#[test]
fn the_variables_of_commands_containers_and_other_nodes_do_not_stop_it() -> Result<()> {
    let (network, directory) = (Network::take()?, place::scratch("exported")?);
    // These are all our variables with single underscores, which are not settings.
    let mut grep = Command::new("grep");
    grep.args(["-rohwIE", "STARLING(_[A-Z]+)+"]).current_dir(place::repository());
    grep.args("Makefile README.md docker docs driver package shell starling tools".split(' '));
    let names = wait::run(&mut grep, LIMIT)?.stdout;
    ensure!(names.contains("STARLING_IMAGE") && names.contains("STARLING_TOKEN"), "{names}");

    let (mut playground, other) = (command(directory.path(), &network)?, network.address(1));
    playground.envs(names.lines().map(|name| (name, "1"))).envs([
        ("STARLING_CLUSTER__NODES_MIN", "5"),
        ("STARLING_CLUSTER__SEEDS", &format!("{other}:7000")),
        ("STARLING_CQL__PORT", "9043"),
        ("STARLING_CQL__TLS_CLIENT_CA", "absent"),
        ("STARLING_LISTEN__ADVERTISE", &other.to_string()),
        ("STARLING_SECURITY__SECRET_FILE", "absent"),
    ]);
    playground.args(["--nodes=1", "--format=json", "--execute", "SELECT key FROM system.local"]);
    let outcome = wait::run(&mut playground, LIMIT)?;
    assert_eq!(rows(&outcome.stdout, "key"), ["local"], "{outcome:?}");
    Ok(())
}
