use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;
use crate::common::table::example;
use crate::copy::dialect::Dialect;
use crate::copy::form::Direction;

/// Reads records of a number and a text. Returns the texts and the remarks, or the error.
async fn read(file: &str, is_pipe: bool) -> Result<(Vec<String>, String), String> {
    read_with_null(file, is_pipe, None).await
}

/// Like [`read`], with a value for the NULL option. A null is returned as an empty text.
async fn read_with_null(
    file: &str,
    is_pipe: bool,
    null: Option<&str>,
) -> Result<(Vec<String>, String), String> {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("t.csv");
    std::fs::write(&path, file).unwrap();
    let table = example::of(&[("k".to_owned(), "int"), ("v".to_owned(), "text")]);
    let tab = file.starts_with("1\t").then(|| ("DELIMITER".to_owned(), "\t".to_owned()));
    let null = null.map(|marker| ("NULL".to_owned(), marker.to_owned()));
    let given = tab.into_iter().chain(null).collect();
    let options = Options::new(Direction::From, None, given).unwrap();
    let plain = Layout::new(&options, table.columns);
    let mut input = Input::of_file(&path).unwrap();
    let mut layout = plain.clone();
    let mut detector = Detector::new(&plain, &options);
    let (mut texts, mut remarks) = (Vec::new(), String::new());
    loop {
        let detected = match (is_pipe, texts.is_empty()) {
            (true, _) => detector.of_next(&mut input).await,
            (false, true) => Detector::new(&plain, &options).of_file(&mut input).await,
            (false, false) => Ok(None),
        };
        if let Some(detected) = detected.map_err(|error| error.to_string())? {
            layout = plain.styled(detected.style);
            remarks.extend(detected.remark);
        }
        let Some(record) = input.next(&layout).await.unwrap() else { return Ok((texts, remarks)) };
        let text = match layout.decode(&record.text, record.fields) {
            Ok(row) => String::from_utf8(row.values[1].clone().unwrap_or_default().into()).unwrap(),
            Err(error) => format!("error: {error}"),
        };
        texts.push(text);
    }
}

#[tokio::test]
async fn a_file_that_only_one_reading_fits_is_read_that_way() {
    for (file, texts, remark) in [
        (
            "1,\\\\server\\share\r\n2,\"D:\\a, b\\\"\r\n",
            ["\\\\server\\share", "D:\\a, b\\"],
            "rfc4180",
        ),
        ("1,a\\\\b\n2,\"say \"\"hi\"\"\"\n", ["a\\\\b", "say \"hi\""], "rfc4180"),
        ("1,C:\\dir\\\n2,x\n", ["C:\\dir\\", "x"], "rfc4180"),
        ("1,a\\\\nb\\\\\\\\c\r\n2,say \\\"hi\\\"\r\n", ["a\nb\\c", "say \"hi\""], "cqlsh"),
        ("1,\\\\server\\share\n2,\"a,\\\"b\\\\\"\n", ["\\\\server\\share", "a,\"b\\"], "dsbulk"),
        ("1,\"say \\\"hi\\\"\"\r\n2,x\r\n", ["say \"hi\"", "x"], ""),
        ("1,say \\\"hi\\\"\r\n2,x\r\n", ["say \"hi\"", "x"], ""),
        ("1,C:\\temp\n2,5\" disk\n", ["C:\\temp", "5\" disk"], ""),
        ("1,a\\,b\n2,C:\\temp\n", ["a,b", "C:\\temp"], ""),
        ("1\n2,\"a\\\"b\"\n", ["error: 1 field instead of 2", "a\"b"], ""),
    ] {
        let (read, remarks) = read(file, false).await.unwrap();
        assert_eq!(read, texts, "{file:?}");
        assert!(
            remarks.contains(remark) && remarks.is_empty() == remark.is_empty(),
            "{file:?}: {remarks}"
        );
    }
}

#[tokio::test]
async fn an_export_is_recognized() {
    let file = "1,x\n2,\"\\\\\\\\a\"\n3,\"a\\\\n\\, b\"\n4,\"\\=1\"\n5,\"\\\\N\"\n6,\"k\"\n";
    for is_pipe in [false, true] {
        let (texts, remarks) = read(file, is_pipe).await.unwrap();
        assert_eq!(texts, ["x", "\\\\a", "a\\n, b", "=1", "\\N", "k"]);
        assert_eq!(remarks, "");
    }
}

