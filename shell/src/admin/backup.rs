//! `starling backup`: has each node copy its store into a new folder.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::http::Answer;
use super::{AdminArgs, ended};
use crate::Exit;
use crate::print::Table;

/// The nodes give up before that.
const LIMIT: Duration = Duration::from_mins(3);

/// `starling backup`.
#[derive(Debug, Clone, clap::Args)]
pub struct BackupArgs {
    #[command(flatten)]
    admin: AdminArgs,
    /// A new folder, which each node makes on its own machine: on the disk of its data directory.
    #[arg(value_name = "DIR")]
    folder: String,
    /// Only the node that is asked.
    #[arg(long)]
    this_node: bool,
    /// Go on although nodes are down: writes that nobody else has are missing then.
    #[arg(long)]
    accept_missing: bool,
    /// Finish the backup in DIR: nodes keep the copies that they have made, the others make theirs.
    #[arg(long)]
    resume: bool,
}

/// What is asked for.
#[derive(Debug, Serialize)]
struct Request<'a> {
    folder: &'a str,
    this_node: bool,
    accept_missing: bool,
    resume: bool,
}

/// The copies that were made.
#[derive(Debug, Deserialize)]
struct Taken {
    parts: Vec<Part>,
}

#[derive(Debug, Deserialize)]
struct Part {
    node: String,
    folder: String,
    bytes: u64,
}

/// Runs `starling backup`.
pub fn backup(args: &BackupArgs) -> Exit {
    let BackupArgs { admin, folder, this_node, accept_missing, resume } = args;
    let (this_node, accept_missing, resume) = (*this_node, *accept_missing, *resume);
    let request = Request { folder, this_node, accept_missing, resume };
    let answer = Answer::post_within(admin, "/api/backup", &request, LIMIT);
    ended(answer.and_then(|answer| answer.text(admin, |taken: Taken| taken.text())))
}

impl Taken {
    fn text(&self) -> String {
        let mut table = Table::new(["node", "bytes", "folder on its machine"]);
        for Part { node, folder, bytes } in &self.parts {
            table.line([node.as_str(), &bytes.to_string(), folder]);
        }
        table.align_right(1);
        table.text()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_copy_is_told_with_its_node_and_folder() {
        let answer =
            r#"{"parts": [{"node": "a:7000", "folder": "/b/node-h", "bytes": 12, "epoch": 3}]}"#;
        let taken: Taken = serde_json::from_str(answer).unwrap();
        let expected = concat!(
            " node   | bytes | folder on its machine\n",
            "--------+-------+-----------------------\n",
            " a:7000 |    12 | /b/node-h\n",
        );
        assert_eq!(taken.text(), expected);
    }
}
