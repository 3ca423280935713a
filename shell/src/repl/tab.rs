//! The Tab key: completes typed input, but is inserted literally in pasted text.
//!
//! Terminals with bracketed paste deliver a paste as a whole. On others it arrives as very fast
//! keystrokes, and treating a Tab in it as completion would change the statement.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustyline::{Cmd, ConditionalEventHandler, Event, EventContext, RepeatCount};

use crate::common::clock::now;

/// Typed keys are further apart than this.
const PASTED: Duration = Duration::from_millis(5);
/// A slow connection may deliver this many typed keys at once.
const KEYS_MAX: u32 = 24;

/// Keystroke timing, shared by the editor's helper and the Tab key handler.
#[derive(Debug, Clone, Default)]
pub(super) struct KeyTiming(Arc<Mutex<Run>>);

/// A burst of keystrokes.
#[derive(Debug, Clone, Copy, Default)]
struct Run {
    last: Option<Instant>,
    keys: u32,
    /// The previous line length, so that a redraw does not count as a keystroke.
    length: usize,
    /// Whether the line continues a statement.
    is_continued: bool,
}

impl KeyTiming {
    /// Records the start of a line.
    pub(super) fn line(&self, is_continued: bool) {
        self.0.lock().is_continued = is_continued;
    }

    /// Records a keystroke and the resulting line length.
    pub(super) fn key(&self, at: Instant, length: usize) {
        let mut run = self.0.lock();
        let is_next = run.last.is_some_and(|last| at.saturating_duration_since(last) < PASTED);
        let key = u32::from(length != run.length);
        run.keys = if is_next { run.keys.saturating_add(key) } else { 1 };
        (run.last, run.length) = (Some(at), length);
    }

    /// Whether Tab should indent: this is a continuation line with no word to complete yet.
    fn is_indent(&self, before: &str) -> bool {
        before.trim().is_empty() && self.0.lock().is_continued
    }

    /// Whether a keystroke at this time is part of a paste.
    fn is_pasted(&self, at: Instant) -> bool {
        let run = *self.0.lock();
        run.keys > KEYS_MAX
            && run.last.is_some_and(|last| at.saturating_duration_since(last) < PASTED)
    }
}

impl ConditionalEventHandler for KeyTiming {
    fn handle(
        &self,
        _: &Event,
        _: RepeatCount,
        _: bool,
        context: &EventContext<'_>,
    ) -> Option<Cmd> {
        let is_text = self.is_indent(&context.line()[..context.pos()]) || self.is_pasted(now());
        is_text.then(|| Cmd::Insert(1, "\t".to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a keystroke counts as pasted after `keys` others at intervals of `apart`.
    fn is_pasted(keys: u32, apart: Duration) -> bool {
        let (pace, begun) = (KeyTiming::default(), now());
        (1..=keys).for_each(|key| pace.key(begun + apart * (key - 1), key as usize));
        pace.is_pasted(begun + apart * keys)
    }

    #[test]
    fn many_keys_at_once_are_a_paste() {
        assert!(is_pasted(100, Duration::from_millis(1)));
        assert!(!is_pasted(KEYS_MAX, Duration::ZERO), "typing over a slow connection");
        assert!(!is_pasted(100, Duration::from_millis(20)), "a fast typist");
    }

    #[test]
    fn a_later_line_is_indented() {
        let pace = KeyTiming::default();
        assert!(!pace.is_indent(""), "Tab lists what may begin");
        pace.line(true);
        assert!(pace.is_indent(" ") && !pace.is_indent(" sel"));
    }
}
