//! Parses the shell's own commands. All other input is sent to the server.
//!
//! Most commands have cqlsh's names and syntax. Backslash commands follow psql. CAUSAL and some
//! forms of SHOW are specific to Starling. [`help`](crate::help) describes each command to the
//! user.

mod node;
mod pattern;
mod words;

use std::num::NonZeroU32;
use std::path::PathBuf;
use std::time::Duration;

use sql::Statement;
use types::{Consistency, UnknownConsistency};

use crate::common::access::Password;
use crate::common::host::Host;
use crate::common::print::Expand;
use crate::copy::{CopyCommand, FormError};

use words::words;

pub(crate) use node::{NodeAction, NodeCommand};
pub(crate) use pattern::Pattern;
pub(crate) use words::{terms, unquoted};

/// A shell command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Command {
    /// Show or set the consistency level.
    Consistency(Option<Consistency>),
    /// Show or set the serial consistency level.
    SerialConsistency(Option<Consistency>),
    /// Show or set whether writes carry causal contexts.
    Causal(Option<bool>),
    /// Show or set whether statements are traced.
    Tracing(Option<bool>),
    /// Show or set when rows are printed vertically (one column per line).
    Expand(Option<Expand>),
    /// Toggle vertical output.
    ToggleExpand,
    /// Show or set the page size.
    Paging(Option<Paging>),
    /// Toggle or set whether each statement reports its elapsed time.
    Timing(Option<bool>),
    /// Send this DESCRIBE statement to the server.
    Describe(String),
    /// List or describe the objects whose names match a pattern.
    Find(SearchTarget, Pattern),
    /// Run a script file.
    Source(PathBuf),
    /// Show, start or stop the redirection of results to a file.
    Capture(Capture),
    /// A SHOW command.
    Show(Show),
    /// List or control the nodes of a playground.
    Node(NodeCommand),
    /// Repeat the last statement at this interval.
    Watch(Duration),
    /// Print the changes of a table. The name is kept as typed.
    WatchTable(String),
    /// Connect to this node, or again to the one that was named last.
    Connect(Option<Host>),
    /// Switch to another role. Without a password, the shell prompts for it.
    Login { role: String, password: Option<Password> },
    /// List this many recent history entries.
    History(Option<usize>),
    /// Show the text encoding.
    Unicode,
    /// Clear the screen.
    Clear,
    /// List the help topics, or explain one.
    Help(String),
    /// Open the current input or the last statement in an editor.
    Edit,
    /// Exit the shell.
    Exit,
    /// Copy a table into a file, or a file into a table.
    Copy(Box<CopyCommand>),
    /// Put back the rows that a bulk statement has saved in this file.
    Undo(PathBuf),
}

/// What a name pattern searches for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SearchTarget {
    /// The names of keyspaces.
    Keyspaces,
    /// The names of tables.
    Tables,
    /// The CREATE statements of tables.
    Definitions,
}

/// The argument of PAGING: the page size, or whether to prompt between pages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Paging {
    On,
    Off,
    Rows(NonZeroU32),
}

/// The argument of CAPTURE.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Capture {
    Say,
    Begin(PathBuf),
    End,
}

/// What SHOW shows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Show {
    /// The versions of the shell and the node.
    Version,
    /// How soon reads at ONE see a write.
    Staleness,
    /// The statements with the highest values, by one of [`STATEMENT_ORDERS`].
    Statements((&'static str, &'static str)),
    /// The requests of each table.
    TableStats,
    /// The busiest CQL partitions of a table, or of all tables. The name is kept as typed.
    HotKeys(Option<String>),
    /// The current coordinator.
    Host,
    /// A trace, by its session id.
    Session(String),
    /// The replicas of a token in a keyspace.
    Replicas { token: i64, keyspace: Option<String> },
    /// What each replica stores of one row. The table and the key are kept as the user typed them.
    RowReplicas { table: String, key: String },
    /// The concurrent versions or values of one row. The table and the key values are kept as the
    /// user typed them.
    Siblings { table: String, key: String },
    /// The rows with conflicts, of a table or of all tables. The name is kept as typed.
    Conflicts(Option<String>),
    /// The ring: a summary by node on a terminal, and otherwise every ring partition.
    Ring,
    /// The owner of each ring partition.
    WholeRing,
    /// The latest events of the cluster, of one kind or of all.
    Events(Option<String>),
    /// The pending hints for each node.
    Hints,
    /// The build progress and the size of each secondary index on each node.
    Indexes,
    /// Whether the replicas of a table, or of all tables, agree. The name is kept as typed.
    Repair(Option<String>),
}

