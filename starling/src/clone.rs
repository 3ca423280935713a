//! `starling clone`: turns stopped copies of data directories into a separate cluster.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use clap::{Args, Subcommand};
use server::node::clone::{self, ClonePlan, NodeAddress};
use shell::Exit;

/// The maximum size of a plan file. It is far above the size limit of a schema.
const PLAN_BYTES_MAX: u64 = 256 << 20;

/// The arguments of `starling clone`.
#[derive(Debug, Args)]
pub(crate) struct CloneArgs {
    #[command(subcommand)]
    step: Step,
}

#[derive(Debug, Subcommand)]
enum Step {
    /// Write the plan of a clone: its id, addresses and seeds, and the schema of one copy.
    Plan {
        /// The newest copy of a data directory. Its data is not changed.
        #[arg(value_name = "DIR")]
        data_dir: PathBuf,
        /// The IP address of a node and that of its copy, each with an optional internode port.
        /// Give one for every member.
        #[arg(long, value_name = "OLD=NEW", required = true, value_parser = addresses)]
        node: Vec<(NodeAddress, NodeAddress)>,
        /// The new address of a seed of the clone. Give 1, 3 or 5.
        #[arg(long, value_name = "NEW", required = true)]
        seed: Vec<NodeAddress>,
        /// The file to create. It contains the password hashes of the roles.
        #[arg(long, value_name = "FILE")]
        output: PathBuf,
        /// Confirm that no conditional write ran, and no lock was held, from the first copy to the
        /// last. A source that has run transactions needs this.
        #[arg(long)]
        writes_stopped: bool,
    },
    /// Make a copy a node of the clone. It can never join its source again.
    Apply {
        /// The copy of a data directory. No node may be running on it.
        #[arg(value_name = "DIR")]
        data_dir: PathBuf,
        /// The file from `starling clone plan`. All copies need the same one.
        #[arg(long, value_name = "FILE")]
        plan: PathBuf,
    },
}

/// Runs the command.
#[expect(clippy::print_stdout, reason = "the output of the command")]
pub(crate) fn clone(args: &CloneArgs) -> Exit {
    let output = match &args.step {
        Step::Plan { data_dir, node, seed, output, writes_stopped } => {
            clone::plan(data_dir, node, seed, *writes_stopped)
                .with_context(|| format!("cannot plan a clone from {}", data_dir.display()))
                .and_then(|plan| write_plan(&plan, output))
        }
        Step::Apply { data_dir, plan } => apply(data_dir, plan),
    };
    match output {
        Ok(text) => {
            println!("{text}");
            Exit::Done
        }
        Err(error) => {
            eprintln!("starling: {error:#}");
            Exit::Failed
        }
    }
}

fn write_plan(plan: &ClonePlan, path: &Path) -> Result<String> {
    let shown = path.display();
    let file = File::options().write(true).create_new(true).mode(0o600).open(path);
    file.and_then(|mut file| file.write_all(&plan.encode()).and_then(|()| file.sync_all()))
        .with_context(|| format!("cannot create {shown}"))?;
    Ok(format!(
        "Planned cluster {}. Run `starling clone apply DIR --plan {shown}` on every copy, \
         including this one, before you start any.",
        plan.metadata()?.cluster_id
    ))
}

fn apply(data_dir: &Path, path: &Path) -> Result<String> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(PLAN_BYTES_MAX).read_to_end(&mut bytes))
        .with_context(|| format!("cannot read {}", path.display()))?;
    let plan = ClonePlan::decode(&bytes)
        .with_context(|| format!("{} is damaged, or is not a plan", path.display()))?;
    let shown = data_dir.display();
    let address = clone::apply(data_dir, &plan).with_context(|| format!("cannot clone {shown}"))?;
    let metadata = plan.metadata()?;
    let seeds = metadata.members.iter().filter(|it| metadata.acceptors.now().contains(it.store));
    let mut seeds: Vec<_> = seeds.map(|seed| seed.internode.to_string()).collect();
    seeds.sort();
    Ok(format!(
        "{shown} belongs to cluster {}. Start it at {address} with cluster.seeds = {seeds:?}.",
        metadata.cluster_id
    ))
}

fn addresses(text: &str) -> Result<(NodeAddress, NodeAddress), String> {
    let (old, new) = text.split_once('=').ok_or("expected OLD=NEW")?;
    Ok((old.parse()?, new.parse()?))
}
