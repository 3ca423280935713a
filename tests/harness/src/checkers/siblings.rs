//! Checks which versions of a siblings row may be live after a history of writes.
//!
//! Each write has a unique name and lists the writes that its context covers. Its causal past is
//! the transitive closure of that list. Let A be the acknowledged writes and U those with an
//! unknown outcome. Some subset X of U was applied, and a read must return the maximal writes of A
//! ∪ X, without the DELETEs. Such an X exists if and only if:
//!
//! ```text
//! no returned write is covered by an acknowledged or returned write        else Risen
//! each acknowledged write is returned, or covered by a returned write, or
//!     by a DELETE that may have been applied and covers nothing returned   else Stale or Lost
//! each returned write was attempted, was not rejected, and appears once    else Phantom or Twin
//! ```
//!
//! If reads are monotonic, a returned write counts as acknowledged for later reads, and a write
//! seen to be gone must stay gone: [`SiblingRow::remember`]. Based on Jepsen's set checker and on
//! Preguiça et al., *Dotted Version Vectors*, arXiv:1011.5808.

use std::collections::{BTreeMap, BTreeSet};

use super::{Violation, WriteOutcome};

/// The writes of one row of a siblings table, by name.
#[derive(Debug, Default, Clone)]
pub struct SiblingRow {
    writes: BTreeMap<String, Write>,
    /// The writes that a monotonic read has returned.
    shown: BTreeSet<String>,
    /// The acknowledged writes that a monotonic read did not return, which must have been replaced.
    gone: BTreeSet<String>,
}

#[derive(Debug, Clone)]
struct Write {
    covers: BTreeSet<String>,
    is_removal: bool,
    fate: WriteOutcome,
}

/// The writes that a read must reflect, captured when it starts. The default is empty.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Owed {
    promised: BTreeSet<String>,
    gone: BTreeSet<String>,
}

impl SiblingRow {
    /// Records the start of a write whose context covers the writes `covers`.
    pub fn begin(&mut self, name: &str, covers: BTreeSet<String>, is_removal: bool) {
        let write = Write { covers, is_removal, fate: WriteOutcome::Open };
        let before = self.writes.insert(name.to_owned(), write);
        assert!(before.is_none(), "{name} is written once");
    }

    /// Records the outcome of a write.
    pub fn end(&mut self, name: &str, fate: WriteOutcome) {
        self.writes.get_mut(name).expect("begin was called for this write").fate = fate;
    }

    /// Returns the writes that a read starting now must reflect.
    pub fn owed(&self) -> Owed {
        let acknowledged = |write: &&Write| write.fate == WriteOutcome::Acknowledged;
        let acknowledged = self.writes.iter().filter(|(_, write)| acknowledged(write));
        let mut promised: BTreeSet<_> = acknowledged.map(|(name, _)| name.clone()).collect();
        promised.extend(self.shown.iter().cloned());
        Owed { promised, gone: self.gone.clone() }
    }

    /// Returns the violations in a read result.
    pub fn check(&self, owed: &Owed, found: &[String]) -> Vec<Violation> {
        self.examine(owed, found, Violation::Stale)
    }

    /// Returns the violations in the final state after healing.
    pub fn check_settled(&self, found: &[String]) -> Vec<Violation> {
        self.examine(&self.owed(), found, Violation::Lost)
    }

    /// Requires all later reads to reflect this result.
    pub fn remember(&mut self, owed: &Owed, found: &[String]) {
        let is_gone = |name: &&String| !found.contains(name) && !self.writes[*name].is_removal;
        self.gone.extend(owed.promised.iter().filter(is_gone).cloned());
        self.shown.extend(found.iter().filter(|name| self.writes.contains_key(*name)).cloned());
    }

