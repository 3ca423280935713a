//! Multi-row reads on real nodes: their cost, and paging.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use harness::cql::{Ask, Batch, pages_in_turn};
use harness::{Client, Cluster, Consistency, Reply, Rows, admin, wait};

/// Counts the rows that scans of a store have returned.
const ROWS_READ: &str = "starling_store_rows_read_total";
/// Bytes of keys and values that a store has committed.
const BYTES_WRITTEN: &str = "starling_commit_bytes_total";

const TABLE: &str = "CREATE TABLE app.lines (p int, c int, v int, PRIMARY KEY (p, c))";

fn one_node(name: &str) -> Result<Cluster> {
    Cluster::builder(name).nodes(1).seeds(0).start_app(&[TABLE])
}

/// Runs `act` and returns the increase of a counter on the first node.
fn moves<T>(cluster: &Cluster, counter: &str, act: impl FnOnce() -> Result<T>) -> Result<(T, u64)> {
    let node = cluster.addresses()[0];
    let before = admin::counter(node, counter)?;
    let done = act()?;
    Ok((done, admin::counter(node, counter)? - before))
}

/// Fetches the first page of a statement, or the page after `state`.
fn page(
    client: &mut Client,
    statement: &str,
    rows: i32,
    state: Option<&[u8]>,
) -> Result<(Vec<String>, Option<Vec<u8>>)> {
    let ask = Ask { paging_state: state, ..Ask::paged(Consistency::Quorum, rows) };
    let page = client.rows_asked(statement, &ask)?;
    Ok((page.shown()?, page.paging_state))
}

/// Fetches all pages of a statement, rotating through the clients.
fn pages(clients: &mut [Client], statement: &str, rows: i32) -> Result<Vec<Vec<String>>> {
    let pages = pages_in_turn(clients, statement, rows)?;
    let longest = pages.iter().map(Rows::count).max();
    ensure!(longest <= Some(usize::try_from(rows)?), "a page of {longest:?} rows");
    pages.iter().map(Rows::shown).collect()
}

#[test]
fn a_partition_of_100_000_rows_costs_each_page_its_rows_and_one_more() -> Result<()> {
    const ROWS: i32 = 100_000;
    let cluster = one_node("pages")?;
    let mut clients = [cluster.nodes()[0].client()?];
    fill(&mut clients[0], "app.lines", ROWS)?;
    for (order, first) in [("ASC", 0), ("DESC", ROWS - 1)] {
        let text = format!("SELECT c FROM app.lines WHERE p = 1 ORDER BY c {order}");
        let (pages, read) = moves(&cluster, ROWS_READ, || pages(&mut clients, &text, 100))?;
        assert_eq!(pages[0][0], first.to_string());
        assert_eq!((pages.len(), pages[1_000].len()), (1_001, 0), "{order}");
        let found: BTreeSet<&String> = pages.iter().flatten().collect();
        assert_eq!((found.len(), pages.concat().len()), (100_000, 100_000), "{order}");
        // A scan reads one extra row to find out whether more follow.
        ensure!(read <= 102 * 1_000, "{read} rows read for 1 000 pages of 100, {order}");
    }
    let one = "SELECT c FROM app.lines WHERE p = 1 AND c > 77000";
    let ((shown, _), read) = moves(&cluster, ROWS_READ, || page(&mut clients[0], one, 10, None))?;
    assert_eq!((shown[0].as_str(), shown.len()), ("77001", 10));
    ensure!(read <= 12, "{read} rows read for a page of 10");
    let count = "SELECT count(*), max(v), avg(CAST(v AS bigint)) FROM app.lines";
    let (counted, read) = moves(&cluster, ROWS_READ, || clients[0].rows(count)?.shown())?;
    assert_eq!(counted, ["100000 | 99999 | 49999"]);
    // The first round is read again each time that it exceeds its memory limit.
    ensure!(read <= 105_000, "{read} rows read to count 100 000");
    cluster.finish()
}

/// Fills partition 1 by batches, with `c` and `v` from 0 up to `rows`.
fn fill(client: &mut Client, table: &str, rows: i32) -> Result<()> {
    let insert = format!("INSERT INTO {table} (p, c, v) VALUES (1, ?, ?)");
    let id = client.prepared_id(&insert)?;
    for first in (0..rows).step_by(10_000) {
        let values =
            (first..rows.min(first + 10_000)).map(|c| vec![Some(c.to_be_bytes().to_vec()); 2]);
        let reply = client.batch(&Batch::unlogged(&id, values, Consistency::One))?;
        ensure!(reply == Reply::Void, "row {first} of {table}: {reply:?}");
    }
    Ok(())
}

