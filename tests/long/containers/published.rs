//! Drivers on the host that use only published ports: of one node, and of all five.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::cluster::settle;
use harness::compose::{Compose, IMAGE, NODES};
use harness::manual::{command_lines, examples};
use harness::python::{DRIVER, Python};
use harness::{commands, place};
use scylla::client::session_builder::SessionBuilder;
use serde_json::json;
use tokio::runtime::Runtime;

use super::backup::{Container, output};
use super::page::{PAGE, Reader, SHELL};
use super::require_engine;

const LIMIT: Duration = Duration::from_mins(3);

const SCHEMA: &str = "CREATE KEYSPACE app; CREATE TABLE app.t (k text PRIMARY KEY); \
                      INSERT INTO app.t (k) VALUES ('tea');";

#[test]
fn docker_run_and_testcontainers_give_a_database_with_a_schema_on_any_port() -> Result<()> {
    require_engine()?;
    let _image = Compose::new("single")?;
    let project = place::scratch("single")?;
    let (_container, published) = start_test_container(project.path())?;
    // Unlike the Python driver, this one dials the address that the node advertises.
    Runtime::new()?.block_on(async {
        let session = SessionBuilder::new().known_node(&published).build().await?;
        anyhow::Ok(session.query_unpaged("SELECT k FROM app.t", ()).await?)
    })?;

    let python = Python::with(&format!("{DRIVER} testcontainers==4.15.0"))?;
    let arguments = [IMAGE.to_owned(), project.path().join("schema").display().to_string()];
    let result = python.run("container_fixture.py", &arguments, LIMIT)?;
    assert_eq!(result["keys"], json!(["tea"]));
    eprintln!("from Testcontainers' start to the first row: {} s", result["seconds"]);
    Ok(())
}

/// Starts the page's test container in `project`, with the page's schema and [`SCHEMA`]. Returns
/// its endpoint too.
pub(super) fn start_test_container(project: &Path) -> Result<(Container, String)> {
    let schema = project.join("schema");
    fs::create_dir(&schema)?;
    fs::write(schema.join("shop.cql"), examples::code(PAGE, "sql")?.remove(0) + SCHEMA)?;
    for path in [schema.join("shop.cql"), schema] {
        fs::set_permissions(path, Permissions::from_mode(0o755))?;
    }
    let commands = command_lines(&examples::code(PAGE, "sh")?.concat());
    let run = commands.iter().find(|line| line.starts_with("docker run")).context("no command")?;
    let run = run.replace(":9042:", "::").replace(" starling ", &format!(" {IMAGE} "));
    let id = output(Command::new("sh").args(["-c", &run]).current_dir(project))?;
    let container = Container(id.trim().to_owned());
    let published = output(Command::new("docker").args(["port", &container.0, "9042"]))?;
    let select = ["shell", published.trim(), "-e", "SELECT k FROM app.t"];
    ensure!(settle("the port to open", || commands::succeed(&select))?.contains("tea"));
    Ok((container, published.trim().to_owned()))
}

/// Adds `compose.host.yaml` to the running cluster, and reaches each node through its own port.
pub(super) fn reach_all_nodes(reader: &mut Reader<'_>) -> Result<()> {
    let endpoints = reader.choose_ports(19_042)?;
    let first_port = endpoints[0].replace("127.0.0.1:", "");
    reader.follow("Ports")?;
    let python = Python::with(DRIVER)?;
    settle("the Python driver to reach all nodes", || {
        let reached = python.run("each_node.py", std::slice::from_ref(&first_port), LIMIT)?;
        ensure!(reached == json!(endpoints), "{reached}");
        Ok(())
    })?;

    let runtime = Runtime::new()?;
    let session = runtime.block_on(driver::Session::builder().contact(&endpoints[0]).connect())?;
    let mut reached = BTreeSet::new();
    settle("the Rust driver to reach all nodes", || {
        let answer = runtime.block_on(session.execute("SELECT host_id FROM system.local"))?;
        reached.extend(answer.rows[0].raw(0).cloned());
        ensure!(reached.len() == NODES.len(), "{} nodes", reached.len());
        Ok(())
    })?;

    fs::write(reader.path("docker/files/carts.cql"), "SELECT * FROM shop.carts;")?;
    let carts = reader.run(&format!("{SHELL} -f carts.cql"), "")?;
    ensure!(carts.contains("tea"), "{carts}");
    let status = reader.run(&format!("{SHELL} status cluster"), "")?;
    ensure!(status.contains("north1"), "{status}");
    Ok(())
}
