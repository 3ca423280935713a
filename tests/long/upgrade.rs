//! Upgrades: node by node from 0.1.7, and with a full stop from the older releases.
//!
//! The released programs are too large for the repository. `RELEASES` names their directory.
//! Without it these tests fail, so `make` skips them and says so.

mod compression;
mod datacenters;
mod dropped;
mod finish;
mod full_stop;
mod mixed;
mod rollback;
mod rolling;
mod secure;
mod transactions;
mod waits;

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use harness::cluster::Builder;
use harness::{Cluster, place};
use tempfile::TempDir;

/// The releases, by commit.
const FIRST: &str = "72afc4c";
const SECOND: &str = "372c66b";
const THIRD: &str = "3c78638";
const FOURTH: &str = "7ae50e5";
const FIFTH: &str = "5483fa7b";
const SIXTH: &str = "24b2b501";
const PREVIOUS: &str = "fc93f215";

/// The message that refuses an older release, after the address of its node.
const WAY_OUT: &str = "runs a release before 0.1.7: upgrade all nodes to 0.1.7 first, or stop all \
                       nodes and then upgrade them; see docs/how-to/upgrade.md";

/// Unpacks a released program. Returns it with the directory that holds it.
fn released(release: &str) -> Result<(PathBuf, TempDir)> {
    let stored = place::repository().join(format!("tests/data/{release}.tar.zst"));
    ensure!(stored.exists(), "{} is missing: each release needs its stored data", stored.display());
    let directory = place::scratch("upgrade")?;
    let program = directory.path().join("starling");
    let releases =
        std::env::var_os("RELEASES").context("RELEASES is not set; see tests/README.md")?;
    let packed = place::repository().join(releases).join(format!("starling-{release}.zst"));
    let status = Command::new("zstd").arg("-dq").arg(packed).arg("-o").arg(&program).status()?;
    ensure!(status.success(), "zstd: {status}");
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755))?;
    Ok((program, directory))
}

/// Returns a builder for a released cluster whose test does not depend on timeouts.
fn cluster_of(program: &Path) -> Builder {
    let builder = Cluster::builder("upgrade").program(program);
    builder.set("timeouts.read=20s").set("timeouts.write=20s")
}

/// Restarts a node with another program, and waits until all nodes see each other.
fn restart_with(cluster: &mut Cluster, node: usize, program: &Path) -> Result<()> {
    cluster.node(node).stop()?;
    cluster.node(node).replace_program(program.to_owned());
    start_and_wait(cluster, node)
}

fn start_and_wait(cluster: &mut Cluster, node: usize) -> Result<()> {
    cluster.bring_up(node)?;
    cluster.wait_alive()
}
