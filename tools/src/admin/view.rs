//! `starling view`: prints one of a node's `system_views` tables, as `SELECT` would.
//!
//! On a terminal, the name of a per-node view selects its cluster-wide view if it has one. Scripts
//! get exactly the view that they name.

use serde::Deserialize;
use serde_json::{Map, Value as Json};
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
        return ended(answer.and_then(|answer| answer.text(admin, |views: Views| views.text())));
    };
    // Keep invalid view names out of the URL path.
    let is_plain = name.chars().all(|it| it.is_ascii_alphanumeric() || it == '_');
    let name = if is_plain { name.as_str() } else { "unknown" };
    let name = if *local || admin.json { Ok(name.to_owned()) } else { widest(admin, name) };
    let answer = name.and_then(|name| Answer::get(admin, &format!("/api/view/{name}")));
    ended(answer.and_then(|answer| answer.text(admin, View::show)))
}

/// Returns the view to show for `name`. Tells a script's user if there is a cluster-wide view.
fn widest(admin: &AdminArgs, name: &str) -> Result<String, AdminError> {
    let (Views { views }, _) = Answer::get(admin, "/api/view")?.read_as()?;
    let of_cluster = format!("cluster_{name}");
    if views.iter().any(|view| view.name == of_cluster) {
        if Screen::detect().is_terminal() {
            return Ok(of_cluster);
        }
        note(&format!("the view {name} covers one node; {of_cluster} covers all nodes"));
    }
    Ok(name.to_owned())
}

/// The views that a node has.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
struct Views {
    views: Vec<About>,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
struct About {
    name: String,
    about: String,
}

/// The rows of one view.
#[derive(Debug, Clone, PartialEq, Deserialize)]
pub(super) struct View {
    columns: Vec<String>,
    rows: Vec<Map<String, Json>>,
    is_complete: bool,
    #[serde(default)]
    warnings: Vec<String>,
}

impl Views {
    fn text(&self) -> String {
        let mut table = Table::new(["view", "what it shows"]);
        for About { name, about } in &self.views {
            table.line([name, about]);
        }
        table.text()
    }
}

impl View {
    /// Prints the warnings, and returns the table.
    pub(super) fn show(self) -> String {
        warn(&self.warnings);
        self.text()
    }

    fn text(&self) -> String {
        let mut table = Table::new(self.columns.iter().map(String::as_str));
        for row in &self.rows {
            table.line(self.columns.iter().map(|column| cell(row.get(column))));
        }
        for (place, column) in self.columns.iter().enumerate() {
            if self.rows.iter().any(|row| row.get(column).is_some_and(Json::is_number)) {
                table.align_right(place);
            }
        }
        let mut text = table.text();
        if !self.is_complete {
            text.push_str("there are more rows\n");
        }
        text
    }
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
        assert_eq!(view.text(), expected);
    }
}
