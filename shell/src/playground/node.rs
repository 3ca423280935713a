//! The processes of a playground.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use super::NodeError;
use super::plan::{NodeName, Plan};
use crate::common::screen::note;

/// The settings whose defaults a playground needs. The environment may have them for another node.
const FIXED_SETTINGS: &[&str] = &[
    "ADMIN__PORT",
    "CQL__PORT",
    "CQL__TLS_CERT",
    "CQL__TLS_CLIENT_CA",
    "CQL__TLS_KEY",
    "INTERNODE__PORT",
    "LISTEN__ADVERTISE",
    "NODE__LEAVE_ON_STOP",
    "NODE__NAME",
    "SECURITY__SECRET_FILE",
];

/// How long a node may take to stop after SIGTERM. Its own shutdown limit is 10 s.
const STOP_LIMIT: Duration = Duration::from_secs(15);
/// The polling interval.
const REST: Duration = Duration::from_millis(50);
/// How many log lines are shown for a node that exited.
const TAIL_LINES: usize = 10;

/// The state of a node's process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProcessState {
    Running,
    Paused,
    Stopped,
}

impl ProcessState {
    /// Returns the word for this state in messages.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Paused => "paused",
            Self::Stopped => "stopped",
        }
    }
}

/// The latest process of a node.
#[derive(Debug)]
struct Process {
    child: Child,
    is_paused: bool,
    /// Nodes reach each other if this number is equal. It outlasts a restart.
    side: usize,
}

impl Process {
    fn state(&mut self) -> ProcessState {
        match self.child.try_wait() {
            Ok(None) if self.is_paused => ProcessState::Paused,
            Ok(None) => ProcessState::Running,
            Ok(Some(_)) | Err(_) => ProcessState::Stopped,
        }
    }

    /// Sends a signal, unless the process has exited: its id may then belong to another process.
    fn signal(&mut self, signal: Signal) -> io::Result<()> {
        if self.state() == ProcessState::Stopped {
            return Ok(());
        }
        let pid = Pid::from_child(&self.child);
        kill_process(pid, signal)?;
        if signal == Signal::TERM && self.is_paused {
            // A paused process handles SIGTERM only after it continues.
            kill_process(pid, Signal::CONT)?;
        }
        self.is_paused = signal == Signal::STOP;
        Ok(())
    }
}

/// The processes, in the order of the nodes. Dropping this value stops them.
#[derive(Debug, Default)]
pub(super) struct Nodes(Vec<Process>);

impl Nodes {
    /// Returns the number of nodes, including those that are stopped.
    pub(super) fn count(&self) -> usize {
        self.0.len()
    }

    /// Starts a node that is stopped, or the next new one.
    pub(super) fn start(&mut self, plan: &Plan, index: usize) -> io::Result<()> {
        let log = File::options().append(true).create(true).open(plan.log(index))?;
        let mut command = Command::new(std::env::current_exe()?);
        command.args(plan.arguments(index)).process_group(0);
        for setting in FIXED_SETTINGS {
            command.env_remove(format!("STARLING_{setting}"));
        }
        command.stdin(Stdio::piped()).stdout(log.try_clone()?).stderr(log);
        // A node is added only while all are on one side.
        let side = self.0.get(index).or(self.0.first()).map_or(0, |process| process.side);
        let process = Process { child: command.spawn()?, is_paused: false, side };
        match self.0.get_mut(index) {
            Some(stopped) => *stopped = process,
            None => self.0.push(process),
        }
        self.send_cuts(plan)
    }

    /// Records that these nodes reach only each other.
    pub(super) fn move_to_new_side(&mut self, nodes: &[NodeName]) {
        let side = self.0.iter().map(|process| process.side + 1).max().unwrap_or_default();
        for node in nodes {
            self.0[node.index].side = side;
        }
    }

    /// Returns the nodes from which a node is cut off.
    pub(super) fn cut_from(&self, plan: &Plan, index: usize) -> Vec<NodeName> {
        let others = (0..self.count()).filter(|other| self.0[*other].side != self.0[index].side);
        others.map(|other| plan.node(other)).collect()
    }

