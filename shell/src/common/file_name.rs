//! Derives the names of temporary files, state files and lock files, within the length limit.
//!
//! Invariant: a derived name is the same in every run and release, because commands resume from
//! such files and lock them. A name that fits is unchanged, and any other keeps its ending.

use std::ffi::{OsStr, OsString};
use std::iter::successors;
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::path::{Path, PathBuf};

/// The limit of most file systems. Those that encrypt names have a lower one.
const NAME_BYTES_MAX: u64 = 255;

/// The offsets between which a hash replaces the bytes of a name.
const HASHED: [usize; 2] = [24, 96];

/// Appends `suffix` to the name of a file, and shortens the result if it is too long.
pub fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut path = path.to_owned();
    path.as_mut_os_string().push(suffix);
    let limit = rustix::fs::statvfs(directory_of(&path)).ok().map(|it| it.f_namemax);
    let limit = limit.filter(|it| (1..NAME_BYTES_MAX).contains(it)).unwrap_or(NAME_BYTES_MAX);
    let fitting = forms(&path).find(|name| name.len() as u64 <= limit);
    fitting.map(|name| path.with_file_name(name)).unwrap_or(path)
}

/// Returns the name of a file, and then its ever shorter forms. Each name that [`with_suffix`]
/// derives from it begins with one of them.
pub(crate) fn forms(path: &Path) -> impl Iterator<Item = OsString> + use<> {
    successors(path.file_name().map(OsStr::to_owned), |name| shorten(name.as_bytes()))
}

/// Returns the directory that contains a file.
pub fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|it| !it.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Replaces a part of a name by its FNV-1a hash, without splitting a UTF-8 character.
fn shorten(name: &[u8]) -> Option<OsString> {
    let is_continuation = |byte: &&u8| **byte & 0xc0 == 0x80;
    let [start, end] =
        HASHED.map(|at| at + name.iter().skip(at).take(3).take_while(is_continuation).count());
    let hash = name.get(start..end)?.iter().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    });
    let hash = format!("~{hash:016x}");
    Some(OsString::from_vec([&name[..start], hash.as_bytes(), &name[end..]].concat()))
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use super::*;

    #[test]
    fn derived_names_fit_and_differ_and_keep_their_endings() {
        let directory = tempfile::tempdir().unwrap();
        for (letter, count) in [("n", 249), ("n", 254), ("n", 560), ("語", 84)] {
            for at in 0..count {
                let name = format!("{}x{}", letter.repeat(at), letter.repeat(count - at));
                let derived = with_suffix(&with_suffix(&directory.path().join(name), ".a"), ".bcd");
                assert!(derived.to_str().unwrap().ends_with(".a.bcd"));
                File::create_new(derived).unwrap();
            }
        }
    }

    #[test]
    fn derived_names_never_change() {
        let n = |count| "n".repeat(count);
        let derived = |count| with_suffix(n(count).as_ref(), ".lock").display().to_string();
        assert_eq!(derived(250), format!("{}.lock", n(250)));
        assert_eq!(derived(251), format!("{}~55ecdd2103a932c5{}.lock", n(24), n(155)));
    }
}
