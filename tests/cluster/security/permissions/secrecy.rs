//! What must not be shown: passwords, hashes, the traces of other roles, and values without SELECT.

use std::fmt::Write as _;

use anyhow::{Context as _, Result, ensure};
use harness::cluster::settle;
use harness::cql::{Ask, BatchStatement, opcode, query_body};
use harness::{Client, Cluster};
use types::Consistency::Quorum;
use uuid::Uuid;

use super::{batch, execute_body};
use crate::security::shell::User;

/// A bcrypt hash of `password`.
const HASH: &str = "$2a$04$McJPwPA6.tP8YONq46nPH.UDrcPE2CluIAQpAGuYgx00TdWEF2Nzq";

/// Statements that succeed, and statements that fail. Every password has the marker `zq`.
const ACCEPTED: [&str; 3] = [
    "CREATE ROLE IF NOT EXISTS a WITH PASSWORD = 'zq1' AND LOGIN = true",
    "CREATE USER IF NOT EXISTS b WITH PASSWORD $$zq'2$$ NOSUPERUSER",
    "ALTER ROLE a WITH PASSWORD = 'zq3' /* a remark */ AND SUPERUSER = false",
];
const REFUSED: [&str; 8] = [
    "CREATE ROLE a WITH PASSWORD = 'zq4'",
    "CREATE ROLE c WITH PASSWORD 'zq5'",
    "CREATE ROLE c WITH PASSWORD = 'z'zq6'",
    "CREATE ROLE c WITH PASWORD = 'zq7",
    "CREATE ROLE c WITH PASSWORD = 'zq8\0'",
    "CREATE ROLE c WITH PASSWORD = ''",
    "CREATE ROLE c WITH HASHED PASSWORD = 'zq9'",
    "LOGIN a 'zq10'",
];

#[test]
fn passwords_and_hashes_appear_nowhere() -> Result<()> {
    let builder = Cluster::builder("secrecy").nodes(1).set("traces.slow=1ns");
    let cluster = builder.secured().start()?;
    let node = &cluster.nodes()[0];
    let (mut admin, ask, mut shown) = (node.client()?, Ask::at(Quorum), String::new());
    let import = format!("CREATE USER IF NOT EXISTS imported WITH HASHED PASSWORD '{HASH}'");
    for text in ACCEPTED.into_iter().chain([&*import]) {
        admin.run(text)?;
        let id = admin.prepared_id(text)?;
        ensure!(admin.trace(opcode::EXECUTE, &execute_body(&id, &ask)?)?.1, "{text}");
    }
    Client::log_in(node.address(), "imported", "password")?;
    Client::log_in(node.address(), "a", "zq3")?;
    ensure!(Client::log_in(node.address(), "a", "zq1").is_err(), "the old password still works");
    let mut user = Client::log_in(node.address(), "b", "zq'2")?;
    let long = format!("CREATE ROLE c WITH PASSWORD = '{}'", "zq".repeat(513));
    for text in REFUSED.into_iter().chain([&*long]) {
        writeln!(shown, "{:?} {:?}", admin.refusal(text)?, user.refusal(text)?)?;
        writeln!(shown, "{:?}", batch(&mut user, &[BatchStatement::Text(text)])?)?;
        admin.trace(opcode::QUERY, &query_body(text, &ask))?;
    }
    let views = admin.rows("SELECT * FROM system_virtual_schema.tables")?.shown()?;
    let views = views.iter().map(|row| row.splitn(3, " | ").take(2).collect::<Vec<_>>().join("."));
    // The slow log keeps only the latest statements, so it is read first.
    let first = ["system_views.slow_queries", "system_traces.sessions", "system_traces.events"];
    for table in first.map(str::to_owned).into_iter().chain(views) {
        let rows = admin.rows(&format!("SELECT * FROM {table}"))?.shown()?.join("\n");
        ensure!(!first.contains(&&*table) || rows.contains("*****"), "{table}: {rows}");
        shown.push_str(&rows);
    }
    admin.run("GRANT SELECT ON KEYSPACE system_auth TO b")?;
    shown.extend(user.rows("SELECT * FROM system_auth.roles")?.shown()?);
    let hashes = admin.rows("SELECT * FROM system_auth.roles")?.texts("salted_hash")?;
    ensure!(hashes.len() == 3 && hashes.iter().any(|hash| hash == HASH), "{hashes:?}");

    admin.run(super::KEYSPACE)?;
    let log = node.log()?;
    for (event, detail) in [
        ("role_change", "ALTER ROLE a WITH PASSWORD = '*****' AND SUPERUSER = false"),
        ("refused", "User b does not have sufficient privileges"),
        ("schema_change", "CREATE KEYSPACE app"),
    ] {
        let is_it = |line: &str| line.contains(event) && line.contains(detail);
        ensure!(log.lines().any(is_it), "the audit log lacks {event}: {detail}");
    }
    for line in shown.lines().chain(log.lines()) {
        let has_marker = (1..10).any(|number| line.contains(&format!("zq{number}")));
        let has_secret = ["zqzq", "zq'", "$argon2", &HASH[7..]].iter().any(|it| line.contains(it));
        ensure!(!has_marker && !has_secret, "{line}");
    }
    cluster.finish()
}

