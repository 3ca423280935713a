//! Measures secondary indexes, materialized views and vector search: `make bench-indexes`.
//!
//! It starts three nodes, and uses replication factor 3 and QUORUM. If `CASSANDRA` names a node of
//! a running Cassandra 5 cluster, the same steps then run there, after a warm-up. `INDEX_ROWS`,
//! `VIEW_ROWS` and `INDEX_VECTORS` change the sizes.

#![allow(clippy::print_stdout, reason = "the benchmark prints its results")]

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use harness::trend::{Tolerance, ensure_flat};
use harness::{Cluster, TestRng, wait};
use scylla::client::session::Session;
use scylla::client::session_builder::SessionBuilder;
use scylla::serialize::row::SerializeRow;
use scylla::statement::Consistency;
use scylla::statement::prepared::PreparedStatement;
use tokio::time::sleep;

/// The number of rows with each value.
const MATCHES: usize = 10;

/// The writes of one round, and the number of rounds that alternate between two tables.
const ROUND_WRITES: usize = 50_000;
const ROUNDS: usize = 10;

/// The rows of the smaller of two partitions of a view.
const SMALL_PARTITION: usize = 100;

/// How often each row is overwritten.
const OVERWRITES: u32 = 12;

const DIMENSIONS: usize = 768;

/// Like real embeddings, the vectors lie near a space of few dimensions.
const TOPICS: usize = 24;

/// The number of vectors that is still searched exactly.
const EXACT_VECTORS: usize = 20_000;

/// The number of vector searches, and their LIMIT.
const SEARCHES: usize = 50;
const NEAREST: usize = 10;

/// The time limit for a build, and for a graph to catch up.
const WAIT_MAX: Duration = Duration::from_mins(30);

/// The rows and vectors of the warm-up, its least number of rounds, and its time limit.
const WARM_UP_ROWS: usize = 20_000;
const WARM_UP_VECTORS: usize = 2_000;
const WARM_UP_ROUNDS_MIN: usize = 30;
const WARM_UP_MAX: Duration = Duration::from_mins(20);

/// A cluster that is being measured.
struct Target {
    name: &'static str,
    session: Session,
    /// The options that make a table last-write-wins.
    lww: &'static str,
    /// Cassandra searches vectors only at ONE.
    vector_level: Consistency,
}

#[tokio::main]
async fn main() -> Result<()> {
    let (rows, vectors) =
        (wait::count_of("INDEX_ROWS", 1_000_000)?, wait::count_of("INDEX_VECTORS", 200_000)?);
    let cluster = Cluster::builder("bench-indexes")
        .shipped_timeouts()
        .set("store.commit_lanes=1")
        .nodes(3)
        .start()?;
    let starling = Target::starling("Starling", &cluster).await?;
    starling.measure(rows, vectors).await?;
    let view_rows = wait::count_of("VIEW_ROWS", rows)?;
    if view_rows > 0 {
        starling.measure_view_writes(view_rows.div_ceil(2 * ROUNDS)).await?;
        starling.measure_view_reads(view_rows.max(SMALL_PARTITION)).await?;
    }
    drop(starling);
    cluster.finish()?;
    if rows > 0 {
        let cluster = Cluster::builder("bench-indexes-uncached")
            .shipped_timeouts()
            .set("store.commit_lanes=1")
            .nodes(3);
        let cluster = cluster.set("store.cache_bytes=16MiB").start()?;
        let uncached = Target::starling("Starling with a 16 MiB cache", &cluster).await?;
        uncached.create_keyspace().await?;
        uncached.measure_overwrites(rows / 2).await?;
        drop(uncached);
        cluster.finish()?;
    }
    #[expect(clippy::disallowed_methods, reason = "the user names the other cluster")]
    if let Ok(host) = std::env::var("CASSANDRA") {
        let session = connect(&host).await?;
        let cassandra =
            Target { name: "Cassandra", session, lww: "", vector_level: Consistency::One };
        cassandra.warm_up().await?;
        // Cassandra links a vector during its write, so the full number would take about an hour.
        cassandra.measure(rows, vectors.min(EXACT_VECTORS)).await?;
    }
    Ok(())
}

async fn connect(host: &str) -> Result<Session> {
    Ok(SessionBuilder::new().known_node(host).build().await?)
}

