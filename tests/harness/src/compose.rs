//! Runs the five nodes of `docker/compose.yaml` on Docker, in one Compose project per test.
//!
//! Invariant: no container outlives its [`Compose`], and no node contacts an address outside of the
//! project's network. The network is kept when containers change addresses, so stale addresses
//! still point into it.

use std::collections::BTreeMap;
use std::fs;
use std::net::IpAddr;
use std::path::Path;
use std::process::{Command, Output};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use crate::{admin, place, wait};

/// The nodes by name, those of the first data center first.
pub const NODES: [&str; 5] = ["north1", "north2", "north3", "south1", "south2"];

/// The image that the tests build from the binary under test.
pub const IMAGE: &str = "starling:under-test";
/// Environment variable that names a different image to test.
const OTHER_IMAGE: &str = "CONTAINER_IMAGE";
/// The image built from Debian's Prometheus.
pub const PROMETHEUS: &str = "prometheus:under-test";

/// Timeout for one Docker operation.
const LIMIT: Duration = Duration::from_mins(2);

/// Five nodes in containers.
#[derive(Debug)]
pub struct Compose {
    project: String,
    /// The Compose files, by their paths in the repository.
    files: Vec<&'static str>,
    environment: BTreeMap<&'static str, String>,
    /// Containers that are not members of the cluster.
    strangers: Vec<String>,
}

/// Whether Docker and Compose are available.
pub fn is_there() -> bool {
    let answers = |words: &[&str]| {
        let asked = Command::new(words[0]).args(&words[1..]).output();
        asked.is_ok_and(|answer| answer.status.success())
    };
    answers(&["docker", "info"]) && answers(&composer(&["version"]))
}

/// Returns the command line for `docker compose`, or for the older `docker-compose`.
fn composer<'a>(words: &[&'a str]) -> Vec<&'a str> {
    let is_plugin = Command::new("docker").args(["compose", "version"]).output();
    let is_plugin = is_plugin.is_ok_and(|answer| answer.status.success());
    let program: &[&str] = if is_plugin { &["docker", "compose"] } else { &["docker-compose"] };
    [program, words].concat()
}

fn run(words: &[&str], environment: &BTreeMap<&str, String>) -> Result<String> {
    let mut command = Command::new(words[0]);
    command.args(&words[1..]).envs(environment);
    let Output { status, stdout, stderr } = command.output()?;
    let errors = String::from_utf8_lossy(&stderr);
    ensure!(status.success(), "{} ended with {status}: {errors}", words.join(" "));
    Ok(String::from_utf8(stdout)?)
}

fn docker(words: &[&str]) -> Result<String> {
    run(&[&["docker"], words].concat(), &BTreeMap::new())
}

/// Builds or tags [`IMAGE`], once for all tests of a run.
fn build_image() -> Result<()> {
    let _one_at_a_time = place::lock("image")?;
    let marker = place::shared()?.join("image-run");
    let this_run = std::env::var_os("NEXTEST_RUN_ID").unwrap_or_default().into_encoded_bytes();
    if !this_run.is_empty() && fs::read(&marker).is_ok_and(|built| built == this_run) {
        return Ok(());
    }
    let (script, program) = (place::repository().join("docker/image"), place::binary()?);
    match std::env::var_os(OTHER_IMAGE) {
        Some(other) => docker(&["tag", &other.to_string_lossy(), IMAGE])?,
        None => {
            run(&[&script.to_string_lossy(), &program.to_string_lossy(), IMAGE], &BTreeMap::new())?
        }
    };
    Ok(fs::write(marker, this_run)?)
}

impl Compose {
    /// Builds the image of the binary under test and creates a project without containers.
    pub fn new(name: &str) -> Result<Self> {
        build_image()?;
        // Let Docker choose the ports, because several projects may run at once.
        let environment = [
            ("STARLING_IMAGE", IMAGE),
            ("CQL_PORT", "0"),
            ("ADMIN_PORT", "0"),
            ("SOUTH_CQL_PORT", "0"),
            ("SOUTH_ADMIN_PORT", "0"),
            ("PROMETHEUS_IMAGE", PROMETHEUS),
            ("PROMETHEUS_PORT", "0"),
            ("GRAFANA_PORT", "0"),
        ];
        let environment = environment.map(|(name, value)| (name, value.to_owned())).into();
        let project = format!("starling-{name}-{}", std::process::id());
        Ok(Self { project, files: vec!["docker/compose.yaml"], environment, strangers: Vec::new() })
    }

    /// Adds the Compose file that turns on TLS and login.
    #[must_use]
    pub fn secured(mut self) -> Self {
        self.files.push("docker/compose.secure.yaml");
        self
    }

    /// Runs `compose` with these arguments and returns its output.
    pub fn run(&self, words: &[&str]) -> Result<String> {
        let files: Vec<_> = self.files.iter().map(|file| place::repository().join(file)).collect();
        let mut options = vec!["--project-name", &self.project];
        for file in &files {
            options.extend(["--file", file.to_str().context("the path is not UTF-8")?]);
        }
        run(&composer(&[&options, words].concat()), &self.environment)
    }

    /// Runs a shell script in `directory`, in which `docker compose` acts on this project and has no
    /// terminal. Returns its output.
    pub fn script(&self, directory: &Path, script: &str, input: &str) -> Result<String> {
        let program = composer(&["--project-name", &self.project]).join(" ");
        let script = script.replace(" exec -T ", " exec ").replace(" exec ", " exec -T ");
        let script = script.replace("docker_default", &self.network());
        let script = format!("printf %s \"$0\" | ({})", script.replace("docker compose", &program));
        let mut command = Command::new("sh");
        command.args(["-c", &script, input]).current_dir(directory).envs(&self.environment);
        let outcome = wait::run(&mut command, 3 * LIMIT)?;
        ensure!(outcome.status.success(), "{script} with {input:?}: {outcome:?}");
        Ok(outcome.stdout)
    }

