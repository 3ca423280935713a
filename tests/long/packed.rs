//! Blocks of narrow rows are packed into columns. Everything that reads or copies `SSTables` must
//! keep their rows.
//!
//! Most tests use a lone node, so that no peer can hide a loss. `erasure` and `upgrade::finish`
//! test packed blocks too.

mod codec_faults;
pub(crate) mod points;
mod salvage;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use harness::cluster::{Builder, settle_at};
use harness::commands::succeed;
use harness::{Cluster, Node, log, place, remains};

const PACKED_BLOCKS: &str = "starling_store_packed_blocks_total";
pub(crate) const PACK_FAILURES: &str = "starling_store_pack_failures_total";

#[test]
fn packed_rows_return_from_each_kind_of_backup_and_after_a_drop() -> Result<()> {
    let cluster = filled(lone("packed-backups"))?;
    let node = &cluster.nodes()[0];
    let home = place::scratch("packed-backups")?;
    let work_dir = home.path().display().to_string();
    let folder = format!("{work_dir}/folder");
    let objects = home.path().join("objects");
    let url = format!("file://{}", objects.display());
    cluster.command(0, &["backup", &folder])?;
    cluster.command(0, &["backup", "--to", &url])?;
    expect_packed(folder.as_ref(), 1)?;
    expect_packed(&objects, 1)?;
    cluster.command(0, &["restore", &folder, "--dry-run"])?;
    cluster.command(0, &["backup", "--to", &url, "--verify"])?;

    cluster.define(&["DROP KEYSPACE app"])?;
    for (source, into) in [("--dropped", "undone"), (&folder, "linked"), (&url, "fetched")] {
        let restore = ["restore", source, "--keyspace", "app", "--into", into];
        cluster.command(0, &[&restore[..], &["--work-dir", &work_dir]].concat())?;
        points::expect_all(node, into, 0..1)?;
    }
    cluster.finish()
}

#[test]
fn a_clone_keeps_the_packed_rows_and_the_format_of_its_source() -> Result<()> {
    let mut source = filled(Cluster::builder("packed-source").nodes(1))?;
    let builder = Cluster::builder("packed-clone").nodes(1).set("cluster.nodes_min=1");
    let mut clone = builder.listed(&[log::LOST_WRITES]).build()?;
    let data = clone.node(0).data_dir();
    source.node(0).stop()?;
    source.node(0).copy_to(&data)?;
    let (_home, plan) = place::scratch_path("packed.plan")?;
    let directory = data.display().to_string();
    let seed = clone.addresses()[0].to_string();
    let pair = format!("{}={seed}", source.addresses()[0]);
    succeed(&["clone", "plan", &directory, "--output", &plan, "--node", &pair, "--seed", &seed])?;
    succeed(&["clone", "apply", &directory, "--plan", &plan])?;
    assert_eq!(directory_format(&data)?, 2);
    clone.bring_up(0)?;
    points::expect_all(clone.node(0), "app", 0..1)?;
    expect_packed(&data, 1)?;
    clone.finish()?;
    source.finish()
}

/// An erasure compacts all rows.
#[test]
fn compactions_convert_the_blocks_when_packing_is_turned_off_and_on() -> Result<()> {
    let mut cluster = filled(lone("packed-off"))?;
    let data = cluster.node(0).data_dir();
    cluster.node(0).set("store.pack=false");
    restart(&mut cluster)?;
    points::write(cluster.node(0), 1)?;
    flush(&cluster, 0)?;
    expect_packed(&data, 1)?;
    points::expect_all(cluster.node(0), "app", 0..2)?;
    cluster.command(0, &["erase", "--force"])?;
    assert_eq!(cluster.total(PACKED_BLOCKS)?, 0);
    assert_eq!(packed_rows(&data)?, 0);

    cluster.node(0).unset("store.pack");
    restart(&mut cluster)?;
    cluster.command(0, &["erase", "--force"])?;
    expect_packed(&data, 2)?;
    points::expect_all(cluster.node(0), "app", 0..2)?;
    cluster.finish()
}

/// Starts a cluster whose nodes have the series 0 in packed blocks.
pub(crate) fn filled(builder: Builder) -> Result<Cluster> {
    let cluster = flushed(builder)?;
    cluster.running().try_for_each(|node| expect_packed(&node.data_dir(), 1))?;
    ensure!(cluster.total(PACKED_BLOCKS)? > 0, "no packed block was counted");
    assert_eq!(cluster.total(PACK_FAILURES)?, 0);
    Ok(cluster)
}

/// Flushes the memtables of a node and its peers, as each scrub does first.
pub(crate) fn flush(cluster: &Cluster, node: usize) -> Result<()> {
    cluster.command(node, &["repair", "--wait"]).map(drop)
}

/// Waits until a node has raised the format of its directory, after which it packs.
pub(crate) fn wait_packing(node: &Node) -> Result<()> {
    settle_at("the format of the data directory", 2, || directory_format(&node.data_dir()))
}

/// Returns the format in the file `identity`, which follows eight magic bytes.
pub(crate) fn directory_format(data: &Path) -> Result<u32> {
    let identity = fs::read(data.join("identity"))?;
    Ok(u32::from_be_bytes(identity.get(8..12).context("the identity is cut off")?.try_into()?))
}

/// Checks that packed blocks have nine tenths of the rows of this many series. That needs some of
/// each conflict mode.
pub(crate) fn expect_packed(place: &Path, series: usize) -> Result<()> {
    let rows = packed_rows(place)?;
    let expected = series * points::PER_SERIES;
    ensure!(
        rows >= expected / 10 * 9,
        "{rows} of {expected} rows in {} are packed",
        place.display()
    );
    Ok(())
}

/// Returns the content of the files in and below a directory. Every start writes the lock file.
pub(crate) fn files(directory: &Path) -> Result<BTreeMap<PathBuf, Vec<u8>>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            found.extend(files(&path)?);
        } else if !path.ends_with("lock") {
            found.insert(path.clone(), fs::read(path)?);
        }
    }
    Ok(found)
}

fn lone(name: &str) -> Builder {
    Cluster::builder(name).nodes(1).seeds(0)
}

/// Starts a cluster whose nodes have the series 0 in `SSTables`.
fn flushed(builder: Builder) -> Result<Cluster> {
    let cluster = builder.set("cluster.partitions=4").start_app(&[])?;
    points::define(&cluster)?;
    cluster.running().try_for_each(wait_packing)?;
    points::write(&cluster.nodes()[0], 0)?;
    flush(&cluster, 0)?;
    Ok(cluster)
}

fn packed_rows(place: &Path) -> Result<usize> {
    Ok(remains::packed_blocks(place)?.iter().map(|(_, block)| block.entries).sum())
}

fn restart(cluster: &mut Cluster) -> Result<()> {
    cluster.node(0).stop()?;
    cluster.bring_up(0)
}
