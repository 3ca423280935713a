//! SHOW STATEMENTS, SHOW TABLE STATS and SHOW HOT KEYS: the recent requests of all nodes.
//!
//! A system view has no ORDER BY, so the shell sorts the rows.

use std::cmp::Reverse;

use driver::{Request, Row};
use types::Value;

use super::statement::report_metadata;
use super::{Shell, ShellError};
use crate::common::print::{Line, Page, Printer};
use crate::common::screen::note;

/// The number of rows that a command shows.
const ROWS_SHOWN: usize = 20;

impl Shell {
    /// Shows the statements with the highest value in the column `by`, which `word` names.
    pub(super) async fn show_statements(&mut self, word: &str, by: &str) -> Result<(), ShellError> {
        self.last = Some(format!("SHOW STATEMENTS BY {word}"));
        let columns = format!("{}, username, statement", recent("calls"));
        let view = "cluster_statement_stats";
        self.show_highest(&columns, view, "", &[by], "five minutes").await
    }

    pub(super) async fn show_table_stats(&mut self) -> Result<(), ShellError> {
        self.last = Some("SHOW TABLE STATS".to_owned());
        let columns = format!("keyspace_name, table_name, {}", recent("reads writes"));
        self.show_highest(&columns, "cluster_table_stats", "", &["reads", "writes"], "minute").await
    }

    /// Shows the busiest keys of the table with this name, or of all tables.
    pub(super) async fn show_hot_keys(&mut self, table: Option<&str>) -> Result<(), ShellError> {
        let clause = match table {
            Some(table) => self.table_clause(table).await?,
            None => String::new(),
        };
        self.last = Some(format!("SHOW HOT KEYS {}", table.unwrap_or_default()));
        let columns = "keyspace_name, table_name, key, reads, writes";
        self.show_highest(columns, "cluster_hot_keys", &clause, &["reads", "writes"], "minute")
            .await
    }

    /// Prints the rows of a view that have recent requests, by the sum of the columns `by`.
    async fn show_highest(
        &mut self,
        columns: &str,
        view: &str,
        clause: &str,
        by: &[&str],
        period: &str,
    ) -> Result<(), ShellError> {
        let select = format!("SELECT {columns} FROM system_views.{view}{clause}");
        let answer = self.session.execute(Request::from(&*select).idempotent()).await?;
        report_metadata(&answer, &mut self.home);
        let is_recent = |row: &&Row| sum(row, &["calls", "reads", "writes"]) > 0.0;
        let mut rows: Vec<_> = answer.rows.iter().filter(is_recent).collect();
        // The bits of numbers that are not negative have the order of the numbers.
        rows.sort_by_cached_key(|row| Reverse(sum(row, by).to_bits()));
        let line = |row: &&Row| Line::of(row, answer.columns.len(), None);
        let lines = rows.iter().take(ROWS_SHOWN).map(line).collect();
        let page = Page { columns: answer.columns.iter().cloned().collect(), lines };
        let text = Printer::new(self.format, self.look()).page(&page);
        self.output.data(&text)?;
        let shown = match rows.len() {
            0 => "nothing was found for".to_owned(),
            1..=ROWS_SHOWN => "these figures cover".to_owned(),
            all => format!("these are the first {ROWS_SHOWN} of {all} rows for"),
        };
        note(&format!("{shown} the last {period}; the view is system_views.{view}"));
        Ok(())
    }
}

/// Selects the recent figures under their plain names, beginning with the columns `counts`.
fn recent(counts: &str) -> String {
    let others = ["errors", "rows_read", "rows_returned", "total_ms", "p99_ms"];
    let columns = counts.split(' ').chain(others).map(|name| format!("recent_{name} AS {name}"));
    columns.collect::<Vec<_>>().join(", ")
}

/// Adds up those of `columns` that the row has.
#[expect(clippy::cast_precision_loss, reason = "the sum only ranks the rows")]
fn sum(row: &Row, columns: &[&str]) -> f64 {
    columns.iter().fold(0.0, |sum, column| match row.find(column) {
        Ok(Some(Value::Bigint(number))) => sum + number as f64,
        Ok(Some(Value::Double(number))) => sum + number,
        _ => sum,
    })
}
