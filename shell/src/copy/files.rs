//! `COPY t FROM 'a.csv, part*.csv'`: imports a list of files, one after another.
//!
//! Each file has its own header, dialect, checkpoint and error file. One more checkpoint, next to
//! the first file in a writable directory, counts the finished files. Write timestamps continue
//! from file to file, so a row of a later file wins.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::slice;

use driver::Session;
use serde::{Deserialize, Serialize};

use super::CopyError;
use super::failures;
use super::form::CopyCommand;
use super::import::import;
use super::lookup::Lookup;
use super::state::{self, CopyState};
use crate::common::clock::{now, wall_us};
use crate::common::file_name::{forms, with_suffix};
use crate::common::print::harmless_lines;
use crate::common::progress::Rate;
use crate::common::screen::{note, warn};
use crate::common::table::Table;

/// The maximum number of files in one COPY.
const FILES_MAX: usize = 100_000;

/// The progress through a list.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct Checkpoint {
    /// How many files are finished.
    done: usize,
    /// The name of the last finished file.
    last: String,
    /// How many of their rows failed.
    failed: u64,
    /// The timestamp for the first row of the next file.
    next_us: i64,
    /// Whether the table was empty before the first file.
    #[serde(default)]
    was_empty: bool,
    /// The sum of the modification times of the finished files. A checkpoint may lack it.
    modified: Option<i64>,
}

/// Imports the files that the command names, and returns the summary.
pub(super) async fn import_all(
    session: &Session,
    copy: &CopyCommand,
    table: &Table,
) -> Result<String, CopyError> {
    let error_file = failures::wanted(&copy.options, table);
    let mut files = copy.file.as_ref().map_or(Ok(Vec::new()), |list| expand(list, &error_file))?;
    if let Some(file) = files.iter().find(|file| file.is_file() && state::is_read_only(file)) {
        warn(&format!("{} is in a read-only directory: its import cannot be resumed", shown(file)));
    }
    let lookup = Lookup::new(session);
    let mut one = copy.clone();
    if files.len() <= 1 {
        one.file = files.pop();
        return Box::pin(import(&lookup, &one, table, wall_us(), false)).await?.summary(table);
    }
    let identity = format!("FROM {} ({}) of {} files", table.shown(), table.id, files.len());
    let first = files.iter().find(|file| !state::is_read_only(file)).unwrap_or(&files[0]);
    let state = CopyState::<Checkpoint>::beside(&with_suffix(first, ".list"), identity);
    let mut state = state.of_data(table, &[]).of_list(&files);
    let mut mark = match state.resume(copy.options.resume)? {
        None => Checkpoint { next_us: wall_us(), ..Checkpoint::default() },
        Some(mut mark)
            if files.get(mark.done.wrapping_sub(1)).is_some_and(|it| shown(it) == mark.last) =>
        {
            let modified = state::modified(&files[..mark.done]);
            state.check_unmodified(*mark.modified.get_or_insert(modified), modified)?;
            note(&format!("continuing after {}", mark.last));
            mark
        }
        Some(_) => return Err(state.other("the list of files has changed".to_owned())),
    };
    let (began, mut rows, count) = (now(), 0, files.len() - mark.done);
    for file in files.into_iter().skip(mark.done) {
        (mark.done, mark.last) = (mark.done + 1, shown(&file));
        note(&harmless_lines(&format!("importing {}", mark.last)));
        let modified = state::modified(slice::from_ref(&file));
        mark.modified = Some(mark.modified.unwrap_or(0).wrapping_add(modified));
        one.file = Some(file);
        one.options.error_file = Some(with_suffix(&error_file, &format!(".{}", mark.done)));
        let imported = Box::pin(import(&lookup, &one, table, mark.next_us, mark.was_empty)).await?;
        mark.was_empty |= imported.was_empty;
        one.options.asks = false; // One answer holds for the whole list.
        one.options.adds = true; // The next file finds the counters of this one.
        match imported.summary(table) {
            Ok(summary) => note(&summary),
            Err(error @ CopyError::SomeFailed { failed, .. }) => {
                mark.failed += failed;
                note(&harmless_lines(&error.to_string()));
            }
            Err(error) => return Err(error),
        }
        (rows, mark.next_us) = (rows + imported.rate.rows, imported.next_us);
        state.save(mark.clone())?;
    }
    state.remove()?;
    if mark.failed > 0 {
        return Err(CopyError::SomeOfListFailed { failed: mark.failed, file: shown(&error_file) });
    }
    Ok(format!("{} from {count} files", Rate { rows, took: began.elapsed() }))
}

