//! WATCH: prints the change stream of a table.

use chrono::DateTime;
use driver::{Change, Column, Event, EventKind};
use types::{CqlType, Value};

use super::{Shell, ShellError};
use crate::common::clock::wall_us;
use crate::common::print::{Cell, Format, Line, Page, Printer};
use crate::common::screen::{note, warn};

impl Shell {
    /// Prints the events of a table from now on. Returns only after an error.
    pub(crate) async fn watch_table(&mut self, table: &str) -> Result<(), ShellError> {
        let look = self.look();
        let is_compact = look.is_terminal && self.format == Format::Table;
        let changes = |after| self.session.table(table).changes(after).on_warning(warn);
        let position = changes(None).take_position().await?;
        note("waiting for changes; Ctrl-C stops");
        let mut changes = changes(Some(position)).dynamic_events();
        let (mut events, mut columns) = (Vec::new(), Vec::new());
        let mut printer = Printer::continuous(self.format, look);
        while let Some(change) = changes.try_next().await? {
            match change {
                Change::Event(event) => events.push(event),
                // A position ends each page.
                _ if !events.is_empty() => {
                    let (events, now_ms) = (std::mem::take(&mut events), wall_us() / 1_000);
                    let page =
                        if is_compact { compact(&events, now_ms) } else { full(&events, now_ms) };
                    if page.columns != columns {
                        // An ALTER TABLE needs a new header.
                        columns.clone_from(&page.columns);
                        printer = Printer::continuous(self.format, look);
                    }
                    self.output.data(&printer.page(&page))?;
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// Returns the events for a terminal: the time, the kind, the table's columns, and remarks.
fn compact(events: &[Event], received_ms: i64) -> Page {
    let time = DateTime::from_timestamp_millis(received_ms).unwrap_or_default();
    let time = time.format("%H:%M:%S%.3f").to_string();
    let before = [("time (UTC)", CqlType::Text), ("change", CqlType::Text)];
    page(events, &before, &[("remarks", CqlType::Text)], |event, number, count| {
        let sibling = (count > 1).then(|| format!("sibling {number} of {count}"));
        // The line has a time already.
        let is_only_time = |it: &str| it.starts_with(r#"{"timestamp""#) && !it.contains(',');
        let details = event.details.as_deref().filter(|it| !is_only_time(it));
        let remarks = [sibling.as_deref(), event.is_repair.then_some("repair"), details];
        let remarks: Vec<_> = remarks.into_iter().flatten().collect();
        vec![text(&time), text(event.kind.name()), text(&remarks.join(", "))]
    })
}

/// Returns the events for a program. New columns come last.
fn full(events: &[Event], received_ms: i64) -> Page {
    let after = [
        ("change_is_repair()", CqlType::Boolean),
        ("change_details()", CqlType::Text),
        ("received()", CqlType::Timestamp),
        ("sibling_count()", CqlType::Int),
    ];
    page(events, &[("change_kind()", CqlType::Text)], &after, |event, _, count| {
        vec![
            text(event.kind.name()),
            Cell::Value(Value::Boolean(event.is_repair)),
            event.details.as_deref().map_or(Cell::Null, text),
            Cell::Value(Value::Timestamp(received_ms)),
            Cell::Value(Value::Int(count.try_into().unwrap_or(i32::MAX))),
        ]
    })
}

/// Puts the table's columns between further ones. `further` returns their cells from an event, its
/// number among its siblings, and their count.
fn page(
    events: &[Event],
    before: &[(&str, CqlType)],
    after: &[(&str, CqlType)],
    further: impl Fn(&Event, usize, usize) -> Vec<Cell>,
) -> Page {
    let column = |(name, kind): &(&str, CqlType)| Column {
        name: (*name).to_owned(),
        kind: Some(kind.clone()),
    };
    let own = events.iter().take(1).flat_map(|event| event.row.columns()).cloned();
    let columns = before.iter().map(column).chain(own).chain(after.iter().map(column)).collect();
    // The events of one log entry share an id. Only siblings give it several upserts of a row.
    let are_siblings = |a: &Event, b: &Event| {
        a.id == b.id && a.key == b.key && [a.kind, b.kind] == [EventKind::Upsert; 2]
    };
    let mut lines = Vec::new();
    for siblings in events.chunk_by(are_siblings) {
        for (number, event) in (1..).zip(siblings) {
            let row = Line::of(&event.row, event.row.columns().len(), None);
            let mut cells = further(event, number, siblings.len());
            cells.splice(before.len()..before.len(), row.cells);
            lines.push(Line { cells, sibling: None });
        }
    }
    Page { columns, lines }
}

fn text(text: &str) -> Cell {
    Cell::Value(Value::Text(text.to_owned()))
}
