//! Tests whole repositories in a directory. `tests/long/backup/` has those with an S3 server.

mod bulk_deletes;
mod encrypted;
mod write_once;

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;

use tempfile::TempDir;
use uuid::Uuid;

use super::lock::EXPIRY;
use super::objects::PIECE_BYTES;
use super::*;

const HOST: Uuid = Uuid::from_u128(1);

pub(crate) fn repository() -> (TempDir, Repository) {
    let home = tempfile::tempdir().unwrap();
    let location = format!("file://{}", home.path().display()).parse().unwrap();
    (home, Repository::new(location, Settings::default()).unwrap())
}

fn record(name: &str, parts: Vec<Part>) -> Backup {
    let (cluster, taken_us) = ("c".to_owned(), name.parse().unwrap());
    Backup { name: name.to_owned(), cluster, cluster_id: HOST, taken_us, members: 1, parts }
}

fn upload(repository: &Repository, files: &[(&str, &[u8])]) -> Part {
    let (part, upload) = (tempfile::tempdir().unwrap(), Upload::default());
    for (name, content) in files {
        fs::write(part.path().join(name), content).unwrap();
    }
    let names: Vec<_> = files.iter().map(|(name, _)| (*name).to_owned()).collect();
    let index = repository.upload(HOST, part.path(), &names, &upload, |_| Ok(())).unwrap();
    let UploadProgress { done_bytes: bytes, sent_bytes } = upload.progress();
    let uploaded_bytes = sent_bytes.saturating_sub(repository.stored_bytes(index.bytes));
    Part { host: HOST, node: "a:7000".to_owned(), index, bytes, uploaded_bytes }
}

/// Takes a backup, and returns the bytes of files that were uploaded for it.
fn take(repository: &Repository, name: &str, files: &[(&str, &[u8])]) -> u64 {
    let lock = repository.lock_for_backup(|| panic!("no prune is running")).unwrap();
    let backup = record(name, vec![upload(repository, files)]);
    repository.complete(&backup, lock).unwrap();
    backup.parts[0].uploaded_bytes
}

fn content(repository: &Repository, name: Option<&str>) -> Result<Vec<Vec<u8>>, RepositoryError> {
    let (backup, home) = (repository.backup(name)?, tempfile::tempdir().unwrap());
    let read = |file: StoredFile| {
        let path = home.path().join(file.path);
        let downloaded = repository.download(HOST, &file.object, &path);
        assert_eq!(path.exists(), downloaded.is_ok());
        downloaded.map(|()| fs::read(path).unwrap())
    };
    repository.index(&backup.parts[0])?.files.into_iter().map(read).collect()
}

fn outdated(names: &[&str]) -> Surplus {
    Surplus::Outdated(names.iter().map(|&name| name.to_owned()).collect())
}

fn verify(repository: &Repository) -> Vec<Damage> {
    repository.verify(&mut repository.backups().unwrap().backups, |_| {}).unwrap()
}

fn files_in(folder: &Path) -> Vec<PathBuf> {
    fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect()
}

fn object_with(home: &TempDir, content: &[u8]) -> PathBuf {
    let objects = files_in(&home.path().join(format!("nodes/{HOST}")));
    objects.into_iter().find(|path| fs::read(path).unwrap() == content).unwrap()
}

#[test]
fn a_file_is_stored_once_and_is_known_by_its_content() {
    let (_home, repository) = repository();
    let large: Vec<_> = (0..2 * PIECE_BYTES + 5).map(|at| (at % 251) as u8).collect();
    let mut log = large[..100_000].to_vec();
    let first = [("1.sst", &large[..]), ("2.sst", b"two"), ("log", &log), ("empty", b"")];
    assert_eq!(take(&repository, "1", &first), 2 * PIECE_BYTES + 100_008);
    // A file number is reused, and another kind of file keeps its end.
    log[0] = 9;
    let second = [("1.sst", &large[..]), ("2.sst", b"TWO"), ("log", &log)];
    assert_eq!(take(&repository, "2", &second), 100_003);
    assert_eq!(content(&repository, None).unwrap(), second.map(|(_, content)| content));
    assert_eq!(content(&repository, Some("1")).unwrap()[1], b"two");
}

