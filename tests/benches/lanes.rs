//! Compares one commit lane with two, on writes that are expensive to commit: `make bench-lanes`.
//!
//! Each write replaces one element of a merge row with 1 000 cells, on a single node. The two nodes
//! are loaded by turns, because each needs all cores. `STARLING` names the program.

#![allow(clippy::print_stdout, reason = "the benchmark prints its results")]

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Result;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use harness::{Cluster, wait};
use scylla::client::session::Session;
use scylla::statement::prepared::PreparedStatement;

const ROWS: i32 = 256;
const CELLS: i32 = 1_000;
const IN_FLIGHT: usize = 64;
const ROUNDS: usize = 9;
const WRITES_PER_ROUND: i32 = 10_000;

/// A node with a filled table, and a session that writes to it.
struct Node {
    cluster: Cluster,
    session: Session,
    update: PreparedStatement,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let nodes = [Node::start(1).await?, Node::start(2).await?];
    let mut ratios = Vec::new();
    for _ in 0..ROUNDS {
        let (one, two) = (nodes[0].rate().await?, nodes[1].rate().await?);
        println!("{one:.0} writes a second with one lane, {two:.0} with two");
        ratios.push(two / one);
    }
    ratios.sort_by(f64::total_cmp);
    println!("the median ratio is {:.2}", ratios[ROUNDS / 2]);
    nodes.into_iter().try_for_each(|node| node.cluster.finish())
}

impl Node {
    async fn start(lanes: u8) -> Result<Self> {
        let builder = Cluster::builder(&format!("bench-lanes-{lanes}")).nodes(1).seeds(0);
        let mut builder = builder.set(&format!("store.commit_lanes={lanes}"));
        if let Some(program) = std::env::var_os("STARLING") {
            builder = builder.program(Path::new(&program));
        }
        let cluster = builder.start()?;
        let create =
            "CREATE TABLE app.t (k int PRIMARY KEY, m map<int, int>) WITH conflict = 'merge'";
        cluster.define_app(1, &[create])?;
        let session = cluster.scylla_session().await?;
        let update = session.prepare("UPDATE app.t SET m = m + ? WHERE k = ?").await?;
        let all: BTreeMap<i32, i32> = (0..CELLS).map(|cell| (cell, 0)).collect();
        for row in 0..ROWS {
            session.execute_unpaged(&update, (&all, row)).await?;
        }
        Ok(Self { cluster, session, update })
    }

    /// Runs one round, and returns its writes per second.
    async fn rate(&self) -> Result<f64> {
        let begun = wait::now();
        let write = async |number: i32| {
            let element = BTreeMap::from([(number % CELLS, number)]);
            self.session.execute_unpaged(&self.update, (element, number % ROWS)).await.map(drop)
        };
        let writes = stream::iter(0..WRITES_PER_ROUND).map(write).buffer_unordered(IN_FLIGHT);
        writes.try_collect::<()>().await?;
        Ok(f64::from(WRITES_PER_ROUND) / begun.elapsed().as_secs_f64())
    }
}