    /// Sends each running node the addresses that it cannot reach. A paused node gets none, because
    /// its pipe could fill up.
    pub(super) fn send_cuts(&mut self, plan: &Plan) -> io::Result<()> {
        for index in 0..self.count() {
            let cut = self.cut_from(plan, index);
            let addresses: Vec<_> = cut.iter().map(|node| node.address.to_string()).collect();
            if self.state(index) == ProcessState::Running
                && let Some(input) = &mut self.0[index].child.stdin
                && let Err(error) = writeln!(input, "{}", addresses.join(" "))
                // The process may have just exited.
                && error.kind() != io::ErrorKind::BrokenPipe
            {
                return Err(error);
            }
        }
        Ok(())
    }

    /// Returns the state of a node's process.
    pub(super) fn state(&mut self, index: usize) -> ProcessState {
        self.0.get_mut(index).map_or(ProcessState::Stopped, Process::state)
    }

    /// Returns the id of a node's process, unless it has exited.
    pub(super) fn pid(&mut self, index: usize) -> Option<u32> {
        (self.state(index) != ProcessState::Stopped).then(|| self.0[index].child.id())
    }

    /// Sends a signal to a node's process, if it has one.
    pub(super) fn signal(&mut self, index: usize, signal: Signal) -> io::Result<()> {
        self.0[index].signal(signal)
    }

    /// Fails with the end of its log if a node has exited.
    pub(super) fn check(&mut self, plan: &Plan, index: usize) -> Result<(), NodeError> {
        let Some(status) = self.0[index].child.try_wait()? else { return Ok(()) };
        let log = plan.log(index);
        Err(NodeError::Exited { node: plan.node(index), status, tail: tail(&log), log })
    }

    /// Sends SIGTERM to all nodes, waits, and kills those that do not exit in time.
    pub(super) fn stop(&mut self) {
        for process in &mut self.0 {
            if let Err(error) = process.signal(Signal::TERM) {
                note(&format!("cannot stop process {}: {error}", process.child.id()));
            }
        }
        let mut rested = Duration::ZERO;
        loop {
            self.0.retain_mut(|process| process.state() != ProcessState::Stopped);
            if self.0.is_empty() || rested >= STOP_LIMIT {
                break;
            }
            sleep(REST);
            rested += REST;
        }
        for Process { mut child, .. } in self.0.drain(..) {
            note(&format!("process {} did not stop in time; killing it", child.id()));
            if let Err(error) = child.kill().and_then(|()| child.wait().map(drop)) {
                note(&format!("process {} may still be running: {error}", child.id()));
            }
        }
    }

    /// Leaves the nodes running, and returns instructions for stopping them. Paused nodes are
    /// resumed, because no shell could resume them later. Closing their input ends all cuts.
    pub(super) fn detach(&mut self, plan: &Plan) -> String {
        if !self.cut_from(plan, 0).is_empty() {
            note("warning: the network heals now, because a cut ends with its playground's shell");
        }
        let mut ids = Vec::new();
        let mut first = None;
        for (index, mut process) in self.0.drain(..).enumerate() {
            if process.state() == ProcessState::Stopped {
                continue;
            }
            if let Err(error) = process.signal(Signal::CONT) {
                note(&format!("cannot resume process {}: {error}", process.child.id()));
            }
            ids.push(process.child.id().to_string());
            first.get_or_insert(plan.node(index).address);
        }
        let dir = plan.dir.display();
        let Some(first) = first else { return format!("no node is running; logs are in {dir}") };
        format!(
            "the nodes are left running; logs are in {dir}\n  shell: starling shell {first}\n  \
             stop:  kill {}",
            ids.join(" ")
        )
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        self.stop();
    }
}

/// The last lines of a log.
fn tail(path: &Path) -> String {
    let bytes = fs::read(path).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let lines: Vec<_> = text.lines().collect();
    lines[lines.len().saturating_sub(TAIL_LINES)..].join("\n")
}
