//! Reports that acknowledged writes may be lost, which last until the operator deletes them.
//!
//! A report is the JSON file `LOSS` in the latest damaged store, so deleting that store ends it.
//! A rollback or a damaged WAL leaves no damaged store, and gets the directory `rows.loss` instead.
//!
//! Invariant: no salvage deletes a damaged store that has a report.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{self, Path, PathBuf};

use ring::StoreId;
use serde::{Deserialize, Serialize};

use super::damaged;
use super::directory::{create_private, read_small, replace, sync_directory};
use super::engine::EngineError;

/// The directory of a report without a damaged store.
const WITHOUT_STORE: &str = "rows.loss";

const NAME: &str = "LOSS";

/// What a recovery could not prove to be whole.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LossReport {
    /// The keyspaces that may lack writes.
    pub keyspaces: BTreeSet<String>,
    /// The stores that were fenced at the same time, and may lack the same writes.
    pub stores: BTreeSet<StoreId>,
}

impl LossReport {
    /// Adds the content of another report.
    pub fn add(&mut self, other: &Self) {
        self.keyspaces.extend(other.keyspaces.iter().cloned());
        self.stores.extend(&other.stores);
    }
}

/// See [`super::engine::Maintenance::report_loss`].
pub(super) fn report(rows: &Path, report: &LossReport) -> Result<(), EngineError> {
    let home = rows.parent().unwrap_or(rows);
    let directory = damaged::last_unreleased(home)?.unwrap_or_else(|| home.join(WITHOUT_STORE));
    let failed = |error| EngineError::io(&error, &format!("create {}", directory.display()));
    create_private(&directory).map_err(failed)?;
    let mut all = read(&directory);
    all.add(report);
    let content = serde_json::to_vec(&all).expect("encoding to memory cannot fail");
    replace(&directory, NAME, &content)?;
    sync_directory(home)
}

/// See [`super::engine::Maintenance::loss_reports`].
pub(super) fn reports(rows: &Path) -> Result<BTreeMap<PathBuf, LossReport>, EngineError> {
    let home = rows.parent().unwrap_or(rows);
    let stores = damaged::list(home)?.into_iter().map(|(_, path)| path);
    let mut reports = BTreeMap::new();
    for directory in stores.chain([home.join(WITHOUT_STORE)]) {
        if is_reported(&directory) {
            let report = read(&directory);
            reports.insert(path::absolute(&directory).unwrap_or(directory), report);
        }
    }
    Ok(reports)
}

/// Whether a directory has a report. One that cannot be searched may have one.
pub(super) fn is_reported(directory: &Path) -> bool {
    directory.join(NAME).try_exists().unwrap_or(true)
}

/// A report that is missing or unreadable names nothing.
fn read(directory: &Path) -> LossReport {
    let content = read_small(&directory.join(NAME)).ok().flatten();
    serde_json::from_slice(&content.unwrap_or_default()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn of(keyspaces: &[&str]) -> LossReport {
        let keyspaces = keyspaces.iter().map(|name| (*name).to_owned()).collect();
        LossReport { keyspaces, stores: [StoreId(7)].into() }
    }

    #[test]
    fn reports_add_up_and_end_with_their_directory() {
        let home = tempfile::tempdir().unwrap();
        let rows = home.path().join("rows");
        let own = home.path().join(WITHOUT_STORE);
        let [first, second] = [1, 2].map(|n| home.path().join(format!("rows.damaged-{n}")));
        fs::create_dir(&first).unwrap();
        damaged::release(&rows);
        report(&rows, &of(&["a"])).unwrap();
        report(&rows, &of(&["b"])).unwrap();
        fs::create_dir(&second).unwrap();
        report(&rows, &of(&["c"])).unwrap();
        let both = [(own.clone(), of(&["a", "b"])), (second.clone(), of(&["c"]))];
        assert_eq!(reports(&rows).unwrap(), both.into());

        damaged::release(&rows);
        assert_eq!(damaged::released(home.path()).unwrap(), [first]);
        fs::remove_dir_all(own).unwrap();
        fs::write(second.join(NAME), [0xFF; 9]).unwrap();
        assert_eq!(reports(&rows).unwrap(), [(second, LossReport::default())].into());
    }
}
