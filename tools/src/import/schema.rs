//! Plans and creates the schema of an import: keyspaces, types, tables, indexes, views and roles.
//!
//! ```text
//! catalog (system_schema of both sides) -> planner, roles -> Plan -> report, or apply
//! ```
//!
//! Invariants:
//!
//! - Planning writes nothing. The target validates definitions with PREPARE.
//! - Whatever the source has in the selection is created, exists already, or is named in the plan.
//! - Nothing in the target is altered or dropped, so an interrupted import can be planned again.

mod catalog;
mod error;
mod index;
mod name;
mod planner;
mod query;
mod roles;
mod script;
mod size;
mod table;
mod view;

use std::collections::BTreeSet;

use clap::{Args, ValueEnum};
use driver::{ConflictMode, Session};
use shell::common::print::harmless_lines;
use uuid::Uuid;

pub(super) use self::error::SchemaError;
pub(super) use self::name::{TableName, keyspace_name};
use self::planner::Planner;
use self::script::Script;
pub(super) use self::size::Size;
use self::table::Table;
use super::layout::Choices;
use super::marker::TtlChoice;

/// The options of `starling import` that concern the schema.
#[derive(Debug, Clone, Args)]
pub(super) struct SchemaArgs {
    /// The conflict mode of new tables; a table with counters is always a merge table
    /// [default: lww, or the mode that the table has in a Starling source]
    #[arg(long, value_name = "MODE")]
    conflict: Option<Mode>,
    /// Give a data center of the source another name in new keyspaces; can be repeated
    #[arg(long, value_name = "OLD=NEW", value_parser = renaming)]
    rename_dc: Vec<(String, String)>,
    /// Import tables with masked columns. Every role with SELECT then sees the real values
    #[arg(long)]
    drop_masks: bool,
    /// Also import the roles, with their password hashes and grants
    #[arg(long)]
    pub(super) roles: bool,
}

/// What to import.
#[derive(Debug, Clone)]
pub(super) enum Selection {
    Keyspaces(Vec<String>),
    Table { from: TableName, into: Option<TableName> },
}

/// What an import creates, copies and leaves out.
#[derive(Debug, Default)]
pub(super) struct Plan {
    /// The tables whose rows can be copied.
    pub(super) tables: Vec<TableCopy>,
    script: Script,
    /// The statements that follow the rows.
    after_rows: Script,
    /// The tables of the target that refuse plain writes.
    conditional_only: Vec<TableName>,
    /// The tables that cannot be imported, each with the reason.
    refused: Vec<(TableName, String)>,
    /// What the rows can lose. Only the import itself finds out whether they do.
    risks: Vec<String>,
}

/// A table whose rows are copied. The target has every column of the source, with the same type.
#[derive(Debug, Clone)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub(super) struct TableCopy {
    pub(super) source: TableName,
    pub(super) target: TableName,
    /// The conflict mode of the target table.
    pub(super) mode: ConflictMode,
    /// `None` if the source is not Starling.
    pub(super) source_mode: Option<ConflictMode>,
    pub(super) source_id: Uuid,
    /// The names of the source's columns.
    pub(super) columns: Vec<String>,
    /// The columns for which the source refuses `ttl()` and `writetime()`.
    pub(super) untimed: Vec<String>,
    /// Whether the source has `expiry()`, which says how long a row lives.
    pub(super) reports_expiry: bool,
    /// Whether the source table has a `default_time_to_live`.
    pub(super) has_default_ttl: bool,
    /// Whether stand-ins can answer a read of the source.
    pub(super) has_sloppy_reads: bool,
    /// Whether the source has COMPACT STORAGE.
    pub(super) is_compact: bool,
    /// Whether the target table existed when the import was planned.
    pub(super) exists: bool,
    pub(super) size: Option<Size>,
}

/// Compares the schemas of both clusters.
pub(super) async fn plan(
    source: &Session,
    target: &Session,
    selection: &Selection,
    args: &SchemaArgs,
) -> Result<Plan, SchemaError> {
    let mut planner = Planner::new(source, target, args);
    match selection {
        Selection::Keyspaces(names) => {
            for name in names.iter().collect::<BTreeSet<_>>() {
                planner.add_keyspace(name).await?;
            }
        }
        Selection::Table { from, into } => {
            planner.add_table(from, into.as_ref().unwrap_or(from)).await?;
        }
    }
    let Planner { mut plan, keyspaces, .. } = planner;
    if args.roles {
        roles::plan(source, target, &keyspaces, &plan.tables, &mut plan.script).await?;
    }
    Ok(plan)
}

impl Plan {
    /// Returns the output of `--dry-run`.
    pub(super) fn report(&self, is_mirror: bool, choices: Choices) -> String {
        let mirrored = self.tables.iter().filter(|table| is_mirror && table.exists);
        let deletion = |table: &TableCopy| {
            format!(
                "table {}: --mirror deletes the rows and values that the source lacks; \
                 --mirror --verify lists their keys",
                table.target
            )
        };
        let deletions: Vec<_> = mirrored.map(deletion).collect();
        let rows = self.tables.iter().map(TableCopy::summary);
        let sizes: Vec<Size> = self.tables.iter().filter_map(|table| table.size).collect();
        let total = (sizes.len() > 1).then(|| format!("total: {}", Size::sum(&sizes)));
        let sections = [
            (
                "Statements to run",
                [self.script.statements(), self.after_rows.statements()].concat(),
            ),
            ("Rows to copy", rows.chain(total).collect()),
            ("Left out or changed", [deletions, self.warnings(), self.risks.clone()].concat()),
            ("Depending on the rows", self.possible_losses(is_mirror, choices.ttl)),
        ];
        let section = |(title, mut lines): (&str, Vec<String>)| {
            if lines.is_empty() {
                lines.push("none".to_owned());
            }
            format!("{title}:\n  {}\n", lines.join("\n  "))
        };
        harmless_lines(&sections.map(section).join("\n")).into_owned()
    }

