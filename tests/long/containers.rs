//! `docker/compose.yaml` on Docker: the image, and durability when containers are killed,
//! paused, disconnected or given new addresses.

mod application;
mod backup;
mod load;
mod page;
mod published;
mod secured;

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::cluster::wait_equal_at;
use harness::compose::{self, Compose, NODES};
use harness::python::Python;
use harness::{Client, Consistency, admin, place, wait};
use serde_json::Value;

use load::Load;
use page::{Reader, SHELL};

/// The limit for the shipped image, which `make prove-image` names in `CONTAINER_IMAGE`, and for
/// that of the program under test. That can be the published build, which inlines more code.
const SHIPPED_BYTES_MAX: u64 = 74_000_000;
const TESTED_BYTES_MAX: u64 = 85_000_000;

const DEFINITIONS: &[&str] = &[
    "CREATE KEYSPACE app WITH replication = \
     {'class': 'NetworkTopologyStrategy', 'north': 3, 'south': 2}",
    "CREATE TABLE app.t (k bigint PRIMARY KEY, v text)",
];

pub(crate) fn require_engine() -> Result<()> {
    ensure!(
        compose::is_there(),
        "no container engine responds; `make release-check` skips these tests then"
    );
    Ok(())
}

#[test]
fn the_image_is_small_works_as_its_page_says_and_stops_in_order_under_load() -> Result<()> {
    require_engine()?;
    let compose = Compose::new("image")?;
    let bytes = Compose::image_bytes()?;
    let is_shipped = std::env::var_os("CONTAINER_IMAGE").is_some();
    ensure!(
        bytes < if is_shipped { SHIPPED_BYTES_MAX } else { TESTED_BYTES_MAX },
        "the image has {bytes} bytes"
    );
    let mut reader = Reader::new(&compose)?;
    reader.follow("Five nodes")?;
    wait_members(&compose, NODES.len())?;
    reader.choose_key()?;
    reader.follow("Find the containers")?;
    reader.follow("Stop a node")?;
    wait::until_ok("the hint", Duration::from_mins(1), || {
        let hints = reader.run(SHELL, "SHOW HINTS;")?;
        ensure!(hints.replace(' ', "").contains("|down|1|"), "{hints}");
        Ok(())
    })?;
    let published = compose.run(&["port", "south1", "7080"])?;
    let status = get(&format!("http://{}/api/status", published.trim()))?;
    let members = status["members"].as_array().context("members")?;
    let names: BTreeSet<_> = members.iter().filter_map(|it| it["name"].as_str()).collect();
    assert_eq!(names, BTreeSet::from(NODES));
    reader.follow("Watch the handoff")?;
    wait_members(&compose, NODES.len())?;
    reader.follow("Partition the network")?;
    wait_members(&compose, NODES.len())?;
    reader.follow("Export and back up")?;
    let exported = std::fs::read_to_string(reader.path("docker/files/carts.csv"))?;
    ensure!(exported.contains("alice") && exported.contains("tea"), "{exported}");
    let restored = reader.run(SHELL, "SELECT * FROM restored.carts;")?;
    ensure!(restored.contains("tea"), "{restored}");
    let locked = compose.inspect("north2", "{{.Config.User}} {{.HostConfig.ReadonlyRootfs}}")?;
    assert_eq!(locked, "10001:10001 true");
    define(&compose)?;
    let load = Load::new(&compose)?;
    load.run_while(|load| {
        load.during("a node gets SIGTERM", || {
            let begun = wait::now();
            compose.act("stop", &["north2"])?;
            eprintln!("an image of {} MB stops in {:.1?}", bytes / 1_000_000, begun.elapsed());
            // Docker kills a node that is too slow to stop, which changes the exit code.
            assert_eq!(compose.inspect("north2", "{{.State.ExitCode}}")?, "0");
            compose.act("start", &["north2"])?;
            compose.wait_ready()
        })
    })?;
    find_all(&compose, &load)?;
    published::reach_all_nodes(&mut reader)?;
    reader.follow("Shut down")?;
    reader.expect_readme_run()
}

