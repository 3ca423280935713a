//! `ORDER BY … ANN OF` before and after the vectors are in memory.

use anyhow::Result;
use harness::cluster::settle_true;
use harness::{Client, Cluster, Consistency};

use super::{wait_built, wait_entries};

const ROWS: i32 = 3_000;

#[test]
fn the_nearest_rows_are_current_before_and_after_they_are_cached() -> Result<()> {
    let cluster = Cluster::builder("index-vectors").nodes(3).start_app(&[
        "CREATE TABLE app.t (p int, k int, rare boolean, e vector<float, 2>, PRIMARY KEY (p, k)) \
         WITH conflict = 'lww'",
        "CREATE INDEX ON app.t (e) USING 'sai' WITH OPTIONS = {'similarity_function': 'euclidean'}",
        "CREATE INDEX ON app.t (rare) USING 'sai'",
    ])?;
    wait_built(&cluster, 2)?;
    let mut client = cluster.nodes()[0].client()?;
    for p in 0..ROWS / 100 {
        let insert = |k| {
            format!(
                "INSERT INTO app.t (p, k, rare, e) VALUES ({p}, {k}, {}, [{k}, 0]);",
                k % 1_000 == 0
            )
        };
        let rows: String = (100 * p..100 * (p + 1)).map(insert).collect();
        client.run_at(&format!("BEGIN BATCH {rows} APPLY BATCH"), Consistency::All)?;
    }
    assert_eq!(nearest(&mut client, "")?, ["1000", "1001", "999"]);
    wait_entries(&mut client, "t_e_idx", ROWS.into())?;
    assert_eq!(nearest(&mut client, "")?, ["1000", "1001", "999"]);
    assert_eq!(nearest(&mut client, "WHERE rare = true")?, ["1000", "2000", "0"]);
    assert_eq!(nearest(&mut client, "WHERE rare = false")?, ["1001", "999", "1002"]);
    assert_eq!(nearest(&mut client, "WHERE p = 5")?, ["599", "598", "597"]);

    // The cache still has these rows, or their old vectors.
    client.run_at("DELETE FROM app.t WHERE p = 10", Consistency::Quorum)?;
    client.run_at("UPDATE app.t SET e = [1000, 0] WHERE p = 0 AND k = 7", Consistency::Quorum)?;
    client.run_at("UPDATE app.t SET e = [0, 0] WHERE p = 9 AND k = 999", Consistency::Quorum)?;
    assert_eq!(nearest(&mut client, "")?, ["7", "998", "997"]);
    wait_entries(&mut client, "t_e_idx", (ROWS - 100).into())?;
    assert_eq!(nearest(&mut client, "")?, ["7", "998", "997"]);
    cluster.finish()
}

/// The index has enough vectors for a graph, in which most rows share one node.
#[test]
fn rows_with_equal_vectors_are_found_filtered_and_changed_one_by_one() -> Result<()> {
    const COPIES: i32 = 21_000;
    let cluster = Cluster::builder("index-copies").nodes(1).start_app(&[
        "CREATE TABLE app.t (p int, k int, ok boolean, e vector<float, 2>, PRIMARY KEY (p, k)) \
         WITH conflict = 'lww'",
        "CREATE INDEX ON app.t (e) USING 'sai' WITH OPTIONS = {'similarity_function': 'euclidean'}",
    ])?;
    let mut client = cluster.nodes()[0].client()?;
    let mut set = |change: &str, keys: std::ops::Range<i32>| {
        let keys = keys.map(|k| k.to_string()).collect::<Vec<_>>().join(",");
        client.run(&format!("UPDATE app.t SET {change} WHERE p = 0 AND k IN ({keys})"))
    };
    for first in (0..COPIES).step_by(1_000) {
        set("e = [1001, 0]", first..first + 1_000)?;
    }
    set("e = [1000, 0]", COPIES..COPIES + 2)?;
    set("ok = true", 100..102)?;
    set("ok = true", COPIES - 1..COPIES)?;
    wait_entries(&mut client, "t_e_idx", (COPIES + 2).into())?;
    settle_true("the graph", || {
        let index = client.rows("SELECT progress FROM system_views.indexes")?;
        Ok(index.bytes(0, "progress")? == 1.0_f64.to_be_bytes())
    })?;
    assert_eq!(nearest(&mut client, "")?, ["21000", "21001", "0"]);
    let filtered =
        "SELECT k FROM app.t WHERE ok = true ORDER BY e ANN OF [1001, 0] LIMIT 3 ALLOW FILTERING";
    assert_eq!(client.rows(filtered)?.shown()?, ["100", "101", "20999"]);

    client.run("DELETE FROM app.t WHERE p = 0 AND k < 50")?;
    client.run("UPDATE app.t SET e = [0, 0] WHERE p = 0 AND k IN (50, 21000)")?;
    assert_eq!(nearest(&mut client, "")?, ["21001", "51", "52"]);
    cluster.finish()
}

