//! Records which role has truncated or dropped something, for `system_views.events`.
//!
//! The metadata does not say who changed it, so only the coordinator knows the role. The view
//! gathers its record with the events of all nodes, and joins it to the event with the same words.

use schema::{Alteration, MetadataChange, ViewChange};

/// Returns the subject and the description of the events for what a change removes.
pub(crate) fn removals(change: &MetadataChange) -> Vec<(String, String)> {
    let event = |keyspace: &str, name: &str, description: &str| {
        (format!("{keyspace}.{name}"), description.to_owned())
    };
    match change {
        MetadataChange::DropKeyspace { name, .. } => {
            vec![(name.clone(), "keyspace dropped".to_owned())]
        }
        MetadataChange::Truncate { keyspace, name } => {
            vec![event(keyspace, name, "table truncated")]
        }
        MetadataChange::DropTable { keyspace, name, .. } => {
            vec![event(keyspace, name, "table dropped")]
        }
        MetadataChange::DropType { keyspace, name, .. } => {
            vec![event(keyspace, name, "type dropped")]
        }
        MetadataChange::DropIndex { keyspace, table, name, .. } => {
            vec![event(keyspace, table, &format!("index {name} dropped"))]
        }
        MetadataChange::View { keyspace, table, change: ViewChange::Drop { name, .. } } => {
            vec![event(keyspace, table, &format!("materialized view {name} dropped"))]
        }
        // With IF EXISTS and several columns, the coordinator cannot tell which ones existed.
        MetadataChange::AlterTable {
            keyspace,
            name,
            alteration: Alteration::Drop { columns, if_exists },
            ..
        } if !if_exists || columns.len() == 1 => {
            let dropped = |column| event(keyspace, name, &format!("column {column} dropped"));
            columns.iter().map(dropped).collect()
        }
        _ => Vec::new(),
    }
}
