//! `starling serve`: configures, runs and shuts down one node.

use std::cell::Cell;
use std::ffi::OsString;
use std::io::{self, IsTerminal as _};
use std::net::IpAddr;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use server::config::{Config, ConfigError, Layers};
use server::network::Cuts;
use server::node::Ended;
use server::store::directory::DataDirectory;
use shell::Exit;
use shell::common::text;
use tokio::runtime::{Builder, Handle};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::oneshot;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::ParseError;

use crate::init::InitFiles;
use crate::{UNOPTIMIZED, addresses, processor};

/// The stack size of the threads that serve clients. The planner recurses over expressions, and the
/// deepest one that the parser accepts overflows the default of 2 MiB in an unoptimized build.
const STACK_BYTES: usize = 8 << 20;

/// How long to wait for a stopped node's threads to exit.
const SHUTDOWN_MAX: Duration = Duration::from_millis(500);

/// The number of request threads per background thread (repair, streaming and purging).
const THREADS_PER_UPKEEP_THREAD: usize = 4;

/// `starling serve`.
#[derive(Debug, clap::Args)]
pub(crate) struct ServeArgs {
    /// TOML configuration file. `conf/starling.toml` documents every key.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// The node's data directory (`node.data_dir`).
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// The address to listen on, for all ports (`listen.address`).
    #[arg(long, value_name = "ADDRESS")]
    listen: Option<IpAddr>,
    /// The address that others connect to (`listen.advertise`).
    #[arg(long, value_name = "ADDRESS")]
    advertise: Option<String>,
    /// Run this directory's `.cql` files once (`node.init_dir`).
    #[arg(long, value_name = "DIR")]
    init_dir: Option<PathBuf>,
    /// A seed node, which votes on membership and schema changes. Give 1, 3 or 5 (`cluster.seeds`).
    #[arg(long, value_name = "HOST:PORT")]
    seed: Vec<String>,
    /// Set any other configuration key.
    #[arg(long, value_name = "KEY=VALUE", value_parser = setting)]
    set: Vec<(String, String)>,
    /// The file with the cluster secret, which turns on TLS and login (`security.secret_file`).
    #[arg(long, value_name = "FILE")]
    secret_file: Option<PathBuf>,
    /// Allow a non-loopback address without a secret. With a secret, follow the cluster's stage
    /// while it is being secured (`listen.insecure`).
    #[arg(long)]
    insecure: bool,
    /// Log filter, such as `debug` or `info,starling_server::peer=trace` [default: `RUST_LOG`, or
    /// else `info`].
    #[arg(long, value_name = "FILTER")]
    log: Option<String>,
    /// Log format.
    #[arg(long, value_enum, default_value = "human")]
    log_format: LogFormat,
    /// The parent process is a playground, which sends network partitions on standard input.
    #[arg(long, hide = true)]
    in_playground: bool,
}

/// The log format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum LogFormat {
    /// A line of text for each event.
    Human,
    /// A JSON object for each event.
    Json,
}

/// What the process does when its node has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Next {
    End,
    /// Empty the data directory and exit, so that a new node can start from it.
    EndAsNew,
    Restart,
}

/// Runs `starling serve`; `version` is that of this program.
pub(crate) fn serve(args: &ServeArgs, version: &'static str) -> Exit {
    match run(args, version) {
        Ok(Next::End | Next::EndAsNew) => Exit::Done,
        Ok(Next::Restart) => restart(),
        Err(error) => {
            eprintln!("starling: {error:#}");
            let is_usage = error.is::<ConfigError>() || error.is::<ParseError>();
            if is_usage { Exit::Usage } else { Exit::Failed }
        }
    }
}

/// Replaces this process with a fresh run of the same binary and arguments (`exec`). No thread,
/// connection or open file of the old node survives, and a supervisor sees the same process id.
fn restart() -> Exit {
    let mut arguments = std::env::args_os();
    let mut program = Command::new("/proc/self/exe");
    if let Some(name) = arguments.next() {
        program.arg0(name);
    }
    let error = program.args(arguments).exec(); // `exec` returns only on failure.
    eprintln!("starling: cannot restart: {error}");
    Exit::Failed
}

