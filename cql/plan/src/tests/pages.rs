//! Tests paged reads of CQL partitions.

use std::num::NonZeroU32;

use bytes::Bytes;
use repair::version::Expiry;
use schema::{KeyRange, Order, RowCopy};

use super::walks::{Row, Stored};
use crate::fixture::{Fixture, NOW_US, hex, row, shown, values, version};
use crate::{
    BindContext, DamagedKey, Guardrail, Guardrails, Page, PageOp, Plan, PlanError, SealError,
};

impl Stored {
    /// Builds the CQL partition 1, with c = 0, 1, … and the given number of versions each.
    fn partition(versions: &[usize]) -> Self {
        let row = |(c, &versions)| Row { p: 1, c, d: "x".to_owned(), versions };
        Self::new(&(0..).zip(versions).map(row).collect())
    }

    /// Returns one page and its number of rounds. Each round returns at most `round_max` rows.
    fn page(&self, text: &str, size: u32, state: Option<&[u8]>, round_max: usize) -> (Page, usize) {
        let (page, rounds) = self.page_with(text, size, state, (round_max, false));
        (page, rounds.len())
    }
}

#[test]
fn an_in_reads_its_first_partition_alone_while_that_fills_the_limit() {
    let full = Stored::partition(&[1, 1, 1]);
    let short = Stored::partition(&[1]);
    let text = "SELECT v FROM lines WHERE p IN (1, 2, 3) LIMIT 2";
    let prepared = full.fixture.prepare(text).unwrap();
    // Returns the number of partitions that each round would be joined with, including its own.
    let widths = |stored: &Stored| {
        let plan = prepared.bind(&values(&[]), &stored.fixture.request());
        let Ok(Plan::ReadPartition(plan)) = plan else { panic!("{text}") };
        let mut page = plan.page;
        let mut widths = Vec::new();
        while let Some(round) = page.next_round() {
            widths.push(page.joined_round(128).map_or(1, |it| it.partitions.len()));
            let (rows, resume_after) = stored.answer(&round.range, Order::Forward, 2);
            page.on_rows(rows, resume_after).unwrap();
        }
        assert_eq!(texts(&page.finish()).len(), stored.rows.len().min(2));
        widths
    };
    for expected in [3, 3, 3, 1, 1] {
        assert_eq!(widths(&full), [expected]);
    }
    assert_eq!(widths(&short), [1, 2, 1]);
    assert_eq!(widths(&full), [3]);
}

fn texts(page: &Page) -> Vec<String> {
    shown(page.columns(), |out| page.write(out).unwrap()).texts()
}

#[test]
fn a_full_last_page_is_followed_by_an_empty_one() {
    let stored = Stored::partition(&[1; 10]);
    let text = "SELECT v FROM lines WHERE p = 1";
    for (text, size, wanted) in [
        (text, 11, &[10][..]),
        (text, 10, &[10, 0]),
        (text, 5, &[5, 5, 0]),
        (text, 4, &[4, 4, 2]),
        (&format!("{text} LIMIT 10"), 5, &[5, 5]),
        (&format!("{text} LIMIT 11"), 5, &[5, 5, 0]),
        (&format!("{text} ORDER BY c ASC"), 5, &[5, 5, 0]),
        (&format!("{text} AND c IN (1, 2)"), 2, &[2, 0]),
        (&format!("{text} AND c = 1 AND d = 'x'"), 1, &[1, 0]),
        (&format!("{text} AND v > '1.5' ALLOW FILTERING"), 5, &[5, 0]),
        (&format!("{text} GROUP BY c"), 5, &[5, 5, 0]),
        (&format!("{text} GROUP BY c LIMIT 10"), 5, &[5, 5]),
        (&format!("{text} GROUP BY p"), 1, &[1, 0]),
        ("SELECT v FROM lines", 5, &[5, 5, 0]),
        ("SELECT v FROM lines PER PARTITION LIMIT 2", 2, &[2, 0]),
        ("SELECT v FROM lines GROUP BY p, c PER PARTITION LIMIT 2", 2, &[2, 0]),
        ("SELECT DISTINCT p FROM lines", 1, &[1, 0]),
        ("SELECT count(*) FROM lines", 1, &[1]),
    ] {
        let sizes: Vec<_> = stored.pages(text, size, 100).0.iter().map(Vec::len).collect();
        assert_eq!(sizes, wanted, "{text}, in pages of {size}");
    }
    let (_, rounds) = stored.page(text, 10, None, 100);
    assert_eq!(rounds, 1);
}

