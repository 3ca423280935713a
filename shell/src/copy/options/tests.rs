use super::*;

fn options(way: Direction, given: &[(&str, &str)]) -> Result<Options, OptionError> {
    let given = given.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    Options::new(way, Some(Path::new("f.csv")), given.collect())
}

#[test]
fn an_unknown_option_lists_the_valid_ones() {
    let error = options(Direction::To, &[("TTL", "1")]).unwrap_err().to_string();
    assert!(error.starts_with("COPY TO has no option TTL; valid options are FORMAT, "), "{error}");
    assert!(error.contains("ENDTOKEN") && !error.contains("ERRFILE"), "{error}");
    let error = options(Direction::From, &[("PAGESIZE", "1")]).unwrap_err().to_string();
    assert!(error.contains("ERRFILE") && !error.contains("ENDTOKEN"), "{error}");
}

#[test]
fn every_option_that_is_known_can_be_set() {
    for way in [Direction::To, Direction::From] {
        for name in known(way.word()) {
            let value = match name {
                "FORMAT" => "jsonl",
                "DIALECT" => "Spreadsheet",
                "COLLECTIONS" => "python",
                "VERSIONS" => "Newest",
                "ADD" => "false",
                "SIBLINGS" | "REPLACE" | "RESUME" | "HEADER" | "TRIM" | "PREPAREDSTATEMENTS" => {
                    "True"
                }
                "DELIMITER" => "|",
                "QUOTE" => "'",
                "ESCAPE" => "^",
                "BOOLSTYLE" => "yes, no",
                "ENCODING" => "UTF-8",
                "SPELLING" => "born: dmy",
                "DATETIMEFORMAT" => "%d.%m.%Y",
                "DECIMALSEP" | "THOUSANDSSEP" => ",",
                _ => "7",
            };
            options(way, &[(name, value)]).unwrap_or_else(|error| panic!("{name}: {error}"));
        }
    }
}

#[test]
fn importing_the_error_file_repeats_the_options_that_affect_parsing() {
    let again = |given: &[(&str, &str)]| options(Direction::From, given).unwrap().again(None);
    assert_eq!(again(&[("HEADER", "true"), ("SKIPROWS", "2"), ("ENCODING", "cp1252")]), "");
    assert_eq!(
        again(&[("DELIMITER", ";"), ("FORMAT", "csv"), ("THOUSANDSSEP", "'"), ("TTL", "5")]),
        " AND DELIMITER = ';' AND THOUSANDSSEP = '''' AND TTL = '5'"
    );
    assert_eq!(again(&[("FORMAT", "jsonl")]), " AND FORMAT = 'jsonl'");
}

#[test]
fn invalid_values_list_the_valid_ones() {
    for (name, value, error) in [
        ("HEADER", "maybe", "HEADER must be true or false, not 'maybe'"),
        ("DELIMITER", "||", "DELIMITER must be one ASCII character, not '||'"),
        ("FORMAT", "xml", "FORMAT must be 'csv', 'json' or 'jsonl', not 'xml'"),
        ("MAXREQUESTS", "0", "MAXREQUESTS must be a number from 1 to 4096, not '0'"),
        (
            "ENCODING",
            "klingon",
            "ENCODING must be 'utf8', 'cp1252', 'utf16' or another known encoding, not \
                 'klingon'",
        ),
        ("THOUSANDSSEP", ".", "THOUSANDSSEP must differ from DECIMALSEP"),
        ("DECIMALSEP", "5", "DECIMALSEP must be one separator character, such as ',', not '5'"),
        (
            "DATETIMEFORMAT",
            "%Q",
            "DATETIMEFORMAT must be a format such as '%d.%m.%Y %H:%M%z', not '%Q'",
        ),
        ("DELIMITER", "\"", "DELIMITER must differ from QUOTE and ESCAPE"),
        ("NULL", "a,b", "NULL must not contain DELIMITER, QUOTE, ESCAPE or a line break"),
    ] {
        assert_eq!(options(Direction::From, &[(name, value)]).unwrap_err().to_string(), error);
    }
    let twice = options(Direction::From, &[("TTL", "1"), ("TTL", "2")]).unwrap_err();
    assert_eq!(twice.to_string(), "TTL is given twice");
}

#[test]
fn the_file_name_selects_the_json_format() {
    let of =
        |file: &str| Options::new(Direction::To, Some(Path::new(file)), vec![]).unwrap().format;
    assert_eq!(of("a.jsonl"), FileFormat::Jsonl);
    assert_eq!(of("A.JSONL"), FileFormat::Jsonl);
    assert_eq!(of("a.json.csv"), FileFormat::Csv);
    assert_eq!(of("a.json"), FileFormat::Jsonl);
    assert_eq!(of("a.ndjson.GZ"), FileFormat::Jsonl);
    assert_eq!(of("a.csv.gz"), FileFormat::Csv);
}

#[test]
fn other_json_file_names_select_the_format_by_content() {
    for (file, start, format) in [
        ("a.jsonl", "1,2", FileFormat::Jsonl),
        ("A.JSONL", "{\"k\": 1}", FileFormat::Jsonl),
        ("a.ndjson", "\n{ \"k\": 1}", FileFormat::Jsonl),
        ("a.json", "[\n {\"k\": 1}]", FileFormat::Jsonl),
        ("A.JSONL", "{1},2", FileFormat::Csv),
        ("a.json", "1,2", FileFormat::Csv),
        ("a.json", "[],2", FileFormat::Csv),
        ("a.json.gz", "[\n]\n", FileFormat::Jsonl),
        ("a.json", "[\n  \"a\",", FileFormat::Jsonl),
        ("a.csv", "{\"k\": 1}", FileFormat::Csv),
    ] {
        let mut options = Options::new(Direction::From, None, vec![]).unwrap();
        options.detect_format(Path::new(file), start.as_bytes());
        assert_eq!(options.format, format, "{file} {start}");
    }
}

#[test]
fn the_name_of_a_parquet_file_is_refused_unless_a_format_is_given() {
    let file = Some(Path::new("a.parquet"));
    for way in [Direction::To, Direction::From] {
        assert!(Options::new(way, file, vec![]).unwrap_err().to_string().contains("DuckDB"));
        assert!(Options::new(way, file, vec![("FORMAT".to_owned(), "csv".to_owned())]).is_ok());
    }
}

#[test]
fn standard_output_cannot_be_resumed() {
    let resume = vec![("RESUME".to_owned(), "true".to_owned())];
    let error = Options::new(Direction::To, None, resume).unwrap_err();
    assert_eq!(error, OptionError::Together { why: "RESUME needs a file" });
}
