//! A BATCH on one CQL partition is atomic.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use anyhow::{Result, ensure};
use harness::Cluster;

use super::shown;

const LINES: &str =
    "CREATE TABLE app.lines (p int, c int, v text, PRIMARY KEY (p, c)) WITH conflict = 'lww'";

#[test]
fn readers_of_one_copy_see_all_of_a_batch_or_nothing_of_it() -> Result<()> {
    let cluster = Cluster::builder("atomic").start_app(&[LINES])?;
    let [mut writer, mut reader, mut other] = cluster.clients()?;
    let is_over = AtomicBool::new(false);
    let select = "SELECT v FROM app.lines WHERE p = 1";
    thread::scope(|scope| {
        let mut watchers = Vec::new();
        for reader in [&mut reader, &mut other] {
            watchers.push(scope.spawn(|| -> Result<usize> {
                let mut seen = 0;
                while !is_over.load(Ordering::Acquire) {
                    let rows = shown(reader, select)?;
                    ensure!(rows.is_empty() || rows.len() == 5, "{rows:?}");
                    ensure!(
                        rows.iter().all(|row| *row == rows[0]),
                        "two batches at once: {rows:?}"
                    );
                    seen += rows.len();
                }
                Ok(seen)
            }));
        }
        let written = (0..200).try_for_each(|n| {
            let update = |c| format!("INSERT INTO app.lines (p, c, v) VALUES (1, {c}, '{n}');");
            let updates: String = (0..5).map(update).collect();
            writer.run(&format!("BEGIN BATCH {updates} APPLY BATCH"))
        });
        is_over.store(true, Ordering::Release);
        for watcher in watchers {
            let seen = watcher.join().expect("a watcher does not panic")?;
            ensure!(seen > 0 || written.is_err(), "a watcher saw nothing");
        }
        written
    })?;
    cluster.finish()
}
