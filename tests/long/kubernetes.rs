//! How `docker/k8s/apply` chooses between an open and a secured cluster. A stand-in for `kubectl`
//! can fail at each call. `make prove-kubernetes` runs the script on a real Kubernetes.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use anyhow::{Result, ensure};
use harness::place;
use tempfile::TempDir;

/// Keeps each object as a file in the working directory. The call number `FAILING_CALL` fails.
const KUBECTL: &str = r#"#!/bin/sh
printf '%s\n' "$*" >>calls
[ "$(wc -l <calls)" -ne "$FAILING_CALL" ] || { echo 'the server is unreachable' >&2; exit 1; }
if [ "$1" = kustomize ]; then
    printf '%s\n' 'secretName: "starling-cluster-secret"' 'args:' '  - serve'
    exit
fi
[ "$1" = --namespace=shop ] || exit 1
shift
case $* in
'get statefulset '*) [ ! -e "$3" ] || grep -E '^ *(args:|- |secretName:)' "$3" ;;
'get StatefulSet '* | 'get statefulsets '*) ;;
'get secret '*) [ ! -e secret ] || echo secret/starling-cluster-secret ;;
'get persistentvolumeclaims '*) [ ! -e volumes ] || echo persistentvolumeclaim/data-starling-0 ;;
'create secret '*) [ ! -e secret ] && cat >secret ;;
'apply --filename -') tee starling >starling-extra && touch volumes ;;
*) exit 1 ;;
esac
"#;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mode {
    Open,
    Securing,
    Secure,
}

struct Namespace(TempDir);

impl Namespace {
    fn new() -> Result<Self> {
        let home = tempfile::tempdir()?;
        let kubectl = home.path().join("kubectl");
        fs::write(&kubectl, KUBECTL)?;
        fs::set_permissions(kubectl, Permissions::from_mode(0o755))?;
        Ok(Self(home))
    }

    fn with(mode: Mode) -> Result<Self> {
        let namespace = Self::new()?;
        let steps: &[&[&str]] = match mode {
            Mode::Open => &[&["--open"]],
            Mode::Securing => &[&["--open"], &["--securing"]],
            Mode::Secure => &[&[]],
        };
        for options in steps {
            namespace.apply(options)?;
        }
        ensure!(namespace.mode() == Some(mode), "{:?}", namespace.mode());
        Ok(namespace)
    }

    /// Returns the script's messages, which are the error if it fails.
    fn apply(&self, options: &[&str]) -> Result<String> {
        self.apply_failing(options, 0)
    }

    fn apply_failing(&self, options: &[&str], failing_call: usize) -> Result<String> {
        let home = self.0.path();
        fs::write(home.join("calls"), "")?;
        let output = Command::new(place::repository().join("docker/k8s/apply"))
            .arg("--namespace=shop")
            .args(options)
            .current_dir(home)
            .env("PATH", format!("{}:/usr/bin:/bin", home.display()))
            .env("FAILING_CALL", failing_call.to_string())
            .output()?;
        let messages = String::from_utf8([output.stdout, output.stderr].concat())?;
        ensure!(output.status.success(), "{messages}");
        Ok(messages)
    }

    /// Checks that the script fails with this advice, and changes nothing.
    fn refuses(&self, options: &[&str], advice: &str) -> Result<()> {
        let objects = || ["starling", "secret"].map(|name| self.read(name));
        let before = objects();
        let result = self.apply(options);
        let is_refused = result.as_ref().is_err_and(|error| error.to_string().contains(advice));
        ensure!(is_refused && objects() == before, "{options:?}: {result:?}");
        Ok(())
    }

    fn read(&self, name: &str) -> Option<String> {
        fs::read_to_string(self.0.path().join(name)).ok()
    }

    fn delete(&self, names: &[&str]) -> Result<()> {
        Ok(names.iter().try_for_each(|name| fs::remove_file(self.0.path().join(name)))?)
    }

