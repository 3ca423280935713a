//! Executes one command or statement at a time, prints its result, and keeps the shell's state.
//!
//! [`statement`] executes CQL statements. [`show`], [`describe`] and [`trace`] implement the
//! commands that query the server.

mod batch;
mod bulk;
mod conflicts;
mod connect;
mod describe;
mod dropped;
mod error;
mod first_read;
mod node;
mod paging;
mod replicas;
mod ring;
mod settings;
mod show;
mod show_cluster;
mod staleness;
mod statement;
mod statistics;
mod trace;
mod waiting;
mod watch;
mod write;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use driver::{Coordinator, ExecuteError, Session};
use sql::{Names, Qualified};
use types::Consistency;

use crate::catalog::{Catalog, column_names};
use crate::causal::{Contexts, TableName};
use crate::command::Command;
use crate::common::access::Access;
use crate::common::host::CQL_PORT;
use crate::common::print::{Expand, Format};
use crate::common::screen::{Output, Screen, data};
use crate::copy::{Copier, CopyCommand};
use crate::help::help;
use crate::playground::control::Playground;

use paging::PageSize;

pub(crate) use error::ShellError;
pub(crate) use paging::{Pause, Turn};

/// A shell that is connected to a cluster.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(crate) struct Shell {
    session: Session,
    /// The contact points and the access of `session`, for a session that replaces it.
    hosts: Vec<String>,
    access: Access,
    request_timeout: Option<Duration>,
    /// The version of this program.
    version: String,
    format: Format,
    output: Output,
    /// Whether writes carry the contexts of their rows.
    is_causal: bool,
    /// Whether the current statement was typed at a prompt.
    is_typed: bool,
    /// Where typed bulk statements save their old rows.
    undo_directory: Option<PathBuf>,
    is_traced: bool,
    expand: Expand,
    paging: PageSize,
    /// Prompts the user between pages, in an interactive shell.
    pause: Option<Box<dyn Pause>>,
    /// Whether statements report their elapsed time. If unset, they do so only on a terminal.
    timing: Option<bool>,
    /// The serial consistency level, if one was set.
    serial: Option<Consistency>,
    /// The coordinator that responded last.
    home: Option<Coordinator>,
    /// Whether the prompt shows `home`, as it does after `\connect`.
    shows_home: bool,
    catalog: Catalog,
    contexts: Contexts,
    /// The last value of `context()` that was shown, for `USING CONTEXT ?`.
    shown_context: Option<Bytes>,
    /// The last statement, unless it has a password.
    last: Option<String>,
    /// Whether statements are read from standard input.
    input_is_taken: bool,
    /// Whether a request may be running. It stays set after Ctrl-C or a timeout.
    is_running: bool,
    /// The nodes that `\node` controls, if this is the shell of a playground.
    playground: Option<Arc<Playground>>,
}

/// The shell's startup options.
#[derive(Debug, Clone)]
pub(crate) struct Options {
    /// The version of this program.
    pub(crate) version: String,
    /// How results are printed.
    pub(crate) format: Format,
    /// Whether to use colors, if the terminal supports them.
    pub(crate) has_colours: bool,
    /// How to connect and log in.
    pub(crate) access: Access,
    /// The initial keyspace.
    pub(crate) keyspace: Option<String>,
    /// The initial consistency level.
    pub(crate) consistency: Consistency,
    /// The maximum number of rows whose contexts are kept.
    pub(crate) contexts_max: usize,
    /// How long to wait for a response. `None` waits while the node is alive.
    pub(crate) request_timeout: Option<Duration>,
}

/// What the caller should do after a command or statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Next {
    Go,
    Leave,
    /// Run a script file.
    Source(PathBuf),
    /// Repeat this statement at an interval.
    Watch {
        statement: String,
        every: Duration,
    },
    /// Print the changes of this table.
    WatchTable(String),
    /// List recent history entries.
    History(Option<usize>),
    /// Open the current input or the last statement in an editor.
    Edit,
}

impl Shell {
    /// Connects to a cluster through these contact points, given as `host:port`.
    pub(crate) async fn connect(hosts: &[String], options: Options) -> Result<Self, ShellError> {
        let builder =
            connect::builder(options.keyspace, options.consistency, options.request_timeout);
        let (session, access) = options.access.connect(builder, hosts).await?;
        access.warn_if_anonymous(&session);
        let screen = Screen::detect();
        Ok(Self {
            home: session.home(),
            shows_home: false,
            session,
            hosts: hosts.to_vec(),
            access,
            request_timeout: options.request_timeout,
            version: options.version,
            format: options.format,
            output: Output::new(if options.has_colours { screen } else { screen.plain() }),
            is_causal: true,
            is_typed: false,
            undo_directory: None,
            is_traced: false,
            expand: Expand::Auto,
            paging: PageSize::UNASKED,
            pause: None,
            timing: None,
            serial: None,
            catalog: Catalog::default(),
            contexts: Contexts::new(options.contexts_max),
            shown_context: None,
            last: None,
            input_is_taken: false,
            is_running: false,
            playground: None,
        })
    }

    /// Enables interactive paging.
    pub(crate) fn pause_with(&mut self, pause: Box<dyn Pause>) {
        self.pause = Some(pause);
        self.paging = PageSize::ASKED;
    }

