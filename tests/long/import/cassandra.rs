//! Imports every type and a large table from the real Cassandra, in each conflict mode.
//!
//! `IMPORT_ROWS` sets the size of the large table, and adds a comparison with the time of cqlsh.

use anyhow::{Result, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use harness::cassandra::{Cassandra, is_measured};
use harness::python::{CQLSH, Python};
use harness::{Client, Cluster, admin, commands, wait};
use tokio::runtime::Runtime;

use super::{Importer, LIMIT, MODES, all_rows, ensure_same, ensure_says, load};

const SCHEMA: &str = "
    CREATE KEYSPACE kinds WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
    CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
    CREATE TYPE kinds.address (street text, city text, zip int);
    CREATE TABLE kinds.t (
        k int, c text, a ascii, b bigint, bl blob, bo boolean, da date, de decimal, dbl double,
        du duration, f float, i inet, n int, sm smallint, \"Text\" text, ti time, ts timestamp,
        tu timeuuid, ty tinyint, u uuid, va varint, l list<int>, s set<text>, m map<text, int>,
        fl frozen<list<text>>, tup tuple<int, text>, v vector<float, 2>, home address,
        homes map<int, frozen<address>>, st text STATIC, sl list<int> STATIC, PRIMARY KEY (k, c)
    ) WITH CLUSTERING ORDER BY (c DESC) AND default_time_to_live = 500000;
    CREATE TABLE kinds.hits (k frozen<address>, c int, n counter, m counter, s counter STATIC,
        PRIMARY KEY (k, c));
    CREATE TABLE shop.orders (who int, n int, at timestamp, cents bigint, id uuid, note text,
        weight double, items list<int>, tags set<text>, PRIMARY KEY (who, n))";

const ROWS: &str = "
    INSERT INTO kinds.t (k, c, a, b, bl, bo, da, de, dbl, du, f, i, n, sm, \"Text\", ti, ts, tu, ty,
        u, va, l, s, m, fl, tup, v, home, homes, st, sl)
    VALUES (1, 'all', 'a,b', -9223372036854775808, 0x00ff, true, '2011-02-03', -12.50, 0.1,
        1y2mo3d4h, 1.5, '::1', 7, -32768, 'it''s ☃', '04:05:06.000000007', -62135596800000,
        50554d6e-29bb-11e5-b345-feff819cdc9f, -128, 550e8400-e29b-41d4-a716-446655440000,
        123456789012345678901234567890, [3, 1, 3], {'b', ''}, {'x': 1, 'z': 2}, ['', 'one'],
        (7, null), [0.5, -1], {street: 'Elm', zip: 1}, {1: {city: 'York'}}, 'shared', [2, 2])
    USING TTL 0;
    INSERT INTO kinds.t (k, c, a, bl, n, dbl, f, fl) VALUES (1, 'empty', '', 0x, blobAsInt(0x), NaN,
        -Infinity, []);
    INSERT INTO kinds.t (k, c, n, l, s, m, home) VALUES (2, 'mixed', 1, [1], {'b'}, {'b': 1},
        {street: 'Oak'}) USING TIMESTAMP 1000 AND TTL 0;
    UPDATE kinds.t USING TIMESTAMP 2000 AND TTL 70000 SET b = 2, l = l + [2], s = s + {'a'},
        m['c'] = 2, home.zip = 2 WHERE k = 2 AND c = 'mixed';
    UPDATE kinds.t USING TIMESTAMP 3000 AND TTL 90000 SET sm = 3, l = [0] + l, s = s + {'c'}
        WHERE k = 2 AND c = 'mixed';
    INSERT INTO kinds.t (k, st) VALUES (3, 'only static') USING TTL 80000;
    INSERT INTO kinds.t (k, c) VALUES (4, 'only key');
    UPDATE kinds.hits SET n = n + 9223372036854775807, s = s - 2 WHERE k = {zip: 1} AND c = 1;
    UPDATE kinds.hits SET m = m + 0 WHERE k = {zip: 1} AND c = 2";

/// Write times and TTLs of single cells and of elements.
const WRITE_TIMES: &str = "SELECT k, c, writetime(n), writetime(b), writetime(sm), writetime(l), \
    writetime(s), writetime(m), writetime(home), writetime(st), writetime(sl) FROM kinds.t";
const TTLS: &str = "SELECT ttl(n), ttl(b), ttl(sm), ttl(a), ttl(st) FROM kinds.t";
const ELEMENT_TTLS: &str = "SELECT ttl(s['a']), ttl(s['b']), ttl(m['c']), ttl(home.zip), \
    ttl(home.street) FROM kinds.t";

/// Where the user and system times begin in `/proc/PID/stat`, counted after the program's name.
const OWN_TIMES_AT: usize = 11;
const CHILDREN_TIMES_AT: usize = 13;

/// The clusters of the test.
struct Sides {
    cassandra: Cassandra,
    source: Client,
    target: Client,
    importer: Importer,
}

#[test]
fn every_type_and_a_large_table_arrive_from_cassandra() -> Result<()> {
    let rows = wait::count_of("IMPORT_ROWS", 3_000)?;
    let (cassandra, cluster) = (Cassandra::start()?, Cluster::builder("import").nodes(1).start()?);
    let (source, target) = (cassandra.client()?, cluster.nodes()[0].client()?);
    let importer = Importer::new(cluster.addresses()[0])?;
    let mut sides = Sides { cassandra, source, target, importer };
    [SCHEMA, ROWS].join(";").split(';').try_for_each(|statement| sides.source.run(statement))?;
    Runtime::new()?.block_on(load_orders(&sides.cassandra, rows))?;
    for mode in MODES {
        sides.import_every_type(mode)?;
        sides.import_through_kills(mode, rows)?;
        eprintln!("{mode}: {rows} rows have arrived through two kills");
    }
    if is_measured() {
        sides.compare_with_csv(rows)?;
    }
    sides.choose_lifetimes()?;
    sides.import_refused_row()?;
    sides.import_large_rows()?;
    cluster.finish()
}

impl Sides {
    fn options(&self, keyspace: &str, mode: &str) -> String {
        let from = self.cassandra.address();
        format!("--from {from} --keyspace {keyspace} --conflict {mode} --guess-ttl")
    }

    fn ensure_same(&mut self, select: &str) -> Result<usize> {
        ensure_same((&mut self.source, select), (&mut self.target, select))
    }

    /// Checks that the TTLs that a query selects agree within seconds.
    fn ensure_same_ttls(&mut self, select: &str) -> Result<()> {
        let ttls = |client| -> Result<Vec<Option<i32>>> {
            let rows = all_rows((client, select)).collect::<Result<Vec<_>>>()?;
            let ttl = |bytes: Vec<u8>| anyhow::Ok(i32::from_be_bytes(bytes[..].try_into()?));
            rows.into_iter().flatten().map(|cell| cell.map(ttl).transpose()).collect()
        };
        let (wanted, found) = (ttls(&mut self.source)?, ttls(&mut self.target)?);
        let agree = |(one, other): (&Option<i32>, &Option<i32>)| {
            one.zip(*other).map_or(one == other, |(one, other)| one.abs_diff(other) < 10)
        };
        let is_same = wanted.len() == found.len() && wanted.iter().zip(&found).all(agree);
        ensure!(is_same && wanted.iter().any(Option::is_some), "{select}:\n{wanted:?}\n{found:?}");
        Ok(())
    }

    fn import_every_type(&mut self, mode: &str) -> Result<()> {
        let options = self.options("kinds", mode);
        let said = self.importer.succeed(&options)?;
        ensure_says(&said, "kinds.t: 1 row had only a key")?;
        ensure!(said.contains("cannot keep apart") == (mode == "siblings"), "{said}");
        // A second import finds every row in the target.
        let said = self.importer.succeed(&format!("{options} --yes"))?;
        ensure!(!said.contains("replaced"), "{said}");
        if mode == "siblings" {
            let extended = ["kinds.t: k = 2 AND c = 'mixed': the TTL of home differs"];
            assert_eq!(self.importer.differences(&options)?, extended);
        } else {
            self.importer.succeed(&format!("{options} --verify"))?;
        }
        assert_eq!(self.ensure_same("SELECT * FROM kinds.t")?, 5);
        assert_eq!(self.ensure_same("SELECT * FROM kinds.hits")?, 2);
        self.ensure_same_ttls(TTLS)?;
        if mode != "siblings" {
            self.ensure_same_ttls(ELEMENT_TTLS)?;
        }
        if mode == "lww" {
            self.ensure_same(WRITE_TIMES)?;
        }
        self.target.run("DROP KEYSPACE kinds")
    }

    /// Cassandra does not show that the first row is permanent, or how long the second one lives.
    fn choose_lifetimes(&mut self) -> Result<()> {
        for statement in [
            "CREATE TABLE kinds.leases (k int PRIMARY KEY, v int)",
            "INSERT INTO kinds.leases (k) VALUES (1)",
            "UPDATE kinds.leases USING TTL 90000 SET v = 1 WHERE k = 1",
            "CREATE TABLE kinds.seen (k int PRIMARY KEY) WITH default_time_to_live = 90000",
            "INSERT INTO kinds.seen (k) VALUES (1)",
        ] {
            self.source.run(statement)?;
        }
        for table in ["kinds.leases", "kinds.seen"] {
            let options = format!("--from {} --table {table}", self.cassandra.address());
            let said = self.importer.exit_with(1, &options)?.stderr;
            ensure_says(&said, &format!("{table}: k = 1: the source does not report how long"))?;
            let expiring = format!("SELECT count(*), count(expiry()) FROM {table}");
            assert_eq!(self.target.rows(&expiring)?.shown()?, ["0 | 0"]);
            for (choice, counts) in [("--guess-ttl", "1 | 1"), ("--keep-rows", "1 | 0")] {
                ensure_says(&said, choice)?;
                self.importer.succeed(&format!("{options} {choice}"))?;
                assert_eq!(self.target.rows(&expiring)?.shown()?, [counts], "{table} {choice}");
            }
        }
        self.target.run("DROP KEYSPACE kinds")
    }

    fn import_through_kills(&mut self, mode: &str, rows: usize) -> Result<()> {
        let options = self.options("shop", mode);
        // The rate keeps a small import from ending before the kill.
        let limited = format!("{options} --rate {}", rows / 10);
        self.importer.kill_after(&limited, rows / 8)?;
        self.importer.kill_after(&limited, rows / 2)?;
        ensure_says(&self.importer.succeed(&options)?, "in earlier runs")?;
        assert_eq!(self.ensure_same("SELECT * FROM shop.orders")?, rows);
        if mode == "lww" {
            self.ensure_same("SELECT writetime(note), writetime(items) FROM shop.orders")?;
            self.ensure_same_ttls("SELECT ttl(note) FROM shop.orders LIMIT 1000")?;
        }
        self.target.run("DELETE FROM shop.orders WHERE who = 1 AND n = 2")?;
        let using = if mode == "siblings" { "USING CONTEXT null" } else { "" };
        self.target
            .run(&format!("UPDATE shop.orders {using} SET cents = -1 WHERE who = 2 AND n = 3"))?;
        self.target.run("INSERT INTO shop.orders (who, n) VALUES (3, -1)")?;
        let changed = match mode {
            "siblings" => "versions: 1 in the source, 2 in the target",
            _ => "the value of cents differs",
        };
        let planted = [
            "shop.orders: who = 1 AND n = 2: missing in the target",
            &format!("shop.orders: who = 2 AND n = 3: {changed}"),
            "shop.orders: who = 3 AND n = -1: only in the target",
        ];
        assert_eq!(self.importer.differences(&options)?, planted);
        self.target.run("DROP KEYSPACE shop")
    }

    /// Prints the CPU time of an import, and that of an export with cqlsh and a `COPY FROM`.
    fn compare_with_csv(&mut self, rows: usize) -> Result<()> {
        let used_s = || -> Result<f64> {
            let commands = cpu_seconds("self", CHILDREN_TIMES_AT)?;
            let source = cpu_seconds(&self.cassandra.process_id().to_string(), OWN_TIMES_AT)?;
            Ok(commands + source + admin::cpu_seconds(self.importer.target)?)
        };
        let timed = |command: &mut std::process::Command| -> Result<f64> {
            let home = self.importer.home.path();
            let before_s = used_s()?;
            wait::output(command.current_dir(home).env("HOME", home), LIMIT)?;
            Ok(used_s()? - before_s)
        };
        let export = "COPY shop.orders TO 'orders.csv' WITH HEADER = true AND NULL = '<null>' \
                      AND FLOATPRECISION = 20 AND DOUBLEPRECISION = 20 AND PAGETIMEOUT = 60";
        let copy = "COPY shop.orders FROM 'orders.csv' WITH HEADER = true AND NULL = '<null>' \
                    AND DIALECT = 'cqlsh'";
        let mut cqlsh = Python::with(CQLSH)?.cqlsh();
        let exported = timed(cqlsh.args([&self.cassandra.address().to_string(), "-e", export]))?;
        for mode in MODES {
            let imported = timed(&mut self.importer.command(&self.options("shop", mode))?)?;
            self.target.run("TRUNCATE shop.orders")?;
            let words = ["shell", "-e", copy];
            let copied = timed(&mut commands::command_on(self.importer.target, &words)?)?;
            let keys = "SELECT who, n FROM shop.orders";
            assert_eq!(ensure_same((&mut self.source, keys), (&mut self.target, keys))?, rows);
            self.target.run("DROP KEYSPACE shop")?;
            eprintln!(
                "CPU seconds for {rows} rows, {mode}: import {imported:.1}; cqlsh {exported:.1} \
                 and COPY FROM {copied:.1}, which is {:.1} times as much",
                (exported + copied) / imported
            );
        }
        Ok(())
    }

    /// Many small rows let the pages grow. The CQL partition 3, at the end of the ring, has 125 MiB.
    fn import_large_rows(&mut self) -> Result<()> {
        self.source.run("CREATE TABLE shop.mail (k int, n int, body blob, PRIMARY KEY (k, n))")?;
        let insert = "INSERT INTO shop.mail (k, n, body) VALUES";
        load(&mut self.source, "UNLOGGED", 4_000, |n| format!("{insert} ({}, {n}, 0x)", n / 100))?;
        let options = format!("--from {} --table shop.mail --parallel 1", self.cassandra.address());
        let small_kib = self.importer.peak_memory_kib(&options)?;
        Runtime::new()?.block_on(async {
            let session = self.cassandra.session().await?;
            let insert = session.prepare(&format!("{insert} (3, ?, ?)")).await?;
            let deadline = wait::now() + LIMIT;
            for n in 4_000..6_000_i32 {
                let request = insert.bind_values((n, vec![0_u8; 64 << 10]))?;
                while let Err(error) = session.execute(request.clone()).await {
                    ensure!(error.is_passing() && wait::now() < deadline, error);
                }
            }
            Ok(())
        })?;
        let large_kib = self.importer.peak_memory_kib(&options)?;
        ensure!(large_kib < small_kib + (90 << 10), "{small_kib} KiB, and then {large_kib} KiB");
        assert_eq!(self.ensure_same("SELECT k, n FROM shop.mail")?, 6_000);
        Ok(())
    }

    /// Cassandra accepts a write time that is far in the future, and Starling does not.
    fn import_refused_row(&mut self) -> Result<()> {
        self.source.run(
            "INSERT INTO kinds.t (k, c, n) VALUES (1, 'future', 1) USING TIMESTAMP 9000000000000000",
        )?;
        let options = self.options("kinds", "lww");
        let said = self.importer.exit_with(1, &options)?.stderr;
        ensure_says(&said, "kinds.t: k = 1 AND c = 'future': not imported")?;
        let missing = ["kinds.t: k = 1 AND c = 'future': missing in the target"];
        assert_eq!(self.importer.differences(&options)?, missing);
        Ok(())
    }
}

/// Adds two times of a process, which Linux reports in hundredths of a second.
fn cpu_seconds(process: &str, at: usize) -> Result<f64> {
    let stat = std::fs::read_to_string(format!("/proc/{process}/stat"))?;
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
    Ok(fields.skip(at).take(2).map(str::parse::<f64>).sum::<Result<f64, _>>()? / 100.0)
}

/// Writes ten rows for each customer. Those of every third customer expire.
async fn load_orders(cassandra: &Cassandra, rows: usize) -> Result<()> {
    let session = &cassandra.session().await?;
    let insert = "INSERT INTO shop.orders (who, n, at, cents, id, note, weight, items, tags) \
                  VALUES (?, ?, toTimestamp(now()), ?, uuid(), ?, ?, ?, ?) USING TTL ?";
    let insert = &session.prepare(insert).await?;
    let order = |row: i32| {
        let (who, ttl) = (row / 10, if row / 10 % 3 == 0 { 1_000_000 } else { 0 });
        let (cents, note) =
            (i64::from(row) * 7_919, format!("order {row}, to be left at the door"));
        let (items, tags) = (vec![row, 7, 7], vec!["gift".to_owned(), format!("t{}", row % 50)]);
        insert.bind_values((who, row % 10, cents, note, f64::from(row) / 7.0, items, tags, ttl))
    };
    let rows = i32::try_from(rows)?;
    let customers = stream::iter((0..rows).step_by(10)).map(|first| async move {
        let orders = (first..rows.min(first + 10)).map(order).collect::<Result<Vec<_>, _>>()?;
        let deadline = wait::now() + LIMIT;
        // A cold JVM on a busy machine can time out. Repeating the INSERTs is harmless.
        while let Err(error) = session.execute_batch(orders.clone()).await {
            ensure!(error.is_passing() && wait::now() < deadline, error);
        }
        Ok(())
    });
    customers.buffer_unordered(16).try_collect().await
}
