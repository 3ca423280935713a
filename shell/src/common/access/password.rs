//! Reads a password from a file, the environment or the terminal.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, IsTerminal as _, Read as _, Write as _};
use std::os::fd::{AsFd as _, BorrowedFd};
use std::path::Path;
use std::{env, fmt, iter};

use rustix::termios::{self, LocalModes, OptionalActions, SpecialCodeIndex};

use super::AccessError;

/// The environment variable with the password.
pub const PASSWORD_VARIABLE: &str = "STARLING_PASSWORD";

/// The maximum length of a password.
const PASSWORD_BYTES_MAX: usize = 4096;

const CTRL_C: u8 = 0x03;
const CTRL_D: u8 = 0x04;
const BACKSPACE: u8 = 0x08;
const CTRL_U: u8 = 0x15;
const DELETE: u8 = 0x7f;

/// A password, which `Debug` does not show.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Password(pub(crate) String);

impl Password {
    /// Returns the password of `user` from `file`, from an environment variable or from a prompt.
    pub(super) fn of(user: &str, file: Option<&Path>, variable: &str) -> Result<Self, AccessError> {
        if let Some(path) = file {
            let failed = |error| AccessError::Password { from: path.display().to_string(), error };
            return first_line(path).map(Self).map_err(failed);
        }
        match env::var_os(variable) {
            Some(password) => Ok(Self(password.to_string_lossy().into_owned())),
            None => Self::ask(user)?.ok_or(AccessError::NoPassword { user: user.to_owned() }),
        }
    }

    /// Prompts for the password. Returns `None` if neither standard input nor standard error is a
    /// terminal.
    pub(crate) fn ask(user: &str) -> Result<Option<Self>, AccessError> {
        let (input, errors) = (io::stdin(), io::stderr());
        let terminal = [input.as_fd(), errors.as_fd()].into_iter().find(BorrowedFd::is_terminal);
        let typed = terminal.map(|terminal| prompt(user, terminal).map(Self)).transpose();
        typed.map_err(|error| AccessError::Password { from: "the terminal".to_owned(), error })
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Password")
    }
}

fn first_line(path: &Path) -> io::Result<String> {
    let mut line = String::new();
    BufReader::new(File::open(path)?.take(PASSWORD_BYTES_MAX as u64 + 3)).read_line(&mut line)?;
    match line.lines().next().unwrap_or_default() {
        "" => Err(io::Error::other("the first line is empty")),
        line if line.len() > PASSWORD_BYTES_MAX => Err(too_long()),
        line => Ok(line.to_owned()),
    }
}

/// Reads a line without echo. Ctrl-C is read as a key, so that the terminal is always restored.
fn prompt(user: &str, input: BorrowedFd<'_>) -> io::Result<String> {
    let before = termios::tcgetattr(input)?;
    let mut silent = before.clone();
    silent.local_modes -= LocalModes::ECHO | LocalModes::ICANON | LocalModes::ISIG;
    silent.special_codes[SpecialCodeIndex::VMIN] = 1;
    silent.special_codes[SpecialCodeIndex::VTIME] = 0;
    termios::tcsetattr(input, OptionalActions::Now, &silent)?;
    // Unbuffered, because later input belongs to the line editor.
    let keys = iter::from_fn(|| {
        let mut key = [0];
        let read = rustix::io::retry_on_intr(|| rustix::io::read(input, &mut key));
        (read == Ok(1)).then_some(key[0])
    });
    let typed = write!(io::stderr(), "password for {user}: ").and_then(|()| edit(keys));
    termios::tcsetattr(input, OptionalActions::Now, &before)?;
    writeln!(io::stderr())?;
    typed
}

/// Applies keys to a line until Enter.
fn edit(keys: impl Iterator<Item = u8>) -> io::Result<String> {
    let mut line = Vec::new();
    for key in keys {
        match key {
            b'\n' | b'\r' if line.len() > PASSWORD_BYTES_MAX => return Err(too_long()),
            b'\n' | b'\r' => return Ok(String::from_utf8_lossy(&line).into_owned()),
            CTRL_C | CTRL_D => break,
            CTRL_U => line.clear(),
            // Removes UTF-8 continuation bytes, and then the first byte of the character.
            BACKSPACE | DELETE => while line.pop().is_some_and(|byte| byte & 0xc0 == 0x80) {},
            // The rest is consumed, so that it does not reach the next reader of the terminal.
            _ if line.len() > PASSWORD_BYTES_MAX => {}
            _ => line.push(key),
        }
    }
    Err(io::Error::other("cancelled"))
}

fn too_long() -> io::Error {
    io::Error::other(format!("it is longer than {PASSWORD_BYTES_MAX} bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_typed_password_can_be_corrected_or_cancelled() {
        assert_eq!(edit("no\x15paé\x7fss\rnext".bytes()).unwrap(), "pass");
        for keys in ["pa\x03ss\n", "\x04", "pass"] {
            assert_eq!(edit(keys.bytes()).unwrap_err().to_string(), "cancelled");
        }
    }

    #[test]
    fn a_file_gives_its_first_line() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for text in [" a b ", " a b \n", " a b \r\nmore\n"] {
            std::fs::write(&file, text).unwrap();
            assert_eq!(first_line(file.path()).unwrap(), " a b ");
        }
        let why = |path| first_line(Path::new(path)).unwrap_err().to_string();
        assert_eq!(why("/dev/null"), "the first line is empty");
        assert_eq!(why("/dev/zero"), "it is longer than 4096 bytes");
    }
}
