//! Random writes, backups, kills, retention, damage, verification and restores, against a model.
//!
//! A command that exits with status 0 must have done what it said, and one that meets no damage must
//! succeed. `SEED` repeats the choices of a run, and `BACKUP_ROUNDS` makes it longer.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::commands::command_on;
use harness::wait::Outcome;
use harness::{Cluster, Consistency, TestRng, place, wait};
use serde_json::Value;

use super::LIMIT;

/// Each table is named after its conflict mode.
const MODES: [&str; 3] = ["siblings", "merge", "lww"];

/// The value for each table and key.
type Rows = BTreeMap<(&'static str, usize), usize>;

type Step = fn(&mut Model) -> Result<()>;

/// A round takes these steps in random order, with writes between them.
const STEPS: [Step; 10] = [
    Model::back_up,
    Model::back_up,
    Model::kill_backup,
    Model::delete_older,
    Model::damage,
    Model::damage,
    Model::verify,
    Model::restore,
    Model::restore,
    Model::kill_restore,
];

struct Model {
    cluster: Cluster,
    home: PathBuf,
    random: TestRng,
    rows: Rows,
    /// Oldest first.
    backups: Vec<Backup>,
    /// The right content of each object that was ever damaged.
    originals: BTreeMap<PathBuf, Vec<u8>>,
    /// The objects that `--verify` has named since they were last damaged.
    reported: BTreeSet<PathBuf>,
}

#[derive(Clone)]
struct Backup {
    name: String,
    rows: Rows,
    /// The objects of each part.
    parts: Vec<Vec<PathBuf>>,
}

#[test]
fn every_command_that_succeeds_has_done_what_it_said() -> Result<()> {
    let (home, random) =
        (place::scratch("backup-model")?, TestRng::asked_for("SEED", "the steps")?);
    let cluster = Cluster::builder("backup-model").start_app(&[])?;
    for mode in MODES {
        let table = format!("app.t_{mode} (k int PRIMARY KEY, v int)");
        cluster.define(&[&format!("CREATE TABLE {table} WITH conflict = '{mode}'")])?;
    }
    let (rows, backups, originals, reported) = Default::default();
    let mut model =
        Model { cluster, home: home.path().into(), random, rows, backups, originals, reported };
    model.write()?;
    model.back_up()?;
    for _ in 0..wait::count_of("BACKUP_ROUNDS", 4)? {
        let mut steps = STEPS.to_vec();
        while !steps.is_empty() {
            model.write()?;
            steps.swap_remove(model.random.below(steps.len()))(&mut model)?;
        }
    }
    model.expect_rows("app", &model.rows)?;
    model.cluster.finish()
}

impl Model {
    /// Writes at ALL, so that any one part of a backup has all rows.
    fn write(&mut self) -> Result<()> {
        let mut client = self.random.of_these(self.cluster.nodes()).client()?;
        for mode in MODES.repeat(3) {
            let (k, v) = (self.random.below(20), self.random.below(1_000));
            client.run_at(&format!("DELETE FROM app.t_{mode} WHERE k = {k}"), Consistency::All)?;
            self.rows.remove(&(mode, k));
            if self.random.below(3) > 0 {
                let insert = format!("INSERT INTO app.t_{mode} (k, v) VALUES ({k}, {v})");
                client.run_at(&insert, Consistency::All)?;
                self.rows.insert((mode, k), v);
            }
        }
        Ok(())
    }

    fn back_up(&mut self) -> Result<()> {
        let keep = 1 + self.random.below(5);
        let outcome = self.run(&format!("backup --to URL --keep {keep}"))?;
        ensure!(self.follow_listing(keep)?, "no backup was added: {outcome:?}");
        self.expect_pruned(keep, &outcome)?;
        let mut objects = self.newest().parts.iter().flatten();
        let reused = objects.find(|it| self.reported.contains(*it) && self.is_damaged(it));
        ensure!(reused.is_none(), "the backup uses {reused:?}, which is known to be damaged");
        Ok(())
    }

    fn kill_backup(&mut self) -> Result<()> {
        let mut backup = self.command("backup --to URL --keep 3")?.stderr(Stdio::null()).spawn()?;
        thread::sleep(Duration::from_millis(self.random.below(250) as u64));
        self.cluster.kill_all()?;
        backup.kill()?;
        let has_succeeded = backup.wait()?.success();
        self.cluster.bring_up_all()?;
        self.expire_locks()?;
        ensure!(self.follow_listing(3)? || !has_succeeded, "no backup was added");
        Ok(())
    }

    fn delete_older(&mut self) -> Result<()> {
        let keep = 1 + self.random.below(3);
        let outcome = self.run(&format!("backup --to URL --delete --keep {keep}"))?;
        ensure!(!self.follow_listing(keep)?, "a backup was added");
        self.expect_pruned(keep, &outcome)
    }

    fn damage(&mut self) -> Result<()> {
        let objects = self.random.of_these(&self.backups).parts.concat();
        let is_intact =
            |it: &PathBuf| !self.is_damaged(it) && it.metadata().is_ok_and(|it| it.len() > 0);
        let intact: Vec<_> = objects.into_iter().filter(is_intact).collect();
        let path = self.random.of_these(&intact);
        let mut content = fs::read(path)?;
        self.originals.insert(path.clone(), content.clone());
        self.reported.remove(path);
        let (at, kind) = (self.random.below(content.len()), self.random.below(4));
        eprintln!("damage of kind {kind} to {}", path.display());
        match kind {
            0 => return Ok(fs::remove_file(path)?),
            1 => content.truncate(at),
            _ => content[at] ^= 1,
        }
        Ok(fs::write(path, content)?)
    }

    fn verify(&mut self) -> Result<()> {
        let outcome = self.run("backup --to URL --verify")?;
        let is_intact = |backup: &Backup| self.damaged_parts(backup) == 0;
        assert_eq!(outcome.status.success(), self.backups.iter().all(is_intact), "{outcome:?}");
        for backup in &self.backups {
            assert_eq!(outcome.stdout.contains(&backup.name), is_intact(backup), "{outcome:?}");
        }
        let is_named = |path: &&PathBuf| outcome.stderr.contains(&*path.to_string_lossy());
        self.reported.extend(self.originals.keys().filter(is_named).cloned());
        Ok(())
    }

    /// Restores into a new keyspace, whatever progress file an earlier restore has left.
    fn restore(&mut self) -> Result<()> {
        self.cluster.define(&["DROP KEYSPACE IF EXISTS copy"])?;
        let backup = self.random.of_these(&self.backups).clone();
        self.finish_restore(&backup)?;
        // A restore into the live tables changes nothing, and says so.
        let outcome = self.run(&format!("restore URL {} --keyspace app", backup.name))?;
        ensure!(!outcome.status.success() || outcome.stderr.contains("--into"), "{outcome:?}");
        self.expect_rows("app", &self.rows)
    }

    /// Kills a restore at its first table. It is then either continued or abandoned.
    fn kill_restore(&mut self) -> Result<()> {
        self.cluster.define(&["DROP KEYSPACE IF EXISTS copy"])?;
        let progress = || fs::read(self.home.join("restored-app-into-copy.json")).ok();
        let (before, begun) = (progress(), wait::now());
        let mut restore =
            self.command("restore URL --keyspace app --into copy --accept-missing")?;
        let mut restore = restore.stderr(Stdio::null()).spawn()?;
        while progress() == before && restore.try_wait()?.is_none() && begun.elapsed() < LIMIT {
            thread::sleep(Duration::from_millis(1));
        }
        restore.kill()?;
        restore.wait()?;
        self.expire_locks()?;
        // A restore that has ended before the kill could be repeated only with `--merge`.
        let is_continued = self.random.below(2) == 0 && progress().is_some();
        if is_continued { self.finish_restore(self.newest()) } else { Ok(()) }
    }

    fn finish_restore(&self, backup: &Backup) -> Result<()> {
        let name = if backup.name == self.newest().name { "" } else { &backup.name };
        let line = format!("restore --from URL {name} --keyspace app --into copy");
        let (outcome, damaged) = (self.run(&line)?, self.damaged_parts(backup));
        if !outcome.status.success() {
            ensure!(damaged > 0, "{outcome:?}");
            let outcome = self.run(&format!("{line} --accept-missing"))?;
            ensure!(outcome.stderr.contains("is left out"), "{outcome:?}");
            if !outcome.status.success() {
                ensure!(damaged == backup.parts.len(), "{outcome:?}");
                return Ok(());
            }
        }
        self.expect_rows("copy", &backup.rows)
    }

    fn expect_rows(&self, keyspace: &str, rows: &Rows) -> Result<()> {
        let mut client = self.cluster.nodes()[0].client()?;
        for mode in MODES {
            let select = format!("SELECT k, v FROM {keyspace}.t_{mode}");
            let found = client.rows_at(&select, Consistency::Quorum)?.sorted()?;
            let own = rows.iter().filter(|((table, _), _)| *table == mode);
            let expected: BTreeSet<_> = own.map(|((_, k), v)| format!("{k} | {v}")).collect();
            assert_eq!(found, Vec::from_iter(expected), "{select}");
        }
        Ok(())
    }

    /// Checks that only damage has kept `--keep` from its work, and that the command has said so.
    fn expect_pruned(&self, keep: usize, outcome: &Outcome) -> Result<()> {
        let is_done = outcome.status.success() && self.backups.len() <= keep;
        let is_reported = !outcome.status.success() || outcome.stderr.contains("warning");
        let has_damage = self.backups.iter().any(|it| self.damaged_parts(it) > 0);
        ensure!(is_done || (is_reported && has_damage), "{outcome:?}");
        Ok(())
    }

    /// Updates the backups, of which the newest `keep` must be listed. Returns whether one is new.
    fn follow_listing(&mut self, keep: usize) -> Result<bool> {
        let listing: Value =
            serde_json::from_str(&self.run("backup --to URL --list --json")?.stdout)?;
        let (listed, count) =
            (listing["backups"].as_array().context("no list")?, self.backups.len());
        for record in listed {
            let name = record["name"].as_str().context("no name")?.to_owned();
            if self.backups.iter().all(|it| it.name != name) {
                let parts = record["parts"].as_array().context("no parts")?.iter();
                let parts = parts.map(|it| self.objects_of(it)).collect::<Result<_>>()?;
                self.backups.push(Backup { name, rows: self.rows.clone(), parts });
            }
        }
        let is_new = self.backups.len() > count;
        let is_listed = |backup: &Backup| listed.iter().any(|it| it["name"] == backup.name);
        ensure!(self.backups.iter().rev().take(keep).all(is_listed), "too few are left: {listing}");
        self.backups.retain(is_listed);
        Ok(is_new)
    }

    /// Returns the index of a new part, and the objects that it names.
    fn objects_of(&self, part: &Value) -> Result<Vec<PathBuf>> {
        let folder = self.home.join("store/nodes").join(part["host"].as_str().context("no host")?);
        let path =
            |object: &Value| anyhow::Ok(folder.join(object["name"].as_str().context("no name")?));
        let index: Value = serde_json::from_slice(&fs::read(path(&part["index"])?)?)?;
        let files = index["files"].as_array().context("no files")?;
        files.iter().map(|file| &file["object"]).chain([&part["index"]]).map(path).collect()
    }

    fn is_damaged(&self, object: &Path) -> bool {
        self.originals
            .get(object)
            .is_some_and(|right| !fs::read(object).is_ok_and(|it| it == *right))
    }

    fn damaged_parts(&self, backup: &Backup) -> usize {
        backup.parts.iter().filter(|part| part.iter().any(|it| self.is_damaged(it))).count()
    }

    fn newest(&self) -> &Backup {
        self.backups.last().expect("the newest backup is never deleted")
    }

    /// Ages the locks of killed commands, which would take minutes to expire.
    fn expire_locks(&self) -> Result<()> {
        for lock in fs::read_dir(self.home.join("store/locks")).into_iter().flatten() {
            let lock = fs::File::open(lock?.path())?;
            lock.set_modified(lock.metadata()?.modified()? - Duration::from_hours(1))?;
        }
        Ok(())
    }

    fn command(&self, line: &str) -> Result<Command> {
        eprintln!("starling {line}");
        let line = line.replace("URL", &format!("file://{}/store", self.home.display()));
        let words: Vec<_> = line.split_whitespace().collect();
        let mut command = command_on(self.cluster.addresses()[0], &words)?;
        command.current_dir(&self.home);
        Ok(command)
    }

    fn run(&self, line: &str) -> Result<Outcome> {
        wait::run(&mut self.command(line)?, LIMIT).inspect(|outcome| eprint!("{}", outcome.stderr))
    }
}
