//! Caches the prepared writes of a bulk statement, whose text can differ from row to row.

use std::collections::BTreeMap;
use std::sync::Arc;

use driver::{ExecuteError, Prepared, Session};
use tokio::sync::Mutex;

/// How many statements are cached. When full, the cache is cleared.
const STATEMENTS_MAX: usize = 256;

/// Prepared statements, by what their text depends on.
pub(super) struct Statements<'a, K> {
    session: &'a Session,
    known: Mutex<BTreeMap<K, Arc<Prepared>>>,
}

impl<'a, K: Ord> Statements<'a, K> {
    pub(super) fn new(session: &'a Session) -> Self {
        Self { session, known: Mutex::default() }
    }

    /// Returns the statement of a key. Several `parts` form a batch.
    pub(super) async fn get(
        &self,
        key: K,
        parts: impl FnOnce(&K) -> Vec<String>,
    ) -> Result<Arc<Prepared>, ExecuteError> {
        let mut known = self.known.lock().await;
        if let Some(statement) = known.get(&key) {
            return Ok(Arc::clone(statement));
        }
        if known.len() >= STATEMENTS_MAX {
            known.clear();
        }
        let text = match <[String; 1]>::try_from(parts(&key)) {
            Ok([only]) => only,
            Err(parts) => format!("BEGIN BATCH {}; APPLY BATCH", parts.join("; ")),
        };
        let statement = Arc::new(self.session.prepare(&text).await?.routed());
        known.insert(key, Arc::clone(&statement));
        Ok(statement)
    }
}
