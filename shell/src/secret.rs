//! `starling secret`: creates the cluster secret, and prints what is derived from it.

use std::fs::{File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use security::{CertificateError, Secret, SecretError, SecretFile};

use crate::Exit;
use crate::access::default_secret_file;
use crate::screen::{data, note};

/// `starling secret`.
#[derive(Debug, Clone, clap::Args)]
pub struct SecretArgs {
    #[command(subcommand)]
    command: SecretCommand,
}

#[derive(Debug, Clone, clap::Subcommand)]
enum SecretCommand {
    /// Make a cluster secret. Every node of the cluster needs the same one.
    New {
        /// Create this file, readable only by its owner, instead of printing the secret.
        file: Option<PathBuf>,
        /// Succeed and change nothing if FILE is a valid secret file already.
        #[arg(long, requires = "file")]
        if_missing: bool,
    },
    /// Print the CA certificates that clients must trust, as PEM.
    Ca(FileArg),
    /// Print the first password of the superuser "admin".
    Password(FileArg),
    /// Print the fingerprint of each secret. The first one is in use, and all are accepted.
    Id(FileArg),
}

#[derive(Debug, Clone, clap::Args)]
struct FileArg {
    /// The secret file [default: `STARLING_SECURITY__SECRET_FILE`, or `/etc/starling/secret`].
    file: Option<PathBuf>,
}

#[derive(Debug, thiserror::Error)]
enum SecretCommandError {
    #[error(transparent)]
    Read(#[from] SecretError),
    #[error(transparent)]
    Certificate(#[from] CertificateError),
    #[error("{} exists and is not overwritten; --if-missing accepts a valid file", .0.display())]
    Exists(PathBuf),
    #[error("cannot create {}: {error}", path.display())]
    Create { path: PathBuf, error: io::Error },
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Runs `starling secret`.
pub fn secret(args: &SecretArgs) -> Exit {
    match run(&args.command).and_then(|text| Ok(data(&text)?)) {
        Ok(()) => Exit::Done,
        Err(error) => {
            note(&error.to_string());
            Exit::Failed
        }
    }
}

/// Returns the text for standard output.
fn run(command: &SecretCommand) -> Result<String, SecretCommandError> {
    let read =
        |arg: &FileArg| SecretFile::read(&arg.file.clone().unwrap_or_else(default_secret_file));
    Ok(match command {
        SecretCommand::New { file: None, .. } => Secret::generate()?.to_line() + "\n",
        SecretCommand::New { file: Some(path), if_missing } => {
            match create(path) {
                Err(SecretCommandError::Exists(_)) if *if_missing => drop(SecretFile::read(path)?),
                created => created?,
            }
            String::new()
        }
        SecretCommand::Ca(file) => read(file)?.client_ca_pem()?,
        SecretCommand::Password(file) => read(file)?.current().admin_password() + "\n",
        SecretCommand::Id(file) => {
            read(file)?.all().iter().map(|secret| secret.id().to_string() + "\n").collect()
        }
    })
}

/// Creates the file with a new secret. The file appears complete or not at all.
fn create(path: &Path) -> Result<(), SecretCommandError> {
    let write = || {
        // Checked first, because the directory may be read-only.
        if path.symlink_metadata().is_ok() {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        let folder = path.parent().filter(|it| *it != Path::new("")).unwrap_or(Path::new("."));
        let handle = File::open(folder)?;
        let mut file = tempfile::Builder::new()
            .permissions(Permissions::from_mode(0o600))
            .tempfile_in(folder)?;
        writeln!(file, "{}", Secret::generate()?.to_line())?;
        file.as_file().sync_all()?;
        file.persist_noclobber(path)?;
        handle.sync_all()
    };
    write().map_err(|error: io::Error| match error.kind() {
        io::ErrorKind::AlreadyExists => SecretCommandError::Exists(path.to_owned()),
        _ => SecretCommandError::Create { path: path.to_owned(), error },
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_file_is_private_and_never_overwritten() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("secret");
        let new = |if_missing| run(&SecretCommand::New { file: Some(path.clone()), if_missing });
        assert_eq!(new(true).unwrap(), "");
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        let first = SecretFile::read(&path).unwrap();
        assert!(new(false).unwrap_err().to_string().contains("is not overwritten"));
        new(true).unwrap();
        assert_eq!(SecretFile::read(&path).unwrap(), first);
        assert_eq!(fs::read_dir(&folder).unwrap().count(), 1);
        fs::write(&path, "").unwrap();
        assert!(new(true).unwrap_err().to_string().contains("is empty"));
    }

    #[test]
    fn all_secrets_have_a_ca_and_the_first_has_the_password() {
        let new = || run(&SecretCommand::New { file: None, if_missing: false }).unwrap();
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, new() + &new()).unwrap();
        let secrets = SecretFile::read(file.path()).unwrap();
        let [first, second] = secrets.all() else { panic!("{secrets:?}") };
        let show = |command: fn(FileArg) -> SecretCommand| {
            run(&command(FileArg { file: Some(file.path().to_owned()) })).unwrap()
        };
        assert_eq!(show(SecretCommand::Ca).matches("BEGIN CERTIFICATE").count(), 2);
        assert_eq!(show(SecretCommand::Password), first.admin_password() + "\n");
        assert_eq!(show(SecretCommand::Id), format!("{}\n{}\n", first.id(), second.id()));
    }
}
