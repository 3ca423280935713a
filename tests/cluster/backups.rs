//! Taking backups into directories: the options, the modes of the files, and overlapping commands.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use harness::cluster::{settle, settle_true};
use harness::commands::{command_on, run_on, succeed_on};
use harness::manual::Manual;
use harness::{Advice, Cluster, admin, damage, log, place, threads};

const TABLE: &[&str] =
    &["CREATE TABLE app.t (k int PRIMARY KEY, v text)", "INSERT INTO app.t (k, v) VALUES (1, 'a')"];

fn url_of(folder: &Path) -> String {
    format!("file://{}", folder.display())
}

#[test]
fn backups_that_start_together_all_complete() -> Result<()> {
    let cluster = Cluster::builder("backups-together").start_app(TABLE)?;
    let (home, nodes) = (place::scratch("backups-together")?, cluster.addresses());
    let urls = ["a", "b", "b"].map(|name| url_of(&home.path().join(name)));
    for _ in 0..3 {
        threads::each(nodes.iter().zip(&urls), |(node, url)| {
            succeed_on(*node, &["backup", "--to", url, "--keep", "2"])
        })?;
    }
    for url in &urls[..2] {
        let verified = succeed_on(nodes[0], &["backup", "--to", url, "--verify"])?;
        ensure!(verified.stderr.contains("2 backup(s)"), "{verified:?}");
        ensure!(cluster.command(0, &["restore", "--from", url, "--dry-run"])?.contains("app.t"));
    }
    let refused = run_on(nodes[0], &["restore", "--from", &urls[0], "20200101T000000Z"])?;
    let listed = Advice::find(&refused.stderr, "backup --to")?.follow()?;
    for backup in fs::read_dir(home.path().join("a/backups"))? {
        ensure!(listed.contains(&*backup?.file_name().to_string_lossy()), "{listed}");
    }
    cluster.finish()
}

#[test]
fn the_scheduled_backups_of_the_manual_continue_while_a_node_is_down() -> Result<()> {
    let mut cluster = Cluster::builder("backups-scheduled").start_app(TABLE)?;
    let (home, node) = (place::scratch("backups-scheduled")?, cluster.addresses()[0]);
    let page = Manual::read("docs/how-to/back-up-to-object-storage.md")?;
    let unit = page.block("ini")?.replace("\\\n", "");
    let manifest = page.block("yaml")?;
    let service = unit.lines().filter_map(|line| line.split_once("/usr/bin/starling "));
    let job = manifest.split_once("args:").and_then(|(_, rest)| rest.split_once(']'));
    let job = job.context("the CronJob has no arguments")?.0.replace(['[', ','], "");
    cluster.wait_equal()?;
    cluster.take_down(2)?;
    let url = url_of(home.path());
    let mut said = String::new();
    for line in service.map(|(_, line)| line).chain([job.as_str()]) {
        let line = line.replace("s3://backups/shop", &url);
        let words: Vec<_> = line.split_whitespace().take_while(|word| *word != "--host").collect();
        said += &succeed_on(node, &words)?.stderr;
    }
    let warning = format!("the backup lacks {}:", cluster.addresses()[2]);
    assert_eq!(said.matches(&warning).count(), 2, "{said}");
    ensure!(admin::values(node, "starling_backup_age_seconds")?[0].is_nan(), "no alert would fire");
    let counts = cluster.command(0, &["restore", &url, "--accept-missing", "--dry-run"])?;
    ensure!(counts.replace(' ', "").contains("app.t|1"), "{counts}");
    cluster.finish()
}

