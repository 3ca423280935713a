//! Starts a cluster of three `starling serve` processes with given options.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Result, bail, ensure};

/// The sizes of the playground's nodes on two cores. Later options override them.
const STORE_SIZES: [&str; 3] =
    ["--set=store.cache_bytes=256MiB", "--set=store.memtable_bytes=64MiB", "--set=node.threads=1"];

/// Three nodes on `127.0.network.1` to `.3`.
pub(super) struct Nodes(Vec<Child>);

impl Nodes {
    pub(super) fn start(
        starling: &str,
        home: &Path,
        network: u8,
        options: &[&str],
    ) -> Result<Self> {
        let addresses = [1, 2, 3].map(|node| format!("127.0.{network}.{node}"));
        let mut nodes = Self(Vec::new());
        for address in &addresses {
            let mut command = Command::new(starling);
            command.args(["serve", "--listen", address, "--data-dir"]).arg(home.join(address));
            command.args(addresses.iter().map(|seed| format!("--seed={seed}:7000")));
            nodes.0.push(command.args(STORE_SIZES).args(options).stderr(Stdio::null()).spawn()?);
        }
        for _ in 0..120 {
            if addresses
                .iter()
                .all(|it| run(starling, &["status", "--ready", "--host", it]).is_ok())
            {
                return Ok(nodes);
            }
            std::thread::sleep(Duration::from_millis(250));
        }
        bail!("the nodes are not ready after 30 s")
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        for node in &mut self.0 {
            // A node that has ended already needs neither.
            let _ = node.kill().and_then(|()| node.wait());
        }
    }
}

/// Runs a command of `starling`, which must succeed.
pub(super) fn run(starling: &str, words: &[&str]) -> Result<()> {
    let ran = Command::new(starling).args(words).output()?;
    ensure!(ran.status.success(), "{}: {}", words[0], String::from_utf8_lossy(&ran.stderr));
    Ok(())
}
