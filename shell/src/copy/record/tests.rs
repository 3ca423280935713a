use std::path::Path;

use super::object::parse_object;
use super::*;
use crate::common::table::example;
use crate::copy::form::Direction;

fn options(given: &[(&str, &str)]) -> Options {
    let given = given.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    Options::new(Direction::From, Some(Path::new("f")), given.collect()).unwrap()
}

fn layout(given: &[(&str, &str)]) -> Layout {
    Layout::new(&options(given), example::table().columns)
}

fn decoded(layout: &Layout, text: &str) -> Result<Decoded, String> {
    let Found::Record { len, fields } = layout.scan(text.as_bytes(), true) else {
        panic!("{text:?} is not a record")
    };
    layout.decode(&text.as_bytes()[..len], fields).map_err(|error| error.to_string())
}

fn row(a: &str, b: &str, w: Option<&str>) -> Decoded {
    let a = a.parse::<i32>().unwrap().to_be_bytes().to_vec();
    let text = |text: &str| Some(Bytes::from(text.to_owned()));
    let values = vec![Some(a.into()), text(b), w.and_then(text)];
    Decoded { values, ..Decoded::default() }
}

#[test]
fn records_of_csv_are_rows() {
    let csv = layout(&[]);
    assert_eq!(decoded(&csv, "1,x,y\n"), Ok(row("1", "x", Some("y"))));
    assert_eq!(decoded(&csv, "1,x,"), Ok(row("1", "x", None)));
    assert_eq!(decoded(&csv, "\"1\",\"\",\"\""), Ok(row("1", "", Some(""))));
    assert_eq!(decoded(&layout(&[("NULL", "-")]), "1,,-"), Ok(row("1", "", None)));
}

#[test]
fn records_of_json_are_rows() {
    let json = layout(&[("FORMAT", "jsonl")]);
    let partial = Decoded { unset: vec![2], ..row("1", "x", None) };
    assert_eq!(decoded(&json, "{\"b\": \"x\", \"a\": 1}"), Ok(partial));
    let refused = "{\"a\": \"1\", \"b\": \"x\", \"V w\": null, \"error()\": \"no room\"}";
    assert_eq!(decoded(&json, refused), Ok(Decoded { was_refused: true, ..row("1", "x", None) }));
}

#[test]
fn keys_of_json_may_have_any_case_and_may_be_skipped() {
    let json = layout(&[("FORMAT", "json"), ("SKIPCOLS", "remark")]);
    let text = r#"{"A": 1, "B": "x", "v_W": "y", "Remark": []}"#;
    assert_eq!(decoded(&json, text), Ok(row("1", "x", Some("y"))));
}

#[test]
fn an_invalid_record_reports_the_cause() {
    let (csv, json) = (layout(&[]), layout(&[("FORMAT", "jsonl")]));
    for (layout, text, error) in [
        (&csv, "1,x", "2 fields instead of 3"),
        (&csv, "1,x,\"y\n2,x,y\n", "the file ends inside this record: a quote is not closed"),
        (
            &csv,
            "1,\"x\" y,z",
            "field 2 has text after its closing quote: escape the quotes inside it, or set DIALECT \
             or QUOTE",
        ),
        (&csv, "y,x,", "a: 'y' is not an int"),
        (&csv, "1,,y", "b belongs to the primary key and must not be null"),
        (&json, "{\"a\": 1}", "b belongs to the primary key and must not be null"),
        (&json, "{\"c\": 1}", "the table has no column c: SKIPCOLS = 'c' skips it"),
        (
            &json,
            "{\"a\": 1, \"A\": 2}",
            "several keys of the object mean the column a: keep only one",
        ),
        (&json, "{\"a\": []}", "a: an array is not an int"),
    ] {
        assert_eq!(decoded(layout, text), Err(error.to_owned()), "{text}");
    }
    assert!(decoded(&json, "7").unwrap_err().starts_with("not a JSON object: "));
}

#[test]
fn contexts_are_the_last_column() {
    let csv = layout(&[("SIBLINGS", "true")]);
    let context = Some(Bytes::from_static(&[0xab]));
    assert_eq!(decoded(&csv, "1,x,,0xab"), Ok(Decoded { context, ..row("1", "x", None) }));
    let mut header = Vec::new();
    csv.put_start(true, &mut header);
    assert_eq!(header, b"a,b,V w,context()\n");
}

#[test]
fn the_spreadsheet_dialect_keeps_formulas_as_text_and_is_read_back() {
    let csv = layout(&[("DIALECT", "spreadsheet")]);
    for (b, w, line) in [
        ("=1+1", "@a", "-1,'=1+1,'@a\r\n"),
        ("'+1", "'a", "-1,''+1,'a\r\n"),
        ("-a,b", "say \"hi\\\"", "-1,\"'-a,b\",\"say \"\"hi\\\"\"\"\r\n"),
    ] {
        let (row, mut out) = (row("-1", b, Some(w)), Vec::new());
        csv.put_row(&row.values.iter().map(Option::as_ref).collect::<Vec<_>>(), &mut out).unwrap();
        assert_eq!(String::from_utf8(out).unwrap(), line);
        assert_eq!(decoded(&csv, line), Ok(row));
    }
}