    /// Starts all nodes and waits until Docker reports them healthy.
    pub fn up(&self) -> Result<()> {
        self.run(&[&["up", "--detach", "--no-build"][..], &NODES].concat())?;
        self.wait_healthy()
    }

    /// Removes all containers and their volumes.
    pub fn clear(&self) -> Result<()> {
        self.run(&["--profile", "observe", "down", "--volumes", "--timeout", "5"]).map(drop)
    }

    /// Runs `nodes` extra nodes, using only `--scale`.
    pub fn scale(&self, nodes: usize) -> Result<()> {
        let scale = format!("node={nodes}");
        self.run(&["up", "--detach", "--no-build", "--scale", &scale]).map(drop)
    }

    /// Waits until Docker reports all nodes healthy.
    pub fn wait_healthy(&self) -> Result<()> {
        wait::until("five healthy containers", LIMIT, || {
            let is_healthy = |node| {
                self.inspect(node, "{{.State.Health.Status}}").is_ok_and(|it| it == "healthy")
            };
            Ok(NODES.into_iter().all(is_healthy).then_some(()))
        })
    }

    /// Polls the nodes directly until all are ready. Docker's health checks are infrequent.
    pub fn wait_ready(&self) -> Result<()> {
        wait::until("five nodes to be ready", LIMIT, || {
            let are_ready = NODES.iter().all(|node| self.address(node).is_ok_and(admin::is_ready));
            Ok(are_ready.then_some(()))
        })
    }

    /// Returns the id of a node's container.
    pub fn container(&self, node: &str) -> Result<String> {
        // Compose itself takes up to a second of CPU time to answer this.
        let label = |name, value| format!("--filter=label=com.docker.compose.{name}={value}");
        let (project, service) = (label("project", self.project.as_str()), label("service", node));
        let id = docker(&["ps", "--all", "--quiet", &project, &service])?;
        let id = id.trim();
        ensure!(!id.is_empty(), "{node} has no container");
        Ok(id.to_owned())
    }

    /// Runs `docker inspect` on a node's container, with the format template `what`.
    pub fn inspect(&self, node: &str, what: &str) -> Result<String> {
        Ok(docker(&["inspect", "--format", what, &self.container(node)?])?.trim().to_owned())
    }

    /// The address of a node on the network of the project.
    pub fn address(&self, node: &str) -> Result<IpAddr> {
        let what = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}";
        let address = self.inspect(node, what)?;
        address.parse().with_context(|| format!("{node} has the address {address:?}"))
    }

    /// Runs a Docker command such as `kill`, `pause` or `start` on the nodes' containers.
    pub fn act(&self, act: &str, nodes: &[&str]) -> Result<()> {
        for node in nodes {
            docker(&[act, &self.container(node)?])?;
        }
        Ok(())
    }

    /// Takes a node off its network.
    pub fn disconnect(&self, node: &str) -> Result<()> {
        docker(&["network", "disconnect", &self.network(), &self.container(node)?]).map(drop)
    }

    /// Reconnects a node, possibly at a different address.
    pub fn connect(&self, node: &str) -> Result<()> {
        let (network, container) = (self.network(), self.container(node)?);
        docker(&["network", "connect", "--alias", node, &network, &container]).map(drop)
    }

    /// Moves a running node to a new address, and gives the old one to a node of another cluster.
    pub fn move_one(&mut self, node: &str) -> Result<()> {
        let before = self.address(node)?;
        self.disconnect(node)?;
        self.start_stranger()?;
        self.connect(node)?;
        ensure!(self.address(node)? != before, "{node} has its old address");
        Ok(())
    }

    fn network(&self) -> String {
        format!("{}_default", self.project)
    }

    /// Recreates all containers on their volumes, and gives their old addresses to nodes of another
    /// cluster.
    pub fn move_all(&mut self) -> Result<()> {
        self.run(&["rm", "--stop", "--force"])?;
        for _ in NODES {
            self.start_stranger()?;
        }
        self.run(&[&["up", "--detach", "--no-build"][..], &NODES].concat())?;
        self.wait_ready()
    }

    /// Starts a node of another cluster at the first free address.
    fn start_stranger(&mut self) -> Result<()> {
        let name = format!("{}-stranger{}", self.project, self.strangers.len());
        let network = self.network();
        let run = ["run", "--detach", "--rm", "--name", &name, "--network", &network];
        let settings = ["STARLING_LISTEN__ADVERTISE=eth0", "STARLING_CLUSTER__NAME=strangers"];
        let settings = settings.map(|setting| ["--env", setting]).concat();
        docker(&[&run[..], &settings, &[IMAGE, "serve", "--insecure"]].concat())?;
        self.strangers.push(name);
        Ok(())
    }

    /// The size of the nodes' image, in bytes.
    pub fn image_bytes() -> Result<u64> {
        Ok(docker(&["image", "inspect", "--format", "{{.Size}}", IMAGE])?.trim().parse()?)
    }

    /// Returns a node's log.
    pub fn log(&self, node: &str) -> Result<String> {
        let output = Command::new("docker").args(["logs", &self.container(node)?]).output()?;
        Ok(String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
    }
}

impl Drop for Compose {
    fn drop(&mut self) {
        let strangers: Vec<&str> = self.strangers.iter().map(String::as_str).collect();
        if !strangers.is_empty() {
            // They may have exited already.
            let _ = docker(&[&["rm", "--force", "--volumes"], strangers.as_slice()].concat());
        }
        if let Err(error) = self.clear() {
            eprintln!("containers of {} may be left: {error:#}", self.project);
        }
    }
}
