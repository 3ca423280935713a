//! `starling import`: copies schema and rows from a running Cassandra, ScyllaDB or Starling.
//!
//! ```text
//! schema    source's definitions -> plan -> keyspaces, types, tables, indexes, roles
//! transfer  token ranges -> scan -> rows -> writer: look up in the target, edits, batches
//! verify    token ranges -> scan of each side -> unmatched keys are read again -> report
//! mirror    like verify, but unmatched keys are written or deleted until both sides agree
//! ```
//!
//! Invariants:
//!
//! - Writing a row again changes nothing. The state file only saves work, so no result depends on
//!   it.
//! - In an LWW table, no imported cell wins over a write or a delete with a later timestamp,
//!   except with `--mirror`.
//! - Each worker has one page of each side in memory.

mod connect;
mod edits;
mod error;
mod key_forms;
mod layout;
mod marker;
mod mirror;
mod reader;
mod row;
mod scan;
mod schema;
mod state;
mod statements;
mod throttle;
mod transfer;
mod verify;
mod warnings;
mod wide_partitions;
mod writer;

use std::collections::BTreeSet;
use std::num::{NonZeroU32, NonZeroU64};
use std::path::PathBuf;

use driver::Session;
use shell::Exit;
use shell::common::access::{AccessArgs, SourceAccessArgs};
use shell::common::clock::{now, wall_us};
use shell::common::host::Host;
use shell::common::print::harmless_lines;
use shell::common::ranges::TokenRange;
use shell::common::retry::Retries;
use shell::common::screen::{data, note, warn};
use shell::common::table::{Table, seeing};
use tokio::runtime::Runtime;
use types::Consistency;

use self::connect::Connection;
use self::edits::Stale;
use self::error::ImportError;
use self::layout::{Choices, Layout, Purpose, SiblingChoice};
use self::marker::TtlChoice;
use self::mirror::Mirror;
use self::reader::{Endpoint, Reader};
use self::schema::{Plan, SchemaArgs, Selection, TableCopy, TableName, keyspace_name};
use self::state::{ImportState, Origin, Tally};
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
#[expect(clippy::struct_excessive_bools, reason = "each is an option of the command")]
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
    /// Make the rows of an idle target equal to the source's. This deletes the rows and values that
    /// the source lacks. With --verify, only list the keys that it would change.
    #[arg(long, conflicts_with = "schema_only")]
    mirror: bool,
    /// Import into a table that already has rows, even if that can undo newer writes. Without it,
    /// the command asks in a terminal, and otherwise fails unless --mirror is given.
    #[arg(long)]
    yes: bool,
    /// Where the source does not report how long a row lives, let it expire with its values, or
    /// else after the table's default TTL. This can make existing rows expire.
    #[arg(long)]
    guess_ttl: bool,
    /// Keep a row's key after its values have expired.
    #[arg(long, conflicts_with = "guess_ttl")]
    keep_rows: bool,
    /// Which of a row's differing siblings a merge or LWW table gets. Without it, such a row is
    /// refused.
    #[arg(long, value_name = "WHICH")]
    siblings: Option<SiblingChoice>,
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

impl ImportArgs {
    fn choices(&self) -> Choices {
        let ttl = match self {
            Self { guess_ttl: true, .. } => Some(TtlChoice::Expire),
            Self { keep_rows: true, .. } => Some(TtlChoice::Keep),
            _ => None,
        };
        Choices { ttl, siblings: self.siblings }
    }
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
    if args.mirror && seeing(args.from_level) != args.from_level {
        return Err(ImportError::MirrorLevel { level: args.from_level });
    }
    let (source, target) = connect(args).await?;
    let source = source.as_ref().unwrap_or(&target);
    let selection = match &args.table {
        Some(from) => Selection::Table { from: from.clone(), into: args.into.clone() },
        None => Selection::Keyspaces(args.keyspace.clone()),
    };
    let plan = schema::plan(&source.session, &target.session, &selection, &args.schema).await?;
    let import = Import {
        args,
        source: Endpoint::source(&source.session, args.from_level),
        target: Endpoint::target(&target.session),
        throttle: Throttle::new(args.rate, args.parallel),
    };
    import.source.require_murmur3().await?;
    if args.dry_run {
        data(&harmless_lines(&plan.report(args.mirror, args.choices())))?;
    } else if args.verify {
        import.verify(&plan).await?;
    } else {
        // The names and the conflict modes of the tables follow from their ids.
        let keyspaces: BTreeSet<_> = args.keyspace.iter().collect();
        let levels = [args.from_level, args.level].map(|level| level.to_string());
        let datacenters = [&source.datacenter, &target.datacenter];
        let ttls: serde_json::Value =
            if args.keep_rows { "keep".into() } else { args.guess_ttl.into() };
        let options =
            serde_json::json!([keyspaces, levels, datacenters, ttls, args.siblings.is_some()]);
        let origin = Origin { source: source.nodes(), target: target.nodes(), began_us: wall_us() };
        let state = ImportState::open(&args.state_file, origin, options.to_string())?;
        import.write(&plan, state).await?;
    }
    Ok(plan.check()?)
}

/// Connects to the source, unless it is the target, and to the target.
async fn connect(args: &ImportArgs) -> Result<(Option<Connection>, Connection), ImportError> {
    let source_access = args.from_access.resolve().map_err(ImportError::SourceAccess)?;
    let target_access = args.access.resolve()?;
    let (mut source, mut level) = (None, args.level);
    if !args.from.is_empty() {
        let (builder, side) = (Session::builder().without_tables(), (&*args.from, &source_access));
        source = Some(
            Connection::open(builder, side, args.from_level, ImportError::SourceAccess).await?,
        );
    } else if args.from_level.is_local() {
        level = args.from_level;
    }
    let (builder, side) =
        (Session::builder().consistency(args.level), (&*args.host, &target_access));
    Ok((source, Connection::open(builder, side, level, ImportError::TargetAccess).await?))
}

