//! The change stream: the events of each kind of write, and the positions that are refused.

mod failures;
mod mirror;
mod retention;

use anyhow::{Result, ensure};
use harness::changes::Consumer;
use harness::cql::blob_literal;
use harness::{Client, Cluster, Consistency};

const MODES: [&str; 3] = ["siblings", "merge", "lww"];

/// Returns the definition of a table with a change log. It is named after its conflict mode.
fn table(mode: &str) -> String {
    format!(
        "CREATE TABLE app.{mode} (k int, c int, v text, PRIMARY KEY (k, c)) \
         WITH conflict = '{mode}' AND cdc = true"
    )
}

fn insert(table: &str, k: usize, v: &str) -> String {
    format!("INSERT INTO app.{table} (k, c, v) VALUES ({k}, 0, '{v}')")
}

fn upsert(k: usize, v: &str) -> String {
    format!("upsert | {k} | 0 | {v}")
}

fn follow(client: &mut Client, table: &str) -> Result<Consumer> {
    Consumer::new(table, "k, c, v").start(client)
}

#[test]
fn each_kind_of_write_is_an_event_and_a_wrong_position_is_an_error() -> Result<()> {
    let tables = MODES.map(table);
    let cluster = Cluster::builder("changes").start_app(&tables.each_ref().map(String::as_str))?;
    cluster.define(&["CREATE TABLE app.hits (k int PRIMARY KEY, n counter) WITH cdc = true"])?;
    // One node returns the positions and coordinates the writes. Another one serves the events.
    let [mut writer, mut reader, _] = cluster.clients()?;
    for mode in MODES {
        check_writes(&mut writer, &mut reader, mode)?;
    }
    check_counters(&mut writer, &mut reader)?;
    check_large_rows(&mut writer, &mut reader)?;
    check_token_bounds(&mut writer)?;
    check_wrong_positions(&mut writer)?;
    cluster.finish()
}

fn check_writes(writer: &mut Client, reader: &mut Client, mode: &str) -> Result<()> {
    writer.run_at(&insert(mode, 0, "before the position"), Consistency::All)?;
    let mut consumer = follow(writer, mode)?;
    let mut check = |statement: &str, events: &[String]| {
        writer.run_at(statement, Consistency::All)?;
        consumer.expect(reader, events)
    };
    check(&insert(mode, 1, "a"), &[upsert(1, "a")])?;
    // The event of a siblings table has all versions of the row.
    let versions = [upsert(1, "b"), upsert(1, "a")];
    check(&insert(mode, 1, "b"), &versions[..if mode == "siblings" { 2 } else { 1 }])?;
    let delete = format!("DELETE FROM app.{mode} WHERE k = 1 AND c = 0");
    check(&delete, &["delete | 1 | 0 | null".to_owned()])?;

    check(&format!("{} IF NOT EXISTS", insert(mode, 2, "won")), &[upsert(2, "won")])?;
    check(&format!("{} IF NOT EXISTS", insert(mode, 2, "lost")), &[])?;
    for (kind, k) in [("", 3), ("UNLOGGED", 5)] {
        let (one, other) = (insert(mode, k, "one"), insert(mode, k + 1, "other"));
        let batch = format!("BEGIN {kind} BATCH {one}; {other}; APPLY BATCH");
        check(&batch, &[upsert(k, "one"), upsert(k + 1, "other")])?;
    }
    // Only a last-write-wins table has range tombstones.
    let event =
        if mode == "lww" { "range_delete | 3 | null | null" } else { "delete | 3 | 0 | null" };
    check(&format!("DELETE FROM app.{mode} WHERE k = 3 AND c < 5"), &[event.to_owned()])
}

/// The event of a counter has the total, not the increment.
fn check_counters(writer: &mut Client, reader: &mut Client) -> Result<()> {
    let mut consumer = Consumer::new("hits", "k, n").start(writer)?;
    for _ in 0..2 {
        writer.run_at("UPDATE app.hits SET n = n + 5 WHERE k = 1", Consistency::All)?;
    }
    consumer.expect(reader, &["upsert | 1 | 5", "upsert | 1 | 10"])
}

/// Together these rows exceed the size of a page.
fn check_large_rows(writer: &mut Client, reader: &mut Client) -> Result<()> {
    let (mut consumer, value) = (follow(writer, "merge")?, "x".repeat(1 << 20));
    (10..16).try_for_each(|k| writer.run(&insert("merge", k, &value)))?;
    consumer.expect(reader, &(10..16).map(|k| upsert(k, &value)).collect::<Vec<_>>())
}

fn check_token_bounds(client: &mut Client) -> Result<()> {
    let mut halves = Vec::new();
    for bounds in ["WHERE token(k) <= 0", "WHERE token(k) > 0"] {
        let consumer = Consumer { bounds: bounds.to_owned(), ..Consumer::new("lww", "k, c, v") };
        halves.push((consumer.start(client)?, Vec::new()));
    }
    for k in 100..160 {
        client.run(&insert("lww", k, "v"))?;
        let token = client.rows(&format!("SELECT token(k) FROM app.lww WHERE k = {k}"))?;
        halves[usize::from(token.integer_at(0, 0)? > 0)].1.push(upsert(k, "v"));
    }
    for (mut consumer, events) in halves {
        ensure!(!events.is_empty(), "no key is in {}", consumer.bounds);
        consumer.expect(client, &events)?;
        consumer.bounds.clear();
        consumer.expect_refusal(client, "change position is invalid")?;
    }
    Ok(())
}

fn check_wrong_positions(client: &mut Client) -> Result<()> {
    let consumer = follow(client, "siblings")?;
    let (head, last) = consumer.position.split_at(consumer.position.len() - 2);
    let flipped = format!("{head}{:02x}", u8::from_str_radix(last, 16)? ^ 1);
    let of_other_table = follow(client, "lww")?.position;
    for position in [flipped, head.to_owned(), blob_literal(&[0xff; 64]), of_other_table] {
        let wrong = Consumer { position, ..consumer.clone() };
        wrong.expect_refusal(client, "change position is invalid")?;
    }

    client.run("TRUNCATE app.siblings")?;
    consumer.expect_refusal(client, "change position is too old")?;
    let mut consumer = follow(client, "siblings")?;
    client.run(&insert("siblings", 1, "after"))?;
    consumer.expect(client, &[upsert(1, "after")])?;

    client.run("ALTER TABLE app.siblings WITH cdc = false")?;
    Consumer::new("siblings", "k").expect_refusal(client, "")?;
    client.run("ALTER TABLE app.siblings WITH cdc = true")?;
    consumer.expect_refusal(client, "change position is too old")
}
