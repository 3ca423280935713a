//! The TLS and login options of all commands, and the rule for when credentials are sent.
//!
//! ```text
//! with TLS      credentials are sent at once, after the certificate is verified
//! without TLS   the first attempt is anonymous; if the node demands a login, the second uses
//!               1. the role's password in plain text, on loopback or if that is allowed, or
//!               2. TLS under the secret file of this machine, as the role or else as admin
//! ```
//!
//! Invariant: the admin token and the derived password are sent only to a node whose certificate is
//! derived from the same secret file.

mod cql;
mod password;
mod source;

use std::env;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use driver::{ConnectError, Tls, TlsError, TlsFailure};
use rustls::ClientConfig;
use security::{
    CertificateError, FollowedSecrets, NODE_NAME, SecretError, SecretFile, Validity, exposure,
};

use crate::Exit;
use crate::common::clock;
use crate::common::screen::note;

pub use password::PASSWORD_VARIABLE;
pub(crate) use password::Password;
pub use source::SourceAccessArgs;

/// The secret file of a node that was installed as documented.
const SECRET_FILE: &str = "/etc/starling/secret";

/// The superuser whose first password is derived from the secret.
const ADMIN: &str = "admin";

/// The section of `--help` that lists these options.
const HEADING: &str = "Connection options";

/// Options for TLS and login.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct AccessArgs {
    /// Log in as this role [env: `STARLING_USER`]. The password is read from --password-file or
    /// `STARLING_PASSWORD`, or else prompted for.
    #[arg(short, long, value_name = "ROLE", help_heading = HEADING)]
    user: Option<String>,
    /// Read the password from the first line of this file.
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    password_file: Option<PathBuf>,
    /// Use TLS, and trust the system's CAs.
    #[arg(long, help_heading = HEADING)]
    tls: bool,
    /// Use TLS, and trust the CAs in this PEM file [env: `STARLING_CA`].
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    ca: Option<PathBuf>,
    /// Use TLS, and expect this name in certificates instead of the node's address.
    #[arg(long, value_name = "NAME", help_heading = HEADING)]
    tls_name: Option<String>,
    /// Only the source of an import has this option.
    #[arg(skip)]
    tls_any_name: bool,
    /// Use TLS, trust the nodes that have this cluster secret, and act as admin unless a role is
    /// given.
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    #[arg(conflicts_with_all = ["tls", "ca", "tls_name"])]
    secret_file: Option<PathBuf>,
    /// Allow sending the password without TLS to an address that is not loopback.
    #[arg(long, help_heading = HEADING)]
    allow_plain_password: bool,
    /// Use TLS, and log in with the client certificate in this PEM file instead of a password.
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    #[arg(conflicts_with_all = ["user", "password_file", "secret_file"])]
    cert: Option<PathBuf>,
    /// The key of the client certificate [default: the file of --cert].
    #[arg(long, value_name = "FILE", help_heading = HEADING, requires = "cert")]
    key: Option<PathBuf>,
}

/// How a command connects and logs in. The default is anonymous plain text.
#[derive(Debug, Clone, Default)]
pub struct Access {
    tls: Option<Arc<ClientConfig>>,
    /// Like `tls`, with a client certificate. It is used unless there is a role.
    certified: Option<Arc<ClientConfig>>,
    /// The secret file that `tls` trusts.
    secret: Option<Arc<FollowedSecrets>>,
    role: Option<(String, Password)>,
    /// The role in `STARLING_USER`, if its password is asked for only once a node demands a login.
    ambient_user: Option<String>,
    allows_plain_password: bool,
    /// Whether the role's password is sent without TLS.
    sends_plain_password: bool,
    /// Whether the cluster is the source of an import, to which this machine's secret file does not
    /// apply.
    is_source: bool,
}

