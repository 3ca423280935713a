//! A cluster secret in a file, with the CA for its clients beside it.

use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::Result;
use security::{Secret, SecretFile};

/// A secret file that a test has made.
#[derive(Debug, Clone)]
pub struct TestSecret {
    file: PathBuf,
    secret: Secret,
}

impl TestSecret {
    /// Writes a new secret into `file`.
    pub fn create(file: &Path) -> Result<Self> {
        let created = Self { file: file.to_owned(), secret: Secret::generate()? };
        created.write(&[&created.secret])?;
        Ok(created)
    }

    /// Replaces the lines of the file atomically, and updates the CA file.
    pub fn write(&self, secrets: &[&Secret]) -> Result<()> {
        let fresh = self.file.with_extension("new");
        let mut file = File::options().write(true).create_new(true).mode(0o600).open(&fresh)?;
        secrets.iter().try_for_each(|secret| writeln!(file, "{}", secret.to_line()))?;
        fs::rename(fresh, &self.file)?;
        Ok(fs::write(self.ca_file(), self.read()?.client_ca_pem()?)?)
    }

    /// The secrets that the file has now.
    pub fn read(&self) -> Result<SecretFile> {
        Ok(SecretFile::read(&self.file)?)
    }

    /// The TLS settings of a client that trusts the secrets which the file has now.
    pub fn trust(&self) -> Result<rustls::ClientConfig> {
        Ok(security::trust_cluster(&self.read()?)?)
    }

    /// The secret that the file was created with.
    pub fn first(&self) -> &Secret {
        &self.secret
    }

    /// The path of the secret file.
    pub fn file(&self) -> &Path {
        &self.file
    }

    /// The path of the CA file.
    pub fn ca_file(&self) -> PathBuf {
        self.file.with_extension("pem")
    }

    /// The password of `admin` under the first secret.
    pub fn admin_password(&self) -> String {
        self.secret.admin_password()
    }
}
