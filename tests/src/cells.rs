//! Checks a last-write-wins table against its write history, cell by cell.
//!
//! The checker knows the timestamp of every write. A cell holds the write with the greatest
//! timestamp. On a tie, the database picks one statement and takes all its cells. A row DELETE
//! covers every cell that is not newer than it.
//!
//! ```text
//! acknowledged a@5, acknowledged a@7, unknown delete@6
//! found a@7    ok               found a@5    a@7 is lost
//! found a@9    a phantom        found none   a@7 is lost: no delete@7 or later was attempted
//! ```
//!
//! Invariant: an acknowledged write is present unless a write that supersedes it was attempted.

use std::collections::BTreeMap;

/// A row of the table: partition and clustering key.
pub type Row = (i32, i32);

/// What a statement does to one row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Act {
    /// Sets both cells.
    SetBoth,
    /// Sets the cell `a`.
    SetA,
    /// Sets the cell `b`.
    SetB,
    /// Deletes the row.
    Delete,
}

impl Act {
    fn sets(self, cell: usize) -> bool {
        match self {
            Self::SetBoth => true,
            Self::SetA => cell == 0,
            Self::SetB => cell == 1,
            Self::Delete => false,
        }
    }
}

/// One statement. The cells that it sets hold its name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Write {
    /// Unique among all writes.
    pub name: String,
    /// What it does.
    pub act: Act,
    /// Its USING TIMESTAMP, in microseconds.
    pub timestamp: i64,
    /// Whether the write was acknowledged.
    pub is_acknowledged: bool,
}

/// All attempted writes, by row.
#[derive(Debug, Clone, Default)]
pub struct CellHistory {
    writes: BTreeMap<Row, Vec<Write>>,
}

/// A cell as read: the name and the timestamp of the write that it holds.
pub type Found = Option<(String, i64)>;

impl CellHistory {
    /// Records a write and its outcome.
    pub fn note(&mut self, row: Row, write: Write) {
        self.writes.entry(row).or_default().push(write);
    }

    /// Merges in another client's history.
    pub fn absorb(&mut self, other: Self) {
        for (row, writes) in other.writes {
            self.writes.entry(row).or_default().extend(writes);
        }
    }

    /// How many writes were acknowledged.
    pub fn acknowledged_count(&self) -> usize {
        self.writes.values().flatten().filter(|write| write.is_acknowledged).count()
    }

    /// How many writes have an unknown outcome.
    pub fn unknown_count(&self) -> usize {
        self.writes.values().flatten().filter(|write| !write.is_acknowledged).count()
    }

    /// Returns the violations in the result of a full table read.
    pub fn check(&self, found: &BTreeMap<Row, [Found; 2]>) -> Vec<String> {
        let mut wrong = Vec::new();
        for row in found.keys().filter(|row| !self.writes.contains_key(row)) {
            wrong.push(format!("{row:?}: a phantom row"));
        }
        for (row, writes) in &self.writes {
            let cells = found.get(row).cloned().unwrap_or_default();
            for (cell, shown) in cells.iter().enumerate() {
                if let Some(remark) = judge(writes, cell, shown.as_ref()) {
                    wrong.push(format!("{row:?}, cell {cell}: {remark}"));
                }
            }
            if let [Some(a), Some(b)] = &cells
                && is_torn(writes, a, b)
            {
                wrong.push(format!("{row:?}: two statements of {} share the row", a.1));
            }
        }
        wrong
    }
}

fn judge(writes: &[Write], cell: usize, shown: Option<&(String, i64)>) -> Option<String> {
    if let Some((name, timestamp)) = shown {
        let is_tried = |write: &Write| {
            write.name == *name && write.timestamp == *timestamp && write.act.sets(cell)
        };
        if !writes.iter().any(is_tried) {
            return Some(format!("{name} at {timestamp} is a phantom"));
        }
    }
    // The latest attempted DELETE, acknowledged or not, may explain a missing cell.
    let removed_at = writes.iter().filter(|write| write.act == Act::Delete);
    let removed_at = removed_at.map(|write| write.timestamp).max();
    let reached = shown.map(|(_, timestamp)| *timestamp);
    let is_lost = |write: &&Write| match write.act {
        Act::Delete => reached.is_some_and(|reached| write.timestamp >= reached),
        act => act.sets(cell) && write.timestamp > reached.max(removed_at).unwrap_or(i64::MIN),
    };
    let lost = writes.iter().filter(|write| write.is_acknowledged).find(is_lost)?;
    Some(format!("{} of {} is lost: found {shown:?}", lost.name, lost.timestamp))
}

