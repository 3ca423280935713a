//! The lines of `starling changes`: plain events, or Debezium's envelope.

use bytes::Bytes;
use driver::{Event, Latest, Row};
use serde_json::Value as Json;
use shell::common::clock::wall_time;
use shell::common::print::json_object;
use types::Value;

use super::TableName;

/// Formats the lines of one table. Each result ends with a line feed, or is empty.
#[derive(Debug)]
pub(super) struct LineFormat {
    /// The table's full name, as JSON.
    table: String,
    /// The constant fields of Debezium's `source`.
    source: String,
}

impl LineFormat {
    pub(super) fn new(table: &TableName, cluster: &str) -> Self {
        let full_name = Json::from(format!("{}.{}", table.keyspace, table.name));
        let [cluster, keyspace, name] = [cluster, &table.keyspace, &table.name].map(Json::from);
        let source = format!(
            r#""connector":"starling","name":{cluster},"keyspace":{keyspace},"table":{name}"#
        );
        Self { table: full_name.to_string(), source }
    }

    pub(super) fn event(&self, event: &Event) -> String {
        let id = format!("\"{}\"", Value::Blob(Bytes::copy_from_slice(&event.id)));
        let details = event.details.as_deref().unwrap_or("null");
        self.line(event.kind.name(), &id, event.is_repair, [&event.key, &event.row], details)
    }

    /// Formats an existing row, with one line for each sibling.
    pub(super) fn snapshot(&self, item: &Latest<Row>) -> String {
        let line = |key, row| self.line("snapshot", "null", false, [key, row], "null");
        match item {
            Latest::Row { key, versions } => versions.iter().map(|row| line(key, row)).collect(),
            Latest::Statics { key, row } => line(key, row),
            _ => String::new(),
        }
    }

    /// Formats the state of a row for a sink that upserts `after`. Of siblings it takes the newest.
    pub(super) fn debezium(&self, item: &Latest<Row>, is_snapshot: bool) -> String {
        let (key, versions) = match item {
            Latest::Row { key, versions } => (key, &versions[..]),
            Latest::Partition { key } => (key, &[][..]),
            _ => return String::new(),
        };
        let null = || "null".to_owned();
        let (op, before, after) = match versions.first() {
            Some(row) => (if is_snapshot { 'r' } else { 'u' }, null(), json_object(row)),
            None => ('d', json_object(key), null()),
        };
        let (source, siblings, now_ms) = (&self.source, versions.len(), wall_time().as_millis());
        format!(
            "{{\"before\":{before},\"after\":{after},\"source\":{{{source},\"ts_ms\":{now_ms},\
             \"snapshot\":\"{is_snapshot}\",\"sibling_count\":{siblings}}},\"op\":\"{op}\",\
             \"ts_ms\":{now_ms}}}\n"
        )
    }

    fn line(
        &self,
        kind: &str,
        id: &str,
        is_repair: bool,
        rows: [&Row; 2],
        details: &str,
    ) -> String {
        let (table, [key, row]) = (&self.table, rows.map(json_object));
        format!(
            "{{\"table\":{table},\"kind\":\"{kind}\",\"id\":{id},\"is_repair\":{is_repair},\
             \"key\":{key},\"row\":{row},\"details\":{details}}}\n"
        )
    }
}
