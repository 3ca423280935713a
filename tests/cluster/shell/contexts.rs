//! One person's writes and imports leave no siblings, or say that they do.

use std::fs;

use anyhow::{Result, ensure};
use harness::commands::{run_on, succeed_on};
use harness::prompt::{ask, person};
use harness::{Cluster, place};

const TABLE: &str =
    "CREATE TABLE app.t (k int, c int, v text, w text, s int STATIC, PRIMARY KEY (k, c))";
const FILL: &str = "DELETE FROM t WHERE k = 1; UPDATE t SET s = 1 WHERE k = 1; \
    UPDATE t SET v = 'a', w = 'w' WHERE k = 1 AND c IN (1, 2)";

#[test]
fn writes_and_imports_replace_the_old_rows() -> Result<()> {
    let cluster = Cluster::builder("shell-contexts").start_app(&[TABLE])?;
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
    let auto = "CAUSAL AUTO";
    let read = "SELECT * FROM t";
    let update = "UPDATE t SET v = 'b' WHERE k = 1 AND";
    for (first, write, wanted) in [
        (auto, &*format!("{update} c = 1"), "b,w a,w 1,1"),
        (auto, &format!("{update} c IN (2, 3)"), "a,w b,w b, 1,1"),
        (auto, "DELETE v FROM t WHERE k = 1 AND c = 2", "a,w ,w 1,1"),
        (auto, "UPDATE t SET s = 2 WHERE k = 1", "a,w a,w 1,2"),
        (read, "UPDATE t SET v = 'b', s = 2 WHERE k = 1 AND c IN (1, 2, 1)", "b,w b,w 1,2"),
        (read, &format!("BEGIN BATCH {update} c IN (1, 2); APPLY BATCH"), "b,w b,w 1,1"),
        (read, r#"INSERT INTO t JSON '{"K": 1, "c": "2", "v": "b"}' DEFAULT UNSET"#, "a,w b,w 1,1"),
        (read, "INSERT INTO t (k, c, v) VALUES (1, 1, 'b'), (1, 2, 'c')", "b, c, 1,1"),
        ("", &format!("{copy} WITH REPLACE = true"), "b,x a,w c,x 1,2"),
        ("", &format!("{copy} WITH REPLACE = true AND SKIPCOLS = 'w'"), "b,w a,w c, 1,2"),
    ] {
        shell(FILL)?;
        let said = shell(&format!("{first}; {write}"))?.stderr;
        ensure!(!said.contains("warning"), "{write}: {said}");
        assert_eq!(stored()?, wanted, "{write}");
    }

    shell(FILL)?;
    ensure!(shell(&format!("{update} c = 1"))?.stderr.contains("row now has 2 siblings"));
    let before = stored()?;
    let refused =
        run_on(node, &[&options[..], &[&*format!("{auto}; {update} c IN (1, 2)")]].concat())?;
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
    let partial = format!("{copy} WITH SKIPCOLS = 'w'");
    let said = shell(&partial)?.stderr;
    ensure!(said.contains("(k, c, s, v, w)") && said.contains("WITH REPLACE = true"), "{said}");
    shell(&format!("{partial} AND REPLACE = true"))?;
    assert_eq!(stored()?, "b,w b,w c, 1,2");
    fs::write(&file, "1,1,,e,x\n")?;
    let said = shell(&format!("{copy} WITH REPLACE = true"))?.stderr;
    ensure!(said.contains("kept any old static values for 1 row "), "{said}");
    assert_eq!(stored()?, "e,x b,w c, 1,2");

    let script = home.path().join("script.cql");
    fs::write(&script, format!("{update} c = 3;"))?;
    ask(&mut prompt, auto)?;
    let seen = ask(&mut prompt, &format!("SOURCE '{}'", script.display()))?;
    ensure!(seen.contains("row now has 2 siblings"), "{seen}");

    shell("ALTER TABLE t ADD l list<int> STATIC")?;
    shell(&format!("{auto}; UPDATE t SET v = 'd', l = l + [7] WHERE k = 1 AND c IN (1, 2)"))?;
    assert_eq!(shell("SELECT DISTINCT k, l FROM t")?.stdout, "k,l\n1,[7]\n");
    cluster.finish()
}
