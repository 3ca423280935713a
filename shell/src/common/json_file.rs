//! Reads the small JSON files that the shell writes: checkpoints, positions and benchmark reports.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

/// The maximum size of such a file.
const BYTES_MAX: u64 = 64 << 20;

/// Returns the content of a file, unless it is too long to be one that the shell has written.
pub fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if File::open(path)?.take(BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > BYTES_MAX {
        return Err(io::Error::other(format!("the file is longer than {BYTES_MAX} bytes")));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endless_file_is_refused() {
        let error = read(Path::new("/dev/zero")).unwrap_err();
        assert_eq!(error.to_string(), "the file is longer than 67108864 bytes");
    }
}
