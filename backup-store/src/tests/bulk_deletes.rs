//! Bulk deletions in which single keys fail. The real client of each service sends them to a server
//! on loopback, so the errors are those that `object_store` makes of that service's responses.

use std::fmt::Write as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use object_store::ObjectStore;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

use super::write_once::Restricted;
use super::*;

/// A service, and its codes for the failures of one key.
#[derive(Debug, Clone, Copy)]
pub(super) struct Cloud {
    scheme: &'static str,
    pub(super) refusal: &'static str,
    transient: [&'static str; 2],
    permanent: &'static str,
}

pub(super) const CLOUDS: [Cloud; 3] = [
    Cloud {
        scheme: "s3",
        refusal: "AccessDenied",
        transient: ["InternalError", "SlowDown"],
        permanent: "InvalidArgument",
    },
    Cloud { scheme: "az", refusal: "409", transient: ["500", "503"], permanent: "400" },
    Cloud { scheme: "gs", refusal: "403", transient: ["503", "429"], permanent: "400" },
];

impl Cloud {
    /// Returns a client that deletes the files in `home`. `failure` gets the content of each file,
    /// and returns the code with which its deletion fails.
    pub(super) fn deleter(
        self,
        home: &TempDir,
        repository: &Repository,
        failure: impl Fn(&[u8]) -> Option<&'static str> + Send + Sync + 'static,
    ) -> Arc<dyn ObjectStore> {
        let listener = repository.runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let settings = self.settings(&format!("http://{}", listener.local_addr().unwrap()));
        let home = home.path().to_owned();
        let delete = move |key: &str| {
            let file = home.join(key);
            let code = failure(&fs::read(&file).unwrap());
            if code.is_none() {
                fs::remove_file(file).unwrap();
            }
            code
        };
        repository.runtime.spawn(async move {
            loop {
                let (mut client, _) = listener.accept().await.unwrap();
                let request = read_body(&mut client).await;
                let response = self.respond(&request, &delete);
                client.write_all(response.as_bytes()).await.unwrap();
            }
        });
        let location: Location = format!("{}://b", self.scheme).parse().unwrap();
        location.client(&settings, Duration::ZERO).unwrap()
    }

    /// The explicit proxy keeps the client from using that of the environment.
    fn settings(self, endpoint: &str) -> Settings {
        let variables = match self.scheme {
            "s3" => serde_json::json!([
                ["AWS_ENDPOINT", endpoint],
                ["AWS_PROXY_URL", endpoint],
                ["AWS_ALLOW_HTTP", "true"],
                ["AWS_ACCESS_KEY_ID", "identity"],
                ["AWS_SECRET_ACCESS_KEY", "secret"],
            ]),
            "az" => serde_json::json!([
                ["AZURE_STORAGE_ENDPOINT", endpoint],
                ["AZURE_PROXY_URL", endpoint],
                ["AZURE_ALLOW_HTTP", "true"],
                ["AZURE_STORAGE_ACCOUNT_NAME", "account"],
                ["AZURE_STORAGE_ACCOUNT_KEY", "c2VjcmV0"],
            ]),
            _ => serde_json::json!([
                ["GOOGLE_BASE_URL", endpoint],
                ["GOOGLE_PROXY_URL", endpoint],
                ["GOOGLE_BEARER_TOKEN", "secret"],
            ]),
        };
        serde_json::from_value(variables).unwrap()
    }

    fn respond(self, request: &str, delete: impl Fn(&str) -> Option<&'static str>) -> String {
        let (kind, body) = match self.scheme {
            "s3" => ("application/xml", delete_result(request, delete)),
            _ => ("multipart/mixed; boundary=part", self.batch_result(request, delete)),
        };
        format!(
            "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-type: {kind}\r\n\
             content-length: {}\r\n\r\n{body}",
            body.len()
        )
    }

