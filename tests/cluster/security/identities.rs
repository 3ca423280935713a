//! Login by client certificate, for a plain CQL client, the Rust driver and the commands.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use driver::{Session, Tls};
use harness::cluster::settle_true;
use harness::{Client, Cluster, Reply, place, wait};
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, SanType, date_time_ymd};
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use tokio::runtime::Runtime;

use super::driver::{Authority, REFUSALS};
use super::shell::User;

const DAY: Duration = Duration::from_hours(24);

const ROLES: &[&str] = &[
    "CREATE ROLE app WITH LOGIN = true",
    "CREATE ROLE ann WITH LOGIN = true AND PASSWORD = 'of ann'",
    "GRANT SELECT ON KEYSPACE system_views TO app",
    "ADD IDENTITY 'spiffe://test/app' TO ROLE app",
];

#[test]
fn a_certificate_logs_in_as_its_role_until_its_identity_is_dropped() -> Result<()> {
    let folder = place::scratch("identities")?;
    let file = |name: &str| folder.path().join(name);
    let (authority, now) = (Authority::new()?, Duration::from_micros(wait::wall_us().try_into()?));
    for (name, issuer, identity, expiry) in [
        ("app", Some(&authority), "spiffe://test/app", now + 10 * DAY),
        ("expired", Some(&authority), "spiffe://test/app", now.saturating_sub(DAY)),
        ("foreign", Some(&Authority::new()?), "spiffe://test/app", now + DAY),
        ("unknown", Some(&authority), "spiffe://test/unknown", now + DAY),
        ("nameless", Some(&authority), "https://test/app", now + DAY),
        ("trusted", None, "spiffe://test/app", now + 90 * DAY),
        ("untrusted", None, "spiffe://test/app", now + DAY),
    ] {
        issue(&file(name), issuer, identity, expiry)?;
    }
    fs::write(file("cas"), authority.pem() + &fs::read_to_string(file("trusted"))?)?;
    let builder = Cluster::builder("identities").nodes(2).secured().listed(REFUSALS);
    let mut cluster =
        builder.set(&format!("cql.tls_client_ca={}", file("cas").display())).start()?;
    let (mut admin, user) = (cluster.node(0).client()?, User::of(&cluster)?);
    ROLES.iter().try_for_each(|statement| admin.run(statement))?;
    let (node, ca) = (cluster.addresses()[1], Tls::ca_file(cluster.ca_file())?);
    let tls = |name: &str| ca.clone().client_certificate_files(file(name), file(name));
    let dial = |name: &str| Client::dial_tls(node, tls(name)?.into_config());
    let role_of = |client: &mut Client| client.rows("LIST ROLES")?.texts("role");
    let with = |name: &str| format!("--ca $CA --cert {}", file(name).display());
    let (shell, status) = ("starling shell $NODE -e 'LIST ROLES'", "starling status --host $NODE");

    let mut app = dial("app")?;
    ensure!(matches!(app.startup()?, Reply::Ready));
    assert_eq!(role_of(&mut app)?, ["app"]);
    let runtime = Runtime::new()?;
    let session = Session::builder().contact(node.to_string()).tls(tls("app")?).connect();
    let session = runtime.block_on(session)?;
    runtime.block_on(session.execute("SELECT * FROM system_views.nodes"))?;
    drop(session);
    for name in ["app", "trusted"] {
        ensure!(user.run(&format!("STARLING_USER=ann {shell} {}", with(name)))?.contains("app"));
        user.run(&format!("{status} {}", with(name)))?;
    }
    let outcome = user.outcome(&format!("starling secure status --host $NODE {}", with("app")))?;
    ensure!(
        outcome.stdout.contains("connected client spiffe://test/app expires on"),
        "{outcome:?}"
    );
    ensure!(outcome.stderr.contains(", in 9 days"), "{outcome:?}");
    user.refused(&format!("starling repair --host $NODE {}", with("app")), 1, "needs a superuser")?;
    let login = "starling shell $NODE -e \"LOGIN ann 'of ann'\" -e 'LIST ROLES'";
    ensure!(!user.run(&format!("{login} {}", with("app")))?.contains("app"));

    for (name, why) in [
        ("expired", "its certificate has expired"),
        ("foreign", "its certificate is from an unknown CA"),
        ("unknown", "Certificate identity 'spiffe://test/unknown' not authorized"),
        ("nameless", "its certificate has no spiffe:// URI"),
        ("untrusted", "is not in the trusted file"),
    ] {
        for command in [shell, status] {
            user.refused(&format!("{command} {}", with(name)), 1, why)?;
        }
        assert_eq!(role_of(&mut dial(name)?.start_as("ann", "of ann")?)?, ["ann"]);
        cluster.node(1).wait_logged(why)?;
    }

    let old = Client::dial_tls(node, as_version_1(tls("app")?.into_config())?)?;
    assert_eq!(role_of(&mut old.start_as("ann", "of ann")?)?, ["ann"]);
    cluster.node(1).wait_logged("X.509 version 1")?;

    let mut ann = Client::dial_tls(node, ca.clone().into_config())?.start_as("ann", "of ann")?;
    admin.run("GRANT CREATE ON ALL ROLES TO ann")?;
    for (statement, why) in [
        ("ADD IDENTITY 'spiffe://test/unknown' TO ROLE app", "needs ALTER on <role app>"),
        ("DROP IDENTITY 'spiffe://test/app'", "needs DROP on <role app>"),
    ] {
        ensure!(ann.refusal(statement)?.message.contains(why), "{statement}");
    }
    admin.run("GRANT ALTER ON ALL ROLES TO ann")?;
    let refusal = ann.refusal("ADD IDENTITY 'spiffe://test/unknown' TO ROLE admin")?;
    ensure!(refusal.message.contains("Only superusers"), "{refusal:?}");

    // The admin port checks each request of a connection against the current CAs.
    let connection = ClientConnection::new(tls("trusted")?.into_config().into(), node.into())?;
    let mut kept = StreamOwned::new(connection, TcpStream::connect((node, place::ADMIN_PORT))?);
    let mut head = || -> Result<String> {
        write!(kept, "HEAD /api/status HTTP/1.1\r\nHost: {node}\r\n\r\n")?;
        let lines = BufReader::new(&mut kept).lines().map_while(Result::ok);
        Ok(lines.take_while(|line| !line.is_empty()).collect())
    };
    ensure!(head()?.starts_with("HTTP/1.1 200"));
    fs::write(file("cas"), authority.pem())?;
    cluster.node(1).wait_logged("loaded new CAs")?;
    settle_true("the removed CA to be refused", || Ok(head()?.starts_with("HTTP/1.1 401")))?;

    admin.run("DROP IDENTITY 'spiffe://test/app'")?;
    app.drain()?;
    user.refused(&format!("{status} {}", with("app")), 1, "not authorized")?;
    assert_eq!(role_of(&mut ann)?, ["ann"]);
    cluster.finish()
}

