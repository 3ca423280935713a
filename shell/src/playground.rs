//! `starling playground`: runs a real cluster on one machine and opens a shell on it.
//!
//! The nodes are child processes of this binary on 127.0.0.1, 127.0.0.2, and so on. Each has a
//! separate process group, so that Ctrl-C at the terminal reaches only the shell.
//!
//! The shell's `\node` commands stop, start, add and cut off nodes ([`control`]).
//!
//! Invariant: unless `--detach` is given, the playground stops its nodes when it ends, whether by
//! shell exit, error, SIGTERM or SIGHUP.

pub(crate) mod control;
mod node;
mod place;
mod plan;
mod probe;
mod tour;

use std::io;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};
use tokio::runtime::Runtime;
use tokio::signal::unix::{SignalKind, signal};
use types::Consistency;

use crate::Exit;
use crate::causal::CONTEXTS_MAX;
use crate::common::access::Access;
use crate::common::host::CQL_PORT;
use crate::common::print::Format;
use crate::common::screen::{Screen, note};
use crate::execute::{Options, Shell, ShellError};
use crate::repl::{Repl, ended, interruptible};

use control::{NodeError, Playground};
use place::PlaceError;
use plan::Plan;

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
    /// The loopback address of the first node. The other nodes take the following addresses.
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1", value_parser = place::first_address)]
    listen: Ipv4Addr,
    /// Statements to run instead of opening a shell; may be repeated.
    #[arg(short, long, value_name = "STATEMENT")]
    execute: Vec<String>,
    /// Leave the nodes running and print how to stop them.
    #[arg(long)]
    detach: bool,
    /// Default handling of concurrent writes for new tables, which otherwise keep siblings.
    #[arg(long, value_enum)]
    conflict: Option<Conflict>,
    /// Output format.
    #[arg(long, value_enum, default_value = "table")]
    format: Format,
}

/// How a table handles concurrent writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Conflict {
    /// Keep them as siblings until a client reads them and writes again.
    Siblings,
    /// Merge them cell by cell, ordered by causality.
    Merge,
    /// Last write wins.
    Lww,
}

/// Why the playground failed.
#[derive(Debug, thiserror::Error)]
enum PlaygroundError {
    /// Its directory or addresses cannot be used.
    #[error(transparent)]
    Place(#[from] PlaceError),
    #[error(transparent)]
    Node(#[from] NodeError),
    /// The nodes did not become ready in time.
    #[error("not ready within {limit:?}: {why}; logs are in {dir}", dir = dir.display())]
    NotReady { limit: Duration, why: String, dir: PathBuf },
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
    let home = place::prepare(args.dir.as_deref(), args.nodes)?;
    let plan = Plan {
        dir: home.dir,
        first: args.listen,
        founders: home.founders,
        conflict: args.conflict,
        processors: std::thread::available_parallelism().map_or(1, usize::from),
    };
    let addresses: Vec<_> = (0..home.nodes).map(|index| plan.node(index).address).collect();
    place::check_ports(&addresses)?;
    note(&format!("the playground is in {}", plan.dir.display()));
    let playground = Arc::new(Playground::new(plan));
    runtime.spawn(stop_on_signal(Arc::clone(&playground)));
    (0..home.nodes).try_for_each(|index| playground.nodes().start(playground.plan(), index))?;
    runtime.block_on(interruptible(wait_ready(&playground)))??;

    // With one contact point, the driver reads the metadata from the node that the shell uses.
    let hosts = [format!("{}:{CQL_PORT}", args.listen)];
    let options = Options {
        version: version.to_owned(),
        format: args.format,
        has_colours: true,
        access: Access::default(),
        keyspace: None,
        consistency: Consistency::Quorum,
        contexts_max: CONTEXTS_MAX,
        request_timeout: None,
    };
    let mut shell = runtime.block_on(interruptible(Shell::connect(&hosts, options)))?;
    shell.control(Arc::clone(&playground));
    let mut talk = Repl::new(&runtime, &mut shell);
    if args.detach {
        if !args.execute.is_empty() {
            talk.statements_or_input(&args.execute)?;
        }
        note(&playground.nodes().detach(playground.plan()));
        return Ok(());
    }
    if args.execute.is_empty() && Screen::detect().is_terminal() {
        note(&tour::banner(home.nodes, args.listen));
    }
    let outcome = talk.statements_or_input(&args.execute);
    playground.nodes().stop();
    Ok(outcome?)
}

/// Waits until every node is ready.
async fn wait_ready(playground: &Playground) -> Result<Result<(), PlaygroundError>, ShellError> {
    let (plan, nodes) = (playground.plan(), playground.running());
    let progress = progress(playground.nodes().count());
    let mut rested = Duration::ZERO;
    loop {
        let count = playground.nodes().count();
        if let Err(error) = (0..count).try_for_each(|it| playground.nodes().check(plan, it)) {
            return Ok(Err(error.into()));
        }
        let waiting: Vec<_> = nodes.iter().filter_map(|it| probe::unready(it.address)).collect();
        progress.set_position((count - waiting.len()) as u64);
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
async fn stop_on_signal(playground: Arc<Playground>) -> io::Result<()> {
    let mut end = signal(SignalKind::terminate())?;
    let mut hang_up = signal(SignalKind::hangup())?;
    tokio::select! {
        biased;
        _ = end.recv() => {}
        _ = hang_up.recv() => {}
    }
    // Holding the lock until the exit keeps the shell from starting another node.
    let mut nodes = playground.nodes();
    nodes.stop();
    std::process::exit(Exit::Failed.code().into());
}