/// Why a command is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CommandError {
    #[error("{0}; expected one of {levels}", levels = levels())]
    Level(#[from] UnknownConsistency),
    #[error("{level} is not a serial consistency level; expected SERIAL or LOCAL_SERIAL")]
    NotSerial { level: Consistency },
    #[error("expected {form}")]
    Form { form: &'static str },
    #[error("unknown command {name}; \\? lists all commands")]
    Unknown { name: String },
    #[error(transparent)]
    Copy(#[from] FormError),
}

type Parsed = Result<Command, CommandError>;

/// The default interval of `\watch`, as in psql.
const WATCH: Duration = Duration::from_secs(2);
/// The longest `\watch` interval: one day.
const WATCH_MAX_S: f64 = 86_400.0;

impl Command {
    /// Parses a command, with or without a semicolon. Returns `None` if the text is a statement.
    pub(crate) fn parse(text: &str) -> Option<Parsed> {
        /// A longer text is a statement. Splitting it into words would take many times its size.
        const COMMAND_BYTES_MAX: usize = 1 << 20;
        if text.len() > COMMAND_BYTES_MAX {
            return None;
        }
        if let Some(copy) = CopyCommand::parse(text) {
            return Some(copy.map(|copy| Self::Copy(Box::new(copy))).map_err(Into::into));
        }
        let text = text.trim().trim_end_matches(';').trim_end();
        let given = words(text);
        let upper: Vec<String> = given.iter().map(|word| word.to_ascii_uppercase()).collect();
        let upper: Vec<&str> = upper.iter().map(String::as_str).collect();
        let (first, rest) = upper.split_first()?;
        let arguments = &given[1..];
        Some(match *first {
            "CONSISTENCY" => consistency(rest),
            "SERIAL" => serial_consistency(rest),
            "CAUSAL" => causal(rest),
            "TRACING" => switch(rest, "TRACING [ON|OFF]").map(Self::Tracing),
            "ELAPSED" => switch(rest, "ELAPSED [ON|OFF]").map(Self::Timing),
            "\\TIMING" => switch(rest, "\\timing [on|off]").map(Self::Timing),
            "\\X" if rest.is_empty() => Ok(Self::ToggleExpand),
            "EXPAND" | "\\X" => expand(rest),
            "PAGING" => paging(rest),
            "DESCRIBE" | "DESC" => Ok(Self::Describe(text.to_owned())),
            "SOURCE" | "\\I" => source(arguments),
            "UNDO" if let [file] = arguments => Ok(Self::Undo(path(file))),
            "UNDO" => form("UNDO 'file', as a filtered UPDATE or DELETE prints it"),
            "CAPTURE" => capture(rest, arguments).map(Self::Capture),
            "\\D" => find(SearchTarget::Definitions, arguments),
            "\\DT" => find(SearchTarget::Tables, arguments),
            "\\L" => find(SearchTarget::Keyspaces, arguments),
            "SHOW" if matches!(rest, ["TABLES" | "KEYSPACES"]) => Ok(described(rest[0])),
            "SHOW" if let Ok(describe @ Statement::Describe(_)) = sql::parse(text) => {
                Ok(Self::Describe(describe.to_string()))
            }
            "SHOW" => show(rest, arguments).map(Self::Show),
            "\\NODE" => node::parse(rest).map(Self::Node),
            "\\WATCH" => watch(rest),
            "WATCH" if let [table] = arguments => Ok(Self::WatchTable((*table).to_owned())),
            "WATCH" => form("WATCH table"),
            "\\CONNECT" | "\\C" => connect(arguments),
            "LOGIN" => login(arguments),
            "HISTORY" => history(rest),
            "UNICODE" => alone(rest, Self::Unicode, "UNICODE"),
            "CLEAR" | "CLS" => alone(rest, Self::Clear, "CLEAR or CLS"),
            "HELP" | "?" | "\\?" | "\\H" => Ok(Self::Help(rest.join(" "))),
            "\\E" => alone(rest, Self::Edit, "\\e"),
            "EXIT" | "QUIT" | "\\Q" => alone(rest, Self::Exit, "EXIT or QUIT"),
            // No CQL statement starts with a backslash.
            other if other.starts_with('\\') => {
                Err(CommandError::Unknown { name: given[0].to_owned() })
            }
            _ => return None,
        })
    }
}

/// Translates a listing command from another database's shell into DESCRIBE.
fn described(what: &str) -> Command {
    Command::Describe(format!("DESCRIBE {what}"))
}

/// `\d`, `\dt` and `\l`, with or without a name.
fn find(sought: SearchTarget, arguments: &[&str]) -> Parsed {
    let pattern = match arguments {
        [] if sought == SearchTarget::Keyspaces => return Ok(described("KEYSPACES")),
        [] => return Ok(described("TABLES")),
        [name] => Pattern::new(name),
        // Some forms of DESCRIBE have several words.
        _ if sought == SearchTarget::Definitions => return Ok(described(&arguments.join(" "))),
        _ => return form("one name, in which * stands for any text and ? for one character"),
    };
    if sought == SearchTarget::Definitions && !pattern.is_wild() {
        return Ok(described(arguments[0])); // The name need not be a table.
    }
    Ok(Command::Find(sought, pattern))
}

fn form<T>(form: &'static str) -> Result<T, CommandError> {
    Err(CommandError::Form { form })
}

fn alone(rest: &[&str], command: Command, named: &'static str) -> Parsed {
    if rest.is_empty() { Ok(command) } else { form(named) }
}

/// Parses an optional ON or OFF.
fn switch(rest: &[&str], named: &'static str) -> Result<Option<bool>, CommandError> {
    match rest {
        [] => Ok(None),
        ["ON"] => Ok(Some(true)),
        ["OFF"] => Ok(Some(false)),
        _ => form(named),
    }
}

fn consistency(rest: &[&str]) -> Parsed {
    let level: Consistency = match rest {
        [] => return Ok(Command::Consistency(None)),
        [level] => level.parse()?,
        _ => return form("CONSISTENCY [level]"),
    };
    Ok(Command::Consistency(Some(level)))
}

fn serial_consistency(rest: &[&str]) -> Parsed {
    let level: Consistency = match rest {
        ["CONSISTENCY"] => return Ok(Command::SerialConsistency(None)),
        ["CONSISTENCY", level] => level.parse()?,
        _ => return form("SERIAL CONSISTENCY [SERIAL|LOCAL_SERIAL]"),
    };
    if !level.is_serial() {
        return Err(CommandError::NotSerial { level });
    }
    Ok(Command::SerialConsistency(Some(level)))
}

fn causal(rest: &[&str]) -> Parsed {
    Ok(Command::Causal(match rest {
        [] => None,
        ["ON" | "AUTO"] => Some(true),
        ["OFF"] => Some(false),
        _ => return form("CAUSAL [ON|OFF]"),
    }))
}

fn connect(arguments: &[&str]) -> Parsed {
    Ok(Command::Connect(match arguments {
        [] => None,
        [host] if let Ok(host) = unquoted(host).parse() => Some(host),
        _ => return form("\\connect [HOST[:PORT]]"),
    }))
}

fn expand(rest: &[&str]) -> Parsed {
    Ok(Command::Expand(match rest {
        [] => None,
        ["ON"] => Some(Expand::On),
        ["OFF"] => Some(Expand::Off),
        ["AUTO"] => Some(Expand::Auto),
        _ => return form("EXPAND [ON|OFF|AUTO]"),
    }))
}

fn paging(rest: &[&str]) -> Parsed {
    Ok(Command::Paging(match rest {
        [] => None,
        ["ON"] => Some(Paging::On),
        ["OFF"] => Some(Paging::Off),
        [rows] if let Ok(rows) = rows.parse() => Some(Paging::Rows(rows)),
        _ => return form("PAGING [ON|OFF|rows]"),
    }))
}

/// As in cqlsh, an unquoted role is folded to lower case.
fn login(arguments: &[&str]) -> Parsed {
    let (role, password) = match arguments {
        [role] => (role, None),
        [role, password] => (role, Some(Password(unquoted(password)))),
        _ => return form("LOGIN user ['password']"),
    };
    let role = if role.starts_with(['\'', '"']) { unquoted(role) } else { role.to_lowercase() };
    Ok(Command::Login { role, password })
}

fn source(arguments: &[&str]) -> Parsed {
    match arguments {
        [name, ..] if name.starts_with(['‘', '“']) => {
            form("SOURCE 'file', with straight quotes")
        }
        [name] => Ok(Command::Source(path(name))),
        _ => form("SOURCE 'file'"),
    }
}

fn capture(rest: &[&str], arguments: &[&str]) -> Result<Capture, CommandError> {
    match (rest, arguments) {
        ([], _) => Ok(Capture::Say),
        (["OFF"], _) => Ok(Capture::End),
        (_, [name]) => Ok(Capture::Begin(path(name))),
        _ => form("CAPTURE ['file'|OFF]"),
    }
}

/// Parses a file name, quoted or not, and expands a leading `~/` to the home directory.
fn path(name: &str) -> PathBuf {
    let name = unquoted(name);
    match (name.strip_prefix("~/"), std::env::home_dir()) {
        (Some(below), Some(home)) => home.join(below),
        _ => PathBuf::from(name),
    }
}

/// The words that can follow SHOW STATEMENTS BY, each with the column that it sorts by.
const STATEMENT_ORDERS: [(&str, &str); 5] = [
    ("TIME", "total_ms"),
    ("P99", "p99_ms"),
    ("CALLS", "calls"),
    ("ERRORS", "errors"),
    ("ROWS", "rows_read"),
];

/// The syntax of SHOW.
const SHOW: &str = "SHOW VERSION, HOST, SESSION id, REPLICAS table key, \
                    REPLICAS token [keyspace], SIBLINGS table key, CONFLICTS [table [key]], \
                    RING, HINTS, REPAIR [table], STALENESS, INDEXES, EVENTS [kind], \
                    STATEMENTS [BY TIME|P99|CALLS|ERRORS|ROWS], TABLE STATS, HOT KEYS [table], \
                    TABLES or KEYSPACES; hint: SHOW CREATE TABLE name shows columns and indexes";

fn show(rest: &[&str], arguments: &[&str]) -> Result<Show, CommandError> {
    Ok(match rest {
        ["VERSION"] => Show::Version,
        ["STALENESS"] => Show::Staleness,
        ["INDEXES"] => Show::Indexes,
        ["STATEMENTS"] => Show::Statements(STATEMENT_ORDERS[0]),
        ["STATEMENTS", "BY", word]
            if let Some(order) = STATEMENT_ORDERS.iter().find(|(known, _)| known == word) =>
        {
            Show::Statements(*order)
        }
        ["TABLE", "STATS"] => Show::TableStats,
        ["HOT", "KEYS"] | ["HOT", "KEYS", _] => {
            Show::HotKeys(arguments.get(2).map(|it| (*it).to_owned()))
        }
        ["HOST"] => Show::Host,
        ["RING"] => Show::Ring,
        ["RING", "ALL"] => Show::WholeRing,
        ["HINTS"] => Show::Hints,
        ["EVENTS"] | ["EVENTS", "NODE" | "MEMBERSHIP" | "SCHEMA" | "HANDOFF" | "STORE"] => {
            Show::Events(arguments.get(1).map(|it| it.to_ascii_lowercase()))
        }
        ["EVENTS", ..] => return form("SHOW EVENTS [NODE|MEMBERSHIP|SCHEMA|HANDOFF|STORE]"),
        ["REPAIR"] | ["REPAIR", _] => Show::Repair(arguments.get(1).map(|it| (*it).to_owned())),
        ["SESSION", _] => Show::Session(arguments[1].to_owned()),
        ["REPLICAS", token] if let Ok(token) = token.parse() => {
            Show::Replicas { token, keyspace: None }
        }
        ["REPLICAS", token, _]
            if let (Ok(token), Some(keyspace)) = (token.parse(), keyspace(arguments[2])) =>
        {
            Show::Replicas { token, keyspace: Some(keyspace) }
        }
        ["REPLICAS", table, _, ..]
            if !table.starts_with(|it: char| it == '-' || it.is_ascii_digit()) =>
        {
            Show::RowReplicas { table: arguments[1].to_owned(), key: arguments[2..].join(" ") }
        }
        ["CONFLICTS"] | ["CONFLICTS", _] => {
            Show::Conflicts(arguments.get(1).map(|it| (*it).to_owned()))
        }
        ["SIBLINGS" | "CONFLICTS", _, _, ..] => {
            Show::Siblings { table: arguments[1].to_owned(), key: arguments[2..].join(" ") }
        }
        _ => return form(SHOW),
    })
}

/// Parses a keyspace name using the grammar of USE.
fn keyspace(word: &str) -> Option<String> {
    match sql::parse(&format!("USE {word}")) {
        Ok(Statement::Use(name)) => Some(name.text),
        _ => None,
    }
}

fn watch(rest: &[&str]) -> Parsed {
    let seconds = match rest {
        [] => return Ok(Command::Watch(WATCH)),
        [seconds] => seconds.parse().ok().filter(|it: &f64| *it > 0.0 && *it <= WATCH_MAX_S),
        _ => None,
    };
    match seconds {
        Some(seconds) => Ok(Command::Watch(Duration::from_secs_f64(seconds))),
        None => form("\\watch [seconds]"),
    }
}

fn history(rest: &[&str]) -> Parsed {
    Ok(Command::History(match rest {
        [] => None,
        [entries] if let Ok(entries) = entries.parse() => Some(entries),
        _ => return form("HISTORY [entries]"),
    }))
}

/// Lists the names of all consistency levels.
fn levels() -> String {
    Consistency::every().map(Consistency::name).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests;
