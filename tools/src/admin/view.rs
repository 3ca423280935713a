//! `starling view`: prints one of a node's `system_views` tables, as `SELECT` would.
//!
//! On a terminal, the name of a per-node view selects its cluster-wide view if it has one. Scripts
//! get exactly the view that they name.

use api::{View, ViewList, ViewSummary};
use serde_json::Value as Json;
use shell::Exit;
use shell::common::print::Table;
use shell::common::screen::{Screen, note};

use super::http::{AdminError, Answer};
use super::{AdminArgs, ended, warn};

/// `starling view`.
#[derive(Debug, Clone, clap::Args)]
pub struct ViewArgs {
    #[command(flatten)]
    admin: AdminArgs,
    /// The view to show. Omit it to list all views.
    name: Option<String>,
    /// On a terminal, show only this node's rows instead of the view `cluster_NAME`.
    #[arg(long)]
    local: bool,
}

/// Runs `starling view`.
pub fn view(args: &ViewArgs) -> Exit {
    let ViewArgs { admin, name, local } = args;
    let Some(name) = name else {
        let answer = Answer::get(admin, "/api/view");
        return ended(answer.and_then(|answer| answer.text(admin, |views: ViewList| list(&views))));
    };
    // Keep invalid view names out of the URL path.
    let is_plain = name.chars().all(|it| it.is_ascii_alphanumeric() || it == '_');
    let name = if is_plain { name.as_str() } else { "unknown" };
    let name = if *local || admin.json { Ok(name.to_owned()) } else { widest(admin, name) };
    let answer = name.and_then(|name| Answer::get(admin, &format!("/api/view/{name}")));
    ended(answer.and_then(|answer| answer.text(admin, |view| show(&view))))
}

/// Returns the view to show for `name`. Tells a script's user if there is a cluster-wide view.
fn widest(admin: &AdminArgs, name: &str) -> Result<String, AdminError> {
    let (ViewList { views }, _) = Answer::get(admin, "/api/view")?.read_as()?;
    let of_cluster = format!("cluster_{name}");
    if views.iter().any(|view| view.name == of_cluster) {
        if Screen::detect().is_terminal() {
            return Ok(of_cluster);
        }
        note(&format!("the view {name} covers one node; {of_cluster} covers all nodes"));
    }
    Ok(name.to_owned())
}

fn list(views: &ViewList) -> String {
    let mut table = Table::new(["view", "what it shows"]);
    for ViewSummary { name, about } in &views.views {
        table.line([name, about]);
    }
    table.text()
}

/// Prints the warnings, and returns the table.
pub(super) fn show(view: &View) -> String {
    warn(&view.warnings);
    layout(view)
}

fn layout(view: &View) -> String {
    let mut table = Table::new(view.columns.iter().map(String::as_str));
    for row in &view.rows {
        table.line(view.columns.iter().map(|column| cell(row.get(column))));
    }
    for (place, column) in view.columns.iter().enumerate() {
        if view.rows.iter().any(|row| row.get(column).is_some_and(Json::is_number)) {
            table.align_right(place);
        }
    }
    let mut text = table.text();
    if !view.is_complete {
        text.push_str("there are more rows\n");
    }
    text
}

fn cell(value: Option<&Json>) -> String {
    match value {
        None | Some(Json::Null) => String::new(),
        Some(Json::String(text)) => text.clone(),
        Some(other) => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_listed_under_their_columns() {
        let answer = r#"{"columns": ["host", "pending", "why"], "is_complete": false, "rows": [
            {"host": "h1", "pending": 7, "why": null}, {"host": "h2", "pending": 10, "why": "x"}]}"#;
        let view: View = serde_json::from_str(answer).unwrap();
        let expected = concat!(
            " host | pending | why\n",
            "------+---------+-----\n",
            " h1   |       7 |\n",
            " h2   |      10 | x\n",
            "there are more rows\n",
        );
        assert_eq!(layout(&view), expected);
    }
}
