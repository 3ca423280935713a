//! What the lines of `starling changes` contain.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use harness::commands::{run_on, succeed_on};
use harness::{Cluster, place, wait};
use serde_json::{Value, json};

const MODES: [&str; 3] = ["siblings", "merge", "lww"];

#[test]
fn the_lines_have_all_that_a_consumer_needs() -> Result<()> {
    let builder = Cluster::builder("change-lines").nodes(1);
    let builder = builder.set("guardrails.statement_bytes_max=1MiB");
    let cluster = builder.start_app(&[r#"CREATE TYPE app.pair ("A" varint, b inet)"#])?;
    check_spelling(&cluster)?;
    check_long_page(&cluster)?;
    check_range_delete(&cluster)?;
    for mode in MODES {
        check_times(&cluster, mode).context(mode)?;
        check_expiry_warnings(&cluster, mode).context(mode)?;
        check_debezium(&cluster, mode).context(mode)?;
    }
    cluster.finish()
}

fn check_spelling(cluster: &Cluster) -> Result<()> {
    let sets = [
        ("timestamp", "'2024-05-01 10:00:00', 9223372036854775807, -99999999999999"),
        ("date", "'2024-05-01', 0, 4294967295"),
        ("time", "'01:02:03.4'"),
        ("inet", "'2001:db8::1'"),
        ("varint", "7, 123456789012345678901234567890"),
        ("decimal", "1.50, 1e400, 0.00000001"),
        ("double", "Infinity, -Infinity, NaN, 1e20"),
        ("float", "0.1, NaN"),
        ("text", "'', 'null', '\"'"),
        ("blob", "0x, 0xff"),
        ("frozen<pair>", "{\"A\": 1}"),
        ("frozen<map<inet, tuple<decimal, list<varint>>>>", "{'::1': (1.0, [2])}"),
        ("frozen<map<frozen<set<varint>>, int>>", "{{1, 2}: 3}"),
    ];
    let each = |text: &dyn Fn(usize, &str, &str) -> String| {
        let parts = sets.iter().enumerate().map(|(n, (kind, values))| text(n, kind, values));
        parts.collect::<Vec<_>>().join(", ")
    };
    let columns = each(&|n, kind, _| format!("s{n} set<{kind}>"));
    create(cluster, "lww", &format!("p int, c inet, {columns}, PRIMARY KEY (p, c)"))?;
    let [add, remove] = ['+', '-'].map(|sign| {
        let changes = each(&|n, _, values| format!("s{n} {sign}= {{{values}}}"));
        format!("UPDATE app.t SET {changes} WHERE p = 1 AND c = '::1'")
    });
    let delete = "DELETE FROM app.t WHERE p = 1 AND c >= '::1'";
    let (lines, _) = lines_of(cluster, &[], &[&add, &remove, delete])?;
    let elements = |set: &Value| {
        set.as_array().map(|it| it.iter().map(Value::to_string).collect::<BTreeSet<_>>())
    };
    for name in (0..sets.len()).map(|n| format!("s{n}")) {
        let added = elements(&lines[0]["row"][&name]).context("nothing was added")?;
        assert_eq!(elements(&lines[1]["details"]["removed"][&name]), Some(added));
    }
    assert_eq!(lines[2]["details"]["start"]["clustering"], json!([lines[0]["key"]["c"]]));
    Ok(())
}

/// The events of these writes have three times the size that a result may have.
fn check_long_page(cluster: &Cluster) -> Result<()> {
    let columns: Vec<_> = (0..100).map(|n| format!("c{n} int")).collect();
    create(cluster, "siblings", &format!("p int PRIMARY KEY, {}", columns.join(", ")))?;
    let insert = |n| format!("INSERT INTO app.t (p, c0) VALUES ({}, {n})", n % 10);
    let writes: Vec<_> = (0..100).map(insert).collect();
    let (lines, _) =
        lines_of(cluster, &[], &writes.iter().map(String::as_str).collect::<Vec<_>>())?;
    let values: BTreeSet<_> = lines.iter().filter_map(|it| it["row"]["c0"].as_i64()).collect();
    assert_eq!((values, lines.len()), ((0..100).collect(), 550));
    Ok(())
}

fn check_times(cluster: &Cluster, mode: &str) -> Result<()> {
    create(cluster, mode, "p int PRIMARY KEY, v int")?;
    let writes = [
        "INSERT INTO app.t (p, v) VALUES (1, 1) USING TTL 900",
        "INSERT INTO app.t (p, v) VALUES (2, 2)",
        "DELETE FROM app.t WHERE p = 2",
        "DELETE FROM app.t WHERE p = 3",
    ];
    let mut times = vec![Some(wait::wall_us())];
    let (lines, _) = lines_of(cluster, &[], &writes)?;
    times.extend(lines.iter().map(|line| line["details"]["timestamp"].as_i64()));
    times.push(Some(wait::wall_us()));
    ensure!(times.is_sorted_by(|a, b| a < b), "{times:?}");
    let ttls: Vec<_> = lines.iter().map(|line| line["details"]["ttl"].as_i64()).collect();
    ensure!(matches!(ttls[..], [Some(880..=900), None, None, ..]), "{ttls:?}");
    Ok(())
}

fn check_expiry_warnings(cluster: &Cluster, mode: &str) -> Result<()> {
    create(cluster, mode, "p int PRIMARY KEY, v int, s set<int>")?;
    let words = ["changes", "app.t", "--debezium", "--snapshot", "--until-idle"];
    let of_snapshot = || succeed_on(cluster.addresses()[0], &words).map(|it| it.stderr);
    cluster.nodes()[0].client()?.run("INSERT INTO app.t (p, v, s) VALUES (1, 1, {1})")?;
    assert_eq!(of_snapshot()?, "");
    // One line covers both writes.
    let writes = [
        "INSERT INTO app.t (p, s) VALUES (2, {2}) USING TTL 900",
        "INSERT INTO app.t (p, v) VALUES (2, 2)",
    ];
    let (_, warnings) = lines_of(cluster, &["--debezium"], &writes)?;
    ensure!(warnings.contains("the sink keeps expired values"), "{warnings}");
    ensure!(of_snapshot()?.contains("rows of the snapshot have TTLs"));
    Ok(())
}

fn check_debezium(cluster: &Cluster, mode: &str) -> Result<()> {
    create(cluster, mode, "p blob, c int, s int STATIC, PRIMARY KEY (p, c)")?;
    let run = |write| lines_of(cluster, &["--debezium"], &[write]);
    let key = json!({"p": "yv4B", "c": 1});
    let (lines, warnings) = run("INSERT INTO app.t (p, c, s) VALUES (0xcafe01, 1, null)")?;
    ensure!(!lines.is_empty() && warnings.is_empty(), "{warnings}");
    ensure!(lines.iter().all(|line| line["op"] == "u" && line["before"] == key), "{lines:?}");

    if mode == "lww" {
        let delete = "DELETE FROM app.t USING TIMESTAMP 7000 WHERE p = 0x00";
        let (lines, _) = lines_of(cluster, &["--debezium", "--accept-range-deletes"], &[delete])?;
        assert_eq!(lines[0]["before"], json!({"p": "AA=="}));
        assert_eq!(lines[0]["source"]["ts_ms"], 7);
    } else {
        let (lines, warnings) = run("DELETE FROM app.t WHERE p = 0xcafe01")?;
        assert_eq!((lines.len(), &lines[0]["op"], &lines[0]["before"]), (1, &json!("d"), &key));
        assert_eq!(warnings, "");
    }
    Ok(())
}

/// The position stays before a range delete until the user accepts its line.
fn check_range_delete(cluster: &Cluster) -> Result<()> {
    create(cluster, "lww", "p int, c int, PRIMARY KEY (p, c)")?;
    let home = place::scratch("change-range-delete")?;
    let file = format!("--position-file={}/position", home.path().display());
    let mut words = vec!["changes", "app.t", &file, "--until-idle", "--debezium"];
    let node = cluster.addresses()[0];
    succeed_on(node, &words)?;
    cluster.nodes()[0].client()?.run("DELETE FROM app.t WHERE p = 1 AND c > 0")?;
    for _ in 0..2 {
        let stopped = run_on(node, &words)?;
        ensure!(stopped.status.code() == Some(76) && stopped.stdout.is_empty(), "{stopped:?}");
        ensure!(stopped.stderr.contains(r#"only the partition key {"p":1}"#), "{stopped:?}");
    }
    words.push("--accept-range-deletes");
    let accepted = succeed_on(node, &words)?.stdout;
    ensure!(accepted.contains(r#"{"before":{"p":1},"after":null"#), "{accepted}");
    Ok(())
}

fn create(cluster: &Cluster, mode: &str, columns: &str) -> Result<()> {
    let options = format!("conflict = '{mode}' AND cdc = {{'enabled': true}}");
    cluster.define(&[
        "DROP TABLE IF EXISTS app.t",
        &format!("CREATE TABLE app.t ({columns}) WITH {options}"),
    ])
}

/// Returns the lines and the warnings for some writes, and checks the key of each line.
fn lines_of(cluster: &Cluster, options: &[&str], writes: &[&str]) -> Result<(Vec<Value>, String)> {
    let home = place::scratch("change-lines")?;
    let file = format!("--position-file={}/position", home.path().display());
    let words = ["changes", "app.t", &file, "--until-idle", "--keyed", "--exec=cat"];
    let follow = || succeed_on(cluster.addresses()[0], &[&words[..], options].concat());
    follow()?;
    let mut client = cluster.nodes()[0].client()?;
    writes.iter().try_for_each(|write| client.run(write))?;
    let outcome = follow()?;
    let parse = |line: &str| {
        let (key, line) = line.split_once('\t').context("a line has no key")?;
        let line: Value = serde_json::from_str(line)?;
        assert_eq!(key, line.get("key").unwrap_or(&line["before"]).to_string());
        Ok(line)
    };
    Ok((outcome.stdout.lines().map(parse).collect::<Result<_>>()?, outcome.stderr))
}
