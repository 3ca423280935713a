//! `DELETE` and `UPDATE` with `ALLOW FILTERING`, and `INSERT … SELECT`.

mod conflicts;
mod expiry;
mod replace;
mod undo;

use anyhow::{Result, ensure};
use harness::prompt::{DRAWN, GIVEN, QUIET, ask, leave, person};
use harness::terminal::plain;
use harness::tunnel::Tunnel;
use harness::{Cluster, commands};

use super::{COLUMNS, Place, create, ensure_same, row_count, siblings};

const MODES: [&str; 3] = ["siblings", "merge", "lww"];

/// Starts a node that the shell reaches only through a tunnel, with a table for each mode.
fn tunneled(name: &str) -> Result<(Place, Tunnel)> {
    let cluster = Cluster::builder(name).nodes(1).behind_proxies().start()?;
    let tables = MODES.map(|mode| create(mode, mode));
    let mut place = Place::of(cluster, name, &tables.each_ref().map(String::as_str))?;
    let tunnel = Tunnel::to(place.cluster.addresses()[0])?;
    place.host.clone_from(&tunnel.host);
    Ok((place, tunnel))
}

#[test]
fn rows_that_another_client_writes_after_the_scan_stay_as_they_are() -> Result<()> {
    let (place, tunnel) = tunneled("bulk-race")?;
    let mut client = place.cluster.nodes()[0].client()?;
    for mode in MODES {
        let update = format!("UPDATE app.{mode} SET n = 7");
        let delete = format!("DELETE FROM app.{mode}");
        for (k, statement, first_row) in [(1, update, &["scanned | 7"][..]), (2, delete, &[])] {
            let values = (1..=4).map(|c| format!("({k}, {c}, 'scanned')"));
            let values = values.collect::<Vec<_>>().join(", ");
            client.run(&format!("INSERT INTO app.{mode} (k, c, name) VALUES {values}"))?;
            client.run(&format!("INSERT INTO app.{mode} (k, c) VALUES ({k}, 5), ({k}, 6)"))?;
            let bulk = format!("{statement} WHERE k = {k} ALLOW FILTERING");
            let mut shell =
                tunnel.hold_at("scanned", || place.begin(&bulk, &place.path("said")))?;
            let using = if mode == "siblings" { "USING CONTEXT null" } else { "" };
            let plain = format!("UPDATE app.{mode} {using} SET");
            client.run(&format!("{plain} name = 'new' WHERE k = {k} AND c = 2"))?;
            client.run(&format!("{plain} v = 'added' WHERE k = {k} AND c = 3"))?;
            client.run(&format!("DELETE FROM app.{mode} WHERE k = {k} AND c IN (4, 5, 6)"))?;
            if first_row.is_empty() {
                client.run(&format!("INSERT INTO app.{mode} (k, c, v) VALUES ({k}, 5, 'new')"))?;
            }
            client.run(&format!("INSERT INTO app.{mode} (k, c, v) VALUES ({k}, 6, 'first')"))?;
            let others = format!("SELECT * FROM app.{mode} WHERE k = {k} AND c > 1");
            let before = place.rows(&others)?;
            tunnel.release();
            let status = shell.wait()?;
            let said = place.read("said")?;
            ensure!(
                status.code() == Some(1) && said.contains("skipped 5 rows that changed"),
                "{said}"
            );
            ensure!(said.contains("ted 1 row in"), "{said}");
            assert_eq!(place.rows(&others)?, before, "{bulk}");
            let first = format!("SELECT name, n FROM app.{mode} WHERE k = {k} AND c = 1");
            assert_eq!(place.rows(&first)?, first_row, "{bulk}");
        }
    }
    place.finish()
}

