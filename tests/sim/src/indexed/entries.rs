//! Compares the index entries on each disk with the rows on that disk.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use server::store::engine::Family;
use server::store::index::{Definition, LocalIndex, entry};
use tokio::time::sleep;

use super::now;
use crate::copies;
use crate::host::Host;
use crate::scenarios::Testbed;

/// The interval between two inspections.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// The time in which a healed cluster must build its indexes and delete all stale entries.
const SWEEP_MAX: Duration = Duration::from_secs(40);

/// The result of inspecting one disk.
#[derive(Debug, Default, PartialEq, Eq)]
struct Findings {
    built: usize,
    /// Entries that rows lack, although the build has passed these rows.
    missing: Vec<Bytes>,
    /// Entries that no row needs, including those of dropped indexes.
    stale: usize,
}

/// Reports the first row that lacks an entry. Never returns.
pub(super) async fn keep_checking(testbed: &Testbed) {
    loop {
        sleep(LOOK_EVERY).await;
        for (node, host) in testbed.hosts.iter().enumerate() {
            if let Some(entry) = inspect(host).missing.first() {
                testbed
                    .ledger
                    .record_violation(format!("node {node} lacks the index entry {entry:?}"));
                std::future::pending::<()>().await;
            }
        }
    }
}

/// Waits until every node has `count` built indexes, whose entries are exactly those of its rows.
pub(super) async fn wait_until_exact(testbed: &Testbed, count: usize) {
    let (until, exact) = (now() + SWEEP_MAX, Findings { built: count, ..Findings::default() });
    while let Some(findings) =
        testbed.hosts.iter().map(|host| inspect(host)).find(|it| *it != exact)
    {
        if now() > until {
            return testbed
                .ledger
                .record_violation(format!("the indexes are not exact: {findings:?}"));
        }
        sleep(LOOK_EVERY).await;
    }
}

fn inspect(host: &Host) -> Findings {
    let (rows, marks) = (copies::rows(host), host.disk().content(Family::Derived));
    let mut unneeded: BTreeSet<&Bytes> = marks.keys().filter(|key| entry::is_entry(key)).collect();
    let records = marks.iter().filter_map(|(key, value)| {
        let (definition, progress) = Definition::decode(value)?;
        (*key == Definition::key(definition.index.id()))
            .then(|| LocalIndex::new(definition, progress))?
    });
    let mut findings = Findings::default();
    for index in records {
        let (unbuilt, mut needed) = (index.unbuilt(), Vec::new());
        findings.built += usize::from(unbuilt.is_none());
        let is_passed = |key: &Bytes| unbuilt.as_ref().is_none_or(|rest| !rest.contains(key));
        for (key, value) in rows.iter().filter(|(key, _)| is_passed(key)) {
            index.add_entries(key, value, &mut needed).expect("simulated rows are readable");
        }
        needed.sort();
        needed.dedup();
        findings.missing.extend(needed.into_iter().filter(|entry| !unneeded.remove(entry)));
    }
    Findings { stale: unneeded.len(), ..findings }
}
