//! Runs the examples in the README.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use starling_tests::commands::{rows, succeed};
use starling_tests::manual::examples;
use starling_tests::python::{self, Python};
use starling_tests::{Cluster, place, wait};

/// Timeout of an example program.
const LIMIT: Duration = Duration::from_mins(1);
/// Timeout for a cold build of a crate that uses the driver.
const BUILD_LIMIT: Duration = Duration::from_mins(9);

/// A cluster with the tables of the tour.
fn shop(name: &str) -> Result<Cluster> {
    let cluster = Cluster::builder(name).start()?;
    cluster.define(&[
        "CREATE KEYSPACE shop WITH replication = \
         {'class': 'SimpleStrategy', 'replication_factor': 3}",
        "CREATE TABLE shop.carts (who text PRIMARY KEY, items set<text>)",
    ])?;
    Ok(cluster)
}

#[test]
fn the_tour_makes_a_conflict_and_resolves_it() -> Result<()> {
    let cluster = Cluster::builder("tour").start()?;
    let host = cluster.addresses()[0].to_string();
    let directory = place::scratch("tour")?;
    let script = directory.path().join("tour.cql");
    fs::write(&script, examples::code("README.md", "sql")?.first().context("README has a tour")?)?;
    let script = script.to_str().context("the name is not UTF-8")?;
    let stdout = succeed(&["shell", &host, "-f", script, "--format", "json"])?;

    let items = rows(&stdout, "items");
    ensure!(items.len() == 3, "two siblings, then one row: {stdout}");
    let mut siblings = items[..2].to_vec();
    siblings.sort_by_key(Value::to_string);
    assert_eq!(siblings, [serde_json::json!(["milk"]), serde_json::json!(["tea"])]);
    assert_eq!(items[2], serde_json::json!(["milk", "tea"]));
    cluster.finish()
}

#[test]
fn an_application_connects_as_readme_says_in_python_and_in_rust() -> Result<()> {
    let cluster = shop("connect")?;
    let host = cluster.addresses()[0].to_string();
    let mut client = cluster.nodes()[0].client()?;
    client.run("INSERT INTO shop.carts (who, items) VALUES ('alice', {'tea'})")?;
    client.run("INSERT INTO shop.carts (who, items) VALUES ('alice', {'milk'})")?;
    let items = "SELECT items FROM shop.carts WHERE who = 'alice'";
    let carts =
        || anyhow::Ok(rows(&succeed(&["shell", &host, "-e", items, "--format", "json"])?, "items"));

    let python = Python::with(python::DRIVER)?;
    let [plain, siblings]: [String; 2] = here("python", &host)?;
    let seen = "SELECT seen FROM shop.visits WHERE page = '/'";
    let seen =
        || anyhow::Ok(rows(&succeed(&["shell", &host, "-e", seen, "--format", "json"])?, "seen"));
    printed(python.command("python").args(["-c", &plain]), LIMIT)?;
    assert_eq!(seen()?, [serde_json::json!(2)]);
    printed(python.command("python").args(["-c", &siblings]), LIMIT)?;
    assert_eq!(carts()?, [serde_json::json!(["bread", "milk", "tea"])], "the siblings are merged");

    let [plain, siblings] = here("rust", &host)?;
    let place = place::scratch("connect")?;
    // The driver re-exports `scylla`, which an application would depend on directly.
    let plain = format!("use starling_driver::scylla;\n{plain}");
    make_crate(place.path(), &[("plain", &plain), ("siblings", &siblings)])?;
    for name in ["plain", "siblings"] {
        printed(cargo(place.path())?.args(["run", "--bin", name]), BUILD_LIMIT)?;
    }
    assert_eq!(carts()?, [serde_json::json!(["bread", "butter", "milk", "tea"])]);
    assert_eq!(seen()?, [serde_json::json!(3)]);
    cluster.finish()
}

/// Returns the README's two programs in one language, pointed at this cluster.
fn here(language: &str, host: &str) -> Result<[String; 2]> {
    let programs = examples::code("README.md", language)?;
    let programs: Vec<_> = programs.iter().map(|it| it.replace("127.0.0.1", host)).collect();
    programs.try_into().map_err(|all: Vec<_>| anyhow::anyhow!("{} programs", all.len()))
}

/// Runs a program that must succeed, and returns its stdout.
fn printed(command: &mut Command, limit: Duration) -> Result<String> {
    let outcome = wait::run(command, limit)?;
    ensure!(outcome.status.success(), "{command:?}: {}\n{}", outcome.status, outcome.stderr);
    Ok(outcome.stdout)
}

/// Creates a crate outside of this workspace. Like an application, it depends on the driver by
/// repository URL, so it builds the last commit.
fn make_crate(place: &Path, programs: &[(&str, &String)]) -> Result<()> {
    let repository = place::repository().canonicalize()?;
    let manifest = format!(
        "[package]\nname = \"outside\"\nversion = \"0.1.0\"\nedition = \"2024\"\n\n[workspace]\n\n\
         [dependencies]\nstarling-driver = {{ git = \"file://{}\" }}\n\
         tokio = {{ version = \"1\", features = [\"macros\", \"rt-multi-thread\"] }}\n",
        repository.display()
    );
    fs::write(place.join("Cargo.toml"), manifest)?;
    // Reuse the lock file, so that no new dependency is downloaded.
    fs::copy(repository.join("Cargo.lock"), place.join("Cargo.lock"))?;
    fs::create_dir_all(place.join("src/bin"))?;
    for (name, text) in programs {
        fs::write(place.join(format!("src/bin/{name}.rs")), text)?;
    }
    Ok(())
}

/// Returns a Cargo command for that crate, with a target directory that outlives the test.
fn cargo(place: &Path) -> Result<Command> {
    let mut command = Command::new("cargo");
    command.current_dir(place).env("CARGO_TARGET_DIR", place::shared()?.join("outside"));
    Ok(command)
}
