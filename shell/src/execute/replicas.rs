//! `SHOW REPLICAS table key`: prints `system_views.replicas` for one row.
//!
//! The layout has a table of the nodes, and then one block for each distinct copy of the row.

use driver::{Request, Row};
use types::Value;

use super::show::check_key;
use super::statement::report_metadata;
use super::{Shell, ShellError};
use crate::command::terms;
use crate::common::node_names::NodeNames;
use crate::common::print::{Format, Table, harmless_lines, text_of};

/// The width of the layout, in characters.
const WIDTH: usize = 100;

const COLUMNS: &str = "\"token\", partition, node, role, state, stands_in_for, copy, hints_for, \
                       bytes, digest, version_vector, versions, cells, deleted_us, omitted";

impl Shell {
    /// Shows where a row lives and what each node stores. Other formats than the table print the
    /// rows of the view.
    pub(super) async fn show_row_replicas(
        &mut self,
        named: &str,
        key: &str,
    ) -> Result<(), ShellError> {
        let command = format!("SHOW REPLICAS {named} {key}");
        let table = sql::parse_table_name(named)
            .map_err(|error| ShellError::Row { table: named.to_owned(), why: error.to_string() })?;
        let keyspace = table.keyspace.map(|name| name.text).or_else(|| self.session.keyspace());
        let keyspace = keyspace.ok_or(ShellError::NoKeyspace)?;
        if let Some(known) = self.session.table_key(&keyspace, &table.name.text) {
            check_key(known.primary_key(), key)
                .map_err(|why| ShellError::Row { table: named.to_owned(), why })?;
        }
        let [keyspace, table, key] =
            [keyspace, table.name.text, terms(key).join(", ")].map(Value::Text);
        // With `*`, the layout also gets the column `name`.
        let columns = if self.format == Format::Table { "*" } else { COLUMNS };
        let select = format!(
            "SELECT {columns} FROM system_views.replicas \
             WHERE keyspace_name = {keyspace} AND table_name = {table} AND key = {key}"
        );
        if self.format != Format::Table {
            return self.statement(&select).await;
        }
        self.last = Some(command);
        let answer = self.session.execute(Request::from(select.as_str()).idempotent()).await?;
        report_metadata(&answer, &mut self.home);
        Ok(self.output.data(&layout(&answer.rows, self.is_for_people()))?)
    }
}

/// People get each name beside its address. Scripts get the names in a last column.
fn layout(nodes: &[Row], is_for_people: bool) -> String {
    let Some(first) = nodes.first() else { return "the row has no replicas\n".to_owned() };
    let token = text_of(first, "token");
    let partition = text_of(first, "partition");
    let names = if is_for_people { NodeNames::of(nodes) } else { NodeNames::default() };
    let has_names = nodes.iter().any(|node| value(node, "name").is_some());
    let name = (has_names && !is_for_people).then_some("name");
    let mut table = node_table(nodes, &names, name, usize::MAX);
    if table.lines().any(|line| line.len() > WIDTH) {
        table = node_table(nodes, &names, name, 1);
    }
    let mut copies: Vec<Vec<&Row>> = Vec::new();
    for node in nodes {
        let digest = text_of(node, "digest");
        match copies.iter_mut().find(|equal| text_of(equal[0], "digest") == digest) {
            Some(equal) => equal.push(node),
            None if digest.is_empty() => {}
            None => copies.push(vec![node]),
        }
    }
    let blocks: String = copies.iter().map(|equal| copy_block(equal, &names)).collect();
    format!("token {token}, ring partition {partition}\n{table}{blocks}")
}

fn node_table(nodes: &[Row], names: &NodeNames, name: Option<&str>, per_line: usize) -> String {
    let mut table =
        Table::new(["node", "role", "state", "copy", "hints for"].into_iter().chain(name));
    for node in nodes {
        let role = match text_of(node, "stands_in_for") {
            absent if absent.is_empty() => text_of(node, "role"),
            absent => format!("stand-in for {absent}"),
        };
        let hints = texts(node, "hints_for");
        let mut hints = hints.chunks(per_line).map(|targets| targets.join(", "));
        let first = hints.next().unwrap_or_default();
        let cells =
            [text_of(node, "node"), role, text_of(node, "state"), text_of(node, "copy"), first];
        let cells = cells.map(|cell| names.label(&cell));
        table.line(cells.into_iter().chain(name.map(|column| text_of(node, column))));
        hints.for_each(|more| table.line(["", "", "", "", &names.label(&more)]));
    }
    table.text()
}

