//! Runs the tarball and the Debian package as a new user would.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use harness::cluster::READY_LIMIT;
use harness::help::Help;
use harness::place::{self, Network};
use harness::{admin, wait};
use rustix::process::{Pid, Signal, kill_process};

/// Command timeout.
const LIMIT: Duration = Duration::from_mins(10);

#[test]
fn packages_are_reproducible_and_run_with_the_configuration_that_they_bring() -> Result<()> {
    let directory = place::scratch("install")?;
    let packages = Packages::build(&directory.path().join("packages"))?;

    check_second_build(&packages)?;
    let debian = directory.path().join("debian");
    succeed(Command::new("dpkg-deb").arg("--extract").args([&packages.debian, &debian]))?;
    has_help_files(&debian.join("usr/share"), "1.gz", "vendor-completions")?;

    let mut unpack = Command::new("tar");
    unpack.current_dir(directory.path()).arg("-xzf").arg(&packages.tarball);
    succeed(&mut unpack)?;
    let name = packages.tarball.file_name().context("it has a name")?.to_string_lossy();
    let tarball = directory.path().join(name.trim_end_matches(".tar.gz"));
    has_help_files(&tarball.join("share"), "1", "site-functions")?;
    has_no_dead_links(&tarball)?;
    has_no_dead_links(&debian.join("usr/share/doc/starling"))?;

    let settings = debian.join("etc/starling/starling.toml");
    runs(&debian.join("usr/bin/starling"), &settings).context("the Debian package")?;
    runs(&tarball.join("starling"), &tarball.join("starling.toml")).context("the tarball")
}

#[test]
fn man_pages_and_completions_report_bad_arguments() -> Result<()> {
    let directory = place::scratch("man")?;
    let file = directory.path().join("file");
    fs::write(&file, "")?;
    let outcome = wait::run(Command::new(place::binary()?).arg("man").arg(&file), LIMIT)?;
    assert_eq!(outcome.status.code(), Some(1));
    let wanted = format!("cannot write man pages to {}", file.display());
    ensure!(outcome.stderr.contains(&wanted), "{}", outcome.stderr);
    let outcome = wait::run(Command::new(place::binary()?).args(["completions", "csh"]), LIMIT)?;
    assert_eq!(outcome.status.code(), Some(2));
    ensure!(outcome.stderr.contains("bash"), "{}", outcome.stderr);
    Ok(())
}

/// Checks that the same program gives the same packages, and that they say what they need.
fn check_second_build(first: &Packages) -> Result<()> {
    let directory = place::scratch("install-again")?;
    let second = Packages::build(&directory.path().join("second"))?;
    for (one, other) in [(&first.debian, &second.debian), (&first.tarball, &second.tarball)] {
        succeed(Command::new("cmp").args([one, other]))?;
    }

    let ask = |option: &str, name: &str| {
        let mut command = Command::new("dpkg-deb");
        let answer = succeed(command.arg(option).arg(&first.debian).arg(name))?;
        Ok::<_, anyhow::Error>(answer.trim().to_owned())
    };
    assert_eq!(ask("--field", "Package")?, "starling");
    assert_eq!(ask("--field", "Version")?, env!("CARGO_PKG_VERSION"));
    assert_eq!(ask("--field", "Architecture")?, architecture());
    let needed = ask("--field", "Depends")?;
    let names: Vec<_> = needed.split(", ").filter_map(|it| it.split(' ').next()).collect();
    assert_eq!(
        names,
        ["adduser", "ca-certificates", "libc6", "libgcc-s1", "libstdc++6"],
        "{needed}"
    );
    assert_eq!(ask("--info", "conffiles")?, "/etc/starling/starling.toml");
    Ok(())
}

/// Both packages of the program under test.
struct Packages {
    debian: PathBuf,
    tarball: PathBuf,
}