impl Import<'_> {
    /// Creates the schema, and copies or mirrors the rows.
    async fn write(&self, plan: &Plan, mut state: ImportState) -> Result<(), ImportError> {
        // Earlier writes of a killed import or of the application may still be in flight.
        let (began_us, settled) = (wall_us(), now() + SETTLE_TIME);
        plan.warnings().iter().for_each(|line| warn(line));
        if !self.args.schema_only {
            plan.allow_plain_writes()?;
        }
        let tables = if self.args.schema_only { &[] } else { &plan.tables[..] };
        let filled = self.confirm_filled(tables, &state).await?;
        plan.apply(self.target.session).await?;
        let (mut total, mut differences) = (Tally::default(), 0);
        for table in tables {
            let has_rows = filled.contains(&&table.target);
            let stale = if has_rows { Stale::ClearBefore { began_us } } else { Stale::Keep };
            for layout in self.layouts(table).await? {
                if has_rows || (table.exists && layout.needs_lookups()) {
                    tokio::time::sleep_until(settled.into()).await;
                }
                let interrupted = |error: ImportError| error.interrupting(&layout);
                if self.args.mirror {
                    differences += self.mirror(&layout).await.map_err(interrupted)?;
                    state.supersede(&layout.identity());
                } else {
                    let copied = self.copy(&layout, stale, &mut state).await;
                    total = total.plus(copied.map_err(interrupted)?);
                }
            }
        }
        plan.finish(self.target.session).await?;
        state.finish()?;
        total.check()?;
        if differences > 0 { Err(ImportError::Differences { differences }) } else { Ok(()) }
    }

    /// Returns the tables of the target that already have rows. It warns about them, and needs the
    /// user's consent before anything is written, unless it continues an interrupted import.
    async fn confirm_filled<'t>(
        &self,
        tables: &'t [TableCopy],
        state: &ImportState,
    ) -> Result<Vec<&'t TableName>, ImportError> {
        let (mut filled, mut is_destructive) = (Vec::new(), false);
        for table in tables.iter().filter(|table| table.exists) {
            let passes = self.layouts(table).await?;
            let target = Reader::new(self.target, &passes[0], 1).await?;
            warnings::warn_of_dual_writes(&passes);
            // Blind writes below a quorum must not need all replicas.
            let is_blind = !self.args.mirror && !passes.iter().any(Layout::needs_lookups);
            let is_weak = is_blind && self.target.level != self.args.level;
            let level = if is_weak { Consistency::One } else { self.target.level };
            if !target.is_empty(TokenRange::RING, level).await? {
                let is_begun = |pass: &Layout| {
                    let stored = state.checkpoint(&pass.identity()).ok().flatten();
                    stored.is_some_and(|stored| stored.truncations == pass.target.truncations)
                };
                let is_resumed = !self.args.mirror && passes.iter().any(is_begun);
                is_destructive |= warnings::warn_of_rows(&passes) && !is_resumed;
                filled.push(&table.target);
            }
        }
        if is_destructive && !self.args.yes {
            warnings::confirm(self.args.mirror)?;
        }
        Ok(filled)
    }

    /// Copies the rows or the static columns of a table.
    async fn copy(
        &self,
        layout: &Layout,
        stale: Stale,
        state: &mut ImportState,
    ) -> Result<Tally, ImportError> {
        let (source, target) = self.readers(layout).await?;
        let writer = Writer::new(layout, (&source, &target), stale).await?;
        let transfer = Transfer::resume(layout, (&source, &target), state).await?;
        let tally = transfer.run(&writer, &self.throttle).await?;
        warnings::warn_of_losses(layout, &tally);
        Ok(tally)
    }

    /// Mirrors the rows or the static columns of a table. Returns how many differences remain.
    async fn mirror(&self, layout: &Layout) -> Result<usize, ImportError> {
        let (source, target) = self.readers(layout).await?;
        let sides = (&source, &target);
        let mirror = Mirror::new(sides, Writer::new(layout, sides, Stale::Remove).await?);
        let compared = verify::compare(sides, Some(&mirror), &self.throttle).await;
        mirror.summarize();
        compared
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
                differences += verify::compare((&source, &target), None, &self.throttle).await?;
            }
        }
        if differences > 0 { Err(ImportError::Differences { differences }) } else { Ok(()) }
    }

    /// Returns the passes over a table that exists in the target.
    async fn layouts(&self, table: &TableCopy) -> Result<Vec<Layout>, ImportError> {
        let name = (table.target.keyspace.clone(), table.target.table.clone());
        let target = Table::describe(self.target.session, name, RETRIES).await?;
        let purpose = match self.args {
            ImportArgs { mirror: true, .. } => Purpose::Mirror,
            ImportArgs { verify: true, .. } => Purpose::Verify,
            _ => Purpose::Copy,
        };
        Ok(Layout::all(table, &target, purpose, self.args.choices()))
    }

    async fn readers<'a>(
        &'a self,
        layout: &'a Layout,
    ) -> Result<(Reader<'a>, Reader<'a>), ImportError> {
        warnings::warn_of_untimed(layout);
        let of = |side| Reader::new(side, layout, self.throttle.page_rows_max());
        Ok((of(self.source).await?, of(self.target).await?))
    }
}
