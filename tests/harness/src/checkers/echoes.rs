//! Checks identical values that are written more than once without a context.
//!
//! Writes without a context are siblings even if their values are equal. A merge that collapsed two
//! of them would lose both when two replicas kept different ones. So every acknowledged write must
//! be present, and every write with an unknown outcome may be.
//!
//! ```text
//! acknowledged ≤ found ≤ acknowledged + unknown        fewer: stale or lost        more: twin
//! ```

use std::collections::BTreeMap;

use super::{Violation, WriteOutcome};

/// The writes of one siblings row, by value. These writes are never replaced.
#[derive(Debug, Default, Clone)]
pub struct EchoRow(BTreeMap<String, Vec<WriteOutcome>>);

/// The minimum number of occurrences of each value.
pub type Owed = BTreeMap<String, usize>;

impl EchoRow {
    /// Records the start of a write. Returns its number for [`EchoRow::end`].
    pub fn begin(&mut self, content: &str) -> usize {
        let fates = self.0.entry(content.to_owned()).or_default();
        fates.push(WriteOutcome::Open);
        fates.len() - 1
    }

    /// Records the outcome of a write.
    pub fn end(&mut self, content: &str, number: usize, fate: WriteOutcome) {
        self.0.get_mut(content).expect("begin was called for this write")[number] = fate;
    }

    /// Returns the writes that a read starting now must reflect.
    pub fn owed(&self) -> Owed {
        let acknowledged =
            |fates: &[WriteOutcome]| count(fates, |fate| fate == WriteOutcome::Acknowledged);
        self.0.iter().map(|(content, fates)| (content.clone(), acknowledged(fates))).collect()
    }

    /// Returns the violations in a read result.
    pub fn check(&self, owed: &Owed, found: &[String]) -> Vec<Violation> {
        self.examine(owed, found, Violation::Stale)
    }

    /// Returns the violations in the final state after healing.
    pub fn check_settled(&self, found: &[String]) -> Vec<Violation> {
        self.examine(&self.owed(), found, Violation::Lost)
    }

    fn examine(
        &self,
        owed: &Owed,
        found: &[String],
        missing: fn(String) -> Violation,
    ) -> Vec<Violation> {
        let times = |content: &str| found.iter().filter(|it| *it == content).count();
        let mut wrong = Vec::new();
        for (content, least) in owed {
            if times(content) < *least {
                wrong.push(missing(format!("{content}, {} of {least}", times(content))));
            }
        }
        for content in found.iter().collect::<std::collections::BTreeSet<_>>() {
            let most =
                self.0.get(content).map_or(0, |it| count(it, |it| it != WriteOutcome::Refused));
            match times(content) {
                _ if most == 0 => wrong.push(Violation::Phantom(content.clone())),
                times if times > most => wrong.push(Violation::Twin(content.clone())),
                _ => {}
            }
        }
        wrong
    }
}

fn count(fates: &[WriteOutcome], counts: impl Fn(WriteOutcome) -> bool) -> usize {
    fates.iter().filter(|fate| counts(**fate)).count()
}

#[cfg(test)]
mod tests {
    use super::*;
    use WriteOutcome::{Acknowledged, Open, Refused};

    fn wrong(writes: &[WriteOutcome], found: &[&str]) -> Vec<String> {
        let mut row = EchoRow::default();
        for fate in writes {
            let number = row.begin("x");
            row.end("x", number, *fate);
        }
        let found: Vec<_> = found.iter().map(|content| (*content).to_owned()).collect();
        row.check_settled(&found).iter().map(Violation::to_string).collect()
    }

    #[test]
    fn each_acknowledged_write_is_there_and_each_unknown_one_may_be() {
        assert!(wrong(&[Acknowledged, Acknowledged, Open], &["x", "x"]).is_empty());
        assert!(wrong(&[Acknowledged, Acknowledged, Open], &["x", "x", "x"]).is_empty());
        assert!(wrong(&[Open], &[]).is_empty());
    }

    #[test]
    fn equal_content_that_collapsed_is_lost() {
        assert_eq!(wrong(&[Acknowledged, Acknowledged], &["x"]), ["lost x, 1 of 2"]);
        assert_eq!(wrong(&[Acknowledged, Acknowledged], &[]), ["lost x, 0 of 2"]);
    }

    #[test]
    fn extra_copies_are_duplicates_and_unwritten_values_are_phantoms() {
        assert_eq!(wrong(&[Acknowledged, Refused], &["x", "x"]), ["twin x"]);
        assert_eq!(wrong(&[Refused], &["x"]), ["phantom x"]);
        assert_eq!(wrong(&[], &["y", "y"]), ["phantom y"]);
    }
}
