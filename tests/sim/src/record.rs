//! The trace of a run: every frame sent or received, every fault and every client response.
//!
//! The trace is recorded only on request, because most runs do not need it.

use std::fmt;
use std::fmt::Write as _;
use std::hash::{DefaultHasher, Hasher as _};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

/// Trace lines in event order, or `None` if tracing is off. Clones share the lines.
#[derive(Clone)]
pub(crate) struct Tracer(Option<Arc<Mutex<String>>>);

impl fmt::Debug for Tracer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Record")
    }
}

impl Tracer {
    pub(crate) fn new(is_kept: bool) -> Self {
        Self(is_kept.then(Arc::default))
    }

    /// Whether tracing is on.
    pub(crate) fn is_kept(&self) -> bool {
        self.0.is_some()
    }

    /// Records an event at the current time of the simulated host.
    pub(crate) fn note(&self, what: fmt::Arguments<'_>) {
        self.note_at(turmoil::sim_elapsed().unwrap_or_default(), what);
    }

    /// Records an event at the simulated time `now`.
    pub(crate) fn note_at(&self, now: Duration, what: fmt::Arguments<'_>) {
        let Some(lines) = &self.0 else { return };
        let mut lines = lines.lock();
        let written = writeln!(lines, "{:>10} {what}", now.as_micros());
        written.expect("writing to a String cannot fail");
    }

    /// The whole trace.
    pub(crate) fn text(&self) -> String {
        let Some(lines) = &self.0 else { return String::new() };
        lines.lock().clone()
    }
}

/// Hashes bytes, with the same result in every run.
pub(crate) fn digest(bytes: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(bytes);
    hasher.finish()
}
