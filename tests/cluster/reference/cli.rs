//! Generates `cli.md` from the program's `--help`.

use anyhow::{Context as _, Result};
use harness::help::{Help, HelpItem};

use super::page::{Page, paragraph, table};

/// The heading of the options of all commands that connect.
const CONNECTION: &str = "Connection options";

/// Options that the page lists once, under a heading of this name.
type Shared<'a> = (&'a str, Vec<&'a HelpItem>);

#[test]
fn the_command_line_page_matches_the_help() -> Result<()> {
    let commands = Help::of_all_commands()?;
    let mut page = Page::read("cli.md")?;
    page.generate("overview", &overview(&commands[0]))?;
    // This command has no options of its own.
    let plain = commands.iter().find(|command| command.name == "starling secure status");
    let admin = &plain.context("there is no command `starling secure status`")?.items;
    let (connection, others): (Vec<_>, _) = admin.iter().partition(|it| it.heading == CONNECTION);
    page.generate("admin options", &options(&others))?;
    page.generate("connection options", &options(&connection))?;
    let shared = [("admin options", admin.iter().collect()), ("connection options", connection)];
    let sections = commands[1..].iter().map(|command| section(command, &shared));
    page.generate("commands", &sections.collect::<String>())?;
    page.finish()
}

/// Renders the groups of commands, with links to their sections.
fn overview(program: &Help) -> String {
    let groups = program.items.chunk_by(|a, b| a.heading == b.heading);
    let row = |group: &[HelpItem]| {
        let links = group.iter().map(|item| format!("[`{0}`](#starling-{0})", item.syntax));
        [group[0].heading.replace(" commands", ""), links.collect::<Vec<_>>().join(", ")]
    };
    table(["group", "commands"], groups.filter(|group| group[0].is_command()).map(row))
}

/// Renders a command. It refers to the first set of `shared` that it has completely.
fn section(command: &Help, shared: &[Shared<'_>]) -> String {
    let Help { name, about, usage, items } = command;
    let heading = format!("{} {name}", "#".repeat(name.split(' ').count()));
    let about = format!("{}.", about.trim_end_matches('.'));
    if items.iter().any(HelpItem::is_command) {
        return format!("{heading}\n\n{}\n", paragraph(&about));
    }
    let has = |all: &[&HelpItem], item: &HelpItem| all.iter().any(|it| row(it) == row(item));
    let mut own: Vec<_> = items.iter().collect();
    let mut usage = format!("`{usage}`\n");
    if let Some((title, set)) = shared.iter().find(|(_, set)| set.iter().all(|it| has(&own, it))) {
        own.retain(|item| !has(set, item));
        usage = format!("{usage}with [{title}](#{})\n", title.replace(' ', "-"));
    }
    let options = if own.is_empty() { String::new() } else { options(&own) + "\n" };
    format!("{heading}\n\n{}\n{usage}\n{options}", paragraph(&about))
}

fn options(items: &[&HelpItem]) -> String {
    table(["argument", "meaning"], items.iter().copied().map(row))
}

fn row(item: &HelpItem) -> [String; 2] {
    [format!("`{}`", item.syntax), description(item)]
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
