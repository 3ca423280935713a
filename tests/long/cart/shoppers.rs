//! The processes that fill and empty the cart.

use std::io::{BufRead as _, BufReader};
use std::net::IpAddr;
use std::process::{Command, Stdio};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::{Process, TestRng};

/// Exit timeout. A shopper finishes its current update, which may take eight attempts of one server
/// timeout each.
const END_LIMIT: Duration = Duration::from_mins(2);

/// Running shoppers. They exit when their stdin closes, so none outlives this process.
pub(crate) struct Shoppers(Vec<Shopper>);

struct Shopper {
    process: Process,
    said: JoinHandle<Vec<String>>,
}

impl Shoppers {
    /// Starts `count` shoppers.
    pub(crate) fn start(count: usize, nodes: &[IpAddr], chance: &mut TestRng) -> Result<Self> {
        let mut shoppers = Self(Vec::new());
        for _ in 0..count {
            shoppers.add(Command::new(env!("CARGO_BIN_EXE_shopper")), nodes, chance)?;
        }
        Ok(shoppers)
    }

    /// Starts a program that takes the arguments of a shopper.
    pub(crate) fn add(
        &mut self,
        command: Command,
        nodes: &[IpAddr],
        chance: &mut TestRng,
    ) -> Result<()> {
        self.0.push(Shopper::start(command, self.0.len(), nodes, chance.below(usize::MAX))?);
        Ok(())
    }

    /// Stops the shoppers and returns their output, concatenated.
    pub(crate) fn stop(mut self) -> Result<Vec<String>> {
        for shopper in &mut self.0 {
            drop(shopper.process.stdin.take());
        }
        let mut said = Vec::new();
        for mut shopper in self.0 {
            let status = shopper.process.wait_end(END_LIMIT)?;
            ensure!(status.success(), "a shopper ended with {status}");
            said.extend(shopper.said.join().expect("a reader does not panic"));
        }
        Ok(said)
    }
}

impl Shopper {
    #[expect(clippy::disallowed_methods, reason = "one background thread per pipe")]
    fn start(mut command: Command, number: usize, nodes: &[IpAddr], seed: usize) -> Result<Self> {
        command.arg(format!("s{number}")).arg(seed.to_string());
        // Each shopper contacts a different node first.
        let hosts = nodes.iter().cycle().skip(number % nodes.len()).take(nodes.len());
        command.args(hosts.map(ToString::to_string));
        let mut process = Process(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?);
        let stdout = process.stdout.take().context("stdout is piped")?;
        let said =
            thread::spawn(move || BufReader::new(stdout).lines().map_while(Result::ok).collect());
        Ok(Self { process, said })
    }
}