#[test]
fn a_prune_deletes_only_what_no_backup_needs() {
    let (home, repository) = repository();
    take(&repository, "1", &[("1.sst", b"shared"), ("2.sst", b"old")]);
    take(&repository, "2", &[("1.sst", b"shared"), ("3.sst", b"new")]);
    let (old, foreign) =
        (object_with(&home, b"old"), home.path().join(format!("nodes/{HOST}/notes")));
    fs::write(&foreign, "mine").unwrap();
    let refused = repository.prune(Surplus::Named("7".into())).unwrap_err().to_string();
    assert!(refused.contains("has no backup 7"), "{refused}");

    // A running backup relies on a file that only the deleted backup had.
    let lock = repository.lock_for_backup(|| {}).unwrap();
    let part = upload(&repository, &[("2.sst", b"old")]);
    assert!(repository.prune(outdated(&["1"])).unwrap().is_postponed);
    repository.complete(&record("3", vec![part]), lock).unwrap();
    repository.prune(outdated(&[])).unwrap();
    assert_eq!(content(&repository, Some("3")).unwrap(), [b"old"]);

    assert!(repository.prune(outdated(&["3"])).unwrap().bytes > 3);
    assert_eq!([old.exists(), foreign.exists()], [false, true]);
    assert_eq!(content(&repository, None).unwrap(), [&b"shared"[..], b"new"]);
}

#[test]
fn a_killed_backup_is_not_listed_and_its_files_go_when_its_lock_has_expired() {
    let (home, repository) = repository();
    std::mem::forget(repository.lock_for_backup(|| {}).unwrap());
    upload(&repository, &[("1.sst", b"rows")]);
    assert!(matches!(repository.backup(None), Err(RepositoryError::NoBackup { .. })));
    assert!(repository.prune(outdated(&[])).unwrap().is_postponed);
    let lock = File::open(&files_in(&home.path().join("locks"))[0]).unwrap();
    let written = lock.metadata().unwrap().modified().unwrap();
    lock.set_modified(written - EXPIRY - Duration::from_secs(2)).unwrap();
    assert!(!repository.prune(outdated(&[])).unwrap().is_postponed);
    for folder in ["locks".to_owned(), format!("nodes/{HOST}")] {
        assert_eq!(files_in(&home.path().join(folder)), [] as [PathBuf; 0]);
    }
}

#[test]
fn damage_is_named_and_a_later_backup_replaces_the_objects() {
    let (home, repository) = repository();
    let files = [("1.sst", &b"one"[..]), ("2.sst", b"two"), ("3.sst", b"six")];
    take(&repository, "1", &files);
    take(&repository, "2", &files[2..]);
    let [missing, short, flipped] = files.map(|(_, content)| object_with(&home, content));
    fs::remove_file(missing).unwrap();
    fs::write(short, "tw").unwrap();
    fs::write(&flipped, "siX").unwrap();
    let mut affected: Vec<_> =
        verify(&repository).into_iter().map(|it| it.backups.concat()).collect();
    affected.sort();
    assert_eq!(affected, ["1", "1", "12"]);
    let refused = content(&repository, Some("2")).unwrap_err().to_string();
    assert_eq!(refused, format!("file://{} is damaged", flipped.display()));

    // A node of an earlier release ignores the marker.
    let reused = record("3", repository.backup(Some("2")).unwrap().parts);
    let completed = repository.complete(&reused, repository.lock_for_backup(|| {}).unwrap());
    assert!(matches!(completed, Err(RepositoryError::NotReplaced { .. })));
    let files = [files[2], files[1], files[0]];
    assert_eq!([take(&repository, "3", &files), take(&repository, "4", &files)], [9, 0]);
    assert!(verify(&repository).is_empty());
}

#[test]
fn damage_that_a_restore_finds_saves_an_older_backup_and_is_replaced() {
    let (home, repository) = repository();
    for name in ["1", "2", "3"] {
        take(&repository, name, &[("1.sst", name.as_bytes())]);
    }
    fs::write(object_with(&home, b"3"), "x").unwrap();
    assert!(content(&repository, None).unwrap_err().is_damage());
    let (backups, mut surplus) =
        (repository.backups().unwrap().backups, vec!["1".into(), "2".into()]);
    assert_eq!(repository.spare_intact(&backups, &mut surplus).unwrap().len(), 1);
    assert_eq!(surplus, ["1"]);
    take(&repository, "4", &[("1.sst", b"3")]);
    assert_eq!(content(&repository, Some("3")).unwrap(), [b"3"]);
}