#[test]
fn a_prompt_asks_first_and_counts_the_rows_after_ctrl_c() -> Result<()> {
    let (place, tunnel) = tunneled("bulk-prompt")?;
    let lines = (0..2_000).map(|c| format!("1,{c},name {c},1,v\n"));
    place.write("rows.csv", &lines.collect::<Vec<_>>().concat())?;
    place.run(&format!("COPY app.merge {COLUMNS} FROM 'rows.csv'"))?;
    let mut shell = person(&tunnel.host, place.directory.path())?;
    let said = ask(&mut shell, "DELETE FROM app.merge WHERE n = 2 ALLOW FILTERING;")?;
    ensure!(said.contains("0 rows match"), "{said}");
    for (statement, question, changed) in [
        ("INSERT INTO app.siblings SELECT * FROM app.merge;", "Copy", "app.siblings"),
        ("UPDATE app.merge SET n = 2 ALLOW FILTERING;", "Update", "app.merge WHERE n = 2"),
    ] {
        let count = || place.rows(&format!("SELECT c FROM {changed} ALLOW FILTERING"));
        let mut enter = |answer: &str| {
            shell.type_in(statement)?;
            shell.read_for(QUIET);
            shell.type_in("\r")?;
            shell.expect(GIVEN)?;
            shell.expect(&format!("{question} 2000 rows"))?;
            shell.type_in(answer)?;
            if answer == "y\r" { Ok(String::new()) } else { shell.expect(DRAWN) }
        };
        ensure!(enter("SELECT 1;\r\r")?.contains("nothing was changed") && count()?.is_empty());
        tunnel.hold_at("name 1500", || enter("y\r"))?;
        shell.type_in("\x03")?;
        let said = plain(&shell.expect("interrupted")?);
        let counted = said.split("stopped: ").nth(1).and_then(|it| it.split(' ').nth(1));
        let counted: usize = counted.unwrap_or(&said).parse()?;
        ensure!(counted > 0 && (counted..2_000).contains(&count()?.len()), "{said}");
        tunnel.release();
        shell.expect(DRAWN)?;
        place.run(statement)?;
        assert_eq!(count()?.len(), 2_000);
    }
    leave(shell)?;
    place.finish()
}

/// Each step is a statement, texts that the shell must print, and the rows of a query afterwards.
/// `T` and `U` stand for the two tables. A statement succeeds if its first text is a summary.
const STEPS: [(&str, &[&str], &str, &[&str]); 12] = [
    (
        "UPDATE T SET tags += {9} WHERE day > 0 ALLOW FILTERING",
        &["updated 3 rows"],
        "SELECT c FROM T WHERE tags CONTAINS 9 ALLOW FILTERING",
        &["1", "2", "3"],
    ),
    (
        "INSERT INTO U (day, c, owner) SELECT day, c, owner FROM T WHERE day < 3 ALLOW FILTERING",
        &["copied 2 rows"],
        "SELECT * FROM U",
        &["1 | 1 | ann", "2 | 2 | ann"],
    ),
    (
        "INSERT INTO U SELECT day, c FROM T WHERE k = 2",
        &["1 failed", "day belongs to the primary key"],
        "SELECT day, c FROM U WHERE day = 3",
        &["3 | 3"],
    ),
    (
        "INSERT INTO U (day, c) SELECT k + 10, max(c) FROM T WHERE k = 1 GROUP BY k USING TTL 900",
        &["copied 1 row"],
        "SELECT day, c FROM U WHERE day = 11",
        &["11 | 2"],
    ),
    (
        "DELETE tags FROM T WHERE owner = 'bob' AND day = 3 ALLOW FILTERING",
        &["updated 1 row"],
        "SELECT c FROM T WHERE tags CONTAINS 3 ALLOW FILTERING",
        &[],
    ),
    (
        "INSERT INTO U SELECT day, c FROM T WHERE k = 2 AND c = 3",
        &["copied 1 row"],
        "SELECT c FROM U WHERE day = 3",
        &["3"],
    ),
    (
        "UPDATE T USING TTL 0 SET day = 0 ALLOW FILTERING",
        &["updated 4 rows"],
        "SELECT c FROM T WHERE day = 0 ALLOW FILTERING",
        &["1", "2", "3", "4"],
    ),
    (
        "UPDATE T SET log = ? WHERE k = 1 AND c = 1 ALLOW FILTERING",
        &["cannot write the row (1, 1)", "stopped: updated 0 rows"],
        "SELECT log FROM T WHERE k = 1 AND c = 1",
        &["null"],
    ),
    (
        "DELETE FROM T WHERE day = 0",
        &["ALLOW FILTERING"],
        "SELECT c FROM T WHERE k = 1",
        &["1", "2"],
    ),
    (
        "DELETE FROM T WHERE owner = 'ann' ALLOW FILTERING",
        &["the static columns keep their values", "deleted 2 rows"],
        "SELECT c, owner FROM T WHERE k = 1",
        &["null | ann"],
    ),
    (
        "DELETE FROM U WHERE c >= 2 /* ; */ allow filtering",
        &["deleted 3 rows"],
        "SELECT day FROM U",
        &["1"],
    ),
    ("DELETE FROM U WHERE c = 7 ALLOW FILTERING", &["deleted 0 rows"], "SELECT day FROM U", &["1"]),
];

