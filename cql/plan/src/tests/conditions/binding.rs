//! Tests what is known before any row is read: refusals, metadata, levels and the rows to read.

use std::sync::Arc;

use repair::cells::WriteStamp;
use types::Consistency;

use super::{MODES, Replica, batch, conditional};
use crate::fixture::{NOW_US, Sent, specs, values};
use crate::{BindContext, BindInputs, ConditionalPlan, FoundRows, Plan, bind_batch};

const CREATE: &str = "INSERT INTO x (k, c) VALUES (1, 1) IF NOT EXISTS";
const SET: &str = "UPDATE x SET w = 1 WHERE k = 1 AND c = 1";

#[test]
fn invalid_statements_are_refused_in_every_mode() {
    let range = "DELETE statements must restrict all PRIMARY KEY columns with equality relations";
    let cases = [
        (format!("{CREATE} USING TIMESTAMP 5"), "custom timestamp for conditional updates"),
        (format!("{CREATE} USING CONTEXT 0x00"), "USING CONTEXT cannot be combined with IF"),
        (
            format!("{CREATE} USING CONSISTENCY SERIAL"),
            "not supported as the consistency of a write",
        ),
        (format!("{SET} IF EXISTS RETURNING w"), "RETURNING cannot be combined with IF"),
        (
            "UPDATE x USING IDEMPOTENCY KEY 0x00 SET w = 1 WHERE k = 1 AND c = 1 IF EXISTS".into(),
            "only allowed in an UPDATE that increments a counter",
        ),
        (
            "UPDATE hits SET n = n + 1 WHERE k = 1 IF EXISTS".into(),
            "not supported on counter tables",
        ),
        (
            "UPDATE x SET w = 1 WHERE k IN (1, 2) AND c = 1 IF w = 1".into(),
            "IN on the partition key is not supported with conditional updates",
        ),
        (
            "DELETE FROM x WHERE k = 1 AND c IN (1, 2) IF EXISTS".into(),
            "IN on the clustering key columns is not supported with conditional deletions",
        ),
        ("DELETE FROM x WHERE k = 1 IF EXISTS".into(), range),
        ("DELETE FROM x WHERE k = 1 AND c > 1 IF s = 1".into(), range),
        ("DELETE s FROM x WHERE k = 1 IF w = 1".into(), "use IF condition on non static columns"),
        ("UPDATE x SET s = 1 WHERE k = 1 IF w = 1".into(), "clustering keys are missing: c"),
        (
            "UPDATE x SET s = 1 WHERE k = 1 AND c = 1 IF s = 1".into(),
            "modifies only static columns",
        ),
        (batch(&["DELETE FROM x WHERE k IN (1, 2)", CREATE]), "IN on the partition key"),
        (batch(&[CREATE, &format!("{SET} IF EXISTS")]), "Cannot mix IF EXISTS and IF NOT EXISTS"),
        (
            batch(&[CREATE, &format!("{SET} IF w = 1")]),
            "Cannot mix IF conditions and IF NOT EXISTS",
        ),
        (
            format!("BEGIN BATCH USING TIMESTAMP 5 {CREATE}; APPLY BATCH"),
            "custom timestamp for conditional BATCH",
        ),
        (batch(&[CREATE, "DELETE FROM x USING TIMESTAMP 5 WHERE k = 1 AND c = 2"]), "TIMESTAMP"),
        (batch(&[CREATE, "DELETE FROM x USING CONTEXT 0x00 WHERE k = 1 AND c = 2"]), "CONTEXT"),
    ];
    for mode in MODES {
        let mut replica = Replica::new(mode);
        replica.fixture.define("CREATE TABLE app.hits (k int PRIMARY KEY, n counter)");
        for (text, phrase) in &cases {
            let refusal = replica.plan(text, &[]).expect_err(text);
            assert_eq!(refusal.kind(), wire::ErrorKind::Invalid, "{mode}: {text}");
            let message = refusal.to_string().to_lowercase();
            assert!(message.contains(&phrase.to_lowercase()), "{mode}: {text}: {refusal}");
        }
    }
}

#[test]
fn markers_are_named_and_typed_as_in_cassandra() {
    let replica = Replica::with_columns("lww", "w int, m map<text, int>, l list<text>, p point");
    let text = "UPDATE x SET w = ? WHERE k = ? AND c = 1 IF w > ? AND w IN ? AND w IN (:a) AND \
                m[?] = ? AND l[?] = ? AND p.x = ? AND l CONTAINS ? AND m CONTAINS KEY ?";
    let prepared = replica.fixture.prepare(text).unwrap();
    let markers = specs(prepared.markers()).into_iter().map(|(name, ty)| format!("{name} {ty}"));
    assert_eq!(
        markers.collect::<Vec<_>>().join(", "),
        "w int, k int, w int, in(w) list<int>, a int, key(m) text, value(m) int, idx(l) int, \
         value(l) text, p.x int, value(l) text, key(m) text"
    );
    assert!(prepared.columns().is_empty());
    assert_eq!(prepared.partition_key(), [1]);
}

