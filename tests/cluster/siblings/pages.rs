//! Pages, limits and siblings.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use harness::cql::pages_in_turn;
use harness::{Client, Cluster};

use super::TABLE;

const ROWS: i32 = 20;
const VERSIONS: usize = 3;

fn lines(name: &str) -> Result<(Cluster, [Client; 3])> {
    let cluster = Cluster::builder(name).start_app(TABLE)?;
    let mut clients = cluster.clients::<3>()?;
    cluster.define(&["CREATE TABLE app.lines (p int, c int, v text, PRIMARY KEY (p, c))"])?;
    for c in 0..ROWS {
        for client in &mut clients {
            client.run(&format!("INSERT INTO app.lines (p, c, v) VALUES (1, {c}, 'x')"))?;
        }
    }
    Ok((cluster, clients))
}

/// Each page is fetched from a different node, because a paging state is valid on all of them.
#[test]
fn versions_of_one_row_are_never_split_between_two_pages() -> Result<()> {
    let (cluster, mut clients) = lines("pages")?;
    for page_rows in [1, 2, 4, 7, 100] {
        let mut pages: Vec<BTreeMap<i32, usize>> = Vec::new();
        for rows in pages_in_turn(&mut clients, "SELECT c FROM app.lines WHERE p = 1", page_rows)? {
            let mut page = BTreeMap::new();
            for row in 0..rows.count() {
                *page.entry(rows.int(row, "c")?).or_default() += 1;
            }
            pages.push(page);
        }
        ensure!(pages.len() <= 100, "too many pages");
        let seen: Vec<_> = pages.iter().flatten().map(|(c, count)| (*c, *count)).collect();
        let wanted: Vec<_> = (0..ROWS).map(|c| (c, VERSIONS)).collect();
        assert_eq!(seen, wanted, "pages of {page_rows}: {pages:?}");
    }
    cluster.finish()
}
