//! Opens input in the user's external editor (`\e`).

use std::env;
use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::path::Path;
use std::process::Command;

use crate::execute::ShellError;

/// The variables that name the editor, in psql's order.
const NAMED_BY: [&str; 2] = ["EDITOR", "VISUAL"];
/// The fallback editor, which nearly every machine has.
const DEFAULT: &str = "vi";
/// The maximum size of edited text. Anything larger should be run with SOURCE.
const BYTES_MAX: u64 = 1 << 24;

/// Lets the user edit a text. Returns `None` if it is unchanged.
#[expect(clippy::disallowed_methods, reason = "EDITOR and VISUAL name the user's editor")]
pub(super) fn edit(text: &str) -> Result<Option<String>, ShellError> {
    let named = NAMED_BY.iter().filter_map(|name| env::var(name).ok());
    let editor = named.into_iter().find(|it| !it.trim().is_empty());
    edit_with(&editor.unwrap_or_else(|| DEFAULT.to_owned()), text)
}

fn edit_with(editor: &str, text: &str) -> Result<Option<String>, ShellError> {
    // Only the owner may read the file, because statements contain data.
    let mut file = tempfile::Builder::new().prefix("starling-").suffix(".cql").tempfile()?;
    file.write_all(text.as_bytes())?;
    // Run the editor through `sh`, because it may have arguments, as in `code --wait`.
    let run = format!("{editor} \"$1\"");
    let status = Command::new("sh").args(["-c", &run, "sh"]).arg(file.path()).status()?;
    if !status.success() {
        return Err(ShellError::Editor { name: editor.to_owned(), status });
    }
    // Reopen the file by name, because editors may replace it.
    let edited = read(file.path())?;
    Ok(Some(edited).filter(|edited| edited.trim_end() != text.trim_end()))
}

fn read(path: &Path) -> io::Result<String> {
    let mut text = String::new();
    File::open(path)?.take(BYTES_MAX + 1).read_to_string(&mut text)?;
    if text.len() as u64 > BYTES_MAX {
        let why =
            format!("the edited text exceeds {BYTES_MAX} bytes: save it to a file and use SOURCE");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, why));
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_edited_text_is_returned() {
        assert_eq!(edit_with("sed -i s/1/2/", "SELECT 1;\n").unwrap().unwrap(), "SELECT 2;\n");
        assert_eq!(edit_with("true", "SELECT 1;\n").unwrap(), None);
    }

    #[test]
    fn an_editor_that_fails_is_named() {
        let error = edit_with("no-such-editor --wait", "SELECT 1;").unwrap_err().to_string();
        assert!(error.starts_with("no-such-editor --wait: exit status: 127"), "{error}");
    }
}
