//! Generates `cli.md` from the program's `--help`.

use anyhow::{Context as _, Result};
use harness::help::{Help, HelpItem};

use super::page::{Page, paragraph, table};

/// The heading of the options that most commands share. The page lists them once.
const CONNECTION: &str = "Connection options";

#[test]
fn the_command_line_page_matches_the_help() -> Result<()> {
    let commands = Help::of_all_commands()?;
    let mut page = Page::read("cli.md")?;
    page.generate("overview", &subcommands(&commands[0]))?;
    let status = commands.iter().find(|command| command.name == "starling status");
    let status = status.context("there is no command `starling status`")?;
    page.generate("connection options", &options(status, |heading| heading == CONNECTION))?;
    page.generate("commands", &commands[1..].iter().map(section).collect::<String>())?;
    page.finish()
}

fn section(command: &Help) -> String {
    let Help { name, about, usage, items } = command;
    let mut parts = vec![
        format!("## {name}\n"),
        paragraph(&format!("{}.", about.trim_end_matches('.'))),
        format!("```text\n{usage}\n```\n"),
        subcommands(command),
        options(command, |heading| !["Commands", CONNECTION].contains(&heading)),
    ];
    if items.iter().any(|item| item.heading == CONNECTION) {
        parts.push("It also takes the [connection options](#connection-options).\n".to_owned());
    }
    parts.retain(|part| !part.is_empty());
    parts.join("\n") + "\n"
}

/// Renders the table of a command's subcommands, if it has any.
fn subcommands(command: &Help) -> String {
    let items = command.items.iter().filter(|item| item.heading == "Commands");
    let row = |item: &HelpItem| {
        let name = format!("{} {}", command.name, item.syntax);
        [format!("[`{name}`](#{})", name.replace(' ', "-")), description(item)]
    };
    table_unless_empty("command", items.map(row).collect())
}

/// Renders the table of the arguments and options under some headings, if there are any.
fn options(command: &Help, is_wanted: impl Fn(&str) -> bool) -> String {
    let items = command.items.iter().filter(|item| is_wanted(&item.heading));
    let row = |item: &HelpItem| [format!("`{}`", item.syntax), description(item)];
    table_unless_empty("argument", items.map(row).collect())
}

fn table_unless_empty(title: &str, rows: Vec<[String; 2]>) -> String {
    if rows.is_empty() { String::new() } else { table([title, "meaning"], rows) }
}

/// Joins the lines of a description. Each possible value, `- name: meaning`, gets its own line.
fn description(item: &HelpItem) -> String {
    let line = |line: &String| match line.strip_prefix("- ").map(|it| it.split_once(':')) {
        Some(Some((value, meaning))) => format!("`{value}`: {}", meaning.trim()),
        _ => line.clone(),
    };
    let lines = item.description.iter().filter(|line| *line != "Possible values:");
    lines.map(line).collect::<Vec<_>>().join("<br>")
}
