//! Shows the elapsed time while a prompt waits for rows.

use std::pin::pin;
use std::time::{Duration, Instant};

use driver::{Answer, ExecuteError, Pages};
use tokio::time::timeout;

use super::Shell;
use crate::common::clock::now;
use crate::common::screen::data;

/// A shorter wait is not shown.
const QUIET: Duration = Duration::from_secs(2);
const REDRAW_EVERY: Duration = Duration::from_millis(500);
const ERASE_LINE: &str = "\r\u{1b}[K";

/// Times the wait for the next rows of a statement, across empty pages.
pub(super) struct WaitTimer {
    is_visible: bool,
    since: Option<Instant>,
}

impl Shell {
    pub(super) fn wait_timer(&self) -> WaitTimer {
        let is_visible = self.pause.is_some() && self.output.screen.can_redraw();
        WaitTimer { is_visible, since: None }
    }
}

impl WaitTimer {
    /// Fetches the next page.
    pub(super) async fn next(
        &mut self,
        pages: &mut Pages<'_>,
    ) -> Result<Option<Answer>, ExecuteError> {
        let since = *self.since.get_or_insert_with(now);
        let mut next = pin!(pages.next());
        let mut line = StatusLine::default();
        let page = loop {
            if self.is_visible && since.elapsed() >= QUIET {
                line.draw(&format!("waiting for {} s; Ctrl-C cancels", since.elapsed().as_secs()));
            }
            if let Ok(page) = timeout(REDRAW_EVERY, &mut next).await {
                break page?;
            }
        };
        if page.as_ref().is_some_and(|page| !page.rows.is_empty()) {
            self.since = None;
        }
        Ok(page)
    }
}

/// A line that is erased when it is dropped, which Ctrl-C does too.
#[derive(Default)]
struct StatusLine {
    is_drawn: bool,
}

impl StatusLine {
    fn draw(&mut self, text: &str) {
        self.is_drawn = data(&format!("{ERASE_LINE}{text}")).is_ok();
    }
}

impl Drop for StatusLine {
    fn drop(&mut self) {
        if self.is_drawn {
            self.draw("");
        }
    }
}
