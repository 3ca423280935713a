//! The shell's main loop: reads commands and statements from a terminal, file or standard input.
//!
//! An interactive shell continues after an error. A script stops at its first error, because later
//! statements may depend on the one that failed.
//!
//! `rustyline` blocks, so the shell runs outside the async runtime and enters it for each item. The
//! driver's background work runs on the runtime's threads.

mod edit;
mod helper;
mod history;
mod line;
mod more;
mod tab;

use std::fs::File;
use std::io::{self, BufReader, IsTerminal as _};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{iter, thread};

use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use types::Consistency;

use crate::Exit;
use crate::causal::CONTEXTS_MAX;
use crate::common::access::AccessArgs;
use crate::common::file_name::with_suffix;
use crate::common::host::{ADMIN_PORT, CQL_PORT, Host};
use crate::common::print::{Format, harmless_lines};
use crate::common::screen::{data, note};
use crate::execute::{Next, Options, Shell, ShellError};
use crate::input::{self, Item, Pending, TooLong};

use line::{Editor, Entry};
use more::More;

/// How many lines of standard input are read ahead. Each can be as long as a statement.
const LINES_MAX: usize = 2;

/// The maximum nesting depth of SOURCE.
const SOURCES_MAX: usize = 16;

/// The default request timeout of a script. It is longer than the nodes' own timeouts.
const SCRIPT_TIMEOUT_S: u32 = 30;

/// How many entries HISTORY lists by default.
const HISTORY: usize = 50;

/// `starling shell`.
#[derive(Debug, Clone, clap::Args)]
pub struct ShellArgs {
    /// The node to connect to. The other nodes are discovered through it.
    #[arg(value_name = "HOST[:PORT]", default_value = "127.0.0.1")]
    node: Host,
    /// The node to connect to, instead of the argument.
    #[arg(long, value_name = "HOST[:PORT]", conflicts_with = "node")]
    host: Option<Host>,
    /// Statements to run instead of opening the shell; may be repeated.
    #[arg(short, long, value_name = "STATEMENT")]
    execute: Vec<String>,
    /// Run the statements in this file, stopping at the first error.
    #[arg(short, long, value_name = "FILE", conflicts_with = "execute")]
    file: Option<PathBuf>,
    /// Output format.
    #[arg(long, value_enum, default_value = "table")]
    format: Format,
    /// The initial keyspace.
    #[arg(short, long, value_name = "KEYSPACE")]
    keyspace: Option<String>,
    /// The initial consistency level.
    #[arg(long, value_name = "LEVEL", default_value = "QUORUM")]
    consistency: Consistency,
    /// How long to wait for each response; 0 waits while the node is alive [default: 0 at a prompt,
    /// otherwise 30].
    #[arg(long, value_name = "SECONDS")]
    request_timeout: Option<u32>,
    /// History file, with the undo files in `FILE.undo`; `/dev/null` disables both [default:
    /// `~/.local/share/starling/history`].
    #[arg(long, value_name = "FILE")]
    history: Option<PathBuf>,
    /// Maximum number of rows whose causal contexts are kept. The least recently used are evicted
    /// first.
    #[arg(long, value_name = "ROWS", default_value_t = CONTEXTS_MAX)]
    contexts_max: usize,
    /// Disable colors. They are also disabled by `NO_COLOR` or if the output is not a terminal.
    #[arg(short = 'C', long)]
    no_color: bool,
    #[command(flatten)]
    access: AccessArgs,
}

/// Runs `starling shell`; `version` is that of this program.
pub fn shell(args: &ShellArgs, version: &str) -> Exit {
    ended(run(args, version))
}

