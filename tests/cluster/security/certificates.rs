//! TLS for clients: the operator's certificate, changed files, and slow readers.

use std::fs;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::cluster::settle;
use harness::cql::{Ask, frame_bytes, opcode, query_body, read_reply};
use harness::{Client, Cluster, Consistency, Reply, admin, place, wait};
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::{ClientConfig, RootCertStore};
use security::Secret;

use super::driver::{OWN_NAME, with_certificate};
use super::shell::User;

#[test]
fn changed_files_are_loaded_and_broken_ones_are_reported_and_ignored() -> Result<()> {
    let directory = place::scratch("certificates")?;
    let (cert, key) = (directory.path().join("cert.pem"), directory.path().join("key.pem"));
    let builder = Cluster::builder("own-certificate").nodes(1).secured();
    let builder = builder.listed(&["the node keeps the", "cql.tls_cert, ", "cql.tls_key"]);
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
    cluster.bring_up_all()?;
    let mut connected = log_in(&first)?;

    let second = install(3000)?;
    settle("the new certificate", || log_in(&second))?;
    ensure!(log_in(&first).is_err());
    cluster.node(0).wait_logged("the client's TLS handshake failed: it does not trust the CA")?;

    fs::write(&key, "").and(fs::write(secret.file(), "a passphrase"))?;
    cluster.node(0).wait_logged("key.pem: no unencrypted private key in PEM format")?;
    cluster.node(0).wait_logged("line 1 is not hexadecimal")?;
    log_in(&second)?;

    let expired = install(2001)?;
    cluster.node(0).wait_logged("cert.pem: its certificate has expired")?;
    ensure!(log_in(&expired).is_err_and(|error| error.to_string().contains("expired")));
    connected.rows("SELECT key FROM system.local")?;
    cluster.finish()
}

#[test]
fn a_self_signed_certificate_is_accepted_and_reported_before_and_after_it_expires() -> Result<()> {
    const DAY: Duration = Duration::from_hours(24);
    let directory = place::scratch("self-signed")?;
    let pem = directory.path().join("node.pem");
    let now = Duration::from_micros(wait::wall_us().try_into()?);
    // Like `openssl req -x509`, this marks the certificate as a CA.
    let write = |path: &std::path::Path, expiry: Duration| -> Result<()> {
        let (mut params, key) = (CertificateParams::new([OWN_NAME.into()])?, KeyPair::generate()?);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.not_after = date_time_ymd(1970, 1, 1) + expiry;
        Ok(fs::write(path, params.self_signed(&key)?.pem() + &key.serialize_pem())?)
    };
    write(&pem, now + 20 * DAY)?;
    let mut cluster = with_certificate("self-signed", &pem)?;
    let (user, node) = (User::of(&cluster)?, cluster.addresses()[0]);
    write(&user.home.path().join("other.pem"), now + DAY)?;
    user.run(&format!("chmod 644 {}; starling secret password $SECRET > admin", pem.display()))?;
    let trusting =
        |command: &str, ca: &str| format!("{command} -u admin --password-file admin --ca {ca}");
    let (shell, status) = ("starling shell $NODE -e 'LIST ROLES'", "starling status --host $NODE");
    let named = format!("{} --tls-name {OWN_NAME}", pem.display());
    for command in [shell, status] {
        user.run(&trusting(command, &named))?;
        user.refused(&trusting(command, &pem.display().to_string()), 1, "--tls-name")?;
        user.refused(&trusting(command, "other.pem"), 1, "is not in the trusted file")?;
    }

    let mut reported = |text: &str, seconds: std::ops::Range<f64>| -> Result<()> {
        for command in ["secure status", "status"] {
            let shown =
                user.run(&format!("starling {command} --host $NODE --secret-file $SECRET"))?;
            ensure!(shown.contains(text) && !shown.contains("next: nothing"), "{shown}");
        }
        let series = "starling_certificate_expiry_seconds{certificate=\"tls_cert\"} ";
        let metrics = admin::metrics(node)?;
        let notice = series.replace("expiry", "notice") + "2419200";
        ensure!(metrics.contains(&notice), "{metrics}");
        let left = metrics.lines().find_map(|line| line.strip_prefix(series)?.parse().ok());
        ensure!(left.is_some_and(|left: f64| seconds.contains(&left)), "{left:?}");
        cluster.node(0).wait_logged(text)
    };
    for text in [", in 19 days", "every user of the machine can read cql.tls_key"] {
        reported(text, (19 * DAY).as_secs_f64()..(20 * DAY).as_secs_f64() + 1.0)?;
    }
    write(&pem, now.saturating_sub(DAY))?;
    reported("its certificate has expired on", -2.0 * DAY.as_secs_f64()..0.0)?;
    user.refused(&trusting(shell, &named), 1, "the node's certificate has expired")?;

    write(&pem, now + 90 * DAY)?;
    user.run(&format!("chmod 640 {}", pem.display()))?;
    let shown = user.run("starling secure status --host $NODE --secret-file $SECRET")?;
    ensure!(shown.ends_with("\n\nnext: nothing; the cluster is secured\n"), "{shown}");
    user.run("starling secret ca $SECRET | cmp - $CA")?;
    let data = cluster.node(0).data_dir();
    ensure!(user.run(&format!("stat -c %a {}/rows", data.display()))? == "700\n");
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
    cluster.define_app(1, &["CREATE TABLE app.t (k int PRIMARY KEY, v text)"])?;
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