/// Why a command cannot connect or log in.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum AccessError {
    #[error(
        "no password for {user}: set STARLING_PASSWORD, give --password-file, or run the command \
         in a terminal"
    )]
    NoPassword { user: String },
    #[error("--password-file needs a role: give -u, or set STARLING_USER")]
    NoUser,
    #[error("cannot read the password from {from}: {error}")]
    Password { from: String, error: io::Error },
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Secret(#[from] SecretError),
    #[error(transparent)]
    Certificate(#[from] CertificateError),
    #[error(
        "{node} requires a login: give -u ROLE and --ca FILE, or --secret-file FILE{}",
        unusable.as_ref().map(|error| format!(" ({error})")).unwrap_or_default()
    )]
    LoginRequired { node: String, unusable: Option<SecretError> },
    #[error(
        "the password is not sent to {node} in plain text: use TLS with --ca FILE or --tls, or \
         give --allow-plain-password"
    )]
    PlainPassword { node: String },
    #[error("{error}{hint}")]
    Connect { error: ConnectError, hint: String },
}

impl AccessArgs {
    /// Reads the files and the environment, and prompts for the password if necessary.
    pub fn resolve(&self) -> Result<Access, AccessError> {
        let ca = self.ca.clone().or_else(|| variable("STARLING_CA").map(PathBuf::from));
        let access = self.transport(ca)?;
        if self.cert.is_some() {
            return Ok(access);
        }
        let from_environment = || variable("STARLING_USER").map(|it| it.to_string_lossy().into());
        let has_password = self.password_file.is_some() || env::var_os(PASSWORD_VARIABLE).is_some();
        match self.user.clone().or_else(from_environment) {
            // The variable may be set for another cluster, or for another purpose.
            Some(user) if self.user.is_none() && !has_password && access.tls.is_none() => {
                Ok(Access { ambient_user: Some(user), ..access })
            }
            Some(user) => {
                let password =
                    Password::of(&user, self.password_file.as_deref(), PASSWORD_VARIABLE)?;
                Ok(access.as_role(user, password))
            }
            None if self.password_file.is_some() => Err(AccessError::NoUser),
            None => Ok(access),
        }
    }

    /// Returns an access with the TLS options and without a role. `ca` replaces `--ca`.
    fn transport(&self, ca: Option<PathBuf>) -> Result<Access, AccessError> {
        let mut access =
            Access { allows_plain_password: self.allow_plain_password, ..Access::default() };
        if let Some(path) = &self.secret_file {
            access = access.trusting(path, &read_secret_file(path)?)?;
        } else if ca.is_some() || self.tls || self.tls_name.is_some() || self.cert.is_some() {
            let mut tls = ca.map_or_else(Tls::system_roots, Tls::ca_file)?;
            if let Some(name) = &self.tls_name {
                tls = tls.verify_name(name)?;
            } else if self.tls_any_name {
                tls = tls.accept_any_name();
            }
            access.tls = Some(Arc::new(tls.clone().into_config()));
            if let Some(chain) = &self.cert {
                let key = self.key.as_ref().unwrap_or(chain);
                access.certified =
                    Some(Arc::new(tls.client_certificate_files(chain, key)?.into_config()));
                let dates = Validity::of_file(chain).and_then(|it| it.warning(clock::wall_time()));
                warn(dates.map(|it| format!("the certificate in {} {it}", chain.display())));
                warn(exposure("the key of the client certificate", key));
            }
        }
        Ok(access)
    }
}

impl Access {
    /// Returns the same access for another role.
    pub(crate) fn as_role(&self, name: String, password: Password) -> Self {
        Self {
            role: Some((name, password)),
            ambient_user: None,
            sends_plain_password: false,
            ..self.clone()
        }
    }

    /// Returns the access for another address, which may not be on loopback.
    pub(crate) fn for_other_node(&self) -> Self {
        Self { sends_plain_password: false, ..self.clone() }
    }

    /// The TLS settings, unless the connection is in plain text.
    pub fn tls(&self) -> Option<&Arc<ClientConfig>> {
        self.certified.as_ref().filter(|_| self.role.is_none()).or(self.tls.as_ref())
    }

