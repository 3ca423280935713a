//! Tests the result types and the edge cases of operators, casts and functions. The scripts in
//! `tests/sql` have their common cases.

use super::expressions::try_show;

/// Checks the type and the value of each selector.
fn assert_values(cases: &[(&str, &str)]) {
    for (selector, wanted) in cases {
        let result = try_show(selector, &[]).unwrap_or_else(|error| panic!("{selector}: {error}"));
        let kind = &result.columns[0].1;
        assert_eq!(format!("{kind} {}", result.texts()[0]), *wanted, "{selector}");
    }
}

/// Checks that each selector is refused with a message that contains the fragment.
fn assert_refused(cases: &[(&str, &str)]) {
    for (selector, fragment) in cases {
        let error = try_show(selector, &[]).expect_err(selector).to_string();
        assert!(error.contains(fragment), "{selector}: {error}");
    }
}

#[test]
fn arithmetic_matches_cassandra() {
    assert_values(&[
        ("(int)7 + (bigint)10", "bigint 17"),
        ("(int)7 + (tinyint)3", "int 10"),
        ("(int)7 + (float)1.5", "float 8.5"),
        ("(bigint)7 + (float)1.5", "double 8.5"),
        ("(int)7 / (double)2.5", "double 2.8"),
        ("(bigint)10 * (decimal)1.10", "decimal 11.000"),
        ("(varint)100 + (int)7", "varint 107"),
        ("(varint)100 / (float)8", "decimal 12.5"),
        ("(int)-7 / (int)2", "int -3"),
        ("(int)-7 % (int)2", "int -1"),
        ("(double)1 / (int)0", "double Infinity"),
        ("(decimal)1.10 / (int)3", "decimal 0.36666666666666666666666666666667"),
        ("(decimal)-2 / (decimal)3", "decimal -0.66666666666666666666666666666667"),
        ("(decimal)1e40 / (decimal)4", "decimal 2.5E+39"),
        ("(decimal)5.5 % (decimal)-2", "decimal 1.5"),
        ("(date)'2020-01-31' - 2d", "date 2020-01-29"),
        ("(text)'a' + (ascii)'b'", "text ab"),
        ("-(int)7", "int -7"),
        ("-(double)0.0", "double -0.0"),
        ("-(decimal)1.50", "decimal -1.50"),
        ("-(varint)-1", "varint 1"),
    ]);
}

#[test]
fn undefined_operations_report_the_cause() {
    assert_refused(&[
        ("(varint)1 % (int)0", "the operation 'varint % int' failed: division by zero"),
        ("(decimal)1 / (int)0", "the operation 'decimal / int' failed: division by zero"),
        (
            "(tinyint)-128 / (tinyint)-1",
            "the operation 'tinyint / tinyint' failed: the result is out of the range of tinyint",
        ),
        (
            "(bigint)-9223372036854775808 * (bigint)-9223372036854775808",
            "the operation 'bigint * bigint' failed: the result is out of the range of bigint",
        ),
        (
            "(decimal)1 + (decimal)1e2000000000",
            "the operation 'decimal + decimal' failed: decimal of more than 65536 bytes",
        ),
        (
            "-(tinyint)-128",
            "the operation '-tinyint' failed: the result is out of the range of tinyint",
        ),
        ("(date)'2020-01-31' * 1d", "not supported"),
    ]);
}

