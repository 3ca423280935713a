//! Tests each operator on values, elements, fields and nulls.

use super::{MODES, Replica};
use crate::fixture::Sent;

const COLUMNS: &str = "n int, d decimal, t duration, z set<int>, m map<text, int>, l list<int>, \
                       f frozen<map<int, list<int>>>, p point, q frozen<point>";

/// Each condition, and whether it holds for the filled row and for a row of nulls.
const CONDITIONS: &[(&str, bool, bool)] = &[
    ("n = -2", true, false),
    ("n = null", false, true),
    ("n != -2", false, true),
    ("n != 1", true, true),
    ("n != null", true, false),
    ("n < -2", false, false),
    ("n < 1", true, false),
    ("n <= -2", true, false),
    ("n > -2", false, false),
    ("n > -3", true, false),
    ("n >= -2", true, false),
    ("n >= 1", false, false),
    ("n > -3 AND n < -2", false, false),
    ("n IN (1, -2)", true, false),
    ("n IN (1, null)", false, true),
    ("n IN ()", false, false),
    ("d = 1.50", true, false),
    ("t = 1h", true, false),
    ("t != 2h", true, true),
    ("z = {2, 1}", true, false),
    ("z = {}", false, true),
    ("z != {1}", true, true),
    ("z > {1}", true, false),
    ("z < {1, 3}", true, false),
    ("z IN ({}, {3})", false, true),
    ("z CONTAINS 2", true, false),
    ("z CONTAINS 3", false, false),
    ("m = {'a': 1}", true, false),
    ("m CONTAINS 1", true, false),
    ("m CONTAINS KEY 'a'", true, false),
    ("m CONTAINS KEY 'b'", false, false),
    ("m['a'] = 1", true, false),
    ("m['a'] > 0 AND m['b'] = null", true, false),
    ("m['b'] != 1", true, true),
    ("m['a'] IN (null, 2)", false, true),
    ("l = [5, 4]", true, false),
    ("l = [4, 5]", false, false),
    ("l >= [5]", true, false),
    ("l CONTAINS 4", true, false),
    ("l[1] = 4", true, false),
    ("l[2] = null", true, true),
    ("f = {}", false, false),
    ("f[1] = []", true, false),
    ("f[2] CONTAINS 7", true, false),
    ("f CONTAINS [7]", true, false),
    ("p = {x: 1}", true, false),
    ("p = {x: 1, y: null}", true, false),
    ("p = {x: 1, y: 2}", false, false),
    ("p = null", false, true),
    ("p.x = 1", true, false),
    ("p.y = null", true, true),
    ("q.y >= 2", true, false),
    ("q > {x: 1, y: 1}", true, false),
];

fn filled(mode: &str) -> Replica {
    let mut replica = Replica::with_columns(mode, &format!("w int, {COLUMNS}"));
    replica.run(
        "INSERT INTO x (k, c, n, d, t, z, m, l, f, p, q) VALUES (1, 1, -2, 1.5, 1h, {1, 2}, \
         {'a': 1}, [5, 4], {1: [], 2: [7]}, {x: 1}, {x: 1, y: 2})",
    );
    replica.run("INSERT INTO x (k, c) VALUES (1, 2)");
    replica
}

/// Evaluates a condition on the filled row, on a row of nulls and on a missing row.
fn evaluate(replica: &Replica, condition: &str, values: &[Sent<'_>]) -> [bool; 3] {
    [1, 2, 3].map(|c| {
        let text = format!("UPDATE x SET w = 1 WHERE k = 1 AND c = {c} IF {condition}");
        let plan = super::conditional(replica.plan(&text, values));
        plan.decide(&replica.read(&[&plan]), replica.now_us, 0, super::ACTOR).unwrap()
            != crate::Decision::NotApplied
    })
}

#[test]
fn each_operator_treats_values_and_nulls_as_cassandra_does() {
    for mode in MODES {
        let replica = filled(mode);
        for &(condition, of_filled, of_null) in CONDITIONS {
            let found = evaluate(&replica, condition, &[]);
            assert_eq!(found, [of_filled, of_null, of_null], "{mode}: {condition}");
        }
    }
}

#[test]
fn operands_can_be_bind_markers() {
    let list = |element: [u8; 4]| [[0, 0, 0, 1], [0, 0, 0, 4], element].concat();
    let (of_number, of_empty) = (list((-2_i32).to_be_bytes()), list([0; 4]));
    let one = Sent::Bytes(&[0, 0, 0, 1]);
    for mode in MODES {
        let replica = filled(mode);
        for (condition, values, of_filled) in [
            ("n = ?", &[Sent::Null][..], false),
            ("n IN ?", &[Sent::Bytes(&of_number)], true),
            ("z IN ?", &[Sent::Bytes(&of_empty)], false),
            ("m[?] = ?", &[Sent::Bytes(b"a"), one], true),
            ("l[?] > ?", &[one, one], true),
        ] {
            let found = evaluate(&replica, condition, values);
            assert_eq!(found, [of_filled, !of_filled, !of_filled], "{mode}: {condition}");
        }
    }
}

#[test]
fn invalid_conditions_are_refused() {
    let mut replica = filled("lww");
    let unset = "Invalid 'unset' value in condition";
    for (condition, values, phrase) in [
        ("nothing = 1", &[][..], "Undefined column name nothing"),
        ("c = 1", &[], "PRIMARY KEY column 'c' cannot have IF conditions"),
        ("n = 'x'", &[], "Invalid STRING constant (x) for \"n\" of type int"),
        ("n < null", &[], "Invalid comparison with null for operator \"<\""),
        ("n >= ?", &[Sent::Null], "Invalid comparison with null for operator \">=\""),
        ("z CONTAINS null", &[], "Invalid comparison with null for operator \"CONTAINS\""),
        ("t > 1h", &[], "Slice conditions ( > ) are not supported on durations"),
        ("n = ?", &[Sent::Unset], unset),
        ("n IN ?", &[Sent::Unset], unset),
        ("m[?] = 1", &[Sent::Unset], unset),
        ("n IN ?", &[Sent::Null], "Invalid null value for in(n)"),
        ("m[null] = 1", &[], "Invalid null value for map element access"),
        ("l[null] = 1", &[], "Invalid null value for list element access"),
        ("l[-1] = 1", &[], "Invalid negative list index -1"),
        ("z[1] = 1", &[], "Invalid element access syntax for set column z"),
        ("n[1] = 1", &[], "Invalid element access syntax for non-collection column n"),
        ("p.z = 1", &[], "has no field z"),
        ("n CONTAINS 1", &[], "Cannot use CONTAINS on non-collection column n"),
        ("l CONTAINS KEY 1", &[], "Cannot use CONTAINS KEY on non-map column l"),
        ("token(k) > 1", &[], "Unsupported condition: token(k) > 1"),
        ("n IS NOT NULL", &[], "Unsupported condition"),
    ] {
        let text = format!("UPDATE x SET w = 1 WHERE k = 1 AND c = 1 IF {condition}");
        let refusal = replica.run_with(&text, values);
        assert!(refusal.contains(phrase), "{condition}: {refusal}");
    }
}
