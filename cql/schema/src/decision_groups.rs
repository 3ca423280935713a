//! The decision groups of a keyspace: Paxos groups without rows, in which its transactions commit.
//!
//! They are addressed like the groups of a table. All keyspaces share one reserved table id, and
//! each has a random number as its table epoch. `TRUNCATE` and `DROP TABLE` therefore cannot erase
//! a decision, and a keyspace that is created again finds no votes of its predecessor.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::change::ChangeError;
use super::speculative::SpeculativeRetry;
use super::tables::{Conflict, Table, TableId};
use super::value::ClusterMetadata;

/// The keyspaces that have run a transaction, each with the table epoch of its decision groups.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct DecisionGroups(BTreeMap<String, u32>);

impl DecisionGroups {
    /// The table id of all decision groups. No table has it.
    pub const TABLE: TableId = TableId(u32::MAX);

    /// Whether no keyspace has run a transaction.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a keyspace has run a transaction.
    pub fn has(&self, keyspace: &str) -> bool {
        self.0.contains_key(keyspace)
    }

    /// The keyspaces that have run a transaction, in order.
    pub fn keyspaces(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    pub(super) fn remove(&mut self, keyspace: &str) {
        self.0.remove(keyspace);
    }

    /// Returns the table without columns that stands for the decision groups of a keyspace.
    pub(super) fn table(&self, keyspace: &str) -> Option<Arc<Table>> {
        Some(Arc::new(Table {
            id: Self::TABLE,
            epoch: *self.0.get(keyspace)?,
            keyspace: keyspace.to_owned(),
            name: String::new(),
            conflict: Conflict::Lww,
            sloppy_quorum: false,
            speculative_retry: SpeculativeRetry::Never,
            columns: Vec::new(),
            comment: String::new(),
            next_column: 0,
            default_ttl: 0,
            options: BTreeMap::new(),
            indexes: Vec::new(),
            views: Vec::new(),
            view_of: None,
        }))
    }
}

/// Gives a keyspace its decision groups, unless it has them. `drawn` is a random number.
pub(super) fn add(
    next: &mut ClusterMetadata,
    keyspace: &str,
    drawn: u32,
) -> Result<(), ChangeError> {
    if !next.schema.keyspaces.contains_key(keyspace) {
        return Err(ChangeError::NoKeyspace { keyspace: keyspace.to_owned() });
    }
    let groups = &mut next.decision_groups.0;
    let mut epoch = drawn;
    while groups.values().any(|taken| *taken == epoch) {
        epoch = epoch.wrapping_add(1);
    }
    groups.entry(keyspace.to_owned()).or_insert(epoch);
    Ok(())
}

#[cfg(test)]
mod tests {
    use ring::Strategy;
    use ring::register::ChangeId;

    use crate::testing::{after, before_upgrade, formed, keyspace};
    use crate::{ChangeDeclined, ClusterMetadata, MetadataChange, Snapshot};

    fn add(keyspace: &str, drawn: u32) -> MetadataChange {
        MetadataChange::AddDecisionGroups { keyspace: keyspace.to_owned(), drawn }
    }

    fn with_keyspaces() -> ClusterMetadata {
        let create = |name| MetadataChange::CreateKeyspace {
            keyspace: keyspace(name, Strategy::Simple { replication_factor: 3 }),
            if_not_exists: false,
        };
        after(formed(), &[create("a"), create("b")])
    }

    #[test]
    fn each_keyspace_keeps_its_own_groups_until_it_is_dropped() {
        let before = with_keyspaces();
        let value = after(before.clone(), &[add("a", 7), add("b", 7)]);
        assert_eq!(add("a", 9).apply(&value, ChangeId(1)), Err(ChangeDeclined::Nothing));
        let snapshot = Snapshot::new(value.clone()).unwrap();
        let epoch_of = |name: &str| snapshot.keyspaces[name].decisions.as_ref().unwrap().epoch;
        assert_eq!([epoch_of("a"), epoch_of("b")], [7, 8]);
        assert_eq!(snapshot.schema_version, Snapshot::new(before).unwrap().schema_version);
        let drop = MetadataChange::DropKeyspace { name: "a".to_owned(), if_exists: false };
        assert_eq!(after(value, &[drop]).decision_groups.keyspaces().collect::<Vec<_>>(), ["b"]);
    }

    #[test]
    fn a_cluster_with_an_unfinished_upgrade_gets_none() {
        let refused = add("a", 7).apply(&before_upgrade(with_keyspaces()), ChangeId(1));
        assert!(matches!(refused, Err(ChangeDeclined::Refused(_))), "{refused:?}");
    }
}
