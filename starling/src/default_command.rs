//! The default command, which Compose's `shell` service sets.
//!
//! Docker replaces a service's command with the arguments of `run`. Other images have a script that
//! puts the command back if the first argument is an option. This image has no shell for one.

use std::env;
use std::ffi::OsString;

const VARIABLE: &str = "STARLING_COMMAND";

/// The options that the program takes without a command.
const OWN_OPTIONS: [&str; 4] = ["-h", "--help", "-V", "--version"];

/// Returns the command line, with the default command if it starts with an option.
pub(crate) fn arguments() -> Vec<OsString> {
    let command = env::var_os(VARIABLE).unwrap_or_default();
    insert(env::args_os().collect(), &command.to_string_lossy())
}

fn insert(mut arguments: Vec<OsString>, command: &str) -> Vec<OsString> {
    let first = arguments.get(1).map(|first| first.to_string_lossy()).unwrap_or_default();
    if first.starts_with('-') && !OWN_OPTIONS.contains(&first.as_ref()) {
        arguments.splice(1..1, command.split_whitespace().map(OsString::from));
    }
    arguments
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_leading_option_of_a_command_gets_the_default() {
        let words = |line: &str| line.split(' ').map(OsString::from).collect::<Vec<_>>();
        assert_eq!(insert(words("starling -f a"), "shell b"), words("starling shell b -f a"));
        assert_eq!(insert(words("starling -f a"), ""), words("starling -f a"));
        for line in ["starling", "starling status --json", "starling --version"] {
            assert_eq!(insert(words(line), "shell b"), words(line));
        }
    }
}
