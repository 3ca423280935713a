//! SHOW CONFLICTS. The view has a row for each replica, and a prompt shows them as one line.

use std::collections::BTreeMap;

use driver::Request;
use types::{CqlType, Value};

use super::statement::{Done, report_metadata};
use super::{Shell, ShellError};
use crate::common::clock::now;
use crate::common::print::{DisplayOptions, Expand, Format, Page, Printer, text_of};
use crate::common::screen::warn;

/// A terminal's list ends with the page that reaches this many rows.
const ROWS_MAX: usize = 1_000;

impl Shell {
    /// Executes SHOW CONFLICTS, for the table with this name or for all.
    pub(super) async fn show_conflicts(&mut self, table: Option<&str>) -> Result<(), ShellError> {
        let clause = match table {
            Some(table) => self.table_clause(table).await?,
            None => String::new(),
        };
        let select = |view: &str| format!("SELECT * FROM system_views.{view}{clause}");
        let shown = if self.is_typed && self.output.is_watched() && self.format == Format::Table {
            self.last = Some(format!("SHOW CONFLICTS {}", table.unwrap_or_default()));
            self.list_conflicts(select("cluster_conflicts")).await
        } else {
            self.statement(&select("cluster_conflicts")).await
        };
        self.or_of_node(shown, &select("conflicts")).await
    }

    /// Prints each row as the replica with the most siblings has it.
    async fn list_conflicts(&mut self, select: String) -> Result<(), ShellError> {
        let begun = now();
        let mut timer = self.wait_timer();
        let mut pages = self.session.pages(Request::from(select).idempotent());
        let mut found = BTreeMap::new();
        while found.len() < ROWS_MAX
            && let Some(answer) = timer.next(&mut pages).await?
        {
            report_metadata(&answer, &mut self.home);
            for row in &answer.rows {
                let value = |column: &str| row.find(column).ok().flatten();
                let text = |column: &str| text_of(row, column);
                let name = [text("keyspace_name") + "." + &text("table_name"), text("key")];
                let count = if let Some(Value::Int(count)) = value("siblings") { count } else { 0 };
                if found.get(&name).is_none_or(|(most, _)| count > *most) {
                    found.insert(name, (count, ["columns", "newest"].map(value)));
                }
            }
        }
        let is_cut = pages.has_more();
        let columns = [
            ("table", CqlType::Text),
            ("key", CqlType::Text),
            ("siblings", CqlType::Int),
            ("columns", CqlType::Set(CqlType::Text.into())),
            ("newest", CqlType::Timestamp),
        ];
        let rows = found.into_iter().map(|(name, (count, [columns, newest]))| {
            let [table, key] = name.map(|text| Some(Value::Text(text)));
            [table, key, Some(Value::Int(count)), columns, newest]
        });
        let expand = if self.expand == Expand::On { Expand::On } else { Expand::Off };
        let mut printer = Printer::new(self.format, DisplayOptions { expand, ..self.look() });
        self.output.data(&printer.page(&Page::computed(columns, rows)))?;
        if is_cut {
            warn("these are only the first rows: system_views.cluster_conflicts has all");
        }
        self.foot(&Done::default().with(&printer), begun.elapsed())
    }
}
