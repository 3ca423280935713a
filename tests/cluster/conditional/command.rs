//! `starling lock`: exit statuses, renewal, signals, and the loss of a lease.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::wait::{self, Outcome};
use harness::{Cluster, Process, place};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

const LIMIT: Duration = Duration::from_mins(1);

/// Writes the id of a grandchild, and waits for it. It ends by itself if the test fails.
const SLEEP: &str = "sleep 60 & echo $! >pid.new; mv pid.new pid; wait";

#[test]
fn the_command_gets_a_rising_token_and_its_exit_status_is_passed_on() -> Result<()> {
    let cluster = Cluster::builder("lock-command").nodes(1).secured().start()?;
    let secret = cluster.secret_file().display().to_string();
    let user = User::new(&cluster, &["--secret-file", &secret])?;
    let first = user.run("", "echo $STARLING_TOKEN")?;
    let second = user.run("--wait 0s", "echo $STARLING_TOKEN; exit 7")?;
    assert_eq!([first.status.code(), second.status.code()], [Some(0), Some(7)], "{first:?}");
    let token = |outcome: &Outcome| outcome.stdout.trim().parse::<i64>();
    ensure!(token(&first)? < token(&second)? && second.stderr.is_empty(), "{second:?}");

    for (options, script, status, message) in [
        ("--wait 0s", "kill -KILL $$", 137, ""),
        ("--ttl 1s", "true", 2, "invalid TTL 1s"),
        ("--table locks", "true", 2, "write keyspace.table"),
        ("--table nosuch.locks", "true", 1, "nosuch"),
    ] {
        let outcome = user.run(options, script)?;
        let is_right = outcome.status.code() == Some(status) && outcome.stderr.contains(message);
        ensure!(is_right, "{options}: {outcome:?}");
    }
    let missing = wait::run(user.command("--wait 0s")?.arg("./nosuch"), LIMIT)?;
    ensure!(missing.status.code() == Some(127) && missing.stderr.contains("nosuch"), "{missing:?}");
    ensure!(user.run("--wait 0s", "true")?.status.success(), "the lock was not released");

    // A role needs no permission to create the table once it exists.
    cluster.define(&[
        "CREATE USER u WITH PASSWORD 'p'",
        "GRANT SELECT ON starling_locks.locks TO u",
        "GRANT MODIFY ON starling_locks.locks TO u",
    ])?;
    for (options, expected) in [("", "p\n"), ("--withhold-password", "unset\n")] {
        let mut command = User::new(&cluster, &["-u", "u"])?.command(options)?;
        command.args(["sh", "-c", "echo ${STARLING_PASSWORD-unset}"]).current_dir("/");
        let outcome = wait::run(command.env("STARLING_PASSWORD", "p"), LIMIT)?;
        ensure!(outcome.status.success() && outcome.stdout == expected, "{outcome:?}");
    }
    cluster.finish()
}

#[test]
fn the_lock_is_held_until_a_signal_or_the_loss_of_the_lease_ends_the_command() -> Result<()> {
    let mut cluster = Cluster::builder("lock-signals").nodes(1).start()?;
    let user = User::new(&cluster, &[])?;

    // The lease is renewed for longer than its TTL.
    let mut holder = user.start(&format!("trap 'exit 9' TERM; {SLEEP}"))?;
    let refused = user.run("--wait 7s", "echo ran")?;
    ensure!(refused.status.code() == Some(75) && refused.stdout.is_empty(), "{refused:?}");
    for words in ["waiting for", "another client holds the lock:"] {
        let names_holder = format!("{words} process {} on 127.", holder.process.id());
        ensure!(refused.stderr.matches(&names_holder).count() == 1, "{refused:?}");
    }
    kill_process(Pid::from_child(&holder.process), Signal::TERM)?;
    assert_eq!(holder.finish()?, (Some(9), String::new()));
    ensure!(user.run("--wait 0s", "true")?.status.success(), "the lock was not released");

    // An operator frees the lock. The command ignores SIGTERM.
    let mut holder = user.start(&format!("trap '' TERM; {SLEEP}"))?;
    let free = "UPDATE starling_locks.locks SET owner = null WHERE name = 'job' IF EXISTS";
    cluster.node(0).client()?.run(free)?;
    let (status, stderr) = holder.finish()?;
    ensure!(status == Some(76) && stderr.contains("the lease was lost"), "{status:?}: {stderr}");

    // With a terminal, the command has no process group of its own.
    let terminal = File::options().read(true).write(true).open("/dev/ptmx")?;
    let mut holder = user.start_with(terminal.into(), SLEEP)?;
    cluster.node(0).client()?.run(free)?;
    assert_eq!(holder.finish()?.0, Some(76));

    // The cluster stops responding.
    let mut holder = user.start(SLEEP)?;
    cluster.node(0).pause()?;
    let (status, stderr) = holder.finish()?;
    cluster.node(0).resume()?;
    ensure!(status == Some(76) && stderr.contains("renewed"), "{status:?}: {stderr}");
    cluster.finish()
}

/// Runs `starling lock job` in a directory of its own.
struct User {
    options: Vec<String>,
    home: TempDir,
}

/// A `starling lock` process whose command has started.
struct Holder<'a> {
    process: Process,
    home: &'a Path,
}

impl User {
    fn new(cluster: &Cluster, options: &[&str]) -> Result<Self> {
        let host = ["--host".to_owned(), cluster.addresses()[0].to_string()];
        let options = options.iter().map(|it| (*it).to_owned()).chain(host).collect();
        Ok(Self { options, home: place::scratch("lock-user")? })
    }

    fn command(&self, options: &str) -> Result<Command> {
        let mut command = Command::new(place::binary()?);
        command.args(["lock", "job"]).args(&self.options).args(options.split_whitespace());
        command.arg("--").current_dir(self.home.path());
        Ok(command)
    }

    fn run(&self, options: &str, script: &str) -> Result<Outcome> {
        wait::run(self.command(options)?.args(["sh", "-c", script]), LIMIT)
    }

    /// Starts a script that ends with [`SLEEP`], under a lease of six seconds.
    fn start(&self, script: &str) -> Result<Holder<'_>> {
        self.start_with(Stdio::null(), script)
    }

    fn start_with(&self, stdin: Stdio, script: &str) -> Result<Holder<'_>> {
        let home = self.home.path();
        let mut command = self.command("--ttl 6s")?;
        command.args(["sh", "-c", script]).stdin(stdin).stdout(Stdio::null());
        let process = command.stderr(File::create(home.join("stderr"))?).spawn()?;
        let holder = Holder { process: Process(process), home };
        wait::until_true("the command to start", LIMIT, || Ok(home.join("pid").exists()))?;
        Ok(holder)
    }
}

impl Holder<'_> {
    /// Waits until the process and its grandchild have ended. Returns the status and the messages.
    fn finish(&mut self) -> Result<(Option<i32>, String)> {
        let limit = Duration::from_secs(20);
        let status = self.process.wait_end(limit)?;
        let pid = self.home.join("pid");
        let stat = format!("/proc/{}/stat", fs::read_to_string(&pid)?.trim());
        fs::remove_file(pid)?;
        let is_running = || fs::read_to_string(&stat).is_ok_and(|stat| !stat.contains(") Z "));
        wait::until_true("the grandchild to end", limit, || Ok(!is_running()))?;
        Ok((status.code(), fs::read_to_string(self.home.join("stderr"))?))
    }
}
