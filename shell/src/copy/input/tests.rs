use std::fs;
use std::io::Write as _;

use flate2::Compression;
use flate2::write::GzEncoder;

use super::*;
use crate::common::table::example;
use crate::copy::form::Direction;
use crate::copy::options::Options;

fn layout() -> Layout {
    Layout::new(&Options::new(Direction::From, None, vec![]).unwrap(), example::table().columns)
}

/// Compresses each part as a member of its own.
fn gzip<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> Vec<u8> {
    let member = |part| {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(part).unwrap();
        encoder.finish().unwrap()
    };
    parts.into_iter().flat_map(member).collect()
}

async fn all(input: &mut Input) -> Vec<(String, FilePosition)> {
    let mut records = Vec::new();
    while let Some(record) = input.next(&layout()).await.unwrap() {
        records.push((String::from_utf8(record.text).unwrap(), record.end));
    }
    records
}

#[tokio::test]
async fn records_know_their_end_offset_and_can_be_resumed_from() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("t.csv");
    fs::write(&path, "a,b\n\n1,\"x\ny\"\r\n2,z").unwrap();
    let mut input = Input::of_file(&path).unwrap();
    assert_eq!(input.len(), Some(17));
    input.peek(&layout()).await.unwrap();
    input.skip("a,b\n".len());
    let records = all(&mut input).await;
    let spot = |rows, bytes, lines| FilePosition { rows, bytes, lines };
    assert_eq!(
        records,
        [("1,\"x\ny\"\r\n".to_owned(), spot(1, 14, 4)), ("2,z".to_owned(), spot(2, 17, 4))]
    );
    input.go_to(spot(1, 14, 4)).unwrap();
    assert_eq!(all(&mut input).await, records[1..]);
}

#[tokio::test]
async fn records_longer_than_a_chunk_are_whole() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("t.csv");
    let long = format!("1,\"{}\n\"\n", "x".repeat(3 * CHUNK));
    fs::write(&path, format!("{long}{long}")).unwrap();
    let mut input = Input::of_file(&path).unwrap();
    let records: Vec<_> = all(&mut input).await.into_iter().map(|(text, _)| text).collect();
    assert!(records == [long.clone(), long]);
}

#[tokio::test]
async fn an_unclosed_quote_is_reported_with_its_line() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("t.csv");
    fs::write(&path, format!("1,x\n2,\"{}", "y\n".repeat(RECORD_BYTES_MAX))).unwrap();
    let mut input = Input::of_file(&path).unwrap();
    input.next(&layout()).await.unwrap();
    let error = input.next(&layout()).await.unwrap_err().to_string();
    assert!(error.contains("the record that begins in line 2 is longer than"), "{error}");
}

#[tokio::test]
async fn encoded_and_compressed_files_are_resumed_at_any_record() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("t.csv");
    let text = "\u{feff}1,ü\r2,\"é\ry\"\r3,x";
    let utf8 = text.as_bytes();
    let utf16 = text.encode_utf16().flat_map(u16::to_be_bytes);
    let utf16: Vec<u8> = utf16.collect();
    for bytes in [utf8.to_vec(), gzip([utf8]), gzip(utf8.chunks(2)), gzip([&*utf16]), utf16] {
        fs::write(&path, bytes).unwrap();
        let mut input = Input::of_file(&path).unwrap();
        input.begin(None).await.unwrap();
        let start = input.spot();
        let end = input.verify().await.unwrap();
        assert!(input.contains(b'x').await.unwrap() && !input.contains(0).await.unwrap());
        let records = all(&mut input).await;
        assert_eq!(end, Some(records[2].1.bytes));
        input.go_to(start).unwrap();
        assert_eq!(all(&mut input).await, records);
        assert_eq!(
            records.iter().map(|(text, _)| &**text).collect::<Vec<_>>(),
            ["1,ü\r", "2,\"é\ry\"\r", "3,x"]
        );
        assert_eq!(records[1].1.lines, 3);
        for (place, (_, end)) in records.iter().enumerate() {
            input.go_to(*end).unwrap();
            assert_eq!(all(&mut input).await, records[place + 1..]);
        }
    }
}

#[tokio::test]
async fn a_damaged_file_is_refused_before_its_first_row() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("t");
    let lines = "1,a\n".repeat(CHUNK).into_bytes();
    let whole = gzip([&*lines]);
    for (bytes, cause) in [
        ([&lines, &b"2,\xe9\n"[..]].concat(), "line 262145 is not valid UTF-8"),
        (whole[..whole.len() - 1].to_vec(), "gzip data is truncated"),
        (whole[..whole.len() / 2].to_vec(), "gzip data is truncated"),
        ([&whole, &whole[..5]].concat(), "gzip data is truncated"),
        (b"[\n{\"a\": [1]},\n".to_vec(), "does not end with the ] of its JSON array"),
        (b"PAR1\x15\x04".to_vec(), "with DuckDB"),
    ] {
        fs::write(&path, bytes).unwrap();
        let mut input = Input::of_file(&path).unwrap();
        let checked = async {
            input.begin(None).await?;
            input.expect_json();
            input.verify().await
        };
        let error = checked.await.unwrap_err().to_string();
        assert!(error.contains(cause), "{cause}: {error}");
    }
}
