//! Permissions on real nodes: every kind of statement, every permission and every kind of request.

mod secrecy;

use anyhow::{Context as _, Result, ensure};
use harness::cql::code::UNAUTHORIZED;
use harness::cql::{Ask, Batch, BatchStatement, opcode, query_body};
use harness::{Client, Cluster, Reply};
use types::Consistency::Quorum;

const KEYSPACE: &str = "CREATE KEYSPACE app WITH replication = \
                        {'class': 'SimpleStrategy', 'replication_factor': 1}";
const TABLE: &str = "CREATE TABLE app.t (k int, c int, v int, PRIMARY KEY (k, c))";

/// The permissions on data, and on roles.
const ON_DATA: [&str; 8] =
    ["CREATE", "ALTER", "DROP", "SELECT", "MODIFY", "AUTHORIZE", "UNMASK", "SELECT_MASKED"];
const ON_ROLES: [&str; 5] = ["CREATE", "ALTER", "DROP", "AUTHORIZE", "DESCRIBE"];

/// Statements, with the permissions on all keyspaces that they need. Each can be repeated.
const OF_DATA: &[(&str, &[&str])] = &[
    ("SELECT v FROM app.t WHERE k = 1 AND c = 1", &["SELECT"]),
    ("SELECT count(*) FROM app.t", &["SELECT"]),
    ("SELECT * FROM app.cells WHERE k = 1", &["SELECT"]),
    ("SELECT * FROM app.followed USING CHANGES AFTER null", &["SELECT"]),
    ("INSERT INTO app.t (k, c, v) VALUES (1, 1, 1)", &["MODIFY"]),
    ("INSERT INTO app.cells JSON '{\"k\": 1}'", &["MODIFY"]),
    ("UPDATE app.t USING CONTEXT null SET v = 2 WHERE k = 1 AND c = 2", &["MODIFY"]),
    ("DELETE FROM app.t WHERE k = 1", &["MODIFY"]),
    ("INSERT INTO app.t (k, c) VALUES (2, 1) RETURNING v", &["MODIFY", "SELECT"]),
    ("UPDATE app.t SET v = 2 WHERE k = 2 AND c = 2 RETURNING v", &["MODIFY", "SELECT"]),
    ("DELETE FROM app.t WHERE k = 2 AND c = 1 RETURNING v", &["MODIFY", "SELECT"]),
    ("INSERT INTO app.t (k, c) VALUES (3, 1) IF NOT EXISTS", &["MODIFY", "SELECT"]),
    ("UPDATE app.cells SET v = 2 WHERE k = 3 IF v = 1", &["MODIFY", "SELECT"]),
    ("DELETE FROM app.t WHERE k = 3 AND c = 1 IF EXISTS", &["MODIFY", "SELECT"]),
    ("BEGIN BATCH DELETE FROM app.cells WHERE k = 1 APPLY BATCH", &["MODIFY"]),
    ("CHECK app.cells WHERE k = 3 IF v = 1", &["SELECT"]),
    (
        "BEGIN BATCH CHECK app.cells WHERE k = 1 IF EXISTS DELETE FROM app.cells WHERE k = 1 \
         APPLY BATCH",
        &["MODIFY", "SELECT"],
    ),
    ("TRUNCATE app.cells", &["MODIFY"]),
    ("CREATE TABLE IF NOT EXISTS app.t (k int PRIMARY KEY)", &["CREATE"]),
    ("CREATE TYPE IF NOT EXISTS app.pair (a int)", &["CREATE"]),
    (
        "CREATE KEYSPACE IF NOT EXISTS app WITH replication = \
         {'class': 'SimpleStrategy', 'replication_factor': 1}",
        &["CREATE"],
    ),
    ("ALTER KEYSPACE app WITH durable_writes = true", &["ALTER"]),
    ("ALTER KEYSPACE system_auth WITH durable_writes = true", &["ALTER"]),
    ("ALTER TABLE app.t WITH comment = 'x'", &["ALTER"]),
    ("ALTER TYPE app.pair ADD IF NOT EXISTS b int", &["ALTER"]),
    ("CREATE INDEX IF NOT EXISTS ON app.t (v)", &["ALTER"]),
    ("DROP TABLE IF EXISTS app.gone", &["DROP"]),
    ("DROP TYPE IF EXISTS app.gone", &["DROP"]),
    ("DROP KEYSPACE IF EXISTS gone", &["DROP"]),
    ("GRANT SELECT ON app.t TO other", &["AUTHORIZE", "SELECT"]),
    ("REVOKE MODIFY ON app.t FROM other", &["AUTHORIZE", "MODIFY"]),
    ("SELECT * FROM system_auth.roles", &["SELECT"]),
    ("SELECT * FROM system_views.slow_queries", &["SELECT"]),
    ("SELECT * FROM system_views.conflicts", &["SELECT"]),
    ("SELECT * FROM system_views.dropped_tables", &["SELECT"]),
    ("SELECT * FROM system_views.cluster_change_logs", &["SELECT"]),
    ("SELECT * FROM system_views.cluster_clients", &["SELECT"]),
    ("SELECT * FROM system_views.cluster_conflicts", &["SELECT"]),
    ("SELECT * FROM system_views.cluster_disk_usage", &["SELECT"]),
    ("SELECT * FROM system_views.cluster_hints", &["SELECT"]),
    ("SELECT * FROM system_views.cluster_indexes", &["SELECT"]),
    ("SELECT * FROM system_views.locks", &["SELECT"]),
    ("SELECT * FROM system_views.cluster_locks", &["SELECT"]),
    ("SELECT * FROM system_views.cluster_memory", &["SELECT"]),
    ("SELECT * FROM system_views.cluster_statements", &["SELECT"]),
    ("SELECT * FROM system_views.memory", &["SELECT"]),
    ("SELECT * FROM system_views.statements", &["SELECT"]),
    ("SELECT * FROM system_views.cluster_repair", &["SELECT"]),
    ("SELECT * FROM system_views.cluster_requests", &["SELECT"]),
    ("SELECT * FROM system_views.repair_pairs", &["SELECT"]),
    ("SELECT * FROM system_views.tables", &[]),
    ("SELECT * FROM system.peers", &[]),
    ("SELECT * FROM system_schema.keyspaces", &[]),
    ("SELECT * FROM system_virtual_schema.keyspaces", &[]),
    ("SELECT * FROM system_traces.sessions", &[]),
    ("DESCRIBE TABLE app.t", &[]),
    ("USE app", &[]),
];

