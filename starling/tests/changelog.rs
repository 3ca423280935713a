//! The release workflow takes the notes of a release from the changelog.

const CHANGELOG: &str = include_str!("../../CHANGELOG.md");

#[test]
fn the_changelog_begins_with_this_version() {
    let newest = CHANGELOG.lines().find_map(|line| line.strip_prefix("## "));
    assert_eq!(newest, Some(env!("CARGO_PKG_VERSION")));
}

#[test]
fn each_release_has_a_date() {
    for (index, section) in CHANGELOG.split("\n## ").skip(1).enumerate() {
        let (release, notes) = section.split_once("\n\n").unwrap_or((section, ""));
        let is_upcoming = index == 0 && notes.starts_with("Not released yet.");
        assert!(is_upcoming || notes.starts_with("Released on 20"), "{release} has no date");
    }
}

#[test]
fn each_release_lists_data_loss_and_breaking_changes_first() {
    let first = ["Possible data loss", "Breaking changes"];
    for section in CHANGELOG.split("\n## ").skip(1) {
        let headings: Vec<_> =
            section.lines().filter_map(|line| line.strip_prefix("### ")).collect();
        let expected: Vec<_> = first.into_iter().filter(|name| headings.contains(name)).collect();
        let release = section.lines().next().unwrap_or_default();
        assert!(headings.starts_with(&expected), "{release} has the order {headings:?}");
    }
}
