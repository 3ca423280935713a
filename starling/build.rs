//! Embeds the version, the git commit and the optimization level in the binary.
//!
//! The commit comes from `STARLING_COMMIT` if that is set, or else from git. Without either, only
//! the version is embedded.

use std::path::Path;
use std::process::Command;

fn main() {
    // This stops the build long before the compiler reaches the server's Linux system calls.
    if std::env::var_os("CARGO_CFG_TARGET_OS").is_some_and(|system| system != "linux") {
        println!("cargo::error=the server builds only on Linux; see docs/how-to/containers.md");
    }
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-env-changed=STARLING_COMMIT");
    let level = std::env::var_os("OPT_LEVEL").unwrap_or_default();
    println!("cargo::rustc-env=OPT_LEVEL={}", level.display());
    let version = env!("CARGO_PKG_VERSION");
    match commit() {
        Some(commit) => println!("cargo::rustc-env=STARLING_VERSION={version} ({commit})"),
        None => println!("cargo::rustc-env=STARLING_VERSION={version}"),
    }
}

fn commit() -> Option<String> {
    if let Some(named) = std::env::var_os("STARLING_COMMIT") {
        return named.into_string().ok().filter(|commit| !commit.is_empty());
    }
    let branch = git(&["symbolic-ref", "--quiet", "HEAD"]);
    for name in ["HEAD".to_owned(), "packed-refs".to_owned()].into_iter().chain(branch) {
        watch(&name);
    }
    git(&["rev-parse", "--short=10", "HEAD"])
}

/// Makes Cargo rerun this script when the given git file changes.
fn watch(name: &str) {
    // A path that does not exist would count as changed each time.
    if let Some(path) = git(&["rev-parse", "--git-path", name]).filter(|it| Path::new(it).exists())
    {
        println!("cargo::rerun-if-changed={path}");
    }
}

/// Runs git and returns its output, or `None` if it fails or prints nothing.
fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?.trim().to_owned();
    (output.status.success() && !text.is_empty()).then_some(text)
}