impl Target {
    async fn starling(name: &'static str, cluster: &Cluster) -> Result<Self> {
        let session = connect(&cluster.addresses()[0].to_string()).await?;
        Ok(Self { name, session, lww: "WITH conflict = 'lww'", vector_level: Consistency::Quorum })
    }

    async fn measure(&self, rows: usize, vectors: usize) -> Result<()> {
        self.create_keyspace().await?;
        if rows > 0 {
            self.measure_writes().await?;
            self.measure_overwrites(ROUND_WRITES).await?;
            self.measure_build_and_search(rows).await?;
        }
        if vectors > 0 {
            self.measure_vectors(vectors).await?;
        }
        Ok(())
    }

    /// Repeats writes and searches until they stop getting faster. A JVM compiles while it runs.
    async fn warm_up(&self) -> Result<()> {
        self.create_keyspace().await?;
        let insert = self.create_table("warm").await?;
        self.create_index("warm", "v").await?;
        let (insert_vector, select_nearest) = self.create_vector_table().await?;
        let (vectors, begun) = (made_up_vectors(WARM_UP_VECTORS), wait::now());
        let mut speeds = [const { Vec::new() }; 4];
        let is_steady = |speeds: &Vec<_>| {
            let tolerance = Tolerance { percent: 10, slack: 0 };
            speeds.len() >= WARM_UP_ROUNDS_MIN && ensure_flat(speeds, tolerance).is_ok()
        };
        while !speeds.iter().all(is_steady) && wait::now() - begun < WARM_UP_MAX {
            let times = [
                self.execute_all(&insert, (0..WARM_UP_ROWS).map(row), 256).await?,
                self.search_values("warm", WARM_UP_ROWS, 500).await?.iter().sum(),
                self.execute_all(&insert_vector, (0_i32..).zip(&vectors).take(500), 16).await?,
                self.execute_all(&select_nearest, vectors[..200].iter().map(|it| (it,)), 1).await?,
            ];
            eprintln!("warming {}: {times:.1?}", self.name);
            for (speeds, time) in speeds.iter_mut().zip(times) {
                speeds.push(u64::try_from(WARM_UP_MAX.as_micros() / time.as_micros().max(1)).ok());
            }
        }
        let state = if speeds.iter().all(is_steady) { "steady" } else { "still getting faster" };
        println!("{}: {state} after a warm-up of {:.0?}", self.name, wait::now() - begun);
        Ok(())
    }

    async fn measure_writes(&self) -> Result<()> {
        let (plain, indexed) =
            (self.create_table("plain").await?, self.create_table("indexed").await?);
        self.create_index("indexed", "v").await?;
        let [without, with] = self.write_in_turns([&plain, &indexed], ROUND_WRITES).await?;
        let (name, count, share) =
            (self.name, ROUNDS * ROUND_WRITES, without.div_duration_f64(with));
        println!("{name}: {count} writes take {without:.1?}, and {with:.1?} with one index");
        println!("{name}: the throughput with one index is {share:.2} of that without");
        Ok(())
    }

    async fn measure_view_writes(&self, round_writes: usize) -> Result<()> {
        let indexed = self.create_table("with_index").await?;
        self.create_index("with_index", "v").await?;
        let viewed = self.create_table_with_view("with_view").await?;
        let [index, view] = self.write_in_turns([&indexed, &viewed], round_writes).await?;
        let (name, ratio) = (self.name, view.div_duration_f64(index));
        println!("{name}: writes with one view take {ratio:.2} times as long as with one index");
        Ok(())
    }

    /// Writes the same rows into two tables in alternating rounds, and returns the time of each.
    async fn write_in_turns(
        &self,
        inserts: [&PreparedStatement; 2],
        round_writes: usize,
    ) -> Result<[Duration; 2]> {
        let mut times = [Duration::ZERO; 2];
        for round in 0..ROUNDS {
            for (time, insert) in times.iter_mut().zip(inserts) {
                let rows = (round * round_writes..(round + 1) * round_writes).map(row);
                *time += self.execute_all(insert, rows, 256).await?;
            }
        }
        Ok(times)
    }

