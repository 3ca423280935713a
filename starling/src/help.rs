//! Adds groups of commands and examples to `--help`. clap itself lists all commands as one group.

use std::fmt::Write as _;

use clap::Command;

/// The headings of `starling --help`, each with its commands.
const GROUPS: [(&str, &[&str]); 7] = [
    ("Basic commands", &["playground", "shell", "serve"]),
    ("Client commands", &["lock", "changes", "bench"]),
    ("Monitoring commands", &["status", "ring", "hints", "view", "cancel"]),
    ("Data commands", &["backup", "restore", "import", "repair", "erase", "rolled-back", "clone"]),
    ("Membership commands", &["leave", "remove", "stay", "seed"]),
    ("Security commands", &["secret", "secure", "sessions"]),
    ("Installation commands", &["completions", "man"]),
];

/// The help of a command shows the lines that begin with its name.
const EXAMPLES: &str = "\
starling playground --nodes 5
starling shell 10.0.0.1
starling shell --keyspace shop --consistency ONE --execute 'SELECT * FROM carts'
starling serve --data-dir data
starling serve --config /etc/starling/starling.toml
starling lock nightly-report --ttl 1m -- ./report.sh
starling changes shop.carts --position-file carts.position --output carts.jsonl
starling bench --workload read --consistency ONE --seconds 30
starling status --host 10.0.0.1
starling ring --json
starling hints --host 10.0.0.1 --local
starling view cluster_statements
starling cancel 0a1b2c3d-1a2b3c4d5e6
starling backup --to s3://backups/shop --keep 7
starling restore --from s3://backups/shop --table shop.carts --into shop.old_carts
starling restore s3://backups/shop --until 2027-01-05T14:04:00Z --table shop.carts --into shop.old
starling import --from 10.0.1.1 --keyspace shop --dry-run
starling repair --table shop.carts --dry-run --wait
starling erase --force --table shop.customers
starling erase --status
starling rolled-back /var/lib/starling
starling clone plan /var/lib/starling --node 10.0.0.1=10.9.0.1 --seed 10.9.0.1 --output staging.plan
starling clone apply /var/lib/starling --plan staging.plan
starling leave --host 10.0.0.4 --wait
starling remove 10.0.0.4 --dry-run
starling stay 10.0.0.4
starling seed set 10.0.0.1 10.0.0.2 10.0.0.3
starling seed replace OLD_STORE NEW_STORE
starling seed reform --force STORE_1 STORE_2 STORE_3
starling seed adopt --force ID
starling seed discard --force
starling secret new new.secret
starling secret ca /etc/starling/secret
starling secret password /etc/starling/secret
starling secret id /etc/starling/secret
starling secret add new.secret
starling secret use 7f3a09c1 --host 10.0.0.1
starling secret remove 52be6d40 --host 10.0.0.1
starling secure status --host 10.0.0.1
starling secure nodes --host 10.0.0.1
starling secure clients --host 10.0.0.1
starling secure reset-admin --host 10.0.0.1
starling sessions list shop
starling sessions end shop
starling completions bash
starling man /usr/local/share/man/man1";

/// Returns `program` with its commands in groups, and with their examples.
pub(crate) fn describe(program: Command) -> Command {
    let (header, literal) =
        (*program.get_styles().get_header(), *program.get_styles().get_literal());
    let width = program.get_subcommands().map(|it| it.get_name().len()).max().unwrap_or(0);
    let mut groups = String::new();
    for (heading, names) in GROUPS {
        writeln!(groups, "\n{header}{heading}:{header:#}")
            .expect("writing to a String cannot fail");
        for name in names {
            let about = program.find_subcommand(name).and_then(Command::get_about);
            let about = about.expect("each command has a doc comment");
            writeln!(groups, "  {literal}{name:width$}{literal:#}  {about}")
                .expect("writing to a String cannot fail");
        }
    }
    let template = format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n{groups}\n{header}Options:{header:#}\n\
         {{options}}\n\n`starling help COMMAND` shows the options of a command, and an example."
    );
    program.help_template(template).mut_subcommands(|command| with_examples(command, "starling "))
}

/// Adds the examples to a command and its subcommands. `prefix` precedes its name in a line.
fn with_examples(command: Command, prefix: &str) -> Command {
    let prefix = format!("{prefix}{} ", command.get_name());
    let lines: Vec<_> = EXAMPLES.lines().filter(|line| line.starts_with(&prefix)).collect();
    let header = *command.get_styles().get_header();
    let text = format!("{header}Examples:{header:#}\n  {}", lines.join("\n  "));
    command.after_help(text).mut_subcommands(|command| with_examples(command, &prefix))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::program;

    /// Splits a line at the spaces outside single quotes.
    fn words(line: &str) -> Vec<&str> {
        let parts = line.split('\'').zip([false, true].into_iter().cycle());
        let words =
            parts.flat_map(|(part, is_quoted)| part.split(move |it| it == ' ' && !is_quoted));
        words.filter(|word| !word.is_empty()).collect()
    }

    #[test]
    fn the_help_lists_every_command_once() {
        let help = program().render_help().to_string();
        for command in program().get_subcommands() {
            assert_eq!(help.matches(&format!("\n  {} ", command.get_name())).count(), 1, "{help}");
        }
    }

    #[test]
    fn every_command_has_an_example_and_every_example_parses() {
        let mut pending: Vec<_> = program().get_subcommands().cloned().collect();
        let mut shown = BTreeSet::new();
        while let Some(mut command) = pending.pop() {
            pending.extend(command.get_subcommands().cloned());
            let help = command.render_long_help().to_string();
            let examples = help.split_once("\nExamples:").unwrap().1.trim();
            assert!(!examples.is_empty(), "{command} has no example");
            shown.extend(examples.lines().map(|line| line.trim().to_owned()));
        }
        assert_eq!(shown, EXAMPLES.lines().map(str::to_owned).collect());
        for line in shown {
            program().try_get_matches_from(words(&line)).expect(&line);
        }
    }
}
