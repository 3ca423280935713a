//! Statements with `IN` send one request to each node, and return what single keys would.
//! Their changes to one CQL partition are one write.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::commands::succeed;
use harness::cql::{Ask, code, opcode, query_body};
use harness::proxy::Condition;
use harness::{Client, Cluster, Consistency};

const KEYS: usize = 20;
const MODES: [&str; 3] = ["lww", "siblings", "merge"];

/// Creates `app.MODE`, whose partition `k` has `k % 4` rows, and `app.one_MODE` without clustering
/// columns. They have no speculative retry, which would add requests.
fn fill(cluster: &Cluster, mode: &str, value_bytes: usize) -> Result<()> {
    let with = format!("WITH conflict = '{mode}' AND speculative_retry = 'NONE'");
    let columns = "k int, c int, s int STATIC, n int, v text, PRIMARY KEY (k, c)";
    cluster.define(&[
        &format!("CREATE TABLE app.{mode} ({columns}) {with}"),
        &format!("CREATE TABLE app.one_{mode} (k int PRIMARY KEY, v text, m set<int>) {with}"),
    ])?;
    let (mut client, v) = (cluster.nodes()[0].client()?, "v".repeat(value_bytes));
    for k in 0..KEYS {
        let row = |c| format!("INSERT INTO app.{mode} (k, c, n, v) VALUES ({k}, {c}, {c}, '{v}')");
        let mut all: Vec<_> = (0..k % 4).map(row).collect();
        all.extend((k % 3 > 0).then(|| format!("UPDATE app.{mode} SET s = {k} WHERE k = {k}")));
        all.push(format!("INSERT INTO app.one_{mode} (k, v, m) VALUES ({k}, '{v}', {{1, 2}})"));
        client.run_at(&format!("BEGIN BATCH {} APPLY BATCH", all.join("; ")), Consistency::All)?;
    }
    Ok(())
}

/// Replaces `KEYS` by a restriction to the keys below `count`.
fn with_keys(statement: &str, count: usize) -> String {
    let keys: Vec<_> = (0..count).rev().map(|it| it.to_string()).collect();
    statement.replace("KEYS", &format!("k IN ({})", keys.join(", ")))
}

/// Executes a statement, and returns the node of each read request that it has sent.
pub(crate) fn read_requests(
    client: &mut Client,
    statement: &str,
    level: Consistency,
) -> Result<Vec<String>> {
    let (id, is_ok) = client.trace(opcode::QUERY, &query_body(statement, &Ask::at(level)))?;
    ensure!(is_ok, "{statement}");
    let select = format!("SELECT activity FROM system_traces.events WHERE session_id = {id}");
    let node = |step: &String| {
        let (_, target) = step.strip_prefix("Asking for")?.split_once(": ")?;
        target.split(' ').next().map(str::to_owned)
    };
    Ok(client.rows(&select)?.texts("activity")?.iter().filter_map(node).collect())
}

#[test]
fn each_node_gets_one_request_in_a_cluster_larger_than_the_replication_factor() -> Result<()> {
    let cluster = Cluster::builder("many-keys-requests").nodes(5).start_app(&[])?;
    let mut client = cluster.nodes()[0].client()?;
    for mode in MODES {
        fill(&cluster, mode, 100)?;
        for select in [
            "SELECT * FROM app.one_MODE WHERE KEYS",
            "SELECT v FROM app.one_MODE WHERE KEYS",
            "SELECT count(*) FROM app.one_MODE WHERE KEYS",
            "SELECT * FROM app.MODE WHERE KEYS",
            "SELECT * FROM app.MODE WHERE KEYS LIMIT 7",
            "SELECT * FROM app.MODE WHERE KEYS AND c IN (0, 2)",
            "SELECT * FROM app.MODE WHERE KEYS PER PARTITION LIMIT 2",
            "SELECT * FROM app.MODE WHERE KEYS ORDER BY c DESC",
            "SELECT v FROM app.MODE WHERE KEYS AND c >= 0 AND n = 1 ALLOW FILTERING",
        ] {
            let select = with_keys(select, KEYS).replace("MODE", mode);
            let asked = read_requests(&mut client, &select, Consistency::All)?;
            ensure!(asked.len() == 4, "{select}: {asked:?}");
            let asked = read_requests(&mut client, &select, Consistency::Quorum)?;
            ensure!(asked.len() == BTreeSet::from_iter(&asked).len(), "{select}: {asked:?}");
        }
        let delete = with_keys(&format!("DELETE FROM app.{mode} WHERE KEYS"), KEYS);
        let asked = read_requests(&mut client, &delete, Consistency::All)?;
        ensure!(asked.len() == if mode == "lww" { 0 } else { 4 }, "{delete}: {asked:?}");
        ensure!(client.rows(&format!("SELECT * FROM app.{mode}"))?.count() == 0);
    }
    cluster.finish()
}

