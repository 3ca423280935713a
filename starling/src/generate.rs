//! `starling completions` and `starling man`: files that are generated from the command line's
//! definition.

use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use clap::{Command, ValueHint};
use clap_complete::Shell;
use clap_mangen::Man;
use shell::Exit;

/// `starling completions`.
#[derive(Debug, clap::Args)]
pub(crate) struct CompletionsArgs {
    /// The shell that will load the script.
    shell: Shell,
}

/// `starling man`.
#[derive(Debug, clap::Args)]
pub(crate) struct ManArgs {
    /// The directory for the pages. It is created if necessary, and earlier pages are replaced.
    #[arg(value_name = "DIR", value_hint = ValueHint::DirPath)]
    directory: PathBuf,
}

/// Prints the completion script of `program`.
pub(crate) fn completions(args: &CompletionsArgs, mut program: Command) -> Exit {
    // The generator panics if its output fails, so it writes to memory.
    let (name, mut script) = (program.get_name().to_owned(), Vec::new());
    clap_complete::generate(args.shell, &mut program, name, &mut script);
    let mut stdout = io::stdout();
    match stdout.write_all(&script).and_then(|()| stdout.flush()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Exit::Done,
        written => exit(written.context("cannot print the script")),
    }
}

/// Writes a man page for `program` and for each of its subcommands.
pub(crate) fn man(args: &ManArgs, program: Command) -> Exit {
    let mut program = program.disable_help_subcommand(true);
    program.build();
    let directory = &args.directory;
    let written = fs::create_dir_all(directory).and_then(|()| write_pages(&program, directory));
    exit(written.with_context(|| format!("cannot write man pages to {}", directory.display())))
}

fn write_pages(command: &Command, directory: &Path) -> io::Result<()> {
    let source = concat!("Starling ", env!("CARGO_PKG_VERSION"));
    Man::new(command.clone()).source(source).manual("Starling Manual").generate_to(directory)?;
    let mut subcommands = command.get_subcommands().filter(|it| !it.is_hide_set());
    subcommands.try_for_each(|subcommand| write_pages(subcommand, directory))
}

fn exit(outcome: Result<()>) -> Exit {
    match outcome {
        Ok(()) => Exit::Done,
        Err(error) => {
            eprintln!("starling: {error:#}");
            Exit::Failed
        }
    }
}
