//! Checks the views and the columns in `system-views.md` against a node.

use std::collections::BTreeSet;

use anyhow::Result;
use harness::Node;

use super::page::{Page, Row};

pub(super) fn check(node: &Node) -> Result<()> {
    let rows = node.client()?.rows(
        "SELECT table_name, column_name, type, kind FROM system_virtual_schema.columns \
         WHERE keyspace_name = 'system_views'",
    )?;
    let (mut views, mut columns) = (BTreeSet::new(), BTreeSet::new());
    for row in 0..rows.count() {
        let text = |column| rows.text(row, column);
        let (view, name, kind) = (text("table_name")?, text("column_name")?, text("type")?);
        let key = text("kind")?.trim_end_matches("_key").replace("regular", "");
        // One section describes all cluster-wide views, by the columns that they share.
        if let Some(per_node) = view.strip_prefix("cluster_") {
            views.insert(view.to_owned());
            if (name, kind, key.as_str()) != ("node", "text", "clustering") {
                columns.insert(format!("{per_node}: {name} | {kind} | {key}"));
            }
            continue;
        }
        views.insert(format!("[`{view}`](#{view})"));
        columns.insert(format!("{view}: {name} | {kind} | {key}"));
    }
    let mut page = Page::read("system-views.md")?;
    let listed = page.rows("view").iter().flat_map(|row| items(row, 0)).collect();
    page.compare("view in the overview", &listed, &views);
    let listed = page.rows("column").iter().flat_map(columns_of).collect();
    page.compare("column", &listed, &columns);
    page.finish()
}

/// Returns the items of a cell that is a list of links or of inline code.
fn items(row: &Row, column: usize) -> Vec<String> {
    // A type such as `map<int, int>` has commas of its own.
    let separator = if row.cell(column).starts_with('[') { ", " } else { "`, `" };
    row.cell(column).split(separator).map(str::to_owned).collect()
}

/// Returns the columns that a row describes. A single type or key applies to all of them.
fn columns_of(row: &Row) -> Vec<String> {
    let kinds = items(row, 1).into_iter().cycle();
    let keys = row.cell(2).split(", ").cycle();
    let columns = items(row, 0).into_iter().zip(kinds).zip(keys);
    columns.map(|((name, kind), key)| format!("{}: {name} | {kind} | {key}", row.heading)).collect()
}
