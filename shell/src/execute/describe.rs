//! DESCRIBE: the server generates the description, and the shell prints it as cqlsh does.
//!
//! ```text
//! keyspace_name | type | name                     a list: names, printed in columns
//! keyspace_name | type | name | create_statement  schema elements: their CREATE statements
//! cluster | partitioner | snitch                  the cluster
//! ```

use std::fmt::Write as _;

use driver::{Answer, Request, Row};
use types::Value;

use super::statement::report_metadata;
use super::{Shell, ShellError};
use crate::catalog::is_of_the_server;
use crate::command::{Pattern, SearchTarget, unquoted};
use crate::common::print::{Format, Page, Printer, harmless_lines, text_of};

/// The width of name lists if the terminal width is unknown.
const WIDTH: usize = 80;

/// The number of columns in a list result. Results with CREATE statements start with the same
/// columns.
const NAMES: usize = 3;

impl Shell {
    /// Executes a DESCRIBE and prints the result. Formats other than `table` print the raw rows.
    pub(super) async fn describe(&mut self, text: &str) -> Result<(), ShellError> {
        let request = Request::from(text).idempotent();
        let answered = self.session.execute(request).await.map_err(ShellError::from);
        let mut answer = answered.map_err(|error| error.within(text))?;
        report_metadata(&answer, &mut self.home);
        let columns = answer.columns.len();
        self.show_described(&mut answer, columns)
    }

    /// Prints the keyspaces, tables or table definitions whose names match a pattern.
    pub(super) async fn find(
        &mut self,
        sought: SearchTarget,
        pattern: &Pattern,
    ) -> Result<(), ShellError> {
        // DESCRIBE TABLES lists only the current keyspace, but the full schema has all of them.
        let request = Request::from("DESCRIBE FULL SCHEMA").idempotent();
        let mut answer = self.session.execute(request).await?;
        report_metadata(&answer, &mut self.home);
        let is_named = sought == SearchTarget::Keyspaces || pattern.has_keyspace();
        let used = self.session.keyspace().filter(|_| !is_named);
        let kind = if sought == SearchTarget::Keyspaces { "keyspace" } else { "table" };
        answer.rows.retain(|row| {
            let [keyspace, name] =
                ["keyspace_name", "name"].map(|column| unquoted(&text_of(row, column)));
            text_of(row, "type") == kind
                && used.as_ref().is_none_or(|used| *used == keyspace)
                && pattern.is_of(&keyspace, &name)
        });
        if answer.rows.is_empty() {
            return Err(ShellError::NothingFits { kind });
        }
        let width = if sought == SearchTarget::Definitions { answer.columns.len() } else { NAMES };
        self.show_described(&mut answer, width)
    }

    /// Prints the first `columns` columns of a DESCRIBE result.
    fn show_described(&mut self, answer: &mut Answer, columns: usize) -> Result<(), ShellError> {
        let look = self.look();
        let printed = if self.format == Format::Table {
            if look.is_terminal {
                // The user's objects come first. The sort is stable, so the rest of the order stays.
                answer.rows.sort_by_key(|row| is_of_the_server(&text_of(row, "keyspace_name")));
            }
            let is_of_one = self.session.keyspace().is_some();
            let text = described(answer, columns, is_of_one, look.width.unwrap_or(WIDTH));
            // Statements written to a file are not escaped, because they may be run later.
            if self.output.is_watched() { harmless_lines(&text).into_owned() } else { text }
        } else {
            Printer::new(self.format, look).page(&Page::of(answer, columns))
        };
        Ok(self.output.data(&printed)?)
    }
}

/// Formats the result as cqlsh does. `is_of_one` means that a keyspace is in use, so lists omit its
/// heading.
fn described(answer: &Answer, columns: usize, is_of_one: bool, width: usize) -> String {
    let has = |name| answer.columns.iter().take(columns).any(|column| column.name == name);
    if has("create_statement") {
        answer.rows.iter().map(element).collect()
    } else if has("cluster") {
        answer.rows.iter().map(cluster).collect()
    } else {
        list(&answer.rows, is_of_one, width)
    }
}

fn element(row: &Row) -> String {
    format!("\n{}\n", text_of(row, "create_statement"))
}

fn cluster(row: &Row) -> String {
    let mut description = format!(
        "\nCluster: {}\nPartitioner: {}\nSnitch: {}\n\n",
        text_of(row, "cluster"),
        text_of(row, "partitioner"),
        text_of(row, "snitch"),
    );
    if let Ok(Some(Value::Map(ranges))) = row.find("range_ownership") {
        description.push_str("Range ownership:\n");
        for (end, owners) in ranges {
            let owners = match owners {
                Value::List(owners) => {
                    owners.iter().map(|owner| owner.plain().to_string()).collect::<Vec<_>>()
                }
                other => vec![other.plain().to_string()],
            };
            writeln!(description, " {:>39}  [{}]", end.plain().to_string(), owners.join(", "))
                .expect("writing to a String cannot fail");
        }
        description.push('\n');
    }
    description
}

