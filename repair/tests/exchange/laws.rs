//! The invariants of the anti-entropy exchange.

use std::collections::BTreeSet;

use bytes::Bytes;
use proptest::collection::{btree_map, btree_set, vec};
use proptest::prelude::*;
use starling_repair::bucket::Bucket;
use starling_repair::exchange::{
    ExchangeOp, ExchangeReply, ExchangeRequest, Mode, PAGE_ROWS_MAX, ResponseMismatch, Step,
};
use starling_repair::merkle::Digest;

use super::model::{Model, Rows, talk};

fn rows() -> impl Strategy<Value = Rows> {
    // Use few distinct first bytes, so that pages end in the middle of buckets.
    let key = (0..16_u8, any::<u8>()).prop_map(|(bucket, row)| [bucket, row]);
    btree_map(key, btree_set(0..4_u8, 1..3), 0..60)
}

/// The slow oracle.
fn union(one: &Rows, other: &Rows) -> Rows {
    let mut all = one.clone();
    for (key, row) in other {
        all.entry(*key).or_default().extend(row);
    }
    all
}

fn differences(one: &Rows, other: &Rows) -> usize {
    let keys: BTreeSet<_> = one.keys().chain(other.keys()).collect();
    keys.into_iter().filter(|key| one.get(*key) != other.get(*key)).count()
}

proptest! {
    #[test]
    fn both_sides_hold_the_join_of_both_afterwards(one in rows(), other in rows(), page in 1..9_usize) {
        let (mut mine, mut peer) = (Model::new(one.clone()), Model::new(other.clone()));
        (mine.page_max, peer.page_max) = (10 - page, page);
        let (found, _) = talk(Mode::Repair, &mut mine, &mut peer);
        let all = union(&one, &other);
        prop_assert_eq!(&mine.rows, &all);
        prop_assert_eq!(&peer.rows, &all);
        prop_assert_eq!(found.differences, differences(&one, &other) as u64);
        let theirs = other.iter().filter(|(key, row)| one.get(*key) != Some(row)).count();
        prop_assert_eq!(found.pulled, theirs as u64);
        prop_assert_eq!(found.pushed, differences(&other, &all) as u64);
        let (again, traffic) = talk(Mode::Repair, &mut mine, &mut peer);
        prop_assert_eq!((again.differences, traffic.messages), (0, 1), "one message is enough");
    }

    #[test]
    fn a_pull_fetches_rows_that_are_written_concurrently(one in rows(), other in rows()) {
        let (mut mine, mut peer) = (Model::new(one.clone()), Model::new(other.clone()));
        peer.written = Some(99);
        talk(Mode::Pull, &mut mine, &mut peer);
        for (key, row) in union(&one, &other) {
            prop_assert!(mine.rows[&key].is_superset(&row), "{key:?}");
        }
    }

    #[test]
    fn only_rows_that_differ_are_sent(all in rows(), lost in vec(any::<prop::sample::Index>(), 0..5)) {
        let (mut mine, mut peer) = (Model::new(all.clone()), Model::new(all.clone()));
        let keys: Vec<_> = all.keys().copied().collect();
        for at in lost.iter().filter(|_| !keys.is_empty()) {
            peer.rows.remove(&keys[at.index(keys.len())]);
        }
        let missing = all.len() - peer.rows.len();
        let (found, traffic) = talk(Mode::Repair, &mut mine, &mut peer);
        prop_assert_eq!((found.differences, found.pushed), (missing as u64, missing as u64));
        prop_assert_eq!((traffic.rows, found.pulled), (missing, 0));
        prop_assert_eq!(peer.rows, all);
    }

    #[test]
    fn a_preview_counts_the_same_and_changes_nothing(one in rows(), other in rows()) {
        let (mut mine, mut peer) = (Model::new(one.clone()), Model::new(other.clone()));
        let (found, traffic) = talk(Mode::Preview, &mut mine, &mut peer);
        prop_assert_eq!(found.differences, differences(&one, &other) as u64);
        prop_assert_eq!((found.pulled, found.pushed, traffic.rows), (0, 0, 0));
        prop_assert_eq!((mine.rows, peer.rows), (one, other));
    }

    #[test]
    fn a_pull_fetches_all_rows_of_the_peer_and_sends_none(one in rows(), other in rows()) {
        let (mut mine, mut peer) = (Model::new(one.clone()), Model::new(other.clone()));
        let (found, _) = talk(Mode::Pull, &mut mine, &mut peer);
        prop_assert_eq!(&mine.rows, &union(&one, &other));
        prop_assert_eq!((&peer.rows, found.pushed), (&other, 0));
    }

    #[test]
    fn data_that_the_peer_merges_into_a_pushed_row_is_returned(one in rows(), other in rows()) {
        let (mut mine, mut peer) = (Model::new(one), Model::new(other));
        peer.renews = Some(100);
        talk(Mode::Repair, &mut mine, &mut peer);
        prop_assert_eq!(&mine.rows, &peer.rows);
        peer.renews = None;
        mine.renews = Some(101);
        mine.rows.retain(|key, _| key[1] % 3 > 0);
        talk(Mode::Repair, &mut mine, &mut peer);
        prop_assert_eq!(mine.rows, peer.rows);
    }

    #[test]
    fn unreadable_rows_are_repaired_from_the_peer(
        all in rows(), here in vec(any::<prop::sample::Index>(), 0..4),
        there in vec(any::<prop::sample::Index>(), 0..4),
    ) {
        let (mut mine, mut peer) = (Model::new(all.clone()), Model::new(all.clone()));
        let keys: Vec<_> = all.keys().copied().collect();
        if !keys.is_empty() {
            mine.unreadable = here.iter().map(|at| keys[at.index(keys.len())]).collect();
            peer.unreadable = there.iter().map(|at| keys[at.index(keys.len())]).collect();
        }
        let hopeless: BTreeSet<_> = mine.unreadable.intersection(&peer.unreadable).copied().collect();
        talk(Mode::Repair, &mut mine, &mut peer);
        prop_assert_eq!((&mine.unreadable, &peer.unreadable), (&hopeless, &hopeless));
    }
}

