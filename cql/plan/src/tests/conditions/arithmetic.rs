//! Tests arithmetic on the current value of a column.

use super::{MODES, Replica, batch};
use crate::fixture::Sent;

const ROW: &str = "WHERE k = 1 AND c = 1";

fn update(assignments: &str) -> String {
    format!("UPDATE x SET {assignments} {ROW} IF EXISTS")
}

fn select(selectors: &str) -> String {
    format!("SELECT {selectors} FROM x {ROW}")
}

#[test]
fn every_number_type_and_text_can_be_added_to() {
    for mode in MODES {
        for (kind, first, assignments, wanted) in [
            ("tinyint", "1", "n = n + 2", "3"),
            ("smallint", "1", "n += 2", "3"),
            ("int", "1", "n = n - 2", "-1"),
            ("int", "1", "n = n + 2, n -= 10", "-7"),
            ("bigint", "1", "n -= 5000000000", "-4999999999"),
            ("varint", "9223372036854775807", "n = n + 1", "9223372036854775808"),
            ("decimal", "1.50", "n = n + 1", "2.50"),
            ("float", "1.5", "n = n - 0.25", "1.25"),
            ("double", "1.5", "n = n + -2", "-0.5"),
            ("text", "'a'", "n = n + 'é'", "aé"),
            ("ascii", "'a'", "n += 'b'", "ab"),
            ("int", "null", "n = n + 1", "null"),
            ("text", "null", "n = n + 'a'", "null"),
        ] {
            Replica::with_columns(mode, &format!("n {kind}")).check(&[
                (&format!("INSERT INTO x (k, c, n) VALUES (1, 1, {first})"), ""),
                (&update(assignments), "true"),
                (&select("n"), wanted),
            ]);
        }
    }
}

#[test]
fn arithmetic_combines_with_other_assignments_static_columns_and_batches() {
    for mode in MODES {
        let bump = format!("UPDATE x USING TTL 9 SET w = w + 1, v = 'b', s -= 1 {ROW} IF w = 1");
        let of_static = "UPDATE x SET s = s + 5 WHERE k = 1 IF s = 6";
        Replica::new(mode).check(&[
            ("INSERT INTO x (k, c, v, w, s) VALUES (1, 1, 'a', 1, 7)", ""),
            (&bump, "true"),
            (&bump, "w: false | 2"),
            (&select("v, w, s, ttl(w)"), "b | 2 | 6 | 9"),
            // Each statement of a batch computes with the values from before the batch.
            (&batch(&[&update("w = 5"), &update("w += 10, v += 'c'"), of_static]), "true"),
            (&select("v, w, s"), "bc | 12 | 11"),
        ]);
    }
}

#[test]
fn statements_that_share_a_proposal_see_each_others_results() {
    for mode in MODES {
        let mut replica = Replica::new(mode);
        replica.run("INSERT INTO x (k, c, w) VALUES (1, 1, 1)");
        let plan = super::conditional(replica.plan(&update("w = w + 1"), &[]));
        let mut found = replica.read(&[&plan]);
        for _ in 0..3 {
            assert_eq!(replica.execute(&plan, &mut found), "true");
        }
        replica.commit(found.written());
        assert_eq!(replica.run(&select("w")), "4", "{mode}");
    }
}

#[test]
fn a_failed_or_unset_operation_changes_nothing() {
    for mode in MODES {
        let mut replica = Replica::new(mode);
        replica.run("INSERT INTO x (k, c, v, w) VALUES (1, 1, 'abc', 1)");
        replica.fixture.limits.guardrails.value_bytes.max = 4;
        let plain = format!("UPDATE x SET w = w + 1 {ROW}");
        for (text, values, wanted) in [
            (update("w = w + ?"), &[Sent::Unset][..], "true"),
            (update("w = w + ?"), &[Sent::Null], "Invalid null value for w"),
            (update("v = 'x', w = w + 2147483647"), &[], "out of the range of int"),
            (update("v = v + 'de'"), &[], "a value of v in app.x has 5 bytes"),
            (update("v = v - 'a'"), &[], "Invalid operation (v = v - …)"),
            (update("w = 3, w = w + 1"), &[], "Multiple definitions"),
            (batch(&[&plain, &update("v = 'x'")]), &[], "such as IF EXISTS"),
            (plain.clone(), &[], "such as IF EXISTS"),
            (batch(&[&update("w -= 1"), &update("w += 1")]), &[], "compute w in the same row"),
        ] {
            let result = replica.run_with(&text, values);
            assert!(result.contains(wanted), "{mode}: {text}: {result}");
            assert_eq!(replica.run(&select("v, w")), "abc | 1", "{mode}: {text}");
        }
    }
}

#[test]
fn siblings_must_agree_on_the_column() {
    let mut replica = Replica::new("siblings");
    replica.run("INSERT INTO x (k, c, v, w) VALUES (1, 1, 'a', 1)");
    replica.run("INSERT INTO x (k, c, v, w) VALUES (1, 1, 'b', 1)");
    assert!(replica.run(&update("v += 'c'")).starts_with("cannot compute with v, because"));
    replica.check(&[(&update("v = 'c', w += 1"), "true"), (&select("v, w"), "c | 2")]);
}