    /// Executes a batch of Azure or Google, which has one HTTP request for each key.
    fn batch_result(self, request: &str, delete: impl Fn(&str) -> Option<&'static str>) -> String {
        let (bucket, id_prefix) =
            if self.scheme == "az" { ("/b/", "") } else { ("/storage/v1/b/b/o/", "response+") };
        let urls = request.lines().filter_map(|line| line.strip_prefix("DELETE "));
        let mut body = String::new();
        for (number, url) in urls.enumerate() {
            let key = url.strip_prefix(bucket).unwrap().strip_suffix(" HTTP/1.1").unwrap();
            let key = object_store::path::Path::from_url_path(key).unwrap();
            let status = delete(key.as_ref()).unwrap_or("202");
            write!(
                body,
                "--part\r\ncontent-id: {id_prefix}{number}\r\n\r\n\
                 HTTP/1.1 {status} the reason\r\n\r\nthe reason\r\n"
            )
            .unwrap();
        }
        body + "--part--\r\n"
    }
}

/// Executes S3's `DeleteObjects`.
fn delete_result(request: &str, delete: impl Fn(&str) -> Option<&'static str>) -> String {
    let keys = request.split("<Key>").skip(1).map(|rest| rest.split_once('<').unwrap().0);
    let results = keys.map(|key| match delete(key) {
        None => format!("<Deleted><Key>{key}</Key></Deleted>"),
        Some(code) => format!(
            "<Error><Key>{key}</Key><Code>{code}</Code><Message>the reason</Message></Error>"
        ),
    });
    format!("<DeleteResult>{}</DeleteResult>", results.collect::<Vec<_>>().concat())
}

async fn read_body(client: &mut TcpStream) -> String {
    let mut reader = BufReader::new(client);
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        assert_ne!(reader.read_line(&mut head).await.unwrap(), 0, "{head}");
    }
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")).unwrap();
    let mut body = vec![0; length.parse().unwrap()];
    reader.read_exact(&mut body).await.unwrap();
    String::from_utf8(body).unwrap()
}

/// Returns a repository whose deletions go to a cloud's client.
fn repository_in(
    cloud: Cloud,
    failure: impl Fn(&[u8]) -> Option<&'static str> + Send + Sync + 'static,
) -> (TempDir, Repository) {
    let (home, mut repository) = repository();
    let deleter = cloud.deleter(&home, &repository, failure);
    let files = Arc::clone(&repository.store);
    repository.store = Arc::new(Restricted { files, deleter, write_rule: |_, mode| Ok(mode) });
    (home, repository)
}

/// Writes objects that no backup needs, and returns their directory.
fn abandon(home: &TempDir, host: u128, contents: &[&str]) -> PathBuf {
    let folder = home.path().join(format!("nodes/{}", Uuid::from_u128(host)));
    fs::create_dir_all(&folder).unwrap();
    for (number, content) in contents.iter().enumerate() {
        fs::write(folder.join(format!("{number:032}-{number:064}")), content).unwrap();
    }
    folder
}

#[test]
fn a_protected_object_stays_with_a_warning_and_all_others_are_deleted() {
    for cloud in CLOUDS {
        let failure = move |content: &[u8]| (content == b"protected").then_some(cloud.refusal);
        let (home, repository) = repository_in(cloud, failure);
        // The protected object comes first, and the others need several requests.
        let contents = [&["protected"][..], &["x"; 450]].concat();
        let folders = [abandon(&home, 1, &contents), abandon(&home, 2, &["x"])];
        let pruned = repository.prune(outdated(&[])).unwrap();
        assert_eq!(folders.map(|folder| files_in(&folder).len()), [1, 0], "{cloud:?}");
        assert_eq!(pruned.bytes, 451);
        let [warning] = &pruned.warnings[..] else { panic!("{pruned:?}") };
        assert!(warning.contains("stay") && warning.contains("the reason"), "{warning}");
    }
}

#[test]
fn a_key_that_fails_for_a_while_is_retried() {
    for cloud in CLOUDS {
        let attempts = AtomicUsize::new(0);
        let failure = move |content: &[u8]| match content {
            b"protected" => Some(cloud.refusal),
            b"flaky" => cloud.transient.get(attempts.fetch_add(1, Ordering::Relaxed)).copied(),
            _ => None,
        };
        let (home, repository) = repository_in(cloud, failure);
        let folder = abandon(&home, 1, &["protected", "x", "flaky", "protected"]);
        let pruned = repository.prune(outdated(&[])).unwrap();
        assert_eq!(files_in(&folder).len(), 2, "{cloud:?}");
        assert_eq!((pruned.bytes, pruned.warnings.len()), (6, 1));
    }
}

#[test]
fn a_key_that_keeps_failing_fails_the_prune() {
    for cloud in CLOUDS {
        for code in [cloud.transient[0], cloud.permanent] {
            let attempts = Arc::new(AtomicUsize::new(0));
            let counted = Arc::clone(&attempts);
            let failure = move |content: &[u8]| {
                let code = (content == b"broken").then_some(code)?;
                counted.fetch_add(1, Ordering::Relaxed);
                Some(code)
            };
            let (home, mut repository) = repository_in(cloud, failure);
            repository.patience = Duration::from_millis(400);
            abandon(&home, 1, &["broken"]);
            let error = repository.prune(outdated(&[])).unwrap_err();
            assert!(matches!(error, RepositoryError::Store { .. }), "{error}");
            assert!(error.to_string().contains(code), "{error}");
            let attempts_max = if code == cloud.permanent { 1 } else { 3 };
            assert!(attempts.load(Ordering::Relaxed) <= attempts_max, "{cloud:?}");
        }
    }
}
