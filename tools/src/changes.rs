//! `starling changes`: writes the change stream of a table as JSON Lines.
//!
//! Invariant: a position is stored only after the output has committed all lines before it. So a
//! kill repeats events and loses none. A pipe cannot commit, so it gets no position file.

mod destination;
mod expiry;
mod format;
mod output;
mod position_file;
mod signals;

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use driver::{Change, ChangePosition, ChangesRef, ExecuteError, RowStream, Session, TableError};
use shell::Exit;
use shell::common::access::{AccessArgs, AccessError};
use shell::common::clock::now;
use shell::common::host::{CQL_PORT, Host};
use shell::common::print::harmless_lines;
use shell::common::screen::{note, warn};
use sql::Statement;
use tokio::runtime::Runtime;

use self::destination::{Destination, Target, resolve};
use self::format::{DebeziumFormat, LineFormat};
use self::output::{CommandOutput, FileOutput, Output, RunningGroup, StandardOutput};
use self::position_file::{PositionFile, PositionFileError, Progress, Snapshot};
use self::signals::stop_signal;

/// The shortest time between two stored positions, if lines were written between them and if not.
const STORE_EVERY: Duration = Duration::from_secs(1);
const STORE_IDLE_EVERY: Duration = Duration::from_secs(10);

/// The exit status if the position file is damaged.
const DAMAGED: u8 = 65;
/// The exit status if another command uses the position file.
const IN_USE: u8 = 75;
/// The exit status if the stream cannot continue at the position.
const REFUSED: u8 = 76;
/// The exit status if the position file does not belong to the output.
const OTHER_OUTPUT: u8 = 78;

/// `starling changes`.
#[derive(Debug, Clone, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent flags")]
pub struct ChangesArgs {
    /// The table. It needs the option `cdc = true`.
    #[arg(value_name = "KEYSPACE.TABLE", value_parser = TableName::parse)]
    table: TableName,
    /// The file that stores how far the changes were written. Without a stored position, the
    /// command begins with the next change.
    #[arg(long, value_name = "FILE")]
    position_file: Option<PathBuf>,
    /// Append the lines to this file, and fsync it before the position is stored.
    #[arg(long, value_name = "FILE", requires = "position_file")]
    output: Option<PathBuf>,
    /// Run this shell command with each batch of lines as its input, and store the position only
    /// after it has read them and succeeded.
    #[arg(long, value_name = "COMMAND", requires = "position_file", conflicts_with = "output")]
    #[arg(value_parser = parse_command)]
    exec: Option<String>,
    /// Continue although the position file belongs to another output, command or format, or is
    /// missing while the output has lines.
    #[arg(long, requires = "position_file")]
    new_output: bool,
    /// Begin with the existing rows, unless the position file records that they were written.
    #[arg(long)]
    snapshot: bool,
    /// Write the current state of each changed row, in Debezium's envelope.
    #[arg(long)]
    debezium: bool,
    /// With --debezium, continue after a range or partition delete in an LWW table. Its line has
    /// only the partition key, so a sink that deletes by primary key keeps the deleted rows.
    #[arg(long, requires = "debezium")]
    accept_range_deletes: bool,
    /// Begin each line with its primary key and a tab, for Kafka.
    #[arg(long)]
    keyed: bool,
    /// Exit when no more changes are waiting.
    #[arg(long)]
    until_idle: bool,
    /// A contact point for CQL; may be repeated. The other nodes are discovered automatically.
    #[arg(long, value_name = "HOST[:PORT]", default_value = "127.0.0.1")]
    host: Vec<Host>,
    #[command(flatten)]
    access: AccessArgs,
}

/// The name of a table, as it was typed and in its parts.
#[derive(Debug, Clone)]
struct TableName {
    typed: String,
    keyspace: String,
    name: String,
}

