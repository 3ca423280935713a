//! Lists and deletes the backups on this node's machine. Both block on the disk.
//!
//! Invariant: only parts are deleted. A part is a directory that is named after a host id and
//! contains nothing but the files of a part. It is marked unfinished before its first file is
//! removed, so an interrupted deletion leaves nothing that looks complete.

use std::fs::{self, DirEntry};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use api::StoredPart;
use uuid::Uuid;

use super::error::BackupError;
use super::exports::export_in;
use super::manifest::{
    Manifest, PartError, ROWS, failed, host_in, is_file_of_part, is_progress_file, places,
};

/// The maximum number of entries in a directory that is searched for backups.
const ENTRIES_MAX: usize = 10_000;

/// Returns the parts of the backup in `folder`, and of the backups in its subdirectories.
pub(super) fn list(folder: &Path) -> Result<Vec<StoredPart>, PartError> {
    let folders = directories_in(folder)?.into_iter().filter(|it| export_in(it).is_none());
    // Subdirectories such as lost+found are unreadable, and are not backups of this node.
    let inner = folders.flat_map(|folder| parts_in(&folder).unwrap_or_default());
    Ok(parts_in(folder)?.into_iter().chain(inner).map(|(_, part)| part).collect())
}

/// Deletes the parts in `folder`, and then the directory itself if it is empty. With a `host`, only
/// the parts that it wrote are deleted. Returns the deleted parts.
pub(super) fn delete(folder: &Path, host: Option<&str>) -> Result<Vec<StoredPart>, BackupError> {
    let mut parts = parts_in(folder)?;
    parts.retain(|(_, part)| host.is_none_or(|host| part.host == host));
    for (part, _) in &parts {
        let mut entries = entries_of(part)?.into_iter();
        if let Some(foreign) = entries.find(|entry| !is_file_of_part(&entry.file_name())) {
            return Err(BackupError::Foreign { path: foreign.path() });
        }
    }
    // An unfinished part comes first, because the finished part of its host takes over its name.
    parts.reverse();
    for (part, stored) in &parts {
        let [_, partial] = places(folder, &stored.host);
        fs::rename(part, &partial).map_err(failed("rename", part))?;
        fs::remove_dir_all(&partial).map_err(failed("remove", &partial))?;
    }
    if !parts.is_empty() {
        let left = entries_of(folder)?;
        if left.iter().all(|entry| is_progress_file(&entry.file_name())) {
            for path in left.iter().map(DirEntry::path) {
                fs::remove_file(&path).map_err(failed("remove", &path))?;
            }
        }
        // This fails, as intended, if the directory has other files.
        let _ = fs::remove_dir(folder);
    }
    Ok(parts.into_iter().map(|(_, part)| part).collect())
}

/// Returns the finished and unfinished parts in `folder` with their paths, sorted by path.
fn parts_in(folder: &Path) -> Result<Vec<(PathBuf, StoredPart)>, PartError> {
    let describe = |path: PathBuf| {
        let host = host_in(path.file_name()?.to_str()?)?.to_owned();
        Uuid::try_parse(&host).ok()?;
        let [finished, _] = places(folder, &host);
        let manifest = Manifest::read_unverified(&path).ok().filter(|_| path == finished);
        let (backup, taken_us) = (folder.display().to_string(), manifest.map(|it| it.taken_us));
        let bytes = bytes_in(&path) + bytes_in(&path.join(ROWS));
        let identify =
            |it: fs::Metadata| format!("{}-{}.{}", it.ino(), it.ctime(), it.ctime_nsec());
        let directory_id = fs::metadata(&path).map(identify).unwrap_or_default();
        Some((path, StoredPart { backup, host, bytes, taken_us, directory_id }))
    };
    Ok(directories_in(folder)?.into_iter().filter_map(describe).collect())
}

/// Returns the subdirectories in sorted order. Symbolic links are not followed.
fn directories_in(folder: &Path) -> Result<Vec<PathBuf>, PartError> {
    let is_directory = |entry: &DirEntry| entry.file_type().is_ok_and(|kind| kind.is_dir());
    let entries = entries_of(folder)?.into_iter();
    let mut found: Vec<_> = entries.filter(is_directory).map(|entry| entry.path()).collect();
    found.sort();
    Ok(found)
}

/// Returns the entries of a directory. A missing directory has none.
fn entries_of(folder: &Path) -> Result<Vec<DirEntry>, PartError> {
    let read = || {
        let entries =
            fs::read_dir(folder)?.take(ENTRIES_MAX + 1).collect::<io::Result<Vec<_>>>()?;
        if entries.len() > ENTRIES_MAX {
            return Err(io::Error::other(format!("it has more than {ENTRIES_MAX} entries")));
        }
        Ok(entries)
    };
    match read() {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries.map_err(failed("read", folder)),
    }
}

/// Returns the total size of the files in a directory, as far as it is readable.
fn bytes_in(folder: &Path) -> u64 {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries
        .flat_map(|entry| entry.metadata())
        .filter(fs::Metadata::is_file)
        .map(|it| it.len())
        .sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_parts_are_listed_and_deleted() {
        let home = tempfile::tempdir().unwrap();
        let (backup, outside) = (home.path().join("monday"), home.path().join("outside"));
        let [part, partial] = places(&backup, &Uuid::from_u128(1).to_string());
        let [link, _] = places(&backup, &Uuid::from_u128(2).to_string());
        let other = backup.join("node-modules");
        for folder in [&part, &partial, &other, &outside] {
            fs::create_dir_all(folder.join(ROWS)).unwrap();
            fs::write(folder.join("rows/7.sst"), "rows").unwrap();
        }
        std::os::unix::fs::symlink(&outside, &link).unwrap();
        let listed = list(home.path()).unwrap();
        let sizes: Vec<_> = listed.iter().map(|part| (part.bytes, part.taken_us)).collect();
        assert_eq!(sizes, [(4, None); 2]);
        assert_eq!(list(&backup).unwrap(), listed);

        fs::write(part.join("identity"), "a data directory").unwrap();
        let refused = delete(&backup, None).unwrap_err().to_string();
        assert!(refused.contains("identity is not a file of a backup"), "{refused}");
        assert_eq!(list(&backup).unwrap().len(), 2, "a refusal deletes nothing");
        fs::remove_file(part.join("identity")).unwrap();
        assert_eq!(delete(&backup, None).unwrap().len(), 2);
        assert_eq!([&part, &partial].map(|it| it.exists()), [false; 2]);
        assert!([&other, &link].iter().all(|it| it.join("rows/7.sst").exists()));
        assert_eq!(delete(&backup, None).unwrap(), []);
    }

    #[test]
    fn one_host_is_deleted_alone_and_progress_files_go_with_the_backup() {
        let home = tempfile::tempdir().unwrap();
        let backup = home.path().join("monday");
        let hosts = [1, 2].map(|id| Uuid::from_u128(id).to_string());
        let [[own, _], [other, _]] = hosts.each_ref().map(|host| places(&backup, host));
        for folder in [&own, &other, &backup] {
            fs::create_dir_all(folder).unwrap();
            for name in ["restored-all.json", "restored-app.t-into-copy.new"] {
                fs::write(folder.join(name), "{}").unwrap();
            }
        }
        assert_eq!(delete(&backup, Some(&hosts[0])).unwrap().len(), 1);
        assert_eq!([&own, &other].map(|it| it.exists()), [false, true]);
        assert!(backup.join("restored-all.json").exists());
        assert_eq!(delete(&backup, None).unwrap().len(), 1);
        assert!(!backup.exists());
    }
}
