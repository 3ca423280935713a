//! Runs `docs/tutorial.md` and the shell commands of the README exactly as they are printed.
//!
//! The `sh` block opens the playground. Each `sql` block is typed into its shell, and must print
//! the `text` block that follows. Only these may differ: times, the padding of tables, the counts
//! in a sloppy quorum's warning, and the columns that a comment between the two blocks names, as in
//! `<!-- varies: pid -->`. That comment may also name the `row order`.
//!
//! The nodes get other addresses, because a user's playground may be running on the default ones.
//!
//! `TRANSCRIPTS=write` regenerates the `text` blocks that differ; review the diff afterwards. It
//! uses the default addresses, because their length decides the padding of tables.

use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use harness::commands::LIMIT;
use harness::manual::examples;
use harness::place::{self, Network};
use harness::python::Python;
use harness::wait;
use tempfile::TempDir;

use super::playground::Playground;

/// The first three octets of the default addresses, which the manual shows.
const SHOWN_PREFIX: &str = "127.0.0.";

/// How long regeneration waits for the old output of a SHOW before it takes the new one.
const WRITE_LIMIT: Duration = Duration::from_secs(5);

#[test]
fn the_tutorial_prints_what_it_shows() -> Result<()> {
    let path = place::repository().join("docs/tutorial.md");
    let is_writing = std::env::var_os("TRANSCRIPTS").is_some_and(|it| it == "write");
    // The parts at odd positions are code blocks.
    let mut parts: Vec<_> = fs::read_to_string(&path)?.split("```").map(str::to_owned).collect();
    let start = parts[1].strip_prefix("sh\nstarling ").context("the first block starts it")?;
    let mut shell = Shell::open(start, is_writing)?;

    let steps = parts[3..].chunks_mut(4);
    ensure!(steps.len() > 10, "the tutorial has too few steps");
    for step in steps {
        let [input, between, output, _] = step else { bail!("no output follows {}", step[0]) };
        let input = input.strip_prefix("sql\n").with_context(|| format!("not input: {input}"))?;
        let shown = output.strip_prefix("text\n").with_context(|| format!("no output: {input}"))?;
        let varying = varying_columns(between);
        let is_shown = |printed: &str| masked(printed, &varying) == masked(shown, &varying);
        // Handoff and repair run in the background, so a SHOW may have to wait for them.
        let is_repeatable =
            input.lines().all(|line| line.starts_with("SHOW ") || line == "\\node roots");
        let (begun, limit) = (wait::now(), if is_writing { WRITE_LIMIT } else { LIMIT });
        let mut printed = shell.enter(input)?;
        while !is_shown(&printed) && is_repeatable && begun.elapsed() < limit {
            printed = shell.enter(input)?;
        }
        if !is_shown(&printed) {
            ensure!(is_writing, "{input}printed\n{printed}instead of\n{shown}");
            *output = format!("text\n{printed}");
        }
    }
    if is_writing {
        fs::write(path, parts.join("```"))?;
    }
    shell.playground.close()
}

#[test]
fn the_readme_prints_what_it_shows_in_the_shell_and_in_python() -> Result<()> {
    let python = Python::with_starling()?;
    let mut shell = Shell::open("playground", false)?;
    for (input, shown) in examples::readme_session()? {
        let printed = shell.enter(&input)?;
        ensure!(masked(&printed, &[]) == masked(&shown, &[]), "{input} printed\n{printed}");
    }

    let program = examples::code("README.md", "python")?.concat();
    let program = program.replace(SHOWN_PREFIX, &shell.prefix);
    let outcome = wait::run(python.command("python").args(["-c", &program]), LIMIT)?;
    ensure!(outcome.status.success(), "{}", outcome.stderr);
    assert_eq!(program.rsplit("# ").next(), Some(outcome.stdout.as_str()));
    let cart = shell.enter("SELECT * FROM shop.baskets;")?;
    ensure!(cart.contains("{'bread'}"), "the item is not stored: {cart}");
    shell.playground.close()
}

