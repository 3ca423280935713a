//! `starling restore --dropped`: undoes one TRUNCATE or DROP from the rows that the nodes keep.
//!
//! The contacted node merges the rows of all stores into pages. The command sends each page back
//! like that of a backup, so both kinds of restore share their checks, progress and grants.
//!
//! Invariant: the stores are chosen once. A store that fails later fails the restore, so no page
//! lacks a store without `--accept-missing`.

use std::collections::{BTreeMap, BTreeSet};

use api::{
    DroppedMetadataRequest, DroppedPage, DroppedRowsRequest, DroppedStatement, DroppedStatements,
    DroppedTable, MissingNode,
};
use chrono::{DateTime, SecondsFormat};
use indicatif::HumanBytes;
use serde_json::json;
use shell::common::print::Table;
use shell::common::screen::{data, note};

use super::super::http::{Answer, Connection, retry};
use super::super::warn;
use super::transfer::PATIENCE;
use super::{RestoreArgs, RestoreError, Source, StoredPiece, StoredRows, UnreadableBackup};

/// The selected tables of one statement.
struct DroppedRows {
    node: Connection,
    statement: DroppedStatement,
    metadata: Vec<u8>,
}

impl RestoreArgs {
    /// Undoes the statement with this number, or the only one that has ended a selected table.
    pub(super) fn restore_dropped(&self, number: Option<u64>) -> Result<String, RestoreError> {
        let statement = self.choose_statement(number)?;
        self.check_members(&statement)?;
        let node = Connection::new(&self.admin)?;
        let request = DroppedMetadataRequest { number: statement.number };
        let metadata = retry(PATIENCE, || node.post("/api/dropped/metadata", &request))?;
        let [number, time, kind, tables, _] = describe(&statement);
        note(&format!("reading {tables} as before statement {number}, the {kind} at {time}"));
        if self.merge {
            note("warning: values with the same key will conflict, and one of them can be hidden");
        }
        self.run(&DroppedRows { node, statement, metadata }, &Source::local(&[]))
    }

    /// Returns the statement with only its selected tables. Lists them if it is not clear which.
    fn choose_statement(&self, number: Option<u64>) -> Result<DroppedStatement, RestoreError> {
        let answer = Answer::get(&self.admin, "/api/dropped")?;
        let (DroppedStatements { mut statements, missing }, _) = answer.read_as()?;
        let all_tables = statements.iter().flat_map(|statement| &statement.tables);
        let names: Vec<_> = all_tables.map(name_of).collect();
        let keyspaces: Vec<_> = names.iter().map(|(keyspace, _)| keyspace.clone()).collect();
        let selection = self.selection.resolve(&keyspaces, &names);
        for statement in &mut statements {
            statement.tables.retain(|table| selection.contains(&name_of(table)));
        }
        statements.retain(|statement| !statement.tables.is_empty());
        let chosen = choose(&statements, number);
        let is_clear = |chosen: &&_| number.is_some() || !hides_later_one(chosen, &statements);
        if let Some(chosen) = chosen.filter(is_clear) {
            return Ok(chosen.clone());
        }
        if statements.is_empty() {
            return Err(nothing_kept(&missing));
        }
        // The command fails in any case.
        let _ = data(&self.listed(&statements));
        let why = match number {
            Some(number) => format!("statement {number} is not among those that match"),
            None if chosen.is_some() => {
                "no node keeps the rows of the latest TRUNCATE or DROP, only earlier ones"
                    .to_owned()
            }
            None => "several statements match".to_owned(),
        };
        Err(RestoreError::Backup(format!("{why}: choose one with --dropped=NUMBER")))
    }

    /// Warns of members whose rows cannot be read, or fails if the user has not accepted that.
    fn check_members(&self, statement: &DroppedStatement) -> Result<(), RestoreError> {
        let missing = named(statement.tables.iter().flat_map(|table| &table.missing));
        if missing.is_empty() {
            return Ok(());
        }
        let why = format!("the dropped rows of these nodes are missing: {missing}");
        if !self.accept_missing {
            return Err(RestoreError::Backup(format!(
                "{why}. Start the nodes that are down, or use --accept-missing to restore from the \
                 other replicas"
            )));
        }
        warn(&[format!("{why}. Writes and deletions that only they had are not restored")]);
        Ok(())
    }

