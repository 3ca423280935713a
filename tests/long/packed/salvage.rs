//! A salvage keeps every intact packed block. RocksDB's repair would drop all packed files, and
//! report success, if it lacked the codec.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use harness::cluster::settle;
use harness::commands::run_on;
use harness::damage::{self, Kind};
use harness::{Cluster, Node, admin, log, place, remains};

use super::{expect_packed, filled, lone, packed_rows, points, wait_packing};

pub(super) const SALVAGES: &str = "starling_store_salvages_total";

/// A part of the name of a property that only ingested `SSTables` have.
const INGESTED: &str = "xternal_sst_file.";

#[test]
fn a_scrub_finds_a_damaged_block_and_the_salvage_loses_no_other() -> Result<()> {
    let cluster = filled(lone("packed-scrub").listed(log::DAMAGE).listed(&["scrub stopped"]))?;
    let node = &cluster.nodes()[0];
    let damaged_rows = damage_block(&node.data_dir())?;
    // The node restarts, which may end the command.
    run_on(node.address(), &["repair"])?;
    wait_salvaged(node)?;
    expect_loss(node, damaged_rows)?;
    cluster.finish()
}

#[test]
fn a_damaged_manifest_costs_no_packed_row() -> Result<()> {
    survive("packed-manifest", |data| {
        let manifest = Kind::Manifest.files(data)?.pop().context("there is no manifest")?;
        damage::flip_bit(&manifest, 10)
    })
}

#[test]
fn a_missing_manifest_costs_no_packed_row() -> Result<()> {
    survive("packed-no-manifest", remove_manifest)
}

/// Without that file, the salvage cannot know that the store has packed.
#[test]
fn a_missing_manifest_and_a_damaged_identity_cost_no_packed_row() -> Result<()> {
    survive("packed-no-identity", |data| {
        damage::flip_bit(&data.join("identity"), 11)?;
        remove_manifest(data)
    })
}

/// Damages a packed block in the middle of the rows, and returns the number of its rows.
pub(super) fn damage_block(data: &Path) -> Result<usize> {
    let blocks = remains::packed_blocks(data)?;
    let (file, block) = blocks.get(blocks.len() / 2).context("no block is packed")?;
    damage::flip_bit(file, block.bytes.start.midpoint(block.bytes.end))?;
    Ok(block.entries)
}

pub(super) fn remove_manifest(data: &Path) -> Result<()> {
    Ok(Kind::Manifest.files(data)?.iter().try_for_each(fs::remove_file)?)
}

pub(super) fn wait_salvaged(node: &Node) -> Result<()> {
    settle("the salvage", || {
        ensure!(admin::counter(node.address(), SALVAGES)? == 1 && admin::is_ready(node.address()));
        Ok(())
    })
}

/// Checks that a salvaged store has the series 0 in packed blocks, except for the damaged rows.
pub(super) fn expect_loss(node: &Node, damaged_rows: usize) -> Result<()> {
    let lost = points::PER_SERIES - points::count(node, "app", 0..1)?;
    // To read a row at the edge of a block, RocksDB looks for more versions in the next one.
    let edges = if damaged_rows == 0 { 0 } else { 2 };
    let expected = damaged_rows..=damaged_rows + edges;
    ensure!(expected.contains(&lost), "{lost} rows are lost, and {damaged_rows} were damaged");
    expect_packed(&node.data_dir().join("rows"), 1)
}

/// Harms a store that has points in flushed files, in ingested files and in its WAL.
fn survive(name: &str, harm: impl Fn(&Path) -> Result<()>) -> Result<()> {
    let mut cluster = filled(lone(name).listed(log::DAMAGE))?;
    let data = cluster.node(0).data_dir();
    restore_copy(&cluster)?;
    points::write(cluster.node(0), 1)?;
    cluster.kill_all()?;
    let found = remains::search(&Kind::Table.files(&data)?, &[INGESTED.to_owned()])?;
    let ingested = found.get(INGESTED).context("no file was ingested")?;
    for file in ingested {
        ensure!(packed_rows(file)? > 0, "{} is not packed", file.display());
    }

    harm(&data)?;
    cluster.bring_up(0)?;
    let node = &cluster.nodes()[0];
    wait_salvaged(node)?;
    points::expect_all(node, "app", 0..2)?;
    points::expect_all(node, "copied", 0..1)?;
    wait_packing(node)?;
    cluster.finish()
}

/// Restores the keyspace `app` as `copied`.
fn restore_copy(cluster: &Cluster) -> Result<()> {
    let (_home, folder) = place::scratch_path("packed-copy")?;
    cluster.command(0, &["backup", &folder])?;
    cluster.command(0, &["restore", &folder, "--keyspace", "app", "--into", "copied"]).map(drop)
}
