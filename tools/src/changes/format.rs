//! The lines of `starling changes`: plain events, or Debezium's envelope.

mod debezium;
mod details;
mod timestamp;

use bytes::Bytes;
use driver::{Event, Latest, Row};
use serde_json::Value as Json;
use shell::common::print::json_object;
use types::Value;

pub(super) use self::debezium::DebeziumFormat;

/// Formats the plain lines of one table. Each result ends with a line feed, or is empty.
#[derive(Debug)]
pub(super) struct LineFormat {
    /// The table's full name, as JSON.
    table: String,
    is_keyed: bool,
}

impl LineFormat {
    pub(super) fn new(keyspace: &str, name: &str, is_keyed: bool) -> Self {
        Self { table: Json::from(format!("{keyspace}.{name}")).to_string(), is_keyed }
    }

    pub(super) fn event(&self, event: &Event) -> String {
        let id = format!("\"{}\"", Value::Blob(Bytes::copy_from_slice(&event.id)));
        let details = details::respelled(event);
        self.line(event.kind.name(), &id, event.is_repair, [&event.key, &event.row], &details)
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

    fn line(
        &self,
        kind: &str,
        id: &str,
        is_repair: bool,
        rows: [&Row; 2],
        details: &str,
    ) -> String {
        let (table, [key, row]) = (&self.table, rows.map(json_object));
        let prefix = if self.is_keyed { format!("{key}\t") } else { String::new() };
        format!(
            "{prefix}{{\"table\":{table},\"kind\":\"{kind}\",\"id\":{id},\
             \"is_repair\":{is_repair},\"key\":{key},\"row\":{row},\"details\":{details}}}\n"
        )
    }
}