    fn mode(&self) -> Option<Mode> {
        let manifest = self.read("starling")?;
        Some(match (manifest.contains("secretName"), manifest.contains("--insecure")) {
            (false, _) => Mode::Open,
            (true, true) => Mode::Securing,
            (true, false) => Mode::Secure,
        })
    }
}

#[test]
fn a_new_installation_is_secured_unless_it_is_declared_open() -> Result<()> {
    let namespace = Namespace::new()?;
    namespace.refuses(&["--securing"], "no cluster to secure")?;
    namespace.refuses(&["--open", "--secure"], "exclude each other")?;
    let messages = namespace.apply(&[])?;
    let secret = namespace.read("secret").unwrap_or_default();
    ensure!(namespace.mode() == Some(Mode::Secure) && secret.trim().len() == 64);
    ensure!(messages.contains("starling secret password"), "{messages}");
    let calls = namespace.read("calls").unwrap_or_default();
    ensure!(!messages.contains(secret.trim()) && !calls.contains(secret.trim()));
    ensure!(Namespace::with(Mode::Open)?.read("secret").is_none());
    Ok(())
}

#[test]
fn an_installation_keeps_its_mode_while_one_stateful_set_exists() -> Result<()> {
    for mode in [Mode::Open, Mode::Securing, Mode::Secure] {
        let namespace = Namespace::with(mode)?;
        let secret = namespace.read("secret");
        for deleted in [&[][..], &["starling"], &["starling-extra"]] {
            namespace.delete(deleted)?;
            namespace.apply(&[])?;
            ensure!(namespace.mode() == Some(mode), "{mode:?} without {deleted:?}");
            ensure!(namespace.read("secret") == secret);
        }
        if mode == Mode::Open {
            namespace.refuses(&["--secure"], "begin with --securing")?;
        } else {
            namespace.refuses(&["--open"], "omit --open")?;
            namespace.apply(&["--secure"])?;
            ensure!(namespace.mode() == Some(Mode::Secure));
            namespace.delete(&["secret"])?;
            namespace.refuses(&[], "restore it")?;
        }
    }
    Ok(())
}

#[test]
fn remaining_volumes_get_neither_another_mode_nor_another_secret() -> Result<()> {
    let sets = ["starling", "starling-extra"];
    for (mode, options) in
        [(Mode::Open, &["--open"][..]), (Mode::Securing, &["--securing"]), (Mode::Secure, &[])]
    {
        let namespace = Namespace::with(mode)?;
        let secret = namespace.read("secret");
        namespace.delete(&sets)?;
        if mode == Mode::Open {
            namespace.refuses(&[], "give --open")?;
            namespace.refuses(&["--secure"], "restore the Secret")?;
        } else {
            namespace.refuses(&["--open"], "omit --open")?;
        }
        namespace.apply(options)?;
        ensure!(namespace.mode() == Some(mode) && namespace.read("secret") == secret, "{mode:?}");
    }
    Ok(())
}

#[test]
fn a_run_that_ends_at_any_call_changes_no_mode_and_can_be_repeated() -> Result<()> {
    for installed in [None, Some(Mode::Open), Some(Mode::Secure)] {
        let prepare = || installed.map_or_else(Namespace::new, Namespace::with);
        let undisturbed = prepare()?;
        undisturbed.apply(&[])?;
        let calls = undisturbed.read("calls").unwrap_or_default();
        ensure!(calls.contains("apply"), "{calls}");
        for (at, call) in calls.lines().enumerate() {
            let namespace = prepare()?;
            ensure!(namespace.apply_failing(&[], at + 1).is_err(), "ignored: {call}");
            ensure!(namespace.mode() == installed, "{call}");
            let secret = namespace.read("secret");
            namespace.apply(&[])?;
            ensure!(namespace.mode() == undisturbed.mode(), "{call}");
            ensure!(secret.is_none() || namespace.read("secret") == secret, "{call}");
        }
    }
    Ok(())
}
