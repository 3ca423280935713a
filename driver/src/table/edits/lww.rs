//! Timestamps for the writes to a last-write-wins table.
//!
//! A write takes a timestamp above those of the values that it has read. No read shows the
//! timestamps of tombstones and row markers, so those win if their writer's clock was ahead.
//!
//! A renewal rewrites each cell just above its own timestamp, so any later write or delete wins.
//!
//! Invariant: an acknowledged write is not repeated, because that could undo a later one.

use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::{Buf as _, Bytes};
use types::{CqlType, ValueError};

use super::RowEditor;
use super::layout::number;
use super::renewal::Renewal;
use super::snapshot::{Snapshot, StoredColumn};
use super::terms::{ColumnEdit, Entries, Term, fields, ordered_entries};
use super::write::{Using, Write};
use crate::table::statements::{Statements, quote, relations};
use crate::{Answer, TableError};

/// Returns the current time, or a later one if the row has such a write. The result also exceeds
/// the timestamp with which another client would renew that write.
#[expect(clippy::disallowed_methods, reason = "last-write-wins orders writes by wall-clock time")]
pub(super) fn timestamp_after(write_time_us: i64) -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let now_us = i64::try_from(since.as_micros()).unwrap_or(i64::MAX);
    now_us.max(write_time_us.saturating_add(2))
}

impl RowEditor<'_> {
    /// Returns a timestamp above those of all columns.
    pub(super) async fn next_timestamp_us(&self) -> Result<i64, TableError> {
        let Statements { shape, quoted_table, .. } = self.row.statements.as_ref();
        let mut selectors = vec![quote(shape.key[0].name())];
        selectors.extend(
            shape.other_columns().map(|(name, _)| format!("max_writetime({})", quote(name))),
        );
        let key = relations(&shape.key);
        let text = format!("SELECT {} FROM {quoted_table} WHERE {key}", selectors.join(", "));
        let statement = self.row.statements.cached(text);
        let values: Vec<_> = self.row.key_values().collect();
        let answer = self.row.ask(self.row.level, &statement, values.into(), true).await;
        let answer = answer.and_then(Answer::read).map_err(|error| self.row.read_failed(error))?;
        let times = answer.rows.iter().flat_map(|row| &row.cells()[1..]);
        Ok(timestamp_after(times.filter_map(|time| number(time.as_ref())).fold(0, i64::max)))
    }

    /// Returns the writes that renew a row, and the latest timestamp that it had.
    pub(super) fn lww_renewal(
        &self,
        renewal: &Renewal,
        found: &Snapshot,
        edits: &[&ColumnEdit],
    ) -> Result<(Vec<Write>, i64), TableError> {
        let using =
            |time_us: i64| Using::timestamp(time_us.saturating_add(1)).expiring(Some(renewal.to));
        let columns = || found.columns.iter().filter(|column| column.values[0].is_some());
        let Some(latest_us) = columns().flat_map(write_times).flatten().max() else {
            // The row is only a marker, whose timestamp no read shows.
            let using = Using::timestamp(timestamp_after(0)).expiring(Some(renewal.to));
            return Ok((vec![self.insert(false, Vec::new(), using)], 0));
        };
        let mut writes = Vec::new();
        let mut with_marker = Vec::new();
        for column in columns() {
            let name = column.name.as_str();
            if matches!(column.kind, CqlType::List(_)) {
                // No statement rewrites an element of a list in its place.
                if edits.iter().any(|edit| edit.column.name == name && edit.assigns()) {
                    continue;
                }
                return Err(self.row.refused(
                    "ttl() cannot renew a list in an LWW table: freeze it, or use write()",
                ));
            }
            let terms = terms_by_time(column);
            let terms = terms.map_err(|why| self.row.unreadable::<()>(why.to_string(), false))?;
            for (time_us, term) in terms {
                match term {
                    // A table with COMPACT STORAGE refuses an INSERT without values.
                    Term::Assign(value) if time_us == latest_us => with_marker.push((name, value)),
                    _ => {
                        writes.push(self.update(
                            renewal.is_static,
                            [(name, &term)],
                            using(time_us),
                        ));
                    }
                }
            }
        }
        if !renewal.is_static || !with_marker.is_empty() {
            writes.push(self.insert(renewal.is_static, with_marker, using(latest_us)));
        }
        Ok((writes, latest_us))
    }
}

/// Splits a value into the assignments of its cells, each with its write time.
fn terms_by_time(column: &StoredColumn) -> Result<Vec<(i64, Term)>, ValueError> {
    let value = column.values[0].as_ref();
    let times = write_times(column);
    let time_of = |place: usize| {
        let time_us = times.get(place).copied().flatten();
        time_us.ok_or_else(|| ValueError::Truncated { kind: column.kind.clone() })
    };
    match &column.kind {
        CqlType::Set(_) | CqlType::Map(..) => {
            let mut groups: BTreeMap<i64, Entries> = BTreeMap::new();
            for (place, (key, item)) in
                ordered_entries(&column.kind, value)?.into_iter().enumerate()
            {
                groups.entry(time_of(place)?).or_default().insert(key, item);
            }
            Ok(groups.into_iter().map(|(time_us, group)| (time_us, Term::Add(group))).collect())
        }
        CqlType::User(user) => {
            let field = |(place, value): (usize, Bytes)| {
                let name = user.names[place].clone();
                Ok((time_of(place)?, Term::Field { name, value: Some(value) }))
            };
            fields(&column.kind, value)?.into_iter().map(field).collect()
        }
        _ => Ok(vec![(time_of(0)?, Term::Assign(value.cloned()))]),
    }
}

/// Returns the write time of each cell. A field that is null has none.
fn write_times(column: &StoredColumn) -> Vec<Option<i64>> {
    if !matches!(
        column.kind,
        CqlType::List(_) | CqlType::Set(_) | CqlType::Map(..) | CqlType::User(_)
    ) {
        return vec![number(column.write_times.as_ref())];
    }
    // The decoders of lists refuse nulls. The list's length and each element's come first.
    let mut list = column.write_times.clone().unwrap_or_default();
    let count = list.try_get_i32().unwrap_or(0);
    let next = |_| Some(if list.try_get_i32().ok()? < 0 { None } else { list.try_get_i64().ok() });
    (0..count).map_while(next).collect()
}
