//! Tests which statements are applied, and the rows of their results.

use super::{MODES, Replica, batch};
use crate::fixture::Sent;

const ROW: &str = "WHERE k = 1 AND c = 1";

#[test]
fn single_statements_are_answered_as_cassandra_answers_them() {
    for mode in MODES {
        Replica::new(mode).check(&[
            ("INSERT INTO x (k, c, v, w) VALUES (1, 1, 'a', 1) IF NOT EXISTS", "true"),
            (
                "INSERT INTO x (k, c, v, w) VALUES (1, 1, 'b', 2) IF NOT EXISTS",
                "k c s l m v w: false | 1 | 1 | null | null | null | a | 1",
            ),
            (&format!("UPDATE x SET v = 'c' {ROW} IF EXISTS"), "true"),
            ("UPDATE x SET v = 'c' WHERE k = 1 AND c = 9 IF EXISTS", "false"),
            (&format!("UPDATE x SET v = 'd' {ROW} IF v = 'c'"), "true"),
            (&format!("UPDATE x SET v = 'e' {ROW} IF v = 'c'"), "v: false | d"),
            (
                &format!("UPDATE x SET v = 'e' {ROW} IF w > 1 AND v = 'd' AND w < 5"),
                "w v: false | 1 | d",
            ),
            ("UPDATE x SET v = 'h' WHERE k = 1 AND c = 9 IF v = 'x'", "false"),
            ("UPDATE x SET v = 'made' WHERE k = 1 AND c = 2 IF v = null", "true"),
            (&format!("UPDATE x SET m = {{'x': 1}}, l = [1, 2], s = 5 {ROW} IF EXISTS"), "true"),
            (&format!("UPDATE x SET m['x'] = 2 {ROW} IF m['x'] = 1"), "true"),
            (
                &format!("UPDATE x SET m['x'] = 3 {ROW} IF m['x'] = 1 AND l[0] = 1"),
                "m l: false | {'x': 2} | [1, 2]",
            ),
            (&format!("UPDATE x SET l = [3] {ROW} IF l = [1, 2]"), "true"),
            (&format!("SELECT * FROM x {ROW}"), "1 | 1 | 5 | [3] | {'x': 2} | d | 1"),
            ("DELETE FROM x WHERE k = 1 AND c IN (2) IF EXISTS", "true"),
            ("DELETE FROM x WHERE k = 1 AND c = 2 IF EXISTS", "false"),
            (&format!("DELETE v FROM x {ROW} IF v = 'other'"), "v: false | d"),
            (&format!("DELETE v, m['x'] FROM x {ROW} IF v = 'd'"), "true"),
            (
                r#"INSERT INTO x JSON '{"k": 1, "c": 1}' IF NOT EXISTS"#,
                "k c s l m v w: false | 1 | 1 | 5 | [3] | null | null | 1",
            ),
            (r#"INSERT INTO x JSON '{"k": 1, "c": 2, "w": 7}' IF NOT EXISTS"#, "true"),
            ("SELECT v, w FROM x WHERE k = 1 AND c = 2", "null | 7"),
        ]);
    }
}

#[test]
fn static_columns_are_tested_in_the_static_row() {
    for mode in MODES {
        Replica::new(mode).check(&[
            ("UPDATE x SET s = 1 WHERE k = 1 IF EXISTS", "false"),
            ("INSERT INTO x (k, s) VALUES (1, 5) IF NOT EXISTS", "true"),
            (
                "INSERT INTO x (k, s) VALUES (1, 6) IF NOT EXISTS",
                "k c s l m v w: false | 1 | null | 5 | null | null | null | null",
            ),
            ("UPDATE x SET s = 6 WHERE k = 1 IF s = 5", "true"),
            ("UPDATE x SET s = 7 WHERE k = 1 IF s = 5", "s: false | 6"),
            (&format!("UPDATE x SET v = 'a' {ROW} IF s = 6 AND v = 'z'"), "v s: false | null | 6"),
            (&format!("UPDATE x SET v = 'a' {ROW} IF s = 6 AND v = null"), "true"),
            (&format!("UPDATE x SET s = 7 {ROW} IF v = 'b'"), "v: false | a"),
            (&format!("UPDATE x SET s = 7 {ROW} IF v = 'a'"), "true"),
            (&format!("SELECT s, v FROM x {ROW}"), "7 | a"),
            ("DELETE s FROM x WHERE k = 1 IF EXISTS", "true"),
            ("DELETE s FROM x WHERE k = 1 IF EXISTS", "false"),
        ]);
    }
}

#[test]
fn a_batch_tests_the_rows_as_they_were_and_writes_all_or_nothing() {
    let insert = |c| format!("INSERT INTO x (k, c, w) VALUES (1, {c}, 0)");
    let create = |c| format!("{} IF NOT EXISTS", insert(c));
    let set = |c, to, from| format!("UPDATE x SET w = {to} WHERE k = 1 AND c = {c} IF w = {from}");
    for mode in MODES {
        Replica::new(mode).check(&[
            (
                &batch(&[&create(1), &create(1), &insert(2), "UPDATE x SET s = 6 WHERE k = 1"]),
                "true",
            ),
            (
                &batch(&[&create(1), &insert(3)]),
                "k c s l m v w: false | 1 | 1 | null | null | null | null | 0",
            ),
            ("SELECT w FROM x WHERE k = 1 AND c = 3", ""),
            (&batch(&[&set(1, 1, 0), &set(1, 2, 1)]), "k c w: false | 1 | 1 | 0"),
            (
                &batch(&[&set(2, 1, 0), &set(1, 1, 0), &set(3, 1, 0)]),
                "k c w: false | 1 | 1 | 0; false | 1 | 2 | 0",
            ),
            (&batch(&[&set(1, 9, 0), &set(1, 2, 0)]), "true"),
            (&format!("SELECT w, sibling_count() FROM x {ROW}"), "2 | 1"),
        ]);
    }
}

#[test]
fn a_batch_deletes_ranges_in_statement_order() {
    let insert = |c| format!("INSERT INTO x (k, c, w) VALUES (1, {c}, {c})");
    let select = |c| format!("SELECT w FROM x WHERE k = 1 AND c = {c}");
    let guard = |to, from| format!("UPDATE x SET s = {to} WHERE k = 1 IF s = {from}");
    let range = "DELETE FROM x WHERE k = 1 AND c > 1";
    for mode in MODES {
        Replica::new(mode).check(&[
            (&batch(&[&guard(1, "null"), &insert(1), &insert(2)]), "true"),
            (&batch(&[&guard(2, "1"), &insert(3), range, &insert(4)]), "true"),
            (&select(1), "1"),
            (&select(2), ""),
            (&select(3), ""),
            (&select(4), "4"),
            (&format!("{} IF NOT EXISTS", insert(5)), "true"),
            (&select(5), "5"),
            (&batch(&[&guard(3, "2"), "DELETE FROM x WHERE k = 1"]), "true"),
            (&select(1), ""),
            (&select(5), ""),
            (&guard(4, "null"), "true"),
        ]);
    }
}

#[test]
fn lists_are_edited_by_index_and_by_value() {
    for mode in MODES {
        let mut replica = Replica::new(mode);
        replica.check(&[
            ("INSERT INTO x (k, c, l) VALUES (1, 1, [1, 2, 3, 2]) IF NOT EXISTS", "true"),
            (&format!("UPDATE x SET l[0] = 9 {ROW} IF EXISTS"), "true"),
            (&format!("UPDATE x SET l = l - [2] {ROW} IF EXISTS"), "true"),
            (&format!("SELECT l FROM x {ROW}"), "[9, 3]"),
            (&format!("UPDATE x SET l[2] = 9 {ROW} IF w = 1"), "w: false | null"),
        ]);
        let refusal = replica.run(&format!("UPDATE x SET l[2] = 9 {ROW} IF EXISTS"));
        assert!(refusal.contains("List index 2 out of bound"), "{mode}: {refusal}");
    }
}

#[test]
fn a_lease_is_free_once_it_has_expired() {
    let acquire = |owner: &str, token| {
        let lease = format!("UPDATE x USING TTL 30 SET v = '{owner}' {ROW} IF v = null");
        batch(&[&lease, &format!("UPDATE x SET w = {token} {ROW}")])
    };
    for mode in MODES {
        let mut replica = Replica::new(mode);
        replica.check(&[(&acquire("a", 1), "true")]);
        replica.now_us += 29_999_999;
        replica.check(&[(&acquire("b", 2), "k c v: false | 1 | 1 | a")]);
        replica.now_us += 1;
        replica.check(&[
            (&format!("SELECT v, w FROM x {ROW}"), "null | 1"),
            (&acquire("b", 2), "true"),
            (&format!("SELECT v, ttl(v), w FROM x {ROW}"), "b | 30 | 2"),
        ]);
    }
}

#[test]
fn a_condition_must_hold_for_every_sibling() {
    let mut replica = Replica::new("siblings");
    replica.run("INSERT INTO x (k, c, v, w) VALUES (1, 1, 'old', 1)");
    replica.clock_us += 1;
    replica.run("INSERT INTO x (k, c, v, w) VALUES (1, 1, 'new', 1)");
    for condition in ["v = 'new'", "v = 'old'", "v != 'new'"] {
        replica.check(&[(&format!("UPDATE x SET v = 'z' {ROW} IF {condition}"), "v: false | new")]);
        assert!(replica.warnings[0].contains("2 siblings"), "{:?}", replica.warnings);
    }
    let refusal = replica.run(&format!("UPDATE x SET w = 2 {ROW} IF w = 1"));
    assert!(refusal.contains("the versions of the row differ"), "{refusal}");
    replica.check(&[
        (&format!("UPDATE x SET v = 'z' {ROW} IF w = 1 AND v IN ('old', 'new')"), "true"),
        (&format!("SELECT v, w, writenode() FROM x {ROW}"), "z | 1 | serial"),
    ]);
}

#[test]
fn unset_values_are_left_out_of_in_and_still_name_static_columns() {
    for mode in MODES {
        let mut replica = Replica::with_columns(mode, "w int, s int STATIC");
        replica.run("INSERT INTO x (k, c, w, s) VALUES (1, 1, 5, 7)");
        let insert = "INSERT INTO x (k, c, s) VALUES (1, 1, ?) IF NOT EXISTS";
        assert_eq!(replica.run_with(insert, &[Sent::Unset]), "k c s w: false | 1 | 1 | 7 | 5");
        let update = "UPDATE x SET w = 6 WHERE k = 1 AND c = 1 IF w IN (?, 5)";
        assert_eq!(replica.run_with(update, &[Sent::Unset]), "true");
        assert_eq!(replica.run_with(update, &[Sent::Unset]), "w: false | 6");
    }
}
