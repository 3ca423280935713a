//! One `starling serve` process with its data directory, its log and an optional power-cut disk.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use uuid::Uuid;

use crate::sickness::SicknessControl;
use crate::transient::forbid_retry;
use crate::{Client, Consistency, PowerDisk, Tear, TestRng, TestSecret, admin, log, place, wait};

/// Shutdown timeout. SIGTERM stops a node within 10 s; a busy machine gets three times that.
const STOP_LIMIT: Duration = Duration::from_secs(30);

/// How a node is run.
#[derive(Debug)]
pub(super) struct Plan {
    pub binary: PathBuf,
    pub prefix: Vec<String>,
    pub address: IpAddr,
    pub home: PathBuf,
    pub seeds: Vec<String>,
    pub settings: Vec<String>,
    pub has_long_timeouts: bool,
    /// Each start offers the node another host id, which only an empty data directory takes.
    pub host_ids: TestRng,
}

/// One node: its process, if it is running, and the state that outlives the process.
#[derive(Debug)]
pub struct Node {
    plan: Plan,
    process: Option<Child>,
    disk: Option<PowerDisk>,
    sickness: Option<SicknessControl>,
    secret: Option<TestSecret>,
}

impl Node {
    pub(super) fn new(plan: Plan) -> Result<Self> {
        fs::create_dir_all(&plan.home)?;
        Ok(Self { plan, process: None, disk: None, sickness: None, secret: None })
    }

    /// Puts the data directory on a dedicated disk whose power can be cut.
    pub(super) fn take_disk(&mut self, chance: TestRng) -> Result<()> {
        self.disk = Some(PowerDisk::mount(&self.data_dir(), chance)?);
        Ok(())
    }

    /// Prepares the node for a [`crate::sickness::Sickness`].
    pub(super) fn allow_sickness(&mut self, may_be_full: bool) -> Result<()> {
        let (mut control, command) = SicknessControl::new(&self.plan.home)?;
        if may_be_full {
            control.mount_disk(&self.log_path())?;
        }
        self.plan.prefix.extend(command);
        self.sickness = Some(control);
        Ok(())
    }

    pub(crate) fn sickness(&self) -> Result<&SicknessControl> {
        self.sickness.as_ref().context("the cluster was built without sickness")
    }

    /// Unmounts the node's own disk and discards its contents.
    pub(super) fn drop_disk(&mut self) {
        self.disk = None;
        self.sickness = None;
    }

    /// The address that the node listens on.
    pub fn address(&self) -> IpAddr {
        self.plan.address
    }

    /// Returns the data directory.
    pub fn data_dir(&self) -> PathBuf {
        self.plan.home.join("data")
    }

    /// Returns the file that collects the node's stdout and stderr over all its starts.
    pub fn log_path(&self) -> PathBuf {
        self.plan.home.join("log")
    }