fn run(args: &ServeArgs, version: &'static str) -> Result<Next> {
    let mut config = Config::load(&args.layers(std::env::vars_os())?)?;
    config.look_up_advertised(addresses::of)?;
    args.log_to_stderr()?;
    let cuts = args.in_playground.then(|| follow_playground(&config)).transpose()?;
    for warning in UNOPTIMIZED.map(str::to_owned).into_iter().chain(processor::warning()) {
        tracing::warn!("{warning}");
    }
    #[cfg(feature = "jemalloc")]
    crate::allocator::trim_near(server::node::memory_limit(&config));
    let mut threads = Builder::new_multi_thread();
    threads.thread_stack_size(STACK_BYTES);
    if config.node.threads > 0 {
        threads.worker_threads(config.node.threads.into());
    }
    let runtime = threads.enable_all().build().context("cannot start the threads of the node")?;
    let data_dir = config.node.data_dir.clone();
    // In a container, a restore unpacks its archive there and dies with the node.
    tools::remove_abandoned_restores(&data_dir);
    let upkeep = Builder::new_multi_thread()
        .worker_threads(runtime.metrics().num_workers().div_ceil(THREADS_PER_UPKEEP_THREAD))
        .thread_name("upkeep")
        .enable_all()
        .build()
        .context("cannot start the background threads of the node")?;
    let heavy = threads.thread_name("heavy").on_thread_start(server::heavy::lower_priority).build();
    let heavy = heavy.context("cannot start the threads for expensive requests")?;
    let runtimes = [&upkeep, &heavy].map(|runtime| runtime.handle().clone());
    let outcome = runtime.block_on(run_node(config, version, runtimes, cuts));
    // Threads that use the store must exit before it closes. A pending DNS lookup is not waited
    // for.
    upkeep.shutdown_timeout(SHUTDOWN_MAX);
    heavy.shutdown_timeout(SHUTDOWN_MAX);
    runtime.shutdown_timeout(SHUTDOWN_MAX);
    let next = outcome?;
    if next == Next::EndAsNew {
        let emptied = DataDirectory::lock(&data_dir)?.empty();
        emptied.with_context(|| format!("cannot empty {}", data_dir.display()))?;
    }
    Ok(next)
}

/// Starts the thread that reads the playground's cuts.
fn follow_playground(config: &Config) -> Result<Cuts> {
    ensure!(config.listen.address.is_loopback(), "a playground's node must listen on loopback");
    let cuts = Cuts::default();
    let followed = cuts.clone();
    let thread = std::thread::Builder::new().name("cuts".to_owned());
    thread.spawn(move || followed.follow(io::stdin().lock()))?;
    Ok(cuts)
}

async fn run_node(
    config: Config,
    version: &'static str,
    runtimes: [Handle; 2],
    cuts: Option<Cuts>,
) -> Result<Next> {
    let signals = Signals::new().context("cannot listen for signals")?;
    let (listen, has_moved) = (config.listen.clone(), Cell::new(false));
    let comes_and_goes = !config.node.leave_on_stop.is_zero();
    let (leave, asked_to_leave) = oneshot::channel();
    let init_files = InitFiles::prepare(&config)?;
    let (initializer, init_port) = oneshot::channel();
    let initializer = init_files.is_some().then_some(initializer);
    let initialize = async { init_files?.run(init_port.await.ok()?).await.err() };
    let init_failure = Cell::new(None);
    let stop = async {
        tokio::select! {
            Some(failure) = initialize => init_failure.set(Some(failure)),
            () = signals.ask_to_stop(comes_and_goes.then_some(leave)) => {}
            () = addresses::moved(&listen) => has_moved.set(true),
        }
    };
    let leave = async {
        if asked_to_leave.await.is_err() {
            std::future::pending::<()>().await; // No leave request will come.
        }
    };
    let ended =
        server::node::run(config, version, runtimes, cuts, initializer, stop, leave).await?;
    if let Some(failure) = init_failure.take() {
        return Err(failure);
    }
    Ok(match ended {
        Ended::Damaged => Next::Restart,
        Ended::Stopped if has_moved.get() => Next::Restart,
        Ended::Left if comes_and_goes => Next::EndAsNew,
        Ended::Stopped | Ended::Left => Next::End,
    })
}

