//! Keeps the knowledge of earlier releases in modules named `legacy`. Other code sees only current
//! types. Likewise, only the pages on upgrades and recovery name an earlier release.

use super::{CRATES, Source, assert_none, files, has_extension, rust_files, text};

/// The files outside of `legacy` modules that may mention an earlier release, and why.
const EXCEPTIONS: &[(&str, &str)] = &[
    ("cql/schema/src/change_log.rs", "a stored table may have `cdc = true` without a log"),
    ("cql/schema/src/tables.rs", "the tables of 0.1.0 have other column ids"),
    ("repair/src/version/serial.rs", "stored rows have the shared actor of conditional writes"),
    ("server/src/admin/restore.rs", "the command sends a field that 0.1.7 requires"),
    ("server/src/cluster/refusals.rs", "it reports the nodes that the handshake refuses"),
    ("server/src/membership.rs", "no peer has a place of the stores of 0.1.4"),
    ("server/src/membership/upgrade.rs", "it decides when the upgrade is finished"),
    ("server/src/peer/message.rs", "a request has a field that 0.1.7 requires"),
    ("server/src/peer/release.rs", "it refuses unsupported releases"),
    ("server/src/register/propose.rs", "0.1.7 encodes forwarded definitions differently"),
    ("server/src/reports.rs", "a member may lack a kind of report"),
    ("server/src/serial/route.rs", "a proposer may lack new CQL"),
    ("server/src/store/writer/stop_record.rs", "a run of 0.1.4 voids the record"),
    ("shell/src/copy/dump.rs", "it refuses an old checkpoint"),
    ("shell/src/copy/state.rs", "it refuses an old checkpoint"),
];

const PHRASES: [&str; 7] = [
    "earlier release",
    "older release",
    "old release",
    "previous release",
    "first release",
    "releases before",
    "release before",
];

/// The pages that may name an earlier release or build. All others describe the current one.
const HISTORY_PAGES: [&str; 6] = [
    "CHANGELOG.md",
    // These two name the builds whose figures they have.
    "docs/performance.md",
    "docs/scaling.md",
    "docs/how-to/recover-from-0.1.5.md",
    "docs/how-to/upgrade.md",
    "docs/internals/upgrades.md",
];

const BUILD_PHRASES: [&str; 3] = ["earlier build", "older build", "previous build"];

#[test]
fn only_legacy_modules_mention_earlier_releases() {
    let mut sources = rust_files(CRATES);
    sources.retain(|source| !source.is_test() && !source.path.ends_with("fixture.rs"));
    sources.retain(|source| !is_legacy(source));
    let mut findings = Vec::new();
    for source in &sources {
        let path = source.path.display().to_string();
        let is_exception = EXCEPTIONS.iter().any(|(listed, _)| *listed == path);
        let mut lines = source.text.lines().take_while(|line| line.trim() != "#[cfg(test)]");
        match lines.position(mentions_earlier_release) {
            Some(index) if !is_exception => {
                findings.push(format!("{path}:{}: move this to a `legacy` module", index + 1));
            }
            None if is_exception => findings.push(format!("{path}: no longer needs its exception")),
            _ => {}
        }
    }
    assert_none(&findings);
}

#[test]
fn a_release_is_told_from_an_address() {
    for line in ["// as in 0.1.4.", "\"0.1.7 needs it\"", "/// Earlier releases wrote it."] {
        assert!(mentions_earlier_release(line), "{line}");
    }
    for line in ["--from 10.0.1.1", "127.0.1.1:7", "// Release the lock.", "999.0.0"] {
        assert!(!mentions_earlier_release(line), "{line}");
    }
}

#[test]
fn only_the_pages_on_upgrades_name_earlier_releases() {
    let names = earlier_release_names();
    let mut pages = text::pages();
    pages.retain(|page| !HISTORY_PAGES.iter().any(|listed| page.path.as_os_str() == *listed));
    let mut findings = Vec::new();
    for page in &pages {
        let path = page.path.display();
        for (index, line) in page.text.lines().enumerate() {
            if names_earlier_build(line, &names) {
                findings.push(format!("{path}:{}: describe only the current release", index + 1));
            }
        }
    }
    assert_none(&findings);
}

#[test]
fn a_page_names_a_release_by_its_version_or_its_commit() {
    let names = earlier_release_names();
    for line in ["as in 0.1.7.", "the tag `v0.1.0`", "at fc93f215", "An earlier build took 2 s."] {
        assert!(names_earlier_build(line, &names), "{line}");
    }
    let current = env!("CARGO_PKG_VERSION");
    for line in ["--host 10.0.1.4", "cassio 0.1.10", "[recovery](recover-from-0.1.5.md)", current] {
        assert!(!names_earlier_build(line, &names), "{line}");
    }
}

/// Returns the versions below the newest one in the changelog, and the commits of the stored data.
fn earlier_release_names() -> Vec<String> {
    let changelog = Source::read("CHANGELOG.md".as_ref()).text;
    let headings = changelog.lines().filter_map(|line| line.strip_prefix("## "));
    let versions = headings.skip(1).filter_map(|heading| heading.split(' ').next());
    let archives = files(&["tests/data"]);
    let commits = archives
        .iter()
        .filter(|path| has_extension(path, "zst"))
        .filter_map(|path| path.file_name()?.to_str()?.split(['-', '.']).next());
    versions.chain(commits).map(str::to_owned).collect()
}

fn names_earlier_build(line: &str, names: &[String]) -> bool {
    let line = line.to_lowercase();
    let words = line.split(|letter: char| letter != '.' && !letter.is_ascii_alphanumeric());
    let mut words = words.map(|word| word.trim_start_matches('v').trim_end_matches('.'));
    BUILD_PHRASES.iter().any(|phrase| line.contains(phrase))
        || words.any(|word| names.iter().any(|name| name == word))
}

fn is_legacy(source: &Source) -> bool {
    source.path.with_extension("").iter().any(|part| part == "legacy")
}

fn mentions_earlier_release(line: &str) -> bool {
    let line = line.to_lowercase();
    let current = version(env!("CARGO_PKG_VERSION"));
    let words = line.split(|letter: char| letter != '.' && !letter.is_ascii_digit());
    let mut versions = words.filter_map(version);
    PHRASES.iter().any(|phrase| line.contains(phrase))
        || versions.any(|found| Some(found) < current)
}

fn version(word: &str) -> Option<[u32; 3]> {
    let numbers = word.trim_end_matches('.').split('.').map(|number| number.parse().ok());
    numbers.collect::<Option<Vec<u32>>>()?.try_into().ok()
}
