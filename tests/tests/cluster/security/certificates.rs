//! TLS for clients: the operator's certificate, changed files, and slow readers.

use std::fs;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Result, ensure};
use rcgen::{CertificateParams, KeyPair, date_time_ymd};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::{ClientConfig, RootCertStore};
use security::Secret;
use starling_tests::cluster::settle;
use starling_tests::cql::{Ask, frame_bytes, opcode, query_body, read_reply};
use starling_tests::{Client, Cluster, Consistency, Reply, place};

use super::nodes::logged;

#[test]
fn changed_files_are_loaded_and_broken_ones_are_reported_and_ignored() -> Result<()> {
    let directory = place::scratch("certificates")?;
    let (cert, key) = (directory.path().join("cert.pem"), directory.path().join("key.pem"));
    let builder = Cluster::builder("own-certificate").nodes(1).secured();
    let builder = builder.listed(&["the node keeps the", "clients refuse cql.tls_cert"]);
    let builder = builder.set(&format!("cql.tls_cert={}", cert.display()));
    let mut cluster = builder.set(&format!("cql.tls_key={}", key.display())).build()?;
    let (node, secret) = (cluster.addresses()[0], cluster.secret().clone());
    // Writes a self-signed certificate, and returns the settings of a client that trusts it.
    let install = |expires: i32| -> Result<ClientConfig> {
        let (mut params, pair) =
            (CertificateParams::new([node.to_string()])?, KeyPair::generate()?);
        params.not_after = date_time_ymd(expires, 1, 1);
        let certificate = params.self_signed(&pair)?;
        fs::write(&cert, certificate.pem()).and(fs::write(&key, pair.serialize_pem()))?;
        let mut roots = RootCertStore::empty();
        roots.add(certificate.into())?;
        let builder = ClientConfig::builder_with_provider(default_provider().into());
        let builder = builder.with_safe_default_protocol_versions()?;
        Ok(builder.with_root_certificates(roots).with_no_client_auth())
    };
    let log_in = |tls: &ClientConfig| {
        Client::dial_tls(node, tls.clone())?.start_as("admin", &secret.admin_password())
    };
    let first = install(3000)?;
    cluster.start_all()?;
    cluster.wait_ready()?;
    let mut connected = log_in(&first)?;

    let second = install(3000)?;
    settle("the new certificate", || log_in(&second))?;
    ensure!(log_in(&first).is_err());
    logged(cluster.node(0), "the client's TLS handshake failed: it does not trust the CA")?;

    fs::write(&key, "").and(fs::write(secret.file(), "a passphrase"))?;
    logged(cluster.node(0), "key.pem: no unencrypted private key in PEM format")?;
    logged(cluster.node(0), "line 1 is not hexadecimal")?;
    log_in(&second)?;

    let expired = install(2001)?;
    logged(cluster.node(0), "cert.pem: its certificate has expired")?;
    ensure!(log_in(&expired).is_err_and(|error| error.to_string().contains("expired")));
    connected.rows("SELECT key FROM system.local")?;
    cluster.finish()
}

#[test]
fn removing_a_secret_ends_the_sessions_of_its_password_and_no_others() -> Result<()> {
    let mut cluster = Cluster::builder("stolen-secret").nodes(1).secured().start()?;
    let mut thief = cluster.node(0).client()?;
    thief.run("ALTER ROLE admin WITH PASSWORD = 'chosen'")?;
    let mut other = Client::log_in(cluster.addresses()[0], "admin", "chosen")?;
    cluster.secret().write(&[&Secret::generate()?])?;
    thief.drain()?;
    other.rows("SELECT key FROM system.local")?;
    cluster.finish()
}

#[test]
fn a_slow_reader_gets_its_last_reply() -> Result<()> {
    const REQUESTS: i16 = 200;
    let cluster = Cluster::builder("slow-tls-reader").nodes(1).secured().start()?;
    let client = Client::dial_tls(cluster.addresses()[0], cluster.secret().trust()?)?;
    let mut client = client.start_as("admin", &cluster.admin_password())?;
    let value = "v".repeat(100_003);
    client.run(
        "CREATE KEYSPACE app WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
    )?;
    client.run("CREATE TABLE app.t (k int PRIMARY KEY, v text)")?;
    client.run(&format!("INSERT INTO app.t (k, v) VALUES (1, '{value}')"))?;
    let select = query_body("SELECT v FROM app.t WHERE k = 1", &Ask::at(Consistency::One));
    for stream in 0..REQUESTS {
        client.send(&frame_bytes(4, stream, opcode::QUERY, &select))?;
    }
    // The replies are far larger than the socket's buffers, which thus stay full.
    for _ in 0..REQUESTS {
        sleep(Duration::from_millis(3));
        let (reply, _) = read_reply(&client.receive()?)?;
        ensure!(matches!(reply, Reply::Rows(rows) if rows.shown()? == [&*value]));
    }
    cluster.finish()
}
