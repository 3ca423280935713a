//! `starling seed`: changes the seeds, which vote on membership and schema changes.

use api::{AdoptMetadata, ReformSeeds, ReplaceSeed, SetSeeds};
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
    /// Change which members vote.
    Set(SetArgs),
    /// Restore the vote of a seed that lost its data.
    Replace(ReplaceArgs),
    /// Appoint new seeds after a majority of them is permanently lost. Metadata changes that only
    /// the lost seeds knew are lost.
    Reform(ReformArgs),
    /// Make one node adopt the reformed metadata that it has refused.
    Adopt(AdoptArgs),
    /// Delete one node's rows of the tables that a reform or damage has removed from the metadata.
    Discard(DiscardArgs),
}

#[derive(Debug, Clone, clap::Args)]
struct SetArgs {
    #[command(flatten)]
    admin: AdminArgs,
    /// Host ids or addresses of 1, 3 or 5 live members.
    #[arg(required = true, value_name = "NODE")]
    nodes: Vec<String>,
}

#[derive(Debug, Clone, clap::Args)]
struct AdoptArgs {
    #[command(flatten)]
    admin: AdminArgs,
    /// Confirm that the node gives up the changes which that metadata lacks.
    #[arg(long, required = true)]
    force: bool,
    /// The id that the node's status shows.
    id: String,
}

#[derive(Debug, Clone, clap::Args)]
struct DiscardArgs {
    #[command(flatten)]
    admin: AdminArgs,
    /// Confirm that the rows are not needed.
    #[arg(long, required = true)]
    force: bool,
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
        SeedCommand::Set(args) => set(args),
        SeedCommand::Replace(args) => replace(args),
        SeedCommand::Reform(args) => reform(args),
        SeedCommand::Adopt(args) => adopt(args),
        SeedCommand::Discard(args) => discard(args),
    }
}

fn set(args: &SetArgs) -> Exit {
    let SetArgs { admin, nodes } = args;
    let answer = Answer::post(admin, "/api/seed/set", &SetSeeds { nodes: nodes.clone() });
    let done = |_: Value| format!("the seeds are now: {}\n", nodes.join(", "));
    ended(answer.and_then(|answer| answer.text(admin, done)))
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

fn adopt(args: &AdoptArgs) -> Exit {
    let AdoptArgs { admin, force: _, id } = args;
    let answer = Answer::post(admin, "/api/seed/adopt", &AdoptMetadata { id: id.clone() });
    let done = |_: Value| "the node has adopted the metadata\n".to_owned();
    ended(answer.and_then(|answer| answer.text(admin, done)))
}

fn discard(args: &DiscardArgs) -> Exit {
    let DiscardArgs { admin, force: _ } = args;
    let answer = Answer::post(admin, "/api/seed/discard", &serde_json::json!({}));
    let done = |_: Value| "the node keeps no rows of lost tables\n".to_owned();
    ended(answer.and_then(|answer| answer.text(admin, done)))
}
