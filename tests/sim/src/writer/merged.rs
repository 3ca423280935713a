//! The workload of merge tables: values, nulls, TTLs, collection elements, deletes and batches.
//!
//! Clients send no contexts. Every statement writes its own unique name as each of its values, and
//! [`harness::checkers::merged`] checks every read.

use anyhow::{Context as _, Result, bail};
use harness::checkers::merged::{Change, Effect, Found, MergedRow, increments_of};
use harness::{Consistency, Reply, Rows};
use types::Value;

use super::Writer;
use super::counters::{COUNTER, sign};
use crate::ledger::RowId;
use crate::plan::Plan;
use crate::tables::{KEYSPACE, Table};

/// The keys of the map. They are few, so that clients overwrite and add them again.
const MAP_KEYS: [&str; 2] = ["x", "y"];

/// The length of a value that expires. The expiry job ignores shorter ones.
const EXPIRING_BYTES: usize = 64;

/// One client action in this many uses a table with a sloppy quorum.
const SLOPPY_EVERY: usize = 4;

/// A statement on one row, and its effects.
pub(super) struct Edit {
    pub(super) row: RowId,
    pub(super) name: String,
    pub(super) text: String,
    pub(super) changes: Vec<Change>,
}

/// What a statement writes to a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Content {
    Value,
    /// A value with a TTL of one second.
    Expiring,
    Null,
}

impl Edit {
    pub(super) fn update(
        row: RowId,
        name: String,
        using: &str,
        assignments: &str,
        changes: Vec<Change>,
    ) -> Self {
        let (table, key) = (row.0.name(), row.1);
        let text = format!("UPDATE {KEYSPACE}.{table}{using} SET {assignments} WHERE k = {key}");
        Self { row, name, text, changes }
    }

    /// Deletes the cells under `path`, which `selection` names in CQL.
    fn delete(row: RowId, name: String, selection: &str, path: &str) -> Self {
        let (table, key) = (row.0.name(), row.1);
        let text = format!("DELETE {selection} FROM {KEYSPACE}.{table} WHERE k = {key}");
        Self { row, name, text, changes: vec![(path.to_owned(), Effect::Removal)] }
    }
}

impl Writer {
    /// Performs one random action on a merge table or a counter table.
    pub(super) async fn act_on_cells(&mut self) -> Result<()> {
        let is_strict = match self.plan {
            Plan::LastCopies => true,
            Plan::StandIns => self.random.below(SLOPPY_EVERY) == 0,
            _ => self.random.below(SLOPPY_EVERY) > 0,
        };
        let tables =
            if is_strict { [Table::Merged, Table::Hits] } else { [Table::Blend, Table::Tally] };
        let table = tables[self.random.below(tables.len())];
        let row = (table, self.random.below(self.plan.rows(table)));
        if table.has_counter() {
            return self.act_on_counter(row).await;
        }
        let rows = match self.random.below(12) {
            0..4 => return self.read_cells(row).await,
            4 => vec![row; 2 + self.random.below(2)],
            5 => vec![row, (table, (row.1 + 1) % self.plan.rows(table)), row],
            _ => vec![row],
        };
        let edits = rows.into_iter().map(|row| self.draw_edit(row)).collect();
        self.apply_edits("BATCH", edits).await;
        Ok(())
    }

    /// Writes one column of a row.
    pub(crate) async fn set_column(&mut self, row: RowId, column: &str, content: Content) {
        let edit = self.assignment(row, &[column], content);
        self.apply_edits("BATCH", vec![edit]).await;
    }

    /// Deletes a row, or only the cells under `path`.
    pub(super) async fn delete_cells(&mut self, row: RowId, path: &str) {
        let edit = Edit::delete(row, self.name(), path, path);
        self.apply_edits("BATCH", vec![edit]).await;
    }

