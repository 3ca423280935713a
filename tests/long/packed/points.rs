//! Time series whose rows are narrow enough to be packed, with one table per conflict mode.
//!
//! A series is one CQL partition in each table. The eight bytes of each value are a text that names
//! its row, so a misplaced value is detected, and a search of the files can find it.

use std::ops::Range;

use anyhow::{Result, ensure};
use harness::cql::Ask;
use harness::{Cluster, Consistency, Node, Rows};

pub(crate) const MODES: [&str; 3] = ["lww", "siblings", "merge"];

/// The rows of a CQL partition. A restore ingests them as a file only if they exceed 256 KiB.
pub(super) const ROWS: usize = 4_000;

/// The rows of a series in all tables.
pub(crate) const PER_SERIES: usize = MODES.len() * ROWS;

const BATCH_ROWS: usize = 200;
const PAGE_ROWS: i32 = 1_000;

/// Creates the tables in the keyspace `app`.
pub(crate) fn define(cluster: &Cluster) -> Result<()> {
    MODES.iter().try_for_each(|mode| {
        cluster.define(&[&format!(
            "CREATE TABLE app.{mode}_points (k bigint, at timestamp, v double, \
             PRIMARY KEY (k, at)) WITH conflict = '{mode}'"
        )])
    })
}

/// Returns the time of a row, in milliseconds.
pub(crate) fn time(row: usize) -> usize {
    1_800_000_000_000 + 1_000 * row
}

/// Returns the bytes of a value. The series must be below 10.
pub(crate) fn marker(mode: usize, series: usize, row: usize) -> String {
    format!("@p{mode}{series}{row:04}")
}

/// Writes a series to all tables and all replicas.
pub(crate) fn write(node: &Node, series: usize) -> Result<()> {
    (0..MODES.len()).try_for_each(|mode| write_table(node, mode, series))
}

/// Like [`write`], for the table of one of the [`MODES`].
pub(super) fn write_table(node: &Node, mode: usize, series: usize) -> Result<()> {
    let mut client = node.client()?;
    let insert = |row| {
        let value = f64::from_be_bytes(marker(mode, series, row).as_bytes().try_into()?);
        let values = format!("({series}, {}, {value:?})", time(row));
        Ok(format!("INSERT INTO app.{}_points (k, at, v) VALUES {values};", MODES[mode]))
    };
    for first in (0..ROWS).step_by(BATCH_ROWS) {
        let inserts = (first..first + BATCH_ROWS).map(insert).collect::<Result<String>>()?;
        client.run_at(&format!("BEGIN UNLOGGED BATCH {inserts} APPLY BATCH"), Consistency::All)?;
    }
    Ok(())
}

/// Checks that a node has exactly the rows of these series.
pub(crate) fn expect_all(node: &Node, keyspace: &str, series: Range<usize>) -> Result<()> {
    let expected = series.len() * PER_SERIES;
    let found = count(node, keyspace, series)?;
    ensure!(found == expected, "{keyspace} has {found} of {expected} points");
    Ok(())
}

/// Counts the rows of a node's own store. Panics at a row that these series do not have.
pub(crate) fn count(node: &Node, keyspace: &str, series: Range<usize>) -> Result<usize> {
    let mut client = node.client()?;
    let mut count = 0;
    for (mode, name) in MODES.iter().enumerate() {
        let mut last = None;
        let check_page = |page: &Rows| {
            for index in 0..page.count() {
                let key = usize::try_from(page.integer_at(index, 0)?)?;
                let at = usize::try_from(page.integer_at(index, 1)?)?;
                let row = at.saturating_sub(time(0)) / 1_000;
                assert!(series.contains(&key) && row < ROWS && at == time(row), "{key}, {at}");
                assert_eq!(page.bytes(index, "v")?, marker(mode, key, row).as_bytes());
                assert_ne!(last.replace((key, at)), Some((key, at)), "a row is repeated");
            }
            count += page.count();
            Ok(())
        };
        let select = format!("SELECT k, at, v FROM {keyspace}.{name}_points");
        client.for_each_page(&select, &Ask::paged(Consistency::One, PAGE_ROWS), check_page)?;
    }
    Ok(count)
}
