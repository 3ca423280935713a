//! The progress bar and the final summary of a COPY or an import.

use std::fmt;
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};

use crate::common::clock::now;
use crate::common::print::count_of_rows;

/// The template of the progress bar. The bar hides itself when there is no terminal.
const BAR: &str = "{bar:30} {percent:>3}%  {msg}  {eta} left";
/// The template for input of unknown length.
const SPINNER: &str = "{spinner} {msg}";

/// A progress bar on standard error. It is hidden if that is not a terminal.
#[derive(Debug)]
pub struct Progress {
    bar: ProgressBar,
    began: Instant,
}

impl Progress {
    /// Creates a bar of this length, or a spinner if the length is unknown.
    pub fn new(len: Option<u64>) -> Self {
        let bar = len.map_or_else(ProgressBar::new_spinner, ProgressBar::new);
        let style = if len.is_some() { BAR } else { SPINNER };
        bar.set_style(ProgressStyle::with_template(style).expect("the template is valid"));
        Self { bar, began: now() }
    }

    /// Updates the bar's position and the number of rows copied since it started.
    pub fn at(&self, position: u64, rows: u64) {
        if self.bar.is_hidden() {
            return;
        }
        self.bar.set_position(position);
        self.bar.set_message(Rate { rows, took: self.took() }.to_string());
    }

    /// Returns the time since the bar was created.
    pub fn took(&self) -> Duration {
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
pub struct Rate {
    /// The rows that were copied.
    pub rows: u64,
    /// The elapsed time.
    pub took: Duration,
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