    fn listed(&self, statements: &[DroppedStatement]) -> String {
        if self.admin.json {
            return format!("{}\n", json!({ "statements": statements }));
        }
        let mut shown = Table::new(["number", "time", "statement", "tables", "size"]);
        for statement in statements {
            shown.line(describe(statement));
        }
        shown.align_right(0);
        shown.align_right(4);
        shown.text()
    }
}

impl StoredRows for DroppedRows {
    fn name(&self) -> String {
        let stores: Vec<_> = self.statement.tables.iter().map(|table| &table.stores).collect();
        blake3::hash(json!([self.origin(), stores]).to_string().as_bytes()).to_string()
    }

    fn origin(&self) -> String {
        // The number is left out, because it depends on which nodes have reported.
        let tables = self.statement.tables.iter();
        let epochs: Vec<_> = tables.map(|table| (table.table, table.epoch)).collect();
        blake3::hash(json!(epochs).to_string().as_bytes()).to_string()
    }

    fn has_final_grants(&self) -> bool {
        self.statement.tables.iter().all(|table| !table.is_truncated && !table.has_ended_again)
    }

    fn taken_us(&self) -> i64 {
        self.statement.dropped_us
    }

    fn metadata(&self) -> Vec<u8> {
        self.metadata.clone()
    }

    fn metadata_with_passwords(&self) -> Result<Vec<u8>, UnreadableBackup> {
        Err(unreadable("the nodes keep no passwords with dropped rows".to_owned()))
    }

    fn role_count(&self) -> usize {
        0
    }

    fn keyspaces(&self) -> Vec<String> {
        let keyspaces = self.statement.tables.iter().map(|table| table.keyspace.clone());
        keyspaces.collect::<BTreeSet<_>>().into_iter().collect()
    }

    fn tables(&self) -> Vec<(String, String)> {
        self.statement.tables.iter().map(name_of).collect()
    }

    fn piece(
        &self,
        name: &(String, String),
        from: Option<&[u8]>,
        new_ids: Option<&BTreeMap<u32, u32>>,
        _lives_on: bool,
    ) -> Result<StoredPiece, UnreadableBackup> {
        let table = self.statement.tables.iter().find(|table| name_of(table) == *name);
        let table =
            table.ok_or_else(|| unreadable(format!("no node keeps {}.{}", name.0, name.1)))?;
        let request = DroppedRowsRequest {
            table: table.table,
            epoch: table.epoch,
            stores: table.stores.clone(),
            from: from.map(<[u8]>::to_vec),
            columns: new_ids.cloned(),
        };
        let body = retry(PATIENCE, || self.node.post("/api/dropped/rows", &request));
        let body = body.map_err(|error| {
            unreadable(format!("{error}. Run the same command again to finish the restore"))
        })?;
        let DroppedPage { count, rest, rows } = DroppedPage::decode(&body)
            .ok_or_else(|| unreadable("the node has sent an invalid page".to_owned()))?;
        Ok(StoredPiece { rows, count: count.into(), rest, refusal: None })
    }
}

/// Returns the statement with this number. Without a number, there must be only one to undo.
fn choose(statements: &[DroppedStatement], number: Option<u64>) -> Option<&DroppedStatement> {
    if let Some(number) = number {
        return statements.iter().find(|statement| statement.number == number);
    }
    // A TRUNCATE of an empty table has changed nothing.
    let is_changed =
        |table: &DroppedTable| table.has_rows || !table.is_truncated || !table.missing.is_empty();
    let mut changes = statements.iter().filter(|statement| statement.tables.iter().any(is_changed));
    match (changes.next(), changes.next()) {
        (Some(only), None) => Some(only),
        (None, _) => statements.last(),
        _ => None,
    }
}

