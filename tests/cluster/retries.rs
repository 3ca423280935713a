//! `tests/attempt` retries a test after a transient failure, and after no other.

use std::process::Command;
use std::time::Duration;
use std::{env, fs};

use anyhow::{Context as _, Result, ensure};
use harness::cluster::settle;
use harness::{Cluster, Consistency, admin, place, wait};

const READ: &str = "SELECT k FROM app.t";

/// The test that the others run. `FAULTS` names a fault for each of its first attempts. It appends
/// a line with a host id to the file `ATTEMPTS`.
#[test]
#[ignore = "the other tests of this module run it"]
fn faulty() -> Result<()> {
    let file = env::var_os("ATTEMPTS").context("ATTEMPTS is not set")?;
    let earlier = fs::read_to_string(&file)?;
    fs::write(&file, format!("{earlier}\n"))?;
    let faults = env::var_os("FAULTS").unwrap_or_default().display().to_string();
    let fault = faults.split(' ').nth(earlier.lines().count()).unwrap_or_default();

    let builder = Cluster::builder("faulty").nodes(2).set(match fault {
        "start" => "no.such_key=1",
        "timeout" => "timeouts.write=200ms",
        _ => "timeouts.write=20s",
    });
    let mut cluster = builder.start_app(&["CREATE TABLE app.t (k int PRIMARY KEY)"])?;
    let host = admin::status(cluster.addresses()[0])?.host;
    fs::write(&file, format!("{earlier}{host}\n"))?;
    let mut client = cluster.node(0).client()?;
    match fault {
        "connection" => cluster.node(1).kill()?,
        "timeout" => cluster.node(1).pause()?,
        "crash" => {
            cluster.node(1).signal("KILL")?;
            cluster.wait_parted(&[&[0]])?;
        }
        _ => {}
    }
    if fault != "timeout" {
        cluster.node(1).client()?;
    }
    client.run_at("INSERT INTO app.t (k) VALUES (1)", Consistency::All)?;
    if fault.starts_with("loss") {
        client.run_at("DELETE FROM app.t WHERE k = 1", Consistency::All)?;
    }
    if fault == "loss-in-settle" {
        // Every probe but the first fails to connect, which alone would be transient.
        settle("the row", || {
            let rows = cluster.node(1).client()?.rows(READ)?.count();
            cluster.node(1).kill()?;
            ensure!(rows == 1, "the row is lost");
            Ok(())
        })?;
    }
    assert_eq!(client.rows(READ)?.count(), 1, "the row is lost");
    cluster.finish()
}

/// What became of [`faulty`].
#[derive(Debug)]
struct Verdict {
    has_passed: bool,
    /// The host id of the first node in each attempt.
    hosts: Vec<String>,
    /// What `tests/stage` prints after the test's own output.
    summary: String,
}

fn run(faults: &str, variables: &[(&str, &str)]) -> Result<Verdict> {
    let attempts = tempfile::NamedTempFile::new()?;
    let scripts = place::repository().join("tests");
    let mut command = Command::new(scripts.join("stage"));
    command.arg("the stage").arg(scripts.join("attempt")).arg(env::current_exe()?);
    command.args(["--exact", "retries::faulty", "--ignored", "--nocapture"]);
    command.env("FAULTS", faults).env("ATTEMPTS", attempts.path());
    command.env_remove("STAGE_NOTES").env_remove("RETRIES").envs(variables.iter().copied());
    let outcome = wait::run(&mut command, Duration::from_mins(5))?;
    let (_, summary) = outcome.stdout.rsplit_once("s  the stage").context("no summary")?;
    let hosts = fs::read_to_string(attempts.path())?.lines().map(str::to_owned).collect();
    Ok(Verdict { has_passed: outcome.status.success(), hosts, summary: summary.to_owned() })
}

#[track_caller]
fn assert_fails(verdict: &Verdict, attempts: usize, cause: &str) {
    assert!(!verdict.has_passed && verdict.hosts.len() == attempts, "{verdict:?}");
    assert!(verdict.summary.contains(cause), "{verdict:?}");
}

#[test]
fn a_transient_failure_is_retried_twice_and_listed() -> Result<()> {
    let verdict = run("start timeout", &[])?;
    ensure!(verdict.has_passed && verdict.hosts.len() == 3, "{verdict:?}");
    for kind in ["failed start", "request timeout"] {
        ensure!(
            verdict.summary.contains(&format!("retries::faulty, after a {kind}")),
            "{verdict:?}"
        );
    }
    assert_fails(&run("connection connection connection", &[])?, 3, "cannot connect");
    assert_fails(&run("connection", &[("RETRIES", "0")])?, 1, "cannot connect");
    Ok(())
}

#[test]
fn a_lost_row_and_a_crash_are_final() -> Result<()> {
    assert_fails(&run("loss", &[])?, 1, "the row is lost");
    assert_fails(&run("crash", &[])?, 1, "has ended with signal: 9");
    Ok(())
}

#[test]
fn a_row_that_is_lost_under_settle_is_final() -> Result<()> {
    assert_fails(&run("loss-in-settle", &[])?, 1, "waiting for the row");
    Ok(())
}

#[test]
fn the_seed_decides_the_host_ids() -> Result<()> {
    let [one, again, other] = ["1", "1", "2"].map(|seed| run("", &[("TEST_SEED", seed)]));
    let host = one?.hosts.pop().context("no attempt")?;
    assert_eq!(again?.hosts.last(), Some(&host));
    assert_ne!(other?.hosts.last(), Some(&host));
    Ok(())
}
