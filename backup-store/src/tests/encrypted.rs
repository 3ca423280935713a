//! Encrypted repositories.

use super::*;

const KEY: EncryptionKey = EncryptionKey([1; 32]);
const OTHER: EncryptionKey = EncryptionKey([2; 32]);

fn encrypted() -> (TempDir, Repository) {
    let (home, repository) = repository();
    repository.create_key(&KEY, || {}).unwrap();
    (home, repository.unlock(Some(&KEY)).unwrap())
}

fn reopen(
    repository: &Repository,
    key: Option<&EncryptionKey>,
) -> Result<Repository, RepositoryError> {
    repository.clone().with_key(None).unlock(key)
}

#[test]
fn files_of_all_lengths_are_stored_once_under_names_that_need_the_key() {
    let ((home, repository), piece) = (encrypted(), usize::try_from(PIECE_BYTES).unwrap());
    let large = vec![7; piece + 1];
    let files = [("1.sst", &large[..]), ("2.sst", &large[1..]), ("log", b"rows"), ("empty", b"")];
    assert!(take(&repository, "1", &files) > 2 * PIECE_BYTES);
    assert_eq!(take(&repository, "2", &files), 0);
    assert!(content(&repository, None).unwrap() == files.map(|(_, content)| content));
    let names = format!("{:?}", files_in(&home.path().join(format!("nodes/{HOST}"))));
    assert!(!names.contains(&blake3::hash(b"rows").to_hex()[..16]));
}

#[test]
fn only_the_current_key_file_opens_a_repository() {
    let (home, repository) = encrypted();
    take(&repository, "1", &[("log", b"rows")]);
    repository.create_key(&OTHER, || {}).unwrap();
    assert!(matches!(reopen(&repository, None), Err(RepositoryError::Encrypted(_))));
    assert!(matches!(reopen(&repository, Some(&OTHER)), Err(RepositoryError::WrongKey(_))));
    repository.rewrap_key(&OTHER).unwrap();
    assert!(matches!(reopen(&repository, Some(&KEY)), Err(RepositoryError::WrongKey(_))));
    assert_eq!(content(&reopen(&repository, Some(&OTHER)).unwrap(), None).unwrap(), [b"rows"]);

    fs::write(home.path().join("key"), "{}").unwrap();
    assert!(matches!(reopen(&repository, Some(&OTHER)), Err(RepositoryError::Damaged(_))));
    fs::remove_file(home.path().join("key")).unwrap();
    repository.create_key(&OTHER, || {}).unwrap();
    assert!(matches!(reopen(&repository, Some(&OTHER)), Err(RepositoryError::NoKeyObject(_))));
    let swept = reopen(&repository, None).unwrap().prune(outdated(&[]));
    assert!(matches!(swept, Err(RepositoryError::Encrypted(_))));
    assert_eq!(content(&repository, None).unwrap(), [b"rows"]);
}

#[test]
fn plain_and_renamed_records_are_refused() {
    let ((home, repository), (plain_home, plain)) = (encrypted(), repository());
    take(&repository, "1", &[("log", b"rows")]);
    take(&plain, "2", &[("log", b"other rows")]);
    fs::copy(plain_home.path().join("backups/2"), home.path().join("backups/2")).unwrap();
    fs::copy(home.path().join("backups/1"), home.path().join("backups/3")).unwrap();
    assert!(matches!(repository.backup(Some("2")), Err(RepositoryError::Plain(_))));
    assert!(matches!(repository.backup(Some("3")), Err(RepositoryError::Damaged(_))));

    // This plain backup began before the key was created.
    let racing = repository.with_key(None);
    let completed = racing.complete(&record("4", vec![]), racing.lock_for_backup(|| {}).unwrap());
    assert!(matches!(completed, Err(RepositoryError::KeyChanged(_))));
}

#[test]
fn a_key_is_not_created_beside_a_plain_first_backup() {
    let (_home, repository) = repository();
    let lock = repository.lock_for_backup(|| {}).unwrap();
    let finish = || {
        let parts = vec![upload(&repository, &[("log", b"rows")])];
        repository.complete(&record("1", parts), lock).unwrap();
    };
    repository.create_key(&KEY, finish).unwrap();
    assert_eq!(content(&reopen(&repository, None).unwrap(), None).unwrap(), [b"rows"]);
}

/// `encrypted.json` has the path and the hexadecimal content of each object of a repository.
#[test]
fn the_encrypted_formats_are_stable() {
    let (home, repository) = repository();
    let objects: Vec<(String, String)> =
        serde_json::from_str(include_str!("encrypted.json")).unwrap();
    for (path, content) in objects {
        let path = home.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, hex::decode(content).unwrap()).unwrap();
    }
    let repository = repository.unlock(Some(&KEY)).unwrap();
    assert_eq!(content(&repository, None).unwrap(), [b"rows"]);
    assert_eq!(take(&repository, "2", &[("1.sst", b"rows")]), 0);
}
