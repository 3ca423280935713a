//! The statistics of statements, tables and keys: their figures, and who may see them.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use harness::commands::{succeed, succeed_on};
use harness::cql::{Ask, Batch, BatchStatement, opcode};
use harness::{Client, Cluster, Consistency, Reply, admin, place};

const TABLES: &[&str] = &[
    "CREATE TABLE app.t (k text, c int, v int, PRIMARY KEY (k, c)) WITH conflict = 'lww'",
    "CREATE TABLE app.u (k int PRIMARY KEY, v int)",
];

/// Executes a prepared statement without values at QUORUM.
fn execute(client: &mut Client, id: &[u8]) -> Result<Reply> {
    let length = u16::try_from(id.len())?.to_be_bytes();
    client.exchange(opcode::EXECUTE, &[&length, id, &[0, 4, 0]].concat())
}

fn select(client: &mut Client, columns: &str, view: &str) -> Result<Vec<String>> {
    client.rows(&format!("SELECT {columns} FROM system_views.{view}"))?.shown()
}

/// Sends the same requests through each node, with other literals.
fn send_requests(client: &mut Client, node: usize) -> Result<()> {
    let insert = |c| format!("INSERT INTO app.t (k, c, v) VALUES ('n{node}', {c}, {c})");
    (0..10).try_for_each(|c| client.run_at(&insert(c), Consistency::All))?;
    let id = client.prepared_id("SELECT v FROM app.t WHERE k = 'n0' AND c = 1")?;
    for _ in 0..20 {
        ensure!(matches!(execute(client, &id)?, Reply::Rows(_)));
    }
    client.query("USE app")?;
    client.rows("select V from t where k='n0' and c=77 -- none")?;
    client.refusal("SELECT v FROM t WHERE k = 'n0' AND c = 'text'")?;
    client.rows(&format!("SELECT c FROM t WHERE k = 'n{node}' AND v > 7 ALLOW FILTERING"))?;
    client.rows(&format!("SELECT v FROM u WHERE k IN (0{})", ", 0".repeat(node * 1_000)))?;
    client.rows(&format!("UPDATE u SET v = 1 WHERE k = {node} IF v = 5"))?;
    client.refusal("SELEKT 'private'")?;
    let delete = format!("DELETE FROM t WHERE k = 'gone' AND c = {node}");
    let id = client.prepared_id("DELETE FROM u WHERE k = 9")?;
    let mut statements = vec![(BatchStatement::Text(&delete), Vec::new()); node + 1];
    statements.insert(node, (BatchStatement::Prepared(&id), Vec::new()));
    client.batch(&Batch { kind: 1, statements, level: Consistency::One, timestamp: None })?;
    client.run(&format!("BEGIN UNLOGGED BATCH DELETE FROM u WHERE k = 9; {delete}; APPLY BATCH"))
}

#[test]
fn the_requests_of_all_nodes_add_up_by_statement_table_and_key() -> Result<()> {
    let mut cluster = Cluster::builder("statistics").start_app(TABLES)?;
    for (number, node) in cluster.nodes().iter().enumerate() {
        send_requests(&mut node.client()?, number)?;
    }
    let (mut client, node) = (cluster.nodes()[0].client()?, cluster.addresses()[0]);
    let columns = "statement, calls, recent_calls, errors, rows_read, rows_returned";
    let statements = select(&mut client, columns, "cluster_statement_stats")?;
    for expected in [
        "INSERT INTO app.t (k, c, v) VALUES (?, ?, ?) | 30 | 30 | 0 | 0 | 0",
        "SELECT v FROM app.t WHERE k = ? AND c = ? | 66 | 66 | 3 | 60 | 60",
        "SELECT c FROM app.t WHERE k = ? AND v > ? ALLOW FILTERING | 3 | 3 | 0 | 30 | 6",
        "SELECT v FROM app.u WHERE k IN ? | 3 | 3 | 0 | 0 | 0",
        "UPDATE app.u SET v = ? WHERE k = ? IF v = ? | 3 | 3 | 0 | 0 | 3",
        "BEGIN UNLOGGED BATCH DELETE FROM app.t WHERE k = ? AND c = ?; \
         DELETE FROM app.u WHERE k = ?; APPLY BATCH | 6 | 6 | 0 | 0 | 0",
        "(a syntax error) | 3 | 3 | 3 | 0 | 0",
    ] {
        ensure!(statements.iter().any(|it| it == expected), "{expected}: {statements:#?}");
    }
    let view = admin::api(node, "view/cluster_statement_stats")?;
    for row in view["rows"].as_array().context("no rows")? {
        let times = ["p99_ms", "max_ms", "total_ms"].map(|column| row[column].as_f64());
        ensure!(times[0].is_some() && times.is_sorted(), "{row}");
    }
    let (columns, of_t) = ("reads, writes, rows_read", "WHERE table_name = 't'");
    let tables = select(&mut client, columns, &format!("cluster_table_stats {of_t}"))?;
    assert_eq!(tables, ["66 | 36 | 90"]);
    assert_eq!(select(&mut client, columns, &format!("table_stats {of_t}"))?, ["22 | 12 | 30"]);
    let keys = select(&mut client, "key, reads, writes", &format!("cluster_hot_keys {of_t}"))?;
    assert_eq!([&keys[0], &keys[3]], ["'n0' | 64 | 10", "'gone' | 0 | 6"]);

    // The rows are still in the memtables.
    let sizes = select(&mut client, "mebibytes", &format!("disk_usage {of_t}"))?;
    assert_eq!(sizes, ["1"]);
    let bytes = admin::api(node, "console/tables")?["tables"][0]["bytes"].as_u64();
    ensure!(bytes > Some(3 * 30 * 20), "{bytes:?}");

    for (command, first) in [
        ("SHOW STATEMENTS BY ROWS", "66,3,60,60,"),
        ("SHOW TABLE STATS", "app,t,66,36,"),
        ("SHOW HOT KEYS app.t", "app,t,'n0',64,10"),
    ] {
        let shown = succeed(&["shell", &node.to_string(), "--format", "csv", "-e", command])?;
        ensure!(shown.lines().nth(1).is_some_and(|it| it.starts_with(first)), "{shown}");
    }

    // A page counts only the keys that it reads.
    let one_row = Ask { page_rows: Some(1), ..Ask::at(Consistency::One) };
    client.rows_asked("SELECT v FROM app.t WHERE k IN ('n0', 'n1', 'unread')", &one_row)?;
    let keys = select(&mut client, "key, reads", "hot_keys")?;
    ensure!(keys[0] == "'n0' | 23" && !keys.concat().contains("unread"), "{keys:?}");

    client.run(&format!("INSERT INTO app.t (k, c) VALUES ('{}', 1)", "é".repeat(30_000)))?;
    let keys = select(&mut client, "key", "hot_keys")?;
    ensure!(keys.iter().any(|it| it.ends_with("é…") && it.len() < 210), "{keys:?}");
    cluster.define(&["DROP TABLE app.u"])?;
    cluster.take_down(2)?;
    assert_eq!(select(&mut client, "table_name", "cluster_table_stats")?, ["t"]);
    let missing = format!("The result does not include {} (down)", cluster.addresses()[2]);
    assert_eq!(client.warnings(), [missing]);
    cluster.finish()
}