    /// Executes one statement, or several as a batch of the given kind.
    pub(super) async fn apply_edits(&mut self, kind: &str, edits: Vec<Edit>) {
        let texts: Vec<&str> = edits.iter().map(|edit| edit.text.as_str()).collect();
        let statement = match texts[..] {
            [text] => text.to_owned(),
            _ => format!("BEGIN {kind} {}; APPLY BATCH", texts.join("; ")),
        };
        let mut rows: Vec<RowId> = edits.iter().map(|edit| edit.row).collect();
        rows.sort_unstable();
        rows.dedup();
        let begin = |row: &RowId| {
            let of_row = edits.iter().filter(|edit| edit.row == *row);
            let changes = of_row.flat_map(|edit| edit.changes.clone()).collect();
            self.ledger.merged(*row, |row| row.begin(&edits[0].name, changes))
        };
        let ids: Vec<_> = rows.iter().map(begin).collect();
        let outcome = self.write(rows[0], &statement).await;
        for (row, id) in rows.into_iter().zip(ids) {
            self.ledger.merged(row, |row| row.end(id, outcome));
        }
    }

    /// Reads a row with its hidden values, and records any violation.
    pub(super) async fn read_cells(&mut self, row: RowId) -> Result<()> {
        let began = self.ledger.merged(row, MergedRow::tick);
        let rows = self.read_by(row, &select(row)).await?;
        let found = cells_of(row, &rows).inspect_err(|error| self.ledger.wrong(row, error))?;
        let wrong = if self.ledger.is_held_to(row) {
            self.ledger.merged(row, |row| row.check_quorum_read(began, &found))
        } else {
            self.ledger.merged(row, |row| row.check_values(&found))
        };
        for wrong in &wrong {
            self.ledger.wrong(row, wrong);
        }
        Ok(())
    }

    /// Checks the final state of a row.
    pub(super) async fn check_cells(&mut self, row: RowId) -> Result<()> {
        let began = self.ledger.merged(row, MergedRow::tick);
        let Reply::Rows(rows) = self.retry_until_ok(&select(row), Consistency::All).await? else {
            bail!("a SELECT did not return a row set");
        };
        let found = cells_of(row, &rows)?;
        let wrong = if self.ledger.is_held_to(row) {
            self.ledger.merged(row, |row| row.check_quorum_read(began, &found))
        } else {
            self.ledger.merged(row, |row| row.check_settled(&found))
        };
        for wrong in &wrong {
            self.ledger.wrong(row, wrong);
        }
        Ok(())
    }

    /// Draws a statement. Those that leave no value are rare, because one with an unknown outcome
    /// can explain the absence of any later value of its cells.
    fn draw_edit(&mut self, row: RowId) -> Edit {
        let columns: &[&str] = [&["a"][..], &["b"], &["a", "b"]][self.random.below(3)];
        match self.random.below(24) {
            0..7 => self.assignment(row, columns, Content::Value),
            7 => self.assignment(row, columns, Content::Null),
            8 => self.assignment(row, columns, Content::Expiring),
            9 | 10 => self.insertion(row),
            11 => Edit::delete(row, self.name(), "", ""),
            12..17 => self.map_edit(row),
            _ => self.element_edit(row),
        }
    }

    fn assignment(&mut self, row: RowId, columns: &[&str], content: Content) -> Edit {
        let name = self.name();
        let (using, literal, effect) = match content {
            Content::Value => ("", format!("'{name}'"), Effect::Value(name.clone())),
            Content::Null => ("", "null".to_owned(), Effect::Null),
            Content::Expiring => {
                let value = format!("{name:_<EXPIRING_BYTES$}");
                (" USING TTL 1", format!("'{value}'"), Effect::Expiring(value))
            }
        };
        let assignments: Vec<_> = columns.iter().map(|it| format!("{it} = {literal}")).collect();
        let changes = columns.iter().map(|it| ((*it).to_owned(), effect.clone())).collect();
        Edit::update(row, name, using, &assignments.join(", "), changes)
    }

    /// Inserts both columns, and replaces the set.
    fn insertion(&mut self, row: RowId) -> Edit {
        let (name, table, key) = (self.name(), row.0.name(), row.1);
        let text = format!(
            "INSERT INTO {KEYSPACE}.{table} (k, a, b, s) \
             VALUES ({key}, '{name}', '{name}', {{'{name}'}})"
        );
        let cells = ["a".to_owned(), "b".to_owned(), format!("s.{name}")];
        let values = cells.map(|cell| (cell, Effect::Value(name.clone())));
        let changes = [("s".to_owned(), Effect::Removal)].into_iter().chain(values).collect();
        Edit { row, name, text, changes }
    }