impl Packages {
    fn build(out: &Path) -> Result<Self> {
        let mut build = Command::new(place::repository().join("package/build"));
        build.env("STARLING", place::binary()?).env("OUT", out);
        // Skip compression, because the packages are read only once.
        succeed(build.env("DPKG_DEB_COMPRESSOR_LEVEL", "0"))?;
        let (version, architecture) = (env!("CARGO_PKG_VERSION"), architecture());
        Ok(Self {
            debian: out.join(format!("starling_{version}_{architecture}.deb")),
            tarball: out.join(format!("starling-{version}-{architecture}.tar.gz")),
        })
    }
}

/// Returns Debian's name for this architecture.
fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

/// Checks the man pages and the completion scripts in a package's `share` directory.
fn has_help_files(share: &Path, extension: &str, zsh_directory: &str) -> Result<()> {
    for command in Help::of_all_commands()? {
        let page = share.join(format!("man/man1/{}.{extension}", command.name.replace(' ', "-")));
        let text = succeed(Command::new("gzip").arg("-cdf").arg(&page))?.replace("\\-", "-");
        for option in command.long_options() {
            ensure!(text.contains(option), "{} lacks {option}", page.display());
        }
    }
    let complete = r#"source "$1"; COMP_WORDS=(starling repair --pre); COMP_CWORD=2
        _starling starling --pre repair; echo "${COMPREPLY[@]}""#;
    let script = share.join("bash-completion/completions/starling");
    let completed = succeed(Command::new("bash").args(["-c", complete, "bash"]).arg(script))?;
    assert_eq!(completed, "--preview\n");
    let zsh = fs::read_to_string(share.join("zsh").join(zsh_directory).join("_starling"))?;
    ensure!(zsh.starts_with("#compdef starling\n") && zsh.contains("--preview["), "{zsh}");
    let fish = fs::read_to_string(share.join("fish/vendor_completions.d/starling.fish"))?;
    ensure!(fish.contains("complete -c starling") && fish.contains("-l preview"), "{fish}");
    Ok(())
}

/// Checks that the links of all pages in a directory tree lead to files.
fn has_no_dead_links(root: &Path) -> Result<()> {
    let pages = succeed(Command::new("find").arg(root).args(["-name", "*.md"]))?;
    ensure!(pages.contains("docs/tutorial.md"), "{} lacks the manual", root.display());
    for page in pages.lines().map(Path::new) {
        let text = fs::read_to_string(page)?;
        let links = text.split("](").skip(1).filter_map(|rest| rest.split([')', '#']).next());
        for link in links.filter(|link| !link.is_empty() && !link.contains("://")) {
            ensure!(page.with_file_name(link).exists(), "{}: dead link {link}", page.display());
        }
    }
    Ok(())
}

/// Runs the playground, then starts a node and waits until it is ready.
fn runs(program: &Path, settings: &Path) -> Result<()> {
    let directory = place::scratch("installed")?;
    {
        let _lock = place::lock("playground")?;
        let mut playground = Command::new(program);
        playground.args(["playground", "--format", "json", "-e", "SELECT key FROM system.local"]);
        let answer = succeed(playground.arg("--dir").arg(directory.path().join("playground")))?;
        assert_eq!(answer.trim(), r#"{"key":"local"}"#);
    }
    let network = Network::take()?;
    let address = network.address(0);
    let log = directory.path().join("log");
    let mut serve = Command::new(program);
    serve.arg("serve").arg("--config").arg(settings);
    serve.arg("--data-dir").arg(directory.path().join("data"));
    serve.arg("--listen").arg(address.to_string());
    let mut node = serve.env_clear().stdin(Stdio::null()).stderr(File::create(&log)?).spawn()?;
    let ready = wait::until_true("the node to be ready", READY_LIMIT, || {
        if let Some(status) = node.try_wait()? {
            bail!("it ended with {status}");
        }
        Ok(admin::is_ready(address))
    });
    if ready.is_err() {
        node.kill()?; // It must not outlive the test.
    } else {
        kill_process(Pid::from_child(&node), Signal::TERM)?;
    }
    let status = node.wait()?;
    ready.with_context(|| fs::read_to_string(&log).unwrap_or_default())?;
    ensure!(status.success(), "it answered SIGTERM with {status}");
    Ok(())
}

fn succeed(command: &mut Command) -> Result<String> {
    wait::output(command, LIMIT)
}
