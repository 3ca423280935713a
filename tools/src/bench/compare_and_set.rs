//! The compare-and-set operation of the workloads `cas` and `hot-cas`. It uses only standard CQL.
//!
//! Each row has a version. An operation is one statement, which writes the row if it still has the
//! newest version that any worker has seen. A failed condition returns the current version, so no
//! read is needed.

use std::collections::BTreeMap;

use bytes::Bytes;
use driver::{Prepared, Session, Value};
use parking_lot::Mutex;

/// The columns of the table `registers`.
pub(super) const COLUMNS: &str = "k bigint PRIMARY KEY, version bigint, v blob";
pub(super) const INSERT: &str = "INSERT INTO registers (k, version, v) VALUES (?, null, ?)";
pub(super) const UPDATE: &str =
    "UPDATE registers SET version = ?, v = ? WHERE k = ? IF version = ?";

/// The statements on the table `registers`, and the versions of its rows.
#[derive(Debug)]
pub(super) struct Registers {
    insert: Prepared,
    update: Prepared,
    /// The newest known version of each row that was written. Other rows have a null version.
    versions: Mutex<BTreeMap<i64, i64>>,
}

impl Registers {
    pub(super) fn new(insert: Prepared, update: Prepared) -> Self {
        Self { insert, update, versions: Mutex::default() }
    }

    /// Writes a row without a condition, and resets the version that an earlier run has left.
    pub(super) async fn reset(
        &self,
        session: &Session,
        key: i64,
        value: &Bytes,
    ) -> Result<(), String> {
        let request = self.insert.bind_values((key, &value[..])).map_err(|it| it.to_string())?;
        session.execute(request).await.map(drop).map_err(|error| error.to_string())
    }

    /// Executes one conditional statement, and returns whether it was applied.
    pub(super) async fn compare_and_set(
        &self,
        session: &Session,
        key: i64,
        value: &Bytes,
    ) -> Result<bool, String> {
        let expected = self.versions.lock().get(&key).copied();
        let next = expected.unwrap_or(0) + 1;
        let request = self.update.bind_values((next, &value[..], key, expected));
        let answer = session.execute(request.map_err(|error| error.to_string())?).await;
        let answer = answer.map_err(|error| error.to_string())?;
        let is_applied = answer.applied().map_err(|error| error.to_string())?;
        let current = match answer.rows[0].find("version") {
            _ if is_applied => next,
            Ok(Some(Value::Bigint(version))) => version,
            _ => return Err(format!("another client has reset row {key}")),
        };
        self.versions.lock().entry(key).and_modify(|it| *it = current.max(*it)).or_insert(current);
        Ok(is_applied)
    }
}