#[test]
fn a_role_without_select_writes_but_learns_no_value() -> Result<()> {
    let builder = Cluster::builder("write-only").nodes(2).secured().set("siblings.bytes_max=64KiB");
    let cluster = builder.start()?;
    cluster.define_app(
        1,
        &[
            "CREATE TABLE app.siblings (k int PRIMARY KEY, v text, l list<int>)",
            "CREATE TABLE app.merged (k int PRIMARY KEY, l list<int>) WITH conflict = 'merge'",
            "CREATE TABLE app.lww (k int PRIMARY KEY, l list<int>) WITH conflict = 'lww'",
            "CREATE TABLE app.counts (k int PRIMARY KEY, n counter)",
            "CREATE USER u WITH PASSWORD 'p'",
            "GRANT MODIFY ON KEYSPACE app TO u",
        ],
    )?;
    // One of the two nodes forwards the writes of a key.
    for (k, node) in [0, 1].into_iter().flat_map(|k| cluster.nodes().iter().map(move |it| (k, it)))
    {
        let (mut admin, mut user) = (node.client()?, Client::log_in(node.address(), "u", "p")?);
        let insert = format!("INSERT INTO app.siblings (k, v) VALUES ({k}, 'guess')");
        admin.run(&insert)?;
        for (client, is_told) in [(&mut admin, true), (&mut user, false)] {
            client.run(&insert)?;
            let warnings = client.warnings().join("; ");
            ensure!(warnings.contains("equal content") == is_told, "{warnings}");
        }
        let large = insert.replace("guess", &"x".repeat(70_000));
        let refusal = user.refusal(&large)?.message;
        ensure!(refusal == "the row would be larger than siblings.bytes_max", "{refusal}");
        // Only a role with SELECT may learn that an UPDATE changes nothing.
        let guess = format!("UPDATE app.siblings SET v = 'guess' WHERE k = {k}");
        admin.run(&format!("DELETE FROM app.siblings WHERE k = {k}"))?;
        user.run(&guess)?;
        admin.run(&guess)?;
        assert_eq!(user.refusal(&guess)?, user.refusal(&guess.replace("guess", "wrong"))?);
        for table in ["siblings USING CONTEXT null", "merged", "lww"] {
            admin.run(&format!("UPDATE app.{table} SET l = [1, 2, 3] WHERE k = {k}"))?;
            let edit = format!("UPDATE app.{table} SET l[9] = 0 WHERE k = {k}");
            ensure!(admin.refusal(&edit)?.message.ends_with("list has size 3"));
            assert_eq!(user.refusal(&edit)?.message, "List index 9 out of bound");
        }

        let add = |delta: i64| format!("UPDATE app.counts SET n = n + {delta} WHERE k = {k}");
        admin.run(&format!("DELETE FROM app.counts WHERE k = {k}"))?;
        admin.run(&add(7))?;
        ensure!(admin.refusal(&add(i64::MAX))?.message.contains("out of the range"));
        user.run(&add(i64::MAX))?;
        user.run(&add(-i64::MAX))?;
        assert_eq!(admin.rows(&format!("SELECT n FROM app.counts WHERE k = {k}"))?.shown()?, ["7"]);

        let (id, _) = user.trace(opcode::QUERY, &query_body(&insert, &Ask::at(Quorum)))?;
        let steps = format!("SELECT activity FROM system_traces.events WHERE session_id = {id}");
        let steps = user.rows(&steps)?.shown()?.join("\n");
        ensure!(steps.contains("Received") && !steps.contains("Stamp"), "{steps}");
    }

    let writes = "INSERT INTO app.siblings (k, v) VALUES (5, 'a'); \
                  UPDATE app.siblings SET v = 'b' WHERE k = 6; \
                  DELETE FROM app.siblings WHERE k = 5";
    let (user, shell) = (User::of(&cluster)?, "STARLING_PASSWORD=p starling shell $NODE -u u -e");
    user.run(&format!("{shell} \"{writes}\""))?;
    let returning = "'DELETE FROM app.siblings WHERE k = 6 RETURNING v'";
    user.refused(&format!("{shell} {returning}"), 1, "no SELECT permission")?;
    let select = "SELECT v FROM app.siblings WHERE k IN (5, 6)";
    assert_eq!(cluster.nodes()[0].client()?.rows(select)?.shown()?, ["b"]);
    cluster.finish()
}

/// `users` are logged in as `u`, one on each node.
pub(super) fn a_role_reads_only_its_own_traces(
    cluster: &Cluster,
    users: &mut [Client],
) -> Result<()> {
    let mut admin = cluster.nodes()[0].client()?;
    let body = query_body("SELECT * FROM system.local", &Ask::at(Quorum));
    let (own, _) = users[0].trace(opcode::QUERY, &body)?;
    let (foreign, _) = admin.trace(opcode::QUERY, &body)?;
    let sees = |client: &mut Client, table: &str, id: Uuid| -> Result<bool> {
        let select = format!("SELECT * FROM system_traces.{table} WHERE session_id = {id}");
        Ok(client.rows(&select)?.count() > 0)
    };
    // A node leaves out the traces of a peer that responds late.
    let wait_seen = |client: &mut Client, table: &str, id: Uuid| {
        settle("the trace", || sees(client, table, id)?.then_some(()).context("it has no rows"))
    };
    for table in ["sessions", "events"] {
        for user in &mut *users {
            wait_seen(user, table, own)?;
            ensure!(!sees(user, table, foreign)?, "{table}");
        }
    }
    ensure!(users[0].rows("SELECT * FROM system_traces.sessions")?.count() == 1);
    admin.run("GRANT SELECT ON KEYSPACE system_traces TO u")?;
    wait_seen(&mut users[1], "events", foreign)
}
