//! Follows the Compose sections of `docs/how-to/containers.md` as they are printed.

use std::fs;
use std::net::{IpAddr, TcpListener};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use harness::commands::succeed_on;
use harness::compose::{Compose, NODES};
use harness::manual::{Manual, command_lines};
use harness::terminal::plain;
use harness::{admin, place, wait};
use tempfile::TempDir;

pub(super) const PAGE: &str = "docs/how-to/containers.md";

/// The command that opens the shell for the `sql` blocks.
pub(super) const SHELL: &str = "docker compose run --rm shell";

/// A reader of the page, with a copy of the Compose files.
pub(super) struct Reader<'a> {
    compose: &'a Compose,
    checkout: TempDir,
    /// The commands that have run.
    commands: Vec<String>,
    /// The key that replaces the page's `alice`.
    key: String,
}

impl<'a> Reader<'a> {
    pub(super) fn new(compose: &'a Compose) -> Result<Self> {
        let checkout = place::scratch("compose-page")?;
        fs::create_dir_all(checkout.path().join("docker/files"))?;
        for file in
            ["docker/compose.yaml", "docker/compose.host.yaml", "docker/compose.secure.yaml"]
        {
            fs::copy(place::repository().join(file), checkout.path().join(file))?;
        }
        Ok(Self { compose, checkout, commands: Vec::new(), key: "alice".to_owned() })
    }

    /// Finds a key of which `north1` is a replica. Each new cluster has another ring.
    pub(super) fn choose_key(&mut self) -> Result<()> {
        let node = self.compose.address("north1")?;
        for number in 0..100 {
            self.key = format!("alice{number}");
            let show = format!("SHOW REPLICAS shop.carts '{}'", self.key);
            let nodes = succeed_on(node, &["shell", "-e", &show])?.stdout;
            if nodes.lines().any(|line| line.contains("| replica") && line.contains("north1")) {
                return Ok(());
            }
        }
        bail!("north1 has no replicas")
    }

    /// Gives each node a fixed port for the next `up`, and returns their endpoints on the host.
    pub(super) fn choose_ports(&mut self, first: u16) -> Result<Vec<String>> {
        // Outgoing connections do not take these ports.
        let free = (first..20_000).filter(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok());
        let mut endpoints = Vec::new();
        for (prefix, port) in ["", "NORTH2_", "NORTH3_", "SOUTH_", "SOUTH2_"].iter().zip(free) {
            self.run(&format!("export {prefix}CQL_PORT={port}"), "")?;
            endpoints.push(format!("127.0.0.1:{port}"));
        }
        Ok(endpoints)
    }

    /// Returns a path in the reader's checkout.
    pub(super) fn path(&self, path: &str) -> PathBuf {
        self.checkout.path().join(path)
    }

    /// Runs the blocks under a heading. The command before a `text` block is repeated until it
    /// prints those lines.
    pub(super) fn follow(&mut self, heading: &str) -> Result<()> {
        let page = fs::read_to_string(place::repository().join(PAGE))?.replace("alice", &self.key);
        let section =
            page.split("\n#").find(|it| it.trim_start_matches(['#', ' ']).starts_with(heading));
        let section = section.with_context(|| format!("{PAGE} has no section {heading}"))?;
        let mut last = (String::new(), String::new());
        for block in section.split("```").skip(1).step_by(2) {
            match block.split_once('\n') {
                Some(("sh", lines)) => {
                    for line in command_lines(lines) {
                        let output = self.run(&line, "")?;
                        last = (line, output);
                    }
                }
                Some(("sql", input)) => {
                    fs::write(self.path("docker/files/page.cql"), input)?;
                    // Without a terminal, the shell would print its output for scripts.
                    let shell = format!("stty cols 200 rows 50; {SHELL} -f page.cql");
                    let line = format!("script --quiet --return --command '{shell}' /dev/null");
                    let output = self.run(&line, "")?;
                    last = (line, output);
                }
                Some(("text", expected)) if shows(&last.1, expected) => {}
                Some(("text", expected)) => {
                    wait::until_ok(expected, Duration::from_mins(2), || {
                        let output = self.run(&last.0, "")?;
                        ensure!(shows(&output, expected), "{output}");
                        Ok(())
                    })?;
                }
                _ => bail!("cannot run {block}"),
            }
        }
        Ok(())
    }

    /// Runs a command after the earlier `cd` and `export` commands, and waits for started nodes.
    pub(super) fn run(&mut self, command: &str, input: &str) -> Result<String> {
        let earlier = self.commands.iter().map(String::as_str);
        let earlier = earlier.filter(|it| it.starts_with("cd ") || it.starts_with("export "));
        let script = earlier.chain([command]).collect::<Vec<_>>().join(" && ");
        let output = self.compose.script(self.checkout.path(), &script, input)?;
        if command.contains(" compose up ") || command.contains(" compose start ") {
            self.compose.wait_healthy()?;
        }
        if let Some(stopped) = command.strip_prefix("docker compose stop ") {
            for node in NODES.into_iter().filter(|node| *node != stopped) {
                let address = self.compose.address(node)?;
                wait::until("the stop to be noticed", Duration::from_mins(1), || {
                    Ok(admin::states(address)?.into_values().find(|state| state == "down"))
                })?;
            }
        }
        self.commands.push(command.to_owned());
        Ok(output)
    }

    /// Checks that the README has Compose commands, and that all of them have run.
    pub(super) fn expect_readme_run(&self) -> Result<()> {
        let readme = Manual::read("README.md")?;
        let commands: Vec<_> = readme.commands().filter(|it| it.contains("docker")).collect();
        let have_run = commands.iter().all(|it| self.commands.contains(it));
        ensure!(!commands.is_empty() && have_run, "the README has {commands:#?}");
        Ok(())
    }
}

/// Whether `output` has each expected line. Addresses, column widths, the order, the origins of
/// writes, and the roles of `north2` and `north3` may differ.
fn shows(output: &str, expected: &str) -> bool {
    let words = |line: &str| -> Vec<String> {
        let is_address = |word: &str| word.trim_matches(['(', ')']).parse::<IpAddr>().is_ok();
        let varies = |word: &&str| word.starts_with("--") || is_address(word);
        let line = plain(line).replace("north3", "north2");
        let line = line.split(", written").next().unwrap_or_default();
        line.split_whitespace().filter(|word| !varies(word)).map(str::to_owned).collect()
    };
    let mut lines = expected.lines().map(words).filter(|line| !line.is_empty());
    lines.all(|wanted| output.lines().any(|line| words(line) == wanted))
}
