//! `starling backup`: makes each node copy its store into a new directory or an object store,
//! writes the copies as a tar archive, and lists and deletes them.

mod export;
mod remote;
mod retention;
mod stored;
mod upload;

use std::path::PathBuf;
use std::time::Duration;

use api::{BackupRequest, Copied, FilesRequest, TakenBackup};
use shell::Exit;
use shell::common::print::Table;
use shell::common::screen::note;

use super::http::Answer;
use super::repository::KeyArgs;
use super::{AdminArgs, ended, warn};

/// The request timeout. The nodes time out earlier.
const LIMIT: Duration = Duration::from_mins(5);

/// `starling backup`.
#[derive(Debug, Clone, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "each one is a flag")]
pub struct BackupArgs {
    #[command(flatten)]
    admin: AdminArgs,
    /// A new directory, which each node creates on its own machine. It must be on the same mount as
    /// the node's data directory. With `-`, the backup of all nodes is written to standard output
    /// as a tar archive instead. With --to, the name of a backup for --verify or --delete.
    #[arg(value_name = "DIR", required_unless_present_any = ["list", "to"])]
    folder: Option<String>,
    /// Use the object store at this URL: `s3://`, `gs://`, `az://` or `file://`. Each node uploads
    /// the files that are not there yet. Credentials come from the environment.
    #[arg(long, value_name = "URL", conflicts_with_all = ["fetch", "this_node"])]
    to: Option<String>,
    /// With --to, delete the cluster's older backups afterwards, and keep this many (7) or those of
    /// this age (12h, 30d, 6months). With --delete, no backup is taken first.
    #[arg(long, value_name = "N|AGE", requires = "to")]
    #[arg(conflicts_with_all = ["list", "verify", "new_key_file"])]
    keep: Option<retention::KeepOption>,
    /// With --to, only show which backups --keep or --delete would delete. No backup is taken.
    #[arg(long, requires = "to", conflicts_with_all = ["list", "verify", "new_key_file"])]
    dry_run: bool,
    #[command(flatten)]
    key: KeyArgs,
    /// With --to and --key-file, make this file the key of all backups at the URL instead.
    #[arg(long, value_name = "FILE", group = "action", requires_all = ["to", "key_file"])]
    new_key_file: Option<PathBuf>,
    #[command(flatten)]
    upload: upload::UploadArgs,
    /// Use only the contacted node. With --delete, the snapshots of other nodes stay.
    #[arg(long)]
    this_node: bool,
    /// Continue even if nodes are down. Writes that only those nodes have will be missing.
    #[arg(long)]
    accept_missing: bool,
    /// Finish an interrupted backup in DIR. Nodes keep their completed parts, and the other nodes
    /// write theirs. With --to, every backup resumes.
    #[arg(long, group = "action")]
    resume: bool,
    /// Write the existing backup in DIR to standard output as a tar archive.
    #[arg(long, group = "action")]
    fetch: bool,
    /// List the backups at the URL, or in DIR [default: the data directory of each node].
    #[arg(long, group = "action")]
    list: bool,
    /// With --to, read all files of the named backup, or of all backups, and check their hashes.
    /// The next backup uploads the damaged ones again.
    #[arg(long, group = "action", requires = "to")]
    verify: bool,
    /// Delete the backup in DIR on all nodes, or the named backup at the URL.
    #[arg(long, group = "action")]
    delete: bool,
}

/// Runs `starling backup`.
pub fn backup(args: &BackupArgs) -> Exit {
    if let Some(url) = &args.to {
        return remote::run(args, url);
    }
    if args.folder.as_ref().is_some_and(|it| !it.starts_with('/') && it.contains("://")) {
        note("a URL needs the option --to: starling backup --to URL");
        return Exit::Usage;
    }
    // Clap does not require --to if another option conflicts with it.
    if args.key.key_file.is_some() || args.dry_run || args.keep.is_some() {
        note("--key-file, --keep and --dry-run need --to URL");
        return Exit::Usage;
    }
    let BackupArgs { this_node, accept_missing, resume, .. } = *args;
    let (admin, folder) = (&args.admin, args.folder.as_deref());
    let files = FilesRequest { folder: args.folder.clone(), this_node, accept_missing };
    match folder {
        _ if args.list => stored::show(admin, "/api/backup/list", &files),
        _ if args.delete => stored::show(admin, "/api/backup/delete", &files),
        _ if args.fetch => export::export(admin, &files),
        Some("-") if resume => {
            note("an archive cannot be resumed: run the command without --resume");
            Exit::Usage
        }
        Some("-") | None => export::export(admin, &FilesRequest { folder: None, ..files }),
        Some(folder) => take(
            admin,
            &BackupRequest { folder: folder.to_owned(), this_node, accept_missing, resume },
        ),
    }
}

fn take(admin: &AdminArgs, request: &BackupRequest) -> Exit {
    let answer = Answer::post_within(admin, "/api/backup", request, LIMIT);
    let show = |taken: TakenBackup| {
        warn(&taken.warnings);
        layout(&taken)
    };
    ended(answer.and_then(|answer| answer.text(admin, show)))
}

fn layout(taken: &TakenBackup) -> String {
    let mut table = Table::new(["node", "bytes", "folder on its machine"]);
    for Copied { node, folder, bytes, .. } in &taken.parts {
        table.line([node.as_str(), &bytes.to_string(), folder]);
    }
    table.align_right(1);
    table.text()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_copy_is_listed_with_its_node_and_directory() {
        let answer = r#"{"parts": [{"node": "a:7000", "folder": "/b/node-h", "bytes": 12,
            "epoch": 3, "taken_us": 1}]}"#;
        let taken: TakenBackup = serde_json::from_str(answer).unwrap();
        let expected = concat!(
            " node   | bytes | folder on its machine\n",
            "--------+-------+-----------------------\n",
            " a:7000 |    12 | /b/node-h\n",
        );
        assert_eq!(layout(&taken), expected);
    }
}
