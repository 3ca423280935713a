//! `starling changes`: writes the change stream of a table to standard output, as JSON Lines.
//!
//! Invariant: a position is stored only after all lines before it were written, and fsynced if the
//! output is a file. So a kill repeats events and loses none.

mod format;
mod output;
mod position_file;

use std::io;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use driver::{Change, ChangePosition, ExecuteError, RowStream, Session, TableError};
use shell::Exit;
use shell::common::access::{AccessArgs, AccessError};
use shell::common::clock::now;
use shell::common::host::{CQL_PORT, Host};
use shell::common::print::harmless_lines;
use shell::common::screen::{note, warn};
use sql::Statement;
use tokio::runtime::Runtime;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;

use self::format::LineFormat;
use self::output::LineOutput;
use self::position_file::{PositionFile, PositionFileError, Snapshot};

/// The shortest time between two stored positions, if lines were written between them and if not.
const STORE_EVERY: Duration = Duration::from_secs(1);
const STORE_IDLE_EVERY: Duration = Duration::from_secs(10);

/// How long a blocked output may delay the exit after a signal.
const STOP_LIMIT: Duration = Duration::from_secs(5);

/// The exit status if the position file is damaged.
const DAMAGED: u8 = 65;
/// The exit status if another command uses the position file.
const IN_USE: u8 = 75;
/// The exit status if the cluster refuses the position.
const REFUSED: u8 = 76;

/// `starling changes`.
#[derive(Debug, Clone, clap::Args)]
pub struct ChangesArgs {
    /// The table. It needs the option `cdc = true`.
    #[arg(value_name = "KEYSPACE.TABLE", value_parser = TableName::parse)]
    table: TableName,
    /// The file that stores how far the changes were written. If it does not exist, the command
    /// begins with the next change.
    #[arg(long, value_name = "FILE")]
    position_file: PathBuf,
    /// Begin with the existing rows, unless the position file records that they were written.
    #[arg(long)]
    snapshot: bool,
    /// Write the current state of each changed row, in Debezium's envelope.
    #[arg(long)]
    debezium: bool,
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
    #[error("cannot write to standard output: {0}; the next run continues at the stored position")]
    Output(io::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Writes lines and stores positions, in the order that the invariant requires.
struct Writer {
    output: LineOutput,
    file: PositionFile,
    snapshot: Snapshot,
    /// The latest position, if it is not stored yet. All lines before it are flushed.
    unstored: Option<ChangePosition>,
    stored_at: Instant,
}

/// Runs `starling changes`.
pub fn changes(args: &ChangesArgs) -> Exit {
    // The driver's tasks and the signals run on other threads, because a write may block this one.
    let outcome = Runtime::new().map_err(ChangesError::from).and_then(|it| it.block_on(run(args)));
    let Err(error) = outcome else { return Exit::Done };
    note(&harmless_lines(&error.to_string()));
    let exit = error.exit();
    if [DAMAGED, REFUSED].contains(&exit.code()) {
        note("to start again, delete the position file and run the command with --snapshot");
    }
    exit
}

async fn run(args: &ChangesArgs) -> Result<(), ChangesError> {
    let (file, stored) = PositionFile::open(&args.position_file)?;
    let hosts: Vec<_> = args.host.iter().map(|host| host.at(CQL_PORT)).collect();
    let (session, access) = args.access.resolve()?.connect(Session::builder(), &hosts).await?;
    access.warn_if_anonymous(&session);
    let (position, snapshot) = stored.unzip();
    let snapshot = snapshot.unwrap_or(Snapshot::None);
    let output = LineOutput::open().map_err(ChangesError::Output)?;
    let mut writer = Writer { output, file, snapshot, unstored: None, stored_at: now() };
    let outcome = tokio::select! {
        biased;
        _ = stop_signal()? => Ok(()),
        outcome = writer.write_all(&session, args, position) => outcome,
    };
    if matches!(outcome, Err(ChangesError::Output(_))) {
        return outcome;
    }
    outcome.and(writer.store())
}

/// Returns a receiver for SIGINT and SIGTERM. The process exits [`STOP_LIMIT`] after the signal.
fn stop_signal() -> io::Result<oneshot::Receiver<()>> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let (stop, stopped) = oneshot::channel();
    tokio::runtime::Handle::current().spawn(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
        let _ = stop.send(()); // The command may have ended already.
        tokio::time::sleep(STOP_LIMIT).await;
        note("standard output is blocked; the next run continues at the stored position");
        std::process::exit(Exit::Failed.code().into());
    });
    Ok(stopped)
}

impl Writer {
    async fn write_all(
        &mut self,
        session: &Session,
        args: &ChangesArgs,
        stored: Option<ChangePosition>,
    ) -> Result<(), ChangesError> {
        let format = LineFormat::new(&args.table, &session.cluster_name());
        let changes = |after| session.table(&args.table.typed).changes(after).on_warning(warn);
        let position = match stored {
            Some(position) => position,
            None => changes(None).take_position().await?,
        };
        if args.snapshot && self.snapshot == Snapshot::None {
            self.snapshot = Snapshot::Begun;
        }
        // A repeated snapshot keeps the first position. A new one would miss the deletes of rows
        // that were written already.
        self.unstored = Some(position.clone());
        self.store()?;
        if self.snapshot == Snapshot::Begun {
            // A position that has expired since an interrupted scan must fail before the next one.
            changes(Some(position.clone())).dynamic_events().try_next().await?;
            let mut rows = changes(None).dynamic_snapshot();
            while let Some(row) = rows.try_next().await? {
                self.write(&if args.debezium {
                    format.debezium(&row, true)
                } else {
                    format.snapshot(&row)
                })?;
            }
            (self.snapshot, self.unstored) = (Snapshot::Done, Some(position.clone()));
            self.store()?;
        }
        let changes = changes(Some(position));
        let changes = if args.until_idle { changes.until_idle() } else { changes };
        if args.debezium {
            self.follow(changes.dynamic_latest(), |row| format.debezium(row, false)).await
        } else {
            self.follow(changes.dynamic_events(), |event| format.event(event)).await
        }
    }

    async fn follow<E: Send + 'static>(
        &mut self,
        mut changes: RowStream<'_, Change<E>>,
        lines: impl Fn(&E) -> String,
    ) -> Result<(), ChangesError> {
        while let Some(change) = changes.try_next().await? {
            match change {
                Change::Event(event) => self.write(&lines(&event))?,
                Change::Position(position) => {
                    self.output.flush().map_err(ChangesError::Output)?;
                    self.unstored = Some(position);
                    let every =
                        if self.output.is_synced() { STORE_IDLE_EVERY } else { STORE_EVERY };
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
        self.output.write(lines).map_err(ChangesError::Output)
    }

    /// Makes the output durable, and then stores the latest position.
    fn store(&mut self) -> Result<(), ChangesError> {
        let Some(position) = self.unstored.take() else { return Ok(()) };
        self.output.sync().map_err(ChangesError::Output)?;
        self.file.store(&position, self.snapshot)?;
        self.stored_at = now();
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
            Self::Table(TableError::Name { .. }) => Exit::Usage,
            Self::Table(TableError::Position { .. }) => Exit::Status(REFUSED),
            Self::Table(TableError::Read { source: ExecuteError::NotConnected { .. }, .. }) => {
                Exit::Unreachable
            }
            Self::PositionFile(PositionFileError::Damaged { .. }) => Exit::Status(DAMAGED),
            Self::PositionFile(PositionFileError::InUse { .. }) => Exit::Status(IN_USE),
            _ => Exit::Failed,
        }
    }
}
