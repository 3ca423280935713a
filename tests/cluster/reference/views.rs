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
            views.insert(format!("[`{view}`](#cluster-wide-views)"));
            if (name, kind, key.as_str()) != ("node", "text", "clustering") {
                columns.insert(format!("{per_node}: {name} | {kind} | {key}"));
            }
            continue;
        }
        views.insert(format!("[`{view}`](#{view})"));
        columns.insert(format!("{view}: {name} | {kind} | {key}"));
    }
    let mut page = Page::read("system-views.md")?;
    let listed = page.rows("view").iter().map(|row| row.cell(0).to_owned()).collect();
    page.compare("view in the overview", &listed, &views);
    let column =
        |row: &Row| format!("{}: {} | {} | {}", row.heading, row.cell(0), row.cell(1), row.cell(2));
    let listed = page.rows("column").iter().map(column).collect();
    page.compare("column", &listed, &columns);
    page.finish()
}