#[test]
fn only_a_row_of_static_values_may_lack_its_clustering_key() {
    let mut columns = example::table().columns;
    columns.push(Column { name: "s".to_owned(), kind: CqlType::Int, role: Role::Static });
    let csv = Layout::new(&options(&[]), columns);
    assert!(decoded(&csv, "1,,,7").is_ok());
    for (text, column) in [("1,,w,7", "b"), ("1,,,", "b"), (",,,7", "a")] {
        assert!(
            decoded(&csv, text).unwrap_err().starts_with(&format!("{column} belongs")),
            "{text}"
        );
    }
}

#[test]
fn a_header_says_which_columns_there_are() {
    let of = |given: &[(&str, &str)], names: &[&str]| {
        let names: Vec<String> = names.iter().map(|it| (*it).to_owned()).collect();
        let layout = Layout::of_names(&options(given), &example::table(), &names);
        layout.map_err(|error| error.to_string())
    };
    let layout = of(&[], &["b", "context()", "a", "error()"]).unwrap();
    assert_eq!(decoded(&layout, "x,0xab,1,no").unwrap().values.len(), 2);
    let layout = of(&[("SKIPCOLS", "c, V w")], &["a", "b", "c", "V w"]).unwrap();
    assert_eq!(decoded(&layout, "1,x,?,?").unwrap().values.len(), 2);
    let layout = of(&[("SKIPCOLS", "")], &["", "a", "b"]).unwrap();
    assert_eq!(decoded(&layout, "0,1,x").unwrap().values.len(), 2);
    assert_eq!(of(&[], &["A"]).unwrap_err(), "k.t has no column A");
    assert!(of(&[("SIBLINGS", "true")], &["a", "b"]).unwrap_err().contains("context()"));
}

#[test]
fn refused_records_can_be_read_again() {
    let reason = "b: \"no\"\nroom";
    for (given, text) in [
        (&[("SIBLINGS", "true")][..], "1,\"x,y\",,0xab\r\n"),
        (
            &[("FORMAT", "jsonl"), ("SIBLINGS", "true")],
            "{\"a\":1,\"b\":\"x,y\",\"context()\":\"0xab\"}",
        ),
    ] {
        let layout = layout(given);
        let mut file = Vec::new();
        layout.put_error_header(&mut file);
        layout.put_refused(text.as_bytes(), reason, &mut file);
        let file = String::from_utf8(file).unwrap();
        let row = match layout.format {
            FileFormat::Csv => {
                let (names, rows) = file.split_once('\n').unwrap();
                let names: Vec<String> = names.split(',').map(str::to_owned).collect();
                assert_eq!(names.last().unwrap(), "error()");
                let layout = Layout::of_names(&options(given), &example::table(), &names);
                decoded(&layout.unwrap(), rows)
            }
            FileFormat::Jsonl => decoded(&layout, &file),
        };
        let whole = Decoded { was_refused: true, ..decoded(&layout, text).unwrap() };
        assert!(whole.context.is_some());
        assert_eq!(row, Ok(whole));
    }
}

#[test]
fn a_record_with_an_open_quote_does_not_swallow_later_rows() {
    for open in ["1,x,\"y\n2,x,y\n", "1,x,y\\", "\""] {
        let csv = layout(&[]);
        let mut file = Vec::new();
        csv.put_refused(open.as_bytes(), "why", &mut file);
        let Found::Record { len, fields } = csv.scan(&file, false) else { panic!("{open}") };
        assert_eq!(len, file.len());
        assert_eq!(fields[0].bytes, open.trim_end().as_bytes());
        // One field more than an error file's header has, so it cannot be imported as a row.
        assert_eq!(fields.len(), 5);
    }
}

#[test]
fn a_record_with_too_many_fields_or_values_is_refused() {
    let commas = format!("1{}", ",".repeat(2 * FIELDS_MAX));
    assert_eq!(decoded(&layout(&[]), &commas).unwrap_err(), "more than 65536 fields instead of 3");
    let objects = "{},".repeat(VALUES_MAX / 16);
    let nested = format!("{{\"w\": [{objects}{{}}]}}");
    assert_eq!(parse_object(nested.as_bytes()).err(), Some(RecordError::TooManyValues));
    let quoted = format!("{{\"w\": \"\\\"{objects}\"}}");
    assert!(parse_object(quoted.as_bytes()).is_ok(), "the content of a string does not count");
}