#[test]
fn nothing_acknowledged_is_lost_whatever_happens_to_the_containers() -> Result<()> {
    require_engine()?;
    let mut compose = Compose::new("faults")?;
    compose.up()?;
    define(&compose)?;
    let load = Load::new(&compose)?;
    let wait = || thread::sleep(Duration::from_secs(3));
    load.run_while(|load| {
        load.during("one node is killed", || {
            compose.act("kill", &["north2"])?;
            wait();
            compose.act("start", &["north2"])?;
            compose.wait_ready()
        })?;
        load.during("one node hangs", || {
            compose.act("pause", &["north3"])?;
            wait();
            compose.act("unpause", &["north3"])?;
            compose.wait_ready()
        })?;
        for (what, fail, heal) in [("is killed", "kill", "start"), ("hangs", "pause", "unpause")] {
            load.during(&format!("a data center {what}"), || {
                compose.act(fail, &["south1", "south2"])?;
                wait();
                compose.act(heal, &["south1", "south2"])?;
                compose.wait_ready()
            })?;
        }
        for cut in [&["north2"][..], &["south1", "south2"]] {
            load.during("nodes are cut off", || {
                cut.iter().try_for_each(|node| compose.disconnect(node))?;
                wait();
                cut.iter().try_for_each(|node| compose.connect(node))?;
                compose.wait_ready()
            })?;
        }
        load.during("a node gets another address while it runs", || {
            compose.move_one("north3")?;
            wait_members(&compose, NODES.len())
        })?;
        load.find(&compose)?;
        load.during("the nodes restart one by one", || {
            NODES.iter().try_for_each(|node| {
                compose.act("restart", &[node])?;
                compose.wait_ready()
            })
        })
    })?;
    load.run_while(|load| {
        load.off("all containers move", || compose.move_all())?;
        load.find(&compose)
    })?;
    // Check before any read can trigger read repair. Every node replicates every row.
    let nodes = NODES.iter().map(|node| compose.address(node)).collect::<Result<Vec<_>>>()?;
    wait_equal_at(&nodes, NODES.len(), Duration::from_mins(2))?;
    find_all(&compose, &load)?;
    for node in NODES {
        let log = compose.log(node)?;
        ensure!(!log.contains(" ERROR "), "{node}: {log}");
    }
    Ok(())
}

#[test]
fn five_nodes_become_seven_and_five_again_by_scale_alone() -> Result<()> {
    require_engine()?;
    let compose = Compose::new("scale")?;
    compose.up()?;
    define(&compose)?;
    let load = Load::new(&compose)?;
    load.run_while(|load| {
        for more in [2, 0, 1] {
            let members = NODES.len() + more;
            load.during(&format!("{members} nodes"), || {
                compose.scale(more)?;
                wait_members(&compose, members)
            })?;
        }
        // An extra node that is stopped with the others leaves first, and rejoins as a new node.
        load.off("all containers stop and start", || {
            compose.run(&["stop"])?;
            compose.run(&["start"])?;
            wait_members(&compose, NODES.len() + 1)
        })?;
        load.find(&compose)
    })?;
    find_all(&compose, &load)
}

#[test]
#[ignore = "restarts all nodes twice; `make docker-test` runs it"]
fn an_open_cluster_is_scaled_and_secured_as_the_page_says() -> Result<()> {
    require_engine()?;
    let compose = Compose::new("securing")?.secured();
    let mut reader = Reader::new(&compose)?;
    reader.follow("Five nodes")?;
    reader.follow("Scale up and down")?;
    wait_members(&compose, NODES.len())?;
    reader.follow("Secure running containers")?;
    let status = reader.run("docker compose exec north1 starling secure status", "")?;
    ensure!(status.contains("the cluster is secured"), "{status}");
    Ok(())
}

fn define(compose: &Compose) -> Result<()> {
    let mut client = Client::connect(compose.address("north1")?)?;
    DEFINITIONS.iter().try_for_each(|definition| client.run(definition))
}

/// Waits until all nodes know `count` members, each up and done streaming.
pub(crate) fn wait_members(compose: &Compose, count: usize) -> Result<()> {
    wait::until_ok(&format!("{count} members"), Duration::from_mins(2), || {
        for node in NODES {
            let address = compose.address(node)?;
            let status = admin::api(address, "status")?;
            let members = admin::settled_members(&status, count).context(node)?;
            let are_up = members.iter().all(|member| member["state"] == "up");
            let is_known = members.iter().any(|it| it["address"] == format!("{address}:7000"));
            ensure!(are_up && is_known, "{node} at {address}: {status:#}");
        }
        Ok(())
    })
}

/// Reads every row at ALL and checks that no acknowledged row is missing.
fn find_all(compose: &Compose, load: &Load) -> Result<()> {
    let mut client = Client::connect(compose.address("south1")?)?;
    wait::until_ok("all replicas to respond", Duration::from_mins(1), || {
        let rows = client.rows_at("SELECT count(*) FROM app.t", Consistency::All)?;
        ensure!(rows.integer_at(0, 0)? >= i64::try_from(load.acknowledged().len())?);
        Ok(())
    })?;
    let rows = client.rows_at("SELECT k FROM app.t", Consistency::All)?;
    let found: BTreeSet<i64> =
        (0..rows.count()).map(|row| rows.integer_at(row, 0)).collect::<Result<_>>()?;
    let lost: Vec<i64> = load.acknowledged().difference(&found).copied().collect();
    ensure!(lost.is_empty(), "lost: {lost:?}");
    Ok(())
}

