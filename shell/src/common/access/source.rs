//! The TLS and login options for the source of an import.
//!
//! Invariant: the source gets none of the target's credentials. The variables `STARLING_USER`,
//! `STARLING_PASSWORD` and `STARLING_CA`, and this machine's secret file, are not used for it.

use std::path::PathBuf;

use super::{Access, AccessArgs, AccessError, Password};

/// The environment variable with the password for the source.
const PASSWORD_VARIABLE: &str = "STARLING_FROM_PASSWORD";

/// Options for TLS and login at the source.
#[derive(Debug, Clone, clap::Args)]
#[group(requires = "from", multiple = true)]
#[expect(clippy::struct_field_names, reason = "the fields are named like their options")]
pub struct SourceAccessArgs {
    /// Log in to the source as this role. The password is read from --from-password-file or
    /// `STARLING_FROM_PASSWORD`, or else prompted for.
    #[arg(long, value_name = "ROLE")]
    from_user: Option<String>,
    /// Read the password for the source from the first line of this file.
    #[arg(long, value_name = "FILE", requires = "from_user")]
    from_password_file: Option<PathBuf>,
    /// Use TLS to the source, and trust the system's CAs.
    #[arg(long)]
    from_tls: bool,
    /// Use TLS to the source, and trust the CAs in this PEM file.
    #[arg(long, value_name = "FILE")]
    from_ca: Option<PathBuf>,
    /// Use TLS to the source, and expect this name in certificates instead of the node's address.
    #[arg(long, value_name = "NAME")]
    from_tls_name: Option<String>,
    /// Accept every certificate that a CA of --from-ca has issued, whatever its name. Use this for
    /// certificates that have only a common name (CN).
    #[arg(long, requires = "from_ca", conflicts_with_all = ["from_tls_name", "from_secret_file"])]
    from_tls_any_name: bool,
    /// Use TLS to a Starling source with this cluster secret, and act as admin unless a role is
    /// given.
    #[arg(long, value_name = "FILE")]
    #[arg(conflicts_with_all = ["from_tls", "from_ca", "from_tls_name", "from_cert"])]
    from_secret_file: Option<PathBuf>,
    /// Allow sending the password without TLS to a source that is not on loopback.
    #[arg(long)]
    from_allow_plain_password: bool,
    /// Use TLS to the source, and present the client certificate in this PEM file.
    #[arg(long, value_name = "FILE")]
    from_cert: Option<PathBuf>,
    /// The key of that client certificate [default: the file of --from-cert].
    #[arg(long, value_name = "FILE", requires = "from_cert")]
    from_key: Option<PathBuf>,
}

impl SourceAccessArgs {
    /// Reads the files and the password.
    pub fn resolve(&self) -> Result<Access, AccessError> {
        let transport = AccessArgs {
            tls: self.from_tls,
            tls_name: self.from_tls_name.clone(),
            tls_any_name: self.from_tls_any_name,
            secret_file: self.from_secret_file.clone(),
            allow_plain_password: self.from_allow_plain_password,
            cert: self.from_cert.clone(),
            key: self.from_key.clone(),
            ..AccessArgs::default()
        };
        let mut access = Access { is_source: true, ..transport.transport(self.from_ca.clone())? };
        let Some(user) = &self.from_user else { return Ok(access) };
        // Cassandra can require both a client certificate and a password.
        access.tls = access.certified.take().or(access.tls);
        let password = Password::of(user, self.from_password_file.as_deref(), PASSWORD_VARIABLE)?;
        Ok(access.as_role(user.clone(), password))
    }
}

impl AccessError {
    /// Returns the message with the options of the source in place of those of the target.
    pub fn for_source(&self) -> String {
        let text = self.to_string().replace(" --", " --from-").replace(" -u ", " --from-user ");
        // `--host` belongs to another command, which the message advises.
        let text = text.replace("--from-host", "--host");
        text.replace(super::PASSWORD_VARIABLE, PASSWORD_VARIABLE)
    }
}