    fn examine(
        &self,
        owed: &Owed,
        found: &[String],
        missing: fn(String) -> Violation,
    ) -> Vec<Violation> {
        let once: BTreeSet<&str> = found.iter().map(String::as_str).collect();
        let mut wrong = self.strangers(found);
        let flickering = once.iter().filter(|name| owed.gone.contains(**name));
        wrong.extend(flickering.map(|name| Violation::Flickering((*name).to_owned())));
        let mut covered = BTreeSet::new();
        let promised = owed.promised.iter().map(String::as_str);
        for name in promised.chain(once.iter().copied()).collect::<BTreeSet<_>>() {
            let past = self.past(name);
            wrong.extend(
                past.intersection(&once)
                    .map(|old| Violation::Risen { old: (*old).to_owned(), by: name.to_owned() }),
            );
            if once.contains(name) {
                covered.extend(past);
            }
        }
        covered.extend(self.removed(&once));
        let is_missing = |name: &&String| {
            let name = name.as_str();
            !self.writes[name].is_removal && !once.contains(name) && !covered.contains(name)
        };
        wrong.extend(owed.promised.iter().filter(is_missing).cloned().map(missing));
        wrong
    }

    /// Reports returned values that were never written or appear more than once.
    fn strangers(&self, found: &[String]) -> Vec<Violation> {
        let (mut wrong, mut once) = (Vec::new(), BTreeSet::new());
        for name in found {
            let write = self.writes.get(name).filter(|write| !write.is_removal);
            if write.is_none_or(|write| write.fate == WriteOutcome::Refused) {
                wrong.push(Violation::Phantom(name.clone()));
            }
            if !once.insert(name) {
                wrong.push(Violation::Twin(name.clone()));
            }
        }
        wrong
    }

