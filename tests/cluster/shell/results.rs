//! Shell output: formats, exit codes, and a stdout that contains only data for programs.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};
use harness::commands::{rows, starling, succeed};
use harness::prompt::SHOP;
use harness::{Cluster, Terminal, place};

#[test]
fn a_command_ends_with_the_code_of_its_outcome() -> Result<()> {
    let cluster = Cluster::builder("codes").nodes(1).seeds(0).start()?;
    let host = cluster.addresses()[0].to_string();
    let unused = format!("{}.200", host.trim_end_matches(".1"));
    let code = |arguments: &[&str]| Ok::<_, anyhow::Error>(starling(arguments)?.status.code());
    let select = "SELECT key FROM system.local";
    assert_eq!(code(&["shell", &host, "-e", select])?, Some(0));
    assert_eq!(code(&["shell", &host, "-e", "SELECT nosuch FROM system.local"])?, Some(1));
    assert_eq!(code(&["shell", &host, "--nosuch"])?, Some(2));
    assert_eq!(code(&["shell", &unused, "-e", select])?, Some(3));
    assert_eq!(code(&["status", "--host", &host])?, Some(0));
    assert_eq!(code(&["status", "--host", &unused])?, Some(3));
    cluster.finish()
}

#[test]
fn tables_and_keyspaces_are_found_by_names_with_wildcards() -> Result<()> {
    let cluster = Cluster::builder("wildcards").nodes(1).seeds(0).start()?;
    let host = cluster.addresses()[0].to_string();
    let find = |command: &str, column: &str| {
        let arguments = ["shell", &host, "-k", "system", "--format", "json", "-e", command];
        Ok::<_, anyhow::Error>(rows(&succeed(&arguments)?, column))
    };
    assert_eq!(find("\\dt system_views.NO*", "name")?, ["nodes"]);
    assert_eq!(find("\\dt loca?", "name")?, ["local"], "in the keyspace in use");
    assert_eq!(find("\\l system_v*", "name")?, ["system_views", "system_virtual_schema"]);
    let made = find("\\d system_views.no*", "create_statement")?;
    ensure!(made.len() == 1 && made[0].to_string().contains("system_views.nodes"), "{made:?}");
    let outcome = starling(&["shell", &host, "-e", "\\dt nosuch*"])?;
    ensure!(outcome.status.code() == Some(1), "{}", outcome.stdout);
    ensure!(outcome.stderr.contains("no table matches this name"), "{}", outcome.stderr);
    cluster.finish()
}

#[test]
fn programs_see_nothing_but_data_on_standard_output() -> Result<()> {
    let cluster = Cluster::builder("data").nodes(1).seeds(0).start()?;
    let host = cluster.addresses()[0].to_string();
    let directory = place::scratch("data")?;
    let script = directory.path().join("script.cql");
    fs::write(
        &script,
        "CONSISTENCY ONE\nEXPAND ON\nELAPSED ON\nPAGING 1\nHELP\n\
         CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};\n\
         CREATE TABLE k.t (k int PRIMARY KEY, v text);\n\
         CAUSAL OFF\nINSERT INTO k.t (k, v) VALUES (1, 'a');\nINSERT INTO k.t (k, v) VALUES (1, 'b');\n\
         EXPAND OFF\nSELECT v FROM k.t;\n",
    )?;
    let script = script.display().to_string();
    for (format, expected) in [("csv", "v\nb\na\n"), ("json", "{\"v\":\"b\"}\n{\"v\":\"a\"}\n")] {
        let printed = if format == "csv" {
            succeed(&["shell", &host, "--format", format, "-f", &script])?
        } else {
            succeed(&["shell", &host, "--format", format, "-k", "k", "-e", "SELECT v FROM t"])?
        };
        assert_eq!(printed, expected);
        ensure!(!printed.contains('\x1b'), "no colours: {printed:?}");
    }
    cluster.finish()
}

#[test]
fn rows_fit_the_terminal_or_turn_vertical_in_the_colours_of_their_types() -> Result<()> {
    let cluster = Cluster::builder("widths").nodes(1).seeds(0).start()?;
    let host = cluster.addresses()[0].to_string();
    let shown = |columns, colour: &str| {
        let mut command = Command::new(place::binary()?);
        command.args(["shell", &host, "-e", "SELECT * FROM system.local"]);
        command.env("HOME", place::shared()?).env("NO_COLOR", colour);
        let mut terminal = Terminal::of_width(&command, columns)?;
        terminal.expect("(1 row, ")
    };
    let wide = shown(4_000, "1")?;
    ensure!(wide.contains(" | ") && !wide.contains("@ row 1"), "{wide}");
    ensure!(!wide.contains('\x1b'), "NO_COLOR is respected: {wide:?}");
    let narrow = shown(60, "")?;
    ensure!(narrow.contains("@ row 1"), "{narrow}");
    ensure!(narrow.contains("\x1b[33mlocal\x1b[0m"), "texts have their colour: {narrow:?}");
    cluster.finish()
}

#[test]
fn a_write_whose_context_was_forgotten_says_so() -> Result<()> {
    let cluster = Cluster::builder("forgotten").nodes(1).seeds(0).start()?;
    cluster.define(&SHOP)?;
    let host = cluster.addresses()[0].to_string();
    let write = |who| format!("INSERT INTO shop.carts (who, items) VALUES ('{who}', {{'tea'}})");
    let (one, two) = (write("one"), write("two"));
    let outcome = starling(&[
        "shell",
        &host,
        "--contexts-max",
        "1",
        "-e",
        &one,
        "-e",
        &one,
        "-e",
        &two,
        "-e",
        &one,
    ])?;
    let output = &outcome.stderr;
    ensure!(outcome.status.success(), "{output}");
    assert_eq!(output.matches("the context of this row was evicted").count(), 1, "{output}");
    ensure!(output.contains("row now has 2 siblings"), "the write overwrote nothing: {output}");
    cluster.finish()
}
