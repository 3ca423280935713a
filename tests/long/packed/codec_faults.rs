//! Planted bugs in the codec. All replicas would share such a bug, so it must cost no row.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use harness::commands::run_on;
use harness::cql::code::READ_TIMEOUT;
use harness::{Cluster, admin, log};

use super::salvage::{SALVAGES, damage_block, expect_loss, remove_manifest, wait_salvaged};
use super::{
    PACK_FAILURES, PACKED_BLOCKS, files, filled, flush, flushed, lone, packed_rows, points, restart,
};

const WRONG_UNPACKER: &str = "testing.wrong_unpacker";
const CANNOT_UNPACK: &str = "cannot unpack";

/// This many flushes start a compaction.
const FLUSHES: usize = 4;

#[test]
fn a_wrong_packer_costs_only_bytes() -> Result<()> {
    let builder = lone("wrong-packer").set("testing.wrong_packer=true");
    let mut cluster = flushed(builder.listed(&["testing.wrong_packer"]))?;
    ensure!(cluster.total(PACK_FAILURES)? > 0, "no failure was counted");
    assert_eq!(cluster.total(PACKED_BLOCKS)?, 0);
    assert_eq!(packed_rows(&cluster.node(0).data_dir())?, 0);
    restart(&mut cluster)?;
    points::expect_all(cluster.node(0), "app", 0..1)?;
    cluster.finish()
}

#[test]
fn a_wrong_unpacker_fails_reads_and_loses_nothing() -> Result<()> {
    let mut cluster = filled(lone("wrong-unpacker").listed(&[WRONG_UNPACKER, CANNOT_UNPACK]))?;
    let address = cluster.addresses()[0];
    let store = admin::status(address)?.store;
    cluster.node(0).set(&format!("{WRONG_UNPACKER}=true"));
    restart(&mut cluster)?;
    let node = &cluster.nodes()[0];
    for mode in points::MODES {
        let select = format!("SELECT v FROM app.{mode}_points WHERE k = 0");
        for select in [format!("{select} AND at = {}", points::time(2_000)), select] {
            assert_eq!(node.client()?.refusal(&select)?.code, READ_TIMEOUT, "{select}");
        }
    }
    node.wait_logged(CANNOT_UNPACK)?;
    for mode in 1..points::MODES.len() {
        ensure!(points::write_table(node, mode, 0).is_err(), "a write has not read its rows");
    }
    // Writes to an LWW table read nothing. These overlap the packed file, so a compaction reads it.
    for _ in 0..=FLUSHES {
        points::write_table(node, 0, 0)?;
        let scrub = run_on(address, &["repair", "--wait"])?;
        let said = format!("{}{}", scrub.stdout, scrub.stderr);
        ensure!(!scrub.status.success() && said.contains(CANNOT_UNPACK), "{scrub:?}");
    }
    node.wait_logged("background compaction error")?;
    points::write_table(node, 0, 1)?;
    ensure!(!node.data_dir().join("rows/DAMAGED").exists() && !node.log()?.contains("restarting"));

    cluster.kill_all()?;
    cluster.node(0).unset(WRONG_UNPACKER);
    cluster.bring_up(0)?;
    assert_eq!(points::count(cluster.node(0), "app", 0..2)?, points::PER_SERIES + points::ROWS);
    flush(&cluster, 0)?;
    assert_eq!(admin::status(address)?.store, store);
    assert_eq!(cluster.total(SALVAGES)?, 0);
    cluster.finish()
}

#[test]
fn a_wrong_unpacker_stops_the_salvage_of_a_damaged_block() -> Result<()> {
    stop_salvage("wrong-unpacker-block", |data| {
        // The reader of the damaged block would write this file.
        fs::write(data.join("rows/DAMAGED"), "a block has a wrong checksum")?;
        damage_block(data)
    })
}

/// RocksDB's repair leaves out each file that it cannot read, for whatever reason.
#[test]
fn a_wrong_unpacker_stops_the_salvage_of_a_store_without_a_manifest() -> Result<()> {
    stop_salvage("wrong-unpacker-manifest", |data| remove_manifest(data).map(|()| 0))
}

/// These are the steps of `docs/how-to/disk-failures.md`.
#[test]
fn an_operator_discards_undecodable_blocks_and_the_peers_replace_them() -> Result<()> {
    let builder = Cluster::builder("discard-undecodable").seeds(1).listed(log::DAMAGE);
    let mut cluster = filled(builder.listed(&[WRONG_UNPACKER, CANNOT_UNPACK, "discard_undec"]))?;
    let victim = 2;
    let address = cluster.addresses()[victim];
    let store = admin::status(address)?.store;
    let node = cluster.node(victim);
    node.stop()?;
    node.set(&format!("{WRONG_UNPACKER}=true"));
    node.set("store.discard_undecodable=true");
    node.set("store.pack=false");
    cluster.rejoin(victim)?;
    // The node restarts, which may end the command.
    run_on(address, &["repair"])?;
    wait_salvaged(cluster.node(victim))?;
    assert_ne!(admin::status(address)?.store, store);
    points::expect_all(cluster.node(victim), "app", 0..1)?;
    assert_eq!(admin::gauge(address, "starling_loss_reported")?, 0);
    cluster.wait_equal()?;
    cluster.finish()
}

/// `harm` damages a lone node's directory, and returns the number of rows that this costs.
fn stop_salvage(name: &str, harm: impl Fn(&Path) -> Result<usize>) -> Result<()> {
    let builder = lone(name).listed(log::DAMAGE).listed(&[WRONG_UNPACKER, CANNOT_UNPACK]);
    let mut cluster = filled(builder)?;
    let node = cluster.node(0);
    let data = node.data_dir();
    node.stop()?;
    let damaged_rows = harm(&data)?;
    let mut before = files(&data.join("rows"))?;
    before.retain(|file, _| file.extension().is_some_and(|found| found == "sst" || found == "log"));
    node.set(&format!("{WRONG_UNPACKER}=true"));
    // A service manager starts the node again.
    for _ in 0..2 {
        node.start()?;
        node.expect_exit(CANNOT_UNPACK, 1)?;
    }
    for (file, content) in before {
        let after = fs::read(&file).with_context(|| file.display().to_string())?;
        ensure!(after == content, "{} has changed", file.display());
    }

    node.unset(WRONG_UNPACKER);
    cluster.bring_up(0)?;
    wait_salvaged(cluster.node(0))?;
    expect_loss(cluster.node(0), damaged_rows)?;
    cluster.finish()
}
