//! Tests of merging pages.

use repair::version::Siblings;

use super::*;
use crate::fixture::{cell_row, deleted_row, inserted_row, range_tombstone};

fn page(keys: &[&'static str], has_more: bool) -> ReplicaPage {
    let row = || RowCopy::Siblings(Siblings::default());
    let rows = keys.iter().map(|key| (Bytes::from(*key), row())).collect();
    ReplicaPage { heads: Vec::new(), rows, has_more }
}

fn response(page: &ReplicaPage) -> PageResponse {
    PageResponse::Page(Arc::new(page.into()))
}

fn digest(page: &ReplicaPage) -> ReadDigest {
    EncodedPage::from(page).digest()
}

fn pages_of(responses: PageResponses, conflict: Conflict) -> Vec<(Hosts, ReplicaPage)> {
    let pages = responses.into_pages().into_iter();
    pages.map(|(hosts, page)| (hosts, page.decode(conflict).unwrap())).collect()
}

fn keys(page: &MergedPage) -> Vec<&[u8]> {
    page.rows.iter().map(|(key, _)| &key[..]).collect()
}

#[test]
fn rows_beyond_the_first_full_page_are_left_for_the_next_round() {
    for (one, other, order, shown, last) in [
        (page(&["a", "b"], true), page(&["a", "c", "d"], false), Order::Forward, b"ab", Some("b")),
        (page(&["d", "c"], true), page(&["d", "a"], true), Order::Reverse, b"dc", Some("c")),
        (page(&["a"], false), page(&["b"], false), Order::Forward, b"ab", None),
    ] {
        let merged = merge_pages(vec![one, other], order);
        assert_eq!(keys(&merged), [&shown[..1], &shown[1..]]);
        assert_eq!(merged.resume_after, last.map(Bytes::from));
    }
}

/// A page of the CQL partition `p`, with an optional range tombstone from `b` up to `d`.
fn covered(rows: &[(&'static str, i64)], deletion: Option<i64>) -> ReplicaPage {
    let heads = deletion.map(|at| (Bytes::from("p"), range_tombstone(b"b", Some(b"d"), at)));
    let row = |(key, timestamp): &(&'static str, i64)| {
        (Bytes::from(*key), RowCopy::Cells(inserted_row(*timestamp)))
    };
    let heads = heads.into_iter().collect();
    let rows = rows.iter().map(row).collect();
    ReplicaPage { heads, rows, has_more: false }
}

fn living(page: &MergedPage) -> Vec<&[u8]> {
    let living = |row: &RowCopy| matches!(row, RowCopy::Cells(row) if row.is_living(0));
    page.rows.iter().filter(|(_, row)| living(row)).map(|(key, _)| &key[..]).collect()
}

#[test]
fn a_row_of_one_replica_is_hidden_by_a_range_tombstone_of_another() {
    for order in [Order::Forward, Order::Reverse] {
        let mut rows = vec![("pa", 5), ("pb", 5), ("pc", 7), ("pd", 5)];
        let mut shown = vec![&b"pa"[..], b"pc", b"pd"];
        if order == Order::Reverse {
            rows.reverse();
            shown.reverse();
        }
        let merged = merge_pages(vec![covered(&rows, None), covered(&[], Some(6))], order);
        assert_eq!(living(&merged), shown);
        assert_eq!(merged.rows.len(), 4, "deleted rows are returned as tombstones");
    }
}

#[test]
fn a_forward_page_with_only_range_tombstones_resumes_after_them() {
    let page = ReplicaPage { has_more: true, ..covered(&[], Some(6)) };
    let merged = merge_pages(vec![page, covered(&[("qb", 5)], None)], Order::Forward);
    assert_eq!(merged, MergedPage::new(Vec::new(), Some(Bytes::from("p"))));
}

#[test]
fn a_page_is_stale_if_a_merged_row_is_missing_or_different() {
    let cell = |timestamp| RowCopy::Cells(cell_row(1, timestamp, "v"));
    let page = |rows: &[(&'static str, i64)]| ReplicaPage {
        rows: rows.iter().map(|(key, time)| (Bytes::from(*key), cell(*time))).collect(),
        ..ReplicaPage::default()
    };
    let pages = [page(&[("a", 1), ("b", 2)]), page(&[("b", 3), ("c", 1)])];
    let merged = merge_pages(pages.to_vec(), Order::Forward);
    let of = |page| behind(page, &merged);
    assert_eq!(of(&pages[0]), [("b".into(), cell(3)), ("c".into(), cell(1))]);
    assert_eq!(of(&pages[1]), [("a".into(), cell(1))]);
    assert_eq!(of(&page(&[("a", 1), ("b", 3), ("c", 1)])), []);
}

#[test]
fn a_repaired_row_includes_the_deletion_by_a_range_tombstone() {
    let row = cell_row(1, 1, "v");
    let ranges = range_tombstone(b"", None, 5);
    let living =
        ReplicaPage { rows: vec![("pk".into(), RowCopy::Cells(row))], ..ReplicaPage::default() };
    let covered = ReplicaPage { heads: vec![("p".into(), ranges)], ..ReplicaPage::default() };
    let merged = merge_pages(vec![living.clone(), covered.clone()], Order::Forward);
    assert_eq!(behind(&living, &merged), [("pk".into(), RowCopy::Cells(deleted_row(5)))]);
    let both = ReplicaPage { heads: covered.heads, ..living };
    assert_eq!(behind(&both, &merged), [], "its own range tombstone covers the row");
}

fn hosts(numbers: &[u128]) -> Hosts {
    numbers.iter().map(|number| HostId(uuid::Uuid::from_u128(*number))).collect()
}

#[test]
fn a_digest_that_matches_no_page_is_reported_as_different() {
    let [one, two, three, four] = hosts(&[1, 2, 3, 4])[..] else { unreachable!() };
    let known = page(&["a"], false);
    let other = page(&["a", "b"], false);
    let mut answers = PageResponses::default();
    answers.add(two, PageResponse::Digest(digest(&known)));
    answers.add(three, PageResponse::Digest(digest(&other)));
    answers.add(one, response(&known));
    answers.add(four, response(&known));
    assert_eq!(answers.take_different(), hosts(&[3]));
    assert_eq!(answers.take_different(), hosts(&[]));
    answers.add(three, response(&other));
    assert_eq!(
        pages_of(answers, Conflict::Siblings),
        [(hosts(&[1, 4, 2]), known), (hosts(&[3]), other)]
    );
}

#[test]
fn an_agreed_page_equals_the_merged_one_and_is_not_decoded() {
    for (deletion, has_more) in [(None, false), (None, true), (Some(6), true)] {
        let page = ReplicaPage { has_more, ..covered(&[("pa", 5), ("pc", 5)], deletion) };
        let encoded = EncodedPage::from(&page);
        let agreed = || RangePage::agreed(&encoded, Conflict::Lww, Order::Forward).unwrap();
        assert_eq!(agreed().decoded(), Ok(merge_pages(vec![page], Order::Forward)));
        let undecoded = PageRows::encoded(Conflict::Lww, encoded.rows().clone(), 2);
        assert_eq!(agreed().rows == undecoded, deletion.is_none());
    }
}

#[test]
fn pages_that_differ_have_different_digests() {
    let pages = [
        page(&[], false),
        page(&["a"], false),
        page(&["a"], true),
        page(&["b"], false),
        page(&["a", "b"], false),
        covered(&[("a", 5)], None),
        covered(&[("a", 6)], None),
        covered(&[("a", 6)], Some(5)),
        covered(&[("a", 6)], Some(6)),
    ];
    for (place, page) in pages.iter().enumerate() {
        let same = pages.iter().position(|other| digest(other) == digest(page));
        assert_eq!(same, Some(place));
    }
}

#[test]
fn a_replica_is_sent_the_range_tombstones_that_it_lacks_and_no_row_that_it_shadows() {
    let pages = [covered(&[("pc", 5)], None), covered(&[], Some(6))];
    let heads = merge_heads(pages.iter().flat_map(|page| page.heads.clone()));
    let spanned = KeyRange::between("p", "pc");
    let missing = range_tombstone(b"b", Some(b"c"), 6);
    assert_eq!(missing_heads(&pages[0], &heads, &spanned), [("p".into(), missing.encode().into())]);
    assert_eq!(missing_heads(&pages[1], &heads, &spanned), []);
    assert_eq!(behind(&pages[1], &merge_pages(pages.to_vec(), Order::Forward)), []);
}

#[test]
fn an_abridged_page_is_used_only_if_all_responses_agree() {
    let whole = covered(&[("pa", 5)], Some(6));
    let abridged = covered(&[("pa", 5)], None);
    let both = hosts(&[1, 2]);
    let merged = merge_pages(vec![abridged.clone()], Order::Forward);
    let with = |other| {
        let mut responses = PageResponses::default();
        responses.add(both[0], PageResponse::Abridged(merged.clone(), digest(&whole)));
        responses.add(both[1], other);
        (responses.take_different(), responses.take_abridged(), pages_of(responses, Conflict::Lww))
    };
    let agreed = with(PageResponse::Digest(digest(&whole)));
    assert_eq!(agreed, (Hosts::new(), Some(merged.clone()), Vec::new()));
    assert_eq!(with(PageResponse::Digest(digest(&abridged))), (both.clone(), None, Vec::new()));
    let other = covered(&[("pb", 5)], None);
    assert_eq!(with(response(&other)), (hosts(&[1]), None, vec![(hosts(&[2]), other)]));
}