#[test]
fn each_mode_changes_the_rows_that_match_and_reports_the_others() -> Result<()> {
    let place = Place::single("bulk-modes", &[])?;
    for mode in MODES {
        let named = |text: &str| {
            let text = text.replace(" T ", &format!(" app.t_{mode} "));
            format!("{text} ").replace(" U ", &format!(" app.u_{mode} "))
        };
        place.run(&named(&format!(
            "CREATE TABLE T (k int, c int, day int, tags set<int>, log list<int>, owner text \
             STATIC, PRIMARY KEY (k, c)) WITH conflict = '{mode}';
             CREATE INDEX ON T (day);
             CREATE TABLE U (day int, c int, owner text, PRIMARY KEY (day, c)) \
             WITH conflict = '{mode}';
             INSERT INTO T (k, owner) VALUES (1, 'ann'), (2, 'bob'), (3, 'cat');
             INSERT INTO T (k, c, day, tags) VALUES (1, 1, 1, {{1}}), (1, 2, 2, null), \
             (2, 4, null, null);
             INSERT INTO T (k, c, day, tags) VALUES (2, 3, 3, {{3}}) USING TTL 900"
        )))?;
        for (statement, texts, select, rows) in STEPS {
            let outcome = place.outcome(&named(statement))?;
            let said = outcome.stderr;
            let succeeds =
                ["updated", "copied", "deleted"].iter().any(|verb| texts[0].starts_with(verb));
            assert_eq!(outcome.status.success(), succeeds, "{mode}: {statement}: {said}");
            ensure!(texts.iter().all(|text| said.contains(text)), "{mode}: {statement}: {said}");
            assert_eq!(place.rows(&named(select))?, rows, "{mode}: {statement}");
        }
    }
    place.finish()
}

#[test]
fn default_ttls_static_siblings_and_refused_rows_are_not_overlooked() -> Result<()> {
    let columns = "(k int, c int, v int, w int, s int STATIC, PRIMARY KEY (k, c))";
    let t = format!("CREATE TABLE app.t {columns} WITH default_time_to_live = 900");
    let place = Place::single("bulk-details", &[&t, &format!("CREATE TABLE app.u {columns}")])?;
    place.run("INSERT INTO app.t (k, c, v, w) VALUES (1, 1, 1, 1) USING TTL 0")?;
    place.run("UPDATE app.t SET v = 2 ALLOW FILTERING")?;
    assert_eq!(place.rows("SELECT v, ttl(v) FROM app.t")?, ["2 | null"]);
    let mut client = place.cluster.nodes()[0].client()?;
    client.run("INSERT INTO app.t (k, s) VALUES (1, 1)")?;
    client.run("INSERT INTO app.t (k, s) VALUES (1, 2)")?;
    client.run("INSERT INTO app.t (k, s) VALUES (2, 3)")?;
    client.run("INSERT INTO app.u (k, c) VALUES (9, 1)")?;
    for (statement, succeeds, wanted) in [
        ("DELETE FROM t WHERE s = 2 ALLOW FILTERING", false, "1 row whose siblings differ"),
        ("DELETE FROM t WHERE s = 3 ALLOW FILTERING", false, "static columns keep their values"),
        ("DELETE FROM u WHERE k = 9 ALLOW FILTERING", true, "deleted 1 row"),
        ("INSERT INTO u SELECT * FROM t", false, "the siblings of its static columns differ"),
        ("INSERT INTO u SELECT k, c, v, w FROM t", true, "copied 1 row"),
        ("INSERT INTO u SELECT k, c, v FROM t USING TTL 500", false, "further values: delete it"),
        ("INSERT INTO u (k, c, v) SELECT k, c, w FROM t", true, "left siblings in 1 row"),
        ("INSERT INTO u SELECT DISTINCT k, s FROM t", true, "copied 3 rows"),
    ] {
        let outcome = place.outcome(&format!("USE app; {statement}"))?;
        let said = outcome.stderr;
        ensure!(
            outcome.status.success() == succeeds && said.contains(wanted),
            "{statement}: {said}"
        );
    }
    // A condition with both values of the first row exceeds the size of a request.
    place.run(&create("big", "lww"))?;
    for (c, column, bytes) in [(1, "name", 9 << 20), (1, "v", 9 << 20), (2, "v", 1)] {
        let value = "x".repeat(bytes);
        client.run(&format!("UPDATE app.big SET {column} = '{value}' WHERE k = 1 AND c = {c}"))?;
    }
    let said = place.fail("DELETE FROM app.big ALLOW FILTERING")?;
    ensure!(
        said.contains("cannot write the row (1, 1)") && said.contains("deleted 1 row"),
        "{said}"
    );
    place.finish()
}

