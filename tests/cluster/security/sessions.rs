//! What the open sessions of a role can do after its password was replaced, and how they end.

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use anyhow::{Result, ensure};
use driver::Session;
use harness::cluster::READY_LIMIT;
use harness::cql::code::UNAUTHORIZED;
use harness::manual::Manual;
use harness::place::{ADMIN_PORT, CQL_PORT};
use harness::{Client, Cluster};
use tokio::runtime::Runtime;

use super::admin_port::basic;
use super::shell::User;

#[test]
fn the_manual_takes_a_role_back_from_its_old_sessions() -> Result<()> {
    let builder = Cluster::builder("leaked").shipped_timeouts().nodes(3).secured();
    let mut cluster = builder.start_app(&[
        "CREATE TABLE app.t (k int PRIMARY KEY)",
        "CREATE USER shop WITH PASSWORD 'leaked' SUPERUSER",
        "CREATE USER other WITH PASSWORD 'p'",
    ])?;
    let (manual, user) = (Manual::read("docs/how-to/leaked-password.md")?, User::of(&cluster)?);
    let run = |start: &str| {
        let line = manual.command(start)?;
        manual.note(&line);
        let line = line.replace("10.0.0.1", "$NODE");
        user.run(&format!("STARLING_SECURITY__SECRET_FILE=$SECRET {line}"))
    };
    let nodes = cluster.addresses();
    let log_in_everywhere = |role, password| {
        nodes.iter().map(|node| Client::log_in(*node, role, password)).collect::<Result<Vec<_>>>()
    };
    let (mut old, mut others) =
        (log_in_everywhere("shop", "leaked")?, log_in_everywhere("other", "p")?);
    let listed = run("starling sessions list")?;
    let has_all = nodes.iter().all(|node| listed.contains(&format!("{node}:7000")));
    ensure!(has_all && !listed.contains("other"), "{listed}");

    run("starling shell 10.0.0.1 -e \"ALTER")?;
    for session in &mut old {
        for text in [
            "ALTER ROLE shop WITH PASSWORD = 'taken back'",
            "CREATE USER spare WITH PASSWORD 'p' SUPERUSER",
            "GRANT shop TO other",
        ] {
            let refusal = session.refusal(text)?;
            let is_right = refusal.code == UNAUTHORIZED && refusal.message.contains("log in again");
            ensure!(is_right, "{text}: {refusal:?}");
        }
        session.run("DELETE FROM app.t WHERE k = 1")?;
    }
    let ended = run("starling sessions end")?;
    ensure!(ended.starts_with("ended 3 sessions of shop"), "{ended}");
    old.iter_mut().try_for_each(Client::drain)?;
    others.iter_mut().try_for_each(|session| session.run("LIST ROLES"))?;
    ensure!(!run("starling shell 10.0.0.1 -e \"LIST")?.contains("spare"));

    // The connection that sets a password keeps its rights.
    let mut thief = cluster.nodes()[1].client()?;
    thief.run("ALTER ROLE admin WITH PASSWORD = 'first'")?;
    thief.run("ALTER ROLE admin WITH PASSWORD = 'stolen'")?;
    let mut old = log_in_everywhere("admin", "stolen")?;
    run("starling secure reset-admin")?;
    old.iter_mut().chain([&mut thief]).try_for_each(Client::drain)?;
    manual.expect_all_run()?;

    // A node that misses the command ends the sessions when it is back.
    let mut late = Client::log_in(nodes[2], "shop", "new password of shop")?;
    cluster.node(2).pause()?;
    let end = "starling sessions end --host $NODE --secret-file $SECRET";
    let outcome = user.outcome(&format!("{end} shop"));
    cluster.node(2).resume()?;
    let outcome = outcome?;
    ensure!(outcome.status.success() && outcome.stderr.contains("no confirmation"), "{outcome:?}");
    late.drain()?;
    user.refused(&format!("{end} nobody"), 1, "Role nobody doesn't exist")?;
    cluster.finish()
}

#[test]
fn a_pooled_driver_goes_on_after_it_has_changed_its_own_password() -> Result<()> {
    let cluster = Cluster::builder("own-password").nodes(3).secured().start()?;
    let (nodes, password) = (cluster.addresses(), cluster.admin_password());
    let mut old = Client::log_in(nodes[1], "admin", &password)?;
    let coordinators = Runtime::new()?.block_on(async {
        let builder = Session::builder().contact(format!("{}:{CQL_PORT}", nodes[0]));
        let session = builder.user("admin", &password).connect().await?;
        session.execute("ALTER ROLE admin WITH PASSWORD = 'chosen'").await?;
        let mut coordinators = BTreeSet::new();
        for number in 0..20 {
            let created = session.execute(format!("CREATE ROLE r{number}")).await?;
            coordinators.insert(created.coordinator.host);
            session.execute(format!("GRANT SELECT ON ALL KEYSPACES TO r{number}")).await?;
        }
        anyhow::Ok(coordinators)
    })?;
    ensure!(coordinators.len() > 1, "the driver has used only one connection");
    ensure!(old.refusal("ALTER ROLE admin WITH PASSWORD = 'taken back'")?.code == UNAUTHORIZED);
    Client::log_in(nodes[2], "admin", "chosen")?;
    cluster.finish()
}

#[test]
fn an_admin_command_cannot_be_held_back_beyond_its_password() -> Result<()> {
    let cluster = Cluster::builder("held-back").nodes(1).secured().start()?;
    cluster.define(&["CREATE USER boss WITH PASSWORD 'leaked' SUPERUSER"])?;
    let node = &cluster.nodes()[0];
    let mut socket = TcpStream::connect((node.address(), ADMIN_PORT))?;
    socket.set_read_timeout(Some(READY_LIMIT))?;
    write!(
        socket,
        "POST /api/repair HTTP/1.1\r\nHost: {}\r\nConnection: close\r\n{}\
         Content-Type: application/json\r\nContent-Length: 2\r\n\r\n{{",
        node.address(),
        basic("boss", "leaked")
    )?;
    node.wait_logged(r#"event="login" role="boss""#)?;
    cluster.define(&["ALTER USER boss WITH PASSWORD 'new'"])?;
    socket.write_all(b"}")?;
    let mut response = String::new();
    socket.read_to_string(&mut response)?;
    ensure!(response.starts_with("HTTP/1.1 403") && response.contains("changed"), "{response}");
    cluster.finish()
}

#[test]
fn a_change_of_the_schema_or_of_roles_names_the_node_that_has_not_confirmed_it() -> Result<()> {
    let builder = Cluster::builder("unconfirmed").shipped_timeouts().nodes(3).seeds(1).secured();
    let mut cluster = builder.start_app(&["CREATE ROLE shop"])?;
    // This node forwards its changes to the seed.
    let (mut client, user) = (cluster.nodes()[1].client()?, User::of(&cluster)?);
    client.run("GRANT SELECT ON KEYSPACE app TO shop")?;
    ensure!(client.warnings().is_empty(), "{:?}", client.warnings());
    let warning = format!("no confirmation from {}", cluster.addresses()[2]);
    cluster.node(2).pause()?;
    for text in ["CREATE TYPE app.point (x int)", "REVOKE SELECT ON KEYSPACE app FROM shop"] {
        client.run(text)?;
        ensure!(client.warnings().concat().contains(&warning), "{text}: {:?}", client.warnings());
    }
    cluster.node(2).kill()?;
    let reset = user.outcome("starling secure reset-admin --host $NODE --secret-file $SECRET")?;
    ensure!(reset.status.success() && reset.stderr.contains(&warning), "{reset:?}");
    cluster.finish()
}