    /// Reads from the middle of a small and a large partition of a view, in turns.
    async fn measure_view_reads(&self, large: usize) -> Result<()> {
        let insert = self.create_table_with_view("ranked").await?;
        let partitions = [0..SMALL_PARTITION, SMALL_PARTITION..SMALL_PARTITION + large];
        for (value, keys) in (0_i64..).zip(partitions.clone()) {
            let rows = keys.map(row).map(|(key, _, rest)| (key, value, rest));
            self.execute_all(&insert, rows, 256).await?;
        }
        let text = format!("SELECT * FROM ranked_by_v WHERE v = ? AND k >= ? LIMIT {MATCHES}");
        let select = self.prepare(&text, Consistency::Quorum).await?;
        let mut times = [Vec::new(), Vec::new()];
        for at in (0..2).cycle().take(4_000) {
            let middle = partitions[at].start.midpoint(partitions[at].end);
            let (values, begun) = ((i64::try_from(at)?, i64::try_from(middle)?), wait::now());
            let found = self.session.execute_unpaged(&select, values).await?.into_rows_result()?;
            times[at].push(wait::now() - begun);
            ensure!(found.rows_num() == MATCHES, "{} rows follow {middle}", found.rows_num());
        }
        for (keys, times) in partitions.iter().zip(times) {
            let (name, size, took) = (self.name, keys.len(), quantiles(times));
            println!("{name}: {MATCHES} rows from a view partition of {size} take {took}");
        }
        Ok(())
    }

    /// Gives the same rows new values at full speed. The cleanup must keep up with that.
    async fn measure_overwrites(&self, count: usize) -> Result<()> {
        if self.lww.is_empty() {
            return Ok(());
        }
        let insert = self.create_table("overwritten").await?;
        self.create_index("overwritten", "v").await?;
        let view = "SELECT entry_count FROM system_views.indexes \
            WHERE keyspace_name = 'bench_indexes' AND index_name = 'overwritten'";
        let (mut entries, mut took) = (Vec::new(), Duration::ZERO);
        for round in 0..OVERWRITES {
            let rows = (0..count).map(row).map(|(key, _, rest)| (key, round.into(), rest));
            took += self.execute_all::<(i64, i64, _)>(&insert, rows, 256).await?;
            let found = self.session.query_unpaged(view, ()).await?.into_rows_result()?;
            entries.push(found.single_row::<(i64,)>()?.0);
        }
        let (name, each) = (self.name, took / OVERWRITES);
        println!("{name}: {count} overwrites take {each:.1?}; entries after each: {entries:?}");
        self.run("DROP TABLE overwritten").await
    }

    async fn measure_build_and_search(&self, rows: usize) -> Result<()> {
        let insert = self.create_table("large").await?;
        self.execute_all(&insert, (0..rows).map(row), 256).await?;
        let took = self.create_index("large", "v").await?;
        println!("{}: an index of {rows} rows is built in {took:.1?}", self.name);
        // The first half of the searches warms the caches.
        let times = self.search_values("large", rows, 5_000).await?.split_off(2_500);
        println!("{}: {MATCHES} matches take {}", self.name, quantiles(times));
        Ok(())
    }

    /// Searches a table of `rows` rows for `count` random values, and returns the latencies.
    async fn search_values(&self, table: &str, rows: usize, count: usize) -> Result<Vec<Duration>> {
        let text = format!("SELECT * FROM {table} WHERE v = ?");
        let select = self.prepare(&text, Consistency::Quorum).await?;
        let (mut rng, mut times) = (TestRng::new("the values"), Vec::new());
        for _ in 0..count {
            let (value, begun) = (i64::try_from(rng.below(rows / MATCHES))?, wait::now());
            let found =
                self.session.execute_unpaged(&select, (value,)).await?.into_rows_result()?;
            times.push(wait::now() - begun);
            ensure!(found.rows_num() == MATCHES, "{} rows have {value}", found.rows_num());
        }
        Ok(times)
    }

    async fn measure_vectors(&self, count: usize) -> Result<()> {
        let (insert, select) = self.create_vector_table().await?;
        let mut vectors = made_up_vectors(count + SEARCHES);
        let (queries, mut written) = (vectors.split_off(count), 0);
        for size in BTreeSet::from([EXACT_VECTORS.min(count), count]) {
            let rows = (0_i32..).zip(&vectors[..size]).skip(written);
            let took = self.execute_all(&insert, rows, 16).await?;
            println!("{}: {} vectors are written in {took:.1?}", self.name, size - written);
            written = size;
            self.measure_nearest(&select, &vectors[..size], &queries).await?;
        }
        Ok(())
    }

