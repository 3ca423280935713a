//! `starling backup --list` and `--delete`: shows the parts that the nodes have found or deleted.

use api::{FilesRequest, FoundPart, FoundParts, StoredPart};
use chrono::DateTime;
use shell::Exit;
use shell::common::print::Table;
use shell::common::screen::note;

use super::super::http::Answer;
use super::super::{AdminArgs, ended};
use super::LIMIT;

/// Sends the request to `path` and prints the parts. Fails if any node has failed.
pub(super) fn show(admin: &AdminArgs, path: &str, request: &FilesRequest) -> Exit {
    let answer = Answer::post_within(admin, path, request, LIMIT);
    let (found, raw): (FoundParts, _) = match answer.and_then(Answer::read_as) {
        Ok(read) => read,
        Err(error) => return ended(Err(error)),
    };
    let exit = ended(Ok(if admin.json { raw } else { layout(&found) }));
    for failure in &found.failures {
        note(&format!("not included: {failure}"));
    }
    if found.failures.is_empty() { exit } else { Exit::Failed }
}

/// Formats the time of a backup in UTC.
pub(super) fn time_text(taken_us: i64) -> Option<String> {
    Some(DateTime::from_timestamp_micros(taken_us)?.format("%Y-%m-%d %H:%M:%S").to_string())
}

fn layout(found: &FoundParts) -> String {
    let mut table = Table::new(["backup", "node", "bytes", "taken (UTC)"]);
    for FoundPart { node, part: StoredPart { backup, bytes, taken_us, .. } } in &found.parts {
        let taken = taken_us.and_then(time_text);
        table.line([backup, node, &bytes.to_string(), taken.as_deref().unwrap_or("unfinished")]);
    }
    table.align_right(2);
    table.text()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_part_is_listed_with_its_time() {
        let answer = r#"{"failures": [], "parts": [
            {"backup": "/b", "node": "a:7000", "bytes": 12, "taken_us": 86400000000,
             "host": "h", "directory_id": "d"},
            {"backup": "/b", "node": "b:7000", "bytes": 3, "taken_us": null,
             "host": "h", "directory_id": "d"}]}"#;
        let expected = concat!(
            " backup | node   | bytes | taken (UTC)\n",
            "--------+--------+-------+---------------------\n",
            " /b     | a:7000 |    12 | 1970-01-02 00:00:00\n",
            " /b     | b:7000 |     3 | unfinished\n",
        );
        assert_eq!(layout(&serde_json::from_str::<FoundParts>(answer).unwrap()), expected);
    }
}