    /// Everything the node has logged.
    pub fn log(&self) -> Result<String> {
        let path = self.log_path();
        if !path.exists() {
            return Ok(String::new());
        }
        let bytes = fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    /// Waits until the node has logged `text`.
    pub fn wait_logged(&self, text: &str) -> Result<()> {
        let what = format!("{} to log {text:?}", self.plan.address);
        wait::until_true(&what, super::READY_LIMIT, || Ok(self.log()?.contains(text)))
    }

    /// Whether the node has been started and not stopped since.
    pub fn is_running(&self) -> bool {
        self.process.is_some()
    }

    /// The id of the process.
    pub fn process_id(&self) -> Result<u32> {
        Ok(self.process.as_ref().context("the node is not running")?.id())
    }

    /// Replaces one of this node's seed addresses, from its next start on.
    pub fn replace_seed(&mut self, index: usize, seed: &str) {
        seed.clone_into(&mut self.plan.seeds[index]);
    }

    /// Gives a stopped node another address.
    pub fn replace_address(&mut self, address: IpAddr) {
        self.plan.address = address;
    }

    /// Adds a setting, from this node's next start on.
    pub fn set(&mut self, setting: &str) {
        self.plan.settings.push(setting.to_owned());
    }

    /// Removes the setting `section.key`, from this node's next start on.
    pub fn unset(&mut self, key: &str) {
        self.plan.settings.retain(|setting| !setting.starts_with(&format!("{key}=")));
    }

    /// Gives the node a secret file, from its next start on. [`Self::client`] then logs in as
    /// `admin` if the node asks for it.
    pub fn use_secret(&mut self, secret: &TestSecret) {
        self.set(&format!("security.secret_file={}", secret.file().display()));
        self.secret = Some(secret.clone());
    }

    /// Replaces this node's binary, from its next start on.
    pub fn replace_program(&mut self, program: PathBuf) {
        self.plan.binary = program;
    }

    /// Starts the process without waiting for readiness.
    pub fn start(&mut self) -> Result<()> {
        ensure!(self.process.is_none(), "{} is already running", self.plan.address);
        let log = File::options().append(true).create(true).open(self.log_path())?;
        let mut command = self.command();
        // Releases and the shipped program reject the section `testing`.
        if place::built().is_ok_and(|built| built == self.plan.binary) {
            let host_id = Uuid::from_slice(&self.plan.host_ids.bytes(16))?;
            command.env("STARLING_TESTING__HOST_ID", host_id.to_string());
        }
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let child = command.spawn().with_context(|| format!("cannot start {command:?}"))?;
        self.process = Some(child);
        Ok(())
    }

    /// Kills the process with SIGKILL and waits for it to exit.
    pub fn kill(&mut self) -> Result<()> {
        self.send_kill()?;
        self.reap()
    }

    /// Cuts the disk's power and kills the process, if it is running, at the same instant. Does not
    /// wait for the exit.
    pub fn lose_power(&mut self, tear: Tear) -> Result<()> {
        let process = self.process.as_mut();
        let kill = || process.map_or(Ok(()), |process| Ok(process.kill()?));
        self.disk.as_mut().context("no power disk")?.cut(tear, kill)
    }

    /// Waits for the process to exit, then restores the disk's power.
    pub fn restore_power(&mut self) -> Result<()> {
        self.reap()?;
        self.disk.as_mut().context("no power disk")?.restore()
    }

    /// The disk of the data directory.
    pub fn disk(&self) -> Result<&PowerDisk> {
        self.disk.as_ref().context("no power disk")
    }

    /// Sends SIGTERM and requires a clean exit.
    pub fn stop(&mut self) -> Result<()> {
        self.signal("TERM")?;
        let status = self.wait_end(STOP_LIMIT)?;
        ensure!(status.success(), "{} answered SIGTERM with {status}", self.plan.address);
        Ok(())
    }

    /// Pauses the process with SIGSTOP, and waits until all its threads have stopped.
    pub fn pause(&self) -> Result<()> {
        self.signal("STOP")?;
        let threads = format!("/proc/{}/task", self.process_id()?);
        wait::until_ok("the node to pause", STOP_LIMIT, || {
            fs::read_dir(&threads)?.try_for_each(|thread| {
                ensure!(fs::read_to_string(thread?.path().join("status"))?.contains("(stopped)"));
                Ok(())
            })
        })
    }

    /// Lets a paused process continue.
    pub fn resume(&self) -> Result<()> {
        self.signal("CONT")
    }

    /// Copies the data directory of a node that is down, for [`Node::go_back`].
    pub fn back_up(&self) -> Result<()> {
        self.copy_to(&self.backup())
    }

    /// Copies the data directory of a node that is down or paused.
    pub fn copy_to(&self, target: &Path) -> Result<()> {
        let data = self.data_dir();
        let copied = Command::new("cp").arg("-a").arg(&data).arg(target).status()?;
        ensure!(copied.success(), "{} cannot be copied", data.display());
        Ok(())
    }

    /// Replaces the data directory of a stopped node with the copy from [`Node::back_up`].
    pub fn go_back(&self) -> Result<()> {
        self.empty()?;
        Ok(fs::rename(self.backup(), self.data_dir())?)
    }

    fn backup(&self) -> PathBuf {
        self.plan.home.join("backup")
    }

    /// Removes the data directory of a node that does not run.
    pub fn empty(&self) -> Result<()> {
        ensure!(self.process.is_none(), "{} is still running", self.plan.address);
        match fs::remove_dir_all(self.data_dir()) {
            // The directory of a power disk is a mount point, so only its contents are gone.
            Err(error) if self.disk.is_some() && error.kind() == ErrorKind::ResourceBusy => Ok(()),
            removed => Ok(removed?),
        }
    }

    /// Waits until the node is ready.
    pub fn wait_ready(&mut self, limit: Duration) -> Result<()> {
        let address = self.plan.address;
        wait::until_true(&format!("{address} to be ready"), limit, || {
            self.expect_alive()?;
            Ok(admin::is_ready(address))
        })
    }

    /// Waits until the node is unready for a reason that contains `text`, and returns that reason.
    pub fn wait_reason(&self, text: &str) -> Result<String> {
        super::settle(text, || {
            let (code, reason) = admin::readiness(self.plan.address)?;
            ensure!(code == 503 && reason.contains(text), "{code}: {reason}");
            Ok(reason)
        })
    }

    /// Waits until the process exits with status 1 and `reason` in the last `lines` of its log.
    pub fn expect_exit(&mut self, reason: &str, lines: usize) -> Result<()> {
        let status = self.wait_end(super::READY_LIMIT)?;
        let text = self.log()?;
        let tail = log::tail(&text, lines);
        ensure!(status.code() == Some(1) && tail.contains(reason), "{status}: {tail}");
        Ok(())
    }

    /// Waits until the process exits on its own.
    pub fn wait_end(&mut self, limit: Duration) -> Result<ExitStatus> {
        let address = self.plan.address;
        let child = self.process.as_mut().context("the node is not running")?;
        let status = wait::until(&format!("{address} to end"), limit, || Ok(child.try_wait()?))?;
        self.process = None;
        Ok(status)
    }

    /// A connection that has this node as its coordinator.
    pub fn client(&self) -> Result<Client> {
        let Some(secret) = &self.secret else { return Client::connect(self.plan.address) };
        Client::log_in(self.plan.address, "admin", &secret.read()?.current().admin_password())
    }

    /// Returns the schema version that the node reports to drivers.
    pub fn schema_version(&self) -> Result<Uuid> {
        let query = "SELECT schema_version FROM system.local WHERE key = 'local'";
        self.client()?.rows_at(query, Consistency::One)?.uuid(0, "schema_version")
    }

    /// Resident memory of the process, in bytes.
    pub fn resident_bytes(&self) -> Result<u64> {
        let path = format!("/proc/{}/status", self.process_id()?);
        let status = fs::read_to_string(&path)?;
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
        let kib = line.and_then(|line| line.trim().strip_suffix("kB"));
        let kib: u64 = kib.with_context(|| format!("{path} has no VmRSS"))?.trim().parse()?;
        Ok(kib * 1024)
    }

    pub(super) fn send_kill(&mut self) -> Result<()> {
        Ok(self.process.as_mut().context("the node is not running")?.kill()?)
    }

    pub(super) fn reap(&mut self) -> Result<()> {
        if let Some(mut child) = self.process.take() {
            child.wait()?;
        }
        Ok(())
    }

    /// Returns the status of a process that has ended without the test waiting for that.
    pub(super) fn exit_status(&mut self) -> Option<ExitStatus> {
        self.process.as_mut()?.try_wait().ok()?
    }

    /// Kills and reaps the process, logging any error. No process may outlive its test.
    pub(super) fn drop_process(&mut self) {
        if let Some(mut child) = self.process.take() {
            let ended = child.kill().and_then(|()| child.wait());
            if let Err(error) = ended {
                eprintln!("{} may still run: {error}", self.plan.address);
            }
        }
    }

    fn command(&self) -> Command {
        let plan = &self.plan;
        let mut words = plan.prefix.iter().map(Path::new).chain([plan.binary.as_path()]);
        let mut command = Command::new(words.next().expect("there is a binary"));
        command.args(words);
        command.arg("serve").arg("--data-dir").arg(self.data_dir());
        command.arg("--listen").arg(plan.address.to_string());
        for seed in &plan.seeds {
            command.arg("--seed").arg(seed);
        }
        // The first two releases have these sizes by default, and reject `store.background_jobs`.
        if place::binary().is_ok_and(|current| current == plan.binary) {
            command.args(place::STORE_SIZES.split(' '));
        }
        for setting in &plan.settings {
            command.arg("--set").arg(setting);
        }
        for (name, _) in std::env::vars() {
            if name.starts_with("STARLING_") || name == "RUST_LOG" {
                command.env_remove(name);
            }
        }
        if plan.has_long_timeouts {
            command.envs(place::LONG_TIMEOUTS);
        }
        command
    }

    /// Sends the process a signal, such as `INT`.
    pub fn signal(&self, name: &str) -> Result<()> {
        let id = self.process_id()?.to_string();
        let kill = ["-c", r#"kill -s "$0" "$1""#, name, &id];
        let status = Command::new("sh").args(kill).status()?;
        ensure!(status.success(), "cannot send SIG{name} to {id}");
        Ok(())
    }

    fn expect_alive(&mut self) -> Result<()> {
        let child = self.process.as_mut().context("the node is not running")?;
        if let Some(status) = child.try_wait()? {
            self.process = None;
            if status.code().is_none() {
                forbid_retry(format!("{} has ended with {status}", self.plan.address));
            }
            let log = self.log()?;
            bail!("{} ended with {status}:\n{}", self.plan.address, log::tail(&log, 20));
        }
        Ok(())
    }
}
