//! The prompt between pages.

use std::fmt;
use std::io;

use rustix::io::ioctl_fionread;
use rustyline::error::ReadlineError;
use rustyline::history::DefaultHistory;
use rustyline::{
    Cmd, ConditionalEventHandler, Config, Editor, Event, EventContext, EventHandler, KeyCode,
    KeyEvent, Modifiers, RepeatCount,
};

use super::line::as_io;
use crate::execute::{Pause, Turn};

/// The prompt. The user responds with Enter or space, `/text`, or q or Ctrl-C.
const QUESTION: &str = "--- more: Enter, /text to search, or q to stop --- ";

/// This many bytes of pending input are pasted statements, not a response to the prompt.
const PASTED_BYTES_MIN: u64 = 8;

/// The interactive pager.
pub(super) struct More {
    editor: Editor<(), DefaultHistory>,
    /// What was searched for last.
    sought: String,
}

impl More {
    /// Creates the pager and its key bindings.
    pub(super) fn new() -> io::Result<Self> {
        let config = Config::builder().auto_add_history(false).build();
        let mut editor = Editor::with_config(config).map_err(as_io)?;
        for (char, command) in
            [(' ', Cmd::AcceptLine), ('q', Cmd::Interrupt), ('Q', Cmd::Interrupt)]
        {
            let key = KeyEvent(KeyCode::Char(char), Modifiers::NONE);
            editor.bind_sequence(key, EventHandler::Conditional(Box::new(First(command))));
        }
        Ok(Self { editor, sought: String::new() })
    }

    /// Interprets the user's response.
    fn turn_by(&mut self, line: &str) -> Turn {
        match line.trim_start().strip_prefix('/') {
            Some("") if self.sought.is_empty() => Turn::Next,
            Some("") => Turn::Find(self.sought.clone()),
            Some(text) => {
                text.clone_into(&mut self.sought);
                Turn::Find(text.to_owned())
            }
            // On terminals without key bindings, the response arrives as a line.
            None if line.trim_start().starts_with(['q', 'Q']) => Turn::Stop,
            None => Turn::Next,
        }
    }
}

/// A key binding that applies only on an empty line. Elsewhere the key inserts its character.
struct First(Cmd);

impl ConditionalEventHandler for First {
    fn handle(
        &self,
        _: &Event,
        _: RepeatCount,
        _: bool,
        context: &EventContext<'_>,
    ) -> Option<Cmd> {
        context.line().is_empty().then(|| self.0.clone())
    }
}

impl Pause for More {
    fn turn(&mut self) -> io::Result<Turn> {
        // If the amount of pending input is unknown, show the prompt.
        if ioctl_fionread(io::stdin()).is_ok_and(|waiting| waiting >= PASTED_BYTES_MIN) {
            return Ok(Turn::Next);
        }
        match self.editor.readline(QUESTION) {
            Ok(line) => Ok(self.turn_by(&line)),
            Err(ReadlineError::Interrupted | ReadlineError::Eof) => Ok(Turn::Stop),
            Err(error) => Err(as_io(error)),
        }
    }
}

impl fmt::Debug for More {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("More")
    }
}