    /// Measures at once, and again when the latency has settled and all graphs are current.
    async fn measure_nearest(
        &self,
        select: &PreparedStatement,
        vectors: &[Vec<f32>],
        queries: &[Vec<f32>],
    ) -> Result<()> {
        let search = async |query: &Vec<f32>| {
            let begun = wait::now();
            let found = self.session.execute_unpaged(select, (query,)).await?.into_rows_result()?;
            let keys = found.rows::<(i32,)>()?.map(|row| Ok(usize::try_from(row?.0)?));
            anyhow::Ok((wait::now() - begun, keys.collect::<Result<Vec<_>>>()?))
        };
        let (name, count, begun) = (self.name, vectors.len(), wait::now());
        let mut cold = Vec::new();
        for query in &queries[..6] {
            cold.push(search(query).await.ok().map(|(took, _)| took));
        }
        println!("{name}: the first searches of {count} vectors take {cold:.0?}");
        self.wait_for_graphs(count).await?;
        println!("{name}: the index is current {:.0?} after the last write", wait::now() - begun);
        let (mut times, mut hits) = (Vec::new(), 0);
        for query in queries.iter().cycle().take(5 * SEARCHES) {
            search(query).await?;
        }
        for query in queries {
            let (took, keys) = search(query).await?;
            let exact = nearest(vectors, query);
            hits += keys.iter().filter(|key| exact.contains(key)).count();
            times.push(took);
        }
        let wanted = SEARCHES * NEAREST;
        println!("{name}: a search takes {}, and finds {hits} of {wanted}", quantiles(times));
        Ok(())
    }

    /// Waits until each of Starling's nodes has `count` vectors in memory, and has linked them.
    async fn wait_for_graphs(&self, count: usize) -> Result<()> {
        let view = "SELECT index_name, entry_count, progress FROM system_views.cluster_indexes";
        let begun = wait::now();
        while !self.lww.is_empty() {
            let rows = self.session.query_unpaged(view, ()).await?.into_rows_result()?;
            let rows = rows.rows::<(String, i64, f64)>()?.collect::<Result<Vec<_>, _>>()?;
            let is_loaded = |(name, vectors, progress): &&(String, i64, f64)| {
                name == "vectors" && usize::try_from(*vectors) == Ok(count) && *progress >= 1.0
            };
            if rows.iter().filter(is_loaded).count() == 3 {
                break;
            }
            ensure!(wait::now() - begun < WAIT_MAX, "the graphs are not loaded: {rows:?}");
            sleep(Duration::from_secs(1)).await;
        }
        Ok(())
    }

    async fn create_keyspace(&self) -> Result<()> {
        let replication = "{'class': 'SimpleStrategy', 'replication_factor': 3}";
        self.run("DROP KEYSPACE IF EXISTS bench_indexes").await?;
        self.run(&format!("CREATE KEYSPACE bench_indexes WITH replication = {replication}"))
            .await?;
        Ok(self.session.use_keyspace("bench_indexes", false).await?)
    }

    /// Creates a table with a vector index, and returns its INSERT and its search.
    async fn create_vector_table(&self) -> Result<(PreparedStatement, PreparedStatement)> {
        let columns = format!("k int PRIMARY KEY, e vector<float, {DIMENSIONS}>");
        self.run(&format!("CREATE TABLE vectors ({columns}) {}", self.lww)).await?;
        self.create_index("vectors", "e").await?;
        let select = format!("SELECT k FROM vectors ORDER BY e ANN OF ? LIMIT {NEAREST}");
        Ok((
            self.prepare("INSERT INTO vectors (k, e) VALUES (?, ?)", Consistency::All).await?,
            self.prepare(&select, self.vector_level).await?,
        ))
    }

    /// Creates a table, and returns its INSERT.
    async fn create_table(&self, name: &str) -> Result<PreparedStatement> {
        self.run(&format!(
            "CREATE TABLE {name} (k bigint PRIMARY KEY, v bigint, rest blob) {}",
            self.lww
        ))
        .await?;
        self.prepare(
            &format!("INSERT INTO {name} (k, v, rest) VALUES (?, ?, ?)"),
            Consistency::Quorum,
        )
        .await
    }

