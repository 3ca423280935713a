//! `docker/compose.secure.yaml`: one command starts a secured cluster.

use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::compose::{Compose, NODES};
use harness::{log, place, wait};

use super::page::{Reader, SHELL};
use super::require_engine;

const LIMIT: Duration = Duration::from_mins(1);

#[test]
fn the_secured_file_makes_one_secret_and_only_outsiders_need_a_password() -> Result<()> {
    require_engine()?;
    let compose = Compose::new("secured")?.secured();
    let inside = |command: &str| {
        let line = format!("exec -T north1 starling {command}");
        compose.run(&line.split(' ').collect::<Vec<_>>())
    };
    let mut reader = Reader::new(&compose)?;
    reader.run("cd docker", "")?;
    reader.follow("With TLS and login")?;
    let status = inside("secure status")?;
    ensure!(status.contains("the cluster is secured"), "{status}");
    ensure!(status.matches(":7000").count() == NODES.len(), "{status}");
    let roles = reader.run(SHELL, "LIST ROLES;")?;
    ensure!(roles.contains("admin"), "no shell");

    // The service runs again with every `up`.
    let before = inside("secret id")?;
    compose.run(&["run", "--rm", "-T", "secret"])?;
    assert_eq!(inside("secret id")?, before);

    let directory = place::scratch("secured")?;
    fs::copy(reader.path("docker/ca.pem"), directory.path().join("ca.pem"))?;
    fs::write(directory.path().join("password"), inside("secret password")?)?;
    let published = compose.run(&["port", "north1", "7080"])?;
    let status = |options: &str| {
        let mut command = Command::new(place::binary()?);
        command.current_dir(directory.path()).args(["status", "--host", published.trim()]);
        wait::run(command.args(options.split_whitespace()), LIMIT)
    };
    let anonymous = status("")?;
    ensure!(anonymous.stderr.contains("requires a login"), "{anonymous:?}");
    let admin = status("--ca ca.pem -u admin --password-file password")?;
    ensure!(admin.status.success(), "{admin:?}");

    // Nodes that start together may warn that the others are not there yet.
    let log = compose.log("north1")?;
    let alarms = log::unlisted(&log, &[]);
    ensure!(!alarms.iter().any(|it| it.contains("secret") || it.contains("secured")), "{log}");
    Ok(())
}