    /// Returns the writes covered by any DELETE that may have been applied, which requires that
    /// nothing it covers is in `found`.
    fn removed<'a>(&'a self, found: &BTreeSet<&str>) -> BTreeSet<&'a str> {
        let may_be = |write: &&Write| write.is_removal && write.fate != WriteOutcome::Refused;
        let removals = self.writes.iter().filter(|(_, write)| may_be(write));
        let pasts = removals.map(|(name, _)| self.past(name));
        pasts.filter(|past| past.is_disjoint(found)).flatten().collect()
    }

    /// Returns the causal past of a write.
    fn past<'a>(&'a self, name: &str) -> BTreeSet<&'a str> {
        let covers = |name: &str| self.writes.get(name).into_iter().flat_map(|it| &it.covers);
        let mut open: Vec<&String> = covers(name).collect();
        let mut past = BTreeSet::new();
        while let Some(name) = open.pop() {
            if past.insert(name.as_str()) {
                open.extend(covers(name));
            }
        }
        past
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use WriteOutcome::{Acknowledged, Open, Refused};

    type Case<'a> = (&'a str, &'a [&'a str], WriteOutcome);

    /// Builds a row from writes and what each covers. Names of DELETEs start with `-`.
    fn row(writes: &[Case<'_>]) -> SiblingRow {
        let mut row = SiblingRow::default();
        for (name, covers, fate) in writes {
            let covers = covers.iter().map(|name| (*name).to_owned()).collect();
            row.begin(name, covers, name.starts_with('-'));
            row.end(name, *fate);
        }
        row
    }

    fn names(names: &[&str]) -> Vec<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    fn wrong(writes: &[Case<'_>], found: &[&str]) -> Vec<String> {
        let wrong = row(writes).check_settled(&names(found));
        wrong.iter().map(Violation::to_string).collect()
    }

    const A: Case<'_> = ("a", &[], Acknowledged);
    const B: Case<'_> = ("b", &["a"], Acknowledged);
    const OPEN: Case<'_> = ("open", &["a"], Open);

    #[test]
    fn writes_that_are_found_or_covered_by_a_found_write_are_not_lost() {
        assert!(wrong(&[A], &["a"]).is_empty());
        assert!(wrong(&[A, OPEN], &["a"]).is_empty());
        assert!(wrong(&[A, OPEN], &["open"]).is_empty());
        let later = ("later", ["open"].as_slice(), Acknowledged);
        assert!(wrong(&[A, OPEN, later], &["later"]).is_empty(), "covered by what is covered");
        assert!(wrong(&[A, ("c", &[], Acknowledged)], &["a", "c"]).is_empty(), "siblings");
    }

    #[test]
    fn a_removal_excuses_what_it_covers_unless_it_was_refused() {
        assert!(wrong(&[A, ("-r", &["a"], Open)], &[]).is_empty());
        assert_eq!(wrong(&[A, ("-r", &["a"], Refused)], &[]), ["lost a"]);
        assert_eq!(wrong(&[A, ("-r", &[], Acknowledged)], &[]), ["lost a"]);
    }

    #[test]
    fn a_partly_effective_removal_counts_as_not_applied() {
        let both = ("-r", ["a", "c"].as_slice(), Open);
        let c = ("c", [].as_slice(), Acknowledged);
        assert!(wrong(&[A, c, both], &[]).is_empty());
        assert_eq!(wrong(&[A, c, both], &["c"]), ["lost a"]);
    }

    #[test]
    fn a_missing_acknowledged_write_is_lost() {
        assert_eq!(wrong(&[A], &[]), ["lost a"]);
        assert_eq!(wrong(&[A, OPEN], &[]), ["lost a"], "its replacement is nowhere either");
        assert_eq!(wrong(&[A, B], &[]), ["lost a", "lost b"]);
        assert_eq!(wrong(&[A, ("b", &[], Acknowledged)], &["b"]), ["lost a"]);
    }

    #[test]
    fn writes_covered_by_a_guaranteed_or_found_write_must_not_reappear() {
        assert_eq!(wrong(&[A, B], &["a", "b"]), ["risen again a, which b covers"]);
        assert_eq!(wrong(&[A, OPEN], &["a", "open"]), ["risen again a, which open covers"]);
        let removal = ("-r", ["a"].as_slice(), Acknowledged);
        assert_eq!(wrong(&[A, removal], &["a"]), ["risen again a, which -r covers"]);
        let later = ("c", ["b"].as_slice(), Acknowledged);
        let risen = ["risen again a, which b covers", "risen again a, which c covers"];
        assert_eq!(wrong(&[A, B, later], &["a", "c"]), risen, "by what it covers in turn");
    }

    #[test]
    fn phantoms_and_duplicates_are_reported() {
        assert_eq!(wrong(&[], &["x"]), ["phantom x"]);
        assert_eq!(wrong(&[("x", &[], Refused)], &["x"]), ["phantom x"]);
        assert_eq!(wrong(&[("-r", &[], Acknowledged)], &["-r"]), ["phantom -r"]);
        assert_eq!(wrong(&[A], &["a", "a"]), ["twin a"]);
    }

    #[test]
    fn a_read_must_include_only_what_was_guaranteed_when_it_began() {
        let mut row = row(&[A, ("b", &["a"], Open)]);
        let owed = row.owed();
        row.end("b", Acknowledged);
        assert!(row.check(&owed, &names(&["a"])).is_empty());
        assert_eq!(row.check(&row.owed(), &names(&["a"])).len(), 2, "b is stale, a has risen");
        assert!(row.check(&Owed::default(), &[]).is_empty());
    }

    #[test]
    fn a_monotonic_read_makes_its_values_and_removals_guaranteed() {
        let mut row = row(&[A, OPEN]);
        let owed = row.owed();
        row.remember(&owed, &names(&["open"]));
        assert_eq!(
            row.check(&row.owed(), &[]),
            ["a", "open"].map(|it| Violation::Stale(it.into()))
        );
        let wrong = row.check(&row.owed(), &names(&["a"]));
        assert!(wrong.contains(&Violation::Flickering("a".to_owned())), "{wrong:?}");
        assert!(row.check(&row.owed(), &names(&["open"])).is_empty());
    }
}