    fn map_edit(&mut self, row: RowId) -> Edit {
        let (name, key) = (self.name(), MAP_KEYS[self.random.below(MAP_KEYS.len())]);
        let put = (format!("m.{key}"), Effect::Value(name.clone()));
        let (assignment, changes) = match self.random.below(8) {
            0 => return Edit::delete(row, name, &format!("m['{key}']"), &put.0),
            1 => {
                let clear = ("m".to_owned(), Effect::Removal);
                (format!("m = {{'{key}': '{name}'}}"), vec![clear, put])
            }
            _ => (format!("m['{key}'] = '{name}'"), vec![put]),
        };
        Edit::update(row, name, "", &assignment, changes)
    }

    /// Adds an element to the set or the list, or removes one that any client has tried to add.
    fn element_edit(&mut self, row: RowId) -> Edit {
        let name = self.name();
        let mut added = self.ledger.added.borrow_mut();
        let added = added.entry(row).or_default();
        let (sign, (column, element), effect) = if added.is_empty() || self.random.below(3) > 0 {
            let element = (["s", "s", "l"][self.random.below(3)], name.clone());
            added.push(element.clone());
            ('+', element, Effect::Value(name.clone()))
        } else {
            ('-', added.swap_remove(self.random.below(added.len())), Effect::Removal)
        };
        let [open, close] = if column == "s" { ['{', '}'] } else { ['[', ']'] };
        let assignment = format!("{column} = {column} {sign} {open}'{element}'{close}");
        Edit::update(row, name, "", &assignment, vec![(format!("{column}.{element}"), effect)])
    }
}

/// Returns a SELECT of all cells. The alias of `conflicts(c)` is `hidden_c`.
fn select((table, key): RowId) -> String {
    let (counter, columns) = if table.has_counter() {
        (Some(COUNTER.to_owned()), &["a"][..])
    } else {
        (None, &["a", "b", "s", "m", "l"][..])
    };
    let columns = columns.iter().map(|it| format!("{it}, conflicts({it}) AS hidden_{it}"));
    let columns = columns.chain(counter).collect::<Vec<_>>().join(", ");
    format!("SELECT {columns} FROM {KEYSPACE}.{} WHERE k = {key}", table.name())
}

/// Splits the result of [`select`] into cells.
fn cells_of(row: RowId, rows: &Rows) -> Result<Vec<Found>> {
    let cells = match &rows.cells[..] {
        [] => return Ok(Vec::new()),
        [cells] => cells,
        all => bail!("{} rows have the same key", all.len()),
    };
    let mut found = Vec::new();
    for ((name, kind), bytes) in rows.columns.iter().zip(&rows.kinds).zip(cells) {
        let Some(bytes) = bytes else { continue };
        if name == COUNTER {
            let total = i64::from_be_bytes(bytes.as_slice().try_into()?);
            found.extend(increments_of(COUNTER, total.saturating_mul(sign(row))));
            continue;
        }
        let value = Value::decode(kind.as_ref().context("unknown column type")?, bytes)?;
        match (name.strip_prefix("hidden_"), value) {
            (Some(column), Value::List(writes)) => {
                for value in writes {
                    found.extend(split(column, value, true)?);
                }
            }
            (_, value) => found.extend(split(name, value, false)?),
        }
    }
    Ok(found)
}

/// Splits the value of a column into cells.
fn split(column: &str, value: Value, is_hidden: bool) -> Result<Vec<Found>> {
    let entries = match value {
        Value::Text(value) => return Ok(vec![Found { cell: column.to_owned(), value, is_hidden }]),
        Value::Set(all) | Value::List(all) => all.into_iter().map(|it| (it.clone(), it)).collect(),
        Value::Map(entries) => entries,
        other => bail!("unexpected value {other:?} in {column}"),
    };
    let cell = |entry| match entry {
        (Value::Text(key), Value::Text(value)) => {
            Ok(Found { cell: format!("{column}.{key}"), value, is_hidden })
        }
        other => bail!("unexpected element {other:?} in {column}"),
    };
    entries.into_iter().map(cell).collect()
}
