//! The URL of a repository, and the client for its store.

use std::fmt;
use std::fs::{self, DirBuilder, Permissions};
use std::io::ErrorKind;
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{BackoffConfig, ClientOptions, ObjectStore, RetryConfig};
use url::Url;

use crate::error::{RepositoryError, failed};
use crate::http::Connector;
use crate::objects::NODES;
use crate::settings::Settings;

/// The longest pause between two attempts of a request.
pub(crate) const BACKOFF_MAX: Duration = Duration::from_secs(5);

/// The bit of a directory's mode that passes its group on to new files.
const SETGID: u32 = 0o2000;

/// A valid URL of a repository. It contains no credential.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Location {
    url: Url,
    pub(crate) service: Service,
}

/// The kind of a store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Service {
    S3,
    Google,
    Azure,
    Directory(PathBuf),
}

impl FromStr for Location {
    type Err = RepositoryError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let invalid = RepositoryError::Url;
        let url = Url::parse(text).map_err(|_| invalid("it cannot be parsed"))?;
        let has_user = !url.username().is_empty() || url.password().is_some();
        if has_user || url.port().is_some() || url.query().is_some() || url.fragment().is_some() {
            return Err(invalid("credentials, endpoints and options belong in the environment"));
        }
        let service = match (url.scheme(), url.host_str()) {
            ("s3", Some(_)) => Service::S3,
            ("gs", Some(_)) => Service::Google,
            ("az", Some(_)) => Service::Azure,
            ("s3" | "gs" | "az", None) => return Err(invalid("it names no bucket")),
            ("file", _) => Service::Directory(
                url.to_file_path().map_err(|()| invalid("its path is not absolute"))?,
            ),
            _ => return Err(invalid("its scheme is unknown")),
        };
        Path::from_url_path(url.path()).map_err(|_| invalid("its path has an invalid segment"))?;
        Ok(Self { url, service })
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.url.as_str().trim_end_matches('/'))
    }
}

impl Location {
    /// Creates the directory of a `file://` URL if it is missing. Its parent must exist, so that a
    /// volume that is not mounted is noticed.
    ///
    /// # Errors
    /// [`RepositoryError::Io`].
    pub fn create_directory(&self) -> Result<(), RepositoryError> {
        let Service::Directory(path) = &self.service else { return Ok(()) };
        match DirBuilder::new().mode(0o700).create(path) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
            created => created.map_err(failed("create", path)),
        }
    }

    /// Whether other users can reach the files of a `file://` URL, because its file system has
    /// refused or ignored the change of their modes.
    pub fn is_exposed(&self) -> bool {
        let Service::Directory(root) = &self.service else { return false };
        [root, &root.join(NODES)].iter().all(|path| mode_of(path).is_some_and(|it| it & 1 != 0))
    }

    /// Creates a subdirectory of a `file://` URL if it is missing, and makes it private. A failure
    /// shows in the next write.
    pub(crate) fn create_private(&self, prefix: &str) {
        let Service::Directory(root) = &self.service else { return };
        if DirBuilder::new().mode(0o777 & !denied_bits(root)).create(root.join(prefix)).is_ok() {
            let _ = fs::File::open(root).and_then(|root| root.sync_all());
        }
        self.make_private(&prefix.into());
    }

    /// Removes the [`denied_bits`] from a file or directory of a `file://` URL, if the file system
    /// has modes. `object_store` creates both with the modes that the umask allows.
    pub(crate) fn make_private(&self, path: &Path) {
        let Service::Directory(root) = &self.service else { return };
        let path = root.join(path.to_string());
        let Some(mode) = mode_of(&path) else { return };
        // A change by a user outside the group would clear SETGID, and a closed root is enough.
        let is_spared = mode & SETGID != 0 && mode_of(root).is_some_and(|it| it & 1 == 0);
        let private = mode & !denied_bits(root);
        if private != mode && !is_spared {
            let _ = fs::set_permissions(path, Permissions::from_mode(private));
        }
    }

    /// Returns a client that retries a failed or throttled request for `patience`.
    pub(crate) fn client(
        &self,
        settings: &Settings,
        patience: Duration,
    ) -> object_store::Result<Arc<dyn ObjectStore>> {
        let backoff = BackoffConfig { max_backoff: BACKOFF_MAX, ..BackoffConfig::default() };
        let retry = RetryConfig { backoff, max_retries: usize::MAX, retry_timeout: patience };
        let prefix = Path::from_url_path(self.url.path())?;
        // The library's own default for Google allows an endpoint without TLS.
        let options = ClientOptions::new().with_allow_http(self.service == Service::Google);
        let options = options.with_timeout_disabled();
        macro_rules! client {
            ($builder:ty) => {{
                let builder = <$builder>::new()
                    .with_url(self.url.as_str())
                    .with_retry(retry)
                    .with_http_connector(Connector)
                    .with_client_options(options);
                let all = settings.options().into_iter();
                let known = all.filter_map(|(key, it)| Some((key.parse().ok()?, it)));
                let builder = known.fold(builder, |it, (key, value)| it.with_config(key, value));
                Arc::new(PrefixStore::new(builder.build()?, prefix))
            }};
        }
        Ok(match &self.service {
            Service::S3 => client!(AmazonS3Builder),
            Service::Google => client!(GoogleCloudStorageBuilder),
            Service::Azure => client!(MicrosoftAzureBuilder),
            Service::Directory(path) => {
                Arc::new(LocalFileSystem::new_with_prefix(path)?.with_fsync(true))
            }
        })
    }
}

