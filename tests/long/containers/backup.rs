//! A backup leaves one container and is restored into another, although the image has no `tar`.

use std::fs::File;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use harness::cluster::settle;
use harness::compose::{Compose, IMAGE};
use harness::place;

use super::require_engine;

/// The id of a container, which is removed on drop.
pub(super) struct Container(pub(super) String);

impl Container {
    /// Starts a single node that is read-only and has no network.
    fn start() -> Result<Self> {
        let options = "run --detach --rm --read-only --network none --env \
                       STARLING_LISTEN__ADDRESS=127.0.0.1 --env STARLING_PORT=tcp://10.0.0.1:9042";
        let mut run = Command::new("docker");
        run.args(options.split(' '));
        run.args(place::LONG_TIMEOUTS.map(|(name, value)| format!("--env={name}={value}")))
            .arg(IMAGE);
        let container = Self(output(&mut run)?.trim().to_owned());
        settle("a container to be ready", || output(&mut container.exec(&["status", "--ready"])))?;
        Ok(container)
    }

    fn exec(&self, words: &[&str]) -> Command {
        let mut exec = Command::new("docker");
        exec.args(["exec", "-i", &self.0, "/starling"]).args(words).stdin(Stdio::null());
        exec
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        if let Err(error) = output(Command::new("docker").args(["rm", "-fv", &self.0])) {
            eprintln!("a container may be left: {error:#}");
        }
    }
}

pub(super) fn output(command: &mut Command) -> Result<String> {
    let output = command.output()?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

#[test]
fn a_backup_leaves_one_container_and_is_restored_into_another() -> Result<()> {
    require_engine()?;
    let _image = Compose::new("backup")?;
    let (source, target) = (Container::start()?, Container::start()?);
    let statements = "CREATE KEYSPACE app WITH replication = \
         {'class': 'SimpleStrategy', 'replication_factor': 1}; \
         CREATE TABLE app.t (k int PRIMARY KEY, v text); \
         INSERT INTO app.t (k, v) VALUES (1, 'kept')";
    output(&mut source.exec(&["shell", "-e", statements]))?;

    let mut backup = source.exec(&["backup", "-"]).stdout(Stdio::piped()).spawn()?;
    output(target.exec(&["restore", "-"]).stdin(backup.stdout.take().context("a pipe")?))?;
    ensure!(backup.wait()?.success(), "the backup failed");

    let home = place::scratch("container-backup")?;
    let archive = home.path().join("monday.tar");
    output(&mut source.exec(&["backup", "/data/monday"]))?;
    let list = || output(&mut source.exec(&["backup", "--list"]));
    ensure!(list()?.contains("/data/monday"), "{}", list()?);
    output(source.exec(&["backup", "--fetch", "/data/monday"]).stdout(File::create(&archive)?))?;
    output(&mut source.exec(&["backup", "--delete", "/data/monday"]))?;
    ensure!(!list()?.contains("/data/monday"), "{}", list()?);
    output(target.exec(&["restore", "-", "--into", "monday"]).stdin(File::open(&archive)?))?;

    let select = "SELECT v FROM app.t; SELECT v FROM monday.t";
    let rows = output(&mut target.exec(&["shell", "--format", "json", "-e", select]))?;
    assert_eq!(rows.lines().collect::<Vec<_>>(), [r#"{"v":"kept"}"#; 2]);
    Ok(())
}
