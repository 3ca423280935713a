//! A set checker: compares attempted and acknowledged writes with a final read.
//!
//! Each element is written once, by one client. An acknowledged element must be present exactly
//! once. An element whose write failed may be present or absent. Any other element must be absent.
//!
//! ```text
//!              tried  acknowledged      found 0   found 1   found 2
//! acknowledged   x         x             lost       ok       twin
//! unknown        x                        ok        ok       twin
//! never tried                             ok      phantom   phantom
//! ```
//!
//! This module is pure: no I/O, no clock.

use std::collections::{BTreeMap, BTreeSet};

/// The attempted and the acknowledged elements.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct History {
    tried: BTreeSet<String>,
    acknowledged: BTreeSet<String>,
}

/// The violations that a check found. All fields are empty if the check passed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Verdict {
    /// Acknowledged but missing.
    pub lost: Vec<String>,
    /// Present more than once.
    pub twins: Vec<String>,
    /// Present but never written.
    pub phantoms: Vec<String>,
}

impl Verdict {
    /// Whether the check passed.
    pub fn is_clean(&self) -> bool {
        *self == Self::default()
    }
}

impl History {
    /// Records that a client is about to write an element.
    pub fn try_write(&mut self, element: &str) {
        let is_new = self.tried.insert(element.to_owned());
        assert!(is_new, "{element} was written before: the checker needs unique elements");
    }

    /// Records that the write of an element was acknowledged.
    pub fn acknowledge(&mut self, element: &str) {
        assert!(self.tried.contains(element), "{element} was acknowledged and never tried");
        self.acknowledged.insert(element.to_owned());
    }

    /// How many elements were acknowledged.
    pub fn acknowledged_count(&self) -> usize {
        self.acknowledged.len()
    }

    /// The acknowledged elements, in order.
    pub fn acknowledged(&self) -> impl Iterator<Item = &str> {
        self.acknowledged.iter().map(String::as_str)
    }

    /// Checks the result of a full read against the history.
    pub fn check<'a>(&self, found: impl IntoIterator<Item = &'a str>) -> Verdict {
        let mut counts = BTreeMap::<&str, usize>::new();
        for element in found {
            *counts.entry(element).or_default() += 1;
        }
        let named = |elements: Vec<&str>| elements.into_iter().map(str::to_owned).collect();
        let repeated = counts.iter().filter(|&(_, count)| *count > 1).map(|(element, _)| *element);
        let unknown = counts.keys().copied().filter(|element| !self.tried.contains(*element));
        Verdict {
            lost: named(self.acknowledged().filter(|it| !counts.contains_key(it)).collect()),
            twins: named(repeated.collect()),
            phantoms: named(unknown.collect()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `a` acknowledged, `u` tried only.
    fn history() -> History {
        let mut history = History::default();
        history.try_write("a");
        history.try_write("u");
        history.acknowledge("a");
        history
    }

    #[test]
    fn a_valid_history_is_clean_whether_or_not_unacknowledged_writes_survive() {
        assert!(history().check(["a"]).is_clean());
        assert!(history().check(["u", "a"]).is_clean());
    }

    #[test]
    fn an_acknowledged_write_that_is_missing_is_lost() {
        let verdict = history().check(["u"]);
        assert_eq!(verdict.lost, ["a"]);
        assert!(!verdict.is_clean());
    }

    #[test]
    fn an_element_found_twice_is_a_duplicate() {
        assert_eq!(history().check(["a", "a"]).twins, ["a"]);
        assert_eq!(history().check(["a", "u", "u"]).twins, ["u"]);
    }

    #[test]
    fn an_unwritten_element_is_a_phantom() {
        assert_eq!(history().check(["a", "x"]).phantoms, ["x"]);
    }

    #[test]
    #[should_panic(expected = "never tried")]
    fn an_acknowledgement_needs_a_write() {
        History::default().acknowledge("a");
    }

    #[test]
    #[should_panic(expected = "written before")]
    fn an_element_is_written_once() {
        history().try_write("a");
    }
}