/// The shell of a playground on a test's own network, which it shows as [`SHOWN_PREFIX`].
struct Shell {
    playground: Playground,
    /// The first three octets of the real addresses.
    prefix: String,
    _network: Network,
    _home: TempDir,
}

impl Shell {
    /// Runs `starling ARGUMENTS`.
    fn open(arguments: &str, has_default_addresses: bool) -> Result<Self> {
        let network = Network::take()?;
        let home = place::scratch("tutorial")?;
        let prefix = if has_default_addresses {
            SHOWN_PREFIX.to_owned()
        } else {
            network.address(0).to_string().trim_end_matches('1').to_owned()
        };
        let mut command = Command::new(place::binary()?);
        command.args(arguments.split_whitespace()).args(["--listen", &format!("{prefix}1")]);
        command.env("HOME", home.path()).envs(place::LONG_TIMEOUTS);
        let (playground, _) = Playground::open(&command)?;
        Ok(Self { playground, prefix, _network: network, _home: home })
    }

    /// Types each line, and returns all that they print.
    fn enter(&mut self, input: &str) -> Result<String> {
        let mut printed = String::new();
        for line in input.replace(SHOWN_PREFIX, &self.prefix).lines() {
            let seen = self.playground.ask(line)?;
            let output = seen.rsplit_once("starling").filter(|(_, end)| end.ends_with("> "));
            let (seen, _) = output.with_context(|| format!("no prompt: {seen}"))?;
            let lines = seen.trim_start_matches('\n').lines();
            printed.extend(lines.flat_map(|it| [it.trim_end(), "\n"]));
        }
        Ok(printed.replace(&self.prefix, SHOWN_PREFIX))
    }
}

/// Returns the columns that a `varies` comment names.
fn varying_columns(prose: &str) -> Vec<&str> {
    let names = prose.split_once("<!-- varies: ").and_then(|(_, rest)| rest.split_once(" -->"));
    names.map_or_else(Vec::new, |(names, _)| names.split(", ").collect())
}

/// Splits each line into cells, and masks what varies between runs.
fn masked(text: &str, varying: &[&str]) -> Vec<Vec<String>> {
    let mut head: Vec<&str> = Vec::new();
    let mut lines = Vec::new();
    for line in text.lines() {
        // A sloppy quorum counts whichever nodes have responded first.
        let line = match line.splitn(3, ": ").collect::<Vec<_>>()[..] {
            ["warning", counts, stand_ins] if counts.contains("stand-in") => stand_ins,
            _ => line,
        };
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        let varies = |place| head.get(place).is_some_and(|name| varying.contains(name));
        let mask = |(place, cell): (usize, &&str)| {
            if cells.len() == head.len() && varies(place) { String::new() } else { timeless(cell) }
        };
        lines.push(cells.iter().enumerate().map(mask).collect());
        if cells.iter().any(|cell| varying.contains(cell)) {
            head = cells;
        }
    }
    if varying.contains(&"row order") {
        lines.sort();
    }
    lines
}

/// Masks durations, dates, times of day and the lengths of rules.
fn timeless(text: &str) -> String {
    let mut masked: Vec<&str> = Vec::new();
    for word in text.split([' ', ',', '(', ')']).filter(|word| !word.is_empty()) {
        let is_of = |allowed: &str| word.chars().all(|char| allowed.contains(char));
        let is_unit = matches!(word, "ms" | "s");
        if is_unit && masked.pop_if(|last| last.parse::<f64>().is_ok()).is_some() {
            masked.push("DURATION");
        } else if word.len() > 2 && is_of("-+") {
            masked.push("RULE");
        } else if word.len() == 10 && word.matches('-').count() == 2 && is_of("0123456789-") {
            masked.push("DAY");
        } else {
            masked.push(if word.ends_with("+0000") { "TIME" } else { word });
        }
    }
    masked.join(" ")
}