#[test]
fn a_backup_is_private_and_deletes_only_what_was_asked() -> Result<()> {
    let cluster = Cluster::builder("backups-options").nodes(1).start_app(TABLE)?;
    let (home, node) = (place::scratch("backups-options")?, cluster.addresses()[0]);
    fs::set_permissions(home.path(), fs::Permissions::from_mode(0o755))?;
    let url = &url_of(home.path());
    for words in [
        &["backup", url][..],
        &["backup", "-", "--key-file", "key"],
        &["backup", "/monday", "--delete", "--this-node", "--dry-run"],
    ] {
        let refused = run_on(node, words)?;
        ensure!(refused.status.code() == Some(2) && refused.stderr.contains("--to"), "{refused:?}");
    }
    for (options, phrase, times, left) in [
        ("--keep 6min", "warning", 0, 1),
        ("--keep 6m", "write 6min or 6months", 1, 2),
        ("--keep 1 --dry-run", "would delete backup", 2, 2),
        ("--keep 1 --dry-run --delete", "would delete backup", 1, 2),
        ("--keep 1", "deleted backup", 2, 1),
    ] {
        let words: Vec<_> = ["backup", "--to", url].into_iter().chain(options.split(' ')).collect();
        let notes = succeed_on(node, &words)?.stderr;
        let stored = fs::read_dir(home.path().join("backups"))?.count();
        assert_eq!((notes.matches(phrase).count(), stored), (times, left), "{options}: {notes}");
    }
    let archive = fs::File::create(home.path().join("all.tar"))?;
    archive.set_permissions(fs::Permissions::from_mode(0o644))?;
    ensure!(command_on(node, &["backup", "-"])?.stdout(archive).status()?.success());
    let mut find = Command::new("find");
    let open = find.arg(home.path()).args(["-type", "f", "-perm", "/077"]).output()?;
    ensure!(open.status.success() && open.stdout.is_empty(), "{open:?}");
    assert_eq!(fs::metadata(home.path().join("nodes"))?.permissions().mode() & 0o777, 0o700);

    let shared = fs::File::create(home.path().join("shared.tar"))?;
    shared.set_permissions(fs::Permissions::from_mode(0o640))?;
    ensure!(command_on(node, &["backup", "-"])?.stdout(shared.try_clone()?).status()?.success());
    assert_eq!(shared.metadata()?.permissions().mode() & 0o777, 0o640);
    cluster.finish()
}

#[test]
fn a_backup_after_the_clock_went_back_warns_and_deletes_nothing() -> Result<()> {
    let home = place::scratch("backups-clock")?;
    let skipped_ms = home.path().join("clock");
    fs::write(&skipped_ms, "3600000")?;
    let setting = format!("testing.clock_file={}", skipped_ms.display());
    let mut cluster = Cluster::builder("backups-clock").nodes(1).set(&setting).start()?;
    let (url, node) = (url_of(home.path()), cluster.addresses()[0]);
    let take = ["backup", "--to", &url, "--keep", "1"];
    succeed_on(node, &take)?;
    cluster.kill_all()?;
    fs::write(skipped_ms, "0")?;
    cluster.bring_up_all()?;
    let notes = succeed_on(node, &take)?.stderr;
    ensure!(notes.contains("has a later time"), "{notes}");
    assert_eq!(fs::read_dir(home.path().join("backups"))?.count(), 2);
    cluster.kill_all()
}

#[test]
fn a_damaged_sstable_fails_the_backup_until_the_advised_repair() -> Result<()> {
    let builder = Cluster::builder("backups-damaged").without_anti_entropy().listed(log::DAMAGE);
    let cluster = builder.set("gc.age=30s").start_app(&TABLE[..1])?;
    // The purge job schedules a scan of the rows that precede its first round. That scan could find
    // the damage before the backup does, so the table stays empty until then.
    settle_true("the first round of purging", || {
        Ok(admin::counter(cluster.addresses()[0], "starling_purge_rounds_total")? > 0)
    })?;
    let (home, node) = (place::scratch("backups-damaged")?, &cluster.nodes()[0]);
    let numbers: Vec<_> = (0..50_000).map(|it: u32| it.to_string()).collect();
    node.client()?.run(&format!("INSERT INTO app.t (k, v) VALUES (2, '{}')", numbers.concat()))?;
    let [first, second] = ["first", "second"].map(|name| url_of(&home.path().join(name)));
    cluster.command(0, &["backup", "--to", &first])?;
    damage::flip_in_largest_table(&node.data_dir())?;
    let failed = run_on(node.address(), &["backup", "--to", &second])?;
    ensure!(failed.status.code() == Some(1) && failed.stderr.contains("checksum"), "{failed:?}");
    ensure!(!home.path().join("second/backups").exists());
    Advice::find(&failed.stderr, "repair")?.follow()?;
    settle("a backup of the repaired store", || cluster.command(0, &["backup", "--to", &second]))?;
    cluster.expect_rows("SELECT v FROM app.t", [numbers.concat()])?;
    cluster.finish()
}
