//! The five nodes of `docker/compose.yaml` on a real engine, each test in a project of its own.
//!
//! Law: nothing outlives its [`Compose`], and nobody outside of the project's own network is asked: where
//! containers take other addresses the network stays, so that old ones lead nowhere else.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::process::{Command, Output};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use crate::{admin, place, wait};

/// The nodes by name, those of the first data center first.
pub const NODES: [&str; 5] = ["north1", "north2", "north3", "south1", "south2"];

/// The image that the tests make of the program under test.
const IMAGE: &str = "starling:under-test";
/// Names an image that is tested in its place.
const OTHER_IMAGE: &str = "CONTAINER_IMAGE";
/// That of Debian's Prometheus.
pub const PROMETHEUS: &str = "prometheus:under-test";

/// How long the engine may take for one thing.
const LIMIT: Duration = Duration::from_mins(2);

/// Five nodes in containers.
#[derive(Debug)]
pub struct Compose {
    project: String,
    environment: BTreeMap<&'static str, String>,
    /// Containers that are no nodes.
    strangers: Vec<String>,
}

/// Whether an engine answers on this machine, and has its `compose`.
pub fn is_there() -> bool {
    let answers = |words: &[&str]| {
        let asked = Command::new(words[0]).args(&words[1..]).output();
        asked.is_ok_and(|answer| answer.status.success())
    };
    answers(&["docker", "info"]) && answers(&composer(&["version"]))
}

/// `docker compose`, or the program that did the same before.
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

impl Compose {
    /// A project without containers, with the program under test as its image.
    pub fn new(name: &str) -> Result<Self> {
        // The layers are the same for every test, and the engine makes them once.
        let _one_at_a_time = place::lock("image")?;
        let (script, program) = (place::repository().join("docker/image"), place::binary()?);
        let other = std::env::var_os(OTHER_IMAGE);
        let words = match &other {
            Some(other) => vec![Some("docker"), Some("tag"), other.to_str(), Some(IMAGE)],
            None => vec![script.to_str(), program.to_str(), Some(IMAGE)],
        };
        let words: Option<Vec<&str>> = words.into_iter().collect();
        run(&words.context("a path is no text")?, &BTreeMap::new())?;
        // Ports that the engine chooses: several projects may run at once.
        let environment = [
            ("STARLING_IMAGE", IMAGE),
            ("CQL_PORT", "0"),
            ("ADMIN_PORT", "0"),
            ("PROMETHEUS_IMAGE", PROMETHEUS),
            ("PROMETHEUS_PORT", "0"),
            ("GRAFANA_PORT", "0"),
        ];
        let environment = environment.map(|(name, value)| (name, value.to_owned())).into();
        let project = format!("starling-{name}-{}", std::process::id());
        Ok(Self { project, environment, strangers: Vec::new() })
    }

    /// What `compose` says to these words.
    pub fn run(&self, words: &[&str]) -> Result<String> {
        let file = place::repository().join("docker/compose.yaml");
        let file = file.to_str().context("a path is no text")?;
        let all = [&["--project-name", &self.project, "--file", file], words].concat();
        run(&composer(&all), &self.environment)
    }

    /// Starts all nodes, and waits until the engine finds all of them healthy.
    pub fn up(&self) -> Result<()> {
        self.run(&[&["up", "--detach", "--no-build"][..], &NODES].concat())?;
        self.wait_healthy()
    }

    /// Removes all containers, with what they have on disk.
    pub fn clear(&self) -> Result<()> {
        self.run(&["--profile", "observe", "down", "--volumes", "--timeout", "5"]).map(drop)
    }

    /// Has so many nodes run beside the five, as `--scale` alone does it.
    pub fn scale(&self, nodes: usize) -> Result<()> {
        let scale = format!("node={nodes}");
        self.run(&["up", "--detach", "--no-build", "--scale", &scale]).map(drop)
    }

    /// Waits until the engine finds all nodes healthy.
    pub fn wait_healthy(&self) -> Result<()> {
        wait::until("five healthy containers", LIMIT, || {
            let states = NODES.map(|node| self.inspect(node, "{{.State.Health.Status}}"));
            let are_healthy = states.iter().all(|it| it.as_ref().is_ok_and(|it| it == "healthy"));
            Ok(are_healthy.then_some(()))
        })
    }

    /// Waits until all nodes say that they serve clients; the engine asks them only now and then.
    pub fn wait_ready(&self) -> Result<()> {
        wait::until("five nodes to be ready", LIMIT, || {
            let are_ready = NODES.iter().all(|node| self.address(node).is_ok_and(admin::is_ready));
            Ok(are_ready.then_some(()))
        })
    }

    /// The engine's name of a node's container.
    pub fn container(&self, node: &str) -> Result<String> {
        let id = self.run(&["ps", "--quiet", node])?;
        let id = id.trim();
        ensure!(!id.is_empty(), "{node} has no container");
        Ok(id.to_owned())
    }

    /// What the engine knows of a node's container; `what` is one of its templates.
    pub fn inspect(&self, node: &str, what: &str) -> Result<String> {
        Ok(docker(&["inspect", "--format", what, &self.container(node)?])?.trim().to_owned())
    }

    /// The address of a node on the network of the project.
    pub fn address(&self, node: &str) -> Result<IpAddr> {
        let what = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}";
        let address = self.inspect(node, what)?;
        address.parse().with_context(|| format!("{node} has the address {address:?}"))
    }

    /// Has the engine do something to the containers of nodes: `kill`, `pause`, `start`.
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

    /// Brings it back, at the same address or another one.
    pub fn connect(&self, node: &str) -> Result<()> {
        let (network, container) = (self.network(), self.container(node)?);
        docker(&["network", "connect", "--alias", node, &network, &container]).map(drop)
    }

    /// Takes a running node off its network and brings it back at another address, while a node of another
    /// cluster has the old one.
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

    /// Makes all containers again, on their old volumes, while nodes of another cluster have their old
    /// addresses.
    pub fn move_all(&mut self) -> Result<()> {
        self.run(&["rm", "--stop", "--force"])?;
        for _ in NODES {
            self.start_stranger()?;
        }
        self.run(&[&["up", "--detach", "--no-build"][..], &NODES].concat())?;
        self.wait_ready()
    }

    /// A node of another cluster, at the first address that is free.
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

    /// What a node has logged.
    pub fn log(&self, node: &str) -> Result<String> {
        let output = Command::new("docker").args(["logs", &self.container(node)?]).output()?;
        Ok(String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
    }
}

impl Drop for Compose {
    fn drop(&mut self) {
        let strangers: Vec<&str> = self.strangers.iter().map(String::as_str).collect();
        if !strangers.is_empty() {
            // They may have ended already.
            let _ = docker(&[&["rm", "--force", "--volumes"], strangers.as_slice()].concat());
        }
        if let Err(error) = self.clear() {
            eprintln!("containers of {} may be left: {error:#}", self.project);
        }
    }
}
