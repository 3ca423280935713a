//! Golden transcripts of shell sessions, with the exact input and output of every command.
//!
//! Each file in `transcripts` is a session with one node on a dumb terminal, so it reads from top
//! to bottom. Values that vary between runs are masked: `NODE` (an address), `UUID`, `TIME` (a
//! duration), `WHEN` (an instant) and `VERSION`. `TRANSCRIPTS=write` regenerates the files; review
//! the diff afterwards.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use harness::terminal::plain;
use harness::{Cluster, Terminal, place};

/// Whether the shell waits for the next entry.
fn is_prompt(seen: &str) -> bool {
    let seen = plain(seen);
    let last = seen.lines().last().unwrap_or_default();
    last.starts_with("starling") && last.ends_with("> ")
}

/// Extracts the input from a prompt line.
fn entry(line: &str) -> Option<&str> {
    let (prompt, entry) = line.split_once("> ")?;
    (prompt.starts_with("starling") && !prompt.contains("cluster")).then_some(entry)
}

/// Replays the input of a transcript and returns the new transcript.
fn replay(transcript: &str, host: &str, directory: &Path) -> Result<String> {
    let mut command = Command::new(place::binary()?);
    command.args(["shell", host]).env("HOME", directory).env("TERM", "dumb");
    let mut shell = Terminal::start(&command)?;
    let mut seen = shell.settle(is_prompt)?;
    for entry in transcript.lines().filter_map(entry).filter(|entry| !entry.is_empty()) {
        let entry = entry.replace("DIRECTORY", &directory.display().to_string());
        shell.type_in(&format!("{entry}\n"))?;
        if entry == "EXIT" {
            seen.push_str(&shell.expect("EXIT")?);
            shell.finish()?;
            break;
        }
        seen.push_str(&shell.settle(is_prompt)?);
    }
    let seen = plain(&seen).replace(&directory.display().to_string(), "DIRECTORY");
    Ok(masked(&seen.replace(host, "NODE")))
}

/// Masks the values that vary between runs.
fn masked(text: &str) -> String {
    let mut masked = String::new();
    for line in text.lines() {
        if entry(line).is_some() {
            masked.push_str(line.trim_end());
            masked.push('\n');
            continue;
        }
        let line = mask_version(line);
        let words = line.split_inclusive(|char: char| " ,()'".contains(char));
        let words: Vec<String> = words.map(mask_word).collect();
        let line = words.concat();
        // `12.3 ms` is two words.
        let line = line.replace("NUMBER ms", "TIME").replace("NUMBER s)", "TIME)");
        let line = mask_rate(mask_whole_ms(line));
        masked.push_str(line.trim_end());
        masked.push('\n');
    }
    masked
}

/// Masks the versions of the shell and the node, which change with each commit.
fn mask_version(line: &str) -> String {
    for before in ["starling shell ", "starling_version "] {
        if line.starts_with(before) {
            return format!("{before}VERSION");
        }
    }
    match (line.strip_prefix("starling "), line.split_once(", cluster ")) {
        (Some(_), Some((_, rest))) => format!("starling VERSION, cluster {rest}"),
        _ => line.to_owned(),
    }
}

/// Masks a statement's duration of 100 ms or more, which the shell prints without a fraction.
fn mask_whole_ms(line: String) -> String {
    match line.strip_suffix(" ms)").and_then(|rest| rest.rsplit_once(", ")) {
        Some((result, ms)) if ms.parse::<u32>().is_ok() => format!("{result}, TIME)"),
        _ => line,
    }
}

/// Masks the duration and the rate of a COPY.
fn mask_rate(line: String) -> String {
    match line.split_once(" in NUMBER s, ") {
        Some((rows, rate)) if rate.contains(" rows/s") => format!("{rows} in TIME"),
        _ => line,
    }
}

fn mask_word(word: &str) -> String {
    let bare = word.trim_end_matches([' ', ',', '(', ')', '\'']);
    let behind = &word[bare.len()..];
    let is_uuid = bare.len() == 36 && bare.matches('-').count() == 4;
    let is_number = bare.contains('.') && bare.parse::<f64>().is_ok();
    let is_day = bare.len() == 10 && bare.starts_with("20") && bare.matches('-').count() == 2;
    let is_instant = bare.contains(':') && bare.ends_with("+0000");
    let mask = match (is_uuid, is_number, is_day, is_instant) {
        (true, ..) => "UUID",
        (_, true, ..) => "NUMBER",
        (_, _, true, _) => "DAY",
        (.., true) => "WHEN",
        _ => bare,
    };
    format!("{mask}{behind}")
}

fn check(name: &str) -> Result<()> {
    let cluster = Cluster::builder(name).nodes(1).seeds(0).set("cluster.partitions=4").start()?;
    let host = cluster.addresses()[0].to_string();
    let directory = place::scratch(name)?;
    let files = place::repository().join("tests/cluster/shell/transcripts");
    let script = files.join("script.cql");
    fs::copy(&script, directory.path().join("script.cql")).context("the script of SOURCE")?;
    let file = files.join(format!("{name}.txt"));
    let expected = fs::read_to_string(&file)?;
    let seen = replay(&expected, &host, directory.path())?;
    if std::env::var_os("TRANSCRIPTS").is_some_and(|it| it == "write") {
        fs::write(&file, &seen)?;
    } else {
        let pairs = seen.lines().zip(expected.lines()).enumerate();
        for (at, (seen, expected)) in pairs {
            ensure!(seen == expected, "{name}:{}: {seen:?} instead of {expected:?}", at + 1);
        }
        assert_eq!(seen, expected);
    }
    cluster.finish()
}

#[test]
fn settings_are_shown_and_set() -> Result<()> {
    check("settings")
}

#[test]
fn help_is_there_for_everything() -> Result<()> {
    check("help")
}

#[test]
fn files_are_executed_and_written() -> Result<()> {
    check("files")
}

#[test]
fn nodes_and_versions_are_shown() -> Result<()> {
    check("shows")
}

#[test]
fn siblings_are_marked_resolved_and_counted() -> Result<()> {
    check("siblings")
}

#[test]
fn merge_tables_and_counters_need_no_contexts() -> Result<()> {
    check("merge")
}

#[test]
fn everything_is_described() -> Result<()> {
    check("describe")
}

#[test]
fn durations_are_masked_in_every_format() {
    for took in ["0.4 ms", "217 ms", "9999 ms", "12.3 s"] {
        assert_eq!(masked(&format!("(done, {took})")), "(done, TIME)\n");
        assert_eq!(masked(&format!("(2 rows, {took})")), "(2 rows, TIME)\n");
    }
}
