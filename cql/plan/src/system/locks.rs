//! `system_views.locks`: the locks and the decisions of transactions in this node's Paxos records.

use std::time::Duration;

use ring::HostId;
use schema::{DecisionGroups, RowKey, Snapshot};
use types::Value;
use uuid::Uuid;

use super::activity::milliseconds;
use super::statistics::partition_key_text;
use super::table::{NodeTable, Record, Rows, SystemTable, clustering, partition, regular, text};

pub(super) const TABLES: &[SystemTable] = &[SystemTable {
    keyspace: "system_views",
    name: "locks",
    comment: "the locks and decisions of transactions that this node stores",
    columns: &[
        partition("keyspace_name", "text"),
        clustering("table_name", "text"),
        clustering("token", "bigint"),
        clustering("transaction_id", "uuid"),
        clustering("key", "text"),
        regular("age_ms", "double"),
        regular("kind", "text"),
        regular("proposer", "text"),
    ],
    rows: Rows::Node(NodeTable::Locks),
}];

/// A lock or a decision that this node stores.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionHold {
    /// The locked CQL partition, or the key of the decision.
    pub key: RowKey,
    /// The key of the transaction's decision. Its partition key is the transaction's id.
    pub transaction: RowKey,
    /// The node that has proposed it last.
    pub proposer: HostId,
    /// When it was first proposed, in microseconds since the Unix epoch.
    pub created_us: i64,
}

/// A row of `system_views.locks` for each hold whose table epoch is current.
pub fn locks(snapshot: &Snapshot, holds: &[TransactionHold], now_us: i64) -> Vec<Record> {
    let record = |hold: &TransactionHold| {
        let table = snapshot.table_of_group(hold.key.table_epoch())?;
        let (kind, key) = if table.id == DecisionGroups::TABLE {
            ("decision", String::new())
        } else {
            ("lock", partition_key_text(table, &hold.key.partition_key()))
        };
        let id = Uuid::from_slice(&hold.transaction.partition_key()).unwrap_or_default();
        // The proposer's clock may be ahead of this node's.
        let age_us = u64::try_from(now_us.saturating_sub(hold.created_us)).unwrap_or(0);
        let proposer = snapshot.member(hold.proposer).map(|member| member.internode.to_string());
        let mut record = vec![
            ("keyspace_name", text(&table.keyspace)),
            ("table_name", text(&table.name)),
            ("token", Value::Bigint(hold.key.token().value())),
            ("transaction_id", Value::Uuid(id)),
            ("key", text(key)),
            ("age_ms", milliseconds(Duration::from_micros(age_us))),
            ("kind", text(kind)),
        ];
        record.extend(proposer.map(|address| ("proposer", text(address))));
        Some(record)
    };
    holds.iter().filter_map(record).collect()
}

#[cfg(test)]
mod tests {
    use ring::Token;
    use schema::MetadataChange;

    use super::*;
    use crate::Plan;
    use crate::fixture::{Fixture, NOW_US, member, shown};

    const ID: Uuid = Uuid::from_u128(9);

    /// Returns a cluster and the holds of one transaction. Node 5 is not a member.
    fn committed() -> (Fixture, [TransactionHold; 3]) {
        let mut fixture = Fixture::new();
        fixture.change(&MetadataChange::AddDecisionGroups { keyspace: "app".to_owned(), drawn: 7 });
        let snapshot = &fixture.snapshot;
        let decisions = snapshot.keyspaces["app"].decisions.as_ref().unwrap();
        let transaction = RowKey::new(decisions.table_epoch(), Token::new(1), ID.as_bytes(), &[]);
        let row = |table: &str, token: i64, key: &[u8]| {
            let table = snapshot.table("app", table).unwrap();
            RowKey::new(table.table_epoch(), Token::new(token), key, &[])
        };
        let hold = |key: RowKey, node: u8, age_us: i64| TransactionHold {
            key,
            transaction: transaction.clone(),
            proposer: member(node).host,
            created_us: NOW_US - age_us,
        };
        let holds = [
            hold(row("t", 1, &7_i32.to_be_bytes()), 1, 2_500),
            hold(row("things", 2, b"ann"), 5, 1_500),
            hold(transaction.clone(), 2, -1_000),
        ];
        (fixture, holds)
    }

    fn select(fixture: &Fixture, holds: &[TransactionHold], text: &str) -> Vec<String> {
        let Ok(Plan::Node(query)) = fixture.plan(text) else { panic!("{text}") };
        let rows = query.answer(locks(&fixture.snapshot, holds, NOW_US)).unwrap();
        shown(&rows.columns, |out| rows.write(out)).texts()
    }

    #[test]
    fn the_locks_and_the_decision_of_a_transaction_have_its_id() {
        let (fixture, holds) = committed();
        let zero = Value::Double(0.0).plain().to_string();
        let expected = [
            format!("app | t | 1 | {ID} | 7 | 2.5 | lock | 127.0.0.1:7000"),
            format!("app | things | 2 | {ID} | 'ann' | 1.5 | lock | null"),
            format!("app |  | 1 | {ID} |  | {zero} | decision | 127.0.0.2:7000"),
        ];
        assert_eq!(select(&fixture, &holds, "SELECT * FROM system_views.locks"), expected);
        assert!(crate::is_gathered("locks"));
    }

    #[test]
    fn holds_end_with_their_table_epoch() {
        let (mut fixture, holds) = committed();
        let text = "SELECT kind, table_name FROM system_views.locks";
        fixture.define("DROP TABLE app.things");
        assert_eq!(select(&fixture, &holds, text), ["lock | t", "decision | "]);
        fixture.define("DROP KEYSPACE app");
        assert!(select(&fixture, &holds, text).is_empty());
    }
}
