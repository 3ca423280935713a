//! Stops `starling changes` on SIGINT and SIGTERM.

use std::io;
use std::time::Duration;

use rustix::process::{Signal, kill_process_group};
use shell::Exit;
use shell::common::screen::note;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;

use super::output::RunningGroup;

/// How long a blocked output may delay the exit after a signal.
const STOP_LIMIT: Duration = Duration::from_secs(5);

/// Returns a receiver for the first signal. The process exits [`STOP_LIMIT`] later. If the command
/// of `--exec` runs at that time, it takes another signal to end both.
pub(super) fn stop_signal(running: RunningGroup) -> io::Result<oneshot::Receiver<()>> {
    let (first, (stop, stopped)) = (next_signal()?, oneshot::channel());
    tokio::runtime::Handle::current().spawn(async move {
        first.await;
        let _ = stop.send(()); // The command may have ended already.
        tokio::time::sleep(STOP_LIMIT).await;
        let is_running = running.lock().is_some();
        if is_running && let Ok(second) = next_signal() {
            note("waiting for the command of --exec; interrupt again to terminate it");
            second.await;
        }
        if let Some(group) = *running.lock() {
            let _ = kill_process_group(group, Signal::TERM); // It may just have ended.
        }
        note("the output is blocked; the next run continues at the stored position");
        std::process::exit(Exit::Failed.code().into());
    });
    Ok(stopped)
}

fn next_signal() -> io::Result<impl Future<Output = ()>> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    })
}
