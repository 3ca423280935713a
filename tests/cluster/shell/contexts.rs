//! One person's writes and imports leave no siblings, or say that they do.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use anyhow::{Result, ensure};
use harness::commands::{run_on, succeed_on};
use harness::prompt::{ask, person};
use harness::{Cluster, TestRng, place};

const TABLE: &str =
    "CREATE TABLE app.t (k int, c int, v text, w text, s int STATIC, PRIMARY KEY (k, c))";
const OTHER: &str = "CREATE TABLE app.other (k int PRIMARY KEY, l list<text>, m map<uuid, time>)";
const FILL: &str = "DELETE FROM t WHERE k = 1; UPDATE t SET s = 1 WHERE k = 1; \
    UPDATE t SET v = 'a', w = 'w' WHERE k = 1 AND c IN (1, 2)";

#[test]
fn writes_and_imports_replace_the_old_rows() -> Result<()> {
    let cluster = Cluster::builder("shell-contexts").start_app(&[TABLE, OTHER])?;
    let node = cluster.addresses()[0];
    let options = ["shell", "-k", "app", "--consistency", "ALL", "--format", "csv", "-e"];
    let shell = |text: &str| succeed_on(node, &[&options[..], &[text]].concat());
    let stored = || {
        let text = shell("SELECT v, w FROM t; SELECT DISTINCT k, s FROM t")?.stdout;
        let rows: Vec<_> = text.lines().filter(|it| !["v,w", "k,s"].contains(it)).collect();
        anyhow::Ok(rows.join(" "))
    };
    let home = place::scratch("shell-contexts")?;
    let file = home.path().join("t.csv");
    fs::write(&file, "1,1,2,b,x\n1,3,2,c,x\n")?;
    let copy = format!("COPY t FROM '{}'", file.display());
    let read = "SELECT * FROM t";
    let update = "UPDATE t SET v = 'b' WHERE k = 1 AND";
    let delete = "DELETE FROM t WHERE k = 1 AND c = 1";
    let insert = "INSERT INTO t (k, c, v, s) VALUES (1, 1, 'b', 2)";
    for (first, write, wanted) in [
        ("", &*format!("{update} c = 1"), "b,w a,w 1,1"),
        ("", &format!("{update} c IN (2, 3)"), "a,w b,w b, 1,1"),
        ("", "DELETE v FROM t WHERE k = 1 AND c = 2", "a,w ,w 1,1"),
        ("", "UPDATE t SET s = 2 WHERE k = 1", "a,w a,w 1,2"),
        (read, "UPDATE t SET v = 'b', s = 2 WHERE k = 1 AND c IN (1, 2, 1)", "b,w b,w 1,2"),
        (read, &format!("BEGIN BATCH {update} c IN (1, 2); APPLY BATCH"), "b,w b,w 1,1"),
        (read, r#"INSERT INTO t JSON '{"K": 1, "c": "2", "v": "b"}' DEFAULT UNSET"#, "a,w b,w 1,1"),
        (read, "INSERT INTO t (k, c, v) VALUES (1, 1, 'b'), (1, 2, 'c')", "b, c, 1,1"),
        ("", &format!("BEGIN BATCH {delete}; {insert}; APPLY BATCH"), "b, a,w 1,2"),
        (read, &format!("TRUNCATE other; {update} c = 1"), "b,w a,w 1,1"),
        (read, &format!("{copy} WITH REPLACE = true; {delete}; {update} c = 2"), "b,w c,x 1,2"),
        (read, &format!("UPDATE t SET w = 'x' WHERE c = 1 ALLOW FILTERING; {delete}"), "a,w 1,1"),
        ("", &format!("{copy} WITH REPLACE = true"), "b,x a,w c,x 1,2"),
        ("", &format!("{copy} WITH REPLACE = true AND SKIPCOLS = 'w'"), "b,w a,w c, 1,2"),
    ] {
        shell(FILL)?;
        let said = shell(&format!("{first}; {write}"))?.stderr;
        ensure!(!said.contains("warning"), "{write}: {said}");
        assert_eq!(stored()?, wanted, "{write}");
    }

    shell(FILL)?;
    ensure!(shell(&format!("CAUSAL OFF; {update} c = 1"))?.stderr.contains("row has 2 siblings"));
    let before = stored()?;
    let refused = run_on(node, &[&options[..], &[&*format!("{update} c IN (1, 2)")]].concat())?;
    ensure!(!refused.status.success() && refused.stderr.contains("nothing was written"));
    assert_eq!(stored()?, before);

    let mut prompt = person(&node.to_string(), home.path())?;
    let resolve = "UPDATE t SET v = 'c', w = 'w' WHERE k = 1 AND c = 1;";
    for (line, wanted) in [
        ("USE app;", "(done"),
        ("SHOW CONFLICTS", "(1 row, "),
        (resolve, "sibling 2 of 2"),
        (resolve, "resolved 2 siblings"),
        (&format!("{update} c = 2;"), "old row: k = 1, c = 2, s = 1, v = 'a', w = 'w'"),
        ("SHOW CREATE TABLE t", "CREATE TABLE app.t"),
    ] {
        let seen = ask(&mut prompt, line)?;
        ensure!(seen.contains(wanted), "{line}: {seen}");
    }
    let errors = home.path().join("t.err");
    let partial = format!("{copy} WITH SKIPCOLS = 'w' AND ERRFILE = '{}'", errors.display());
    let said = run_on(node, &[&options[..], &[&*partial]].concat())?.stderr;
    ensure!(said.contains("(k, c, s, v, w)") && said.contains("REPLACE = true"), "{said}");
    shell(&format!("{partial} AND REPLACE = true"))?;
    assert_eq!(stored()?, "b,w b,w c, 1,2");
    fs::write(&file, "1,1,,e,x\n")?;
    shell(&format!("{copy} WITH REPLACE = true"))?;
    assert_eq!(stored()?, "e,x b,w c, 1,");

    let script = home.path().join("script.cql");
    fs::write(&script, format!("{update} c = 3;"))?;
    let seen = ask(&mut prompt, &format!("SOURCE '{}'", script.display()))?;
    ensure!(!seen.contains("old row") && !seen.contains("sibling"), "{seen}");
    assert_eq!(stored()?, "e,x b,w b, 1,");

    shell("ALTER TABLE t ADD l list<int> STATIC")?;
    shell("UPDATE t SET v = 'd', l = l + [7] WHERE k = 1 AND c IN (1, 2)")?;
    assert_eq!(shell("SELECT DISTINCT k, l FROM t")?.stdout, "k,l\n1,[7]\n");
    cluster.finish()
}

#[test]
fn an_update_with_in_writes_each_partition_or_says_why_not() -> Result<()> {
    let cluster = Cluster::builder("shell-update-in").start_app(&[TABLE, OTHER])?;
    let options = ["shell", "-k", "app", "--format", "csv", "-e"];
    let shell = |text: &str| run_on(cluster.addresses()[0], &[&options[..], &[text]].concat());
    let update =
        |set| shell(&format!("SELECT * FROM other; UPDATE other SET {set} WHERE k IN (1, 2, 3)"));
    shell("INSERT INTO other (k, l) VALUES (1, ['a']), (2, null), (3, ['a'])")?;
    update("m = {uuid(): system.currentTime(), now(): currentTime()}")?;
    let stored = shell("SELECT m FROM other")?.stdout;
    let values: Vec<_> = stored.lines().skip(1).collect();
    ensure!(values == [values[0]; 3] && values[0].contains(','), "{stored}");

    let failed = update("l[0] = 'b'")?;
    ensure!(!failed.status.success() && failed.stderr.contains("2 of 3 partitions are written"));
    shell("INSERT INTO other (k, l) VALUES (2, ['c'])")?;
    let said = update("m = null")?;
    ensure!(!said.status.success() && said.stderr.contains("2 of 3 partitions are"), "{said:?}");
    assert_eq!(shell("SELECT k FROM other WHERE k = 2")?.stdout, "k\n2\n2\n");

    // New rows need no contexts. With them, the first batch exceeds the node's limit, and the
    // second is not even built.
    let keys = (0..150).map(|c| c.to_string()).collect::<Vec<_>>().join(", ");
    for (k, bytes, why) in [(1, 30_000, "Batch too large"), (2, 60_000, "too long")] {
        let update = |letter: &str| {
            let v = letter.repeat(bytes);
            shell(&format!("UPDATE t SET v = '{v}' WHERE k = {k} AND c IN ({keys})"))
        };
        ensure!(update("x")?.status.success());
        let said = update("y")?;
        ensure!(!said.status.success() && said.stderr.contains(why), "{}", said.stderr);
        ensure!(said.stderr.contains("write fewer rows at a time"), "{}", said.stderr);
        let stored = shell(&format!("SELECT v FROM t WHERE k = {k}"))?.stdout;
        ensure!(stored.lines().count() == 1 + 150 && !stored.contains('y'));
    }
    cluster.finish()
}

#[test]
fn the_writes_of_another_client_are_neither_lost_nor_hidden() -> Result<()> {
    let cluster = Cluster::builder("shell-others").nodes(1).start_app(&[TABLE])?;
    let home = place::scratch("shell-others")?;
    let mut shell = person(&cluster.addresses()[0].to_string(), home.path())?;
    let mut other = cluster.nodes()[0].client()?;
    let insert = |c| format!("INSERT INTO app.t (k, c, v, s) VALUES (1, {c}, 'own', {c});");
    let delete = |c| format!("DELETE FROM app.t WHERE k = 1 AND c = {c};");
    let theirs = |c| format!("UPDATE app.t SET v = 'theirs' WHERE k = 1 AND c = {c} IF EXISTS");
    let set_static = "UPDATE app.t SET s = 9 WHERE k = 1 IF EXISTS";
    for (theirs, line, wanted) in [
        ("", insert(1), ""),
        (set_static, insert(2), "now have 2 siblings"),
        ("TRUNCATE app.t", insert(3), "(done"),
        ("", "SELECT * FROM app.t;".to_owned(), "(1 row"),
        ("TRUNCATE app.t", insert(4), "(done"),
        ("TRUNCATE app.t", insert(5), "(done"),
        (&theirs(5), delete(5), "row still has 1 version"),
        ("", insert(6), "(done"),
        ("", "INSERT INTO app.t (k, c) VALUES (1 + 1, 1);".to_owned(), "(done"),
        (&theirs(6), delete(6), "old row: k = 1, c = 6, s = 6, v = 'theirs'"),
        ("", "SELECT * FROM app.t;".to_owned(), "(2 rows"),
        (set_static, "UPDATE app.t SET s = 7 WHERE k = 1;".to_owned(), "now has 2 siblings"),
    ] {
        if !theirs.is_empty() {
            other.run(theirs)?;
        }
        let said = ask(&mut shell, &line)?;
        ensure!(said.contains(wanted), "{line}: {said}");
    }
    cluster.finish()
}

#[test]
fn random_sessions_of_one_person_leave_no_siblings() -> Result<()> {
    let cluster = Cluster::builder("shell-sessions").start_app(&[TABLE])?;
    let options = ["shell", "-k", "app", "--format", "csv", "-e"];
    let shell = |text: &str| run_on(cluster.addresses()[0], &[&options[..], &[text]].concat());
    let mut random = TestRng::new("the sessions");
    for session in 0..30 {
        let keys = [2 * session, 2 * session + 1];
        let mut model = Model::default();
        let mut lines = Vec::new();
        while lines.len() < 30 {
            let mut next = model.clone();
            let line = next.statement(&mut random, keys, lines.len());
            if !next.is_blind {
                lines.push(line);
                model = next;
            }
        }
        let script = lines.join(";\n");
        let said = shell(&script)?;
        let complains =
            ["warning", "sibling", "not read"].iter().any(|it| said.stderr.contains(it));
        ensure!(said.status.success() && !complains, "{script}\n{}", said.stderr);
        let from = format!("FROM t WHERE k IN ({}, {})", keys[0], keys[1]);
        let stored = shell(&format!("SELECT k, c, v, w {from}; SELECT DISTINCT k, s {from}"))?;
        let stored = stored.stdout.lines().map(|it| it.trim_end_matches(','));
        let mut stored: Vec<_> =
            stored.filter(|it| it.contains(',') && !it.starts_with('k')).collect();
        stored.sort_unstable();
        assert_eq!(stored, model.lines(), "{script}");
    }
    cluster.finish()
}

/// The values of `k` and `c`. The static column is the row without `c`.
type Key = (usize, Option<usize>);

/// The table `t` without siblings, and what the manual says that the shell has seen of it.
#[derive(Clone, Default)]
struct Model {
    /// The values of `v` and `w`, or of `s`.
    rows: BTreeMap<Key, (usize, Option<usize>)>,
    seen: BTreeSet<Key>,
    /// The rows of the current statement.
    written: Vec<Key>,
    /// Whether the statement writes over an unseen row, and so may leave a sibling.
    is_blind: bool,
}

impl Model {
    /// Applies a random statement that writes the value `n`, and returns its text.
    fn statement(&mut self, random: &mut TestRng, keys: [usize; 2], n: usize) -> String {
        let k = *random.of_these(&keys);
        let c = random.below(2);
        let before = self.clone();
        let text = match random.below(14) {
            0 => {
                self.seen.extend(self.rows.keys().filter(|key| key.0 == k));
                format!("SELECT * FROM t WHERE k = {k}")
            }
            1 => {
                let (from, range) = *random.of_these(&[(None, ""), (Some(1), " AND c > 0")]);
                self.rows.retain(|key, _| key.0 != k || key.1 < from);
                format!("DELETE FROM t WHERE k = {k}{range}")
            }
            2 => {
                for (k, c) in keys.into_iter().flat_map(|k| [(k, None), (k, Some(c)), (k, Some(2))])
                {
                    self.update((k, c), n);
                }
                let [k, other] = keys;
                format!(
                    "UPDATE t SET v = '{n}', s = {n} WHERE k IN ({k}, {other}) AND c IN ({c}, 2)"
                )
            }
            3 => {
                let rows = [c, 2].map(|c| self.insert(k, c, n, true));
                format!("INSERT INTO t (k, c, v, w, s) VALUES ({})", rows.join("), ("))
            }
            4 | 5 => {
                let writes = [n, n + 100].map(|n| self.write(random, k, n));
                format!("BEGIN BATCH {}; APPLY BATCH", writes.join("; "))
            }
            kind @ 6..=9 => {
                let write = self.write(random, k, n);
                self.is_blind = false;
                let is_insert = write.starts_with("INSERT");
                let is_true =
                    if is_insert { !before.rows.contains_key(&self.written[0]) } else { c == 0 };
                let condition = if is_true { "s != -1" } else { "s = -1" };
                let text =
                    format!("{write} IF {}", if is_insert { "NOT EXISTS" } else { condition });
                let text = match kind {
                    6 => format!(
                        "BEGIN BATCH {text}; {}; APPLY BATCH",
                        self.write(random, k, n + 100)
                    ),
                    7 => text.replace("AND c = ", "AND c = 0 + "),
                    _ => text,
                };
                if !is_true {
                    *self = before;
                }
                text
            }
            _ => {
                let text = self.write(random, k, n);
                self.seen.extend(self.written.drain(..));
                text
            }
        };
        for key in self.written.drain(..) {
            self.seen.remove(&key);
        }
        text
    }

    /// Like [`Self::statement`], for a write of one row.
    fn write(&mut self, random: &mut TestRng, k: usize, n: usize) -> String {
        let c = random.below(3);
        let key = (k, Some(c));
        let row = format!("WHERE k = {k} AND c = {c}");
        match random.below(8) {
            0 => format!("INSERT INTO t (k, c, v, w) VALUES ({})", self.insert(k, c, n, false)),
            1 => format!("INSERT INTO t (k, c, v, w, s) VALUES ({})", self.insert(k, c, n, true)),
            2 => {
                self.insert(k, c, n, true);
                format!(
                    r#"INSERT INTO t JSON '{{"k":{k}, "c":{c}, "v":"{n}", "w":"{n}", "s":{n}}}'"#
                )
            }
            3 => {
                self.update(key, n);
                format!("UPDATE t USING TTL 9999 SET v = '{n}' {row}")
            }
            4 => {
                self.update(key, n);
                self.update((k, None), n);
                format!("UPDATE t SET v = '{n}', s = {n} {row}")
            }
            5 => {
                self.update((k, None), n);
                format!("UPDATE t SET s = {n} WHERE k = {k}")
            }
            6 => {
                self.touch(key, true);
                self.rows.entry(key).and_modify(|row| row.1 = None);
                format!("DELETE w FROM t {row}")
            }
            _ => {
                self.touch(key, true);
                self.rows.remove(&key);
                format!("DELETE FROM t {row}")
            }
        }
    }

    /// Returns the list of values.
    fn insert(&mut self, k: usize, c: usize, n: usize, has_static: bool) -> String {
        self.touch((k, Some(c)), false);
        self.rows.insert((k, Some(c)), (n, Some(n)));
        if !has_static {
            return format!("{k}, {c}, '{n}', '{n}'");
        }
        self.update((k, None), n);
        format!("{k}, {c}, '{n}', '{n}', {n}")
    }

    fn update(&mut self, key: Key, n: usize) {
        self.touch(key, true);
        self.rows.entry(key).or_default().0 = n;
    }

    fn touch(&mut self, key: Key, reads_first: bool) {
        self.is_blind |= !reads_first && self.rows.contains_key(&key) && !self.seen.contains(&key);
        self.written.push(key);
    }

    /// Returns the rows as sorted CSV, without nulls.
    fn lines(&self) -> Vec<String> {
        let line = |(&(k, c), &(v, w)): (&Key, &(usize, Option<usize>))| {
            let values = [Some(k), c, Some(v), w].into_iter().flatten();
            values.map(|it| it.to_string()).collect::<Vec<_>>().join(",")
        };
        let mut lines: Vec<_> = self.rows.iter().map(line).collect();
        lines.sort();
        lines
    }
}