/// Lists names under a heading for each keyspace.
fn list(rows: &[Row], is_of_one: bool, width: usize) -> String {
    let mut description = String::new();
    for run in rows.chunk_by(|one, next| keyspace_of(one) == keyspace_of(next)) {
        description.push('\n');
        let keyspace = keyspace_of(&run[0]);
        if let (Some(keyspace), false) = (keyspace, is_of_one) {
            let rule = "-".repeat("Keyspace ".len() + keyspace.chars().count());
            writeln!(description, "Keyspace {keyspace}\n{rule}")
                .expect("writing to a String cannot fail");
        }
        let names: Vec<String> = run.iter().map(|row| text_of(row, "name")).collect();
        description.push_str(&columns(&names, width));
    }
    description.push('\n');
    description
}

/// Returns the keyspace of a list entry, or `None` if the entry is a keyspace.
fn keyspace_of(row: &Row) -> Option<String> {
    (text_of(row, "type") != "keyspace").then(|| text_of(row, "keyspace_name"))
}

/// Lays out names top to bottom in columns, using as few lines as the width allows.
fn columns(names: &[String], width: usize) -> String {
    const GAP: usize = 2;
    let length = |name: &String| name.chars().count();
    let fits = |lines: &usize| {
        let widths =
            names.chunks(*lines).map(|column| column.iter().map(length).max().unwrap_or(0));
        widths.map(|width| width + GAP).sum::<usize>() <= width + GAP
    };
    let lines = (1..=names.len()).find(fits).unwrap_or(names.len().max(1));
    let table: Vec<&[String]> = names.chunks(lines).collect();
    let mut description = String::new();
    for line in 0..lines.min(names.len()) {
        let mut text = String::new();
        for column in &table {
            let width = column.iter().map(length).max().unwrap_or(0) + GAP;
            if let Some(name) = column.get(line) {
                write!(text, "{name:width$}").expect("writing to a String cannot fail");
            }
        }
        writeln!(description, "{}", text.trim_end()).expect("writing to a String cannot fail");
    }
    description
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    use driver::{Column, Coordinator};
    use types::CqlType;

    fn answer(names: &[&str], rows: &[&[&str]]) -> Answer {
        let column = |name: &&str| Column { name: (*name).to_owned(), kind: Some(CqlType::Text) };
        let columns: Arc<[Column]> = names.iter().map(column).collect();
        let bytes = |text: &&str| Some(bytes::Bytes::copy_from_slice(text.as_bytes()));
        let row =
            |cells: &&[&str]| Row::new(Arc::clone(&columns), cells.iter().map(bytes).collect());
        let rows = rows.iter().map(row).collect();
        let address = "127.0.0.1:9042".parse().unwrap();
        Answer {
            columns,
            rows,
            is_rows: true,
            warnings: Vec::new(),
            coordinator: Coordinator { host: uuid::Uuid::nil(), address },
            trace: None,
        }
    }

    #[test]
    fn statements_are_separated_by_empty_lines() {
        let names = ["keyspace_name", "type", "name", "create_statement"];
        let rows: [&[&str]; 2] =
            [&["k", "table", "a", "CREATE A;"], &["k", "table", "b", "CREATE B;"]];
        let answer = answer(&names, &rows);
        assert_eq!(described(&answer, 4, false, 80), "\nCREATE A;\n\nCREATE B;\n");
        assert_eq!(described(&answer, 3, true, 80), "\na  b\n\n");
    }

    #[test]
    fn a_cluster_is_described_line_by_line() {
        let names = ["cluster", "partitioner", "snitch"];
        let description = described(&answer(&names, &[&["c", "p", "s"]]), 3, false, 80);
        assert_eq!(description, "\nCluster: c\nPartitioner: p\nSnitch: s\n\n");
    }

    #[test]
    fn names_fill_columns_from_top_to_bottom() {
        let names: Vec<String> = ["a", "bbbb", "c", "d", "e"].map(str::to_owned).to_vec();
        assert_eq!(columns(&names, 80), "a  bbbb  c  d  e\n");
        assert_eq!(columns(&names, 10), "a     c  e\nbbbb  d\n");
        assert_eq!(columns(&names, 1), "a\nbbbb\nc\nd\ne\n");
    }
}
