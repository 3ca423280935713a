//! `starling rolled-back`: declares that a stopped node's data directory is an older copy.

use std::os::unix::fs::{MetadataExt as _, lchown};
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use clap::Args;
use server::store::directory::DataDirectory;
use server::store::identity::{OldRows, declare_rollback};
use shell::Exit;

/// The arguments of `starling rolled-back`.
#[derive(Debug, Args)]
pub(crate) struct RolledBackArgs {
    /// The data directory. Its node must be stopped.
    #[arg(value_name = "DIR")]
    data_dir: PathBuf,
    /// Let the node start even if the copy may predate a purge. Deleted rows can return.
    #[arg(long)]
    keep_old_rows: bool,
    /// Delete this node's rows of the tables that it has refused, where most replicas are intact.
    #[arg(long, conflicts_with = "keep_old_rows")]
    drop_old_rows: bool,
}

/// Runs the command.
pub(crate) fn rolled_back(args: &RolledBackArgs) -> Exit {
    match declare(args) {
        Ok(()) => Exit::Done,
        Err(error) => {
            eprintln!("starling: {error:#}");
            Exit::Failed
        }
    }
}

#[expect(clippy::print_stdout, reason = "the output of the command")]
fn declare(
    RolledBackArgs { data_dir, keep_old_rows, drop_old_rows }: &RolledBackArgs,
) -> Result<()> {
    let (identity, shown) = (data_dir.join("identity"), data_dir.display());
    // Locking would create a directory whose name is mistyped.
    let owner = identity.metadata().with_context(|| {
        format!("{shown} is not a usable data directory: cannot read its file `identity`")
    })?;
    let directory = DataDirectory::lock(data_dir)?;
    let old_rows = match (keep_old_rows, drop_old_rows) {
        (true, _) => OldRows::Keep,
        (_, true) => OldRows::Drop,
        _ => OldRows::Refuse,
    };
    let host =
        declare_rollback(&directory, old_rows).with_context(|| format!("cannot mark {shown}"))?;
    // Root may run this command for the user of the service.
    for file in [identity, data_dir.join("lock")] {
        lchown(&file, Some(owner.uid()), None)
            .with_context(|| format!("cannot restore the owner of {}", file.display()))?;
    }
    println!(
        "Node {host} is marked as rolled back. At its next start it takes a new store id, and \
         recovers from the other replicas.\n\
         If it is a seed, `starling status` then shows how to give it its vote back."
    );
    if *keep_old_rows {
        println!("It keeps its rows at any age, so rows that were deleted since can return.");
    } else if *drop_old_rows {
        println!(
            "It deletes its rows of the tables that its last start has refused, if any, once most \
             of their replicas are up and intact. Check `starling status` after the start."
        );
    }
    Ok(())
}