/// Statements, with the permissions on all roles that they need.
const OF_ROLES: &[(&str, &[&str])] = &[
    ("CREATE ROLE IF NOT EXISTS other", &["CREATE"]),
    ("ALTER ROLE other WITH LOGIN = false", &["ALTER"]),
    ("DROP USER IF EXISTS gone", &["DROP"]),
    ("REVOKE ALTER ON ROLE other FROM other", &["AUTHORIZE", "ALTER"]),
    ("LIST ROLES OF other", &["DESCRIBE"]),
    ("LIST ALL PERMISSIONS", &["DESCRIBE"]),
    ("LIST ALL PERMISSIONS OF u", &[]),
    ("LIST USERS", &[]),
];

#[test]
fn every_statement_needs_exactly_its_permissions() -> Result<()> {
    let cluster = Cluster::builder("matrix").nodes(1).secured().start()?;
    cluster.define(&[
        KEYSPACE,
        TABLE,
        "CREATE TABLE app.cells (k int PRIMARY KEY, v int) WITH conflict = 'lww'",
        "CREATE TABLE app.followed (k int PRIMARY KEY) WITH cdc = true",
        "CREATE TYPE app.pair (a int)",
        "CREATE ROLE other",
        "CREATE USER u WITH PASSWORD 'p'",
    ])?;
    let node = &cluster.nodes()[0];
    let (mut admin, mut user) = (node.client()?, Client::log_in(node.address(), "u", "p")?);
    for (on, all, statements) in
        [("ALL KEYSPACES", &ON_DATA[..], OF_DATA), ("ALL ROLES", &ON_ROLES[..], OF_ROLES)]
    {
        // Each permission alone, all but each, and none.
        let but = |one| all.iter().copied().filter(|it| *it != one).collect::<Vec<_>>();
        let sets = all.iter().flat_map(|one| [vec![*one], but(*one)]).chain([Vec::new()]);
        for held in sets {
            admin.run(&format!("REVOKE ALL ON {on} FROM u"))?;
            if !held.is_empty() {
                admin.run(&format!("GRANT {} ON {on} TO u", held.join(", ")))?;
            }
            for (text, needs) in statements {
                let is_allowed = needs.iter().all(|permission| held.contains(permission));
                // Another role prepares the statement.
                let id = admin.prepared_id(text)?;
                for (path, reply) in send_in_every_way(&mut user, text, &id)? {
                    check(&reply, is_allowed)
                        .with_context(|| format!("{path} of {text} with {held:?} on {on}"))?;
                }
            }
        }
    }
    cluster.finish()
}