/// Whether the cells share a timestamp but come from different statements that each set both.
fn is_torn(writes: &[Write], a: &(String, i64), b: &(String, i64)) -> bool {
    let sets_both =
        |name: &str| writes.iter().any(|write| write.name == name && write.act == Act::SetBoth);
    a.1 == b.1 && a.0 != b.0 && sets_both(&a.0) && sets_both(&b.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROW: Row = (1, 1);

    fn write(name: &str, act: Act, timestamp: i64, is_acknowledged: bool) -> Write {
        Write { name: name.to_owned(), act, timestamp, is_acknowledged }
    }

    fn history(writes: &[Write]) -> CellHistory {
        let mut history = CellHistory::default();
        for write in writes {
            history.note(ROW, write.clone());
        }
        history
    }

    /// Returns the violations for one row with these cells.
    fn wrong(history: &CellHistory, a: Option<(&str, i64)>, b: Option<(&str, i64)>) -> Vec<String> {
        let shown = |cell: Option<(&str, i64)>| cell.map(|(name, at)| (name.to_owned(), at));
        history.check(&BTreeMap::from([(ROW, [shown(a), shown(b)])]))
    }

    #[test]
    fn the_newest_acknowledged_write_must_be_present_or_superseded() {
        let history = history(&[
            write("old", Act::SetBoth, 5, true),
            write("new", Act::SetA, 7, true),
            write("unknown", Act::SetA, 9, false),
        ]);
        assert!(wrong(&history, Some(("new", 7)), Some(("old", 5))).is_empty());
        assert!(wrong(&history, Some(("unknown", 9)), Some(("old", 5))).is_empty());
        assert_eq!(wrong(&history, Some(("old", 5)), Some(("old", 5))).len(), 1);
        assert_eq!(wrong(&history, Some(("new", 7)), None).len(), 1);
        assert_eq!(history.check(&BTreeMap::new()).len(), 2);
    }

    #[test]
    fn a_delete_must_hide_older_writes_and_only_those() {
        let history = history(&[
            write("old", Act::SetA, 5, true),
            write("gone", Act::Delete, 6, true),
            write("new", Act::SetB, 7, true),
        ]);
        assert!(wrong(&history, None, Some(("new", 7))).is_empty());
        assert_eq!(wrong(&history, Some(("old", 5)), Some(("new", 7))).len(), 1);
        assert_eq!(wrong(&history, None, None).len(), 1);
    }

    #[test]
    fn an_unacknowledged_delete_may_or_may_not_apply() {
        let history =
            history(&[write("set", Act::SetA, 5, true), write("gone", Act::Delete, 5, false)]);
        assert!(wrong(&history, None, None).is_empty());
        assert!(wrong(&history, Some(("set", 5)), None).is_empty());
    }

    #[test]
    fn with_equal_timestamps_any_statement_may_win_but_atomically() {
        let history =
            history(&[write("x", Act::SetBoth, 5, true), write("y", Act::SetBoth, 5, true)]);
        assert!(wrong(&history, Some(("x", 5)), Some(("x", 5))).is_empty());
        assert!(wrong(&history, Some(("y", 5)), Some(("y", 5))).is_empty());
        assert_eq!(wrong(&history, Some(("x", 5)), Some(("y", 5))).len(), 1);
    }

    #[test]
    fn an_unwritten_value_is_a_phantom() {
        let history = history(&[write("x", Act::SetA, 5, true)]);
        assert_eq!(wrong(&history, Some(("x", 5)), Some(("x", 5))).len(), 1);
        assert_eq!(wrong(&history, Some(("x", 6)), None).len(), 1);
        let elsewhere =
            BTreeMap::from([(ROW, [Some(("x".to_owned(), 5)), None]), ((2, 2), [None, None])]);
        assert_eq!(history.check(&elsewhere), ["(2, 2): a phantom row"]);
    }
}
