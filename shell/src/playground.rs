//! `starling playground`: runs a real cluster on one machine and opens a shell on it.
//!
//! The nodes are child processes of this binary on 127.0.0.1, 127.0.0.2, and so on. Each has a
//! separate process group, so that Ctrl-C at the terminal reaches only the shell.
//!
//! Invariant: unless `--detach` is given, the playground stops its nodes when it ends, whether by
//! shell exit, error, SIGTERM or SIGHUP.

mod node;
mod place;
mod tour;

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};
use tokio::runtime::Runtime;
use tokio::signal::unix::{SignalKind, signal};

use crate::Exit;
use crate::access::Access;
use crate::causal::CONTEXTS_MAX;
use crate::execute::{Options, Shell, ShellError};
use crate::print::Format;
use crate::repl::{CQL_PORT, Repl, ended, interruptible};
use crate::screen::{Screen, note};

use node::{Nodes, Plan};
use place::PlaceError;

/// `starling playground`.
#[derive(Debug, Clone, clap::Args)]
pub struct PlaygroundArgs {
    /// Number of nodes.
    #[arg(long, default_value = "3", value_parser = clap::value_parser!(u8).range(1..=16))]
    nodes: u8,
    /// Directory for the nodes' data and logs [default:
    /// `~/.local/share/starling/playground-NODES`].
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Statements to run instead of opening a shell; may be repeated.
    #[arg(short, value_name = "STATEMENT")]
    execute: Vec<String>,
    /// Leave the nodes running and print how to stop them.
    #[arg(long)]
    detach: bool,
    /// Default handling of concurrent writes for new tables.
    #[arg(long, value_enum, default_value = "siblings")]
    conflict: Conflict,
    /// Output format.
    #[arg(long, value_enum, default_value = "table")]
    format: Format,
}

/// How a table handles concurrent writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Conflict {
    /// Keep them as siblings until a client reads them and writes again.
    Siblings,
    /// Last write wins.
    Lww,
}

/// Why the playground failed.
#[derive(Debug, thiserror::Error)]
enum PlaygroundError {
    /// Its directory or addresses cannot be used.
    #[error(transparent)]
    Place(#[from] PlaceError),
    /// A node exited before it was ready.
    #[error("{node} exited with {status}; the end of {log}:\n{tail}", log = log.display())]
    Ended {
        /// The node's address.
        node: String,
        /// Its exit status.
        status: String,
        /// Its log file.
        log: PathBuf,
        /// The last lines of the log.
        tail: String,
    },
    /// The nodes did not become ready in time.
    #[error("not ready within {limit:?}: {why}; logs are in {dir}", dir = dir.display())]
    NotReady {
        /// The timeout.
        limit: Duration,
        /// The reason that a node gave.
        why: String,
        /// Where the logs are.
        dir: PathBuf,
    },
    /// The shell failed.
    #[error(transparent)]
    Shell(#[from] ShellError),
    /// A process or file operation failed.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// How long the nodes may take to become ready, allowing for a busy machine.
const READY_LIMIT: Duration = Duration::from_mins(2);
/// The polling interval.
const REST: Duration = Duration::from_millis(100);

/// Runs `starling playground`; `version` is that of this program.
pub fn playground(args: &PlaygroundArgs, version: &str) -> Exit {
    match run(args, version) {
        Ok(()) => Exit::Done,
        Err(PlaygroundError::Shell(error)) => ended(Err(error)),
        Err(error) => {
            note(&error.to_string());
            Exit::Failed
        }
    }
}

fn run(args: &PlaygroundArgs, version: &str) -> Result<(), PlaygroundError> {
    let runtime = Runtime::new()?;
    let addresses = place::addresses(args.nodes);
    let dir = place::prepare(args.dir.as_deref(), args.nodes)?;
    place::check_ports(&addresses)?;
    note(&format!("the playground is in {}", dir.display()));
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    let plan = Plan { dir, addresses, conflict: args.conflict, processors };
    let nodes = Arc::new(Mutex::new(Nodes::default()));
    runtime.spawn(stop_on_signal(Arc::clone(&nodes)));
    locked(&nodes).start(&plan)?;
    runtime.block_on(interruptible(wait_ready(&nodes, &plan)))??;

    let hosts: Vec<_> = plan.addresses.iter().map(|it| format!("{it}:{CQL_PORT}")).collect();
    let options = Options {
        version: version.to_owned(),
        format: args.format,
        has_colours: true,
        access: Access::default(),
        keyspace: None,
        contexts_max: CONTEXTS_MAX,
    };
    let mut shell = runtime.block_on(interruptible(Shell::connect(&hosts, options)))?;
    let mut talk = Repl::new(&runtime, &mut shell);
    if args.detach {
        if !args.execute.is_empty() {
            talk.statements_or_input(&args.execute)?;
        }
        note(&locked(&nodes).detach(&plan));
        return Ok(());
    }
    if args.execute.is_empty() && Screen::new().is_terminal() {
        note(&tour::banner(args.nodes));
    }
    let outcome = talk.statements_or_input(&args.execute);
    locked(&nodes).stop();
    Ok(outcome?)
}

/// Waits until every node is ready.
async fn wait_ready(
    nodes: &Mutex<Nodes>,
    plan: &Plan,
) -> Result<Result<(), PlaygroundError>, ShellError> {
    let progress = progress(plan.addresses.len());
    let agent = node::agent();
    let mut rested = Duration::ZERO;
    loop {
        if let Err(error) = locked(nodes).check(plan) {
            return Ok(Err(error));
        }
        let waiting = node::waiting(&agent, &plan.addresses);
        progress.set_position((plan.addresses.len() - waiting.len()) as u64);
        let Some(why) = waiting.first() else {
            progress.finish_and_clear();
            return Ok(Ok(()));
        };
        progress.set_message(why.clone());
        if rested >= READY_LIMIT {
            let (why, dir) = (why.clone(), plan.dir.clone());
            return Ok(Err(PlaygroundError::NotReady { limit: READY_LIMIT, why, dir }));
        }
        tokio::time::sleep(REST).await;
        rested += REST;
    }
}

/// Creates a startup progress line. It is hidden if there is no terminal.
fn progress(nodes: usize) -> ProgressBar {
    let bar = ProgressBar::new(nodes as u64);
    let style = ProgressStyle::with_template("{spinner} {pos} of {len} nodes are ready  {msg}")
        .expect("the template is well formed");
    bar.set_style(style);
    bar.enable_steady_tick(REST);
    bar
}

/// Stops the nodes and exits on SIGTERM or SIGHUP.
async fn stop_on_signal(nodes: Arc<Mutex<Nodes>>) -> io::Result<()> {
    let mut end = signal(SignalKind::terminate())?;
    let mut hang_up = signal(SignalKind::hangup())?;
    tokio::select! {
        biased;
        _ = end.recv() => {}
        _ = hang_up.recv() => {}
    }
    locked(&nodes).stop();
    std::process::exit(Exit::Failed.code().into());
}

fn locked(nodes: &Mutex<Nodes>) -> MutexGuard<'_, Nodes> {
    nodes.lock().unwrap_or_else(PoisonError::into_inner)
}