/// Why the command has ended.
#[derive(Debug, thiserror::Error)]
enum ChangesError {
    #[error(transparent)]
    Connect(#[from] AccessError),
    #[error(transparent)]
    Table(#[from] TableError),
    #[error(transparent)]
    PositionFile(#[from] PositionFileError),
    #[error(
        "the position file belongs to {stored}, and not to {given}: give each output a position \
         file of its own, or add --new-output if this one replaces the other"
    )]
    OtherOutput { stored: Destination, given: Destination },
    #[error(
        "{output} has lines, but the position file is missing, so changes since those lines would \
         be lost: restore that file, or begin an empty output with --snapshot, or add --new-output \
         to accept the gap"
    )]
    Gap { output: String },
    #[error("--output and --position-file name the same file")]
    SameFile,
    #[error(
        "standard output is a pipe or a socket, which cannot acknowledge lines, so --position-file \
         would skip those that its reader loses: use --output FILE or --exec COMMAND, with \
         --new-output the first time if the position file exists"
    )]
    Pipe,
    #[error(
        "stopped before a range or partition delete, whose line would have only the partition key \
         {key}, so a sink that deletes by primary key would keep the deleted rows. Empty the sink \
         and take a new snapshot. Or add --accept-range-deletes, if the sink deletes by partition \
         key or you remove those rows yourself. To avoid this, delete rows by primary key, or use \
         a merge table"
    )]
    RangeDelete { key: String },
    #[error("cannot write the lines: {0}")]
    Output(io::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Writes lines and stores positions, in the order that the invariant requires.
struct Writer {
    output: Box<dyn Output>,
    file: Option<PositionFile>,
    progress: Progress,
    /// Whether lines were written since the last stored position.
    has_lines: bool,
    /// The latest position, if it is not stored yet. All lines before it are flushed.
    unstored: Option<ChangePosition>,
    stored_at: Instant,
}

/// Runs `starling changes`.
pub fn changes(args: &ChangesArgs) -> Exit {
    // The driver's tasks and the signals run on other threads, because a write may block this one.
    let outcome = Runtime::new().map_err(ChangesError::from).and_then(|it| it.block_on(run(args)));
    let Err(error) = outcome else { return Exit::Done };
    let message = match &error {
        ChangesError::Output(cause) if args.position_file.is_some() => format!(
            "cannot write to {}: {cause}; the next run continues at the stored position",
            args.output_name()
        ),
        // A reader such as `head` has seen enough.
        ChangesError::Output(cause) if cause.kind() == ErrorKind::BrokenPipe => return Exit::Done,
        other => other.to_string(),
    };
    note(&harmless_lines(&message));
    let exit = error.exit();
    if args.position_file.is_some() && [DAMAGED, REFUSED].contains(&exit.code()) {
        note("to start again, use a new position file, an empty output and --snapshot");
    }
    exit
}

async fn run(args: &ChangesArgs) -> Result<(), ChangesError> {
    let is_stdout = args.output.is_none() && args.exec.is_none();
    if args.position_file.is_some() && is_stdout && StandardOutput::is_pipe()? {
        return Err(ChangesError::Pipe);
    }
    let (file, stored) = args.position_file.as_deref().map(PositionFile::open).transpose()?.unzip();
    let (position, progress) = stored.flatten().unzip();
    if file.is_some() && position.is_none() {
        args.refuse_gap()?;
    }
    let hosts: Vec<_> = args.host.iter().map(|host| host.at(CQL_PORT)).collect();
    let (session, access) = args.access.resolve()?.connect(Session::builder(), &hosts).await?;
    access.warn_if_anonymous(&session);
    // A position that the cluster refuses must leave the position file and the output unchanged.
    let position = if let Some(position) = position {
        args.changes(&session, Some(position.clone())).dynamic_events().try_next().await?;
        position
    } else {
        args.changes(&session, None).take_position().await?
    };
    let (progress, running) = (args.resume(progress)?, RunningGroup::default());
    let output = args.open_output(&progress, &running).map_err(ChangesError::Output)?;
    let mut writer =
        Writer { output, file, progress, has_lines: false, unstored: None, stored_at: now() };
    let outcome = tokio::select! {
        biased;
        _ = stop_signal(running)? => Ok(()),
        outcome = writer.write_all(&session, args, position) => outcome,
    };
    if matches!(outcome, Err(ChangesError::Output(_))) {
        return outcome;
    }
    outcome.and(writer.store())
}

/// Refuses an empty command, which would acknowledge every batch. An unset variable gives one.
fn parse_command(text: &str) -> Result<String, &'static str> {
    if text.trim().is_empty() { Err("the command is empty") } else { Ok(text.to_owned()) }
}

