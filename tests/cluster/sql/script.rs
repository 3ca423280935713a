//! The format of scripts, which list statements and their expected results:
//!
//! ```text
//! SELECT k, v FROM t WHERE k = 1;
//! --> 1 | a                            a row, with its columns in order
//! --@ c                                sets $c to the first column of the first row
//! INSERT INTO t (k) VALUES ('x');
//! --! 2200 Invalid STRING constant     an error: its code and a part of its message
//! SELECT v FROM t;
//! --lww> b                             a row for one kind of table, if the kinds differ
//! --siblings> a
//! ```
//!
//! A statement ends with a semicolon at the end of a line. A statement without a directive must
//! succeed, and its rows are not checked. A merge table must return the same result as a
//! last-write-wins table, unless the statement has a `--merge` directive.

use std::fmt::Write as _;

use anyhow::{Context as _, Result, ensure};
use harness::{Reply, Rows};

/// The kinds of tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Siblings,
    Lww,
    Merge,
}

/// One result for each kind of table.
pub(super) type Answers = [Option<Answer>; Kind::ALL.len()];

/// One statement and its expected result.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Step {
    pub(super) line: usize,
    pub(super) statement: String,
    pub(super) answer: Answer,
    pub(super) remember: Option<String>,
    /// Expected results that are specific to a kind of table.
    of_kind: Answers,
}

/// An expected result: any success, specific rows, or an error code and a part of its message.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Answer {
    pub(super) rows: Option<Vec<String>>,
    pub(super) refusal: Option<(i32, String)>,
}

/// Maximum number of characters of an error message that a script records.
const PHRASE_MAX: usize = 100;

impl Kind {
    pub(super) const ALL: [Self; 3] = [Self::Siblings, Self::Lww, Self::Merge];

    /// Returns the value of the `conflict` option.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Siblings => "siblings",
            Self::Lww => "lww",
            Self::Merge => "merge",
        }
    }
}

impl Step {
    /// Returns the expected result for a kind of table.
    pub(super) fn answer_of(&self, kind: Kind) -> &Answer {
        match &self.of_kind[kind as usize] {
            Some(answer) => answer,
            None if kind == Kind::Merge => self.answer_of(Kind::Lww),
            None => &self.answer,
        }
    }
}

impl Answer {
    /// Converts a reply to an expected result.
    pub(super) fn of(reply: &Reply) -> Result<Self> {
        Ok(match reply {
            Reply::Refused(refusal) => {
                let line = refusal.message.lines().next().unwrap_or_default();
                let phrase =
                    line.char_indices().nth(PHRASE_MAX).map_or(line, |(at, _)| &line[..at]);
                Self { refusal: Some((refusal.code, phrase.trim().to_owned())), ..Self::default() }
            }
            Reply::Rows(rows) => Self { rows: Some(lines(rows)?), ..Self::default() },
            _ => Self::default(),
        })
    }

    /// Checks a reply.
    pub(super) fn check(&self, reply: &Reply) -> Result<()> {
        let is_it = match (reply, &self.refusal) {
            (Reply::Refused(refusal), Some((code, text))) => {
                refusal.code == *code && refusal.message.contains(text)
            }
            (Reply::Refused(_), None) | (_, Some(_)) => false,
            (Reply::Rows(rows), None) => match &self.rows {
                Some(wanted) => lines(rows)? == *wanted,
                None => true,
            },
            (_, None) => self.rows.is_none(),
        };
        ensure!(is_it, "wanted {self:?}, got {:?}", Self::of(reply)?);
        Ok(())
    }

    /// Writes the directives for this result. `kind` is empty if it applies to all kinds.
    fn write(&self, kind: &str, out: &mut String) {
        if let Some((code, text)) = &self.refusal {
            let _ = writeln!(out, "--{kind}! {code:04x} {text}");
        }
        let Some(rows) = &self.rows else { return };
        if rows.is_empty() {
            let _ = writeln!(out, "--{kind}>");
        }
        for row in rows {
            let _ = writeln!(out, "--{kind}> {row}");
        }
    }
}