#[test]
fn a_backup_is_not_deleted_while_it_is_restored() {
    let (_home, repository) = repository();
    for name in ["1", "2", "3"] {
        take(&repository, name, &[("1.sst", name.as_bytes())]);
    }
    let mut listed = repository.backups().unwrap().backups;
    let restore = repository.lock_for_restore("1", || {}).unwrap();
    let named = repository.prune(Surplus::Named("1".into()));
    assert!(matches!(named, Err(RepositoryError::BeingRestored(_))));
    let pruned = repository.prune(outdated(&["1", "2"])).unwrap();
    assert!(pruned.backups == ["2"] && pruned.warnings.len() == 1 && pruned.bytes > 0);
    assert_eq!(content(&repository, Some("1")).unwrap(), [b"1"]);
    drop(restore);
    assert_eq!(repository.prune(outdated(&["1"])).unwrap().backups, ["1"]);
    let late = repository.lock_for_restore("1", || {});
    assert!(matches!(late, Err(RepositoryError::NoBackup { .. })));
    // A verification that overlaps a prune reports no damage.
    assert!(repository.verify(&mut listed, |_| {}).unwrap().is_empty() && listed.len() == 1);
}

#[test]
fn a_damaged_record_is_never_replaced_by_an_older_backup_and_keeps_all_files() {
    let (home, repository) = repository();
    take(&repository, "1", &[("1.sst", b"one")]);
    take(&repository, "2", &[("2.sst", b"two")]);
    let record = home.path().join("backups/2");
    fs::write(&record, fs::read_to_string(&record).unwrap().replace("a:7000", "b:7000")).unwrap();
    assert!(matches!(repository.backup(None), Err(RepositoryError::Ambiguous { .. })));
    assert!(matches!(repository.prune(outdated(&[])), Err(RepositoryError::Unreadable { .. })));
    let two = object_with(&home, b"two");
    repository.prune(outdated(&["2"])).unwrap();
    assert!(!two.exists() && content(&repository, None).unwrap() == [b"one"]);
}

#[test]
fn a_part_in_another_store_does_not_complete_a_backup() {
    let ((_home, repository), (_other_home, other)) = (repository(), repository());
    let backup = record("1", vec![upload(&other, &[("1.sst", b"one")])]);
    let completed = repository.complete(&backup, repository.lock_for_backup(|| {}).unwrap());
    assert!(matches!(completed, Err(RepositoryError::NotShared { .. })));
    assert!(repository.backups().unwrap().backups.is_empty());
}

#[test]
fn the_newest_backups_of_each_cluster_are_kept() {
    let whole = |name| Backup { members: 0, ..record(name, Vec::new()) };
    let other = Backup { cluster_id: Uuid::nil(), ..whole("1") };
    let backups = [other, whole("2"), whole("3"), record("4", Vec::new()), record("5", Vec::new())];
    let count = |count: usize| Keep::Count(count.try_into().unwrap()).surplus(&backups, 9);
    assert_eq!([count(1), count(2), count(4)], [vec!["2", "4"], vec!["2"], vec![]]);
    let age = |age_us| Keep::Age(Duration::from_micros(age_us)).surplus(&backups, 9);
    assert_eq!([age(1), age(5), age(7)], [vec!["2", "4"], vec!["2"], vec![]]);
}

#[test]
fn the_stored_formats_are_stable() {
    let (home, repository) = repository();
    let part = upload(&repository, &[("1.sst", b"")]);
    let empty = "af1349b9f5f9a1a6a0404dea36dcc9499bcb25c9adc112b7cc9a93cae41f3262";
    assert_eq!(
        serde_json::to_string(&repository.index(&part).unwrap()).unwrap(),
        format!(
            r#"{{"files":[{{"path":"1.sst","object":{{"name":"{}-{empty}","bytes":0}}}}]}}"#,
            &empty[..32]
        )
    );
    let backup = record("7", vec![Part { index: Object { name: "i".into(), bytes: 2 }, ..part }]);
    let line = concat!(
        r#"{"format":1,"name":"7","cluster":"c","#,
        r#""cluster_id":"00000000-0000-0000-0000-000000000001","taken_us":7,"members":1,"#,
        r#""parts":[{"host":"00000000-0000-0000-0000-000000000001","node":"a:7000","#,
        r#""index":{"name":"i","bytes":2},"bytes":0,"uploaded_bytes":0}]}"#
    );
    let stored = |line: &str| format!("{line}\n{}\n", blake3::hash(line.as_bytes()));
    assert_eq!(document::Document::encode(1, &backup), stored(line));
    fs::create_dir(home.path().join("backups")).unwrap();
    let [same, later] = [line, r#"{"format":3}"#].map(|line| {
        fs::write(home.path().join("backups/7"), stored(line)).unwrap();
        repository.backup(Some("7"))
    });
    assert_eq!(same.unwrap(), backup);
    assert!(matches!(later, Err(RepositoryError::Newer(_))));
}