#[test]
fn statements_that_are_not_safe_to_repeat_are_refused() -> Result<()> {
    let tables = [
        "CREATE TABLE app.t (k int, c int, n int, l list<int>, s int STATIC, PRIMARY KEY (k, c))",
        "CREATE TABLE app.u (id uuid PRIMARY KEY, n float, ids set<uuid>)",
        "CREATE TABLE app.hits (k int PRIMARY KEY, n counter)",
    ];
    let place = Place::single("bulk-refused", &tables)?;
    for (statement, reason) in [
        ("UPDATE t SET n = n + 1 ALLOW FILTERING", "safe to repeat"),
        ("UPDATE t SET l = [1] + l ALLOW FILTERING", "safe to repeat"),
        ("UPDATE t SET l += [1] ALLOW FILTERING", "safe to repeat"),
        ("DELETE l[0] FROM t ALLOW FILTERING", "safe to repeat"),
        ("UPDATE t SET l[0] = null ALLOW FILTERING", "safe to repeat"),
        ("UPDATE u SET ids += {uuid()} ALLOW FILTERING", "safe to repeat"),
        ("UPDATE t SET n = n * 2 ALLOW FILTERING", "both reads and changes n"),
        ("UPDATE t SET l = [n], n = null ALLOW FILTERING", "both reads and changes n"),
        ("UPDATE t SET n = max(c) ALLOW FILTERING", "is an aggregate"),
        ("UPDATE t SET n = l ALLOW FILTERING", "n has type int, but l has type list<int>"),
        ("UPDATE t SET n = x ALLOW FILTERING", "column name x"),
        ("UPDATE t SET n = ALLOW FILTERING", "expected a value"),
        ("UPDATE t SET s = n ALLOW FILTERING", "s is static"),
        ("INSERT INTO t SELECT * FROM u USING TTL -1", "invalid TTL -1"),
        ("INSERT INTO t SELECT * FROM u USING TIMESTAMP 1", "USING TTL or USING EXPIRY"),
        ("UPDATE t SET s = 1 ALLOW FILTERING", "s is static"),
        ("UPDATE t SET x = 1 ALLOW FILTERING", "no column x"),
        ("UPDATE t SET n = 1 WHERE n = 2 IF n = 2 ALLOW FILTERING", "expected ALLOW FILTERING"),
        ("DELETE FROM hits ALLOW FILTERING", "has counters"),
        ("INSERT INTO hits (k) SELECT k FROM t", "has counters"),
        ("INSERT INTO t SELECT * FROM app.t", "its own writes"),
        ("INSERT INTO u (id) SELECT uuid() FROM t", "a second run would add"),
        ("INSERT INTO u (id) SELECT now() FROM t", "a second run would add"),
        ("INSERT INTO t (k, c) SELECT 1, n FROM u", "c has type int, but n has type float"),
        ("INSERT INTO t (k, c) SELECT * FROM u", "matched by name"),
        ("INSERT INTO t (k, c) SELECT 1 FROM u", "names 2 columns"),
        ("INSERT INTO t (k) SELECT 1 FROM u", "must write the key column c"),
    ] {
        let said = place.fail(&format!("USE app; {statement}"))?;
        ensure!(said.contains(reason), "{statement}: {said}");
    }
    place.finish()
}

