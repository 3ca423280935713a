//! Runs the pytest fixtures of `docs/how-to/test-application.md`, which start their own node.

use std::fs;
use std::process::Stdio;

use anyhow::{Context as _, Result};
use harness::manual::{Manual, examples};
use harness::place::Network;
use harness::python::{self, Python};
use harness::{Process, wait};

use super::LIMIT;
use super::project::{Project, file_name};

const PAGE: &str = "docs/how-to/test-application.md";
const PYTEST: &str = "pytest==9.2.0";

/// A test that keeps its node until pytest is killed.
const HANGING: &str = "\
import pathlib, time
def test_hangs(db):
    pathlib.Path('hanging').touch()
    time.sleep(300)
";

#[test]
fn two_runs_of_the_python_tests_pass_at_once_and_leave_no_node() -> Result<()> {
    let network = Network::take()?;
    let project = copy_page(&network)?;
    for output in project.run_two(&Manual::read(PAGE)?.command("pytest")?)? {
        assert!(output.contains(" 3 passed"), "{output}");
    }
    assert_eq!(count_nodes(&project)?, 0);
    Ok(())
}

#[test]
fn the_node_of_the_python_tests_ends_when_pytest_is_killed() -> Result<()> {
    let network = Network::take()?;
    let project = copy_page(&network)?;
    project.write("test_hangs.py", HANGING)?;
    let mut command = project.command("pytest test_hangs.py");
    let mut pytest = Process(command.stdin(Stdio::null()).spawn()?);
    wait::until_true("the test to begin", LIMIT, || Ok(project.path().join("hanging").exists()))?;
    assert_eq!(count_nodes(&project)?, 1);
    pytest.kill()?;
    wait::until_true("the node to end", LIMIT, || Ok(count_nodes(&project)? == 0))
}

/// Returns a project with the files of the page.
fn copy_page(network: &Network) -> Result<Project> {
    let python = Python::with_starling_and(&format!("{} {PYTEST}", python::DRIVER))?;
    let project = Project::new(&python, network.address(0))?;
    for block in [examples::code(PAGE, "sql")?, examples::code(PAGE, "python")?].concat() {
        project.write(file_name(&block).context("a block names no file")?, &block)?;
    }
    Ok(project)
}

/// Counts the processes whose data directory is in the project.
fn count_nodes(project: &Project) -> Result<usize> {
    let option = format!("--data-dir\0{}/", fs::canonicalize(project.path())?.display());
    let mut count = 0;
    for entry in fs::read_dir("/proc")? {
        // Not every entry is a process, and a process can end meanwhile.
        let arguments = fs::read_to_string(entry?.path().join("cmdline")).unwrap_or_default();
        count += usize::from(arguments.contains(&option));
    }
    Ok(count)
}