/// Returns the files of a comma-separated list of names and patterns, each file once.
///
/// The name of an existing file is never split or matched. A pattern's files are sorted by name,
/// and exclude the state files and error files that COPY itself creates.
fn expand(list: &Path, error_file: &Path) -> Result<Vec<PathBuf>, CopyError> {
    let text = list.to_string_lossy();
    if list.exists() || !text.contains([',', '*', '?', '[']) {
        return Ok(vec![list.to_owned()]);
    }
    let is_data = |path: &Path| {
        !path.is_dir() && !state::is_state_file(path) && !is_error_file(path, error_file)
    };
    let (mut files, mut seen) = (Vec::new(), BTreeSet::new());
    for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
        let found =
            if Path::new(part).exists() { vec![part.into()] } else { matching(part, is_data)? };
        files.extend(found.into_iter().filter(|file| seen.insert(file.clone())));
        if files.len() > FILES_MAX {
            return Err(CopyError::TooManyFiles { max: FILES_MAX });
        }
    }
    if files.is_empty() {
        return Err(CopyError::NoMatch { pattern: text.into_owned(), why: String::new() });
    }
    Ok(files)
}

/// Whether `path` is the error file, or one of the numbered or renamed files that derive from it.
fn is_error_file(path: &Path, error_file: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let directory = |path: &Path| Path::new(".").join(path).parent()?.canonicalize().ok();
    let is_own = |suffix: &str| {
        let word = suffix.trim_end_matches(|it: char| it.is_ascii_digit());
        matches!(word, "" | "old" | "again")
    };
    let is_named = forms(error_file).any(|form| {
        let Some(suffixes) = name.strip_prefix(&*form.to_string_lossy()) else { return false };
        let mut suffixes = suffixes.split('.');
        suffixes.next() == Some("") && suffixes.all(is_own)
    });
    is_named && directory(path) == directory(error_file)
}

/// Whether a path has a hidden file or directory whose leading dot the pattern does not spell out.
/// `glob` has an option for this, but it panics on file names that are not UTF-8.
fn is_hidden(path: &Path, pattern: &str) -> bool {
    let names = path.iter().map(|name| name.to_string_lossy());
    names.filter(|name| name.starts_with('.') && name != "." && name != "..").any(|name| {
        let mut dotted = pattern.split('/').filter(|part| part.starts_with('.'));
        !dotted.any(|part| glob::Pattern::new(part).is_ok_and(|part| part.matches(&name)))
    })
}

/// Returns the files that match a pattern. It stops after the first file beyond the limit.
fn matching(pattern: &str, is_data: impl Fn(&Path) -> bool) -> Result<Vec<PathBuf>, CopyError> {
    let no_match = |why| CopyError::NoMatch { pattern: pattern.to_owned(), why };
    let paths = glob::glob(pattern).map_err(|error| no_match(format!(": {}", error.msg)))?;
    // As in a Unix shell, `*` does not match hidden files.
    let is_wanted = |path: &PathBuf| is_data(path) && !is_hidden(path, pattern);
    let paths = paths.filter(|path| path.as_ref().map_or(true, is_wanted));
    let files = paths.take(FILES_MAX + 1).collect::<Result<Vec<_>, _>>();
    let files =
        files.map_err(|it| CopyError::File { path: it.path().to_owned(), error: it.into() })?;
    if files.is_empty() { Err(no_match(String::new())) } else { Ok(files) }
}

fn shown(path: &Path) -> String {
    path.display().to_string()
}

#[cfg(test)]
mod tests {
    use std::os::unix::ffi::OsStrExt as _;

    use super::*;

    #[test]
    fn lists_and_patterns_expand_to_data_files_in_order() {
        let directory = tempfile::tempdir().unwrap();
        for name in [
            "b.csv",
            "a.csv",
            "a.csv.copystate",
            "a.csv.copystate.lock",
            ".hidden",
            "t.err",
            "t.err.2",
            "x,[1].csv",
        ] {
            std::fs::write(directory.path().join(name), "").unwrap();
        }
        std::fs::create_dir(directory.path().join("folder")).unwrap();
        for name in ["t.err", "t.err.csv"] {
            std::fs::write(directory.path().join("folder").join(name), "").unwrap();
        }
        let latin1 = std::ffi::OsStr::from_bytes(b"caf\xe9.txt");
        std::fs::write(directory.path().join(latin1), "").unwrap();
        let root = format!("{}/", directory.path().display());
        let expanded = |list: &str| {
            let files =
                expand(Path::new(&list.replace('@', &root)), &directory.path().join("t.err"));
            let names = |files: Vec<PathBuf>| files.iter().map(|it| shown(it)).collect::<Vec<_>>();
            files.map_or_else(|it| it.to_string(), |it| names(it).join(" ")).replace(&root, "")
        };
        assert_eq!(expanded("@*"), "a.csv b.csv x,[1].csv");
        assert_eq!(expanded("@folder/*"), "folder/t.err folder/t.err.csv");
        assert_eq!(expanded("@.h*"), ".hidden");
        assert_eq!(expanded("@b.csv, @?.csv, @t.err.2"), "b.csv a.csv t.err.2");
        assert_eq!(expanded("@x,[1].csv"), "x,[1].csv");
        assert_eq!(expanded("@a.csv, @c*.csv"), "c*.csv: no file matches");
        assert!(expanded("@[").starts_with("[: no file matches: "));
    }
}