/// Returns the permissions that the files of a repository must not have. The group keeps its own
/// if it can reach the earlier backups, or if the empty directory was prepared for it.
fn denied_bits(root: &std::path::Path) -> u32 {
    let prepared = || mode_of(root).filter(|mode| mode & 1 == 0 || mode & SETGID != 0);
    let is_shared = mode_of(&root.join(NODES)).or_else(prepared).is_some_and(|it| it & 0o010 != 0);
    if is_shared { 0o007 } else { 0o077 }
}

fn mode_of(path: &std::path::Path) -> Option<u32> {
    Some(fs::metadata(path).ok()?.permissions().mode())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_keeps_its_access_to_an_existing_or_prepared_repository() {
        for (root, nodes, file) in [
            (0o700, None, 0o600),
            (0o755, None, 0o600),
            (0o750, None, 0o640),
            (0o2775, None, 0o640),
            (0o755, Some(0o755), 0o640),
            (0o750, Some(0o700), 0o600),
        ] {
            let (home, repository) = crate::tests::repository();
            let set = |name: &str, mode| {
                fs::set_permissions(home.path().join(name), Permissions::from_mode(mode)).unwrap();
            };
            set(".", root);
            if let Some(mode) = nodes {
                fs::create_dir(home.path().join(NODES)).unwrap();
                set(NODES, mode);
                repository.location.create_private(NODES);
            }
            fs::write(home.path().join("key"), "").unwrap();
            set("key", 0o644);
            repository.location.make_private(&"key".into());
            assert_eq!(mode_of(&home.path().join("key")).unwrap() & 0o777, file, "{root:o}");
            assert!(!repository.location.is_exposed());
        }
    }

    #[test]
    fn a_url_names_a_store_and_nothing_else() {
        for text in ["s3://b", "s3://b/p/q", "gs://b/p", "az://c/p", "file:///var/a%20b"] {
            assert_eq!(format!("{text}/").parse::<Location>().unwrap().to_string(), text);
        }
        for (text, why) in [
            ("/var/backups", "cannot be parsed"),
            ("https://b/p", "scheme is unknown"),
            ("s3:///p", "names no bucket"),
            ("s3://b/p//q", "invalid segment"),
            ("file://backups/p", "not absolute"),
            ("s3://id:hidden@b/p", "in the environment"),
            ("az://c/p?sig=hidden", "in the environment"),
            ("s3://b:9000/p", "in the environment"),
        ] {
            let refusal = text.parse::<Location>().unwrap_err().to_string();
            assert!(refusal.contains(why) && !refusal.contains("hidden"), "{text}: {refusal}");
        }
    }
}
