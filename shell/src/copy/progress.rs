//! The progress bar and the final summary of a COPY or an import.
//!
//! All clock reads in `copy` go through this module.

use std::fmt;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use indicatif::{ProgressBar, ProgressStyle};

use crate::print::count_of_rows;

/// The template of the progress bar. The bar hides itself when there is no terminal.
const BAR: &str = "{bar:30} {percent:>3}%  {msg}  {eta} left";
/// The template for input of unknown length.
const SPINNER: &str = "{spinner} {msg}";

/// The monotonic clock.
#[expect(clippy::disallowed_methods, reason = "the rate is measured in real time")]
pub(crate) fn now() -> Instant {
    Instant::now()
}

/// Returns microseconds since the Unix epoch, the unit of write timestamps.
#[expect(
    clippy::disallowed_methods,
    reason = "write timestamps are based on the COPY's start time"
)]
pub(crate) fn wall_us() -> i64 {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
    i64::try_from(since_epoch.as_micros()).unwrap_or(i64::MAX)
}

/// A progress bar on standard error. It is hidden if that is not a terminal.
#[derive(Debug)]
pub(crate) struct Progress {
    bar: ProgressBar,
    began: Instant,
}

impl Progress {
    /// Creates a bar of this length, or a spinner if the length is unknown.
    pub(crate) fn new(len: Option<u64>) -> Self {
        let bar = len.map_or_else(ProgressBar::new_spinner, ProgressBar::new);
        let style = if len.is_some() { BAR } else { SPINNER };
        bar.set_style(ProgressStyle::with_template(style).expect("the template is valid"));
        Self { bar, began: now() }
    }

    /// Updates the bar's position and the number of rows copied since it started.
    pub(crate) fn at(&self, position: u64, rows: u64) {
        if self.bar.is_hidden() {
            return;
        }
        self.bar.set_position(position);
        self.bar.set_message(Rate { rows, took: self.took() }.to_string());
    }

    pub(crate) fn took(&self) -> Duration {
        self.began.elapsed()
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}

/// A row count and the elapsed time.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rate {
    pub(crate) rows: u64,
    pub(crate) took: Duration,
}

impl fmt::Display for Rate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { rows, took } = *self;
        let ms = took.as_millis().max(1);
        let rate = u128::from(rows) * 1_000 / ms;
        let rows = count_of_rows(rows);
        write!(f, "{rows} in {}.{} s, {rate} rows/s", ms / 1_000, ms / 100 % 10)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_has_rows_time_and_rows_per_second() {
        let shown = |rows, ms| Rate { rows, took: Duration::from_millis(ms) }.to_string();
        assert_eq!(shown(3_000, 1_500), "3000 rows in 1.5 s, 2000 rows/s");
        assert_eq!(shown(1, 0), "1 row in 0.0 s, 1000 rows/s");
    }
}
