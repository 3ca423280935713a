//! `pip` installs the Python package from a Git address. The other tests install its wheel.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::python::{self, Python};
use harness::{place, wait};

const LIMIT: Duration = Duration::from_mins(5);

#[test]
fn pip_installs_the_typed_package_of_this_version_from_git() -> Result<()> {
    let (python, home) = (Python::with(python::DRIVER)?, tempfile::tempdir()?);
    let run = |arguments: &[&str]| -> Result<()> {
        let mut command = python.command("python");
        wait::output(command.args(arguments).current_dir(home.path()), LIMIT)?;
        Ok(())
    };
    let url = format!("git+file://{}#subdirectory=driver/python", place::repository().display());
    run(&["-m", "pip", "install", "--no-deps", "--target", ".", &url])?;
    run(&["-c", "from starling import connect"])?;
    let metadata = concat!("starling_driver-", env!("CARGO_PKG_VERSION"), ".dist-info");
    for path in ["starling/py.typed", metadata] {
        ensure!(home.path().join(path).exists(), "pip has not installed {path}");
    }
    Ok(())
}
