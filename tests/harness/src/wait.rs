//! Clocks and polling for tests. Every wait has a timeout, and its error says what it waited for.

use std::process::{Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, Error, Result, anyhow, bail, ensure};

/// The usual polling interval, and the longest.
const PAUSE: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(300);

/// The monotonic clock.
#[expect(clippy::disallowed_methods, reason = "tests watch real processes, so they read real time")]
pub fn now() -> Instant {
    Instant::now()
}

/// The wall clock, in microseconds since the Unix epoch.
#[expect(
    clippy::disallowed_methods,
    reason = "timestamps of real processes are near the real time"
)]
pub fn wall_us() -> i64 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    let since = since.expect("no test runs before 1970");
    i64::try_from(since.as_micros()).expect("no test runs in 292 000 years")
}

/// Reads a duration in seconds from the environment variable `name`, defaulting to `usual`.
pub fn duration_of(name: &str, usual: Duration) -> Result<Duration> {
    #[expect(clippy::disallowed_methods, reason = "long runs are configured by the environment")]
    match std::env::var(name) {
        Ok(seconds) => {
            let seconds = seconds.parse();
            Ok(Duration::from_secs(seconds.with_context(|| format!("{name} is not a number"))?))
        }
        Err(_) => Ok(usual),
    }
}

/// Reads a count from the environment variable `name`, defaulting to `usual`.
pub fn count_of(name: &str, usual: usize) -> Result<usize> {
    let Some(count) = std::env::var_os(name) else { return Ok(usual) };
    let count = count.to_str().and_then(|count| count.parse().ok());
    count.with_context(|| format!("{name} is not a number"))
}

/// Polls until `probe` returns a value. An error from `probe` ends the wait.
pub fn until<T>(
    what: &str,
    limit: Duration,
    mut probe: impl FnMut() -> Result<Option<T>>,
) -> Result<T> {
    let start = now();
    loop {
        let probed = now();
        if let Some(found) =
            probe().map_err(|error| failed(&format!("while waiting for {what}"), &error))?
        {
            return Ok(found);
        }
        if start.elapsed() > limit {
            bail!("timed out after {limit:?} waiting for {what}");
        }
        pause(start, probed);
    }
}

/// Polls until `probe` returns `true`. An error from `probe` ends the wait.
pub fn until_true(
    what: &str,
    limit: Duration,
    mut probe: impl FnMut() -> Result<bool>,
) -> Result<()> {
    until(what, limit, || Ok(probe()?.then_some(())))
}

/// Retries `probe` until it succeeds. On timeout, returns its last error.
pub fn until_ok<T>(what: &str, limit: Duration, mut probe: impl FnMut() -> Result<T>) -> Result<T> {
    let start = now();
    loop {
        let probed = now();
        match probe() {
            Ok(found) => return Ok(found),
            Err(error) if start.elapsed() > limit => {
                return Err(failed(
                    &format!("timed out after {limit:?} waiting for {what}"),
                    &error,
                ));
            }
            Err(_) => pause(start, probed),
        }
    }
}

/// The result of a finished command.
#[derive(Debug)]
pub struct Outcome {
    /// The exit status.
    pub status: ExitStatus,
    /// The standard output.
    pub stdout: String,
    /// The standard error output.
    pub stderr: String,
}

/// Runs a command to completion, and kills it after `limit`.
pub fn run(command: &mut Command, limit: Duration) -> Result<Outcome> {
    let (stdout, stderr) = (tempfile::NamedTempFile::new()?, tempfile::NamedTempFile::new()?);
    let mut child = command
        .stdin(Stdio::null())
        .stdout(stdout.reopen()?)
        .stderr(stderr.reopen()?)
        .spawn()
        .with_context(|| format!("cannot start {command:?}"))?;
    let ended = until(&format!("{command:?}"), limit, || Ok(child.try_wait()?));
    if ended.is_err() {
        child.kill()?;
        child.wait()?;
    }
    let read = |file: &tempfile::NamedTempFile| std::fs::read_to_string(file.path());
    let (stdout, stderr) = (read(&stdout)?, read(&stderr)?);
    let status = ended.with_context(|| format!("stdout:\n{stdout}\nstderr:\n{stderr}"))?;
    Ok(Outcome { status, stdout, stderr })
}

/// Like [`run`], but requires success and returns the standard output.
pub fn output(command: &mut Command, limit: Duration) -> Result<String> {
    let Outcome { status, stdout, stderr } = run(command, limit)?;
    ensure!(status.success(), "{command:?} ended with {status}:\n{stdout}\n{stderr}");
    Ok(stdout)
}

/// Returns the error of a wait. Earlier probes may have seen a real fault, so the last probe's error
/// becomes text, which cannot mark the failure as transient.
fn failed(text: &str, last: &Error) -> Error {
    anyhow!("{text}: {last:#}.")
}

/// Sleeps between two probes. A wait begins with short pauses. An expensive probe gets a long one,
/// so that polling leaves the CPU to the nodes.
fn pause(start: Instant, probed: Instant) {
    let usual = (start.elapsed() / 4).clamp(PAUSE / 10, PAUSE);
    thread::sleep((3 * probed.elapsed()).clamp(usual, PAUSE_MAX));
}