impl ChangesArgs {
    fn changes<'s>(&self, session: &'s Session, after: Option<ChangePosition>) -> ChangesRef<'s> {
        session.table(&self.table.typed).changes(after).on_warning(warn)
    }

    /// Returns the progress with which this run begins, if it may use the position file.
    fn resume(&self, stored: Option<Progress>) -> Result<Progress, ChangesError> {
        let Some(path) = &self.position_file else { return Ok(Progress::default()) };
        let given = self.destination(path)?;
        let Some(mut progress) = stored else {
            return Ok(Progress { output: Some(given), ..Progress::default() });
        };
        let stored = progress.output.replace(given.clone());
        if stored.as_ref().is_none_or(|stored| stored.target != given.target) {
            progress.output_bytes = None;
        }
        let earlier = match stored {
            Some(stored) if stored == given => return Ok(progress),
            None if given.is_stdout() => return Ok(progress),
            None => "standard output".to_owned(),
            // Scripts may redirect each run into another file.
            Some(stored) if self.new_output || (stored.is_stdout() && given.is_stdout()) => {
                stored.to_string()
            }
            Some(stored) => return Err(ChangesError::OtherOutput { stored, given }),
        };
        warn(&format!("the earlier changes went to {earlier}, and are not repeated for {given}"));
        Ok(progress)
    }

    /// Fails if a run without a stored position would leave a gap after the output's lines.
    fn refuse_gap(&self) -> Result<(), ChangesError> {
        let path = self.output.as_deref().unwrap_or(Path::new("/dev/stdout"));
        let has_lines = path.metadata().is_ok_and(|it| it.is_file() && it.len() > 0);
        if has_lines && self.exec.is_none() && !self.new_output {
            return Err(ChangesError::Gap { output: self.output_name() });
        }
        Ok(())
    }

    fn destination(&self, position_file: &Path) -> Result<Destination, ChangesError> {
        let target = match (&self.output, &self.exec) {
            (Some(path), _) if resolve(path) == resolve(position_file) => {
                return Err(ChangesError::SameFile);
            }
            (Some(path), _) => Target::file(path, position_file),
            (_, Some(command)) => Target::command(command),
            _ => Target::stdout(position_file),
        };
        Ok(Destination { target, debezium: self.debezium, keyed: self.keyed })
    }

    fn open_output(
        &self,
        progress: &Progress,
        running: &RunningGroup,
    ) -> io::Result<Box<dyn Output>> {
        Ok(match (&self.output, &self.exec, &self.position_file) {
            (Some(path), ..) => Box::new(FileOutput::open(path, progress.output_bytes)?),
            (_, Some(command), Some(file)) => {
                Box::new(CommandOutput::open(command, &resolve(file), running.clone())?)
            }
            _ => Box::new(StandardOutput::open()?),
        })
    }

    fn output_name(&self) -> String {
        match (&self.output, &self.exec) {
            (Some(path), _) => path.display().to_string(),
            (_, Some(_)) => "the command of --exec".to_owned(),
            _ => "standard output".to_owned(),
        }
    }
}

