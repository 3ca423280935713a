use super::Guarantee::{MonotonicReads, MonotonicWrites, ReadYourWrites, WritesFollowReads};
use super::*;

/// A builder for short histories.
#[derive(Default)]
struct HistoryBuilder(RowHistory);

impl HistoryBuilder {
    fn writes(mut self, session: usize, name: &str, over: &[&str]) -> Self {
        self.0.begin_write(session, name, &owned(over));
        self.0.acknowledge(session, name);
        self
    }

    fn tries(mut self, session: usize, name: &str, over: &[&str]) -> Self {
        self.0.begin_write(session, name, &owned(over));
        self
    }

    fn reads(mut self, session: usize, found: &[&str]) -> Self {
        let begun = self.0.begin_read(session);
        self.0.end_read(begun, &owned(found));
        self
    }

    fn broken(&self) -> Vec<(Guarantee, usize, String)> {
        let broken = self.0.check().into_iter();
        broken.map(|it| (it.guarantee, it.session, it.missing)).collect()
    }
}

fn owned(names: &[&str]) -> Vec<String> {
    names.iter().map(|&name| name.to_owned()).collect()
}

fn one(guarantee: Guarantee, session: usize, missing: &str) -> Vec<(Guarantee, usize, String)> {
    vec![(guarantee, session, missing.to_owned())]
}

#[test]
fn a_session_that_sees_all_earlier_writes_has_no_violations() {
    let history = HistoryBuilder::default()
        .writes(1, "a", &[])
        .reads(1, &["a"])
        .writes(2, "b", &[])
        .reads(1, &["a", "b"])
        .writes(1, "c", &["a", "b"])
        .reads(2, &["c"]);
    assert_eq!(history.broken(), []);
    assert_eq!((history.0.read_count(), history.0.written_count()), (3, 3));
}

#[test]
fn a_read_without_the_sessions_own_write_is_found() {
    let history = HistoryBuilder::default().writes(1, "a", &[]).reads(1, &[]);
    assert_eq!(history.broken(), one(ReadYourWrites, 1, "a"));
    // The guarantee does not apply to other sessions.
    assert_eq!(HistoryBuilder::default().writes(1, "a", &[]).reads(2, &[]).broken(), []);
}

#[test]
fn a_value_replaced_by_a_live_one_counts_as_seen() {
    let history =
        HistoryBuilder::default().writes(1, "a", &[]).writes(2, "b", &["a"]).writes(3, "c", &["b"]);
    assert_eq!(history.reads(1, &["c"]).broken(), []);
}

#[test]
fn a_non_monotonic_read_is_found() {
    let history =
        HistoryBuilder::default().writes(1, "a", &[]).writes(2, "b", &["a"]).reads(3, &["b"]);
    assert_eq!(history.reads(3, &["a"]).broken(), one(MonotonicReads, 3, "b"));
}

#[test]
fn a_read_must_include_only_what_was_known_when_it_began() {
    let mut history = HistoryBuilder::default().writes(1, "a", &[]);
    let begun = history.0.begin_read(1);
    history = history.writes(1, "b", &["a"]);
    history.0.end_read(begun, &owned(&["a"]));
    assert_eq!(history.broken(), []);
}

#[test]
fn a_second_write_that_is_seen_without_the_first_is_found() {
    // The session wrote over a state that lacked its own first write.
    let history = HistoryBuilder::default().writes(1, "a", &[]).writes(1, "b", &[]);
    assert_eq!(history.reads(2, &["b"]).broken(), one(MonotonicWrites, 1, "a"));
}

#[test]
fn a_write_that_is_seen_without_what_its_session_had_read_is_found() {
    let history =
        HistoryBuilder::default().writes(1, "a", &[]).reads(2, &["a"]).writes(2, "b", &[]);
    assert_eq!(history.reads(3, &["b"]).broken(), one(WritesFollowReads, 2, "a"));
}

#[test]
fn an_unacknowledged_write_is_optional_but_implies_its_predecessors() {
    let history = HistoryBuilder::default().writes(1, "a", &[]).tries(1, "u", &["a"]);
    assert_eq!(history.reads(1, &["a"]).broken(), []);
    let history = HistoryBuilder::default().writes(1, "a", &[]).tries(1, "u", &[]);
    assert_eq!(history.reads(2, &["u"]).broken(), one(MonotonicWrites, 1, "a"));
}

#[test]
#[should_panic(expected = "nobody wrote x")]
fn an_unwritten_value_ends_the_check() {
    let _ = HistoryBuilder::default().reads(1, &["x"]);
}

#[test]
#[should_panic(expected = "written before")]
fn a_value_is_written_once() {
    let _ = HistoryBuilder::default().writes(1, "a", &[]).writes(2, "a", &[]);
}

#[test]
fn many_values_are_distinguished() {
    let mut history = HistoryBuilder::default();
    let names: Vec<_> = (0..200).map(|at| format!("{at}")).collect();
    for name in &names {
        history = history.writes(1, name, &[]);
    }
    let all: Vec<_> = names.iter().map(String::as_str).collect();
    let without: Vec<_> = all.iter().copied().filter(|name| *name != "130").collect();
    let broken = history.reads(2, &all).reads(2, &without).broken();
    assert_eq!(broken[0], (MonotonicReads, 2, "130".to_owned()));
}
