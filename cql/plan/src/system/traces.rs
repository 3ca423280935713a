//! The `system_traces` keyspace: sessions and events of traced requests.

use schema::traced::{Event, TraceRecord};
use types::Value;
use uuid::Uuid;

use super::table::{NodeTable, Record, Rows, SystemTable, clustering, partition, regular, text};
use crate::functions::timeuuid_at;

/// The `command` that Cassandra reports for every client request.
const COMMAND: &str = "QUERY";

pub(super) const TABLES: &[SystemTable] = &[
    SystemTable {
        keyspace: "system_traces",
        name: "events",
        comment: "tracing events",
        columns: &[
            partition("session_id", "uuid"),
            clustering("event_id", "timeuuid"),
            regular("activity", "text"),
            regular("source", "inet"),
            regular("source_elapsed", "int"),
            regular("source_port", "int"),
            regular("thread", "text"),
        ],
        rows: Rows::Node(NodeTable::TraceEvents),
    },
    SystemTable {
        keyspace: "system_traces",
        name: "sessions",
        comment: "tracing sessions",
        columns: &[
            partition("session_id", "uuid"),
            regular("client", "inet"),
            regular("command", "text"),
            regular("coordinator", "inet"),
            regular("coordinator_port", "int"),
            regular("duration", "int"),
            regular("parameters", "map<text, text>"),
            regular("request", "text"),
            regular("started_at", "timestamp"),
        ],
        rows: Rows::Node(NodeTable::TraceSessions),
    },
];

/// A row for each traced request.
pub fn sessions(kept: &[TraceRecord]) -> Vec<Record> {
    kept.iter().map(session).collect()
}

fn session(kept: &TraceRecord) -> Record {
    let mut record = vec![
        ("session_id", Value::Uuid(kept.id)),
        ("command", text(COMMAND)),
        ("coordinator", Value::Inet(kept.coordinator.ip())),
        ("coordinator_port", Value::Int(kept.coordinator.port().into())),
        ("started_at", Value::Timestamp(kept.started_us / 1_000)),
    ];
    record.extend(kept.duration_us.map(|us| ("duration", microseconds(us))));
    if let Some(asked) = &kept.asked {
        let mut parameters = asked.parameters.clone();
        parameters.sort();
        let parameters = parameters.into_iter().map(|(name, value)| (text(name), text(value)));
        record.push(("client", Value::Inet(asked.client)));
        record.push(("request", text(&asked.request)));
        record.push(("parameters", Value::Map(parameters.collect())));
    }
    record
}

/// A row for each event of the traced requests. Event ids are ordered by the coordinator's clock.
pub fn events(kept: &[TraceRecord]) -> Vec<Record> {
    let of_one = |kept: &TraceRecord| {
        let numbered = (0_u64..).zip(&kept.events);
        numbered.map(|(number, step)| event(kept, number, step)).collect::<Vec<_>>()
    };
    kept.iter().flat_map(of_one).collect()
}

fn event(kept: &TraceRecord, number: u64, step: &Event) -> Record {
    let at_us = kept.started_us.saturating_add(step.at_us.try_into().unwrap_or(i64::MAX));
    vec![
        ("session_id", Value::Uuid(kept.id)),
        ("event_id", Value::Uuid(Uuid::from_bytes(timeuuid_at(at_us, number)))),
        ("activity", text(&step.activity)),
        ("source", Value::Inet(step.source.ip())),
        ("source_elapsed", microseconds(step.source_elapsed_us)),
        ("source_port", Value::Int(step.source.port().into())),
        ("thread", text(step.component.name())),
    ]
}

fn microseconds(us: u64) -> Value {
    Value::Int(us.try_into().unwrap_or(i32::MAX))
}
