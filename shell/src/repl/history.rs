//! The history file: its location, and which entries it keeps.
//!
//! Only the owner can read the file (mode 0600), because statements contain data. The number and
//! size of entries are limited. Several shells may share the file.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use crate::input::has_password;

/// How many entries are kept.
pub(super) const ENTRIES_MAX: usize = 10_000;
/// Longer entries are not kept, since they were not typed by hand.
pub(super) const ENTRY_BYTES_MAX: usize = 1 << 16;

/// Returns the default history file in the user's home directory.
pub(super) fn file() -> Option<PathBuf> {
    Some(std::env::home_dir()?.join(".local/share/starling/history"))
}

/// Creates the file's directory.
pub(super) fn prepare(file: &Path) -> io::Result<()> {
    match file.parent() {
        Some(directory) if !directory.as_os_str().is_empty() && !fs::exists(directory)? => {
            DirBuilder::new().recursive(true).mode(0o700).create(directory)
        }
        _ => Ok(()),
    }
}

/// Whether to keep an entry. Empty and oversized entries are dropped, and so are those with a
/// password: running a masked entry again would make the mask the password.
pub(super) fn keeps(lines: &str) -> bool {
    // A command needs no semicolon, so a statement may also begin at any line.
    let mut rests = lines.match_indices(['\n', '\r']).map(|(at, _)| &lines[at + 1..]);
    !lines.trim().is_empty()
        && lines.len() <= ENTRY_BYTES_MAX
        && !has_password(lines)
        && !rests.any(|rest| may_begin_secret(rest) && has_password(rest))
}

/// Whether the first line of `text` may begin a statement with a password, unlike a column that is
/// named so.
fn may_begin_secret(text: &str) -> bool {
    let line = text.split(['\n', '\r']).next().unwrap_or_default();
    let mut words = line.split(|it: char| !it.is_alphanumeric()).map(str::to_ascii_uppercase);
    words.any(|word| ["ALTER", "CREATE", "LOGIN"].contains(&&*word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_passwords_nor_huge_entries_are_kept() {
        assert!(keeps("SELECT 1;") && keeps("SELECT login FROM t;"));
        for line in ["", "  ", "LOGIN me secret", " login me secret;", "USE k; LOGIN me secret"] {
            assert!(!keeps(line), "{line}");
        }
        assert!(keeps("CREATE TABLE t (\nname text PRIMARY KEY,\npassword text\n);"));
        assert!(keeps("CREATE ROLE readers;") && keeps("LOGIN me"));
        for lines in [
            "CREATE ROLE me WITH LOGIN = true AND\nPASSWORD =\n'secret';",
            "TRACING ON\nalter user me with password 'secret'",
            "TRACING ON\nLOGIN me 'secret'",
            "TRACING ON\nALTER ROLE me\nPASSWORD = 'secret';",
            "ALTER ROLE me WITH PASWORD = 'secret';",
        ] {
            assert!(!keeps(lines), "{lines}");
        }
        assert!(!keeps(&"x".repeat(ENTRY_BYTES_MAX + 1)));
    }

    #[test]
    fn the_directory_is_made_once() {
        let home = tempfile::tempdir().unwrap();
        let file = home.path().join("a/b/history");
        prepare(&file).unwrap();
        prepare(&file).unwrap();
        assert!(file.parent().unwrap().is_dir());
        prepare(Path::new("history")).unwrap();
    }
}