    /// Like [`Self::create_table`], and adds the view `NAME_by_v`.
    async fn create_table_with_view(&self, name: &str) -> Result<PreparedStatement> {
        let insert = self.create_table(name).await?;
        self.run(&format!(
            "CREATE MATERIALIZED VIEW {name}_by_v AS SELECT * FROM {name} \
             WHERE v IS NOT NULL AND k IS NOT NULL PRIMARY KEY (v, k)"
        ))
        .await?;
        // This query waits until all nodes have built the view.
        self.run(&format!("SELECT * FROM {name}_by_v USING CONSISTENCY ALL")).await?;
        Ok(insert)
    }

    /// Creates an index with the name of its table, and returns how long its build took.
    async fn create_index(&self, table: &str, column: &str) -> Result<Duration> {
        let begun = wait::now();
        self.run(&format!("CREATE INDEX {table} ON {table} ({column}) USING 'sai'")).await?;
        // The driver sends these queries to the nodes at random.
        let mut confirmations = 0;
        while confirmations < 20 {
            let built = self
                .session
                .query_unpaged("SELECT index_name FROM system.\"IndexInfo\"", ())
                .await?;
            if built
                .into_rows_result()?
                .rows::<(&str,)>()?
                .any(|it| it.is_ok_and(|it| it.0 == table))
            {
                confirmations += 1;
            } else {
                ensure!(wait::now() - begun < WAIT_MAX, "the index {table} is not built");
                confirmations = 0;
                sleep(Duration::from_millis(100)).await;
            }
        }
        Ok(wait::now() - begun)
    }

    /// Executes a statement once for each of `rows`, and returns how long that took.
    async fn execute_all<Row: SerializeRow>(
        &self,
        statement: &PreparedStatement,
        rows: impl Iterator<Item = Row>,
        in_flight: usize,
    ) -> Result<Duration> {
        let begun = wait::now();
        let results = stream::iter(rows).map(|row| self.session.execute_unpaged(statement, row));
        results.buffer_unordered(in_flight).try_for_each(async |_| Ok(())).await?;
        Ok(wait::now() - begun)
    }

    async fn prepare(&self, text: &str, level: Consistency) -> Result<PreparedStatement> {
        let mut statement = self.session.prepare(text).await?;
        statement.set_consistency(level);
        statement.set_is_idempotent(true);
        Ok(statement)
    }

    async fn run(&self, statement: &str) -> Result<()> {
        Ok(self.session.query_unpaged(statement, ()).await.map(drop)?)
    }
}

/// A row of about 200 bytes.
fn row(number: usize) -> (i64, i64, Vec<u8>) {
    let [key, value] = [number, number / MATCHES].map(|it| i64::try_from(it).unwrap_or(i64::MAX));
    (key, value, key.wrapping_mul(0x2545_F491_4F6C_DD1D).to_be_bytes().repeat(25))
}

/// Returns vectors of length 1. Each mixes the same topics with random weights, and adds noise.
fn made_up_vectors(count: usize) -> Vec<Vec<f32>> {
    let mut rng = TestRng::new("the vectors");
    let mut draw =
        move || f32::from(u16::try_from(rng.below(2_001)).unwrap_or_default()) / 1_000.0 - 1.0;
    let topics: Vec<Vec<f32>> =
        (0..TOPICS).map(|_| (0..DIMENSIONS).map(|_| draw()).collect()).collect();
    let vector = |_| {
        let mut vector: Vec<f32> = (0..DIMENSIONS).map(|_| draw()).collect();
        for topic in &topics {
            let weight = draw();
            vector.iter_mut().zip(topic).for_each(|(sum, part)| *sum += weight * part);
        }
        let length = dot(&vector, &vector).sqrt();
        vector.into_iter().map(|it| it / length).collect()
    };
    (0..count).map(vector).collect()
}

/// Returns the numbers of the vectors that are most similar to `query`.
fn nearest(vectors: &[Vec<f32>], query: &[f32]) -> Vec<usize> {
    let mut scores: Vec<_> = vectors.iter().map(|it| dot(it, query)).zip(0..).collect();
    scores.sort_unstable_by(|one, other| other.0.total_cmp(&one.0));
    scores.into_iter().take(NEAREST).map(|(_, number)| number).collect()
}

fn dot(one: &[f32], other: &[f32]) -> f32 {
    one.iter().zip(other).map(|(one, other)| one * other).sum()
}

fn quantiles(mut times: Vec<Duration>) -> String {
    times.sort();
    format!("{:.1?} at p50, {:.1?} at p99", times[times.len() / 2], times[times.len() * 99 / 100])
}
