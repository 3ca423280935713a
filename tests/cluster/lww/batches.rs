//! A BATCH on one CQL partition is atomic.

use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Result, ensure};
use harness::{Client, Cluster, threads};

use super::shown;

const LINES: &str =
    "CREATE TABLE app.lines (p int, c int, v text, PRIMARY KEY (p, c)) WITH conflict = 'lww'";

#[test]
fn readers_of_one_copy_see_all_of_a_batch_or_nothing_of_it() -> Result<()> {
    let cluster = Cluster::builder("atomic").start_app(&[LINES])?;
    let [mut writer, mut reader, mut other] = cluster.clients()?;
    let select = "SELECT v FROM app.lines WHERE p = 1";
    let watch = |reader: &mut Client, stop: &AtomicBool| {
        let mut seen = 0;
        while !stop.load(Ordering::Acquire) {
            let rows = shown(reader, select)?;
            ensure!(rows.is_empty() || rows.len() == 5, "{rows:?}");
            ensure!(rows.iter().all(|row| *row == rows[0]), "two batches at once: {rows:?}");
            seen += rows.len();
        }
        anyhow::Ok(seen)
    };
    let write = |n| {
        let update = |c| format!("INSERT INTO app.lines (p, c, v) VALUES (1, {c}, '{n}');");
        let updates: String = (0..5).map(update).collect();
        writer.run(&format!("BEGIN BATCH {updates} APPLY BATCH"))
    };
    let (seen, ()) = threads::beside(
        |stop| threads::each([&mut reader, &mut other], |reader| watch(reader, stop)),
        || (0..200).try_for_each(write),
    )?;
    ensure!(!seen.contains(&0), "a watcher saw nothing");
    cluster.finish()
}
