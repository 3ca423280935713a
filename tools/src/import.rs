//! `starling import`: copies schema and rows from a running Cassandra, ScyllaDB or Starling.
//!
//! ```text
//! schema    source's definitions -> plan -> keyspaces, types, tables, indexes, roles
//! transfer  token ranges -> reader -> rows -> writer: look up in the target, edits, batches
//! verify    token ranges -> reader on each side -> unmatched keys are read again -> report
//! ```
//!
//! Invariants:
//!
//! - Writing a row again changes nothing. The state file only saves work, so no result depends on
//!   it.
//! - In an LWW table, no imported cell wins over a write or a delete with a later timestamp.
//! - Each worker has one page of each side in memory.

mod edits;
mod error;
mod layout;
mod reader;
mod row;
mod schema;
mod state;
mod statements;
mod throttle;
mod transfer;
mod verify;
mod writer;

use std::num::{NonZeroU32, NonZeroU64};
use std::path::PathBuf;

use driver::{ConflictMode, Session};
use shell::Exit;
use shell::common::access::{AccessArgs, SourceAccessArgs};
use shell::common::clock::now;
use shell::common::host::{CQL_PORT, Host};
use shell::common::print::{count_of_rows, harmless_lines};
use shell::common::progress::Rate;
use shell::common::retry::Retries;
use shell::common::screen::{data, note};
use shell::common::table::{Scope, Table};
use tokio::runtime::Runtime;
use types::Consistency;

use self::error::ImportError;
use self::layout::Layout;
use self::reader::{Endpoint, Reader};
use self::schema::{Plan, SchemaArgs, Selection, TableCopy, TableName, keyspace_name};
use self::state::{ImportState, Tally};
use self::throttle::Throttle;
use self::transfer::Transfer;
use self::writer::{SETTLE_TIME, Writer};

/// Retries a request for about a minute, in which a node can restart.
const RETRIES: Retries = Retries::new(NonZeroU32::new(12).expect("it is not 0"));

/// `starling import`.
#[derive(Debug, Clone, clap::Args)]
#[command(group(
    clap::ArgGroup::new("selection").args(["keyspace", "table", "roles"]).multiple(true).required(true)
))]
pub struct ImportArgs {
    /// A contact point of the source; may be repeated. Without it, --table is copied within the
    /// target cluster.
    #[arg(long, value_name = "HOST[:PORT]", required_unless_present = "into")]
    from: Vec<Host>,
    /// A contact point of the target; may be repeated.
    #[arg(long, value_name = "HOST[:PORT]", default_value = "127.0.0.1")]
    host: Vec<Host>,
    /// Import this keyspace; may be repeated.
    #[arg(long, value_name = "KEYSPACE", value_parser = keyspace_name)]
    #[arg(conflicts_with_all = ["table", "into"])]
    keyspace: Vec<String>,
    /// Import only this table.
    #[arg(long, value_name = "KEYSPACE.TABLE")]
    table: Option<TableName>,
    /// The name of that table in the target.
    #[arg(long, value_name = "KEYSPACE.TABLE", requires = "table")]
    into: Option<TableName>,
    #[command(flatten)]
    schema: SchemaArgs,
    /// List what would be created and what cannot be carried over, and change nothing.
    #[arg(long, group = "step")]
    dry_run: bool,
    /// Create the schema, and copy no rows.
    #[arg(long, group = "step")]
    schema_only: bool,
    /// Compare the rows of both sides, list the keys that differ, and change nothing.
    #[arg(long, group = "step")]
    verify: bool,
    /// Read at most this many rows per second from the source.
    #[arg(long, value_name = "ROWS")]
    rate: Option<NonZeroU64>,
    /// How many token ranges are read at once.
    #[arg(long, value_name = "N", default_value = "8")]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=256))]
    parallel: u16,
    /// The file that stores the progress, so that the same command resumes an interrupted import.
    #[arg(long, value_name = "FILE", default_value = "starling-import.state")]
    state_file: PathBuf,
    /// The consistency level at the target.
    #[arg(long = "consistency", visible_alias = "level")]
    #[arg(value_name = "LEVEL", default_value = "QUORUM")]
    level: Consistency,
    /// The consistency level at the source.
    #[arg(long = "from-consistency", visible_alias = "from-level")]
    #[arg(value_name = "LEVEL", default_value = "QUORUM")]
    from_level: Consistency,
    #[command(flatten)]
    from_access: SourceAccessArgs,
    #[command(flatten)]
    access: AccessArgs,
}

/// Runs `starling import`.
pub fn import(args: &ImportArgs) -> Exit {
    let runtime = Runtime::new().map_err(ImportError::from);
    let Err(error) = runtime.and_then(|it| it.block_on(run(args))) else { return Exit::Done };
    say(&error.to_string());
    error.exit()
}

/// Prints a message, which may contain text from either cluster.
fn say(message: &str) {
    note(&harmless_lines(message));
}

/// What the tables of one run share.
struct Import<'a> {
    args: &'a ImportArgs,
    source: Endpoint<'a>,
    target: Endpoint<'a>,
    throttle: Throttle,
}

async fn run(args: &ImportArgs) -> Result<(), ImportError> {
    let (source, target) = connect(args).await?;
    let source = source.as_ref().unwrap_or(&target);
    let selection = match &args.table {
        Some(from) => Selection::Table { from: from.clone(), into: args.into.clone() },
        None => Selection::Keyspaces(args.keyspace.clone()),
    };
    let plan = schema::plan(source, &target, &selection, &args.schema).await?;
    let import = Import {
        args,
        source: Endpoint::source(source, args.from_level),
        target: Endpoint::target(&target),
        throttle: Throttle::new(args.rate, args.parallel),
    };
    import.source.require_murmur3().await?;
    if args.dry_run {
        data(&harmless_lines(&plan.report()))?;
    } else if args.verify {
        import.verify(&plan).await?;
    } else {
        import.copy(&plan).await?;
    }
    Ok(plan.check()?)
}

