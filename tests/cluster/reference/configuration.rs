//! Generates `configuration.md` from `conf/starling.toml`. A unit test of the server checks that
//! the file has every key, with its default.

use anyhow::{Context as _, Result};

use super::page::{Page, code_list, paragraph, source, table};

/// A comment, and the keys that follow it directly.
#[derive(Default)]
struct Entry<'a> {
    comment: Vec<&'a str>,
    /// The names and the default values.
    keys: Vec<(&'a str, &'a str)>,
}

#[test]
fn the_configuration_page_matches_the_shipped_file() -> Result<()> {
    let file = source("conf/starling.toml")?;
    let (_, file) = file.split_once("\n\n").context("the file has no introduction")?;
    let mut page = Page::read("configuration.md")?;
    let mut parts = Vec::new();
    for section in file.split("\n[") {
        let (heading, prefix, body) = match section.split_once("]\n") {
            Some((name, body)) if !parts.is_empty() => (name, format!("{name}."), body),
            _ => ("Top level", String::new(), section),
        };
        parts.push(format!("## {heading}\n"));
        for block in body.split("\n\n") {
            let entries = entries(block);
            for entry in entries.iter().filter(|entry| entry.comment.is_empty()) {
                let key = entry.keys[0].0;
                page.report(format!("{prefix}{key} needs a comment in conf/starling.toml"));
            }
            parts.push(match &entries[..] {
                [Entry { comment, keys }] if keys.is_empty() => paragraph(&comment.join(" ")),
                _ => table(["key", "default", "meaning"], entries.iter().map(|it| it.row(&prefix))),
            });
        }
    }
    page.generate("keys", &parts.join("\n"))?;
    page.finish()
}

fn entries(block: &str) -> Vec<Entry<'_>> {
    let mut entries = Vec::new();
    let mut entry = Entry::default();
    for line in block.lines() {
        if let Some(comment) = line.strip_prefix('#') {
            if !entry.keys.is_empty() {
                entries.push(std::mem::take(&mut entry));
            }
            entry.comment.push(comment.trim());
        } else {
            entry.keys.extend(line.split_once(" = "));
        }
    }
    entries.push(entry);
    entries
}

impl Entry<'_> {
    fn row(&self, prefix: &str) -> [String; 3] {
        let names: Vec<_> = self.keys.iter().map(|(name, _)| format!("{prefix}{name}")).collect();
        let defaults = self.keys.iter().map(|(_, default)| *default);
        [code_list(names.iter().map(String::as_str)), code_list(defaults), self.comment.join(" ")]
    }
}