#[test]
fn a_full_page_of_local_rows_is_followed_by_an_empty_one() {
    let fixture = Fixture::new();
    let page = |text: &str, size: usize, paging_state: Option<&[u8]>| {
        let page_size = NonZeroU32::new(size.try_into().unwrap());
        let request = BindContext { page_size, paging_state, ..fixture.request() };
        let Ok(Plan::Rows(rows)) = fixture.plan_of(text, &[], &request) else { panic!("{text}") };
        (rows.rows.len(), rows.paging_state)
    };
    for text in ["SELECT * FROM system.local", "SELECT * FROM system_schema.tables", "DESC TABLES"]
    {
        let (all, _) = page(text, 0, None);
        assert_eq!(page(text, all + 1, None), (all, None), "{text}");
        let (rows, state) = page(text, all, None);
        assert_eq!((rows, page(text, all, state.as_deref())), (all, (0, None)), "{text}");
    }
    assert_eq!(page("SELECT * FROM system_schema.tables LIMIT 2", 2, None), (2, None));
    assert_eq!(page("SELECT count(*) FROM system_schema.tables", 1, None), (1, None));
}

#[test]
fn a_page_is_no_longer_than_the_server_allows() {
    let mut stored = Stored::partition(&[1; 10]);
    stored.fixture.limits.page_rows_max = 3;
    assert_eq!(stored.pages("SELECT v FROM lines WHERE p = 1", 100, 100).0.len(), 4);
}

#[test]
fn an_unpaged_request_returns_all_rows_or_an_error() {
    let mut stored = Stored::partition(&[1; 10]);
    stored.fixture.limits.page_rows_max = 3;
    let text = "SELECT v FROM lines WHERE p = 1";
    let (page, rounds) = stored.page(text, 0, None, 100);
    assert_eq!((texts(&page).len(), page.paging_state(), rounds), (10, None, 3));
    stored.fixture.limits.result_bytes_max = 40;
    let (rows, _) = stored.answer(&KeyRange::all(), Order::Forward, 10);
    let mut page = stored.fixture.page(text, 0, None).page;
    assert_eq!(page.on_rows(rows, None), Err(PlanError::ResultTooLong { max: 40 }));
}

#[test]
fn a_page_of_large_values_ends_early() {
    let mut stored = Stored::partition(&[1; 4]);
    let v = stored.fixture.column_id("lines", "v");
    let great = vec![b'x'; 3 << 20];
    for (_, row_) in &mut stored.rows {
        *row_ = RowCopy::Siblings(row(1, vec![version(1, &[(v, &great, Expiry::Never)])]));
    }
    let (pages, _) = stored.pages("SELECT v FROM lines WHERE p = 1", 100, 100);
    assert_eq!(pages.iter().map(Vec::len).collect::<Vec<_>>(), [2, 2]);
}

#[test]
fn the_first_row_behind_many_deleted_ones_is_found_in_few_rounds() {
    for (deleted, rounds_max) in [(1, 2), (64, 5), (200, 5), (1_000, 6)] {
        let mut versions = vec![0; deleted];
        // `lines.c` is declared DESC.
        versions.insert(0, 1);
        let stored = Stored::partition(&versions);
        let (page, rounds) =
            stored.page("SELECT v FROM lines WHERE p = 1 LIMIT 1", 100, None, 9_999);
        assert_eq!(texts(&page), ["1.0.x.0"], "behind {deleted}");
        assert!(rounds <= rounds_max, "{rounds} rounds for {deleted}");
    }
}

#[test]
fn a_page_at_its_deadline_returns_its_rows_unless_it_is_empty() {
    let stored = Stored::partition(&[1, 0, 0, 0, 1]);
    let begin = |size| stored.fixture.page("SELECT v FROM lines WHERE p = 1", size, None).page;
    let round = |page: &mut PageOp, rows_max| {
        let range = page.next_round().unwrap().range;
        let (rows, resume_after) = stored.answer(&range, Order::Forward, rows_max);
        page.on_rows(rows, resume_after).unwrap();
    };
    let mut page = begin(10);
    assert!(!page.on_late(), "nothing was found yet");
    round(&mut page, 2);
    assert!(page.on_late() && page.next_round().is_none() && !page.extends_deadline());
    let page = page.finish();
    assert_eq!(texts(&page), ["1.4.x.0"]);
    let (rest, _) = stored.page("SELECT v FROM lines WHERE p = 1", 10, page.paging_state(), 100);
    assert_eq!(texts(&rest), ["1.0.x.0"]);
    let mut whole = begin(0);
    round(&mut whole, 1);
    assert!(
        whole.extends_deadline() && !whole.on_late(),
        "an unpaged read cannot return a partial result"
    );
    round(&mut whole, 2);
    assert!(!whole.extends_deadline(), "it found nothing more");
}

