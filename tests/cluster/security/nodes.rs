//! Mutual TLS between nodes: strangers get nothing, and eavesdroppers see nothing.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, TcpStream};
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use harness::cluster::{READY_LIMIT, settle};
use harness::cql::blob_literal;
use harness::place::{ADMIN_PORT, CQL_PORT, INTERNODE_PORT};
use harness::tunnel::Tunnel;
use harness::{Advice, Client, Cluster, Consistency, Node, TestSecret, admin, log, place};
use rustls::{ClientConnection, StreamOwned};
use security::{NODE_NAME, NodeTls};

use super::admin_port::{basic, request};

const KEYSPACE: &str =
    "CREATE KEYSPACE app WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}";

#[test]
fn a_node_without_the_secret_learns_why_it_is_refused_and_changes_nothing() -> Result<()> {
    let builder = Cluster::builder("strangers").nodes(3).seeds(1);
    let mut cluster = builder.listed(&["not a member"]).build()?;
    let (secret, directory) = (cluster.secret().clone(), place::scratch("other-secret")?);
    cluster.node(0).use_secret(&secret);
    cluster.bring_up(0)?;
    let seed = cluster.addresses()[0];
    let before = epochs_of(seed, &secret)?;

    cluster.node(2).use_secret(&TestSecret::create(&directory.path().join("secret"))?);
    cluster.start_all()?;
    for (node, why) in [(1, "start the node with the cluster's --secret-file"), (2, "unknown CA")] {
        cluster.node(node).wait_reason(why)?;
    }
    // This peer trusts the node, but has no certificate.
    let mut anonymous = rustls::ClientConfig::clone(&NodeTls::new(&secret.read()?)?.client);
    anonymous.client_auth_cert_resolver = secret.trust()?.client_auth_cert_resolver;
    let anonymous = Arc::new(anonymous);
    // The log has a rate limit, which the other nodes may have used up for the moment.
    settle("the node to name the cause", || {
        let tls = ClientConnection::new(Arc::clone(&anonymous), NODE_NAME.try_into()?)?;
        let mut stream = StreamOwned::new(tls, TcpStream::connect((seed, INTERNODE_PORT))?);
        let answer = stream.write_all(b"hello").and_then(|()| stream.read(&mut [0]));
        ensure!(answer.is_err(), "{answer:?}");
        ensure!(cluster.nodes()[0].log()?.contains("it has sent no certificate"));
        Ok(())
    })?;
    cluster.node(0).wait_logged("it is in plain text, and this node requires TLS")?;
    ensure!(epochs_of(seed, &secret)? == before);

    let id = Advice::find(&admin::readiness(cluster.addresses()[2])?.1, "secret id")?;
    let id_of = |file: &Path| id.clone().with(&[&file.to_string_lossy()]).follow();
    assert_ne!(id_of(secret.file())?, id_of(&directory.path().join("secret"))?);
    // A running node takes the right secret without a restart.
    fs::copy(secret.file(), directory.path().join("secret"))?;
    cluster.node(2).wait_ready(READY_LIMIT)?;
    cluster.finish()
}

#[test]
fn a_node_refuses_to_start_with_a_wrong_file_or_with_flags_that_do_not_fit_its_cluster()
-> Result<()> {
    let mut cluster = Cluster::builder("start-secured")
        .nodes(1)
        .start_app(&["CREATE TABLE app.t (k int PRIMARY KEY)"])?;
    cluster.node(0).client()?.run("INSERT INTO app.t (k) VALUES (1)")?;
    let (secret, directory) = (cluster.secret().clone(), place::scratch("short-secret")?);
    let short = directory.path().join("secret");
    let node = cluster.node(0);
    node.stop()?;
    node.set(&format!("security.secret_file={}", short.display()));
    refuses_to_start(node, "cannot read the secret file")?;
    fs::write(&short, &secret.first().to_line()[..40])?;
    refuses_to_start(node, "line 1 has 40 digits instead of 64")?;
    fs::write(&short, Advice::find(&node.log()?, "secret new")?.follow()?)?;
    refuses_to_start(node, "pass --insecure with the secret")?;
    let secure = Advice::find(&node.log()?, "secure nodes")?.on(node.address());

    node.use_secret(&secret);
    node.set("listen.insecure=true");
    node.start()?;
    node.wait_ready(READY_LIMIT)?;
    secure.with(&["--secret-file", &secret.file().to_string_lossy()]).follow()?;
    assert_eq!(node.client()?.rows("SELECT k FROM app.t")?.shown()?, ["1"]);
    node.stop()?;
    node.set("security.secret_file=");
    refuses_to_start(node, "cannot start without its secret")?;
    ensure!(!node.log()?.contains(&secret.first().to_line()[..40]));
    cluster.finish()
}