fn begun() -> ExchangeOp {
    let mine = Model::new([([0, 0], [1].into())].into());
    let (op, step) = ExchangeOp::compare(Mode::Repair, mine.trees(), 0);
    assert!(matches!(step, Step::Ask(_)));
    op
}

#[test]
fn a_mismatched_response_ends_the_exchange() {
    let page = || ExchangeReply::Page { digests: Vec::new(), until: None };
    let other_leaves = ExchangeReply::Leaves(vec![(0, vec![Digest::ZERO])]);
    let other_partition = ExchangeReply::Leaves(vec![(9, vec![Digest::ZERO; 4])]);
    for unfit in [page(), other_leaves, other_partition, ExchangeReply::Digests(Vec::new())] {
        let mut op = begun();
        assert_eq!(op.on_reply(unfit), Err(ResponseMismatch));
        assert_eq!(op.on_reply(page()), Err(ResponseMismatch), "the exchange has ended");
    }
}

#[test]
fn a_page_is_bounded_and_resumes_after_the_previous_one() {
    let ask_page = |op: &mut ExchangeOp| {
        op.on_reply(ExchangeReply::Leaves(vec![(0, vec![Digest::ZERO; 4])])).unwrap();
        let asked = op.on_digests(&[Digest::of_row(b"k", b"v")]);
        let buckets = vec![Bucket { partition: 0, index: 0 }];
        assert_eq!(asked, Step::Ask(ExchangeRequest::Buckets(buckets)));
        op.on_reply(ExchangeReply::Digests(vec![Digest::ZERO])).unwrap();
        assert!(matches!(op.on_rows(Vec::new(), None), Step::Ask(ExchangeRequest::Page(_))));
    };
    let mut op = begun();
    ask_page(&mut op);
    let digests = vec![Digest::ZERO; PAGE_ROWS_MAX + 1];
    assert_eq!(op.on_reply(ExchangeReply::Page { digests, until: None }), Err(ResponseMismatch));
    let mut op = begun();
    ask_page(&mut op);
    let until = Some(Bytes::from("m"));
    op.on_reply(ExchangeReply::Page { digests: Vec::new(), until: until.clone() }).unwrap();
    assert!(matches!(op.on_rows(Vec::new(), None), Step::Ask(ExchangeRequest::Page(_))));
    assert_eq!(
        op.on_reply(ExchangeReply::Page { digests: Vec::new(), until }),
        Err(ResponseMismatch)
    );
}