fn run(args: &ShellArgs, version: &str) -> Result<(), ShellError> {
    let runtime = Runtime::new()?;
    let is_prompt = args.file.is_none() && args.execute.is_empty() && io::stdin().is_terminal();
    let timeout_s = args.request_timeout.unwrap_or(if is_prompt { 0 } else { SCRIPT_TIMEOUT_S });
    let options = Options {
        version: version.to_owned(),
        format: args.format,
        has_colours: !args.no_color,
        access: args.access.resolve()?,
        keyspace: args.keyspace.clone(),
        consistency: args.consistency,
        contexts_max: args.contexts_max,
        request_timeout: (timeout_s > 0).then(|| Duration::from_secs(timeout_s.into())),
    };
    let hosts = [args.host.as_ref().unwrap_or(&args.node).at(CQL_PORT)];
    let connected = runtime.block_on(interruptible(Shell::connect(&hosts, options)));
    if connected.is_err() && hosts[0].ends_with(&format!(":{ADMIN_PORT}")) {
        note(&format!("port {ADMIN_PORT} is for admin commands; the shell needs port {CQL_PORT}"));
    }
    let mut shell = connected?;
    let mut talk = Repl::new(&runtime, &mut shell);
    if let Some(file) = &args.history {
        talk.history = Some(file.clone());
    }
    match &args.file {
        Some(path) => talk.file(path),
        None => talk.statements_or_input(&args.execute),
    }
}

/// Prints the error, if any, and returns the exit status.
pub(crate) fn ended(outcome: Result<(), ShellError>) -> Exit {
    match outcome {
        Ok(()) => Exit::Done,
        Err(error) => {
            if !error.is_end_of_output() {
                note(&harmless_lines(&error.to_string()));
            }
            error.exit()
        }
    }
}

/// A shell together with its input state.
pub(crate) struct Repl<'a> {
    runtime: &'a Runtime,
    shell: &'a mut Shell,
    /// The line editor of an interactive shell.
    editor: Option<Editor>,
    /// The history file.
    history: Option<PathBuf>,
    /// The lines of the incomplete statement.
    begun: PendingEntry,
    /// Text from the external editor, to be used as the next input.
    edited: Option<String>,
    /// The current nesting depth of SOURCE.
    sources: usize,
}

/// An entry that continues in the next line.
#[derive(Debug, Default)]
struct PendingEntry {
    pending: Pending,
    /// All lines, for the history.
    lines: String,
}

impl<'a> Repl<'a> {
    /// Creates a loop that has not read any input yet.
    pub(crate) fn new(runtime: &'a Runtime, shell: &'a mut Shell) -> Self {
        Self {
            runtime,
            shell,
            editor: None,
            history: history::file(),
            begun: PendingEntry::default(),
            edited: None,
            sources: 0,
        }
    }

    /// Runs the statements from the command line or, if there are none, from standard input.
    pub(crate) fn statements_or_input(&mut self, statements: &[String]) -> Result<(), ShellError> {
        if !statements.is_empty() {
            return self.statements(statements);
        }
        if io::stdin().is_terminal() {
            return self.terminal();
        }
        let lines = standard_input(self.runtime)?;
        self.shell.take_input();
        self.script("standard input", lines)
    }

    fn statements(&mut self, statements: &[String]) -> Result<(), ShellError> {
        for text in statements {
            let mut pending = Pending::default();
            let mut items = pending.push(text)?;
            items.extend(pending.finish()); // The last one needs no semicolon.
            if self.items(items)? == Next::Leave {
                break;
            }
        }
        Ok(())
    }

    fn file(&mut self, path: &Path) -> Result<(), ShellError> {
        let name = path.display().to_string();
        let file =
            File::open(path).map_err(|error| ShellError::Script { name: name.clone(), error })?;
        self.script(&name, input::lines(BufReader::new(file)).map(Ok))
    }

    /// Runs the statements in these lines. An item's outer error, such as Ctrl-C, is not attributed
    /// to the script.
    fn script(
        &mut self,
        name: &str,
        lines: impl Iterator<Item = Result<io::Result<String>, ShellError>>,
    ) -> Result<(), ShellError> {
        let at = |line, error: ShellError| ShellError::At {
            name: name.to_owned(),
            line,
            error: Box::new(error),
        };
        let (mut pending, mut begun) = (Pending::default(), 1);
        for (line, number) in lines.zip(1..) {
            let line =
                line?.map_err(|error| ShellError::Script { name: name.to_owned(), error })?;
            begun = if pending.is_empty() { number } else { begun };
            for item in pending.push(&line).map_err(|error| at(begun, error.into()))? {
                if self.items(vec![item]).map_err(|error| at(begun, error))? == Next::Leave {
                    return Ok(());
                }
                begun = number;
            }
        }
        // The last one needs no semicolon.
        self.items(pending.finish().into_iter().collect()).map_err(|error| at(begun, error))?;
        Ok(())
    }