/// Connects to the source, unless it is the target, and to the target.
async fn connect(args: &ImportArgs) -> Result<(Option<Session>, Session), ImportError> {
    let contacts = |hosts: &[Host]| hosts.iter().map(|it| it.at(CQL_PORT)).collect::<Vec<_>>();
    let source_access = args.from_access.resolve().map_err(ImportError::SourceAccess)?;
    let target_access = args.access.resolve()?;
    let mut source = None;
    if !args.from.is_empty() {
        let builder = Session::builder().without_tables();
        let connected = source_access.connect(builder, &contacts(&args.from)).await;
        let (session, access) = connected.map_err(ImportError::SourceAccess)?;
        access.warn_if_anonymous(&session);
        source = Some(session);
    }
    let builder = Session::builder().consistency(args.level);
    let (target, access) = target_access.connect(builder, &contacts(&args.host)).await?;
    access.warn_if_anonymous(&target);
    Ok((source, target))
}

impl Import<'_> {
    async fn copy(&self, plan: &Plan) -> Result<(), ImportError> {
        let mut state = ImportState::open(&self.args.state_file)?;
        // The last writes of a killed import may still be in flight.
        let settled = now() + SETTLE_TIME;
        plan.warnings().iter().for_each(|line| say(&format!("warning: {line}")));
        plan.apply(self.target.session).await?;
        let mut refused = 0;
        for table in plan.tables.iter().filter(|_| !self.args.schema_only) {
            for layout in self.layouts(table).await? {
                if table.exists && layout.needs_lookups() {
                    tokio::time::sleep_until(settled.into()).await;
                }
                let copied = self.copy_rows(table, &layout, &mut state).await;
                refused += copied.map_err(|error| error.interrupting(&layout))?;
            }
        }
        state.finish()?;
        if refused > 0 { Err(ImportError::Refused { rows: refused }) } else { Ok(()) }
    }

    /// Copies the rows or the static columns of a table. Returns how many the target has refused.
    async fn copy_rows(
        &self,
        table: &TableCopy,
        layout: &Layout,
        state: &mut ImportState,
    ) -> Result<u64, ImportError> {
        let (source, target) = self.readers(layout).await?;
        let writer = Writer::new(layout, (&source, &target), table.exists).await?;
        let transfer = Transfer::resume(layout, (&source, &target), state).await?;
        let (tally, rate) = transfer.run(&writer, &self.throttle).await?;
        summarize(layout, &tally, rate);
        Ok(tally.refused)
    }

    async fn verify(&self, plan: &Plan) -> Result<(), ImportError> {
        let mut differences = 0;
        for table in &plan.tables {
            if !table.exists {
                data(&harmless_lines(&format!("{}: the table is missing\n", table.target)))?;
                differences += 1;
                continue;
            }
            for layout in self.layouts(table).await? {
                let (source, target) = self.readers(&layout).await?;
                differences += verify::compare(&layout, (&source, &target), &self.throttle).await?;
            }
        }
        if differences > 0 { Err(ImportError::Differences { differences }) } else { Ok(()) }
    }

    /// Describes a table on both sides.
    async fn layouts(&self, table: &TableCopy) -> Result<Vec<Layout>, ImportError> {
        let name = |it: &TableName| (it.keyspace.clone(), it.table.clone());
        let source = Table::describe(self.source.session, name(&table.source), RETRIES).await?;
        let target = Table::describe(self.target.session, name(&table.target), RETRIES).await?;
        Ok(Layout::all(&source, &target))
    }

    async fn readers<'a>(
        &'a self,
        layout: &'a Layout,
    ) -> Result<(Reader<'a>, Reader<'a>), ImportError> {
        let page_rows_max = self.throttle.page_rows_max();
        let source = Reader::new(self.source, layout, page_rows_max).await?;
        if let Some(columns) = source.untimed_columns() {
            let kept = if layout.is_lww() { "write times or TTLs" } else { "TTLs" };
            say(&format!(
                "warning: {}: the source reports no {kept} for {columns}; they are taken from the \
                 other columns of each row",
                layout.source.shown()
            ));
        }
        Ok((source, Reader::new(self.target, layout, page_rows_max).await?))
    }
}

/// Prints the outcome for the rows or the static columns of a table.
fn summarize(layout: &Layout, tally: &Tally, rate: Rate) {
    let name = layout.shown();
    let earlier = match tally.rows - rate.rows {
        0 => String::new(),
        rows => format!(", and {} in earlier runs", count_of_rows(rows)),
    };
    say(&format!("{name}: imported {rate}{earlier}"));
    for (rows, what) in [
        (tally.replaced, "had other values in the target, which were replaced"),
        (tally.had_siblings, "had siblings, of which only the newest was copied"),
        (tally.extended, "had TTLs that a siblings table cannot keep apart; the longest was kept"),
        (tally.only_keys, "had only a key, whose TTL cannot be read; the table's default applies"),
    ] {
        if rows > 0 {
            say(&format!("warning: {name}: {} {what}", count_of_rows(rows)));
        }
    }
    if layout.source.mode == ConflictMode::Merge
        && layout.scope == Scope::Rows
        && layout.fields.iter().any(|field| !field.is_counter)
    {
        let source = layout.source.shown();
        say(&format!("note: hidden values are not copied; SHOW CONFLICTS {source} lists them"));
    }
}
