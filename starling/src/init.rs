//! Runs the `.cql` files of `node.init_dir` on a new data directory.
//!
//! Each file runs in a `starling shell` process of its own, so it can use the shell's commands and
//! paths relative to its directory. The shell starts at ONE, as cqlsh does, because the node is
//! alone and a keyspace may ask for several replicas.
//!
//! The file [`MARK`] is written before the store is created. It is empty until the first file
//! starts, then lists the started files, and is removed after the last one.
//!
//! Invariant: a directory whose mark names a file never serves, with or without `node.init_dir`.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::os::unix::process::CommandExt as _;
use std::path::{self, Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use server::config::Config;
use server::node::InitPort;
use server::store::directory::{DataDirectory, Directory as _};

/// The name of the mark in the data directory.
const MARK: &str = "initializing";

/// How often the node checks whether a shell has exited.
const EXIT_POLL: Duration = Duration::from_millis(5);

/// The files that a new node has yet to run. All paths that a shell gets are absolute.
#[derive(Debug)]
pub(crate) struct InitFiles {
    directory: PathBuf,
    files: Vec<PathBuf>,
    data_dir: PathBuf,
    secret_file: Option<PathBuf>,
}

impl InitFiles {
    /// Marks a new data directory and returns its files. Fails if an earlier run has not finished.
    pub(crate) fn prepare(config: &Config) -> Result<Option<Self>> {
        let data_dir = &config.node.data_dir;
        let is_configured = !config.node.init_dir.as_os_str().is_empty();
        if !is_configured && !data_dir.join(MARK).exists() {
            return Ok(None);
        }
        let locked = DataDirectory::lock(data_dir)?;
        let mark = locked.read(MARK)?;
        let started = String::from_utf8_lossy(mark.as_deref().unwrap_or_default());
        ensure!(
            started.is_empty(),
            "{} is half initialized, because {} failed or was interrupted: start with an empty \
             data directory or volume",
            data_dir.display(),
            started.lines().last().unwrap_or_default()
        );
        if !is_configured {
            // Clients may write from now on, so the directory is no longer new.
            remove_mark(data_dir)?;
            return Ok(None);
        }
        if mark.is_none() && locked.has_store()? {
            tracing::info!("the data directory is not new: skipping the files of node.init_dir");
            return Ok(None);
        }
        let directory = path::absolute(&config.node.init_dir)?;
        let files = list(&directory).context("node.init_dir")?;
        let secret_file = config.has_secret().then(|| path::absolute(&config.security.secret_file));
        let secret_file = secret_file.transpose()?;
        locked.replace(MARK, b"")?;
        Ok(Some(Self { directory, files, data_dir: data_dir.clone(), secret_file }))
    }

    /// Runs the files up to the first error. After the last one, the node opens its CQL port.
    pub(crate) async fn run(&self, port: InitPort) -> Result<()> {
        for file in &self.files {
            self.run_file(file, port.address).await.with_context(|| {
                format!(
                    "{} has failed; fix it, and start with an empty data directory or volume",
                    file.display()
                )
            })?;
        }
        // The check fails if the last file has changed the password of `admin`.
        if let Err(error) = self.warn_of_quorums(port.address).await {
            tracing::info!("cannot check the replication factors: {error:#}");
        }
        remove_mark(&self.data_dir)?;
        // An error means that the node is stopping.
        _ = port.done.send(());
        Ok(())
    }

    async fn run_file(&self, file: &Path, node: SocketAddr) -> Result<()> {
        // A crash while the mark is rewritten could leave it empty, so the name is appended.
        let mut mark = File::options().append(true).open(self.data_dir.join(MARK))?;
        writeln!(mark, "{}", file.display())?;
        mark.sync_all()?;
        tracing::info!("running {}", file.display());
        let mut shell = self.shell(node);
        // A shell whose output pipe is closed would skip the rest of its file without an error.
        shell.arg("--file").arg(file).stdout(Stdio::null());
        run_shell(shell).await
    }

    /// Warns of each keyspace with several replicas, because its quorum needs a second node.
    async fn warn_of_quorums(&self, node: SocketAddr) -> Result<()> {
        let select = "SELECT keyspace_name, replication FROM system_schema.keyspaces";
        let (reader, writer) = io::pipe()?;
        // The shell would block on a full pipe.
        let rows = tokio::task::spawn_blocking(|| io::read_to_string(reader));
        let mut shell = self.shell(node);
        shell.args(["--format", "csv", "--execute", select]).stdout(writer).stderr(Stdio::null());
        run_shell(shell).await?;
        for (keyspace, replication) in rows.await??.lines().filter_map(|row| row.split_once(',')) {
            // The map's text has a factor for the cluster, or one for each data center.
            let values = replication.split(": '").filter_map(|rest| rest.split_once('\''));
            let replicas: u32 = values.filter_map(|(value, _)| value.parse::<u32>().ok()).sum();
            if replicas > 1 {
                tracing::warn!(
                    "keyspace {keyspace} has {replicas} replicas, but the cluster has one node: \
                     QUORUM and IF will fail there; use ONE, or a replication factor of 1"
                );
            }
        }
        Ok(())
    }

    fn shell(&self, node: SocketAddr) -> Command {
        let mut command = Command::new("/proc/self/exe");
        command.arg0("starling").args(["shell", &node.to_string(), "--consistency", "ONE"]);
        if let Some(secret_file) = &self.secret_file {
            command.arg("--secret-file").arg(secret_file);
        }
        // These variables describe the user's login at some other cluster.
        command.env_remove("STARLING_USER").env_remove("STARLING_CA");
        command.current_dir(&self.directory).stdin(Stdio::null());
        command
    }
}

async fn run_shell(mut command: Command) -> Result<()> {
    let mut shell = ShellProcess(command.spawn().context("cannot start a shell")?);
    loop {
        if let Some(status) = shell.0.try_wait()? {
            ensure!(status.success(), "the shell ended with {status}");
            return Ok(());
        }
        tokio::time::sleep(EXIT_POLL).await;
    }
}

/// A shell that is killed when the node stops.
struct ShellProcess(Child);

impl Drop for ShellProcess {
    fn drop(&mut self) {
        _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// Returns the `.cql` files by name, without the hidden ones that editors and macOS leave.
fn list(directory: &Path) -> Result<Vec<PathBuf>> {
    let unreadable = |path: &Path| format!("cannot read {}", path.display());
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).with_context(|| unreadable(directory))? {
        let entry = entry?;
        let path = entry.path();
        let is_hidden = entry.file_name().as_encoded_bytes().starts_with(b".");
        if !is_hidden && path.extension().is_some_and(|it| it.eq_ignore_ascii_case("cql")) {
            // At this point an error does not cost the data directory.
            File::open(&path).with_context(|| unreadable(&path))?;
            files.push(path);
        }
    }
    // Docker mounts an empty directory if the path on the host is misspelled.
    ensure!(!files.is_empty(), "{} has no .cql files", directory.display());
    files.sort();
    Ok(files)
}

fn remove_mark(data_dir: &Path) -> Result<()> {
    let mark = data_dir.join(MARK);
    let removed = fs::remove_file(&mark).and_then(|()| File::open(data_dir)?.sync_all());
    removed.with_context(|| format!("cannot remove {}", mark.display()))
}
