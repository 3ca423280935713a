//! The line editor: `rustyline` with the shell's history.
//!
//! A multi-line statement is read line by line but stored as one history entry. When recalled, it
//! is edited as a whole.

use std::io;
use std::path::PathBuf;

use rustyline::config::Builder;
use rustyline::error::ReadlineError;
use rustyline::history::{DefaultHistory, History as _};
use rustyline::{
    Behavior, ColorMode, CompletionType, Config, EventHandler, KeyCode, KeyEvent, Modifiers,
};
use sql::Names;

use super::helper::Helper;
use super::history::{self, ENTRIES_MAX};
use crate::common::screen::{Screen, note};

/// An editor of statements that may span lines.
pub(super) struct Editor {
    editor: rustyline::Editor<Helper, DefaultHistory>,
    /// The history file, or `None` if there is none or saving has failed.
    file: Option<PathBuf>,
}

/// The user's input.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Entry {
    /// One line, or several that were recalled from the history or pasted.
    Lines(String),
    /// The user pressed Ctrl-C.
    Cancelled,
    /// The user pressed Ctrl-D.
    End,
}

impl Editor {
    /// Creates an editor and loads the history file, if there is one.
    pub(super) fn new(screen: Screen, file: Option<PathBuf>) -> io::Result<Self> {
        let (is_watched, has_colours) = (screen.is_terminal(), screen.has_colours());
        let colours = if has_colours { ColorMode::Enabled } else { ColorMode::Disabled };
        // If standard output is redirected, prompt on the terminal directly.
        let at = if is_watched { Behavior::Stdio } else { Behavior::PreferTerm };
        let config: Config = Builder::new()
            .behavior(at)
            .auto_add_history(false)
            .max_history_size(ENTRIES_MAX)
            .map_err(as_io)?
            .history_ignore_dups(true)
            .map_err(as_io)?
            .completion_type(CompletionType::List)
            .color_mode(colours)
            .build();
        let mut editor = rustyline::Editor::with_config(config).map_err(as_io)?;
        let helper = Helper::new(has_colours);
        let tab = EventHandler::Conditional(Box::new(helper.pace.clone()));
        editor.bind_sequence(KeyEvent(KeyCode::Tab, Modifiers::NONE), tab);
        editor.set_helper(Some(helper));
        if let Some(file) = &file {
            // A missing history file is normal.
            let _ = editor.load_history(file);
        }
        Ok(Self { editor, file })
    }

    /// Reads the next line. `begun` is the statement so far, and `names` is used for completion.
    pub(super) fn read(&mut self, prompt: &str, begun: &str, names: Names) -> io::Result<Entry> {
        if let Some(helper) = self.editor.helper_mut() {
            helper.names = names;
            begun.clone_into(&mut helper.begun);
            helper.pace.line(!begun.is_empty());
        }
        match self.editor.readline(prompt) {
            Ok(lines) => Ok(Entry::Lines(lines)),
            Err(ReadlineError::Interrupted) => Ok(Entry::Cancelled),
            Err(ReadlineError::Eof) => Ok(Entry::End),
            Err(error) => Err(as_io(error)),
        }
    }

    /// The last entries, the newest last.
    pub(super) fn entries(&self, count: usize) -> Vec<String> {
        let entries = self.editor.history();
        entries.iter().skip(entries.len().saturating_sub(count)).cloned().collect()
    }

    /// Adds an entry to the history of this session and of later ones.
    pub(super) fn remember(&mut self, lines: &str) -> io::Result<()> {
        if !history::keeps(lines) {
            return Ok(());
        }
        self.editor.add_history_entry(lines.trim_end()).map_err(as_io)?;
        let Some(file) = &self.file else { return Ok(()) };
        if let Err(error) =
            history::prepare(file).and_then(|()| self.editor.append_history(file).map_err(as_io))
        {
            note(&format!("cannot save the history: {}: {error}", file.display()));
            self.file = None;
        }
        Ok(())
    }
}

pub(super) fn as_io(error: ReadlineError) -> io::Error {
    match error {
        ReadlineError::Io(error) => error,
        ReadlineError::Eof => io::ErrorKind::UnexpectedEof.into(),
        ReadlineError::Interrupted => io::ErrorKind::Interrupted.into(),
        other => io::Error::other(other),
    }
}
