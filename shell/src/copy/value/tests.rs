use proptest::prelude::*;

use super::*;
use crate::copy::dialect::Literals;

fn read(kind: &CqlType, text: &str, dialect: &Dialect) -> Result<Value, FieldError> {
    Reader::new(dialect, &Spelling::default()).read(kind, text)
}

fn read_as(kind: &str, text: &str) -> Result<String, String> {
    read_in(&Dialect::default(), kind, text)
}

/// Reads a field. The type `place` has the fields `town text`, `"Zip" int` and `"a:""b" int`.
fn read_in(dialect: &Dialect, kind: &str, text: &str) -> Result<String, String> {
    let place = types::UserType {
        keyspace: "k".to_owned(),
        name: "place".to_owned(),
        names: ["town", "Zip", "a:\"b"].map(str::to_owned).to_vec(),
        kinds: vec![CqlType::Text, CqlType::Int, CqlType::Int],
    };
    let kind = CqlType::parse_with(kind, &|_, _| Some(place.clone())).unwrap();
    let value = read(&kind, text, dialect);
    value.map(|value| value.to_string()).map_err(|error| error.to_string())
}

#[test]
fn cqlsh_output_is_parsed() {
    for (kind, text, value) in [
        ("boolean", "True", "true"),
        ("boolean", "false", "false"),
        ("double", "1e+10", "10000000000.0"),
        ("float", "-Infinity", "-Infinity"),
        ("blob", "0xff00", "0xff00"),
        ("timestamp", "2011-02-03 04:05:06.789+0000", "'2011-02-03 04:05:06.789+0000'"),
        ("time", "04:05:06.000000007", "'04:05:06.000000007'"),
        ("int", " 7 ", "7"),
        ("set<text>", "{'a', 'it''s, {}'}", "{'a', 'it''s, {}'}"),
        ("list<boolean>", "[True, False]", "[true, false]"),
        ("list<date>", "[2011-02-03]", "['2011-02-03']"),
        ("map<time, int>", "{04:05:06.000000000: 1}", "{'04:05:06.000000000': 1}"),
        ("map<inet, text>", "{'::1': 'a:b'}", "{'::1': 'a:b'}"),
        ("map<text, frozen<list<int>>>", "{'k': [1, 2]}", "{'k': [1, 2]}"),
        ("tuple<int, text, int>", "(1, None)", "(1, null, null)"),
        ("frozen<set<int>>", "{}", "{}"),
    ] {
        assert_eq!(read_as(kind, text), Ok(value.to_owned()), "{kind}: {text}");
    }
}