#[test]
fn pages_and_limits_return_the_rows_of_the_single_keys() -> Result<()> {
    let cluster = Cluster::builder("many-keys-pages").nodes(4).start_app(&[])?;
    let mut client = cluster.nodes()[0].client()?;
    // With these sizes all keys fit the limit of a small read, or some of them, or none.
    for (mode, value_bytes) in [("siblings", 1), ("merge", 5_000), ("lww", 40_000)] {
        fill(&cluster, mode, value_bytes)?;
        let delete = format!("DELETE FROM app.{mode} WHERE k IN (2, 3, 7, 9) AND c < 2");
        client.run_at(&delete, Consistency::All)?;
        for select in [
            "SELECT k FROM app.one_MODE WHERE KEYS",
            "SELECT k, c, s FROM app.MODE WHERE KEYS",
            "SELECT k, c, s FROM app.MODE WHERE KEYS AND c IN (0, 2)",
            "SELECT k, c, s FROM app.MODE WHERE KEYS PER PARTITION LIMIT 1",
            "SELECT DISTINCT k, s FROM app.MODE WHERE KEYS",
            "SELECT k, count(*) FROM app.MODE WHERE KEYS GROUP BY k",
        ] {
            let (select, mut wanted) = (select.replace("MODE", mode), Vec::new());
            for k in 0..KEYS {
                wanted.extend(client.shown_in_pages(&with_key(&select, k), 100)?);
            }
            for (page_rows, limit) in [(1, 99), (4, 9), (100, 99)] {
                let limited = format!("{} LIMIT {limit}", with_keys(&select, 200));
                let found = client.shown_in_pages(&limited, page_rows)?;
                assert_eq!(
                    found,
                    wanted[..wanted.len().min(limit)],
                    "{select}, {page_rows} a page"
                );
            }
        }
    }
    cluster.finish()
}

fn with_key(statement: &str, key: usize) -> String {
    statement.replace("KEYS", &format!("k IN ({key})"))
}

#[test]
fn every_stale_key_is_fetched_in_one_request_and_repaired() -> Result<()> {
    let mut cluster = Cluster::builder("many-keys-stale").keeping_replicas_stale().start_app(&[])?;
    MODES.iter().try_for_each(|mode| fill(&cluster, mode, 1))?;
    cluster.take_down(2)?;
    for mode in MODES {
        let delete = with_keys(&format!("DELETE FROM app.{mode} WHERE KEYS AND c < 2"), KEYS);
        cluster.nodes()[0].client()?.run_at(&delete, Consistency::Quorum)?;
    }
    cluster.rejoin(2)?;
    let mut client = cluster.nodes()[2].client()?;
    for mode in MODES {
        let select = with_keys(&format!("SELECT k FROM app.{mode} WHERE KEYS AND c >= 0"), KEYS);
        for requests in [2, 1] {
            let asked = read_requests(&mut client, &select, Consistency::Quorum)?;
            ensure!(asked.len() == requests, "{mode}: {asked:?}");
        }
        let own = client.rows_at(&select, Consistency::One)?.shown()?;
        assert_eq!(own, ["3", "7", "11", "15", "19"], "{mode}");
    }
    cluster.finish()
}