#[test]
fn a_plan_names_the_rows_and_ranges_to_read() {
    fn is_shared<T: Send + Sync>() {}
    is_shared::<(ConditionalPlan, FoundRows)>();
    let slice = |from, to| format!("DELETE FROM x WHERE k = 1 AND c >= {from} AND c < {to}");
    for mode in MODES {
        let replica = Replica::new(mode);
        // Whether each row is static, and the number of ranges.
        for (text, rows, ranges) in [
            (CREATE.to_owned(), &[false][..], 0),
            (format!("{SET} IF s = 1"), &[true, false], 0),
            ("UPDATE x SET s = 1 WHERE k = 1 IF s = 2".to_owned(), &[true], 0),
            (batch(&[CREATE, SET, "DELETE FROM x WHERE k = 1 AND c = 2"]), &[false, false], 0),
            (batch(&[CREATE, "DELETE FROM x WHERE k = 1 AND c > 2"]), &[false], 1),
            (batch(&[CREATE, &slice(5, 7), &slice(2, 6), &slice(3, 4), &slice(8, 9)]), &[false], 2),
            (batch(&[CREATE, &slice(7, 5)]), &[false], 0),
            (batch(&[CREATE, "DELETE FROM x WHERE k = 1"]), &[true, false], 1),
        ] {
            assert!(replica.plan(&text, &[]).unwrap().bytes() > 0);
            let plan = conditional(replica.plan(&text, &[]));
            let found: Vec<_> = plan.rows().iter().map(schema::RowKey::is_static).collect();
            assert_eq!((&found[..], plan.ranges().len()), (rows, ranges), "{mode}: {text}");
            assert!(plan.rows().iter().all(|key| key.partition() == *plan.partition()));
            let regular = plan.partition().range();
            assert!(plan.ranges().iter().all(|range| range.within(&regular) == *range));
        }
    }
}

#[test]
fn a_statement_that_sets_nothing_still_has_a_result() {
    for mode in MODES {
        let mut replica = Replica::new(mode);
        let text = |condition| format!("UPDATE x SET w = ? WHERE k = 1 AND c = 1 IF {condition}");
        assert_eq!(replica.run_with(&text("EXISTS"), &[Sent::Unset]), "false");
        assert_eq!(replica.run_with(&text("w = null"), &[Sent::Unset]), "true");
        assert!(replica.stored.is_empty());
    }
}

#[test]
fn only_the_bind_inputs_decide_what_is_written() {
    let texts = [
        "INSERT INTO x (k, c, u) VALUES (1, 1, uuid()) IF NOT EXISTS USING TTL 5",
        "UPDATE x USING TTL 5 SET u = now() WHERE k = 1 AND c = 2",
    ];
    for mode in MODES {
        let fixture = Replica::with_columns(mode, "u uuid").fixture;
        let statements = texts.map(|text| (Arc::new(fixture.prepare(text).unwrap()), values(&[])));
        let decisions = |request: &BindContext<'_>| {
            let plans = [
                fixture.plan_of(texts[0], &[], request),
                fixture.plan_of(&batch(&texts), &[], request),
                bind_batch(wire::BatchKind::Logged, &statements, request),
            ];
            plans.map(conditional).map(|plan| {
                let BindContext { wall_us, write_time_us, operation, .. } = *request;
                assert_eq!(plan.inputs(), BindInputs { wall_us, write_time_us, operation });
                plan.decide(&FoundRows::default(), NOW_US, NOW_US, super::ACTOR).unwrap()
            })
        };
        let plain = fixture.request();
        let skewed = BindContext { now_us: 7, client_timestamp_us: Some(i64::MAX), ..plain };
        assert_eq!(decisions(&skewed), decisions(&plain), "{mode}");
        let short_stamp = Some(WriteStamp { timestamp: plain.write_time_us, operation: 0 });
        assert_eq!(decisions(&BindContext { short_stamp, ..plain }), decisions(&plain), "{mode}");
    }
}

#[test]
fn a_serial_read_names_its_partition() {
    let fixture = Replica::new("lww").fixture;
    let partition = conditional(fixture.plan(CREATE)).partition().clone();
    let read = |clause: &str, consistency| {
        let request = BindContext { consistency, ..fixture.request() };
        match fixture.plan_of(&format!("SELECT w FROM x {clause}"), &[], &request) {
            Ok(Plan::ReadRow(plan)) => Ok((plan.level, None)),
            Ok(Plan::ReadPartition(plan)) => Ok((plan.level, plan.serial_key)),
            other => Err(other.unwrap_err().to_string()),
        }
    };
    let of_partition = Ok((Consistency::Serial, Some(partition)));
    for level in [Consistency::Serial, Consistency::LocalSerial] {
        assert_eq!(read("WHERE k = 1 AND c = 1", level), Ok((Consistency::Serial, None)));
        assert_eq!(read("", level), Ok((Consistency::Serial, None)));
        assert_eq!(read("WHERE k IN (1, 1) AND c IN (1, 2)", level), of_partition);
        assert!(read("WHERE k IN (1, 2)", level).unwrap_err().contains("one partition at a time"));
    }
    assert_eq!(read("USING CONSISTENCY SERIAL WHERE k = 1", Consistency::One), of_partition);
    assert_eq!(read("WHERE k = 1", Consistency::One), Ok((Consistency::One, None)));
}
