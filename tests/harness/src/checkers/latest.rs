//! Checks a row or a cell of a last-write-wins table. Of equal timestamps, any may win.
//!
//! ```text
//! found: the acknowledged write with the greatest timestamp, or a later one     ok
//! anything else                                                                 stale or lost
//! ```
//!
//! An acknowledged write may be missing only if a stored write with a later timestamp supersedes
//! it. If reads are monotonic, a write that one read returned counts as acknowledged for later
//! reads.

use std::collections::BTreeMap;

use super::{Violation, WriteOutcome};

/// The writes of one row, by timestamp. A value of `None` is a DELETE.
#[derive(Debug, Default, Clone)]
pub struct LatestRow {
    writes: BTreeMap<i64, Vec<(Option<String>, WriteOutcome)>>,
    /// The newest timestamp that a monotonic read returned. No later read may return an older one.
    shown: Option<i64>,
}

impl LatestRow {
    /// Records the start of a write. Returns `false` if another write has this timestamp.
    pub fn begin(&mut self, time: i64, value: Option<String>) -> bool {
        let is_new = !self.writes.contains_key(&time);
        self.writes.entry(time).or_insert(vec![(value, WriteOutcome::Open)]);
        is_new
    }

    /// Records the outcome of a write.
    pub fn end(&mut self, time: i64, fate: WriteOutcome) {
        self.writes.get_mut(&time).expect("begin was called for this write")[0].1 = fate;
    }

    /// Records a write that has ended, and that may share its timestamp with others.
    pub fn record(&mut self, time: i64, value: Option<String>, fate: WriteOutcome) {
        self.writes.entry(time).or_default().push((value, fate));
    }

    /// Returns the timestamp of the write that a read starting now must reflect.
    pub fn owed(&self) -> Option<i64> {
        let acknowledged =
            |(_, fate): &(Option<String>, WriteOutcome)| *fate == WriteOutcome::Acknowledged;
        let latest = self.writes.iter().rfind(|(_, writes)| writes.iter().any(acknowledged));
        latest.map(|(time, _)| *time).max(self.shown)
    }

    /// Returns the violation in a read result, if any.
    pub fn check(&self, owed: Option<i64>, found: Option<&str>) -> Option<Violation> {
        self.examine(owed, found, Violation::Stale)
    }

    /// Returns the violation in the final state after healing, if any.
    pub fn check_settled(&self, found: Option<&str>) -> Option<Violation> {
        self.examine(self.owed(), found, Violation::Lost)
    }

    /// Requires all later reads to reflect this result. An empty result with no acknowledged write
    /// is not evidence of a write. In particular, a DELETE in flight may still be rejected.
    pub fn remember(&mut self, owed: Option<i64>, found: Option<&str>) {
        if owed.is_none() && found.is_none() {
            return;
        }
        self.shown = self.shown.max(self.explanation(owed, found));
    }

    fn examine(
        &self,
        owed: Option<i64>,
        found: Option<&str>,
        missing: fn(String) -> Violation,
    ) -> Option<Violation> {
        if (owed.is_none() && found.is_none()) || self.explanation(owed, found).is_some() {
            return None;
        }
        let was_written = |(value, fate): &(Option<String>, WriteOutcome)| {
            value.as_deref() == found && *fate != WriteOutcome::Refused
        };
        let summary = format!("{:?} at {owed:?}, for {found:?}", owed.map(|time| self.value(time)));
        Some(match found {
            Some(found) if !self.writes.values().flatten().any(was_written) => {
                Violation::Phantom(found.to_owned())
            }
            _ => missing(summary),
        })
    }

    /// Returns the oldest write at or after `owed` that would produce `found`.
    fn explanation(&self, owed: Option<i64>, found: Option<&str>) -> Option<i64> {
        let explains = |(value, fate): &(Option<String>, WriteOutcome)| {
            value.as_deref() == found && *fate != WriteOutcome::Refused
        };
        let mut since = self.writes.range(owed.unwrap_or(i64::MIN)..);
        since.find(|(_, writes)| writes.iter().any(explains)).map(|(time, _)| *time)
    }

    fn value(&self, time: i64) -> Option<&str> {
        self.writes.get(&time).and_then(|writes| writes[0].0.as_deref())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use WriteOutcome::{Acknowledged, Open, Refused};

    fn row(writes: &[(i64, Option<&str>, WriteOutcome)]) -> LatestRow {
        let mut row = LatestRow::default();
        for (time, value, fate) in writes {
            assert!(row.begin(*time, value.map(str::to_owned)));
            row.end(*time, *fate);
        }
        row
    }

    fn is_right(writes: &[(i64, Option<&str>, WriteOutcome)], found: Option<&str>) -> bool {
        row(writes).check_settled(found).is_none()
    }

    #[test]
    fn the_latest_promised_write_or_a_later_one_is_read() {
        let writes = [
            (1, Some("old"), Acknowledged),
            (2, Some("new"), Acknowledged),
            (3, Some("open"), Open),
            (4, Some("refused"), Refused),
        ];
        assert!(is_right(&writes, Some("new")) && is_right(&writes, Some("open")));
        for wrong in [Some("old"), Some("refused"), Some("nobody's"), None] {
            assert!(!is_right(&writes, wrong), "{wrong:?}");
        }
    }

    #[test]
    fn nothing_is_read_where_nothing_was_promised_or_it_was_removed() {
        assert!(is_right(&[], None) && !is_right(&[], Some("x")));
        assert!(is_right(&[(1, Some("open"), Open)], None));
        let removed = [(1, Some("old"), Acknowledged), (2, None, Acknowledged)];
        assert!(is_right(&removed, None) && !is_right(&removed, Some("old")));
        let refused = [(1, Some("old"), Acknowledged), (2, None, Refused)];
        assert!(!is_right(&refused, None) && is_right(&refused, Some("old")));
    }

    #[test]
    fn any_write_of_the_latest_timestamp_may_win() {
        let mut row = row(&[(1, Some("old"), Acknowledged), (2, Some("x"), Open)]);
        row.record(2, Some("y".to_owned()), Acknowledged);
        assert_eq!(
            ["x", "y", "old"].map(|it| row.check_settled(Some(it)).is_none()),
            [true, true, false]
        );
    }

    #[test]
    fn a_lost_write_is_distinguished_from_a_phantom() {
        let row = row(&[(1, Some("a"), Acknowledged), (2, Some("b"), Acknowledged)]);
        assert!(matches!(row.check_settled(Some("a")), Some(Violation::Lost(_))));
        assert!(matches!(row.check(row.owed(), Some("a")), Some(Violation::Stale(_))));
        assert_eq!(row.check(None, Some("a")), None);
        assert!(matches!(row.check(None, Some("x")), Some(Violation::Phantom(_))));
    }

    #[test]
    fn an_empty_read_before_any_guaranteed_write_does_not_imply_a_delete() {
        let mut row = row(&[(5, None, Open)]);
        row.remember(None, None);
        row.end(5, Refused);
        assert_eq!((row.owed(), row.check(row.owed(), None)), (None, None));
    }

    #[test]
    fn a_value_seen_by_a_monotonic_read_is_guaranteed() {
        let mut row = row(&[(1, Some("a"), Acknowledged), (2, None, Open), (3, Some("c"), Open)]);
        row.remember(row.owed(), None);
        assert_eq!(row.owed(), Some(2));
        assert!(row.check(row.owed(), Some("a")).is_some());
        assert!(row.check(row.owed(), Some("c")).is_none());
    }
}