    /// Runs the interactive loop until the user exits.
    fn terminal(&mut self) -> Result<(), ShellError> {
        let screen = self.shell.screen();
        // Ignore a path that exists but is not a regular file, such as `/dev/null`.
        let history = self.history.take().filter(|file| file.is_file() || !file.exists());
        if let Some(file) = &history {
            self.shell.keep_undo_files_in(with_suffix(file, ".undo"));
        }
        self.editor = Some(Editor::new(screen, history)?);
        if screen.is_terminal() {
            self.shell.pause_with(Box::new(More::new()?));
        }
        note(&self.shell.greeting());
        loop {
            let lines = match self.read()? {
                Entry::Lines(lines) => lines,
                Entry::Cancelled => {
                    self.begun = PendingEntry::default();
                    continue;
                }
                Entry::End => return Ok(()),
            };
            if self.begun.pending.swallows_exit(&lines) {
                note("the statement is unfinished: use \\q to quit, or Ctrl-C to discard it");
            }
            let items = self.begun.push(&lines);
            if self.begun.pending.is_empty() {
                let entry = std::mem::take(&mut self.begun.lines);
                self.editor.as_mut().map(|editor| editor.remember(&entry)).transpose()?;
            }
            match items {
                Ok(items) => {
                    if self.entered(items)? == Next::Leave {
                        return Ok(());
                    }
                }
                Err(error) => note(&error.to_string()),
            }
        }
    }

    /// Reads the next input. Ctrl-D cancels an incomplete statement, and otherwise exits the shell.
    fn read(&mut self) -> Result<Entry, ShellError> {
        if let Some(edited) = self.edited.take() {
            data(&format!("{}\n", harmless_lines(&sql::mask_passwords(edited.trim_end()))))?;
            return Ok(Entry::Lines(edited));
        }
        let (prompt, names) = (self.shell.prompt(), self.shell.names());
        let begun = self.begun.pending.text();
        let prompt = if begun.is_empty() {
            prompt
        } else {
            // Pad to the width of the main prompt, so that the lines align.
            format!("{:>width$}", "-> ", width = prompt.chars().count())
        };
        let editor = self.editor.as_mut().expect("an interactive shell has an editor");
        Ok(match editor.read(&prompt, begun, names)? {
            Entry::End if !begun.is_empty() => Entry::Cancelled,
            entry => entry,
        })
    }

    /// Opens the incomplete statement, or else the last one, in the external editor.
    fn edit(&mut self) -> Result<(), ShellError> {
        if self.editor.is_none() || self.sources > 0 {
            return Err(ShellError::NoTerminal);
        }
        let begun = std::mem::take(&mut self.begun);
        let text = match self.shell.last() {
            Some(last) if begun.pending.is_empty() => format!("{last};\n"),
            _ => format!("{}\n", begun.pending.text()),
        };
        self.edited = edit::edit(&text)?;
        if self.edited.is_none() {
            note("nothing was changed, so nothing was run");
        }
        Ok(())
    }

    /// Runs items that were entered together. Stops at the first error and reports how many were
    /// skipped.
    fn entered(&mut self, items: Vec<String>) -> Result<Next, ShellError> {
        let mut items = items.into_iter();
        while let Some(item) = items.next() {
            match self.items(vec![item]) {
                Ok(Next::Leave) => return Ok(Next::Leave),
                Ok(_) => {}
                Err(error) if error.is_end_of_output() => return Err(error),
                Err(error) => {
                    note(&harmless_lines(&error.to_string()));
                    match items.len() {
                        0 => {}
                        1 => note("the statement after it was not run"),
                        left => note(&format!("the {left} statements after it were not run")),
                    }
                    self.cancel_abandoned()?;
                    break;
                }
            }
        }
        Ok(Next::Go)
    }

