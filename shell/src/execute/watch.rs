//! WATCH: prints the change stream of a table.

use driver::{Change, Column, Event};
use types::{CqlType, Value};

use super::{Shell, ShellError};
use crate::common::print::{Cell, Line, Page, Printer};
use crate::common::screen::{note, warn};

impl Shell {
    /// Prints the events of a table from now on. Returns only after an error.
    pub(crate) async fn watch_table(&mut self, table: &str) -> Result<(), ShellError> {
        let look = self.look();
        let changes = |after| self.session.table(table).changes(after).on_warning(warn);
        let position = changes(None).take_position().await?;
        note("waiting for changes; Ctrl-C stops");
        let mut changes = changes(Some(position)).dynamic_events();
        let (mut events, mut columns) = (Vec::new(), Vec::new());
        let mut printer = Printer::new(self.format, look);
        while let Some(change) = changes.try_next().await? {
            match change {
                Change::Event(event) => events.push(event),
                // A position ends each page.
                _ if !events.is_empty() => {
                    let page = page(&std::mem::take(&mut events));
                    if page.columns != columns {
                        // CSV needs a new header after an ALTER TABLE.
                        columns.clone_from(&page.columns);
                        printer = Printer::new(self.format, look);
                    }
                    self.output.data(&printer.page(&page))?;
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// Returns the kind, the table's columns, the repair flag and the details of each event.
fn page(events: &[Event]) -> Page {
    let column = |name: &str, kind| Column { name: name.to_owned(), kind: Some(kind) };
    let mut columns = vec![column("change_kind()", CqlType::Text)];
    columns.extend(events.iter().take(1).flat_map(|event| event.row.columns()).cloned());
    columns.push(column("change_is_repair()", CqlType::Boolean));
    columns.push(column("change_details()", CqlType::Text));
    let text = |text: &str| Cell::Value(Value::Text(text.to_owned()));
    let line = |event: &Event| {
        let mut line = Line::of(&event.row, event.row.columns().len(), None);
        line.cells.insert(0, text(event.kind.name()));
        line.cells.push(Cell::Value(Value::Boolean(event.is_repair)));
        line.cells.push(event.details.as_deref().map_or(Cell::Null, text));
        line
    };
    Page { columns, lines: events.iter().map(line).collect() }
}