    /// The value of the HTTP header `Authorization`, if credentials are to be sent.
    pub fn authorization(&self) -> Option<String> {
        match (self.sent_role(), &self.secret) {
            (Some((name, password)), _) => {
                Some(format!("Basic {}", STANDARD.encode(format!("{name}:{}", password.0))))
            }
            (None, Some(file)) => Some(format!("Bearer {}", file.latest().current().admin_token())),
            (None, None) => None,
        }
    }

    /// Returns the access for a second attempt after `nodes`, given as `host:port`, have demanded a
    /// login. Returns `None` if credentials were sent already.
    pub fn after_login_demand(&self, nodes: &[String]) -> Result<Option<Self>, AccessError> {
        if let Some(access) = self.with_ambient_user()? {
            return access.after_login_demand(nodes);
        }
        if self.sent_role().is_some() || self.secret.is_some() || self.certified.is_some() {
            return Ok(None);
        }
        if self.tls.is_some() {
            return Err(AccessError::LoginRequired { node: nodes.join(", "), unusable: None });
        }
        let remote = nodes.iter().find(|node| !is_loopback(node));
        if self.role.is_some() && (remote.is_none() || self.allows_plain_password) {
            return Ok(Some(Self { sends_plain_password: true, ..self.clone() }));
        }
        self.with_local_secret(remote.cloned().unwrap_or_else(|| nodes.join(", "))).map(Some)
    }

    /// Like [`Self::after_login_demand`], for a node that accepts no password in plain text from
    /// this client. That can be so on loopback too, behind a tunnel.
    pub fn after_tls_demand(&self, node: &str) -> Result<Option<Self>, AccessError> {
        if let Some(access) = self.with_ambient_user()? {
            return access.after_tls_demand(node);
        }
        self.tls.is_none().then(|| self.with_local_secret(node.to_owned())).transpose()
    }

    /// Names the options that may fix a failed handshake. The text continues an error message.
    pub fn tls_hint(&self, failure: &TlsFailure) -> String {
        match (failure, &self.secret) {
            (TlsFailure::UnknownCa, Some(file)) => {
                format!(". The node does not use the secret in {}", file.path().display())
            }
            (TlsFailure::UnknownCa, None) => ". Give the CA with --ca FILE".to_owned(),
            (TlsFailure::WrongName { .. }, None) => {
                format!(". Give the name with --tls-name; derived certificates have {NODE_NAME}")
            }
            (TlsFailure::Other { why }, None) if self.is_source && why.contains("common name") => {
                ". To check only who has issued it, give --tls-any-name".to_owned()
            }
            _ => String::new(),
        }
    }

    /// Prompts for the password of the role in `STARLING_USER`, if that was put off.
    fn with_ambient_user(&self) -> Result<Option<Self>, AccessError> {
        let Some(user) = &self.ambient_user else { return Ok(None) };
        Ok(Some(self.as_role(user.clone(), Password::of(user, None, PASSWORD_VARIABLE)?)))
    }

    /// The role and its password, if they are to be sent.
    fn sent_role(&self) -> Option<&(String, Password)> {
        self.role.as_ref().filter(|_| self.tls.is_some() || self.sends_plain_password)
    }

    /// Switches from plain text to TLS under this machine's secret file, as `node` needs it.
    fn with_local_secret(&self, node: String) -> Result<Self, AccessError> {
        if self.is_source {
            return Err(match self.role {
                Some(_) => AccessError::PlainPassword { node },
                None => AccessError::LoginRequired { node, unusable: None },
            });
        }
        let path = default_secret_file();
        match SecretFile::read(&path) {
            Ok(secrets) => self.trusting(&path, &secrets),
            Err(_) if self.role.is_some() => Err(AccessError::PlainPassword { node }),
            Err(error) => {
                let is_absent = matches!(&error, SecretError::Unreadable { error, .. }
                    if error.kind() == io::ErrorKind::NotFound && path == Path::new(SECRET_FILE));
                Err(AccessError::LoginRequired { node, unusable: (!is_absent).then_some(error) })
            }
        }
    }