/// Describes the copy that all of `nodes` store.
fn copy_block(nodes: &[&Row], names: &NodeNames) -> String {
    let copy = nodes[0];
    let names: Vec<_> = nodes.iter().map(|node| names.label(&text_of(node, "node"))).collect();
    let mut lines =
        vec![(0, format!("stored on {} ({} bytes)", names.join(", "), text_of(copy, "bytes")))];
    let vector = texts(copy, "version_vector");
    if !vector.is_empty() {
        lines.push((2, format!("version vector {}", vector.join(" "))));
    }
    for (dot, written_us, columns) in entries(copy, "versions") {
        lines.push((2, format!("dot {dot}, written {}", time(written_us))));
        lines.push((4, columns));
    }
    for (column, written_us, value) in entries(copy, "cells") {
        lines.push((2, format!("cell {column}, timestamp {written_us} ({})", time(written_us))));
        lines.push((4, value));
    }
    if let Some(Value::Bigint(at)) = value(copy, "deleted_us") {
        lines.push((2, format!("tombstone, timestamp {at} ({})", time(at))));
    }
    if let Some(Value::Int(omitted @ 1..)) = value(copy, "omitted") {
        lines.push((2, format!("{omitted} more entries are not shown")));
    }
    let lines: String = lines.iter().map(|(indent, line)| wrapped(*indent, line)).collect();
    format!("\n{lines}")
}

/// Escapes and indents a text, and wraps it at spaces where possible. Continued lines are indented
/// further.
fn wrapped(indent: usize, text: &str) -> String {
    let text = harmless_lines(text).replace('\n', "\\n").replace('\t', "\\t");
    let mut lines = String::new();
    let mut rest = text.as_str();
    let mut margin = indent;
    while !rest.is_empty() {
        let end = match rest.char_indices().nth(WIDTH - margin) {
            Some((full, _)) => rest[..full].rfind(' ').map_or(full, |space| space + 1),
            None => rest.len(),
        };
        lines.extend([&" ".repeat(margin), rest[..end].trim_end(), "\n"]);
        (rest, margin) = (&rest[end..], indent + 4);
    }
    lines
}

fn time(us: i64) -> String {
    Value::Timestamp(us.div_euclid(1_000)).plain().to_string()
}

fn value(row: &Row, column: &str) -> Option<Value> {
    row.find(column).ok()?
}

fn list(row: &Row, column: &str) -> Vec<Value> {
    match value(row, column) {
        Some(Value::List(elements)) => elements,
        _ => Vec::new(),
    }
}

fn texts(row: &Row, column: &str) -> Vec<String> {
    list(row, column).iter().map(|element| element.plain().to_string()).collect()
}

/// Returns the versions or cells of a copy: a name, a write time and a value each.
fn entries(row: &Row, column: &str) -> Vec<(String, i64, String)> {
    let entry = |element: Value| {
        let Value::Tuple(fields) = element else { return None };
        match <[_; 3]>::try_from(fields).ok()? {
            [Some(Value::Text(name)), Some(Value::Bigint(us)), Some(Value::Text(value))] => {
                Some((name, us, value))
            }
            _ => None,
        }
    };
    list(row, column).into_iter().filter_map(entry).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_text_is_wrapped_and_control_characters_are_escaped() {
        assert_eq!(wrapped(2, "a\n\u{1b}"), "  a\\n\\u{1b}\n");
        let text = format!("v = '{}', w = 1", "é".repeat(250));
        let lines = wrapped(4, &text);
        assert!(lines.lines().all(|line| line.chars().count() <= WIDTH), "{lines}");
        assert_eq!(lines.replace([' ', '\n'], ""), text.replace(' ', ""));
    }
}