#[test]
fn a_paging_state_belongs_to_its_statement_and_its_partition() {
    let stored = Stored::partition(&[1; 10]);
    let text = "SELECT v FROM lines WHERE p = 1";
    let (page, _) = stored.page(text, 3, None, 100);
    let state = page.paging_state().unwrap().to_vec();
    let open = |text: &str, state: &[u8], wall_us| {
        let request =
            BindContext { paging_state: Some(state), wall_us, ..stored.fixture.request() };
        stored.fixture.plan_of(text, &[], &request).map(|_| ())
    };
    assert_eq!(open(text, &state, NOW_US), Ok(()));
    assert_eq!(open("select  v  from app.lines\nwhere p=1;", &state, NOW_US), Err(forged()));
    for foreign in [
        "SELECT v FROM lines WHERE p = 2",
        "SELECT v FROM lines WHERE p = 1 AND c > 0",
        "SELECT v, c FROM lines WHERE p = 1",
        "SELECT v FROM lines WHERE p = 1 ORDER BY c ASC",
        "SELECT v FROM lines WHERE p = 1 LIMIT 9",
    ] {
        assert_eq!(open(foreign, &state, NOW_US), Err(forged()), "{foreign}");
    }
    for at in 0..state.len() {
        let mut flipped = state.clone();
        flipped[at] ^= 1 << (at % 8);
        assert_eq!(open(text, &flipped, NOW_US), Err(forged()), "byte {at}");
        assert_eq!(open(text, &state[..at], NOW_US), Err(forged()), "cut to {at}");
    }
    let late = NOW_US + stored.fixture.limits.sealed_age_max_us + 1;
    let expired = PlanError::BadPagingState { source: SealError::Expired };
    assert_eq!(open(text, &state, late), Err(expired));
}

fn forged() -> PlanError {
    PlanError::BadPagingState { source: SealError::Forged }
}

#[test]
fn the_paging_state_encoding_is_stable() {
    let stored = Stored::partition(&[1; 3]);
    let (page, _) = stored.page("SELECT v FROM lines WHERE p = 1 LIMIT 3", 2, None, 100);
    assert_eq!(hex(page.paging_state().unwrap()), GOLDEN_STATE);
}

/// Header, a remaining LIMIT of 1, the clustering columns of the second row, MAC.
const GOLDEN_STATE: &str = concat!(
    "010100060a24181e4000",
    "00000001",
    "017ffffffe780001",
    "e6174df1441b7fd8b2a2cf91623fe08e"
);

#[test]
fn a_key_that_cannot_be_read_is_an_error_and_not_a_panic() {
    let mut page = Fixture::new().page("SELECT v FROM lines WHERE p = 1", 0, None).page;
    let stored = RowCopy::Siblings(row(1, vec![version(1, &[])]));
    let taken = page.on_rows(vec![(Bytes::from_static(b"short"), stored)], None);
    assert_eq!(taken, Err(PlanError::Damaged(DamagedKey { len: 5 })));
}

#[test]
fn a_page_warns_about_large_partitions_and_many_deleted_rows() {
    let mut stored = Stored::partition(&[1, 0, 1, 0, 0, 1]);
    let page = |stored: &Stored| {
        stored.page("SELECT v FROM lines WHERE p = 1", 100, None, 2).0.warnings().to_vec()
    };
    assert!(page(&stored).is_empty(), "all guardrails are off");
    stored.fixture.limits.guardrails.partition_rows.warn = 5;
    stored.fixture.limits.guardrails.partition_bytes.warn = 1_000;
    stored.fixture.limits.guardrails.deleted_rows.warn = 2;
    let wanted = [
        "6 rows of one partition of app.lines were read; guardrails.partition_rows_warn is 5",
        "3 deleted rows of app.lines were read; guardrails.deleted_rows_warn is 2",
    ];
    assert_eq!(page(&stored), wanted);
    let guardrails: [fn(&mut Guardrails) -> &mut Guardrail; 3] = [
        |all| &mut all.partition_rows,
        |all| &mut all.partition_bytes,
        |all| &mut all.deleted_rows,
    ];
    for of in guardrails {
        let mut stored = Stored::partition(&[1, 0, 0, 1]);
        of(&mut stored.fixture.limits.guardrails).max = 1;
        let mut plan = stored.fixture.page("SELECT v FROM lines WHERE p = 1", 0, None);
        let (rows, resume_after) =
            stored.answer(&plan.page.next_round().unwrap().range, Order::Forward, 9);
        let refused = plan.page.on_rows(rows, resume_after);
        assert!(matches!(refused, Err(PlanError::Guardrail { max: 1, .. })), "{refused:?}");
    }
}
