//! Omits from an export what a row repeats of the previous one: older siblings, or static counters.
//!
//! The rows of a key are adjacent and lie in one token range, so no state outlives a checkpoint.

use bytes::Bytes;

use crate::common::table::{Column, Role, Table, list};
use crate::copy::options::Versions;

/// Compares the key of each row with that of the previous row.
pub(super) struct RowFilter {
    rule: Rule,
    /// The compared columns. The query selects them after the columns of the file.
    key: Vec<Column>,
    previous: Option<Vec<Option<Bytes>>>,
}

/// What happens to a row whose key equals that of the previous row.
enum Rule {
    /// The row is an older sibling, and is skipped.
    Skip,
    /// The static counters at these indexes become null. An import adds the counters of each line,
    /// so a partition's static counters must occur only once.
    Clear(Vec<usize>),
}

impl RowFilter {
    /// Returns `None` if the export of these columns needs no filter.
    pub(super) fn new(table: &Table, columns: &[Column], versions: Versions) -> Option<Self> {
        let is_static_counter =
            |at: &usize| columns[*at].role == Role::Static && table.is_counter(&columns[*at]);
        let static_counters: Vec<_> = (0..columns.len()).filter(is_static_counter).collect();
        let (rule, last) = if table.keeps_siblings() && versions == Versions::Newest {
            (Rule::Skip, Role::Clustering)
        } else if static_counters.is_empty() {
            return None;
        } else {
            (Rule::Clear(static_counters), Role::Partition)
        };
        Some(Self { rule, key: table.key(last).to_vec(), previous: None })
    }

    /// Returns the selectors that must end the query's list.
    pub(super) fn selectors(&self) -> String {
        list(&self.key)
    }

    /// Applies the rule to the next row. Returns whether the row is exported.
    pub(super) fn admit(&mut self, row: &mut [Option<&Bytes>]) -> bool {
        let key = row[row.len() - self.key.len()..].iter().map(|cell| cell.cloned());
        let key = Some(key.collect());
        let is_repeated = key == self.previous;
        self.previous = key;
        match &self.rule {
            Rule::Skip => return !is_repeated,
            Rule::Clear(counters) if is_repeated => counters.iter().for_each(|at| row[*at] = None),
            Rule::Clear(_) => {}
        }
        true
    }
}
