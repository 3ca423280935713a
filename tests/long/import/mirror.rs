//! `--mirror` after random writes, and tables of the real Cassandra that are hard to read.

use anyhow::{Result, ensure};
use harness::cassandra::Cassandra;
use harness::random::TestRng;
use harness::{Client, Cluster};
use tokio::runtime::Runtime;

use super::{Importer, MODES, all_rows, ensure_same, ensure_says, load};

const SCHEMA: &str = "
    CREATE KEYSPACE app WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
    CREATE TYPE app.pair (a int, b int);
    CREATE TABLE app.t (k int, c int, v int, l list<int>, s set<int>, m map<int, int>, u pair,
        f frozen<list<int>>, sv int STATIC, ss set<int> STATIC, PRIMARY KEY (k, c));
    CREATE TABLE app.hits (k int, c int, n counter, m counter, s counter STATIC,
        PRIMARY KEY (k, c))";

/// `@` is the table, `ROW` and `PARTITION` are random keys, and each `#` is a random number.
const WRITES: [&str; 21] = [
    "INSERT INTO @ (k, c, v, l, s, m, u, f)
     VALUES (KEY, #, [#, #], {#, #}, {#: #}, {a: #, b: #}, [#])",
    "INSERT INTO @ (k, c, v, s) VALUES (KEY, #, {#}) USING TTL 9#000",
    "INSERT INTO @ (k, c) VALUES (KEY)",
    "UPDATE @ SET v = #, f = [#] WHERE ROW",
    "UPDATE @ SET v = null, u.a = null WHERE ROW",
    "UPDATE @ SET l = l + [#], s = s + {#}, m[#] = #, u.b = # WHERE ROW",
    "UPDATE @ USING TTL 9#000 SET l = [#] + l, s = s + {#}, m[#] = #, u.a = # WHERE ROW",
    "UPDATE @ SET l = l - [#], s = s - {#}, m = m - {#} WHERE ROW",
    "UPDATE @ SET l = [#], s = {#} WHERE ROW",
    "UPDATE @ SET m = {#: #}, u = {b: #} WHERE ROW",
    "UPDATE @ SET sv = #, ss = ss + {#} WHERE PARTITION",
    "UPDATE @ SET ss = {#} WHERE PARTITION",
    "UPDATE @ SET v = # WHERE ROW",
    "UPDATE @ SET l = l + [#, #] WHERE ROW",
    "DELETE l, m FROM @ WHERE ROW",
    "DELETE s, u, f FROM @ WHERE ROW",
    "DELETE sv FROM @ WHERE PARTITION",
    "DELETE sv, ss FROM @ WHERE PARTITION",
    "DELETE FROM @ WHERE ROW",
    "DELETE FROM @ WHERE PARTITION AND c > #",
    "DELETE FROM @ WHERE PARTITION",
];

const INCREMENTS: [&str; 6] = [
    "UPDATE @ SET n = n + #, m = m - # WHERE ROW",
    "UPDATE @ SET m = m + # WHERE ROW",
    "UPDATE @ SET n = n + #, s = s + # WHERE ROW",
    "DELETE m FROM @ WHERE ROW",
    "DELETE s FROM @ WHERE PARTITION",
    "DELETE FROM @ WHERE ROW",
];

/// The clusters of the test.
struct Sides {
    source: Client,
    target: Client,
    importer: Importer,
    /// The option that names the source.
    from: String,
}

/// The parts share one node, because its start costs more than all of them.
#[test]
fn a_mirror_from_cassandra_equals_its_source_or_names_the_difference() -> Result<()> {
    let (cassandra, cluster) = (Cassandra::start()?, Cluster::builder("mirror").nodes(1).start()?);
    let (source, target) = (cassandra.client()?, cluster.nodes()[0].client()?);
    let importer = Importer::new(cluster.addresses()[0])?;
    let mut sides =
        Sides { source, target, importer, from: format!("--from {}", cassandra.address()) };
    sides.run(SCHEMA)?;
    sides.mirror_random_writes()?;
    sides.mirror_keys_with_null_fields(&cassandra)?;
    sides.import_compact_tables()?;
    sides.import_around_tombstones()?;
    cluster.finish()
}

impl Sides {
    fn run(&mut self, script: &str) -> Result<()> {
        script.split(';').try_for_each(|statement| self.source.run(statement))
    }

    fn ensure_same(&mut self, from: &str, into: &str) -> Result<usize> {
        let [from, into] = [from, into].map(|table| format!("SELECT * FROM {table}"));
        ensure_same((&mut self.source, &from), (&mut self.target, &into))
    }

    fn mirror_random_writes(&mut self) -> Result<()> {
        let mut random = TestRng::asked_for("SEED", "the writes")?;
        let tables = [("app.t", &WRITES[..], &MODES[..]), ("app.hits", &INCREMENTS, &["merge"])];
        // An import, a mirror, and a mirror of a target that has received other writes.
        for (round, (table, writes, modes)) in (0..3).flat_map(|it| tables.map(|table| (it, table)))
        {
            write_randomly(&mut self.source, table, writes, &mut random)?;
            for mode in modes {
                let into = format!("{table}_{mode}");
                let mut options =
                    format!("{} --table {table} --into {into} --conflict {mode}", self.from);
                options += " --guess-ttl";
                if round > 0 {
                    ensure!(self.ensure_same(table, &into).is_err(), "{into} is still equal");
                    options += " --mirror";
                }
                if round == 2 {
                    // A siblings table needs a context to change a part of a row.
                    let is_valid = |it: &&str| {
                        *mode != "siblings"
                            || it.starts_with("INSERT")
                            || it.starts_with("DELETE FROM")
                    };
                    let writes: Vec<_> = writes.iter().copied().filter(is_valid).collect();
                    write_randomly(&mut self.target, &into, &writes, &mut random)?;
                }
                let said = self.importer.succeed(&options)?;
                ensure!(self.ensure_same(table, &into)? > 20, "{into} has too few rows");
                let is_raised = said.contains("got the current write time");
                ensure!(is_raised == (round == 2 && *mode == "lww"), "round {round}: {said}");
                if round > 0 {
                    self.importer.succeed(&format!("{options} --verify"))?;
                }
            }
        }
        Ok(())
    }

    /// These keys have other tokens in Starling, or other bytes if a client has omitted fields.
    fn mirror_keys_with_null_fields(&mut self, cassandra: &Cassandra) -> Result<()> {
        self.run(
            "CREATE TYPE app.page (id int, language text, version int);
             CREATE TABLE app.views (page frozen<page>, day int, n counter,
                 PRIMARY KEY (page, day))",
        )?;
        let count = |row: usize| {
            format!(
                "UPDATE app.views SET n = n + 10 WHERE page = {{id: {}}} AND day = {row}",
                row / 10
            )
        };
        Runtime::new()?.block_on(async {
            let session = cassandra.session().await?;
            let add = "UPDATE app.views SET n = n + 10 WHERE page = ? AND day = ?";
            let add = session.prepare(add).await?;
            for row in 0..200_i32 {
                let page = [4, row / 10, -1].map(i32::to_be_bytes).concat();
                let values = [page, row.to_be_bytes().to_vec()].map(|it| Some(it.into()));
                session.execute(add.bind_raw(values.to_vec())?).await?;
            }
            anyhow::Ok(())
        })?;
        load(&mut self.source, "COUNTER", 200, |row| count(200 + row))?;
        let options = format!("{} --table app.views", self.from);
        let totals = "SELECT count(*), sum(n) FROM app.views";
        for _ in 0..2 {
            self.importer.succeed(&format!("{options} --yes"))?;
            assert_eq!(self.target.rows(totals)?.shown()?, ["400 | 4000"]);
        }
        self.run(&format!("DELETE FROM app.views WHERE page = {{id: 30}}; {}", count(200)))?;
        let said = self.importer.succeed(&format!("{options} --mirror"))?;
        ensure_says(&said, "wrote 1 row and deleted 10 rows")?;
        assert_eq!(self.target.rows(totals)?.shown()?, ["390 | 3910"]);
        self.importer.succeed(&format!("{options} --verify")).map(drop)
    }

    fn import_compact_tables(&mut self) -> Result<()> {
        self.run(
            "CREATE KEYSPACE old WITH
                 replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
             CREATE TABLE old.a (k int, a int, b int, v int, PRIMARY KEY (k, a, b))
                 WITH COMPACT STORAGE;
             CREATE TABLE old.pairs (k int PRIMARY KEY, value int) WITH COMPACT STORAGE;
             CREATE TABLE old.bare (k int, c int, PRIMARY KEY (k, c)) WITH COMPACT STORAGE;
             INSERT INTO old.a (k, a, v) VALUES (1, 2, 4);
             INSERT INTO old.a (k, a, b, v) VALUES (1, 2, 3, 4);
             INSERT INTO old.pairs (k, value) VALUES (1, 2);
             INSERT INTO old.bare (k, c) VALUES (1, 2)",
        )?;
        let options = format!("{} --keyspace old", self.from);
        let plan = self.importer.exit_with(0, &format!("{options} --dry-run"))?.stdout;
        ensure_says(&plan, "table old.a: rows that lack clustering columns cannot be imported")?;
        ensure_says(
            &self.importer.exit_with(1, &options)?.stderr,
            "old.a: 1 row lacked clustering",
        )?;
        let missing =
            "old.a: k = 1 AND a = 2: missing in the target, which needs all clustering columns";
        assert_eq!(self.importer.differences(&options)?, [missing]);
        ensure_says(&self.importer.exit_with(1, &format!("{options} --mirror"))?.stdout, missing)?;
        for table in ["old.a WHERE k = 1 AND a = 2 AND b = 3", "old.pairs", "old.bare"] {
            assert_eq!(self.ensure_same(table, table)?, 1);
        }
        Ok(())
    }

    /// A partition has more tombstones than one request may pass. So have two others together.
    fn import_around_tombstones(&mut self) -> Result<()> {
        self.run("CREATE TABLE app.jobs (k int, c int, s set<int>, PRIMARY KEY (k, c))")?;
        let insert = |row| format!("INSERT INTO app.jobs (k, c) VALUES ({}, {})", row / 2, row % 2);
        load(&mut self.source, "UNLOGGED", 200, insert)?;
        let options = format!("{} --table app.jobs", self.from);
        self.importer.succeed(&options)?;
        for k in 1..=20 {
            let count = if k == 1 {
                Cassandra::TOMBSTONES_MAX + 1
            } else {
                Cassandra::TOMBSTONES_MAX * 2 / 3
            };
            let elements = (0..count).map(|it| it.to_string()).collect::<Vec<_>>().join(",");
            self.run(&format!(
                "UPDATE app.jobs SET s = s - {{{elements}}} WHERE k = {k} AND c = -1"
            ))?;
        }
        self.run("DELETE FROM app.jobs WHERE k = 0")?;
        let token = self.target.rows("SELECT token(k) FROM app.jobs WHERE k = 1")?.shown()?;
        let named = format!("token(\"k\") = {}: unreadable: source", token[0]);

        let outcome = self.importer.exit_with(1, &format!("{options} --mirror"))?;
        ensure_says(&outcome.stdout, &named)?;
        ensure_says(&outcome.stderr, "wrote 0 rows and deleted 2 rows")?;
        assert_eq!(self.importer.differences(&options)?.len(), 1);
        let said = self.importer.exit_with(1, &format!("{options} --into app.rest"))?.stderr;
        for phrase in [&named, "imported 196 rows", "cannot read 1 of its CQL partitions"] {
            ensure_says(&said, phrase)?;
        }
        for (table, rows) in [("jobs", 198), ("jobs WHERE k = 1", 2), ("rest", 196)] {
            let select = format!("SELECT k FROM app.{table}");
            assert_eq!(
                all_rows((&mut self.target, &select)).collect::<Result<Vec<_>>>()?.len(),
                rows
            );
        }
        Ok(())
    }
}

fn write_randomly(
    client: &mut Client,
    table: &str,
    writes: &[&str],
    random: &mut TestRng,
) -> Result<()> {
    for _ in 0..writes.len() * 30 {
        let (k, c) = (random.below(40), random.below(4));
        let text = random.of_these(writes).replace('@', table).replace("KEY", &format!("{k}, {c}"));
        let text = text.replace("ROW", &format!("PARTITION AND c = {c}"));
        let text = text.replace("PARTITION", &format!("k = {k}"));
        let digit = |it| if it == '#' { *random.of_these(&['0', '1', '2', '3']) } else { it };
        client.run(&text.chars().map(digit).collect::<String>())?;
    }
    Ok(())
}
