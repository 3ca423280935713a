//! Generates `metrics.md` from a node's `/metrics`.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result};
use harness::{Node, admin};

use super::page::{Page, code_list, table};

pub(super) fn check(node: &Node) -> Result<()> {
    let text = admin::metrics(node.address())?;
    let mut rows = text.split("# HELP ").skip(1).map(row).collect::<Result<Vec<_>>>()?;
    rows.sort();
    let mut page = Page::read("metrics.md")?;
    page.generate("metrics", &table(["metric", "type", "labels", "meaning"], rows))?;
    page.finish()
}

/// Describes a metric family, given as its help line, its type line and its samples.
fn row(family: &str) -> Result<[String; 4]> {
    let mut lines = family.lines();
    let (name, help) = lines.next().and_then(|it| it.split_once(' ')).context("no help text")?;
    let kind = lines.next().and_then(|it| it.rsplit(' ').next()).context("no type")?;
    let label_sets = lines.filter_map(|sample| Some(sample.split_once('{')?.1));
    let labels = label_sets.flat_map(|set| set.split("\",")).filter_map(|it| it.split('=').next());
    let labels: BTreeSet<_> = labels.filter(|label| *label != "le").collect();
    let suffix = if kind == "counter" { "_total" } else { "" };
    let help = help.trim_end_matches('.').to_owned();
    Ok([format!("`{name}{suffix}`"), kind.to_owned(), code_list(labels), help])
}
