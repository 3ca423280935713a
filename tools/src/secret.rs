//! `starling secret`: creates and rotates the cluster secret, and prints what is derived from it.

mod file;

use std::io;
use std::path::{Path, PathBuf};

use security::{CertificateError, RotationError, Secret, SecretError, SecretFile};
use shell::Exit;
use shell::common::access::{Access, AccessError, default_secret_file, read_secret_file};
use shell::common::host::Host;
use shell::common::screen::{data, note};

use crate::admin::{DEFAULT_HOST, cut_off_by};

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
        /// Create this new file, atomically and with mode 0600, instead of printing the secret.
        file: Option<PathBuf>,
        /// Succeed and change nothing if FILE is a valid secret file already.
        #[arg(long, requires = "file")]
        if_missing: bool,
    },
    /// Print the CA certificates that clients must trust, as PEM, one per secret.
    Ca(FileArg),
    /// Print the first password of the superuser "admin".
    Password(FileArg),
    /// Print the fingerprint of each secret. The first one is in use, and all are accepted.
    Id(FileArg),
    /// Begin a rotation: accept a new secret too, and print its fingerprint.
    Add {
        /// The file that `starling secret new` has made, or `-` for standard input.
        new: PathBuf,
        #[command(flatten)]
        file: FileArg,
    },
    /// Use the added secret, once clients trust its CA. Refuses unless all members accept it.
    Use(StepArgs),
    /// End a rotation: remove the old secret. Refuses while a member uses it.
    Remove(StepArgs),
}

#[derive(Debug, Clone, clap::Args)]
struct StepArgs {
    /// The fingerprint of the secret, as `starling secret id` prints it.
    fingerprint: String,
    #[command(flatten)]
    file: FileArg,
    /// The node that is asked for the secrets of all members.
    #[arg(long, value_name = "HOST[:PORT]", default_value = DEFAULT_HOST)]
    host: Host,
    /// Ask no node, and change the file even if that cuts members off.
    #[arg(long)]
    force: bool,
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
    #[error("cannot replace {}: {error}", path.display())]
    Replace { path: PathBuf, error: io::Error },
    #[error("{} is unchanged: {error}", path.display())]
    Rotation { path: PathBuf, error: RotationError },
    #[error("{} has {count} secrets: give a file from `starling secret new`", path.display())]
    NotOne { path: PathBuf, count: usize },
    #[error(
        "{} is unchanged, because this step could cut nodes off: {why}\n`starling secure status \
         --host {host}` names the next step, and --force skips this check",
        path.display()
    )]
    Unsafe { path: PathBuf, host: Host, why: String },
    #[error(transparent)]
    Access(#[from] AccessError),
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
    let read = |arg: &FileArg| read_secret_file(&arg.path());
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
        SecretCommand::Add { new, file } => {
            let source = if new == Path::new("-") {
                SecretFile::read_from(Ok(io::stdin()), Path::new("on standard input"))?
            } else {
                read_secret_file(new)?
            };
            let [secret] = source.all() else {
                return Err(SecretCommandError::NotOne {
                    path: new.clone(),
                    count: source.all().len(),
                });
            };
            edit(&file.path(), None, |secrets| secrets.add(secret))?;
            format!("{}\n", secret.id())
        }
        SecretCommand::Use(step) => step.run(SecretFile::switch_to)?,
        SecretCommand::Remove(step) => step.run(SecretFile::remove)?,
    })
}

impl FileArg {
    fn path(&self) -> PathBuf {
        self.file.clone().unwrap_or_else(default_secret_file)
    }
}

impl StepArgs {
    fn run(
        &self,
        step: fn(&mut SecretFile, &str) -> Result<(), RotationError>,
    ) -> Result<String, SecretCommandError> {
        let host = Some(&self.host).filter(|_| !self.force);
        edit(&self.file.path(), host, |secrets| step(secrets, &self.fingerprint))?;
        Ok(String::new())
    }
}

/// Changes a valid secret file. With `host`, it first checks the result against all members.
fn edit(
    path: &Path,
    host: Option<&Host>,
    change: impl FnOnce(&mut SecretFile) -> Result<(), RotationError>,
) -> Result<(), SecretCommandError> {
    let failed = |error| SecretCommandError::Replace { path: path.to_owned(), error };
    let locked = file::Locked::new(path);
    let before = read_secret_file(path)?;
    let mut after = before.clone();
    change(&mut after)
        .map_err(|error| SecretCommandError::Rotation { path: path.into(), error })?;
    if after == before {
        return Ok(());
    }
    if let Some(host) = host
        && let Some(why) = cut_off_by(host, Access::default().trusting(path, &before)?, &after)
    {
        return Err(SecretCommandError::Unsafe { path: path.to_owned(), host: host.clone(), why });
    }
    let text = after.to_text();
    // Long comments could bring the file over its limit.
    SecretFile::read_from(Ok(text.as_bytes()), path)?;
    locked.and_then(|locked| locked.replace(&text)).map_err(failed)
}

/// Creates the file with a new secret.
fn create(path: &Path) -> Result<(), SecretCommandError> {
    let text = SecretFile::from(Secret::generate()?).to_text();
    file::create(path, &text).map_err(|error| match error.kind() {
        io::ErrorKind::AlreadyExists => SecretCommandError::Exists(path.to_owned()),
        _ => SecretCommandError::Create { path: path.to_owned(), error },
    })
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;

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
    fn an_edit_keeps_the_mode_and_a_link_and_a_refused_one_keeps_the_contents() {
        let folder = tempfile::tempdir().unwrap();
        let [real, link, new] = ["real", "link", "new"].map(|name| folder.path().join(name));
        create(&real).and(create(&new)).unwrap();
        fs::set_permissions(&real, fs::Permissions::from_mode(0o440)).unwrap();
        std::os::unix::fs::symlink(&real, &link).unwrap();
        let add = |new: &Path| {
            run(&SecretCommand::Add { new: new.into(), file: FileArg { file: Some(link.clone()) } })
        };
        let id = add(&new).unwrap();
        let secrets = SecretFile::read(&real).unwrap();
        assert_eq!(format!("{}\n", secrets.all()[1].id()), id);
        assert_eq!(fs::metadata(&real).unwrap().permissions().mode() & 0o777, 0o440);
        assert!(link.is_symlink());
        assert!(add(&real).unwrap_err().to_string().contains("has 2 secrets"));
        let error = edit(&link, None, |it| it.switch_to("0a")).unwrap_err().to_string();
        assert!(error.contains("is unchanged: it has no secret \"0a\""), "{error}");
        assert_eq!(SecretFile::read(&real).unwrap(), secrets);
        assert_eq!(fs::read_dir(&folder).unwrap().count(), 3);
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