    /// Uses TLS under a secret file, and its token or password unless there is a role.
    pub fn trusting(&self, path: &Path, secrets: &SecretFile) -> Result<Self, AccessError> {
        let file = Arc::new(FollowedSecrets::new(path, secrets.clone()));
        Ok(Self {
            tls: Some(Arc::new(file.client_config()?)),
            secret: Some(file),
            sends_plain_password: false,
            ..self.clone()
        })
    }
}

impl AccessError {
    /// Returns the exit status for this error.
    pub fn exit(&self) -> Exit {
        match self {
            Self::NoPassword { .. } | Self::NoUser => Exit::Usage,
            Self::Connect { error, .. } if error.is_unreachable() => Exit::Unreachable,
            _ => Exit::Failed,
        }
    }
}

/// Returns the path at which a node on this machine has its secret file.
pub fn default_secret_file() -> PathBuf {
    variable("STARLING_SECURITY__SECRET_FILE").unwrap_or_else(|| SECRET_FILE.into()).into()
}

/// Reads a secret file that the user has named, and warns if it is not private.
pub fn read_secret_file(path: &Path) -> Result<SecretFile, SecretError> {
    SecretFile::read(path).inspect(|_| warn(exposure("the secret file", path)))
}

fn warn(warning: Option<String>) {
    if let Some(warning) = warning {
        note(&format!("warning: {warning}"));
    }
}

/// Returns an environment variable, unless it is empty.
fn variable(name: &str) -> Option<std::ffi::OsString> {
    env::var_os(name).filter(|value| !value.is_empty())
}

/// Whether `host:port` is a loopback address or `localhost`. Any other name could resolve to
/// something else the next time.
pub fn is_loopback(node: &str) -> bool {
    node.parse::<SocketAddr>().is_ok_and(|address| address.ip().to_canonical().is_loopback())
        || node.rsplit_once(':').is_some_and(|(name, _)| name.eq_ignore_ascii_case("localhost"))
}

#[cfg(test)]
mod tests {
    use security::Secret;

    use super::*;

    fn alice(access: &Access) -> Access {
        access.as_role("alice".to_owned(), Password("hunter2".to_owned()))
    }

    fn demanded(access: &Access, node: &str) -> Option<Access> {
        access.after_login_demand(&[node.to_owned()]).ok().flatten()
    }

    #[test]
    fn a_password_is_sent_in_plain_text_only_on_demand_and_only_to_loopback() {
        let plain = alice(&Access::default());
        assert_eq!(plain.authorization(), None);
        for node in ["127.0.0.9:1", "[::1]:1", "[::ffff:127.0.0.1]:1"] {
            let second = demanded(&plain, node).unwrap();
            assert_eq!(second.authorization().unwrap(), "Basic YWxpY2U6aHVudGVyMg==");
            assert!(second.after_login_demand(&[node.to_owned()]).unwrap().is_none());
        }
        // A secret file on this machine would lead to TLS.
        assert!(demanded(&plain, "192.0.2.1:1").is_none_or(|second| second.tls.is_some()));
        let allowed = Access { allows_plain_password: true, ..plain };
        assert!(demanded(&allowed, "192.0.2.1:1").unwrap().sends_plain_password);
    }

    #[test]
    fn a_role_takes_precedence_over_the_token_and_debug_output_shows_neither() {
        let secret = Secret::generate().unwrap();
        let admin = Access::default().trusting(Path::new("s"), &secret.clone().into()).unwrap();
        assert_eq!(admin.authorization().unwrap(), format!("Bearer {}", secret.admin_token()));
        assert!(alice(&admin).authorization().unwrap().starts_with("Basic "));
        let shown = format!("{:?}", alice(&admin));
        assert!(!shown.contains("hunter2") && !shown.contains(&secret.to_line()), "{shown}");
    }
}
