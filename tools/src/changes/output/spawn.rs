//! Starts the command of `--exec`: with `sh`, or directly where there is none, as in the image.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command};

/// The characters that a shell interprets in double quotes, and the others outside of quotes.
const EXPANDING: &str = "$`\\";
const OPERATORS: &str = "|&;<>()*?[#~\n";

/// Starts a command in a process group of its own.
pub(super) fn spawn(text: &str, input: &File) -> io::Result<Child> {
    let start = |command: &mut Command| command.stdin(input.try_clone()?).process_group(0).spawn();
    match start(Command::new("sh").args(["-c", text])) {
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        started => return started,
    }
    let words = split(text).unwrap_or_default();
    let Some((program, arguments)) = words.split_first() else {
        return Err(io::Error::other(
            "there is no `sh`, so it must be one program with plain or quoted arguments",
        ));
    };
    start(Command::new(program).args(arguments)).map_err(|error| {
        io::Error::other(format!("there is no `sh`, and its program cannot be started: {error}"))
    })
}

/// Returns the words that a shell would pass, or `None` if it would do more than remove quotes.
fn split(text: &str) -> Option<Vec<String>> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut quote = None;
    for next in text.trim().chars() {
        match (quote, next) {
            (Some(open), _) if open == next => quote = None,
            (None | Some('"'), _) if EXPANDING.contains(next) => return None,
            (None, _) if OPERATORS.contains(next) => return None,
            (None, ' ' | '\t') => words.extend(word.take()),
            (None, '\'' | '"') => {
                quote = Some(next);
                word.get_or_insert_default();
            }
            _ => word.get_or_insert_default().push(next),
        }
    }
    words.extend(word);
    quote.is_none().then_some(words)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_are_removed_and_other_shell_syntax_is_refused() {
        let words = split(r#" /sink  --to="a b" '$x;' '' "it's" "#).unwrap();
        assert_eq!(words, ["/sink", "--to=a b", "$x;", "", "it's"]);
        for text in ["a > b", "a && b", "a\nb", "a \"$b\"", "a 'b", "a *"] {
            assert_eq!(split(text), None, "{text}");
        }
    }
}
