use proptest::prelude::*;

use super::*;
use crate::copy::csv::Dialect;

fn booleans() -> [String; 2] {
    Dialect::default().booleans
}

fn read_as(kind: &str, text: &str) -> Result<String, String> {
    let value = read(&kind.parse().unwrap(), text, &booleans());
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
fn wrong_fields_say_where_they_are_wrong() {
    for (kind, text, error) in [
        ("int", "x", "'x' is not an int"),
        ("boolean", "maybe", "'maybe' is not a boolean"),
        ("list<int>", "1", "list<int>: expected [ at character 1"),
        ("list<int>", "[1 2]", "'1 2' is not an int"),
        ("list<text>", "['a' 'b']", "list<text>: expected a comma at character 6"),
        ("list<text>", "['a", "text: expected ' at character 3"),
        ("map<int, int>", "{1}", "'1}' is not an int"),
        ("tuple<int>", "(1, 2)", "tuple<int>: expected ) at character 5"),
        ("set<int>", "{1} ", "ok"),
        ("set<int>", "{1}}", "set<int>: expected the end at character 4"),
    ] {
        match read_as(kind, text) {
            Ok(_) => assert_eq!(error, "ok", "{kind}: {text}"),
            Err(told) => assert_eq!(told, error, "{kind}: {text}"),
        }
    }
}

proptest! {
    #[test]
    fn every_value_round_trips((kind, value) in strategy::typed()) {
        let text = shown(&value, &booleans());
        let again = read(&kind, &text, &booleans()).unwrap_or_else(|error| panic!("{text}: {error}"));
        prop_assert_eq!(again.encode(&kind).unwrap(), value.encode(&kind).unwrap(), "{} {}", kind, text);
    }

    #[test]
    fn parsing_never_panics((kind, _) in strategy::typed(), text in "[\\[\\]{}(),:' 0-9a☃]{0,20}") {
        let _ = read(&kind, &text, &booleans());
    }
}

#[test]
fn omitted_fields_count_towards_the_limit_on_values() {
    let kind = CqlType::List(Box::new(CqlType::Tuple(vec![CqlType::Int; 1_023])));
    let booleans = ["True".to_owned(), "False".to_owned()];
    let text = format!("[{}()]", "(),".repeat(VALUES_MAX / 1_024));
    assert_eq!(read(&kind, &text, &booleans).err(), Some(FieldError::TooManyValues));
}