#[test]
fn dropping_an_index_needs_alter_on_its_table() -> Result<()> {
    let cluster = Cluster::builder("drop-index").nodes(1).secured().start()?;
    cluster.define(&[
        KEYSPACE,
        TABLE,
        "CREATE INDEX by_v ON app.t (v)",
        "CREATE USER u WITH PASSWORD 'p'",
        "GRANT DROP, MODIFY ON app.t TO u",
    ])?;
    let node = &cluster.nodes()[0];
    let mut user = Client::log_in(node.address(), "u", "p")?;
    check(&user.query("DROP INDEX app.by_v")?, false)?;
    node.client()?.run("GRANT ALTER ON app.t TO u")?;
    check(&user.query("DROP INDEX app.by_v")?, true)?;
    cluster.finish()
}

#[test]
fn a_change_of_rights_applies_at_once_on_every_node() -> Result<()> {
    let cluster = Cluster::builder("revoke").nodes(3).secured().start()?;
    cluster.define(&[
        KEYSPACE,
        TABLE,
        "CREATE TABLE app.other (k int PRIMARY KEY)",
        "CREATE ROLE team",
        "CREATE USER u WITH PASSWORD 'p'",
        "GRANT team TO u",
        "INSERT INTO app.t (k, c) VALUES (1, 1)",
        "INSERT INTO app.t (k, c) VALUES (1, 2)",
    ])?;
    let log_in = |address| Client::log_in(address, "u", "p");
    let mut users = cluster.addresses().into_iter().map(log_in).collect::<Result<Vec<_>>>()?;
    let select = "SELECT c FROM app.t WHERE k = 1";
    let ids = users.iter_mut().map(|user| user.prepared_id(select)).collect::<Result<Vec<_>>>()?;
    let resources = ["app.t", "ALL TABLES IN KEYSPACE app", "KEYSPACE app"];
    for (node, on) in cluster.nodes().iter().zip(resources) {
        let mut admin = node.client()?;
        admin.run(&format!("GRANT SELECT ON {on} TO team"))?;
        let first = Ask { page_rows: Some(1), ..Ask::at(Quorum) };
        let state = users[0].rows_asked(select, &first)?.paging_state.context("a second page")?;
        let second = Ask { paging_state: Some(&state), ..first };
        for (change, is_allowed) in [
            ("REVOKE team FROM u".to_owned(), false),
            ("GRANT team TO u".to_owned(), true),
            (format!("REVOKE SELECT ON {on} FROM team"), false),
        ] {
            admin.run(&change)?;
            for (user, id) in users.iter_mut().zip(&ids) {
                check(&user.ask(select, &second)?, is_allowed).context(change.clone())?;
                check(&execute(user, id, &second)?, is_allowed).context(change.clone())?;
            }
        }
    }
    a_refused_batch_writes_nothing(&cluster, &mut users[1])?;
    a_creator_owns_its_table_until_it_is_dropped(&cluster, &mut users[2])?;
    secrecy::a_role_reads_only_its_own_traces(&cluster, &mut users)?;
    cluster.finish()
}