impl Writer {
    async fn write_all(
        &mut self,
        session: &Session,
        args: &ChangesArgs,
        position: ChangePosition,
    ) -> Result<(), ChangesError> {
        let TableName { keyspace, name, .. } = &args.table;
        let format = LineFormat::new(keyspace, name, args.keyed);
        let mut debezium = DebeziumFormat::new(
            [&session.cluster_name(), keyspace, name],
            args.keyed,
            args.accept_range_deletes,
        );
        if args.snapshot && self.progress.snapshot == Snapshot::None {
            self.progress.snapshot = Snapshot::Begun;
        }
        // A repeated snapshot keeps the first position. A new one would miss the deletes of rows
        // that were written already.
        self.unstored = Some(position.clone());
        self.store()?;
        if self.progress.snapshot == Snapshot::Begun {
            if args.debezium {
                expiry::warn_of_ttls(session, &args.table).await;
            }
            let mut rows = args.changes(session, None).dynamic_snapshot();
            while let Some(row) = rows.try_next().await? {
                self.write(&if args.debezium {
                    debezium.line(&row, &[])?
                } else {
                    format.snapshot(&row)
                })?;
            }
            (self.progress.snapshot, self.unstored) = (Snapshot::Done, Some(position.clone()));
            self.store()?;
        }
        if self.file.is_none() && !args.until_idle {
            note("waiting for changes");
        }
        let changes = args.changes(session, Some(position));
        let changes = if args.until_idle { changes.until_idle() } else { changes };
        if args.debezium {
            let states = changes.dynamic_latest_with_events();
            self.follow(states, |(state, events)| debezium.line(state, events)).await
        } else {
            self.follow(changes.dynamic_events(), |event| Ok(format.event(event))).await
        }
    }

    async fn follow<E: Send + 'static>(
        &mut self,
        mut changes: RowStream<'_, Change<E>>,
        mut lines: impl FnMut(&E) -> Result<String, ChangesError>,
    ) -> Result<(), ChangesError> {
        while let Some(change) = changes.try_next().await? {
            match change {
                Change::Event(event) => self.write(&lines(&event)?)?,
                Change::Position(position) => {
                    self.output.flush().map_err(ChangesError::Output)?;
                    self.unstored = Some(position);
                    let every = if self.has_lines { STORE_EVERY } else { STORE_IDLE_EVERY };
                    if self.stored_at.elapsed() >= every {
                        self.store()?;
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn write(&mut self, lines: &str) -> Result<(), ChangesError> {
        self.has_lines = true;
        self.output.write(lines).map_err(ChangesError::Output)
    }

    /// Makes the output durable, and then stores the latest position.
    fn store(&mut self) -> Result<(), ChangesError> {
        let Some(position) = self.unstored.take() else { return Ok(()) };
        self.output.commit().map_err(ChangesError::Output)?;
        self.progress.output_bytes = self.output.size_bytes();
        if let Some(file) = &self.file {
            file.store(&position, self.progress.clone())?;
        }
        (self.stored_at, self.has_lines) = (now(), false);
        Ok(())
    }
}

impl TableName {
    fn parse(typed: &str) -> Result<Self, &'static str> {
        const EXPECTED: &str = "expected keyspace.table";
        let Ok(Statement::Select(select)) = sql::parse(&format!("SELECT * FROM {typed}")) else {
            return Err(EXPECTED);
        };
        let keyspace = select.table.keyspace.as_ref().ok_or(EXPECTED)?.text.clone();
        Ok(Self { typed: typed.to_owned(), keyspace, name: select.table.name.text.clone() })
    }
}

impl ChangesError {
    fn exit(&self) -> Exit {
        match self {
            Self::Connect(error) => error.exit(),
            Self::Table(TableError::Name { .. }) | Self::SameFile | Self::Pipe => Exit::Usage,
            Self::OtherOutput { .. } | Self::Gap { .. } => Exit::Status(OTHER_OUTPUT),
            Self::Table(TableError::Position { .. }) | Self::RangeDelete { .. } => {
                Exit::Status(REFUSED)
            }
            Self::Table(TableError::Read { source: ExecuteError::NotConnected { .. }, .. }) => {
                Exit::Unreachable
            }
            Self::PositionFile(PositionFileError::Damaged { .. }) => Exit::Status(DAMAGED),
            Self::PositionFile(PositionFileError::InUse { .. }) => Exit::Status(IN_USE),
            _ => Exit::Failed,
        }
    }
}
