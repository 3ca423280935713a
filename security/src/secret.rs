//! The secret file: one line of 64 hexadecimal digits per secret.
//!
//! The first line is used and all lines are accepted, so that a secret can be rotated node by node.
//! The comments `# new secret FINGERPRINT` and `# old secret FINGERPRINT` mark the spare ones.
//! Without them, the files before and after the switch look alike, and the next step is unknown.

use std::collections::BTreeSet;
use std::fmt;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use crate::authority::{Authority, CertificateError};

/// The maximum number of secrets in a file.
const SECRETS_MAX: usize = 8;

/// The maximum size of a secret file.
const FILE_BYTES_MAX: u64 = 16 << 10;

/// These begin the comments that mark an added and a replaced secret.
const NEW_MARK: &str = "# new secret ";
const OLD_MARK: &str = "# old secret ";

/// A random secret has fewer different bytes with a probability below 2⁻⁶⁰.
const DISTINCT_BYTES_MIN: usize = 12;

/// 32 random bytes, from which a cluster's keys and first password are derived.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(blake3::Hash);

/// A public fingerprint of a secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SecretId(pub u64);

/// The secrets of a file, in its order. There is at least one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SecretFile {
    secrets: Vec<Secret>,
    /// The secrets that were added, and wait to be used.
    added: Vec<SecretId>,
    /// The secrets that were replaced, and wait to be removed.
    old: Vec<SecretId>,
    /// All other comments.
    comments: Vec<String>,
}

/// Why a step of a rotation does not fit a secret file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum RotationError {
    #[error("it has no secret {wanted:?}, only {present}")]
    Absent { wanted: String, present: String },
    #[error("the secret {0} is in use: run `starling secret use` with the new one first")]
    InUse(SecretId),
    #[error("it has {SECRETS_MAX} secrets already: run `starling secret remove` first")]
    Full,
}

/// Why a secret file cannot be used.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum SecretError {
    #[error("cannot read the secret file {}: {error}", path.display())]
    Unreadable { path: PathBuf, error: io::Error },
    #[error("the secret file {} {why}; `starling secret new` makes a secret", path.display())]
    Invalid {
        path: PathBuf,
        /// What is wrong. It never quotes the file.
        why: String,
    },
}

impl Secret {
    /// Makes a secret from the operating system's random source.
    ///
    /// # Errors
    /// The random source has failed.
    pub fn generate() -> io::Result<Self> {
        let mut bytes = [0; 32];
        aws_lc_rs::rand::fill(&mut bytes).map_err(|_| io::Error::other("no random bytes"))?;
        Ok(Self(bytes.into()))
    }

    /// The secret as a line of the file, without the line break.
    pub fn to_line(&self) -> String {
        self.0.to_hex().to_string()
    }

    /// The fingerprint, by which operators compare the secrets of nodes.
    pub fn id(&self) -> SecretId {
        let derived = self.derive("starling 2026-12-26 secret id");
        SecretId(u64::from_be_bytes(*derived.first_chunk().expect("32 bytes hold 8")))
    }

    /// The first password of the role `admin`: 160 bits as hexadecimal digits.
    pub fn admin_password(&self) -> String {
        let derived = blake3::Hash::from(self.derive("starling 2026-12-26 admin password"));
        derived.to_hex()[..40].to_owned()
    }

    /// The bearer token for the admin port.
    pub fn admin_token(&self) -> String {
        blake3::Hash::from(self.derive("starling 2026-12-26 admin token")).to_hex().to_string()
    }

    /// Derives a key. Clusters depend on the result, so a `context` must never change.
    pub(crate) fn derive(&self, context: &str) -> [u8; 32] {
        blake3::derive_key(context, self.0.as_bytes())
    }

    fn parse(line: &str) -> Result<Self, String> {
        if !line.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err("is not hexadecimal (a passphrase could be guessed)".to_owned());
        }
        let wrong_length = |_| format!("has {} digits instead of 64", line.len());
        let secret = blake3::Hash::from_hex(line).map_err(wrong_length)?;
        if secret.as_bytes().iter().collect::<BTreeSet<_>>().len() < DISTINCT_BYTES_MIN {
            return Err("is not random".to_owned());
        }
        Ok(Self(secret))
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Secret({})", self.id())
    }
}

impl fmt::Display for SecretId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.0 >> 32)
    }
}

impl SecretFile {
    /// Reads a secret file. Empty lines and lines that begin with `#` are skipped.
    pub fn read(path: &Path) -> Result<Self, SecretError> {
        Self::read_from(File::open(path), path)
    }