#[test]
fn a_context_of_the_open_cluster_works_until_its_clients_are_secured() -> Result<()> {
    let builder = Cluster::builder("stages").nodes(1).secured().set("listen.insecure=true");
    let mut cluster = builder.start()?;
    let (node, file) = (cluster.addresses()[0], cluster.secret_file().display().to_string());
    cluster.define(&[KEYSPACE, "CREATE TABLE app.t (k int PRIMARY KEY, v int)"])?;
    let mut anonymous = Client::connect(node)?;
    anonymous.run_at("INSERT INTO app.t (k, v) VALUES (1, 1)", Consistency::One)?;
    let write_with_context = |client: &mut Client| -> Result<String> {
        let rows = client.rows_at("SELECT context() FROM app.t WHERE k = 1", Consistency::One)?;
        let context = blob_literal(rows.cells[0][0].as_deref().context("no context")?);
        Ok(format!("INSERT INTO app.t (k, v) VALUES (1, 2) USING CONTEXT {context}"))
    };
    let of_open_cluster = write_with_context(&mut anonymous)?;

    cluster.command(0, &["secure", "nodes", "--secret-file", &file])?;
    anonymous.run_at(&of_open_cluster, Consistency::One)?;
    let of_secured_nodes = write_with_context(&mut anonymous)?;
    let refusal = anonymous.refusal("CREATE ROLE mine WITH SUPERUSER = true")?;
    ensure!(refusal.message.contains("not anonymous"), "{refusal:?}");

    cluster.command(0, &["secure", "clients", "--force", "--secret-file", &file])?;
    anonymous.drain()?;
    let mut admin = cluster.node(0).client()?;
    admin.run_at(&of_secured_nodes, Consistency::One)?;
    let refusal = admin.refusal_at(&of_open_cluster, Consistency::One)?;
    ensure!(refusal.message.contains("context"), "{refusal:?}");
    cluster.finish()
}

#[test]
fn a_proxy_on_all_ports_sees_a_marker_only_if_the_cluster_is_open() -> Result<()> {
    const MARKER: &str = "marker-4f1c9a";
    for is_secured in [false, true] {
        // A proxy accepts connections even while the node behind it starts or stops.
        let builder = Cluster::builder("eavesdropper");
        let mut cluster = builder.nodes(2).set("cluster.nodes_min=2").build()?;
        let (secret, nodes) = (cluster.secret().clone(), cluster.addresses());
        let fronts: Vec<_> = nodes.iter().map(|node| front_of(*node)).collect::<Result<_>>()?;
        let ports = [CQL_PORT, INTERNODE_PORT, ADMIN_PORT];
        let mut tunnels = Vec::new();
        for (&front, &node) in fronts.iter().zip(&nodes) {
            for port in ports {
                let tunnel = Tunnel::between((front, port).into(), vec![(node, port).into()])?;
                tunnels.push((port, tunnel));
            }
        }
        for (index, front) in fronts.iter().enumerate() {
            let node = cluster.node(index);
            node.set(&format!("listen.advertise={front}"));
            node.replace_seed(0, &format!("{}:{INTERNODE_PORT}", fronts[0]));
            node.set(&format!("node.rack={MARKER}"));
            if is_secured {
                node.use_secret(&secret);
            }
        }
        cluster.bring_up_all()?;

        let tls = is_secured.then(|| secret.trust()).transpose()?;
        let password = secret.admin_password();
        let client = match tls.clone() {
            Some(tls) => Client::dial_tls(fronts[0], tls)?,
            None => Client::dial(fronts[0])?,
        };
        let mut client = client.start_as("admin", &password)?;
        client.run(KEYSPACE)?;
        client.run("CREATE TABLE app.t (k int PRIMARY KEY, v text)")?;
        client.run_at(
            &format!("INSERT INTO app.t (k, v) VALUES (1, '{MARKER}')"),
            Consistency::All,
        )?;
        ensure!(client.rows("SELECT v FROM app.t")?.shown()? == [MARKER]);
        let status = request(fronts[1], tls, "GET /api/status", &basic("admin", &password))?;
        ensure!(status.contains(MARKER), "{status}");

        for port in ports {
            let of_port = tunnels.iter().filter(|(of, _)| *of == port);
            let seen: Vec<_> = of_port.flat_map(|(_, tunnel)| tunnel.seen()).collect();
            let text = String::from_utf8_lossy(&seen);
            ensure!(!seen.is_empty(), "port {port} was not proxied");
            ensure!(text.contains(MARKER) != is_secured, "port {port}, secured: {is_secured}");
            ensure!(!text.contains(&password));
        }
        cluster.finish()?;
    }
    Ok(())
}

/// Returns the history of the metadata of a secured node.
fn epochs_of(node: IpAddr, secret: &TestSecret) -> Result<serde_json::Value> {
    let response =
        request(node, None, "GET /api/epochs", &basic("admin", &secret.admin_password()))?;
    let (_, body) = response.split_once("\r\n\r\n").context("no body")?;
    Ok(serde_json::from_str(body)?)
}

/// An unused address in the loopback network of `node`.
fn front_of(node: IpAddr) -> Result<IpAddr> {
    Ok(Ipv4Addr::from_bits(node.to_string().parse::<Ipv4Addr>()?.to_bits() + 50).into())
}

fn refuses_to_start(node: &mut Node, why: &str) -> Result<()> {
    node.start()?;
    ensure!(!node.wait_end(READY_LIMIT)?.success(), "it has started");
    let log = node.log()?;
    ensure!(log::tail(&log, 1).contains(why), "{}", log::tail(&log, 3));
    Ok(())
}
