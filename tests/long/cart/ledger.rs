//! Checks the final cart against the shoppers' logs.
//!
//! ```text
//! added      removed        in the cart?
//! done       not tried      yes, otherwise it is lost
//! done       done           no, otherwise it has reappeared
//! tried      not tried      yes or no: the write was not acknowledged
//! any        tried          yes or no
//! not tried  -              no
//! ```

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, bail};

/// The combined logs of all shoppers.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    add_tried: BTreeSet<String>,
    add_done: BTreeSet<String>,
    remove_tried: BTreeSet<String>,
    remove_done: BTreeSet<String>,
    /// Removed items that a shopper saw reappear.
    revived: BTreeSet<String>,
    siblings_max: usize,
    conflicts: usize,
    refused: usize,
    unknown: usize,
}

impl Ledger {
    /// Records one line of a shopper's output.
    pub(crate) fn note(&mut self, line: &str) -> Result<()> {
        let (word, rest) =
            line.split_once(' ').with_context(|| format!("unexpected line: {line}"))?;
        let item = || rest.split_once(' ').map_or(rest, |(_, item)| item).to_owned();
        match (word, rest.split(' ').next().unwrap_or_default()) {
            ("add", "tried") => self.add_tried.insert(item()),
            ("add", "done") => self.add_done.insert(item()),
            ("remove", "tried") => self.remove_tried.insert(item()),
            ("remove", "done") => self.remove_done.insert(item()),
            ("revived", _) => self.revived.insert(rest.to_owned()),
            ("siblings", count) => {
                let count: usize = count.parse()?;
                self.siblings_max = self.siblings_max.max(count);
                self.conflicts += usize::from(count > 1);
                true
            }
            ("refused", _) => {
                self.refused += 1;
                true
            }
            ("unknown", _) => {
                self.unknown += 1;
                true
            }
            _ => bail!("unexpected line: {line}"),
        };
        Ok(())
    }

    /// Returns the violations in a cart with these items.
    pub(crate) fn check<'a>(&self, items: impl IntoIterator<Item = &'a str>) -> Vec<String> {
        let items: BTreeSet<String> = items.into_iter().map(str::to_owned).collect();
        let owed = self.add_done.difference(&self.remove_tried);
        let lost = owed.filter(|item| !items.contains(*item)).map(|item| format!("{item} is lost"));
        let back =
            self.remove_done.intersection(&items).map(|item| format!("{item} has come back"));
        let strange = items.difference(&self.add_tried).map(|item| format!("nobody added {item}"));
        let seen = self.revived.iter().map(|item| format!("{item} was seen to come back"));
        lost.chain(back).chain(strange).chain(seen).collect()
    }

    pub(crate) fn siblings_max(&self) -> usize {
        self.siblings_max
    }

    pub(crate) fn done_count(&self) -> usize {
        self.add_done.len() + self.remove_done.len()
    }

    /// Returns a one-line summary.
    pub(crate) fn summary(&self) -> String {
        let Self { add_done, remove_done, siblings_max, conflicts, refused, unknown, .. } = self;
        format!(
            "{} items added, {} removed, {conflicts} conflicts left, at most {siblings_max} siblings; \
             {refused} refused, {unknown} unknown",
            add_done.len(),
            remove_done.len(),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ledger(lines: &[&str]) -> Ledger {
        let mut ledger = Ledger::default();
        for line in lines {
            ledger.note(line).unwrap();
        }
        ledger
    }

    const ADDED: &[&str] = &["add tried a", "add done a", "add tried u", "siblings 3"];

    #[test]
    fn added_items_must_be_present_and_attempted_adds_may_be() {
        assert!(ledger(ADDED).check(["a"]).is_empty());
        assert!(ledger(ADDED).check(["a", "u"]).is_empty());
        assert_eq!(ledger(ADDED).check(["u"]), ["a is lost"]);
        assert_eq!(ledger(ADDED).check(["a", "x"]), ["nobody added x"]);
        assert_eq!((ledger(ADDED).siblings_max(), ledger(ADDED).done_count()), (3, 1));
    }

    #[test]
    fn removed_items_must_be_gone_and_attempted_removals_may_be() {
        let tried = [ADDED, &["remove tried a"]].concat();
        assert!(ledger(&tried).check([]).is_empty() && ledger(&tried).check(["a"]).is_empty());
        let done = [&tried[..], &["remove done a"]].concat();
        assert!(ledger(&done).check([]).is_empty());
        assert_eq!(ledger(&done).check(["a"]), ["a has come back"]);
    }

    #[test]
    fn an_item_seen_to_reappear_is_an_error_regardless_of_the_final_state() {
        let lines = [ADDED, &["revived a"]].concat();
        assert_eq!(ledger(&lines).check(["a"]), ["a was seen to come back"]);
    }

    #[test]
    fn failures_are_counted_and_unknown_lines_are_not_ignored() {
        let failed = ledger(&["refused too few replicas", "unknown no answer within 3s"]);
        assert!(failed.summary().ends_with("1 refused, 1 unknown"), "{}", failed.summary());
        assert!(Ledger::default().note("panicked").is_err());
    }
}
