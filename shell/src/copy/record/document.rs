//! Finds the objects of a JSON file, one at a time: JSON Lines, indented objects, or an array.
//!
//! The brackets and commas between objects are skipped like blank lines. The scan therefore has no
//! state, and an import can resume after any object.
//!
//! A broken object ends with its closing brace if that is in its first line, and otherwise with its
//! indentation. The objects after it are still read.

use serde::de::IgnoredAny;

use super::Found;

/// Scans the first record.
pub(super) fn scan(bytes: &[u8], is_end: bool) -> Found {
    let start = bytes.iter().position(|byte| !byte.is_ascii_whitespace() && !is_separator(*byte));
    let blank = match start {
        None if is_end => bytes.len(),
        // An object keeps its indentation.
        Some(start) if bytes[start] == b'{' => after_last(&bytes[..start], |it| !is_space(it)),
        Some(start) => after_last(&bytes[..start], is_line_end),
        // A last CR may be half of a CRLF.
        None => after_last(bytes.strip_suffix(b"\r").unwrap_or(bytes), is_line_end),
    };
    if blank > 0 {
        return Found::Blank { len: blank };
    }
    let len = start.and_then(|start| match bytes[start] {
        b'{' => object_len(bytes, start, is_end),
        _ => line_len(bytes, is_end),
    });
    len.map_or(Found::Incomplete, |len| Found::Record { len, fields: Vec::new() })
}

/// Returns the length of a record whose object begins at `start`, or `None` if it is incomplete.
fn object_len(bytes: &[u8], start: usize, is_end: bool) -> Option<usize> {
    // The parser would take a number that the buffer cuts off for a broken one.
    let whole = &bytes[..after_last(bytes, |byte| !b"+-.eE".contains(&byte))];
    let mut values = serde_json::Deserializer::from_slice(whole).into_iter::<IgnoredAny>();
    let end = match values.next()? {
        Ok(IgnoredAny) => Some(values.byte_offset()),
        Err(error) if error.is_eof() && !is_end => return None,
        Err(_) => closing_brace(bytes),
    };
    if let Some(end) = end {
        // Other text after the object means that a stray quote or brace has ended it early.
        match bytes[end..].iter().find(|byte| !is_space(**byte) && **byte != b',') {
            None => return is_end.then_some(end),
            Some(b'{' | b']' | b'\n' | b'\r') => return Some(end),
            Some(_) => {}
        }
    }
    block_len(bytes, start, is_end)
}

/// Returns the position after the brace that closes the first one, if that is in the first line.
fn closing_brace(bytes: &[u8]) -> Option<usize> {
    let mut depth = 0_usize;
    let mut is_quoted = false;
    let mut bytes = bytes.iter().take_while(|byte| !is_line_end(**byte)).enumerate();
    while let Some((place, byte)) = bytes.next() {
        match (byte, is_quoted) {
            (b'"', _) => is_quoted = !is_quoted,
            (b'\\', true) => {
                bytes.next();
            }
            (b'{', false) => depth += 1,
            (b'}', false) if depth == 1 => return Some(place + 1),
            (b'}', false) => depth -= 1,
            _ => {}
        }
    }
    None
}

/// Returns the length of the first line, of the following ones that are indented further, and of a
/// closing brace after them.
fn block_len(bytes: &[u8], indentation: usize, is_end: bool) -> Option<usize> {
    let mut len = line_len(bytes, is_end)?;
    loop {
        let rest = &bytes[len..];
        let Some(depth) = rest.iter().position(|byte| !is_space(*byte)) else {
            return is_end.then_some(len);
        };
        if depth <= indentation && !is_line_end(rest[depth]) {
            return Some(if rest[depth] == b'}' { len + depth + 1 } else { len });
        }
        len += line_len(rest, is_end)?;
    }
}

/// Returns the length of the first line with its LF, CR or CRLF, or `None` if it is incomplete.
fn line_len(bytes: &[u8], is_end: bool) -> Option<usize> {
    let place = bytes.iter().position(|byte| is_line_end(*byte)).unwrap_or(bytes.len());
    match bytes[place..] {
        [] | [b'\r'] => is_end.then_some(bytes.len()),
        [b'\r', b'\n', ..] => Some(place + 2),
        _ => Some(place + 1),
    }
}

fn after_last(bytes: &[u8], test: fn(u8) -> bool) -> usize {
    bytes.iter().rposition(|byte| test(*byte)).map_or(0, |place| place + 1)
}

fn is_separator(byte: u8) -> bool {
    matches!(byte, b'[' | b',' | b']')
}

fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t')
}

fn is_line_end(byte: u8) -> bool {
    matches!(byte, b'\n' | b'\r')
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the records of a text that arrives in two parts.
    fn records_at(text: &str, cut: usize) -> Vec<&str> {
        let mut records = Vec::new();
        let mut at = 0;
        for (end, is_end) in [(cut, false), (text.len(), true)] {
            loop {
                match scan(&text.as_bytes()[at..end], is_end) {
                    Found::Blank { len } => at += len,
                    Found::Record { len, .. } => {
                        records.push(text[at..at + len].trim());
                        at += len;
                    }
                    Found::Incomplete => break,
                }
            }
        }
        assert_eq!(at, text.len(), "{text:?} was not read to its end");
        records
    }

    /// Checks the records of a text, with any line ending and wherever a chunk ends.
    fn check(text: &str, wanted: &[&str]) {
        for line_end in ["\n", "\r\n", "\r"] {
            let spelled = |text: &str| text.replace('\'', "\"").replace('\n', line_end);
            let wanted: Vec<String> = wanted.iter().map(|record| spelled(record)).collect();
            let text = spelled(text);
            for cut in 0..=text.len() {
                assert_eq!(records_at(&text, cut), wanted, "{text:?} cut at {cut}");
            }
        }
    }

    #[test]
    fn lines_arrays_and_indented_objects_have_the_same_records() {
        let [one, two] = ["{'a': '}\\'{', 'b': [{'c': null}]}", "{\n'a': {\n'b': -1.5e+3\n}\n}"];
        for form in ["A\nB\n", "\nA  \n\n B", "AB", "[A,B]", "[\n  A,\n  B\n]\n", "[A]\n[B]\n"] {
            check(&form.replace('A', one).replace('B', two), &[one, two]);
        }
        check(" [ ]\n", &[]);
    }

    #[test]
    fn a_broken_line_costs_only_itself() {
        let good = "{'a': 1}";
        for broken in [
            "{'a': 'x",
            "{'a':",
            "{'a': [",
            "{'a': 1,",
            "{'a': NaN}",
            "{'a': 'x'}', 'b': {'a': 2}}",
            "{'a': {'b': 1}}, 'c': 2}",
            "[1, 2]",
            "\\.",
        ] {
            check(&format!("{broken}\n{good}\n{good}\n{broken}"), &[broken, good, good, broken]);
        }
    }

    #[test]
    fn a_broken_element_of_an_array_costs_only_itself() {
        let good = "{'a': 1}";
        let nan = "{'a': NaN, 'b': [{'a': '}'}]}";
        check(&format!("[{nan}, {good}]"), &[nan, good]);
        let indented = "{\n    'a': 'x,\n\n    'b': [\n      {'a': 2}\n    ]\n  }";
        check(&format!("[\n  {indented},\n  {good}\n]\n"), &[indented, good]);
    }
}