#[tokio::test]
async fn any_other_ambiguous_file_is_refused_with_its_possible_dialects() {
    for (file, possible, impossible) in [
        ("1,x\r\n2,a\\\\nb\r\n", ["'rfc4180'", "'cqlsh'"], "'spreadsheet'"),
        ("1,x\n2,\\\\server\n", ["'rfc4180'", "'starling'"], "'postgresql'"),
        ("1,x\n2,\"\\\\server, b\"\n", ["'rfc4180'", "'starling'"], "'postgresql'"),
        ("1,\"x\"\n2,\"\\\\server\"\n", ["'rfc4180'", "'starling'"], "'postgresql'"),
        ("1,x\n2,\\N\n", ["'postgresql'", "NULL = '\\N'"], "'starling'"),
        ("1\tx\n2\ta\\nb\n", ["'rfc4180'", "'postgresql'"], "'starling'"),
        ("1\tx\n2\t5\" a\\\\b\n", ["'mysql'", "'postgresql'"], "'starling'"),
        ("1\tx\n2\ta\\\nb\n", ["'rfc4180'", "'mysql'"], "'postgresql'"),
        ("1,\"x\"\n2,\"a\\\nb\"\n", ["'rfc4180'", "'mysql'"], "'postgresql'"),
        ("1,C:\\a\n2,\"b,\\\\\"\n", ["'rfc4180'", "'dsbulk'"], "'starling'"),
    ] {
        for is_pipe in [false, true] {
            let error = read(file, is_pipe).await.unwrap_err();
            assert!(possible.iter().all(|name| error.contains(name)), "{error}");
            assert!(error.contains("line 2") && !error.contains(impossible), "{error}");
        }
    }
}

#[tokio::test]
async fn the_given_null_marker_is_not_ambiguous() {
    for is_pipe in [false, true] {
        for (file, wanted) in [
            ("\"1\",\\N\n2,\"b\"\n", ["", "b"]),
            ("1,\"a\"\r\n\"2\",\\N\r\n", ["a", ""]),
            ("1\t\"a\"\n\"2\"\t\\N\n", ["a", ""]),
            ("\"1\",\\N\r2,\"b,c\"\r", ["", "b,c"]),
        ] {
            let (texts, remarks) = read_with_null(file, is_pipe, Some("\\N")).await.unwrap();
            assert_eq!(texts, wanted, "{file:?}");
            assert_eq!(remarks, "", "{file:?}");
        }
        let file = "\"1\",\\N\n2,a\\\\b\n";
        let error = read_with_null(file, is_pipe, Some("\\N")).await.unwrap_err();
        assert!(error.contains("line 2") && error.contains("'rfc4180'"), "{error}");
    }
}

#[tokio::test]
async fn a_pipe_stops_when_a_later_record_disproves_the_dialect() {
    let error = read("1,\"a\\\\b\"\n2,C:\\a\n", true).await.unwrap_err();
    assert!(error.contains("line 1") && error.contains("'rfc4180'"), "{error}");
}

/// Writes a field as the program of a dialect does.
fn written(style: Style, text: &str) -> String {
    let escaped = |text: &str| text.replace('\\', "\\\\").replace('"', "\\\"");
    let has_ends = text.contains([',', '\n']);
    match style {
        Style::Starling => {
            let mut out = Vec::new();
            Dialect::default().put(Some(text), true, &mut out);
            String::from_utf8(out).unwrap()
        }
        Style::Cqlsh => {
            let field = escaped(&text.replace('\\', "\\\\").replace('\n', "\\n"));
            if field.contains(',') { format!("\"{field}\"") } else { field }
        }
        Style::Dsbulk if has_ends || text.starts_with('"') => format!("\"{}\"", escaped(text)),
        Style::Rfc4180 if has_ends || text.contains('"') => {
            format!("\"{}\"", text.replace('"', "\"\""))
        }
        _ => text.to_owned(),
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 2_000,
        rng_seed: RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    /// Python and cqlsh end their lines with CRLF, and pandas and Starling with LF.
    #[test]
    fn a_file_is_read_right_or_refused_with_its_dialect(
        (style, end) in prop::sample::select(vec![
            (Style::Starling, "\n"),
            (Style::Rfc4180, "\n"),
            (Style::Rfc4180, "\r\n"),
            (Style::Cqlsh, "\r\n"),
            (Style::Dsbulk, "\n"),
        ]),
        texts in prop::collection::vec("[an=N,\"\\\\\n]{1,5}", 1..4),
        is_pipe: bool,
    ) {
        // DSBulk's bare `\"` is the one form that is taken for cqlsh's.
        prop_assume!(style != Style::Dsbulk || !texts.iter().any(|text| text.contains("\\\"")));
        // A file of such texts is byte for byte an export.
        prop_assume!(style == Style::Starling || !texts.iter().any(|text| text.contains("\\=")));
        let line = |text: &String| ["1,", &written(style, text), end].concat();
        let file: String = texts.iter().map(line).collect();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let is_named = |said: &str| said.contains(&style.advice()) || said.contains("the \\N in");
        match runtime.block_on(read(&file, is_pipe)) {
            // Other programs write the same bytes only for texts with such backslashes.
            Ok((read, _)) => {
                let is_mimic =
                    |text: &String| ["\\,", "\\\n", "\""].iter().any(|it| text.contains(it));
                let may_be_export = style != Style::Starling && texts.iter().any(is_mimic);
                let as_export: Vec<_> =
                    read.iter().map(|it| written(Style::Starling, it)).collect();
                let is_export = texts.iter().map(|it| written(style, it)).eq(as_export);
                let is_excused = may_be_export && is_export;
                prop_assert!(read == texts || is_excused, "{:?}: {:?}", file, read);
            }
            Err(error) => {
                prop_assert!(style != Style::Starling && is_named(&error), "{:?}: {}", file, error);
            }
        }
    }
}