#[test]
fn among_many_rows_a_write_touches_one_and_a_search_is_paged() -> Result<()> {
    let rows = wait::count_of("READS_ROWS", 100_000)?;
    let cluster = one_node("many")?;
    cluster.define(&["CREATE TABLE app.cells (p int, c int, v int, PRIMARY KEY (p, c)) \
                      WITH conflict = 'lww'"])?;
    let mut client = cluster.nodes()[0].client()?;
    let mut clients = [cluster.nodes()[0].client()?];
    for (table, reads) in [("app.lines", 1), ("app.cells", 0)] {
        fill(&mut client, table, rows.try_into()?)?;
        let count = client.rows(&format!("SELECT count(*) FROM {table} WHERE p = 1"))?.shown()?;
        assert_eq!(count, [rows.to_string()]);
        let using = if reads > 0 { "USING CONTEXT null" } else { "" };
        let update =
            format!("UPDATE {table} {using} SET v = -7 WHERE p = 1 AND c = {}", rows * 2 / 3);
        let write = || moves(&cluster, ROWS_READ, || client.run(&update));
        let write = || moves(&cluster, admin::STORE_READS, write);
        let ((((), scanned), found), bytes) = moves(&cluster, BYTES_WRITTEN, write)?;
        // An UPDATE without a context reads its row to compare it with the replicas, and again to
        // stamp it. After large writes, both steps first check the size of the row.
        assert_eq!((scanned, found), (0, 4 * reads), "rows scanned and looked up in {table}");
        ensure!((1..1_000).contains(&bytes), "{bytes} bytes written for one row of {table}");
        let mut all = |text: &str| Ok::<_, anyhow::Error>(pages(&mut clients, text, 100)?.concat());
        let found = all(&format!("SELECT c FROM {table} WHERE v = -7 ALLOW FILTERING"))?;
        assert_eq!(found, [(rows * 2 / 3).to_string()], "{table} filtered");
        // The old version remains as a sibling, but the row counts once.
        let grouped = all(&format!("SELECT v, count(*) FROM {table} GROUP BY p"))?;
        assert_eq!(grouped, [format!("0 | {rows}")], "{table} grouped");
    }
    cluster.finish()
}

fn sixty_lines(name: &str) -> Result<Cluster> {
    let cluster = Cluster::builder(name).start_app(&[TABLE])?;
    let mut client = cluster.nodes()[0].client()?;
    for n in 0..60 {
        let (p, c) = (n % 4, n / 4);
        client.run(&format!("INSERT INTO app.lines (p, c, v) VALUES ({p}, {c}, {n})"))?;
    }
    Ok(cluster)
}

const STATEMENTS: [&str; 4] = [
    "SELECT p, c FROM app.lines WHERE p = 1 ORDER BY c DESC",
    "SELECT p, c FROM app.lines WHERE p IN (0, 2, 3) AND c > 2 LIMIT 25",
    "SELECT p, c FROM app.lines",
    "SELECT p, c FROM app.lines PER PARTITION LIMIT 9",
];

#[test]
fn pages_may_be_asked_of_any_node_in_turn() -> Result<()> {
    let cluster = sixty_lines("any-node")?;
    let mut clients = cluster.clients::<3>()?;
    for text in STATEMENTS {
        let whole = clients[0].rows_at(text, Consistency::Quorum)?.shown()?;
        ensure!(whole.len() > 12, "{text}: {whole:?}");
        for rows in [1, 7, 60] {
            let pages = pages(&mut clients, text, rows)?;
            assert_eq!(pages.concat(), whole, "{text} by {rows}");
        }
    }
    cluster.finish()
}

#[test]
fn a_paging_state_survives_a_restart() -> Result<()> {
    let mut cluster = sixty_lines("restart")?;
    let mut first = Vec::new();
    for text in STATEMENTS {
        let mut client = cluster.nodes()[0].client()?;
        let whole = client.rows_at(text, Consistency::Quorum)?.shown()?;
        let (shown, state) = page(&mut client, text, 11, None)?;
        assert_eq!(shown, whole[..11]);
        first.push((text, whole, state.context("a second page")?));
    }
    cluster.kill_all()?;
    cluster.bring_up_all()?;
    let mut client = cluster.nodes()[1].client()?;
    for (text, whole, state) in &first {
        let (rest, _) = page(&mut client, text, 100, Some(state))?;
        assert_eq!(rest, whole[11..], "{text}");
    }
    cluster.finish()
}