impl ServeArgs {
    /// Collects the configuration layers that override the defaults.
    fn layers(&self, environment: impl Iterator<Item = (OsString, OsString)>) -> Result<Layers> {
        // A variable whose name or value is not UTF-8 cannot be a Starling setting.
        let text = |(name, value): (OsString, OsString)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        };
        Ok(Layers {
            file: self.config.as_deref().map(read).transpose()?,
            environment: environment.filter_map(text).collect(),
            flags: self.flags(),
        })
    }

    /// Maps the flags to configuration keys. `--set` comes last, so it wins.
    fn flags(&self) -> Vec<(String, String)> {
        let seeds = (!self.seed.is_empty()).then(|| self.seed.join(","));
        let named = [
            ("node.data_dir", self.data_dir.as_ref().map(|dir| dir.display().to_string())),
            ("listen.address", self.listen.map(|address| address.to_string())),
            ("listen.advertise", self.advertise.clone()),
            ("node.init_dir", self.init_dir.as_ref().map(|dir| dir.display().to_string())),
            ("cluster.seeds", seeds),
            ("security.secret_file", self.secret_file.as_ref().map(|it| it.display().to_string())),
            ("listen.insecure", self.insecure.then(|| "true".to_owned())),
        ];
        let named = named.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?)));
        named.chain(self.set.iter().cloned()).collect()
    }

    fn log_to_stderr(&self) -> Result<(), ParseError> {
        let mut filter = match &self.log {
            Some(filter) => EnvFilter::try_new(filter)?,
            None => EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("info")),
        };
        // Unless the filter names these targets, a quieter log keeps its audit lines, and rustls is
        // silent. Any client can make it warn, and the audit log reports that at a limited rate.
        for (target, level) in [("audit", "info"), ("rustls", "off")] {
            if !filter.to_string().split(',').any(|it| it.starts_with(target)) {
                filter = filter.add_directive(format!("{target}={level}").parse()?);
            }
        }
        let builder = tracing_subscriber::fmt()
            .with_env_filter(filter)
            .with_writer(io::stderr)
            .with_ansi(io::stderr().is_terminal());
        match self.log_format {
            LogFormat::Human => builder.init(),
            LogFormat::Json => builder.json().init(),
        }
        Ok(())
    }
}

/// Returns the name and the contents of a configuration file.
fn read(path: &Path) -> Result<(String, String)> {
    let name = path.display().to_string();
    let content = text::read(path).with_context(|| format!("cannot read {name}"))?;
    Ok((name, content))
}

/// Parses `key=value`.
fn setting(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text.split_once('=').ok_or("expected key=value")?;
    Ok((key.trim().to_owned(), value.trim().to_owned()))
}

/// The signals that shut a node down gracefully.
struct Signals {
    terminate: Signal,
    interrupt: Signal,
}

impl Signals {
    /// Installs the signal handlers.
    fn new() -> io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
        })
    }

    /// Waits for a stop signal. If `leave` is given, a first SIGTERM only makes the node leave its
    /// cluster.
    async fn ask_to_stop(mut self, leave: Option<oneshot::Sender<()>>) {
        let is_terminated = self.any().await == SignalKind::terminate();
        if let Some(leave) = leave
            && is_terminated
            && leave.send(()).is_ok()
        {
            self.any().await;
        }
    }

    async fn any(&mut self) -> SignalKind {
        tokio::select! {
            biased;
            _ = self.terminate.recv() => SignalKind::terminate(),
            _ = self.interrupt.recv() => SignalKind::interrupt(),
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: ServeArgs,
    }

    fn config(flags: &str, environment: &[(&str, &str)]) -> Config {
        let line = Line::parse_from(std::iter::once("serve").chain(flags.split_whitespace()));
        let environment = environment.iter().map(|(name, value)| (name.into(), value.into()));
        Config::load(&line.args.layers(environment).unwrap()).unwrap()
    }

    #[test]
    fn flags_are_keys_of_the_configuration() {
        let flags = "--data-dir /d --listen 127.0.0.9 --seed a:1 --seed b:2 --seed c:3 \
                     --set cql.port=7 --insecure";
        let config = config(flags, &[]);
        assert_eq!(config.node.data_dir, Path::new("/d"));
        assert_eq!(config.listen.address.to_string(), "127.0.0.9");
        assert_eq!(config.cluster.seeds, ["a:1", "b:2", "c:3"]);
        assert_eq!(config.cql.port, 7);
        assert!(config.listen.insecure);
    }

    #[test]
    fn flags_win_over_the_environment() {
        let environment = [("STARLING_CQL__PORT", "1"), ("STARLING_ADMIN__PORT", "2")];
        let config = config("--set cql.port=3", &environment);
        assert_eq!((config.cql.port, config.admin.port), (3, 2));
    }

    #[test]
    fn a_missing_file_is_named() {
        let line = Line::parse_from(["serve", "--config", "/nowhere/c.toml"]);
        let error = line.args.layers(std::iter::empty()).unwrap_err();
        assert!(format!("{error:#}").starts_with("cannot read /nowhere/c.toml: "), "{error:#}");
    }
}
