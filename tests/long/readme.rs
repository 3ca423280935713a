//! Runs the programs in the README.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::cluster::settle;
use harness::commands::{rows, succeed};
use harness::manual::examples;
use harness::python::Python;
use harness::{Cluster, Consistency, place, wait};

/// Timeout of an example program.
const LIMIT: Duration = Duration::from_mins(1);
/// Timeout for a cold build of a crate that uses the driver, while other tests share the cores.
const BUILD_LIMIT: Duration = Duration::from_mins(25);

#[test]
fn an_application_in_rust_connects_with_either_driver() -> Result<()> {
    let cluster = Cluster::builder("connect").start()?;
    let host = cluster.addresses()[0].to_string();
    let shell = |script: &str| succeed(&["shell", &host, "-e", script, "--format", "json"]);
    shell(&examples::readme_statements()?)?;

    let place = place::scratch("connect")?;
    // The driver re-exports `scylla`, which an application would depend on directly.
    let plain = here("docs/from-cassandra.md", "rust", &host)?;
    let plain = format!("use starling_driver::scylla;\n{plain}");
    let basket = here("README.md", "rust", &host)?;
    make_crate(place.path(), &[("plain", &plain), ("basket", &basket)])?;
    for name in ["plain", "basket"] {
        wait::output(cargo(place.path())?.args(["run", "--bin", name]), BUILD_LIMIT)?;
    }
    let items = shell("SELECT items FROM shop.baskets WHERE who = 'alice'")?;
    assert_eq!(rows(&items, "items"), [serde_json::json!(["butter"])]);
    let seen = shell("CONSISTENCY ALL; SELECT seen FROM shop.visits WHERE page = '/'")?;
    assert_eq!(rows(&seen, "seen"), [serde_json::json!(3)]);
    cluster.finish()
}

#[test]
fn the_baskets_stay_writable_while_their_replicas_are_down() -> Result<()> {
    let mut cluster = Cluster::builder("sloppy-carts").nodes(5).start()?;
    let script = examples::readme_statements()?;
    cluster
        .define(&script.lines().filter(|line| line.starts_with("CREATE")).collect::<Vec<_>>())?;
    let owners = cluster.replicas_of(b"alice")?;
    let outside = (0..5).find(|node| !owners.contains(node)).context("all are replicas")?;
    let host = cluster.addresses()[outside].to_string();
    let mut client = cluster.node(outside).client()?;
    let tea = "INSERT INTO shop.baskets (who, items) VALUES ('alice', {'tea'})";
    client.run_at(tea, Consistency::All)?;
    let in_python = here("README.md", "python", &host)?;
    let in_rust = here("README.md", "rust", &host)?;
    let (python, place) = (Python::with_starling()?, place::scratch("sloppy-carts")?);
    make_crate(place.path(), &[("sloppy", &in_rust)])?;
    for (down, live) in [(&owners[1..], 3), (&owners[..1], 2)] {
        down.iter().try_for_each(|node| cluster.node(*node).kill())?;
        cluster.wait_alive()?;
        let in_python = in_python.replace("bread", &format!("bread {live}"));
        wait::output(python.command("python").args(["-c", &in_python]), LIMIT)?;
        wait::output(cargo(place.path())?.args(["run", "--bin", "sloppy"]), BUILD_LIMIT)?;
    }
    cluster.bring_up_all()?;
    settle("all items", || {
        let rows = client.rows("SELECT items FROM shop.baskets WHERE who = 'alice'")?;
        let items = (0..rows.count()).map(|row| rows.text_set(row, "items"));
        let items: BTreeSet<_> = items.collect::<Result<Vec<_>>>()?.into_iter().flatten().collect();
        ensure!(items.iter().eq(["bread 2", "bread 3", "butter", "tea"]), "{items:?}");
        Ok(())
    })?;
    cluster.finish()
}

/// Returns a page's program in one language, pointed at this cluster.
pub(crate) fn here(page: &str, language: &str, host: &str) -> Result<String> {
    let program = examples::code(page, language)?.pop().context("the page has no program")?;
    Ok(program.replace("127.0.0.1", host))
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
    command.env("CARGO_PROFILE_DEV_DEBUG", "false").env("CARGO_INCREMENTAL", "0");
    Ok(command)
}
