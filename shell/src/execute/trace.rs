//! Fetches and prints request traces from `system_traces`.
//!
//! A trace is complete once its session has a duration. Until then the shell polls it, for as long
//! as cqlsh would.
//!
//! A terminal gets a narrow timeline. Other output has the columns of cqlsh.

use std::time::Duration;

use driver::{Answer, Request, Row};
use types::Value;

use super::{Shell, ShellError};
use crate::common::node_names::NodeNames;
use crate::common::print::{Table, text_of};

/// How long to wait for a trace to complete.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// The polling interval.
const REST: Duration = Duration::from_millis(50);

impl Shell {
    /// Prints a trace.
    pub(super) async fn tell_trace(&mut self, id: &str) -> Result<(), ShellError> {
        let text = self.trace(id, self.output.screen.report_width()).await?;
        Ok(self.output.screen.say(text.trim_end())?)
    }

    /// Fetches a trace and formats it as a table, for a terminal if it has a `width`.
    pub(super) async fn trace(
        &mut self,
        id: &str,
        width: Option<usize>,
    ) -> Result<String, ShellError> {
        let sessions = format!("SELECT * FROM system_traces.sessions WHERE session_id = {id}");
        let events = format!("SELECT * FROM system_traces.events WHERE session_id = {id}");
        let mut waited = Duration::ZERO;
        loop {
            let session = self.look_up(&sessions).await?;
            let is_whole = session.rows.first().is_some_and(|row| int(row, "duration").is_some());
            if is_whole || waited >= WAIT_MAX {
                let Some(session) = session.rows.first() else {
                    return Err(ShellError::NoTrace { id: id.to_owned() });
                };
                let events = self.look_up(&events).await?;
                let table = match width {
                    Some(width) => timeline(session, &events.rows, &self.node_names().await, width),
                    None => table(session, &events.rows),
                };
                return Ok(format!("Tracing session: {id}\n\n{table}"));
            }
            tokio::time::sleep(REST).await;
            waited += REST;
        }
    }

    async fn look_up(&self, text: &str) -> Result<Answer, ShellError> {
        Ok(self.session.execute(Request::from(text).idempotent()).await?)
    }
}

/// Formats the request, its events and its completion in time order, with the milliseconds since
/// the request arrived. A replica that the client did not wait for responds after the completion.
fn timeline(session: &Row, events: &[Row], names: &NodeNames, width: usize) -> String {
    let coordinator = text_of(session, "coordinator");
    let written_us = |event: &Row| written_ns(event).map(|ns| ns / 1_000);
    // `started_at` has only milliseconds, so the start is taken from the coordinator's first event.
    let own = events.iter().filter(|event| text_of(event, "source") == coordinator);
    let first = own.filter_map(|event| written_us(event).zip(int(event, "source_elapsed"))).min();
    let begun_us = first.map(|(written_us, elapsed_us)| written_us - i64::from(elapsed_us));
    let begun_us = begun_us.or_else(|| events.iter().filter_map(written_us).min());
    let mut steps = vec![(0, coordinator.clone(), text_of(session, "request"))];
    steps.extend(events.iter().map(|event| {
        let at_us = written_us(event).zip(begun_us).map_or(0, |(at, begun)| (at - begun).max(0));
        (at_us, text_of(event, "source"), text_of(event, "activity"))
    }));
    let took_us = int(session, "duration").map(i64::from);
    steps.extend(took_us.map(|us| (us, coordinator, "Request complete".to_owned())));
    steps.sort_by_key(|(at_us, ..)| *at_us);
    let mut table = Table::new(["ms", "node", "activity"]);
    for (at_us, node, activity) in steps {
        let at_ms = format!("{}.{:03}", at_us / 1_000, at_us % 1_000);
        table.line([at_ms, names.label(&node), names.label(&activity)]);
    }
    table.align_right(0);
    table.wrap_column(2, width);
    table.text()
}

