//! Upgrades of secured clusters, and of an open one that is secured afterwards.

use std::sync::Arc;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::cluster::{READY_LIMIT, settle};
use harness::{Client, Cluster, TestSecret, place};
use scylla::client::session_builder::SessionBuilder;
use security::Secret;
use serde_json::Value;

use super::{FOURTH, PREVIOUS, SIXTH, WAY_OUT, cluster_of, released, restart_with};
use crate::growth::application::{Application, DEFINITIONS};

/// A node closes the connections under a removed secret after three seconds.
const REVOKED_AFTER: Duration = Duration::from_secs(5);

#[test]
fn over_tls_an_older_release_is_refused_and_the_previous_one_is_accepted() -> Result<()> {
    let (older, _directory) = released(FOURTH)?;
    let (sixth, _directory) = released(SIXTH)?;
    let (previous, _directory) = released(PREVIOUS)?;
    let builder = cluster_of(&older).nodes(2).secured().listed(&[WAY_OUT]);
    let mut cluster = builder.start_app(&["CREATE TABLE app.t (k int PRIMARY KEY)"])?;
    cluster.node(0).stop()?;
    cluster.node(0).replace_program(place::binary()?);
    cluster.node(0).start()?;
    cluster.node(0).wait_logged(WAY_OUT)?;
    for program in [&sixth, &previous] {
        (0..2).try_for_each(|node| restart_with(&mut cluster, node, program))?;
    }
    for upgraded in 0..2 {
        restart_with(&mut cluster, upgraded, &place::binary()?)?;
        for (k, node) in (2 * upgraded..).zip(cluster.nodes()) {
            let mut client = node.client()?;
            client.run(&format!("INSERT INTO app.t (k) VALUES ({k})"))?;
            assert_eq!(client.rows("SELECT k FROM app.t")?.count(), k + 1);
        }
    }
    cluster.finish()
}

#[test]
fn a_released_cluster_is_secured_and_its_secret_rotated_without_a_failed_request() -> Result<()> {
    let (released, directory) = released(PREVIOUS)?;
    let builder = Cluster::builder("upgrade-secure").program(&released);
    let mut cluster = builder.start()?;
    cluster.define(DEFINITIONS)?;
    let (old, new) = (cluster.secret().first().clone(), Secret::generate()?);
    // Each node has its own file, so that the steps of the rotation reach them one by one.
    let file = |node| TestSecret::create(&directory.path().join(format!("secret-{node}")));
    let files = [file(0)?, file(1)?, file(2)?];
    files.iter().try_for_each(|file| file.write(&[&old]))?;
    let first = cluster.addresses()[0];

    let application = Application::connect(first)?;
    let errors = application.run_while(|| {
        for node in (0..3).rev() {
            cluster.node(node).use_secret(&files[node]);
            cluster.node(node).set("listen.insecure=true");
            restart_with(&mut cluster, node, &place::binary()?)?;
        }
        Ok(())
    })?;
    // A request that meets a stopping node's closed connection was not read, and drivers retry it.
    ensure!(errors.refused.is_empty(), "{errors:#?}");
    without_errors(&application, || {
        ensure!(secure(&cluster, 1, &["nodes"])?["stage"] == "nodes");
        let refusal = secure(&cluster, 1, &["clients"]).err().context("clients were cut off")?;
        ensure!(refusal.to_string().contains("anonymous clients are still"), "{refusal}");
        let admin = Client::dial_tls(first, cluster.secret().trust()?)?;
        let mut admin = admin.start_as("admin", &old.admin_password())?;
        admin.run("CREATE ROLE app WITH PASSWORD = 'starlings fly' AND LOGIN = true")?;
        admin.run("GRANT SELECT, MODIFY ON KEYSPACE app TO app")
    })?;

    // Clients trust the new CA before any node uses it.
    cluster.secret().write(&[&old, &new])?;
    let tls = Some(Arc::new(cluster.secret().trust()?));
    let builder = SessionBuilder::new().tls_context(tls).user("app", "starlings fly");
    let application = application.reconnect(first, builder)?;
    without_errors(&application, || {
        let secured = settle("the old session to end", || secure(&cluster, 0, &["clients"]))?;
        ensure!(secured["stage"] == "clients", "{secured}");
        ensure!(Client::connect(first).is_err(), "an anonymous client is admitted");
        for lines in [&[&old, &new][..], &[&new, &old], &[&new]] {
            // The command sends the token of the first line.
            cluster.secret().write(&[lines[0]])?;
            files.iter().try_for_each(|file| file.write(lines))?;
            let ids: Vec<_> = lines.iter().map(|secret| secret.id().to_string()).collect();
            settle("every node to read its file", || {
                let status = secure(&cluster, 2, &["status"])?;
                let members = status["members"].as_array().context("no members")?;
                ensure!(
                    members.iter().all(|it| it["secrets"] == Value::from(&ids[..])),
                    "{status}"
                );
                Ok(())
            })?;
        }
        sleep(REVOKED_AFTER);
        Ok(())
    })?;
    ensure!(Client::log_in(first, "admin", &old.admin_password()).is_err());
    application.check()?;

    cluster.node(1).stop()?;
    cluster.node(1).set("listen.insecure=false");
    cluster.node(1).start()?;
    cluster.node(1).wait_ready(READY_LIMIT)?;
    cluster.node(1).client()?.rows("SELECT k FROM app.kept LIMIT 1")?;
    cluster.finish()
}

/// Runs `starling secure` on a node, and returns its JSON.
fn secure(cluster: &Cluster, node: usize, words: &[&str]) -> Result<Value> {
    let file = cluster.secret_file().display().to_string();
    let words = [&["secure"], words, &["--json", "--secret-file", &file]].concat();
    Ok(serde_json::from_str(&cluster.command(node, &words)?)?)
}

fn without_errors(application: &Application, happens: impl FnOnce() -> Result<()>) -> Result<()> {
    let errors = application.run_while(happens)?;
    ensure!(errors.refused.is_empty() && errors.cut_off == 0, "{errors:#?}");
    Ok(())
}