#[test]
fn a_role_sees_its_own_statements_and_the_keys_of_tables_that_it_may_read() -> Result<()> {
    let cluster = Cluster::builder("statistics-roles").nodes(1).secured().start_app(TABLES)?;
    cluster.define(&[
        "CREATE ROLE reader WITH LOGIN = true AND PASSWORD = 'private1'",
        "CREATE ROLE watcher WITH LOGIN = true AND PASSWORD = 'private2'",
        "GRANT SELECT ON app.u TO reader",
        "GRANT SELECT ON KEYSPACE system_views TO watcher",
        "INSERT INTO app.t (k, c) VALUES ('private3', 1)",
    ])?;
    let node = cluster.addresses()[0];
    let mut reader = Client::log_in(node, "reader", "private1")?;
    let mut watcher = Client::log_in(node, "watcher", "private2")?;
    reader.rows("SELECT v FROM app.u WHERE k = 7")?;
    for scope in ["", "cluster_"] {
        let [statements, keys] = ["statement_stats", "hot_keys"].map(|it| format!("{scope}{it}"));
        let own = select(&mut reader, "username", &statements)?;
        ensure!(!own.is_empty() && own.iter().all(|it| it == "reader"), "{own:?}");
        let all = select(&mut watcher, "username, statement", &statements)?.join("\n");
        ensure!(all.contains("admin | CREATE ROLE") && all.contains("reader | SELECT v"), "{all}");
        ensure!(!all.contains("private"), "{all}");
        assert_eq!(select(&mut reader, "key", &keys)?, ["7"]);
        ensure!(select(&mut watcher, "key", &keys)?.is_empty());
        ensure!(watcher.warnings()[0].contains("on which the role has SELECT"));
        reader.refusal(&format!("SELECT * FROM system_views.{scope}table_stats"))?;
    }
    // Ending its sessions gives a role a new id.
    let secret = cluster.secret_file().display().to_string();
    succeed_on(node, &["sessions", "end", "reader", "--secret-file", &secret])?;
    let mut reader = Client::log_in(node, "reader", "private1")?;
    reader.rows("SELECT v FROM app.u WHERE k = 8")?;
    let one = "cluster_statement_stats WHERE statement = 'SELECT v FROM app.u WHERE k = ?'";
    assert_eq!(select(&mut reader, "calls", one)?, ["2"]);

    let has_key = |view: &str| -> Result<bool> {
        let url = format!("http://{node}:{}/api/view/{view}", place::ADMIN_PORT);
        let arguments = ["--silent", "--fail", "--user", "watcher:private2", &url];
        let response = Command::new("curl").args(arguments).output()?;
        ensure!(response.status.success(), "{response:?}");
        Ok(String::from_utf8(response.stdout)?.contains("'private3'"))
    };
    ensure!(!has_key("hot_keys")? && !has_key("cluster_hot_keys")?);
    cluster.define(&["GRANT SELECT ON app.t TO watcher"])?;
    ensure!(has_key("hot_keys")? && has_key("cluster_hot_keys")?);
    cluster.finish()
}
