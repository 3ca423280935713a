//! Passes RocksDB's log on, and finds the read errors that RocksDB reports only there.
//!
//! A strict replay and the reader of the manifest return a read error. A replay that skips damaged
//! records takes it for the end of the WAL file, and succeeds. So does the repair, which also drops
//! an SSTable that it could not read.
//!
//! Invariant: a read error is never the end of a file. Nothing is built on such a result, and the
//! WAL stays until a replay has passed without one.

use std::sync::{Arc, OnceLock};

use rocksdb::{InfoLogger, LogLevel, Options};

use super::{is_of_system, system_error};
use crate::store::engine::EngineError;

/// The first error of the disk that RocksDB has ignored.
pub(super) struct IgnoredError(Arc<OnceLock<String>>);

impl IgnoredError {
    /// Sets the logger of `options`. An operation that `deletes_log` ends the process at such an
    /// error, like a crash. RocksDB cannot be stopped otherwise before it deletes the unread WAL.
    pub(super) fn watch(options: &mut Options, deletes_log: bool) -> Self {
        let first = Arc::new(OnceLock::new());
        let logged = Arc::clone(&first);
        let logger = InfoLogger::new_callback_logger(LogLevel::Warn, move |level, line| {
            log_line(level, line);
            let Some(error) = ignored_error(line) else { return };
            if deletes_log {
                eprintln!("starling: the write-ahead log cannot be read, and is kept: {error}");
                std::process::exit(1);
            }
            _ = logged.set(error.to_owned());
        });
        options.set_info_logger(logger);
        Self(first)
    }

    /// Fails if RocksDB has ignored an error so far.
    pub(super) fn check(&self) -> Result<(), EngineError> {
        let Some(reason) = self.0.get().cloned() else { return Ok(()) };
        Err(system_error(reason))
    }
}

/// Returns the error in a line about a file that RocksDB has given up.
fn ignored_error(line: &str) -> Option<&str> {
    let (action, error) = line.split_at(line.find("IO error")?);
    let is_ignored = action.to_lowercase().contains("ignoring") && is_of_system(error);
    (is_ignored || error.contains("While reading file sequentially")).then_some(error)
}

/// RocksDB's warnings are about its internal pacing, so they are logged as info. Its errors need
/// the operator's attention.
fn log_line(level: LogLevel, line: &str) {
    match level {
        // A stop cancels flushes and compactions, such as the flush for a backup.
        LogLevel::Error if line.contains("Shutdown in progress") => {
            tracing::info!(target: "rocksdb", "{line}");
        }
        LogLevel::Error | LogLevel::Fatal => tracing::error!(target: "rocksdb", "{line}"),
        // RocksDB writes this line for every ingested file.
        LogLevel::Warn if line.contains("Tail prefetch size") => {}
        // The reader gets this error too, and it may be a mere cache miss.
        LogLevel::Warn if line.contains("from compression dictionary block") => {}
        LogLevel::Warn => tracing::info!(target: "rocksdb", "{line}"),
        LogLevel::Debug | LogLevel::Info | LogLevel::Header => {}
    }
}