    fn items(&mut self, items: Vec<String>) -> Result<Next, ShellError> {
        for item in items {
            self.shell.set_typed(self.editor.is_some() && self.sources == 0);
            let done = self.runtime.block_on(interruptible(self.shell.run(&item)))?;
            match done {
                Next::Go => {}
                Next::Leave => return Ok(Next::Leave),
                Next::Source(path) => self.source(&path)?,
                Next::Watch { statement, every } => self.watch(&statement, every)?,
                Next::WatchTable(table) => {
                    until_ctrl_c(self.runtime, self.shell.watch_table(&table))?;
                }
                Next::Edit => self.edit()?,
                Next::History(entries) => self.list_history(entries.unwrap_or(HISTORY))?,
            }
        }
        Ok(Next::Go)
    }

    fn source(&mut self, path: &Path) -> Result<(), ShellError> {
        if self.sources == SOURCES_MAX {
            return Err(ShellError::TooDeep { max: SOURCES_MAX });
        }
        self.sources += 1;
        let done = self.file(path);
        self.sources -= 1;
        done
    }

    /// Repeats a statement until Ctrl-C or an error.
    fn watch(&mut self, statement: &str, every: Duration) -> Result<(), ShellError> {
        let shell = &mut *self.shell;
        let watched = async {
            loop {
                tokio::time::sleep(every).await;
                Box::pin(shell.run(statement)).await?;
            }
        };
        until_ctrl_c(self.runtime, watched)?;
        self.cancel_abandoned()
    }

    /// Stops on the node what Ctrl-C has interrupted. A second Ctrl-C ends the attempt.
    fn cancel_abandoned(&mut self) -> Result<(), ShellError> {
        until_ctrl_c(self.runtime, async {
            self.shell.cancel_abandoned().await;
            Ok(())
        })
    }

    fn list_history(&self, entries: usize) -> Result<(), ShellError> {
        let editor = self.editor.as_ref().ok_or(ShellError::NoHistory)?;
        editor.entries(entries).iter().try_for_each(|it| Ok(data(&format!("{it}\n"))?))
    }
}

impl PendingEntry {
    /// Adds lines, and returns the items that are now complete.
    fn push(&mut self, lines: &str) -> Result<Vec<Item>, TooLong> {
        // The history does not keep longer entries anyway.
        if self.lines.len() <= history::ENTRY_BYTES_MAX {
            let end = if self.lines.is_empty() { "" } else { "\n" };
            self.lines.extend([end, lines]);
        }
        self.pending.push(lines)
    }
}

/// Returns the lines of standard input. Ctrl-C interrupts the wait for a line.
///
/// A dedicated thread reads them, because a blocking read cannot be cancelled. It ends with the
/// process.
fn standard_input(
    runtime: &Runtime,
) -> io::Result<impl Iterator<Item = Result<io::Result<String>, ShellError>>> {
    let (sender, mut lines) = mpsc::channel(LINES_MAX);
    let read = move || {
        // A send error means that the receiver is gone.
        let _ = input::lines(io::stdin().lock()).try_for_each(|line| sender.blocking_send(line));
    };
    thread::Builder::new().name("stdin".to_owned()).spawn(read)?;
    let next = move || {
        let line = async { Ok::<_, ShellError>(lines.recv().await) };
        runtime.block_on(interruptible(line)).transpose()
    };
    Ok(iter::from_fn(next))
}

/// Runs a command whose regular end is Ctrl-C.
fn until_ctrl_c(
    runtime: &Runtime,
    work: impl Future<Output = Result<(), ShellError>>,
) -> Result<(), ShellError> {
    match runtime.block_on(interruptible(work)) {
        Err(ShellError::Interrupted) => Ok(()),
        other => other,
    }
}

/// Awaits `work`, or fails if the user presses Ctrl-C first.
pub(crate) async fn interruptible<T, E>(
    work: impl Future<Output = Result<T, E>>,
) -> Result<T, ShellError>
where
    ShellError: From<E>,
{
    tokio::select! {
        biased;
        signal = tokio::signal::ctrl_c() => {
            signal?;
            Err(ShellError::Interrupted)
        }
        done = work => Ok(done?),
    }
}
