//! Stores that protect their objects: with a retention policy, or with S3's Object Lock. The
//! simulated store can also lack conditional writes.

use std::fmt;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use futures::stream::BoxStream;
use object_store::path::Path;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta,
    ObjectStore, ObjectStoreExt as _, PutMode, PutMultipartOptions, PutOptions, PutPayload,
    PutResult, Result,
};

use super::bulk_deletes::{CLOUDS, Cloud};
use super::*;

/// A directory that restricts writes and deletions.
#[derive(Debug)]
pub(super) struct Restricted {
    pub(super) files: Arc<dyn ObjectStore>,
    /// The client of a [`Cloud`], which reports a failed deletion as it does in production.
    pub(super) deleter: Arc<dyn ObjectStore>,
    /// Decides the mode of each write, or refuses it.
    pub(super) write_rule: WriteRule,
}

type WriteRule = fn(&Path, PutMode) -> Result<PutMode>;

impl fmt::Display for Restricted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Restricted")
    }
}

/// Returns the repository in a store that refuses every deletion.
fn retaining(
    cloud: Cloud,
    home: &TempDir,
    repository: &Repository,
    write_rule: WriteRule,
) -> Repository {
    let deleter = cloud.deleter(home, repository, move |_| Some(cloud.refusal));
    let files = Arc::clone(&repository.store);
    let mut retaining = repository.clone();
    retaining.store = Arc::new(Restricted { files, deleter, write_rule });
    retaining
}

fn refuse<T>(path: &Path) -> Result<T> {
    Err(Error::PermissionDenied { path: path.to_string(), source: "retained".into() })
}

#[async_trait::async_trait]
impl ObjectStore for Restricted {
    async fn put_opts(
        &self,
        path: &Path,
        content: PutPayload,
        options: PutOptions,
    ) -> Result<PutResult> {
        self.files.put_opts(path, content, (self.write_rule)(path, options.mode)?.into()).await
    }

    async fn put_multipart_opts(
        &self,
        path: &Path,
        _: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        refuse(path)
    }

    async fn get_opts(&self, path: &Path, options: GetOptions) -> Result<GetResult> {
        self.files.get_opts(path, options).await
    }

    fn delete_stream(
        &self,
        paths: BoxStream<'static, Result<Path>>,
    ) -> BoxStream<'static, Result<Path>> {
        self.deleter.delete_stream(paths)
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.files.list(prefix)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.files.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, _: &Path, to: &Path, _: CopyOptions) -> Result<()> {
        refuse(to)
    }
}

#[test]
fn under_a_retention_policy_backups_complete_locks_end_and_damage_is_avoided() {
    for cloud in CLOUDS {
        back_up_under_a_retention_policy(cloud);
    }
}

fn back_up_under_a_retention_policy(cloud: Cloud) {
    let (home, expired) = repository();
    let repository = retaining(cloud, &home, &expired, |_, _| Ok(PutMode::Create));
    let files = [("1.sst", &b"one"[..]), ("twin", b"same"), ("other twin", b"same")];
    take(&repository, "1", &files);
    fs::write(object_with(&home, b"one"), "onE").unwrap();
    for _ in 0..2 {
        assert!(verify(&repository)[0].unmarked.is_none());
    }
    // The file is sent twice, because the attempt to replace its object is refused.
    assert_eq!([take(&repository, "2", &files), take(&repository, "3", &files)], [6, 0]);

    let running = repository.lock_for_backup(|| {}).unwrap();
    running.0.confirm().unwrap();
    upload(&repository, &[("2.sst", b"abandoned")]);
    assert!(repository.prune(outdated(&[])).unwrap().is_postponed);
    drop(running);
    assert!(repository.prune(outdated(&[])).unwrap().warnings[0].contains("the reason"));
    assert!(matches!(repository.prune(outdated(&["1"])), Err(RepositoryError::Refused { .. })));

    // The second prune removes the marker.
    assert!(expired.prune(outdated(&["1", "2"])).unwrap().bytes > 12);
    expired.prune(outdated(&[])).unwrap();
    assert_eq!(files_in(&home.path().join(format!("nodes/{HOST}"))).len(), 3);
    assert_eq!(content(&repository, None).unwrap(), files.map(|(_, content)| content));
}

#[test]
fn first_backups_agree_on_a_key_without_conditional_writes() {
    let refusing: WriteRule = |_, mode| match mode {
        PutMode::Overwrite => Ok(mode),
        _ => Err(Error::Generic { store: "S3", source: "501 Not Implemented".into() }),
    };
    // The writes of the key arrive far apart, so that a whole backup fits between two.
    let ignoring: WriteRule = |path, _| {
        static WRITES: AtomicU32 = AtomicU32::new(1);
        if *path == Path::from("key") {
            std::thread::sleep(Duration::from_millis(300) * WRITES.fetch_add(1, Ordering::Relaxed));
        }
        Ok(PutMode::Overwrite)
    };
    let key = EncryptionKey([1; 32]);
    for rule in [refusing, ignoring] {
        let (home, repository) = repository();
        let repository = retaining(CLOUDS[0], &home, &repository, rule);
        let open = || repository.clone().unlock(Some(&key)).unwrap();
        let back_up = |name: &str| {
            repository.create_key(&key, || {}).unwrap();
            let unlocked = open();
            let lock = unlocked.lock_for_backup(|| {}).unwrap();
            let parts = vec![upload(&unlocked, &[("log", name.as_bytes())])];
            unlocked.complete(&record(name, parts), lock).unwrap();
        };
        std::thread::scope(|scope| {
            scope.spawn(|| back_up("1"));
            back_up("2");
        });
        for name in ["1", "2"] {
            assert_eq!(content(&open(), Some(name)).unwrap(), [name.as_bytes()]);
        }
    }
}

#[test]
fn an_upload_to_s3_has_the_checksum_that_object_lock_requires() {
    for is_turned_off in [false, true] {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = format!("http://{}", server.local_addr().unwrap());
        let mut variables = vec![
            ["AWS_ENDPOINT", &endpoint],
            ["AWS_PROXY_URL", &endpoint],
            ["AWS_ALLOW_HTTP", "true"],
            ["AWS_ACCESS_KEY_ID", "id"],
            ["AWS_SECRET_ACCESS_KEY", "secret"],
        ];
        variables.extend(is_turned_off.then_some(["AWS_CHECKSUM_ALGORITHM", "none"]));
        let settings = serde_json::from_value(serde_json::json!(variables)).unwrap();
        let repository = Repository::new("s3://b".parse().unwrap(), settings).unwrap();
        let store = Arc::clone(&repository.store);
        let put = repository.runtime.spawn(async move { store.put(&"a".into(), "b".into()).await });
        let (mut client, _) = server.accept().unwrap();
        let lines = BufReader::new(&client).lines().map(|line| line.unwrap());
        let head: String = lines.take_while(|line| !line.is_empty()).collect();
        assert_eq!(head.contains("x-amz-checksum-sha256: "), !is_turned_off, "{head}");
        client.write_all(b"HTTP/1.1 200 OK\r\netag: 1\r\ncontent-length: 0\r\n\r\n").unwrap();
        repository.runtime.block_on(put).unwrap().unwrap();
    }
}