fn a_refused_batch_writes_nothing(cluster: &Cluster, user: &mut Client) -> Result<()> {
    let mut admin = cluster.nodes()[0].client()?;
    admin.run("GRANT MODIFY ON app.other TO u")?;
    let texts = ["INSERT INTO app.other (k) VALUES (1)", "DELETE FROM app.t WHERE k = 1"];
    check(&batch(user, &texts.map(BatchStatement::Text))?, false)?;
    check(&user.query(&format!("BEGIN BATCH {} APPLY BATCH", texts.join("; ")))?, false)?;
    ensure!(admin.rows("SELECT * FROM app.other")?.count() == 0);
    ensure!(admin.rows("SELECT * FROM app.t")?.count() == 2);
    user.run(texts[0])
}

fn a_creator_owns_its_table_until_it_is_dropped(
    cluster: &Cluster,
    user: &mut Client,
) -> Result<()> {
    let mut admin = cluster.nodes()[0].client()?;
    let create = "CREATE TABLE app.own (k int PRIMARY KEY)";
    admin.run("GRANT CREATE ON KEYSPACE app TO u")?;
    for text in [create, "SELECT * FROM app.own", "TRUNCATE app.own", "DROP TABLE app.own"] {
        user.run(text)?;
    }
    admin.run(create)?;
    check(&user.query("SELECT * FROM app.own")?, false)
}

/// Sends a statement as QUERY and EXECUTE, and in a BATCH if it can be a part of one.
fn send_in_every_way(
    user: &mut Client,
    text: &str,
    id: &[u8],
) -> Result<Vec<(&'static str, Reply)>> {
    let mut replies =
        vec![("QUERY", user.query(text)?), ("EXECUTE", execute(user, id, &Ask::at(Quorum))?)];
    let is_write =
        ["INSERT", "UPDATE", "DELETE", "CHECK"].iter().any(|verb| text.starts_with(verb));
    if is_write && !text.contains("RETURNING") {
        replies.push(("BATCH", batch(user, &[BatchStatement::Text(text)])?));
        replies.push(("prepared BATCH", batch(user, &[BatchStatement::Prepared(id)])?));
    }
    Ok(replies)
}

fn check(reply: &Reply, is_allowed: bool) -> Result<()> {
    let code = if let Reply::Refused(refusal) = reply { Some(refusal.code) } else { None };
    ensure!(code == (!is_allowed).then_some(UNAUTHORIZED), "allowed: {is_allowed}, got {reply:?}");
    Ok(())
}

fn execute(client: &mut Client, id: &[u8], ask: &Ask<'_>) -> Result<Reply> {
    client.exchange(opcode::EXECUTE, &execute_body(id, ask)?)
}

/// An EXECUTE has the parameters of a QUERY, which follow the four bytes of an empty text.
fn execute_body(id: &[u8], ask: &Ask<'_>) -> Result<Vec<u8>> {
    Ok([&u16::try_from(id.len())?.to_be_bytes(), id, &query_body("", ask)[4..]].concat())
}

fn batch(client: &mut Client, statements: &[BatchStatement<'_>]) -> Result<Reply> {
    let statements = statements.iter().map(|statement| (*statement, Vec::new())).collect();
    client.batch(&Batch { kind: 0, statements, level: Quorum, timestamp: None })
}
