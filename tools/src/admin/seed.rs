//! `starling seed`: changes the seeds, which vote on membership and schema changes.

use api::{ReformSeeds, ReplaceSeed};
use serde_json::Value;
use shell::Exit;

use super::http::Answer;
use super::{AdminArgs, ended};

/// `starling seed`.
#[derive(Debug, Clone, clap::Args)]
pub struct SeedArgs {
    #[command(subcommand)]
    command: SeedCommand,
}

#[derive(Debug, Clone, clap::Subcommand)]
enum SeedCommand {
    /// Restore the vote of a seed that lost its data.
    Replace(ReplaceArgs),
    /// Appoint new seeds after a majority of them is permanently lost. Metadata changes that only
    /// the lost seeds knew are lost.
    Reform(ReformArgs),
}

#[derive(Debug, Clone, clap::Args)]
struct ReplaceArgs {
    #[command(flatten)]
    admin: AdminArgs,
    /// The store id that is permanently lost.
    old: String,
    /// The store id that replaces it.
    new: String,
}

#[derive(Debug, Clone, clap::Args)]
struct ReformArgs {
    #[command(flatten)]
    admin: AdminArgs,
    /// Confirm that a majority of the seeds is permanently lost and that none of them will return.
    #[arg(long, required = true)]
    force: bool,
    /// The store ids of the new seeds: 1, 3 or 5 members that are up.
    #[arg(required = true, value_name = "STORE")]
    stores: Vec<String>,
}

/// Runs `starling seed`.
pub fn seed(args: &SeedArgs) -> Exit {
    match &args.command {
        SeedCommand::Replace(args) => replace(args),
        SeedCommand::Reform(args) => reform(args),
    }
}

fn replace(args: &ReplaceArgs) -> Exit {
    let ReplaceArgs { admin, old, new } = args;
    let answer = Answer::post(
        admin,
        "/api/seed/replace",
        &ReplaceSeed { old: old.clone(), new: new.clone() },
    );
    let done = |_: Value| format!("seed {old} is replaced by {new}\n");
    ended(answer.and_then(|answer| answer.text(admin, done)))
}

fn reform(args: &ReformArgs) -> Exit {
    let ReformArgs { admin, force: _, stores } = args;
    let answer = Answer::post(admin, "/api/seed/reform", &ReformSeeds { stores: stores.clone() });
    let done = |_: Value| format!("the seeds are now: {}\n", stores.join(", "));
    ended(answer.and_then(|answer| answer.text(admin, done)))
}