    /// Says whether the next statements are typed at a prompt, or come from a script.
    pub(crate) fn set_typed(&mut self, is_typed: bool) {
        self.is_typed = is_typed;
    }

    /// Returns the startup banner.
    pub(crate) fn greeting(&self) -> String {
        let (cluster, level) = (self.session.cluster_name(), self.session.consistency());
        let at = self.home.map(|home| format!(" at {}", home.address)).unwrap_or_default();
        let role = self.session.user().map(|role| format!(", role {role}")).unwrap_or_default();
        let tls = if self.access.tls().is_some() { " over TLS" } else { "" };
        format!(
            "starling {}, cluster {cluster}{at}{tls}{role}, consistency {level}.\nType HELP \
             for help.",
            self.version
        )
    }

    /// Returns the prompt. It shows the keyspace, the node, and a level other than QUORUM.
    pub(crate) fn prompt(&self) -> String {
        let keyspace = self.session.keyspace().map(|it| format!(":{it}")).unwrap_or_default();
        let level = Some(self.session.consistency()).filter(|it| *it != Consistency::Quorum);
        let level = level.map(|it| format!(" ({it})")).unwrap_or_default();
        let home = self.home.filter(|_| self.shows_home);
        let node = home.map(|it| format!("@{}", it.address)).unwrap_or_default();
        let node = node.trim_end_matches(&format!(":{CQL_PORT}"));
        format!("starling{keyspace}{node}{level}> ")
    }

    /// Returns the keyspace, table and column names for completion.
    pub(crate) fn names(&self) -> Names {
        Names { keyspace: self.session.keyspace(), keyspaces: column_names(&self.session) }
    }

    /// The screen that is written to.
    pub(crate) fn screen(&self) -> Screen {
        self.output.screen
    }

    /// The last statement, without its semicolon.
    pub(crate) fn last(&self) -> Option<&str> {
        self.last.as_deref()
    }

    /// Executes one command or statement.
    pub(crate) async fn run(&mut self, item: &str) -> Result<Next, ShellError> {
        // Only COPY waits for a forming cluster. A statement is quicker to repeat by hand.
        self.session.set_forming_limit(Duration::ZERO);
        let command = Command::parse(item);
        self.is_running = !matches!(
            command,
            Some(Err(_) | Ok(Command::Node(_) | Command::Login { .. } | Command::Connect(_)))
        );
        let next = match command {
            Some(command) => self.command(command?).await,
            None => self.statement(item).await.map(|()| Next::Go),
        };
        self.is_running = matches!(next, Err(ShellError::Execute(ExecuteError::Silent { .. })));
        next
    }

    async fn command(&mut self, command: Command) -> Result<Next, ShellError> {
        match command {
            Command::Describe(text) => self.describe(&text).await?,
            Command::Find(sought, pattern) => self.find(sought, &pattern).await?,
            Command::Show(what) => self.show(what).await?,
            Command::Node(command) => self.node(command).await?,
            Command::Help(topic) => match help(&topic) {
                // Programs read these formats, and expect only rows on standard output.
                Some(text) if matches!(self.format, Format::Json | Format::Csv) => {
                    self.output.screen.say(&text)?;
                }
                Some(text) => data(&format!("{text}\n"))?,
                None => return Err(ShellError::NoTopic { topic }),
            },
            Command::Clear if self.output.screen.is_terminal() => data("\u{1b}[2J\u{1b}[H")?,
            Command::Clear => {}
            Command::Login { role, password } => self.log_in(role, password).await?,
            Command::Connect(host) => self.connect_to(host).await?,
            Command::Source(path) => return Ok(Next::Source(path)),
            Command::History(entries) => return Ok(Next::History(entries)),
            Command::Watch(every) => {
                let statement = self.last.clone().ok_or(ShellError::NothingToWatch)?;
                return Ok(Next::Watch { statement, every });
            }
            Command::WatchTable(table) => return Ok(Next::WatchTable(table)),
            Command::Edit => return Ok(Next::Edit),
            Command::Exit => return Ok(Next::Leave),
            Command::Copy(copy) => self.copy(&copy).await?,
            Command::Undo(path) => self.undo(&path).await?,
            setting => self.set(setting)?,
        }
        Ok(Next::Go)
    }

    /// Reserves standard input for statements, so that nothing else reads it.
    pub(crate) fn take_input(&mut self) {
        self.input_is_taken = true;
    }

    async fn copy(&mut self, copy: &CopyCommand) -> Result<(), ShellError> {
        if let Some(table) = copy.imported() {
            self.doubt_contexts(table).await;
        }
        self.session.set_forming_limit(Session::FORMING_LIMIT);
        let input_is_taken = self.input_is_taken;
        let asks = self.is_typed;
        let copier = Copier { session: &self.session, input_is_taken, asks };
        let said = copier.run(copy).await?;
        Ok(self.output.screen.say(&said)?)
    }

    /// Notes that any row of a table may be about to change. Returns its name if it has contexts.
    async fn doubt_contexts(&mut self, table: &Qualified) -> Option<TableName> {
        let table = self.catalog.siblings_table(&self.session, table).await.ok()??;
        self.contexts.doubt(table.name.clone());
        Some(table.name)
    }
}
