//! The release workflow takes the notes of a release from the changelog.

#[test]
fn the_changelog_begins_with_this_version() {
    let changelog = include_str!("../../CHANGELOG.md");
    let newest = changelog.lines().find_map(|line| line.strip_prefix("## "));
    assert_eq!(newest, Some(env!("CARGO_PKG_VERSION")));
}
