//! The process that runs under a lock: its start, the signals that it gets, and its exit status.
//!
//! The command gets its own process group, so that signals also reach the processes that it starts.
//! If standard input is a terminal, it stays in this process's group instead, because only the
//! foreground group may read the terminal. Its descendants are then terminated one by one.

use std::ffi::{OsStr, OsString};
use std::fs;
use std::future::poll_fn;
use std::io::{self, IsTerminal as _};
use std::os::fd::OwnedFd;
use std::os::unix::process::ExitStatusExt as _;
use std::task::Poll;
use std::time::Duration;

use rustix::process::{
    Pid, PidfdFlags, Signal, kill_process, kill_process_group, pidfd_open, pidfd_send_signal,
};
use shell::common::access::PASSWORD_VARIABLE;
use tokio::process::{Child, Command};
use tokio::signal::unix::{self, SignalKind};
use tokio::time::timeout;

const FORWARDED: [Signal; 6] =
    [Signal::HUP, Signal::INT, Signal::QUIT, Signal::TERM, Signal::USR1, Signal::USR2];

/// A running command.
pub(super) struct Supervised {
    child: Child,
    pid: Pid,
    has_own_group: bool,
    listeners: Vec<(Signal, unix::Signal)>,
}

impl Supervised {
    /// Starts the command with the fencing token in its environment.
    pub(super) fn start(
        program: &OsStr,
        arguments: &[OsString],
        token: i64,
        withhold_password: bool,
    ) -> io::Result<Self> {
        // A signal that is ignored here, as under `nohup`, stays ignored in the command.
        let ignored = ignored_signals();
        let handled = FORWARDED.into_iter().filter(|it| ignored & (1 << (it.as_raw() - 1)) == 0);
        let listen = |it: Signal| Ok((it, unix::signal(SignalKind::from_raw(it.as_raw()))?));
        let listeners = handled.map(listen).collect::<io::Result<_>>()?;

        let has_own_group = !io::stdin().is_terminal();
        let mut command = Command::new(program);
        command.args(arguments).env("STARLING_TOKEN", token.to_string()).kill_on_drop(true);
        if withhold_password {
            command.env_remove(PASSWORD_VARIABLE);
        }
        if has_own_group {
            command.process_group(0);
        }
        let child = command.spawn()?;
        let pid = child.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        let pid = pid.expect("a child has an id until it is waited for");
        Ok(Self { child, pid, has_own_group, listeners })
    }

    /// Forwards signals until the command exits. Returns its exit status, which is 128 plus the
    /// number of the signal if one has ended it.
    pub(super) async fn wait(&mut self) -> io::Result<u8> {
        let status = loop {
            let signal = tokio::select! {
                status = self.child.wait() => break status?,
                signal = next_signal(&mut self.listeners) => signal,
            };
            // The terminal sends these two to the whole foreground group.
            if self.has_own_group || ![Signal::INT, Signal::QUIT].contains(&signal) {
                self.signal(signal);
            }
        };
        let code = status.code().or(status.signal().map(|signal| 128 + signal));
        Ok(code.and_then(|code| u8::try_from(code).ok()).unwrap_or(u8::MAX))
    }

    /// Sends SIGTERM, and SIGKILL to whatever is left when the command exits or `grace` has passed.
    pub(super) async fn terminate(&mut self, grace: Duration) -> io::Result<()> {
        // Once the command has exited, its children can no longer be found.
        let children = if self.has_own_group { Vec::new() } else { descendants(self.pid) };
        // An error means that the process has exited.
        let signal_children =
            |signal| children.iter().for_each(|it| _ = pidfd_send_signal(it, signal));
        self.signal(Signal::TERM);
        signal_children(Signal::TERM);
        let has_exited = timeout(grace, self.child.wait()).await.is_ok();
        signal_children(Signal::KILL);
        if !self.has_own_group && !has_exited {
            for late in descendants(self.pid) {
                _ = pidfd_send_signal(late, Signal::KILL);
            }
        }
        if self.has_own_group || !has_exited {
            self.signal(Signal::KILL);
        }
        self.child.wait().await.map(drop)
    }

    fn signal(&self, signal: Signal) {
        let send = if self.has_own_group { kill_process_group } else { kill_process };
        match send(self.pid, signal) {
            Ok(()) | Err(rustix::io::Errno::SRCH) => {}
            Err(error) => {
                shell::common::screen::note(&format!(
                    "warning: cannot signal the command: {error}"
                ));
            }
        }
    }
}

async fn next_signal(listeners: &mut [(Signal, unix::Signal)]) -> Signal {
    poll_fn(|context| {
        let mut listeners = listeners.iter_mut();
        let received = listeners.find_map(|(signal, listener)| {
            listener.poll_recv(context).is_ready().then_some(*signal)
        });
        received.map_or(Poll::Pending, Poll::Ready)
    })
    .await
}

/// Returns handles of all descendants of a process. A handle never refers to a later process that
/// reuses the id.
fn descendants(root: Pid) -> Vec<OwnedFd> {
    let with_parent = |entry: io::Result<fs::DirEntry>| {
        let stat = fs::read(entry.ok()?.path().join("stat")).ok()?;
        let stat = String::from_utf8_lossy(&stat);
        // The fields are: id (name) state parent. The name may contain anything.
        let parent = stat.rsplit_once(')')?.1.split_whitespace().nth(1)?;
        let pid = |text: &str| Pid::from_raw(text.parse().ok()?);
        Some((pid(stat.split_once(' ')?.0)?, pid(parent)?))
    };
    let mut others: Vec<_> =
        fs::read_dir("/proc").into_iter().flatten().filter_map(with_parent).collect();
    let mut found = vec![root];
    while let Some(at) = others.iter().position(|(_, parent)| found.contains(parent)) {
        found.push(others.swap_remove(at).0);
    }
    found[1..].iter().filter_map(|pid| pidfd_open(*pid, PidfdFlags::empty()).ok()).collect()
}

/// Returns the signals that this process ignores. Bit 0 stands for signal 1.
fn ignored_signals() -> u64 {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or(0)
}
