//! The access check of the admin port in a secured cluster.

use std::io::{Read, Write};
use std::net::{IpAddr, TcpStream};
use std::sync::Arc;

use anyhow::{Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use harness::cluster::READY_LIMIT;
use harness::place::ADMIN_PORT;
use harness::{Client, Cluster};
use rustls::{ClientConfig, ClientConnection, StreamOwned};

/// Sends one request, such as `GET /live`, with further header lines. Returns the whole response.
pub(super) fn request(
    node: IpAddr,
    tls: Option<ClientConfig>,
    line: &str,
    headers: &str,
) -> Result<String> {
    fn exchange(mut stream: impl Read + Write, request: &str) -> Result<String> {
        stream.write_all(request.as_bytes())?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        Ok(response)
    }
    let json = "Content-Type: application/json\r\nContent-Length: 2\r\n\r\n{}";
    let rest = if line.starts_with("POST") { json } else { "\r\n" };
    let request =
        format!("{line} HTTP/1.1\r\nHost: {node}\r\nConnection: close\r\n{headers}{rest}");
    let socket = TcpStream::connect((node, ADMIN_PORT))?;
    socket.set_read_timeout(Some(READY_LIMIT))?;
    let Some(tls) = tls else { return exchange(socket, &request) };
    exchange(StreamOwned::new(ClientConnection::new(Arc::new(tls), node.into())?, socket), &request)
}

/// The header line with a role's credentials.
pub(super) fn basic(user: &str, password: &str) -> String {
    format!("Authorization: Basic {}\r\n", STANDARD.encode(format!("{user}:{password}")))
}

#[test]
fn probes_are_open_looking_needs_a_grant_and_changing_needs_a_superuser() -> Result<()> {
    let mut cluster = Cluster::builder("admin-login").nodes(1).secured().start()?;
    let (node, secret) = (cluster.addresses()[0], cluster.secret().clone());
    cluster.define(&[
        "CREATE ROLE app WITH PASSWORD = 'of app' AND LOGIN = true",
        "CREATE ROLE viewer WITH PASSWORD = 'of:viewer' AND LOGIN = true",
        "GRANT SELECT ON KEYSPACE system_views TO viewer",
        "CREATE ROLE boss WITH PASSWORD = 'of boss' AND LOGIN = true AND SUPERUSER = true",
    ])?;
    let token = secret.first().admin_token();
    let bearer = |token: &str| format!("Authorization: Bearer {token}\r\n");
    let looks = [
        "GET /",
        "GET /api/status",
        "GET /api/view/clients",
        "GET /api/secure",
        "GET /api/view/cluster_hints",
        "GET /api/hints?cluster=true",
        "GET /api/repair/pairs",
        "GET /api/dropped",
    ];
    let change = "POST /api/secure/reset-admin";
    for (credentials, may_look, may_change) in [
        (String::new(), 401, 401),
        (basic("viewer", "wrong"), 401, 401),
        (bearer(&secret.admin_password()), 401, 401),
        ("Authorization: Basic ???\r\n".to_owned(), 401, 401),
        (basic("app", "of app"), 403, 403),
        (basic("viewer", "of:viewer"), 200, 403),
        (basic("boss", "of boss"), 200, 200),
        (bearer(&token), 200, 200),
    ] {
        let probes = ["GET /live", "GET /ready", "GET /metrics"].map(|line| (line, 200));
        let others = looks.map(|line| (line, may_look)).into_iter().chain([(change, may_change)]);
        for (line, status) in probes.into_iter().chain(others) {
            let response = request(node, Some(secret.trust()?), line, &credentials)?;
            let is_right = response.starts_with(&format!("HTTP/1.1 {status}"))
                && response.contains("www-authenticate: Basic") == (status == 401);
            ensure!(is_right, "{line} with {credentials}: {response}");
        }
    }
    // A browser adds its credentials to the requests of any page.
    let from_page = basic("boss", "of boss") + "Origin: https://example.com\r\n";
    ensure!(request(node, None, change, &from_page)?.starts_with("HTTP/1.1 403"));

    cluster.node(0).client()?.run("ALTER ROLE admin WITH PASSWORD = 'forgotten'")?;
    ensure!(Client::log_in(node, "admin", &secret.admin_password()).is_err());
    request(node, None, change, &bearer(&token))?;
    Client::log_in(node, "admin", &secret.admin_password())?;

    let node = cluster.node(0);
    node.wait_logged(r#"event="admin_command" role="boss""#)?;
    node.wait_logged(r#"event="refused" role="viewer""#)?;
    let log = node.log()?;
    for hidden in [&*token, &secret.admin_password(), "of boss", "forgotten"] {
        ensure!(!log.contains(hidden), "the log shows {hidden}");
    }
    node.stop()?;
    node.set("admin.open_metrics=false");
    node.start()?;
    node.wait_ready(READY_LIMIT)?;
    ensure!(request(node.address(), None, "GET /metrics", "")?.starts_with("HTTP/1.1 401"));
    cluster.finish()
}

#[test]
fn the_replicas_of_a_row_need_select_on_its_table() -> Result<()> {
    let cluster = Cluster::builder("replicas-login").nodes(1).secured().start()?;
    let (node, secret) = (cluster.addresses()[0], cluster.secret().clone());
    cluster.define_app(
        1,
        &[
            "CREATE TABLE app.t (k int PRIMARY KEY, v text)",
            "INSERT INTO app.t (k, v) VALUES (1, 'private')",
            "CREATE USER u WITH PASSWORD 'p'",
            "GRANT SELECT ON KEYSPACE system_views TO u",
        ],
    )?;
    let (mut admin, mut user) = (cluster.nodes()[0].client()?, Client::log_in(node, "u", "p")?);
    let select = "SELECT versions FROM system_views.replicas \
                  WHERE keyspace_name = 'app' AND table_name = 't' AND key = '1'";
    let get = |credentials: &str| {
        request(node, Some(secret.trust()?), "GET /api/replicas?table=app.t&key=1", credentials)
    };
    let refusal = user.refusal(select)?;
    ensure!(refusal.code == 0x2100 && refusal.message.contains("app.t"), "{refusal:?}");
    ensure!(get("")?.starts_with("HTTP/1.1 401"));
    ensure!(get(&basic("u", "p"))?.starts_with("HTTP/1.1 403"));
    let bearer = format!("Authorization: Bearer {}\r\n", secret.first().admin_token());
    ensure!(get(&bearer)?.starts_with("HTTP/1.1 200"));

    admin.run("GRANT SELECT ON app.t TO u")?;
    let response = get(&basic("u", "p"))?;
    ensure!(response.contains("\"current\"") && !response.contains("private"), "{response}");
    admin.run("REVOKE SELECT ON KEYSPACE system_views FROM u")?;
    ensure!(user.rows(select)?.shown()?[0].contains("private"));
    cluster.finish()
}
