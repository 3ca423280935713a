//! Debezium's envelope and its encodings of values, which `docs/reference/changes.md` lists.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use driver::{Event, Latest, Row};
use serde::Deserialize;
use serde_json::Value as Json;
use shell::common::clock::wall_time;
use shell::common::print::harmless_json;
use shell::common::screen::warn;
use types::{Duration, Value};

use super::super::ChangesError;
use super::timestamp;

/// Formats the states of rows for a sink that upserts by primary key, and reports the changes
/// that such a sink cannot follow.
#[derive(Debug)]
pub(in crate::changes) struct DebeziumFormat {
    /// The constant fields of `source`.
    source: String,
    is_keyed: bool,
    accepts_range_deletes: bool,
    has_seen_ttl: bool,
}

/// The members of an event's details that concern time.
#[derive(Deserialize)]
struct EventTimes {
    timestamp: Option<i64>,
    ttl: Option<i64>,
}

impl DebeziumFormat {
    /// Takes the names of the cluster, the keyspace and the table.
    pub(in crate::changes) fn new(
        names: [&str; 3],
        is_keyed: bool,
        accepts_range_deletes: bool,
    ) -> Self {
        let [cluster, keyspace, name] = names.map(Json::from);
        let source = format!(
            r#""connector":"starling","name":{cluster},"keyspace":{keyspace},"table":{name}"#
        );
        Self { source, is_keyed, accepts_range_deletes, has_seen_ttl: false }
    }

    /// Formats the state after events, or in the snapshot. Of siblings it takes the newest.
    pub(in crate::changes) fn line(
        &mut self,
        state: &Latest<Row>,
        events: &[Event],
    ) -> Result<String, ChangesError> {
        let (key, versions) = match state {
            Latest::Row { key, versions } => (object(key), &versions[..]),
            Latest::Partition { key } if self.accepts_range_deletes => (object(key), &[][..]),
            Latest::Partition { key } => {
                let key = harmless_json(&object(key)).into_owned();
                return Err(ChangesError::RangeDelete { key });
            }
            _ => return Ok(String::new()),
        };
        let times = |event: &Event| -> Option<EventTimes> {
            serde_json::from_str(event.details.as_ref()?).ok()
        };
        let timestamp = events.last().and_then(times).and_then(|it| it.timestamp);
        if !self.has_seen_ttl && events.iter().filter_map(times).any(|it| it.ttl.is_some()) {
            self.has_seen_ttl = true;
            warn("a write has a TTL, and expiry produces no line: the sink keeps expired values");
        }
        let is_snapshot = events.is_empty();
        let (op, before, after) = match versions.first() {
            Some(row) if is_snapshot => ('r', "null", object(row)),
            Some(row) => ('u', key.as_str(), object(row)),
            None => ('d', key.as_str(), "null".to_owned()),
        };
        let now_ms = i64::try_from(wall_time().as_millis()).unwrap_or(i64::MAX);
        let written_ms = timestamp.map_or(now_ms, |us| us.div_euclid(1_000));
        let prefix = if self.is_keyed { format!("{key}\t") } else { String::new() };
        let (source, siblings) = (&self.source, versions.len());
        Ok(format!(
            "{prefix}{{\"before\":{before},\"after\":{after},\"source\":{{{source},\
             \"ts_ms\":{written_ms},\"snapshot\":\"{is_snapshot}\",\"sibling_count\":{siblings}}},\
             \"op\":\"{op}\",\"ts_ms\":{now_ms}}}\n"
        ))
    }
}

fn object(row: &Row) -> String {
    let members = row.columns().iter().enumerate().map(|(place, column)| {
        let value = match (row.raw(place), &column.kind) {
            (None, _) => Json::Null,
            // Debezium has no empty number.
            (Some(raw), Some(kind)) if kind.is_empty_value(raw) => Json::Null,
            (Some(raw), _) => {
                encode(&row.value(place).ok().flatten().unwrap_or_else(|| Value::Blob(raw.clone())))
            }
        };
        format!("{}:{value}", Json::from(column.name.as_str()))
    });
    format!("{{{}}}", members.collect::<Vec<_>>().join(","))
}

fn encode(value: &Value) -> Json {
    let field = |field: &Option<Value>| field.as_ref().map_or(Json::Null, encode);
    match value {
        Value::Blob(bytes) => STANDARD.encode(bytes).into(),
        Value::Timestamp(ms) => timestamp::to_iso(*ms).into(),
        Value::Date(days) => (*days).into(),
        Value::Time(nanos) => (*nanos).into(),
        Value::Duration(duration) => interval(duration).into(),
        Value::List(values) | Value::Set(values) => values.iter().map(encode).collect(),
        Value::Tuple(fields) => fields.iter().map(field).collect(),
        Value::User(fields) => fields.iter().map(|(name, it)| (name.clone(), field(it))).collect(),
        Value::Map(pairs) => {
            let name = |key| match encode(key) {
                Json::String(text) => text,
                other => other.to_string(),
            };
            pairs.iter().map(|(key, value)| (name(key), encode(value))).collect()
        }
        other => other.to_json(),
    }
}

/// Formats a duration as `io.debezium.time.Interval`, in which each part has its own sign.
fn interval(duration: &Duration) -> String {
    const SECOND: i64 = 1_000_000_000;
    let (years, months, days) = (duration.months() / 12, duration.months() % 12, duration.days());
    let (minutes, nanos) = (duration.nanos() / (60 * SECOND), duration.nanos() % (60 * SECOND));
    let sign = if nanos < 0 { "-" } else { "" };
    let seconds = format!("{sign}{}.{:09}", nanos.abs() / SECOND, nanos.abs() % SECOND);
    let seconds = seconds.trim_end_matches('0').trim_end_matches('.');
    format!("P{years}Y{months}M{days}DT{}H{}M{seconds}S", minutes / 60, minutes % 60)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn values_have_the_encodings_of_debezium_at_any_depth() {
        for (kind, literal, expected) in [
            ("blob", "0xcafe01", json!("yv4B")),
            ("timestamp", "2024-05-06 07:08:09.123Z", json!("2024-05-06T07:08:09.123Z")),
            ("timestamp", "9223372036854775807", json!("+292278994-08-17T07:12:55.807Z")),
            ("timestamp", "-62167219200001", json!("-0001-12-31T23:59:59.999Z")),
            ("date", "1969-12-30", json!(-2)),
            ("time", "00:00:01.000000002", json!(1_000_000_002)),
            ("duration", "14mo3d4h5m10s", json!("P1Y2M3DT4H5M10S")),
            ("duration", "-1d500ms", json!("P0Y0M-1DT0H0M-0.5S")),
            ("decimal", "1.250", json!("1.250")),
        ] {
            let value = Value::parse(&kind.parse().unwrap(), literal).unwrap();
            let nested = Value::List(vec![Value::Tuple(vec![Some(value), None])]);
            let map = Value::Map(vec![(Value::Date(1), nested)]);
            assert_eq!(encode(&map), json!({"1": [[expected, null]]}));
        }
    }
}