#[test]
fn the_changes_to_a_partition_are_divided_only_if_they_are_too_large() -> Result<()> {
    let builder = Cluster::builder("many-keys-whole").nodes(4).set("cql.frame_bytes_max=1MiB");
    // A divisible write may have 2 MiB.
    let builder = builder.set("internode.frame_bytes_max=6MiB").set("siblings.bytes_max=1MiB");
    let cluster = builder.start_app(&[])?;
    let rows = |statement: &str| with_keys(&format!("{statement} WHERE p = 0 AND KEYS"), 700);
    for (mode, n) in MODES.into_iter().zip(["int", "int", "counter"]) {
        let columns = format!("p int, k int, v text, n {n}, PRIMARY KEY (p, k)");
        cluster
            .define(&[&format!("CREATE TABLE app.{mode} ({columns}) WITH conflict = '{mode}'")])?;
    }
    let last = "WHERE p = 0 AND k = 699";
    // One of the coordinators is not a replica.
    for mut client in cluster.clients::<4>()? {
        client.run(&format!("UPDATE app.merge SET n = n + {} {last}", i64::MAX))?;
        let refusal = client.refusal(&rows("UPDATE app.merge SET n = n + 1"))?;
        assert_eq!(refusal.message, "counter n would be out of the range of bigint");
        client.run(&format!("UPDATE app.siblings SET v = '{}' {last}", "v".repeat(600_000)))?;
        let refusal = client.refusal(&rows("UPDATE app.siblings USING CONTEXT null SET n = 1"))?;
        ensure!(refusal.message.starts_with("the row would have"), "{refusal:?}");
        for mode in ["merge", "siblings"] {
            assert_eq!(client.rows(&format!("SELECT k FROM app.{mode}"))?.shown()?, ["699"]);
        }
        client.run_at(&format!("DELETE FROM app.siblings {last}"), Consistency::All)?;
        // A part could be refused after another has been written, so this one is not divided.
        let value = "v".repeat(10_000);
        let refusal = client.refusal(&rows(&format!("UPDATE app.siblings SET v = '{value}'")))?;
        ensure!(refusal.message.ends_with("name fewer rows in each statement"), "{refusal:?}");
        for mode in MODES {
            let using = if mode == "siblings" { "USING CONTEXT null" } else { "" };
            let large = format!("UPDATE app.{mode} {using} SET v = '{value}'");
            // The small statements are large only by the stored rows, which LWW tables do not read.
            for (statement, is_divided, count) in [
                (format!("UPDATE app.{mode} SET v = 'small'"), false, 700),
                (format!("DELETE FROM app.{mode}"), false, 0),
                (large, true, 700),
                (format!("DELETE FROM app.{mode}"), mode != "lww", 0),
            ] {
                client.run_at(&rows(&statement), Consistency::All)?;
                let is_warned = client.warnings().iter().any(|it| it.contains("not atomically"));
                let found = client.rows(&format!("SELECT count(v) FROM app.{mode}"))?;
                assert_eq!(
                    (is_warned, found.integer_at(0, 0)?),
                    (is_divided, count),
                    "{statement:.40}"
                );
            }
        }
    }
    cluster.finish()
}

#[test]
fn an_update_whose_copies_would_overflow_the_peer_queues_is_divided() -> Result<()> {
    let builder = Cluster::builder("many-keys-queues").nodes(5).set("node.memory_bytes=512MiB");
    let cluster = builder.start()?;
    cluster
        .define_app(5, &["CREATE TABLE app.t (p int, k int, v text, n int, PRIMARY KEY (p, k))"])?;
    let mut client = cluster.nodes()[0].client()?;
    // The first statement has 7 MB. The second doubles that, and sends it four times.
    for assignment in [format!("v = '{}'", "v".repeat(7_000)), "n = 1".to_owned()] {
        let update =
            format!("UPDATE app.t USING CONTEXT null SET {assignment} WHERE p = 0 AND KEYS");
        client.run_at(&with_keys(&update, 1_000), Consistency::All)?;
    }
    ensure!(client.warnings().iter().any(|it| it.contains("not atomically")));
    cluster.finish()
}

#[test]
fn a_long_insert_into_a_merge_table_succeeds_over_slow_links_and_fails_over_stalled_ones()
-> Result<()> {
    let table = "CREATE TABLE app.t (k int PRIMARY KEY, v int) WITH conflict = 'merge'";
    let builder = Cluster::builder("many-keys-far").behind_proxies().shipped_timeouts();
    let cluster = builder.start_app(&[table])?;
    let mut client = cluster.nodes()[0].client()?;
    let values: Vec<_> = (0..1_500).map(|k| format!("({k}, 1)")).collect();
    let insert = format!("INSERT INTO app.t (k, v) VALUES {}", values.join(", "));
    cluster.links().set_all(&Condition::slow(Duration::from_millis(30)));
    client.run(&insert)?;
    assert_eq!(client.rows("SELECT count(*) FROM app.t")?.integer_at(0, 0)?, 1_500);
    cluster.links().set_all(&Condition::stalled());
    let refusal = client.refusal(&insert)?;
    let is_unwritten = refusal.message.ends_with("nothing was written");
    ensure!(is_unwritten || refusal.code == code::UNAVAILABLE, "{refusal:?}");
    cluster.links().heal();
    cluster.finish()
}

#[test]
fn the_benchmark_runs_the_statements_with_many_rows() -> Result<()> {
    let cluster = Cluster::builder("many-keys-bench").nodes(1).start()?;
    let host = cluster.addresses()[0];
    for (options, table, rows) in [
        ("--plain --workload read-in --workload batch --workload slice", "points", 1_000 + 10 * 50),
        ("--workload merge-batch", "merged_points", 10 * 50),
    ] {
        let command = format!("bench {host} --copies 1 --keys 50 --seconds 1 --rate 10 {options}");
        succeed(&command.split(' ').collect::<Vec<_>>())?;
        let count = format!("SELECT count(*) FROM starling_bench.{table}");
        assert_eq!(cluster.nodes()[0].client()?.rows(&count)?.integer_at(0, 0)?, rows);
    }
    cluster.finish()
}
