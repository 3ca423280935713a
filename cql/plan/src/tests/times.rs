//! Tests requests that supply a time: for expiry, or as a write timestamp.

use repair::cells::{Row, WriteStamp};
use repair::version::Expiry;
use schema::RowCopy;

use crate::fixture::{Fixture, NOW_US, Sent, cells, one_read, one_write, row, shown_row, version};
use crate::{BindContext, Plan, PlanError};

const SECOND_US: i64 = 1_000_000;

#[test]
fn a_ttl_starts_at_the_time_that_the_client_supplies() {
    let fixture = Fixture::new().make_lww("t");
    let now_us = NOW_US - 50 * SECOND_US;
    let request = BindContext { now_us, ..fixture.request() };
    let end = Expiry::At(now_us + 10 * SECOND_US);
    for text in [
        "INSERT INTO t (k, v) VALUES (1, 'x') USING TTL 10",
        "UPDATE t USING TTL 10 SET v = 'x' WHERE k = 1",
    ] {
        let row = cells(fixture.plan_of(text, &[], &request));
        let cell = row.cell(fixture.column_id("t", "v"), 0).unwrap();
        assert_eq!(cell.expiry, end, "{text}");
        assert_eq!(cell.stamp.timestamp, NOW_US + 1, "the write time is unaffected");
    }
    let siblings = Fixture::new();
    let request = BindContext { now_us, ..siblings.request() };
    let text = "INSERT INTO t (k, v) VALUES (1, 'x') USING TTL 10";
    let write = one_write(siblings.plan_of(text, &[], &request)).write;
    assert_eq!(write.now, now_us);
    assert!(format!("{write:?}").contains(&format!("{end:?}")), "{write:?}");
}

#[test]
fn reads_use_the_client_time_and_contexts_use_the_server_time() {
    let fixture = Fixture::new();
    let id = fixture.column_id("t", "v");
    let mut expiring = version(1, &[(id, b"x", Expiry::At(NOW_US + 10 * SECOND_US))]);
    expiring.marker = Some(Expiry::At(NOW_US + 10 * SECOND_US));
    let copy = RowCopy::Siblings(row(1, vec![expiring]));
    let see = |text: &str, now_us| {
        let request = BindContext { now_us, ..fixture.request() };
        shown_row(&one_read(fixture.plan_of(text, &[], &request)), &copy)
    };
    let lives = "SELECT v, ttl(v) FROM t WHERE k = 1";
    assert_eq!(see(lives, NOW_US + 4 * SECOND_US).texts(), ["x | 6"]);
    assert_eq!(see(lives, NOW_US + 10 * SECOND_US).texts(), [""; 0]);
    let context = "SELECT context() FROM t WHERE k = 1";
    let [now, later] = [NOW_US, NOW_US + 10 * SECOND_US].map(|at| see(context, at).rows);
    assert_eq!(now, later, "its age counts from the wall clock");
}

#[test]
fn a_clients_timestamp_is_compared_with_the_wall_clock() {
    let fixture = Fixture::new().make_lww("t");
    let client = Some(NOW_US + 1);
    let request = BindContext { now_us: 0, client_timestamp_us: client, ..fixture.request() };
    let mut wanted = Row::default();
    let operation = fixture.request().operation;
    wanted.mark(WriteStamp { timestamp: NOW_US + 1, operation }, Expiry::Never);
    assert_eq!(cells(fixture.plan_of("INSERT INTO t (k) VALUES (1)", &[], &request)), wanted);
}

#[test]
fn an_unset_timestamp_is_no_timestamp() {
    for mode in ["siblings", "merge"] {
        let mut fixture = Fixture::new();
        fixture
            .define(&format!("CREATE TABLE x (k int PRIMARY KEY, v int) WITH conflict = '{mode}'"));
        for text in [
            "INSERT INTO x (k, v) VALUES (1, 2) USING TTL 5 AND TIMESTAMP ?",
            "UPDATE x USING TIMESTAMP ? SET v = 2 WHERE k = 1",
            "DELETE FROM x USING TIMESTAMP ? WHERE k = 1",
            "BEGIN BATCH USING TIMESTAMP ? UPDATE x SET v = 2 WHERE k = 1 APPLY BATCH",
            "BEGIN BATCH UPDATE x USING TIMESTAMP ? SET v = 2 WHERE k = 1 APPLY BATCH",
        ] {
            let unset = fixture.plan_with(text, &[Sent::Unset]);
            assert!(matches!(unset, Ok(Plan::Write(_))), "{mode}: {text}: {unset:?}");
            let set = fixture.plan_with(text, &[Sent::Bytes(&5_i64.to_be_bytes())]);
            assert!(matches!(set, Err(PlanError::Timestamp { .. })), "{mode}: {text}");
        }
    }
}
