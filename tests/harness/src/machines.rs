//! Several machines on one kernel. Each has its own network and mount namespace, the address
//! 10.0.0.N, and its own `/var/lib`. They are connected to each other and to nothing else.
//!
//! As under the systemd unit, `/var/lib/starling` is a mount of its own. The working directory
//! `/var/lib/home` is on another mount of the same file system.
//!
//! Invariant: no process and no namespace outlives its [`Machines`].

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufRead as _, BufReader};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::wait::{self, Outcome};
use crate::{Process, log, place};

/// The timeout of a command.
const LIMIT: Duration = Duration::from_mins(2);

/// Prepares a machine's files. `$0` is its directory, and `$1` the program under test.
const MOUNTS: &str = r#"mkdir -p "$0/bin" "$0/home" "$0/starling" && touch "$0/bin/starling" &&
    mount --bind "$1" "$0/bin/starling" && mount --bind "$0/starling" "$0/starling" &&
    mount --rbind "$0" /var/lib"#;

/// The machines of one test, by the last number of their address.
#[derive(Debug)]
pub struct Machines {
    services: BTreeMap<u8, Process>,
    /// The process that holds each machine's namespaces.
    holders: BTreeMap<u8, Process>,
    /// The process that holds the namespace of the bridge.
    switch: Process,
    directory: TempDir,
}

impl Machines {
    /// Creates the machines.
    ///
    /// # Errors
    /// If namespaces cannot be made. That requires root.
    pub fn new(numbers: &[u8]) -> Result<Self> {
        let directory = place::scratch("machines")?;
        let switch = hold("ip link add switch type bridge && ip link set switch up", &[])?;
        let (holders, services) = (BTreeMap::new(), BTreeMap::new());
        let mut machines = Self { services, holders, switch, directory };
        for &number in numbers {
            let holder = hold(MOUNTS, &[machines.files(number), place::binary()?])?;
            let cable = format!(
                "ip link add port{number} type veth peer name eth0 netns {} && \
                 ip link set port{number} master switch up",
                holder.id()
            );
            machines.holders.insert(number, holder);
            wait::output(&mut enter(&machines.switch, &cable), LIMIT)?;
            let address = format!(
                "ip link set lo up && ip address add 10.0.0.{number}/24 dev eth0 && \
                 ip link set eth0 up"
            );
            wait::output(&mut enter(&machines.holders[&number], &address), LIMIT)?;
        }
        Ok(machines)
    }

    /// Returns the directory that a machine sees as `/var/lib`.
    pub fn files(&self, machine: u8) -> PathBuf {
        self.directory.path().join(machine.to_string())
    }

    /// Runs a shell command on a machine.
    pub fn run(&self, machine: u8, line: &str) -> Result<Outcome> {
        wait::run(&mut self.shell(machine, line), LIMIT)
    }

    /// Like [`Self::run`], but requires success and returns the standard output.
    pub fn succeed(&self, machine: u8, line: &str) -> Result<String> {
        wait::output(&mut self.shell(machine, line), LIMIT)
    }

    /// Starts a machine's service, which is one command that runs until it is stopped.
    pub fn start(&mut self, machine: u8, line: &str) -> Result<()> {
        ensure!(!self.services.contains_key(&machine), "machine {machine} has a service");
        let log = File::options().append(true).create(true).open(self.log_path(machine))?;
        let mut command = self.shell(machine, &format!("exec {line}"));
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        self.services.insert(machine, Process(command.spawn()?));
        Ok(())
    }

    /// Sends a signal to a machine's service, and waits until it has exited.
    pub fn stop(&mut self, machine: u8, signal: Signal) -> Result<bool> {
        kill_process(Pid::from_child(self.services.get(&machine).context("no service")?), signal)?;
        self.wait_end(machine)
    }

    /// Waits until a machine's service has exited. Returns whether it has succeeded.
    pub fn wait_end(&mut self, machine: u8) -> Result<bool> {
        let mut service = self.services.remove(&machine).context("no service")?;
        Ok(service.wait_end(LIMIT)?.success())
    }

    /// Returns the output of all services that a machine has run.
    pub fn log(&self, machine: u8) -> String {
        fs::read_to_string(self.log_path(machine)).unwrap_or_default()
    }

    /// Prints the end of each service's log.
    pub fn report(&self) {
        for machine in self.holders.keys() {
            eprintln!("--- machine {machine} ---\n{}", log::tail(&self.log(*machine), 20));
        }
    }

    fn shell(&self, machine: u8, line: &str) -> Command {
        let line = format!("cd /var/lib/home && PATH=/var/lib/bin:$PATH && {line}");
        let mut command = enter(&self.holders[&machine], &line);
        command.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default());
        command.envs(place::LONG_TIMEOUTS);
        command
    }

    fn log_path(&self, machine: u8) -> PathBuf {
        self.files(machine).join("log")
    }
}

/// Makes new namespaces and runs a script in them. The returned process holds them until it is
/// killed or its standard input is closed.
fn hold(script: &str, arguments: &[PathBuf]) -> Result<Process> {
    let script = format!("{script} && echo ready && exec cat");
    let mut unshare = Command::new("unshare");
    unshare.args(["--net", "--mount", "sh", "-c", &script]).args(arguments);
    let mut holder = Process(unshare.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?);
    let mut line = String::new();
    BufReader::new(holder.stdout.take().context("a pipe")?).read_line(&mut line)?;
    ensure!(line == "ready\n", "cannot make namespaces; `make test-long` skips this test then");
    Ok(holder)
}

fn enter(holder: &Process, line: &str) -> Command {
    let mut command = Command::new("nsenter");
    command.args(["--target", &holder.id().to_string(), "--net", "--mount", "sh", "-c", line]);
    command
}