/// Formats each row as one line without trailing spaces. An empty line becomes two quotes.
fn lines(rows: &Rows) -> Result<Vec<String>> {
    let line = |row: String| match row.replace('\n', "\\n").trim_end() {
        "" => "''".to_owned(),
        line => line.to_owned(),
    };
    Ok(rows.shown()?.into_iter().map(line).collect())
}

/// The steps of a script.
pub(super) fn read(script: &str) -> Result<Vec<Step>> {
    let mut steps: Vec<Step> = Vec::new();
    let mut open = String::new();
    for (at, line) in script.lines().enumerate() {
        if let Some(mark) = line.strip_prefix("--") {
            ensure!(open.is_empty(), "line {}: directive inside a statement", at + 1);
            read_mark(mark, steps.last_mut()).with_context(|| format!("line {}", at + 1))?;
        } else if !line.trim().is_empty() {
            open.push_str(line);
            open.push('\n');
        }
        if open.trim_end().ends_with(';') {
            let statement = std::mem::take(&mut open).trim_end().to_owned();
            steps.push(Step { line: at + 1, statement, ..Step::default() });
        }
    }
    ensure!(open.is_empty(), "the last statement has no semicolon");
    Ok(steps)
}

/// Parses the text after `--`, which is a directive for the previous statement or a comment.
fn read_mark(mark: &str, step: Option<&mut Step>) -> Result<()> {
    let own = |kind: &Kind| mark.strip_prefix(kind.name()).filter(|mark| is_answer(mark));
    let kind = Kind::ALL.into_iter().find(|kind| own(kind).is_some());
    let mark = kind.as_ref().and_then(own).unwrap_or(mark);
    let (sign, text) = mark.split_at_checked(1).unwrap_or_default();
    let text = text.strip_prefix(' ').unwrap_or(text);
    if !is_answer(mark) && sign != "@" {
        return Ok(());
    }
    let step = step.context("no statement precedes this directive")?;
    let answer = match kind {
        Some(kind) => step.of_kind[kind as usize].get_or_insert_default(),
        None => &mut step.answer,
    };
    match sign {
        ">" if text.is_empty() => drop(answer.rows.get_or_insert_default()),
        ">" => answer.rows.get_or_insert_default().push(text.to_owned()),
        "!" => {
            let (code, phrase) = text.split_once(' ').context("a code and a text")?;
            answer.refusal = Some((i32::from_str_radix(code, 16)?, phrase.to_owned()));
        }
        _ => step.remember = Some(text.to_owned()),
    }
    Ok(())
}

fn is_answer(mark: &str) -> bool {
    mark.starts_with(['>', '!'])
}

/// Rewrites a script with new results for each step and kind. Unstable results are omitted.
pub(super) fn with_answers(script: &str, answers: &[Answers]) -> Result<String> {
    let steps = read(script)?;
    let mut out = String::new();
    let mut next = steps.iter().zip(answers).peekable();
    for (at, line) in script.lines().enumerate() {
        let mark = line.strip_prefix("--").unwrap_or_default();
        let is_mark = Kind::ALL
            .iter()
            .any(|kind| is_answer(mark) || mark.strip_prefix(kind.name()).is_some_and(is_answer));
        if !is_mark {
            let _ = writeln!(out, "{line}");
        }
        let Some((_, answers)) = next.next_if(|(step, _)| step.line == at + 1) else { continue };
        let [Some(siblings), Some(lww), Some(merge)] = answers else { continue };
        if siblings == lww {
            lww.write("", &mut out);
        } else {
            siblings.write(Kind::Siblings.name(), &mut out);
            lww.write(Kind::Lww.name(), &mut out);
        }
        if merge != lww {
            merge.write(Kind::Merge.name(), &mut out);
        }
    }
    Ok(out)
}
