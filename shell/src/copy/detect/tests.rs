use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;
use crate::common::table::example;
use crate::copy::dialect::Dialect;
use crate::copy::form::Direction;
use crate::copy::options::Options;

/// Reads records of a number and a text. Returns the texts and the remarks, or the error.
async fn read(file: &str, is_pipe: bool) -> Result<(Vec<String>, String), String> {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("t.csv");
    std::fs::write(&path, file).unwrap();
    let table = example::of(&[("k".to_owned(), "int"), ("v".to_owned(), "text")]);
    let plain = Layout::new(&Options::new(Direction::From, None, vec![]).unwrap(), table.columns);
    let mut input = Input::of_file(&path).unwrap();
    let (mut layout, mut detector) = (plain.clone(), Detector::new(&plain));
    let (mut texts, mut remarks) = (Vec::new(), String::new());
    loop {
        let detected = match (is_pipe, texts.is_empty()) {
            (true, _) => detector.of_next(&mut input).await,
            (false, true) => of_file(&mut input, &plain).await,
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
async fn a_possible_export_is_read_as_one_with_a_warning() {
    for is_pipe in [false, true] {
        let (texts, remarks) = read("1,x\n2,a\\\\nb\\\\\\\\c\n", is_pipe).await.unwrap();
        assert_eq!(texts, ["x", "a\\nb\\\\c"]);
        for part in ["warning", "line 2", "DIALECT = 'cqlsh'", "DIALECT = 'rfc4180'"] {
            assert!(remarks.contains(part), "{remarks}");
        }
    }
}

#[tokio::test]
async fn any_other_ambiguous_file_is_refused_with_its_possible_dialects() {
    for (file, possible, impossible) in [
        ("1,x\r\n2,a\\\\nb\r\n", ["'rfc4180'", "'cqlsh'"], "'spreadsheet'"),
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
async fn a_pipe_stops_when_a_later_record_disproves_the_dialect() {
    let error = read("1,a\\\\b\n2,C:\\a\n", true).await.unwrap_err();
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
    fn no_file_is_misread_without_naming_its_dialect(
        (style, end) in prop::sample::select(vec![
            (Style::Starling, "\n"),
            (Style::Rfc4180, "\n"),
            (Style::Rfc4180, "\r\n"),
            (Style::Cqlsh, "\r\n"),
            (Style::Dsbulk, "\n"),
        ]),
        texts in prop::collection::vec("[an,\"\\\\\n]{1,5}", 1..4),
        is_pipe: bool,
    ) {
        // DSBulk's bare `\"` is the one form that is taken for cqlsh's.
        prop_assume!(style != Style::Dsbulk || !texts.iter().any(|text| text.contains("\\\"")));
        let line = |text: &String| ["1,", &written(style, text), end].concat();
        let file: String = texts.iter().map(line).collect();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let is_named = |said: &str| said.contains(&style.advice());
        match runtime.block_on(read(&file, is_pipe)) {
            Ok((read, _)) if read == texts => {}
            Ok((read, remarks)) => {
                let may_be_export = style != Style::Starling && (end == "\n" || is_pipe);
                prop_assert!(may_be_export && is_named(&remarks), "{:?}: {:?}", file, read);
            }
            Err(error) => {
                prop_assert!(style != Style::Starling && is_named(&error), "{:?}: {}", file, error);
            }
        }
    }
}