#[test]
fn the_output_of_python_pandas_and_dsbulk_is_parsed() {
    let oak = r#"{town: 'O''ak', "Zip": null, "a:""b": 1}"#;
    for (kind, text, value) in [
        ("int", "5.0", "5"),
        ("varint", "-5.00", "-5"),
        ("double", "-inf", "-Infinity"),
        ("boolean", "1", "true"),
        ("boolean", "0", "false"),
        ("blob", r"b'\x00a\xff'", "0x0061ff"),
        ("list<blob>", r#"[b'a, ]', b"'"]"#, "[0x612c205d, 0x27]"),
        ("list<text>", r#"["a", "b\"\n\u00e9", "it's"]"#, "['a', 'b\"\né', 'it''s']"),
        ("list<double>", "[nan, inf, 1e-07]", "[NaN, Infinity, 1e-7]"),
        ("list<int>", "(1.0, 2)", "[1, 2]"),
        ("set<int>", "[1,2]", "{1, 2}"),
        ("set<int>", "set()", "{}"),
        ("tuple<int>", "(1,)", "(1)"),
        ("tuple<int, text>", "[1,null]", "(1, null)"),
        ("map<int, boolean>", r#"{"1":true}"#, "{1: true}"),
        ("map<frozen<tuple<int, text>>, int>", r#"{"[1,\"a\"]":2}"#, "{(1, 'a'): 2}"),
        ("place", oak, oak),
        ("place", r#"{"town":"O'ak","Zip":null,"a:\"b":1}"#, oak),
        ("place", r#"{'town': "O'ak", 'Zip': None, 'a:"b': 1}"#, oak),
        ("place", "{town: , Zip: 7}", r#"{town: null, "Zip": 7, "a:""b": null}"#),
    ] {
        assert_eq!(read_as(kind, text), Ok(value.to_owned()), "{kind}: {text}");
    }
    let dsbulk = Dialect::default().styled(Style::Dsbulk);
    assert_eq!(read_in(&dsbulk, "list<blob>", r#"["AP8=","0x01"]"#).unwrap(), "[0x00ff, 0x01]");
}

#[test]
fn a_backslash_in_single_quotes_needs_a_known_language() {
    let read = |style, literals, text| {
        read_in(&Dialect { literals, ..Dialect::default() }.styled(style), "list<text>", text)
    };
    let text = r"['a\nb']";
    assert_eq!(read(Style::Starling, None, text).unwrap(), text);
    assert_eq!(read(Style::Rfc4180, Some(Literals::Cql), text).unwrap(), text);
    assert_eq!(read(Style::Rfc4180, Some(Literals::Python), text).unwrap(), "['a\nb']");
    assert!(read(Style::Rfc4180, None, text).unwrap_err().contains("COLLECTIONS = 'python'"));
    assert_eq!(read(Style::Rfc4180, None, r"['it\'s']").unwrap(), "['it''s']");
    for only_cql in [r"['C:\dir']", r"['a\', 'b']"] {
        assert_eq!(read(Style::Rfc4180, None, only_cql).unwrap(), only_cql);
    }
}

#[test]
fn wrong_fields_say_where_they_are_wrong() {
    for (kind, text, error) in [
        ("int", "x", "'x' is not an int"),
        (
            "boolean",
            "maybe",
            "'maybe' is not a boolean; BOOLSTYLE sets the words for true and false",
        ),
        ("list<int>", "1", "list<int>: expected [ at character 1"),
        ("list<int>", "[1 2]", "'1 2' is not an int"),
        ("list<text>", "['a' 'b']", "list<text>: expected a comma at character 6"),
        ("list<text>", "['a", "text: expected a closed string with valid escapes at character 2"),
        ("map<int, int>", "{1}", "'1}' is not an int"),
        ("tuple<int>", "(1, 2)", "tuple<int>: expected ) at character 5"),
        ("list<text>", "[None]", "text: expected a value instead of null at character 2"),
        ("list<text>", "[np.str_('a')]", "text: expected a string in quotes at character 2"),
        (
            "list<text>",
            "{'a'}",
            "text: expected a list in [ ], or a string in double quotes at character 2",
        ),
        ("place", "{zip: 1}", "place: expected the name of a field and a colon at character 2"),
        ("int", "5.5", "'5.5' is not an int; DECIMALSEP and THOUSANDSSEP set the number format"),
        ("int", "5,000", "'5,000' is ambiguous: set DECIMALSEP and THOUSANDSSEP"),
        ("tinyint", "300.0", "300 is out of the range of tinyint"),
        (
            "bigint",
            "9007199254740992.0",
            "'9007199254740992.0' was written as a float and may have lost digits: export it as an \
             integer",
        ),
        (
            "blob",
            "AP8=",
            "'AP8=' is not a blob; write 0x00ff, or use DIALECT = 'dsbulk' for base64, or SPELLING",
        ),
        ("set<int>", "{1} ", "ok"),
        ("set<int>", "{1}}", "set<int>: expected the end at character 4"),
    ] {
        match read_as(kind, text) {
            Ok(_) => assert_eq!(error, "ok", "{kind}: {text}"),
            Err(reported) => assert_eq!(reported, error, "{kind}: {text}"),
        }
    }
}

proptest! {
    #[test]
    fn every_value_round_trips((kind, value) in strategy::typed()) {
        let text = shown(&value, &Dialect::default());
        let again = read(&kind, &text, &Dialect::default());
        let again = again.unwrap_or_else(|error| panic!("{text}: {error}"));
        prop_assert_eq!(again.encode(&kind).unwrap(), value.encode(&kind).unwrap(), "{}", text);
    }

    #[test]
    fn parsing_never_panics(
        (kind, _) in strategy::typed(),
        text in "[\\[\\]{}(),:'\"\\\\ 0-9abx./+\\-☃]{0,20}",
    ) {
        let _ = read(&kind, &text, &Dialect::default());
    }
}

#[test]
fn omitted_fields_count_towards_the_limit_on_values() {
    let kind = CqlType::List(Box::new(CqlType::Tuple(vec![CqlType::Int; 1_023])));
    let text = format!("[{}()]", "(),".repeat(VALUES_MAX / 1_024));
    assert_eq!(read(&kind, &text, &Dialect::default()).err(), Some(FieldError::TooManyValues));
}