/// Formats the request, its events in time order, and its completion.
fn table(session: &Row, events: &[Row]) -> String {
    let mut table = Table::new(["activity", "timestamp", "source", "source_elapsed", "client"]);
    let client = text_of(session, "client");
    let coordinator = text_of(session, "coordinator");
    let begun_ms = match session.find("started_at") {
        Ok(Some(Value::Timestamp(ms))) => Some(ms),
        _ => None,
    };
    let request = text_of(session, "request");
    table.line([&request, &time(begun_ms.map(|ms| ms * 1_000)), &coordinator, "0", &client]);
    let mut events: Vec<(Option<i64>, &Row)> =
        events.iter().map(|row| (written_ns(row), row)).collect();
    events.sort_by_key(|(written_ns, _)| *written_ns);
    for (written_ns, event) in events {
        let written_us = written_ns.map(|ns| ns / 1_000);
        let elapsed = text_of(event, "source_elapsed");
        let activity = text_of(event, "activity");
        let source = text_of(event, "source");
        table.line([&activity, &time(written_us), &source, &elapsed, &client]);
    }
    if let Some(took) = int(session, "duration") {
        let end = time(begun_ms.map(|ms| ms * 1_000 + i64::from(took)));
        table.line(["Request complete", &end, &coordinator, &took.to_string(), &client]);
    }
    table.align_right(3);
    table.text()
}

fn int(row: &Row, column: &str) -> Option<i32> {
    match row.find(column) {
        Ok(Some(Value::Int(number))) => Some(number),
        _ => None,
    }
}

/// Returns the time in an event's `event_id`, in nanoseconds since the Unix epoch.
fn written_ns(event: &Row) -> Option<i64> {
    let Ok(Some(Value::Uuid(id))) = event.find("event_id") else { return None };
    let (seconds, nanos) = id.get_timestamp()?.to_unix();
    i64::try_from(seconds).ok()?.checked_mul(1_000_000_000)?.checked_add(nanos.into())
}

/// Formats a time with microsecond precision.
fn time(us: Option<i64>) -> String {
    let Some(us) = us else { return String::new() };
    let text = Value::Timestamp(us.div_euclid(1_000)).plain().to_string();
    let to_ms = text.trim_end_matches("+0000");
    format!("{to_ms}{:03}", us.rem_euclid(1_000))
}

#[cfg(test)]
mod tests {
    use types::CqlType;

    use super::*;
    use crate::common::print::row_of;

    fn text(text: &str) -> Value {
        Value::Text(text.to_owned())
    }

    fn event(id: &str, activity: &str, elapsed: i32) -> Row {
        row_of(&[
            ("event_id", CqlType::Timeuuid, Value::Uuid(id.parse().unwrap())),
            ("activity", CqlType::Text, text(activity)),
            ("source", CqlType::Inet, Value::Inet("127.0.0.2".parse().unwrap())),
            ("source_elapsed", CqlType::Int, Value::Int(elapsed)),
        ])
    }

    #[test]
    fn events_are_in_time_order_and_a_timeline_puts_late_ones_after_the_completion() {
        let session = row_of(&[
            ("coordinator", CqlType::Inet, Value::Inet("127.0.0.2".parse().unwrap())),
            ("duration", CqlType::Int, Value::Int(500)),
            ("request", CqlType::Text, text("Execute CQL3 query")),
            ("started_at", CqlType::Timestamp, Value::Timestamp(1_700_000_000_123)),
        ]);
        // The second id is 1 ms after the first.
        let early = event("13814000-1dd2-11b2-8080-808080808080", "a step with a long text", 10);
        let late = event("13816710-1dd2-11b2-8080-808080808080", "late", 1_010);
        let expected = concat!(
            "    ms | node      | activity\n",
            "-------+-----------+--------------------\n",
            " 0.000 | 127.0.0.2 | Execute CQL3 query\n",
            " 0.010 | 127.0.0.2 | a step with a long\n",
            "       |           | text\n",
            " 0.500 | 127.0.0.2 | Request complete\n",
            " 1.010 | 127.0.0.2 | late\n",
        );
        let events = [late, early];
        assert_eq!(timeline(&session, &events, &NodeNames::default(), 40), expected);
        let text = table(&session, &events);
        let lines: Vec<&str> = text.lines().collect();
        let begun = "Execute CQL3 query      | 2023-11-14 22:13:20.123000 | 127.0.0.2";
        assert!(lines[2].contains(begun), "{text}");
        assert!(lines[3].contains("a step") && lines[4].contains("late"), "{text}");
        assert!(
            lines[5].contains("Request complete        | 2023-11-14 22:13:20.123500"),
            "{text}"
        );
        assert_eq!(lines.len(), 6);
    }
}
