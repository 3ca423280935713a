//! The login on the CQL port, and the limits on connections that have not logged in.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{Shutdown, TcpStream};
use std::sync::Arc;

use anyhow::{Result, bail, ensure};
use harness::cluster::{READY_LIMIT, settle_true};
use harness::cql::code::{BAD_CREDENTIALS, PROTOCOL_ERROR};
use harness::cql::{frame_bytes, header_bytes, opcode, password_body, read_reply, startup_body};
use harness::place::{ADMIN_PORT, CQL_PORT, INTERNODE_PORT};
use harness::{Client, Cluster, Reply, TestRng, admin, wait};
use rustls::ClientConnection;

const APP: &str = "CREATE ROLE app WITH PASSWORD = 'first secret' AND LOGIN = true";

fn refused(reply: Reply, code: i32, message: &str) -> Result<()> {
    let Reply::Refused(refusal) = reply else { bail!("{reply:?} instead of: {message}") };
    ensure!(refusal.code == code && refusal.message.contains(message), "{refusal:?}");
    Ok(())
}

#[test]
fn only_the_current_password_of_a_role_with_login_is_admitted() -> Result<()> {
    let mut cluster = Cluster::builder("login").nodes(1).secured().start()?;
    let node = cluster.addresses()[0];
    let mut admin = cluster.node(0).client()?;
    admin.run(APP)?;
    admin.run("CREATE ROLE team WITH PASSWORD = 'team secret'")?;

    let mut client = Client::dial(node)?;
    refused(client.send_password("app", "first secret")?, PROTOCOL_ERROR, "must be STARTUP")?;
    ensure!(client.startup()? == Reply::Authenticate);
    refused(client.startup()?, PROTOCOL_ERROR, "requires a login")?;
    refused(client.query("SELECT * FROM system.local")?, PROTOCOL_ERROR, "requires a login")?;
    refused(client.prepare("SELECT * FROM system.local")?, PROTOCOL_ERROR, "requires a login")?;
    ensure!(client.register(&["SCHEMA_CHANGE"]).is_err());
    for (user, password, message) in [
        ("app", "wrong secret", "Provided username app and/or password are incorrect"),
        ("typed secret", "x", "Provided username typed secret and/or password are incorrect"),
        ("team", "team secret", "team is not permitted to log in"),
        ("admin", "", "incorrect"),
    ] {
        refused(client.send_password(user, password)?, BAD_CREDENTIALS, message)?;
    }
    refused(client.exchange(opcode::AUTH_RESPONSE, &[255; 4])?, BAD_CREDENTIALS, "SASL PLAIN")?;
    ensure!(client.send_password("app", "first secret")? == Reply::LoggedIn);
    refused(client.send_password("team", "x")?, PROTOCOL_ERROR, "the connection is ready")?;
    let clients = admin.rows("SELECT username, logged_in FROM system_views.clients")?.shown()?;
    ensure!(clients.contains(&"app | true".to_owned()), "{clients:?}");

    let mut stranger = Client::dial(node)?;
    stranger.startup()?;
    stranger.send(&header_bytes(4, 1, opcode::AUTH_RESPONSE, (64 << 10) + 1))?;
    refused(read_reply(&stranger.receive()?)?.0, PROTOCOL_ERROR, "the limit is 65536")?;
    stranger.drain()?;

    admin.run("ALTER ROLE app WITH PASSWORD = 'second secret'")?;
    ensure!(Client::log_in(node, "app", "first secret").is_err(), "the old password is cached");
    client.rows("SELECT key FROM system.local")?;
    admin.run("ALTER ROLE app WITH LOGIN = false")?;
    client.drain()?;
    admin.run("ALTER ROLE app WITH LOGIN = true")?;
    let mut client = Client::log_in(node, "app", "second secret")?;
    admin.run("DROP ROLE app")?;
    client.drain()?;

    cluster.node(0).wait_logged(r#"event="login" role="app""#)?;
    cluster.node(0).wait_logged(r#"event="login_failed" role="app""#)?;
    let log = cluster.node(0).log()?;
    ensure!(!log.contains(" secret\"") && !log.contains(" secret'") && !log.contains("$argon2"));
    cluster.finish()
}

#[test]
fn strangers_take_neither_the_places_nor_the_logins_of_clients() -> Result<()> {
    const PENDING_MAX: usize = 100;
    let builder = Cluster::builder("login-flood").nodes(1).secured().set("cql.connections_max=60");
    let mut cluster = builder.set(&format!("cql.pending_max={PENDING_MAX}")).start()?;
    let node = cluster.addresses()[0];
    cluster.define(&[APP])?;

    // A connection pool logs in at once.
    let start = |user: &str, password: &str| -> Result<Client> {
        let mut client = Client::dial(node)?;
        client.startup()?;
        client.send(&frame_bytes(4, 1, opcode::AUTH_RESPONSE, &password_body(user, password)))?;
        Ok(client)
    };
    let mut pool: Vec<_> = (0..50).map(|_| start("app", "first secret")).collect::<Result<_>>()?;
    for client in &mut pool {
        ensure!(read_reply(&client.receive()?)?.0 == Reply::LoggedIn);
    }

    for port in [CQL_PORT, INTERNODE_PORT, ADMIN_PORT] {
        let connect = |_| TcpStream::connect((node, port));
        let silent = (0..3 * PENDING_MAX).map(connect).collect::<Result<Vec<_>, _>>()?;
        silent.iter().try_for_each(|socket| socket.set_nonblocking(true))?;
        let is_open = |mut socket: &TcpStream| {
            socket.read(&mut [0]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
        };
        settle_true("the oldest connections to be closed", || {
            Ok(!silent[..2 * PENDING_MAX].iter().any(is_open))
        })?;
        ensure!(silent.last().is_some_and(is_open), "the newest connection to {port} is closed");
        Client::log_in(node, "app", "first secret")?;
        ensure!(admin::is_ready(node));
    }

    let guess = |number| start(&format!("role {number}"), "guess");
    let mut guesses: Vec<_> = (0..90).map(guess).collect::<Result<_>>()?;
    Client::log_in(node, "app", "first secret")?;
    cluster.node(0).client()?;
    // The guesses are checked one at a time, with pauses, so the last one still waits.
    for client in &mut guesses[..10] {
        refused(read_reply(&client.receive()?)?.0, BAD_CREDENTIALS, "incorrect")?;
    }
    ensure!((10..90).contains(&admin::counter(node, "starling_logins_failed_total")?));
    pool[0].rows("SELECT key FROM system.local")?;
    cluster.finish()
}

#[test]
fn many_roles_log_in_at_once_from_one_address() -> Result<()> {
    let mut cluster = Cluster::builder("many-roles").nodes(1).secured().start()?;
    let (node, mut admin) = (cluster.addresses()[0], cluster.node(0).client()?);
    let mut clients = Vec::new();
    for number in 0..40 {
        admin.run(&format!("CREATE USER u{number} WITH PASSWORD 'p{number}'"))?;
    }
    let began = wait::now();
    for number in 0..40 {
        let mut client = Client::dial(node)?;
        client.startup()?;
        let body = password_body(&format!("u{number}"), &format!("p{number}"));
        client.send(&frame_bytes(4, 1, opcode::AUTH_RESPONSE, &body))?;
        clients.push(client);
    }
    for (number, client) in clients.iter_mut().enumerate() {
        match client.receive() {
            // A busy node hashes slowly, and drops a login after 10 s. Drivers then connect again.
            Err(_) if began.elapsed().as_secs() >= 10 => {
                Client::log_in(node, &format!("u{number}"), &format!("p{number}"))?;
            }
            response => assert_eq!(read_reply(&response?)?.0, Reply::LoggedIn),
        }
    }
    cluster.finish()
}

#[test]
fn fuzz_every_port_with_damaged_openings() -> Result<()> {
    let mut cluster = Cluster::builder("login-fuzz").nodes(1).secured().start()?;
    let (node, mut chance) = (cluster.addresses()[0], TestRng::new("damaged openings"));
    let mut tls = Vec::new();
    ClientConnection::new(Arc::new(cluster.secret().trust()?), node.into())?.write_tls(&mut tls)?;
    let cql = |version| {
        // A token without a password is refused without a hash, so the test stays quick.
        let token = frame_bytes(version, 1, opcode::AUTH_RESPONSE, b"\0\0\0\x04\0app");
        [frame_bytes(version, 0, opcode::STARTUP, &startup_body()), token].concat()
    };
    let http =
        b"POST /api/repair HTTP/1.1\r\nAuthorization: Bearer 00\r\nContent-Length: 2\r\n\r\n{}";
    let openings = [tls, cql(4), cql(5), http.to_vec()];
    for _ in 0..2_000 {
        let mut bytes = chance.of_these(&openings).clone();
        for _ in 0..chance.below(4) {
            let at = chance.below(bytes.len());
            bytes[at] = u8::try_from(chance.below(256))?;
        }
        bytes.truncate(chance.below(2 * bytes.len()));
        let port = *chance.of_these(&[CQL_PORT, INTERNODE_PORT, ADMIN_PORT]);
        let mut socket = TcpStream::connect((node, port))?;
        socket.set_read_timeout(Some(READY_LIMIT))?;
        // The node may reset the connection at any point, but it must end it.
        let sent = socket.write_all(&bytes).and_then(|()| socket.shutdown(Shutdown::Write));
        let ended = sent.and_then(|()| socket.read_to_end(&mut Vec::new()));
        ensure!(!ended.is_err_and(|it| it.kind() == ErrorKind::WouldBlock), "{port}: {bytes:?}");
    }
    ensure!(admin::counter(node, "starling_logins_total")? == 0);
    ensure!(admin::counter(node, "starling_logins_failed_total")? > 0);
    let lines = cluster.node(0).log()?.lines().count();
    ensure!(lines < 1_000, "strangers have caused {lines} lines in the log");
    cluster.node(0).client()?;
    cluster.finish()
}