#[test]
fn the_advice_for_renaming_or_retyping_a_column_keeps_its_values() -> Result<()> {
    let place = Place::single("bulk-advice", &[])?;
    let mut client = place.cluster.nodes()[0].client()?;
    for mode in MODES {
        let table = format!("app.\"T_{mode}\"");
        place.run(&format!(
            "CREATE TABLE {table} (k int PRIMARY KEY, name text, n int, tags set<int>)
                 WITH conflict = '{mode}';
             INSERT INTO {table} (k, name, n, tags) VALUES (1, 'ann', 1, {{1}}) USING TTL 9000;
             INSERT INTO {table} (k, n) VALUES (2, 2);"
        ))?;
        let select = |name: &str, n: &str, tags: &str| {
            let shown = format!("k, {name}, {n}, {tags}, expiry({name}), expiry({n})");
            place.rows(&format!("SELECT {shown} FROM {table}"))
        };
        let before = select("name", "n", "tags")?;
        for alteration in
            ["RENAME name TO \"Label\"", "ALTER n TYPE bigint", "ALTER tags TYPE frozen<set<int>>"]
        {
            let message = client.refusal(&format!("ALTER TABLE {table} {alteration}"))?.message;
            let statements: Vec<_> = message.split('`').skip(3).step_by(2).collect();
            ensure!(statements.len() == 3, "{message}");
            place.run(&statements.join("; "))?;
        }
        assert_eq!(select("\"Label\"", "n_new", "tags_new")?, before);
        client.refusal(&format!("SELECT name FROM {table}"))?;
    }
    place.finish()
}

/// The versions of a row also straddle pages. `make prove-copy` runs this with a million rows.
#[test]
fn siblings_are_counted_and_rates_are_compared() -> Result<()> {
    let rows = row_count()?;
    let tables = [
        ("t", "siblings"),
        ("kept", "siblings"),
        ("piped", "lww"),
        ("filed", "lww"),
        ("again", "siblings"),
    ];
    let tables = tables.map(|(table, mode)| create(table, mode));
    let place = Place::new("bulk-rates", &tables.each_ref().map(String::as_str))?;
    place.write("source.csv", &siblings(rows))?;
    place.run(&format!("COPY app.t {COLUMNS} FROM 'source.csv'"))?;
    let timed = |statement: &str, wanted: &[String]| {
        let outcome = place.outcome(statement)?;
        let said = outcome.stderr;
        let skips =
            wanted.iter().any(|text| text.starts_with("skipped") || text.starts_with("could"));
        ensure!(outcome.status.success() != skips, "{statement}: {said}");
        ensure!(wanted.iter().all(|text| said.contains(text)), "{statement}: {said}");
        eprintln!("{statement}: {}", said.lines().last().unwrap_or_default());
        Ok(())
    };
    timed("COPY app.t TO 't.csv' WITH VERSIONS = 'newest'", &[])?;
    timed("COPY app.filed FROM 't.csv'", &[])?;
    let versions = place.content("t")?.len();
    timed("INSERT INTO app.kept SELECT * FROM app.t", &[format!("copied {versions} rows")])?;
    let distinct = place.content("t")?.into_keys().map(|line| (line, 1)).collect();
    ensure_same(&place.content("kept")?, &distinct)?;
    let refused = [format!("could not copy {} rows", versions - rows + rows / 10)];
    timed("INSERT INTO app.piped SELECT * FROM app.t", &refused)?;
    timed("INSERT INTO app.piped SELECT * FROM app.filed", &[format!("copied {rows} rows")])?;
    ensure_same(&place.content("piped")?, &place.content("filed")?)?;
    let first = "INSERT INTO app.again SELECT * FROM app.piped LIMIT 100";
    timed(first, &[])?;
    timed(first, &["100 already present".to_owned()])?;
    let skipped = format!("skipped {} rows whose siblings differ", rows / 10);
    let deleted = [format!("deleted {} rows", rows / 10), skipped];
    timed("DELETE FROM app.t WHERE c < 2 AND v = 'version 0' ALLOW FILTERING", &deleted)?;
    let updated = [format!("updated {} rows", rows / 5)];
    timed("UPDATE app.piped SET v = 'old' WHERE c < 2 ALLOW FILTERING", &updated)?;
    let seconds = (rows / 100_000).max(1).to_string();
    let keys = (rows / 10).to_string();
    let bench = ["bench", &place.host, "--workload", "cas", "--seconds", &seconds, "--keys", &keys];
    eprintln!("{}", commands::succeed(&bench)?);
    place.finish()
}
