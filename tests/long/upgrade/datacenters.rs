//! A secured cluster in two data centers is upgraded node by node, with applications in both.

use std::net::IpAddr;
use std::sync::Arc;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::cluster::settle;
use harness::cql::code::UNAUTHORIZED;
use harness::{Client, Cluster, place};
use scylla::client::session_builder::SessionBuilder;
use scylla::statement::Consistency;

use super::finish::UNFINISHED;
use super::transactions::{TABLE, TRANSFER};
use super::{PREVIOUS, cluster_of, released, restart_with};
use crate::growth::application::{Application, DEFINITIONS};

/// The nodes are in the data centers by turns.
const NODES: usize = 6;
const DATACENTERS: [&str; 2] = ["east", "west"];

/// The name of each application's role and keyspace, its data center and its consistency level.
const APPLICATIONS: [(&str, usize, Consistency); 4] = [
    ("app", 0, Consistency::LocalQuorum),
    ("shop", 1, Consistency::LocalQuorum),
    ("billing", 0, Consistency::Quorum),
    ("audit", 1, Consistency::EachQuorum),
];

const PASSWORD: &str = "starlings fly";

/// The length of the load after each step of the upgrade.
const STEP_TIME: Duration = Duration::from_secs(1);

#[test]
fn a_secured_cluster_in_two_data_centers_is_upgraded_without_a_failed_request() -> Result<()> {
    let (previous, _directory) = released(PREVIOUS)?;
    let mut builder = cluster_of(&previous).nodes(NODES).secured();
    for node in 0..NODES {
        builder = builder.set_on(node, &format!("node.datacenter={}", DATACENTERS[node % 2]));
    }
    let mut cluster = builder.start()?;
    define(&cluster)?;
    check_grants(&cluster)?;

    let applications = APPLICATIONS.iter().map(|&(name, datacenter, level)| {
        let tls = Some(Arc::new(cluster.secret().trust()?));
        let builder = SessionBuilder::new().tls_context(tls).user(name, PASSWORD);
        let builder = builder.prefer_datacenter(DATACENTERS[datacenter].to_owned());
        Application::connect_to(name, cluster.addresses()[datacenter], builder, level)
    });
    let applications = applications.collect::<Result<Vec<_>>>()?;
    under_load(&applications, || {
        for node in 0..NODES {
            restart_with(&mut cluster, node, &place::binary()?)?;
            check_grants(&cluster)?;
            sleep(STEP_TIME);
        }
        wait_finished(&cluster)?;
        sleep(STEP_TIME);
        Ok(())
    })?;

    applications.iter().try_for_each(Application::check)?;
    wait_equal_datacenters(&cluster)?;
    check_grants(&cluster)?;
    check_transactions(&cluster)?;
    cluster.finish()
}

/// Gives each application a keyspace in both data centers, and a role that may use only that one.
fn define(cluster: &Cluster) -> Result<()> {
    let mut admin = cluster.nodes()[0].client()?;
    for (name, ..) in APPLICATIONS {
        admin.run(&format!(
            "CREATE KEYSPACE {name} WITH replication = \
             {{'class': 'NetworkTopologyStrategy', 'east': 3, 'west': 3}}"
        ))?;
        for table in &DEFINITIONS[1..] {
            admin.run(&table.replace("app.", &format!("{name}.")))?;
        }
        admin.run(&format!("CREATE ROLE {name} WITH PASSWORD = '{PASSWORD}' AND LOGIN = true"))?;
        admin.run(&format!("GRANT SELECT, MODIFY ON KEYSPACE {name} TO {name}"))?;
    }
    // A node that has this last change of the metadata also has the grants.
    cluster.define(&[TABLE])?;
    (1..=2).try_for_each(|k| {
        admin.run(&format!("INSERT INTO app.accounts (k, balance) VALUES ({k}, 90) IF NOT EXISTS"))
    })
}

/// Runs all applications during `upgrade`.
fn under_load(applications: &[Application], upgrade: impl FnOnce() -> Result<()>) -> Result<()> {
    let Some((first, others)) = applications.split_first() else { return upgrade() };
    let errors = first.run_while(|| under_load(others, upgrade))?;
    // A request that meets a stopping node's closed connection was not read, and drivers retry it.
    ensure!(errors.refused.is_empty(), "{errors:#?}");
    Ok(())
}

/// Checks that every node demands a login, and allows a role only what it was granted.
fn check_grants(cluster: &Cluster) -> Result<()> {
    for node in cluster.addresses() {
        ensure!(Client::connect(node).is_err(), "{node} admits an anonymous client");
        let mut client = log_in(cluster, node, "shop")?;
        client.run("DELETE FROM shop.last WHERE k = -1")?;
        client.rows("SELECT v FROM shop.last WHERE k = -1")?;
        for statement in [
            "SELECT v FROM app.last WHERE k = -1",
            "DELETE FROM app.last WHERE k = -1",
            "DROP TABLE shop.last",
            "GRANT SELECT ON KEYSPACE app TO shop",
        ] {
            let refusal = client.refusal(statement)?;
            ensure!(refusal.code == UNAUTHORIZED, "{statement} on {node}: {refusal:?}");
        }
    }
    Ok(())
}

/// Transfers money through both data centers. Only the role with grants on the accounts may do so.
fn check_transactions(cluster: &Cluster) -> Result<()> {
    let nodes = cluster.addresses();
    for &node in &nodes[..2] {
        assert_eq!(log_in(cluster, node, "shop")?.refusal(TRANSFER)?.code, UNAUTHORIZED);
        assert_eq!(log_in(cluster, node, "app")?.rows(TRANSFER)?.shown()?, ["true | []"]);
    }
    let mut client = log_in(cluster, nodes[2], "app")?;
    for (k, balance) in [(1, "30"), (2, "150")] {
        let select =
            format!("SELECT balance FROM app.accounts USING CONSISTENCY SERIAL WHERE k = {k}");
        assert_eq!(client.rows(&select)?.shown()?, [balance]);
    }
    Ok(())
}

fn wait_finished(cluster: &Cluster) -> Result<()> {
    let secret = cluster.secret_file().display().to_string();
    settle("the upgrade to finish", || {
        for node in 0..NODES {
            let status = cluster.command(node, &["status", "--secret-file", &secret])?;
            ensure!(!status.contains(UNFINISHED), "{status}");
        }
        Ok(())
    })
}

/// Waits until each data center also has the rows that only the other one has acknowledged.
fn wait_equal_datacenters(cluster: &Cluster) -> Result<()> {
    let mut east = cluster.nodes()[0].client()?;
    let mut west = cluster.nodes()[1].client()?;
    for (name, ..) in APPLICATIONS {
        for table in ["kept", "last"] {
            let select = format!(
                "SELECT count(*), sum(k) FROM {name}.{table} USING CONSISTENCY LOCAL_QUORUM"
            );
            settle(&select, || {
                let in_east = east.rows(&select)?.shown()?;
                let in_west = west.rows(&select)?.shown()?;
                ensure!(in_east == in_west, "east has {in_east:?}, and west has {in_west:?}");
                Ok(())
            })?;
        }
    }
    Ok(())
}

fn log_in(cluster: &Cluster, node: IpAddr, role: &str) -> Result<Client> {
    Client::dial_tls(node, cluster.secret().trust()?)?.start_as(role, PASSWORD)
}