/// Sets the field `version` of the client's certificate to 1.
fn as_version_1(mut config: ClientConfig) -> Result<ClientConfig> {
    const VERSION_3: [u8; 5] = [0xa0, 3, 2, 1, 2];
    let own = config.client_auth_cert_resolver.resolve(&[], &[]).context("no certificate")?;
    let (mut der, mut own) = (own.cert[0].to_vec(), Arc::unwrap_or_clone(own));
    let at = der.windows(5).position(|it| it == VERSION_3).context("no version")?;
    der[at + 4] = 0;
    own.cert[0] = der.into();
    config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(own));
    Ok(config)
}

/// Writes a client certificate and its key. Without an issuer it is self-signed and marked as a CA.
fn issue(path: &Path, issuer: Option<&Authority>, identity: &str, expiry: Duration) -> Result<()> {
    let (mut params, key) = (CertificateParams::default(), KeyPair::generate()?);
    params.subject_alt_names.push(SanType::URI(identity.try_into()?));
    params.not_after = date_time_ymd(1970, 1, 1) + expiry;
    let certificate = if let Some(issuer) = issuer {
        params.signed_by(&key, &issuer.0)?
    } else {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.self_signed(&key)?
    };
    Ok(fs::write(path, certificate.pem() + &key.serialize_pem())?)
}