    /// Returns the losses that only the rows can confirm. A dry run reads no rows.
    fn possible_losses(&self, is_mirror: bool, ttl: Option<TtlChoice>) -> Vec<String> {
        let overwritten = self.tables.iter().filter(|table| table.exists && !is_mirror);
        let overwrite = |table: &TableCopy| {
            let undone = match table.mode {
                ConflictMode::Lww => "overwrites older values, and can undo changes of lists",
                _ => "undoes the writes and deletes that only the target has received",
            };
            format!("table {}: the import {undone}", table.target)
        };
        let expiry = match ttl {
            _ if self.tables.iter().all(|table| table.reports_expiry) => None,
            None => Some("a row whose values expire needs --guess-ttl or --keep-rows"),
            Some(TtlChoice::Expire) => {
                Some("even a permanent row expires with its values (--guess-ttl)")
            }
            Some(TtlChoice::Keep) => None,
        };
        overwritten.map(overwrite).chain(expiry.map(str::to_owned)).collect()
    }

    /// Returns a line for everything that is left out or changed.
    pub(super) fn warnings(&self) -> Vec<String> {
        let refused = self.refused.iter().map(|(it, why)| format!("table {it} is left out: {why}"));
        let lines = refused.chain(self.script.warnings.iter().cloned());
        lines.map(|line| harmless_lines(&line).into_owned()).collect()
    }

    /// Fails if a table of the selection cannot be imported.
    pub(super) fn check(&self) -> Result<(), SchemaError> {
        if self.refused.is_empty() {
            return Ok(());
        }
        let names: Vec<_> = self.refused.iter().map(|(table, _)| table.to_string()).collect();
        Err(SchemaError::TablesLeftOut { tables: names.join(", ") })
    }

    /// Fails if a table of the target would refuse the rows.
    pub(super) fn allow_plain_writes(&self) -> Result<(), SchemaError> {
        match self.conditional_only.first() {
            Some(table) => Err(SchemaError::ConditionalOnly { table: table.clone() }),
            None => Ok(()),
        }
    }

    /// Creates what the target lacks. Indexes precede the rows, so no node scans a table again.
    pub(super) async fn apply(&self, target: &Session) -> Result<(), SchemaError> {
        self.script.run(target).await
    }

    /// Creates the materialized views and sets `conditional_only`. Both follow the rows, because
    /// they make a table refuse writes: a view refuses values that are too long for its key.
    pub(super) async fn finish(&self, target: &Session) -> Result<(), SchemaError> {
        self.after_rows.run(target).await
    }
}

impl TableCopy {
    /// Returns a line for each kind of data that the copy of this table would lose.
    fn risks(&self, table: &Table) -> Vec<String> {
        use ConflictMode::{Merge, Siblings};
        let (from, source) = (self.source_mode, &self.source);
        let has_elements = table.composite_values().next().is_some();
        let untimed = format!(
            "the source reports no write times or TTLs for {}; they expire only with --guess-ttl",
            self.untimed.join(", ")
        );
        let risks = [
            (table.allows_partial_keys(), "rows that lack clustering columns cannot be imported"),
            (
                from == Some(Siblings) && self.mode != Siblings,
                "rows whose siblings differ need --siblings newest; SHOW CONFLICTS lists them",
            ),
            (from == Some(Merge), "hidden values are not copied; SHOW CONFLICTS lists them"),
            (
                from != Some(Siblings) && self.mode == Siblings && has_elements,
                "the elements of a collection get the longest of their TTLs",
            ),
            (!self.untimed.is_empty(), &untimed),
        ];
        risks.iter().filter(|it| it.0).map(|(_, risk)| format!("table {source}: {risk}")).collect()
    }

    fn summary(&self) -> String {
        let Self { source, target, mode, source_mode, exists, size, .. } = self;
        let into = if source == target { String::new() } else { format!(" into {target}") };
        let before = source_mode.filter(|before| before != mode);
        let before = before.map_or(String::new(), |it| format!("{} to ", mode_name(it)));
        let state = if *exists { "existing table" } else { "new table" };
        let size = size.map_or("the source has no size estimate".to_owned(), |it| it.to_string());
        format!("{source}{into} ({state}, {before}{}): {size}", mode_name(*mode))
    }
}

/// The values of `--conflict`.
#[derive(Debug, Clone, Copy, ValueEnum)]
enum Mode {
    Lww,
    Merge,
    Siblings,
}

impl From<Mode> for ConflictMode {
    fn from(mode: Mode) -> Self {
        match mode {
            Mode::Lww => Self::Lww,
            Mode::Merge => Self::Merge,
            Mode::Siblings => Self::Siblings,
        }
    }
}

/// Returns the value of the table option `conflict`.
fn mode_name(mode: ConflictMode) -> String {
    format!("{mode:?}").to_lowercase()
}

fn renaming(text: &str) -> Result<(String, String), &'static str> {
    let names = text.split_once('=').filter(|(old, new)| !old.is_empty() && !new.is_empty());
    let (old, new) = names.ok_or("expected OLD=NEW, such as dc1=datacenter1")?;
    Ok((old.to_owned(), new.to_owned()))
}