#[test]
fn casts_truncate_fractions_and_refuse_overflow() {
    assert_values(&[
        ("CAST((int)-1 AS smallint)", "smallint -1"),
        ("CAST((bigint)-2147483648 AS int)", "int -2147483648"),
        ("CAST((double)-1.9 AS int)", "int -1"),
        ("CAST((double)127.9 AS tinyint)", "tinyint 127"),
        ("CAST((double)-0.5 AS int)", "int 0"),
        ("CAST((double)1e20 AS varint)", "varint 100000000000000000000"),
        ("CAST((decimal)-12.75 AS int)", "int -12"),
        ("CAST((decimal)-12.75 AS double)", "double -12.75"),
        ("CAST((decimal)0.001 AS varint)", "varint 0"),
        ("CAST((decimal)1e-2000000000 AS int)", "int 0"),
        ("CAST((timestamp)-1 AS date)", "date 1969-12-31"),
        ("CAST((timestamp)1000 AS varint)", "varint 1000"),
        ("CAST((bigint)1600000000000 AS date)", "date 2020-09-13"),
    ]);
    assert_refused(&[
        ("CAST((bigint)2147483648 AS int)", "out of the range of int"),
        ("CAST((varint)36893488147419103231 AS bigint)", "out of the range of bigint"),
        ("CAST((double)1e300 AS bigint)", "out of the range of bigint"),
        ("CAST((double)70000.5 AS smallint)", "out of the range of smallint"),
        ("CAST((double)NaN AS int)", "infinity or NaN"),
        ("CAST((double)Infinity AS varint)", "infinity or NaN"),
        ("CAST((double)NaN AS decimal)", "infinity or NaN"),
        ("CAST((decimal)1e2000000000 AS varint)", "varint of more than 65536 bytes"),
        ("CAST(w AS blob)", "int cannot be cast to blob"),
    ]);
}

#[test]
fn values_are_spelled_as_java_spells_them() {
    assert_values(&[
        ("CAST((timestamp)'1969-12-31 12:00:00+0000' AS text)", "text 1969-12-31T12:00:00.000Z"),
        ("CAST((date)4294967295 AS text)", "text +5881580-07-11"),
        ("CAST((int)-7 AS text)", "text -7"),
        ("CAST((double)12345678 AS text)", "text 1.2345678E7"),
        ("CAST((double)-0.0009 AS text)", "text -9.0E-4"),
        ("CAST((double)1e20 AS text)", "text 1.0E20"),
        ("CAST((double)9999999.5 AS text)", "text 9999999.5"),
        ("CAST((double)0.001 AS text)", "text 0.001"),
        ("CAST((double)-0.0 AS text)", "text -0.0"),
        ("CAST((double)NaN AS text)", "text NaN"),
        ("CAST((float)1.5e10 AS text)", "text 1.5E10"),
        ("CAST((inet)'::1' AS text)", "text 0:0:0:0:0:0:0:1"),
        ("to_json((inet)'::1')", r#"text "0:0:0:0:0:0:0:1""#),
    ]);
}

#[test]
fn functions_handle_their_edge_cases() {
    assert_values(&[
        ("round((double)4503599627370497)", "double 4503599627370497.0"),
        ("round((decimal)0.04)", "decimal 0"),
        ("round((varint)12)", "varint 12"),
        ("log((double)1)", "double 0.0"),
        ("log10((bigint)1000)", "bigint 3"),
        ("mask_inner('secret', 9, 9)", "text secret"),
        ("mask_outer('secret', 9, 9)", "text ******"),
        ("mask_inner('secret', null, null)", "text ******"),
        ("mask_outer('secret', null, null)", "text secret"),
        ("mask_outer('secret', 1, null, '#')", "text #ecret"),
        ("mask_default((v, [w], {v}))", "tuple<text, list<int>, set<text>> ('****', [], {})"),
        ("mask_default((inet)'::1')", "inet 0.0.0.0"),
        ("{-1, 2, 10}[2..10]", "set<int> {2, 10}"),
        ("{-1, 2, 10}[..3]", "set<int> {-1, 2}"),
        ("[7, 8, 9][1..1]", "list<int> [8]"),
        ("currentDate()", "date 2023-11-14"),
        ("current_time()", "time 22:13:20.000000000"),
    ]);
    assert_refused(&[
        ("log((varint)0)", "log"),
        ("exp((int)100)", "exp() is out of the range of int"),
        ("mask_inner(v, -1, null)", "mask_inner"),
        ("mask_inner(v, null, null, '**')", "mask_inner"),
        ("collection_sum(w)", "collection_sum() takes one set or list of numbers"),
    ]);
}
