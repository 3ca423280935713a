//! README's Python program and the unchanged web shop, on each of the three ways to try Starling.

use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::cluster::{settle, settle_true};
use harness::compose::{Compose, NODES};
use harness::manual::examples;
use harness::place::{self, Network};
use harness::python::{DRIVER, Python};
use harness::{admin, commands, wait};

use super::page::Reader;
use super::published::start_test_container;
use super::{agent, require_engine, wait_members};
use crate::python_outages::LIBRARIES;
use crate::readme::here;

/// So many carts are spread over all replica sets.
const CARTS: usize = 30;

#[test]
fn one_application_runs_everywhere_and_outlives_each_data_center() -> Result<()> {
    require_engine()?;
    let compose = Compose::new("application")?;
    let home = place::scratch("application")?;

    let network = Network::take()?;
    let host = network.address(0).to_string();
    let mut playground = Command::new(place::binary()?);
    playground.args(["playground", "--listen", &host]).env("HOME", home.path());
    // The playground stops its nodes at the end of its input, and thus also after a failure.
    let mut playground = playground.stdin(Stdio::piped()).spawn()?;
    settle_true(
        "the playground",
        || Ok((0..3).all(|node| admin::is_ready(network.address(node)))),
    )?;
    define_as_readme(&host)?;
    run_both(&host)?;
    ensure!(playground.wait()?.success());

    let (container, endpoint) = start_test_container(home.path())?;
    run_both(&endpoint)?;
    drop(container);

    let mut reader = Reader::new(&compose)?;
    let endpoints = reader.choose_ports(19_542)?;
    reader.run("cd docker", "")?;
    reader.run("docker compose up --detach", "")?;
    wait_members(&compose, NODES.len())?;
    let north = &endpoints[0];
    let south = &endpoints[3];
    define_as_readme(north)?;
    let hosts = format!("{north},{south}");
    let mut shop = run_both(&hosts)?;
    let mut items = vec!["tea".to_owned()];
    for (stopped, live) in [(&NODES[..3], south), (&NODES[3..], north)] {
        let added = ["stopped", "restarted", "started"].map(|it| format!("{}-{it}", stopped[0]));
        compose.act("stop", stopped)?;
        shop.add(&added[0])?;
        drop(shop);
        shop = Shop::start(&hosts)?;
        shop.add(&added[1])?;
        run_readme(live)?;
        compose.act("start", stopped)?;
        wait_members(&compose, NODES.len())?;
        shop.add(&added[2])?;
        items.extend(added);
    }
    settle("all additions", || shop.expect(&items))
}

/// The shop under gunicorn.
struct Shop {
    server: Child,
    url: String,
}

impl Shop {
    fn start(hosts: &str) -> Result<Self> {
        // Requests wait at this socket until the shop has started, and fail if it exits.
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let url = format!("http://{}", listener.local_addr()?);
        let mut gunicorn = python("gunicorn")?;
        gunicorn.args(["--preload", "--workers=2", "--bind=fd://0", "--no-control-socket"]);
        gunicorn.arg("shop:app").env("SHOP_HOSTS", hosts).stdin(OwnedFd::from(listener));
        Ok(Self { server: gunicorn.spawn()?, url })
    }

    /// Adds an item to each cart.
    fn add(&self, item: &str) -> Result<()> {
        for cart in 0..CARTS {
            let sent = agent().post(format!("{}/{cart}/add", self.url)).send_form([("item", item)]);
            sent.with_context(|| format!("cannot add {item} to cart {cart}"))?;
        }
        Ok(())
    }

    /// Checks that each cart has these items.
    fn expect(&self, items: &[String]) -> Result<()> {
        for cart in 0..CARTS {
            let mut response = agent().get(format!("{}/{cart}/", self.url)).call()?;
            let page = response.body_mut().read_to_string()?;
            ensure!(items.iter().all(|item| page.contains(&format!("<li>{item} "))), "{page}");
        }
        Ok(())
    }
}

impl Drop for Shop {
    fn drop(&mut self) {
        // SIGKILL would leave the workers running.
        let _ = Command::new("kill").arg(self.server.id().to_string()).status();
        let _ = self.server.wait();
    }
}

fn define_as_readme(host: &str) -> Result<()> {
    commands::succeed(&["shell", host, "-e", &examples::readme_statements()?]).map(drop)
}

/// Runs README's program, and starts the shop with tea in each cart.
fn run_both(hosts: &str) -> Result<Shop> {
    hosts.split(',').try_for_each(run_readme)?;
    let shop = Shop::start(hosts)?;
    shop.add("tea")?;
    shop.expect(&["tea".to_owned()])?;
    Ok(shop)
}

fn run_readme(host: &str) -> Result<()> {
    let program = here("README.md", "python", host)?;
    let output = wait::output(python("python")?.args(["-c", &program]), Duration::from_mins(1))?;
    // The program's last comment shows its output.
    assert_eq!(program.rsplit("# ").next(), Some(output.as_str()));
    Ok(())
}

/// Returns a program that finds the checkout's package and its shop.
fn python(program: &str) -> Result<Command> {
    let package = place::repository().join("driver/python");
    let mut command = Python::with(&format!("{DRIVER} {LIBRARIES}"))?.command(program);
    command.current_dir(package.join("examples")).env("PYTHONPATH", package);
    command.env("PYTHONDONTWRITEBYTECODE", "1");
    Ok(command)
}
