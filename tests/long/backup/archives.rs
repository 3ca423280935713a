//! Backups as tar archives: damaged archives, and the temporary files on both sides.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use harness::cluster::settle;
use harness::commands::command_on;
use harness::{Cluster, Node, wait};
use rustix::process::{Pid, Signal, kill_process};

use super::{DEFINITIONS, LIMIT, count_of, done, refusal};

/// The number of rows. Each node gets more than one chunk of them.
const ROWS: usize = 24;

/// Returns the temporary directories in a directory.
fn temporary(folder: &Path) -> Result<Vec<PathBuf>> {
    let paths = fs::read_dir(folder)?.map(|entry| Ok(entry?.path()));
    let mut paths = paths.collect::<Result<Vec<_>>>()?;
    paths.retain(|path| path.is_dir() && path.extension().is_some_and(|it| it == "tmp"));
    Ok(paths)
}

fn expect_no_temporary(cluster: &Cluster) -> Result<()> {
    for node in cluster.nodes() {
        let left = temporary(&node.data_dir())?;
        ensure!(left.is_empty(), "{left:?} is left");
    }
    Ok(())
}

/// Starts two nodes with rows that do not compress.
fn filled(name: &str) -> Result<Cluster> {
    let cluster = Cluster::builder(name).nodes(2).start()?;
    cluster.define(&[&DEFINITIONS[0].replace(": 3", ": 2"), DEFINITIONS[4]])?;
    let mut client = cluster.nodes()[0].client()?;
    for k in 0..ROWS {
        let mut bytes = vec![0; 200_000];
        File::open("/dev/urandom")?.read_exact(&mut bytes)?;
        let text: String = bytes.iter().map(|byte| char::from(b'0' + byte % 64)).collect();
        client.run(&format!("INSERT INTO app.log (k, v) VALUES ({k}, '{text}')"))?;
    }
    Ok(cluster)
}

fn archive_of(node: &Node) -> Result<Vec<u8>> {
    let output = command_on(node.address(), &["backup", "-"])?.output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(output.stdout)
}

/// Starts a backup and returns when it has begun to write. It then blocks on its pipe.
fn blocked_backup(node: &Node) -> Result<Child> {
    let mut backup = command_on(node.address(), &["backup", "-"])?;
    let mut backup = backup.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    backup.stdout.as_mut().context("a pipe")?.read_exact(&mut [0])?;
    Ok(backup)
}

/// Starts a restore in the node's data directory, which blocks on its pipe.
fn blocked_restore(node: &Node, archive: &[u8]) -> Result<Child> {
    let mut restore = command_on(node.address(), &["restore", "-"])?;
    let mut restore = restore.current_dir(node.data_dir()).stdin(Stdio::piped()).spawn()?;
    restore.stdin.as_mut().context("a pipe")?.write_all(&archive[..archive.len() / 2])?;
    assert_eq!(temporary(&node.data_dir())?.len(), 1);
    Ok(restore)
}

#[test]
fn an_archive_is_restored_only_if_it_is_whole() -> Result<()> {
    let cluster = filled("archive")?;
    let node = &cluster.nodes()[0];
    let home = node.data_dir().display().to_string();
    let (path, archive) = (format!("{home}/monday.tar"), archive_of(node)?);
    let restore = ["restore", &path, "--work-dir", &home, "--into", "copy"];
    let mut flipped = archive.clone();
    flipped[archive.len() / 4] ^= 1;
    for (content, cause) in [
        (&archive[..archive.len() / 4], "truncated in the entry \"node-"),
        (&archive[..archive.len() - 1024], "truncated after the entry \"node-"),
        (&archive[1..], "unreadable header at its start"),
        (&flipped[..], "damaged"),
    ] {
        fs::write(&path, content)?;
        let refused = refusal(node, &restore)?;
        ensure!(refused.starts_with(&path) && refused.contains(cause), "{refused}");
    }
    ensure!(node.client()?.rows("SELECT k FROM copy.log").is_err(), "a table was created");
    fs::write(&path, &archive)?;
    done(node, &restore)?;
    let rows = |table| node.client()?.rows(&format!("SELECT k, v FROM {table}"));
    ensure!(rows("copy.log")?.cells == rows("app.log")?.cells, "the rows differ");

    // The archive is a backup directory to `tar`, and the other way round.
    let script = "mkdir monday && tar -xf monday.tar -C monday && tar -cf monday.tar ./monday";
    let repacked = wait::run(Command::new("sh").args(["-c", script]).current_dir(&home), LIMIT)?;
    ensure!(repacked.status.success() && repacked.stderr.is_empty(), "{repacked:?}");
    for source in [path, format!("{home}/monday")] {
        let counts = done(node, &["restore", &source, "--work-dir", &home, "--dry-run"])?;
        assert_eq!(count_of(&counts, "app.log")?, ROWS);
    }

    // Both nodes see the collected snapshots. Each is listed once, and deleted only if it is meant.
    let collected = format!("{home}/monday");
    let listed = |words: &[&str]| -> Result<usize> {
        Ok(done(node, &[&["backup"], words].concat())?.matches(&collected).count())
    };
    assert_eq!(listed(&["--list"])?, 2);
    assert_eq!(listed(&["--list", &collected])?, 2);
    assert_eq!(listed(&["--list", &collected, "--this-node"])?, 2);
    assert_eq!(listed(&["--delete", &collected, "--this-node"])?, 1);
    assert_eq!(listed(&["--list"])?, 1);
    assert_eq!(listed(&["--delete", &collected])?, 1);
    expect_no_temporary(&cluster)?;
    cluster.finish()
}

#[test]
fn temporary_files_are_removed_however_a_command_ends() -> Result<()> {
    let mut cluster = filled("interrupted-archive")?;
    let node = &cluster.nodes()[0];
    let archive = archive_of(node)?;

    let mut backup = blocked_backup(node)?;
    assert_eq!(temporary(&cluster.nodes()[1].data_dir())?.len(), 1);
    ensure!(!done(node, &["backup", "--list"])?.contains(".tmp"), "it is listed as a backup");
    drop(backup.stdout.take());
    ensure!(!backup.wait()?.success(), "a closed pipe is not reported");
    expect_no_temporary(&cluster)?;

    let mut restore = blocked_restore(node, &archive)?;
    kill_process(Pid::from_child(&restore), Signal::TERM)?;
    let status = wait::until("the restore to end", LIMIT, || Ok(restore.try_wait()?))?;
    assert_eq!(status.code(), Some(1));
    expect_no_temporary(&cluster)?;

    // A container dies with its node and its commands.
    let mut restore = blocked_restore(node, &archive)?;
    let mut backup = blocked_backup(node)?;
    for command in [&mut restore, &mut backup] {
        command.kill()?;
        command.wait()?;
    }
    cluster.kill_all()?;
    assert_eq!(temporary(&cluster.nodes()[0].data_dir())?.len(), 2);
    cluster.bring_up_all()?;
    settle("temporary files to be removed", || expect_no_temporary(&cluster))?;

    // A node that restarts has lost its part, so the archive must not look complete.
    settle("both nodes to be up", || done(&cluster.nodes()[0], &["backup", "--list"]))?;
    let backup = blocked_backup(&cluster.nodes()[0])?;
    cluster.node(1).kill()?;
    cluster.bring_up(1)?;
    let output = backup.wait_with_output()?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(!output.status.success() && stderr.contains("the node has restarted"), "{stderr}");
    ensure!(!output.stdout.ends_with(&[0; 1024]), "the archive has an end marker");
    expect_no_temporary(&cluster)?;
    cluster.finish()
}
