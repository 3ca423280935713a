//! One real Cassandra node, as the source of an import.
//!
//! `CASSANDRA_START` is the absolute path of a script that starts it. Its arguments are a
//! directory, the number of nodes, the `commitlog_sync` mode and the heap size. The node listens on
//! `$NET.1`, and requires a login if `AUTH` is 1. The script prints the process id once the node
//! responds.
//!
//! `tests/runnable` leaves out the tests with `from_cassandra` in their names if that script or
//! Java is missing.

use std::net::{IpAddr, TcpStream};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use driver::Session;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::place::{self, CQL_PORT, Network};
use crate::{Client, wait};

/// The script itself waits for three minutes.
const START_LIMIT: Duration = Duration::from_mins(5);

/// The features that Cassandra disables by default.
const FEATURES: [&str; 4] =
    ["dynamic_data_masking", "materialized_views", "sasi_indexes", "user_defined_functions"];

/// The timeouts that a garbage collection on a busy machine can exceed.
const TIMEOUTS: [&str; 3] = ["range_request", "read_request", "write_request"];

/// Whether `make prove-import` runs the tests, and compares times.
pub fn is_measured() -> bool {
    std::env::var_os("IMPORT_ROWS").is_some()
}

/// A running node. It is killed when this value is dropped.
#[derive(Debug)]
pub struct Cassandra {
    process: Pid,
    is_secured: bool,
    network: Network,
    _home: TempDir,
}

impl Cassandra {
    /// The superuser of a secured node.
    pub const USER: &str = "cassandra";
    /// Its password.
    pub const PASSWORD: &str = "cassandra";
    /// The most tombstones that a read may pass. The default of 100 000 would make tests slow.
    pub const TOMBSTONES_MAX: usize = 3_000;

    /// Starts a node that needs no login.
    pub fn start() -> Result<Self> {
        Self::launch(false)
    }

    /// Starts a node with passwords and permissions.
    pub fn start_secured() -> Result<Self> {
        Self::launch(true)
    }

    /// The address, on which the node has the standard ports.
    pub fn address(&self) -> IpAddr {
        self.network.address(0)
    }

    /// The id of the node's process.
    pub fn process_id(&self) -> i32 {
        self.process.as_raw_nonzero().get()
    }

    /// Returns a connection with all rights.
    pub fn client(&self) -> Result<Client> {
        if self.is_secured {
            Client::log_in(self.address(), Self::USER, Self::PASSWORD)
        } else {
            Client::connect(self.address())
        }
    }

    /// Returns a session with all rights.
    pub async fn session(&self) -> Result<Session> {
        let builder = Session::builder().without_tables().contact(self.address().to_string());
        Ok(builder.user(Self::USER, Self::PASSWORD).connect().await?)
    }

    fn launch(is_secured: bool) -> Result<Self> {
        let (network, home) = (Network::take()?, place::scratch("cassandra")?);
        let features = FEATURES.map(|name| format!("-Dcassandra.settings.{name}_enabled=true"));
        let timeouts = TIMEOUTS.map(|name| format!("-Dcassandra.settings.{name}_timeout=25s"));
        // The optimizing compiler costs more time than it gains in a short test.
        let tier = if is_measured() { 4 } else { 1 };
        let options = format!(
            "-Dcassandra.skip_wait_for_gossip_to_settle=0 -Dcassandra.unsafesystem=true \
             -Dcassandra.config.allow_system_properties=true -XX:TieredStopAtLevel={tier} \
             -Dcassandra.settings.tombstone_failure_threshold={} {} {}",
            Self::TOMBSTONES_MAX,
            features.join(" "),
            timeouts.join(" ")
        );
        let script = std::env::var_os("CASSANDRA_START");
        let mut start = Command::new(script.context("CASSANDRA_START is not set")?);
        start.arg(home.path()).args(["1", "periodic", "1G"]).env("JAVA_TOOL_OPTIONS", options);
        start.env("NET", network.address(0).to_string().trim_end_matches(".1"));
        let outcome = wait::run(start.env("AUTH", if is_secured { "1" } else { "" }), START_LIMIT)?;
        ensure!(outcome.status.success(), "Cassandra did not start: {}", outcome.stderr);
        let process = outcome.stdout.trim().parse().ok().and_then(Pid::from_raw);
        let process = process.with_context(|| format!("no process id in {outcome:?}"))?;
        let node = Self { process, is_secured, network, _home: home };
        // Cassandra creates its superuser after it has opened its port.
        wait::until_ok("a connection to Cassandra", START_LIMIT, || node.client())?;
        Ok(node)
    }
}

impl Drop for Cassandra {
    fn drop(&mut self) {
        let _ = kill_process(self.process, Signal::KILL);
        // The node is not a child of this process, so only its port shows that it has ended.
        let is_closed = || Ok(TcpStream::connect((self.address(), CQL_PORT)).err());
        let _ = wait::until("Cassandra to end", Duration::from_secs(10), is_closed);
    }
}