/// Whether a table of `chosen` has ended again in a statement that is not listed. That one may be
/// the mistake, and the rows of `chosen` may have been removed on purpose.
fn hides_later_one(chosen: &DroppedStatement, listed: &[DroppedStatement]) -> bool {
    let all_tables = listed.iter().flat_map(|statement| &statement.tables);
    let latest: BTreeMap<_, _> = all_tables.map(|table| (name_of(table), table)).collect();
    chosen.tables.iter().any(|table| latest[&name_of(table)].has_ended_again)
}

fn nothing_kept(missing: &[MissingNode]) -> RestoreError {
    if !missing.is_empty() {
        warn(&[format!("these nodes have not reported: {}", named(missing.iter()))]);
    }
    RestoreError::Backup(
        "no node keeps dropped rows that match. Nodes keep them for store.keep_dropped, unless \
         the disk fills up. Check the name, or restore a backup"
            .to_owned(),
    )
}

/// Returns the number, time, kind, tables and size of a statement.
fn describe(statement: &DroppedStatement) -> [String; 5] {
    let time = DateTime::from_timestamp_micros(statement.dropped_us).unwrap_or_default();
    let is_truncate = statement.tables.iter().all(|table| table.is_truncated);
    let tables = match &statement.tables[..] {
        [] => String::new(),
        [only] => format!("{}.{}", only.keyspace, only.name),
        [first, others @ ..] => {
            format!("{}.{} and {} more", first.keyspace, first.name, others.len())
        }
    };
    let bytes = statement.tables.iter().map(|table| table.bytes).sum();
    [
        statement.number.to_string(),
        time.to_rfc3339_opts(SecondsFormat::Secs, true),
        if is_truncate { "TRUNCATE" } else { "DROP" }.to_owned(),
        tables,
        HumanBytes(bytes).to_string(),
    ]
}

/// Names each node once, with its reason.
fn named<'a>(nodes: impl Iterator<Item = &'a MissingNode>) -> String {
    let reasons: BTreeMap<_, _> = nodes.map(|node| (&node.address, &node.reason)).collect();
    let names = reasons.iter().map(|(address, reason)| format!("{address} ({reason})"));
    names.collect::<Vec<_>>().join(", ")
}

fn name_of(table: &DroppedTable) -> (String, String) {
    (table.keyspace.clone(), table.name.clone())
}

fn unreadable(why: String) -> UnreadableBackup {
    UnreadableBackup { why, damaged_part: None }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn statement(number: u64, is_truncated: bool, has_rows: bool) -> DroppedStatement {
        let table = DroppedTable {
            keyspace: "app".to_owned(),
            name: "t".to_owned(),
            table: 1,
            epoch: 0,
            is_truncated,
            has_ended_again: false,
            has_rows,
            bytes: 0,
            stores: Vec::new(),
            missing: Vec::new(),
        };
        DroppedStatement { number, dropped_us: 0, tables: vec![table] }
    }

    fn chosen(statements: &[&DroppedStatement], number: Option<u64>) -> Option<u64> {
        let statements: Vec<_> = statements.iter().copied().cloned().collect();
        choose(&statements, number).map(|statement| statement.number)
    }

    #[test]
    fn only_a_truncate_that_has_changed_nothing_is_passed_over() {
        let filled = statement(1, true, true);
        let mut empty = statement(2, true, false);
        let dropped = statement(3, false, false);
        assert_eq!(chosen(&[], None), None);
        assert_eq!(chosen(&[&filled, &empty], None), Some(1));
        assert_eq!(chosen(&[&empty], None), Some(2));
        assert_eq!(chosen(&[&filled, &dropped], None), None);
        assert_eq!(chosen(&[&filled, &dropped], Some(3)), Some(3));
        assert_eq!(chosen(&[&filled], Some(3)), None);
        let reason = "down".to_owned();
        let node = MissingNode { host_id: String::new(), address: String::new(), reason };
        empty.tables[0].missing.push(node);
        assert_eq!(chosen(&[&filled, &empty], None), None, "the missing node may have rows");
    }
}