    /// Like [`Self::read`], from any source. Errors call it `path`.
    pub fn read_from(source: io::Result<impl io::Read>, path: &Path) -> Result<Self, SecretError> {
        let mut bytes = Vec::new();
        let read = source.and_then(|it| it.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
        read.map_err(|error| SecretError::Unreadable { path: path.to_owned(), error })?;
        Self::parse(&bytes).map_err(|why| SecretError::Invalid { path: path.to_owned(), why })
    }

    /// The secret that is used.
    pub fn current(&self) -> &Secret {
        &self.secrets[0]
    }

    /// All secrets that are accepted, beginning with the one that is used.
    pub fn all(&self) -> &[Secret] {
        &self.secrets
    }

    /// The secrets that were added, and wait to be used.
    pub fn added(&self) -> &[SecretId] {
        &self.added
    }

    /// The secrets that were replaced, and wait to be removed.
    pub fn old(&self) -> &[SecretId] {
        &self.old
    }

    /// Accepts one more secret, unless the file has it.
    pub fn add(&mut self, secret: &Secret) -> Result<(), RotationError> {
        if !self.secrets.contains(secret) {
            if self.secrets.len() >= SECRETS_MAX {
                return Err(RotationError::Full);
            }
            self.secrets.push(secret.clone());
            self.added.push(secret.id());
        }
        Ok(())
    }

    /// Uses the secret with this fingerprint, and marks all others as old.
    pub fn switch_to(&mut self, fingerprint: &str) -> Result<(), RotationError> {
        let at = self.position(fingerprint)?;
        self.secrets[..=at].rotate_right(1);
        self.added.clear();
        self.old = self.secrets[1..].iter().map(Secret::id).collect();
        Ok(())
    }

    /// Stops accepting the secret with this fingerprint.
    pub fn remove(&mut self, fingerprint: &str) -> Result<(), RotationError> {
        let at = self.position(fingerprint)?;
        let id = self.secrets[at].id();
        if at == 0 {
            return Err(RotationError::InUse(id));
        }
        self.secrets.remove(at);
        self.added.retain(|added| *added != id);
        self.old.retain(|old| *old != id);
        Ok(())
    }

    /// The contents of the file: the secrets, and then the comments.
    pub fn to_text(&self) -> String {
        let added = self.added.iter().map(|id| format!("{NEW_MARK}{id}"));
        let marks = added.chain(self.old.iter().map(|id| format!("{OLD_MARK}{id}")));
        let lines = self.secrets.iter().map(Secret::to_line).chain(marks);
        lines.chain(self.comments.iter().cloned()).map(|line| line + "\n").collect()
    }

    fn position(&self, fingerprint: &str) -> Result<usize, RotationError> {
        let ids: Vec<_> = self.secrets.iter().map(|it| it.id().to_string()).collect();
        // The argument is cut, because it may be a secret that was given by mistake.
        let wanted = fingerprint.chars().take(12).collect();
        let at = ids.iter().position(|id| id.eq_ignore_ascii_case(fingerprint));
        at.ok_or_else(|| RotationError::Absent { wanted, present: ids.join(" and ") })
    }

    /// The certificates that clients must trust, as PEM: one per secret.
    pub fn client_ca_pem(&self) -> Result<String, CertificateError> {
        self.secrets.iter().map(Authority::client_pem).collect()
    }

    /// Whether `password` is derived from any of the secrets. The time does not depend on how much
    /// of it is right.
    pub fn is_admin_password(&self, password: &[u8]) -> bool {
        self.derives(password, Secret::admin_password)
    }

    /// Like [`Self::is_admin_password`], for the admin token.
    pub fn is_admin_token(&self, token: &[u8]) -> bool {
        self.derives(token, Secret::admin_token)
    }

    fn derives(&self, given: &[u8], derive: fn(&Secret) -> String) -> bool {
        // Hashes of blake3 are compared in constant time.
        let given = blake3::hash(given);
        self.secrets.iter().any(|secret| blake3::hash(derive(secret).as_bytes()) == given)
    }

    /// Parses the contents of a secret file. The error says what is wrong with it.
    pub fn parse(bytes: &[u8]) -> Result<Self, String> {
        if bytes.len() as u64 > FILE_BYTES_MAX {
            return Err(format!("is longer than {FILE_BYTES_MAX} bytes"));
        }
        let text = String::from_utf8_lossy(bytes);
        let (mut secrets, mut comments, mut marks) = (Vec::new(), Vec::new(), Vec::new());
        for (number, line) in (1..).zip(text.trim_start_matches('\u{feff}').lines().map(str::trim))
        {
            let is_mark = |mark| line.strip_prefix(mark).is_some_and(|id| id.len() == 8);
            if is_mark(NEW_MARK) || is_mark(OLD_MARK) {
                marks.push(line);
            } else if line.starts_with('#') {
                comments.push(line.to_owned());
            } else if !line.is_empty() {
                let secret = Secret::parse(line);
                let secret = secret.map_err(|why| format!("is invalid: line {number} {why}"))?;
                if !secrets.contains(&secret) {
                    secrets.push(secret);
                }
            }
        }
        let [added, old] = [NEW_MARK, OLD_MARK].map(|mark| {
            let spare = secrets.iter().skip(1).map(Secret::id);
            spare.filter(|id| marks.contains(&format!("{mark}{id}").as_str())).collect()
        });
        match secrets.len() {
            0 => Err("is empty".to_owned()),
            1..=SECRETS_MAX => Ok(Self { secrets, added, old, comments }),
            _ => Err(format!("has more than {SECRETS_MAX} secrets")),
        }
    }
}

impl From<Secret> for SecretFile {
    fn from(secret: Secret) -> Self {
        Self { secrets: vec![secret], added: Vec::new(), old: Vec::new(), comments: Vec::new() }
    }
}