#[test]
fn only_the_index_that_exceeds_the_memory_limit_is_unloaded_and_it_still_answers() -> Result<()> {
    let builder = Cluster::builder("index-memory").nodes(1).set("indexes.vector_bytes_max=100KiB");
    let cluster = builder.listed(&["exceed indexes.vector_bytes_max"]).start_app(&[
        "CREATE TABLE app.t (k int PRIMARY KEY, e vector<float, 2>, few vector<float, 2>)",
        "CREATE INDEX ON app.t (e) USING 'sai' WITH OPTIONS = {'similarity_function': 'euclidean'}",
        "CREATE INDEX ON app.t (few) USING 'sai'",
    ])?;
    let mut client = cluster.nodes()[0].client()?;
    for k in 500..1_500 {
        let few = if k < 510 { "[1, 1]" } else { "null" };
        client.run(&format!("INSERT INTO app.t (k, e, few) VALUES ({k}, [{k}, 0], {few})"))?;
    }
    cluster.nodes()[0].wait_logged("exceed indexes.vector_bytes_max")?;
    wait_entries(&mut client, "t_e_idx", 0)?;
    wait_entries(&mut client, "t_few_idx", 10)?;
    assert_eq!(nearest(&mut client, "")?, ["1000", "1001", "999"]);
    cluster.finish()
}

/// The Euclidean scores of these rows differ by less than a millionth.
#[test]
fn distant_vectors_on_different_nodes_are_ranked_exactly() -> Result<()> {
    let cluster = Cluster::builder("index-distant").nodes(2).start()?;
    cluster.define_app(1, &["CREATE TABLE app.t (p int, k int, ok boolean, e vector<float, 2>, PRIMARY KEY (p, k))",
        "CREATE INDEX ON app.t (e) USING 'sai' WITH OPTIONS = {'similarity_function': 'euclidean'}",
    ])?;
    cluster.wait_alive()?;
    wait_built(&cluster, 1)?;
    let mut client = cluster.nodes()[0].client()?;
    let near = (2_000..=2_020).map(|k| (0, k, k == 2_020));
    for (p, k, ok) in near.chain((1..20).map(|p| (p, 9_000 + p, true))) {
        client
            .run(&format!("INSERT INTO app.t (p, k, ok, e) VALUES ({p}, {k}, {ok}, [{k}, 0])"))?;
    }
    let select = "SELECT k FROM app.t WHERE ok = true ORDER BY e ANN OF [0, 0] LIMIT 1";
    assert_eq!(client.rows(&format!("{select} ALLOW FILTERING"))?.shown()?, ["2020"]);
    cluster.finish()
}

fn nearest(client: &mut Client, filter: &str) -> Result<Vec<String>> {
    let select = format!("SELECT k FROM app.t {filter} ORDER BY e ANN OF [1000.25, 0] LIMIT 3");
    client.rows_at(&select, Consistency::Quorum)?.shown()
}
