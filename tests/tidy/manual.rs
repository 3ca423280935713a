//! Checks on the manual as a whole: its index, its links to sections, and the tests of its examples.

use std::path::Path;

use anyhow::Result;
use harness::manual::examples;
use harness::place::repository;

use super::{PROJECT_PAGES, Source, assert_none};

#[test]
fn the_index_lists_every_page() -> Result<()> {
    let index = Source::read("docs/README.md".as_ref()).text;
    let architecture = Source::read("ARCHITECTURE.md".as_ref()).text;
    let is_listed = |page: &str| match page.trim_start_matches("docs/") {
        "README.md" => true,
        name if name.starts_with("internals/") => architecture.contains(&format!("]({page})")),
        name => index.contains(&format!("]({name})")),
    };
    let unlisted = examples::pages()?.into_iter().filter(|page| !is_listed(page));
    assert_none(&unlisted.map(|page| format!("{page} is not in the index")).collect::<Vec<_>>());
    Ok(())
}

#[test]
fn a_test_runs_every_example() -> Result<()> {
    let all = examples::all()?;
    let mut findings = Vec::new();
    for example in all.iter().filter(|example| example.runner().is_none()) {
        findings.push(format!(
            "{}: no test runs this `{}` block; see tests/harness/src/manual/examples.rs",
            example.place(),
            example.language
        ));
    }
    for (page, languages, runner) in examples::RUNNERS {
        if !repository().join(runner).exists() {
            findings.push(format!("{page}: its test {runner} does not exist"));
        }
        for language in *languages {
            if !all.iter().any(|it| it.page == *page && it.language == *language) {
                findings.push(format!("{page} has no `{language}` block for {runner}"));
            }
        }
    }
    assert_none(&findings);
    Ok(())
}

#[test]
fn links_to_sections_lead_to_headings() -> Result<()> {
    let mut broken = Vec::new();
    for page in PROJECT_PAGES.map(str::to_owned).into_iter().chain(examples::pages()?) {
        let page = Path::new(&page);
        let text = Source::read(page).text;
        let links = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
        for link in links.filter(|link| !link.contains("://")) {
            let Some((file, section)) = link.split_once('#') else { continue };
            let target = if file.is_empty() { page.to_owned() } else { page.with_file_name(file) };
            if !Source::read(&target).text.lines().filter_map(anchor).any(|it| it == section) {
                broken.push(format!("{}: {link}", page.display()));
            }
        }
    }
    assert_none(&broken);
    Ok(())
}

/// Returns the anchor that GitHub gives a heading, or `None` if the line is not a heading.
fn anchor(line: &str) -> Option<String> {
    let title = line.strip_prefix('#')?.trim_start_matches('#').trim().to_lowercase();
    let kept = title.chars().filter(|it| it.is_alphanumeric() || " -_".contains(*it));
    Some(kept.collect::<String>().replace(' ', "-"))
}