#[test]
fn every_panel_of_the_dashboard_has_data_after_a_load() -> Result<()> {
    require_engine()?;
    let script = place::repository().join("docker/test/prometheus");
    let made = Command::new(&script).arg(compose::PROMETHEUS).output()?;
    ensure!(made.status.success(), "{}: {made:?}", script.display());
    let compose = Compose::new("observe")?;
    compose.up()?;
    define(&compose)?;
    compose.run(&["--profile", "observe", "up", "--detach", "--no-build", "prometheus"])?;
    let prometheus = format!("http://{}:9090", compose.address("prometheus")?);
    compose.scale(1)?;
    wait::until_ok("the metrics of six nodes", Duration::from_mins(1), || {
        let found = ask(&prometheus, "count(up == 1)")?;
        ensure!(found["data"]["result"][0]["value"][1] == "6", "{found}");
        Ok(())
    })?;
    let load = Load::new(&compose)?;
    load.run_while(|_| {
        let path = place::repository().join("docker/observe/dashboards/starling.json");
        for query in queries(&path)? {
            wait::until_ok(&format!("data of {query}"), Duration::from_mins(2), || {
                let found = ask(&prometheus, &query)?;
                let series = found["data"]["result"].as_array().cloned().unwrap_or_default();
                let is_number = |one: &Value| one["value"][1] != "NaN";
                ensure!(!series.is_empty() && series.iter().any(is_number), "{query}: {found}");
                Ok(())
            })?;
        }
        let rules: Value = get(&format!("{prometheus}/api/v1/rules"))?;
        let rules = rules["data"]["groups"][0]["rules"].as_array().cloned().unwrap_or_default();
        ensure!(rules.len() >= 7, "{rules:?}");
        let ill = rules.iter().find(|rule| rule["health"] == "err");
        ensure!(ill.is_none(), "{ill:?}");
        Ok(())
    })
}

/// Runs the steps of `docker/Dockerfile` that precede compilation, without Docker. Detects a
/// manifest that names a file unknown to `docker/without-sources`.
#[test]
fn the_image_can_build_its_dependencies_from_the_manifests_alone() -> Result<()> {
    let copy = place::scratch("manifests")?;
    let steps = "find . -name Cargo.toml -not -path './target/*' -exec cp --parents {} \"$0\" ';' && \
                 cp --parents Cargo.lock .cargo/config.toml docker/without-sources \"$0\" && cd \"$0\" && \
                 docker/without-sources cargo metadata --offline --no-deps --format-version 1";
    let mut command = Command::new("sh");
    command.args(["-c", steps]).arg(copy.path()).current_dir(place::repository());
    let output = wait::output(&mut command, Duration::from_mins(2))?;
    let metadata: Value = serde_json::from_str(&output)?;
    let packages = metadata["packages"].as_array().context("packages")?;
    ensure!(packages.iter().any(|package| package["name"] == "starling"), "no program");
    Ok(())
}

#[test]
fn only_one_service_builds_the_image() -> Result<()> {
    require_engine()?;
    let services = Compose::new("build")?.run(&["--profile", "shell", "config"])?;
    ensure!(services.lines().filter(|line| line.trim() == "build:").count() == 1, "{services}");
    Ok(())
}

#[test]
fn kubernetes_takes_the_manifests() -> Result<()> {
    let schemas = Python::with("kubernetes-validate==1.37.0")?;
    let manifests = place::repository().join("docker/k8s/starling.yaml");
    let validated =
        schemas.command("kubernetes-validate").arg("--strict").arg(manifests).output()?;
    let validated =
        String::from_utf8_lossy(&[validated.stdout, validated.stderr].concat()).into_owned();
    ensure!(validated.matches(" passed for resource ").count() == 5, "{validated}");
    Ok(())
}

/// Returns the queries of all dashboard panels.
fn queries(dashboard: &Path) -> Result<Vec<String>> {
    let dashboard: Value = serde_json::from_slice(&std::fs::read(dashboard)?)?;
    let panels = dashboard["panels"].as_array().context("no panels")?;
    let targets = panels.iter().flat_map(|panel| panel["targets"].as_array().into_iter().flatten());
    let queries = targets.filter_map(|target| target["expr"].as_str());
    // Grafana replaces this variable with at least four scrape intervals.
    let queries: Vec<_> = queries.map(|it| it.replace("$__rate_interval", "20s")).collect();
    ensure!(queries.len() >= panels.len(), "a panel has no query");
    Ok(queries)
}

fn ask(prometheus: &str, query: &str) -> Result<Value> {
    let url = format!("{prometheus}/api/v1/query");
    let mut answer = agent().get(url).query("query", query).call()?;
    Ok(serde_json::from_str(&answer.body_mut().read_to_string()?)?)
}

fn get(url: &str) -> Result<Value> {
    Ok(serde_json::from_str(&agent().get(url).call()?.body_mut().read_to_string()?)?)
}

fn agent() -> ureq::Agent {
    let config = ureq::Agent::config_builder().timeout_global(Some(Duration::from_mins(1)));
    config.proxy(None).max_redirects(0).build().into()
}
