//! Interactive paging: the page size, and when to prompt for the next page.

use std::fmt;
use std::io;
use std::num::NonZeroU32;

use crate::common::print::{Page, Printer};
use crate::common::screen::note;

/// The paging settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct PageSize {
    pub(super) rows: NonZeroU32,
    /// Whether to prompt the user before the next page.
    pub(super) asks: bool,
}

impl PageSize {
    /// Non-interactive paging.
    pub(super) const UNASKED: Self =
        Self { rows: NonZeroU32::new(1_000).expect("it is not 0"), asks: false };
    /// Interactive paging, with cqlsh's page size.
    pub(super) const ASKED: Self =
        Self { rows: NonZeroU32::new(100).expect("it is not 0"), asks: true };
}

/// Prompts the user after a page.
pub(crate) trait Pause: fmt::Debug {
    /// Waits for the user's choice.
    fn turn(&mut self) -> io::Result<Turn>;
}

/// The user's choice after a page.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Turn {
    /// The next page.
    Next,
    /// Skip to the next row that contains this text.
    Find(String),
    /// Stop.
    Stop,
}

/// The user's position in a paged result.
#[derive(Debug, Default)]
pub(super) struct Reader {
    /// The row count at the last prompt.
    asked: u64,
    /// The search text, until a row matches it.
    sought: Option<String>,
}

impl Reader {
    /// Formats the next page. During a search, skips the rows before the first match.
    pub(super) fn page(&mut self, mut page: Page, printer: &mut Printer) -> String {
        if let Some(sought) = &self.sought {
            let found = page.lines.iter().position(|line| line.contains(sought));
            let passed = found.unwrap_or(page.lines.len());
            page.lines.drain(..passed);
            printer.pass(passed as u64);
            if found.is_some() {
                self.sought = None;
            }
        }
        printer.page(&page)
    }

    /// Returns whether to fetch more rows after `rows`. Pages can be short or empty, so the user is
    /// prompted only after a full page of rows has arrived since the last prompt.
    pub(super) fn wants_more(
        &mut self,
        pause: &mut Option<Box<dyn Pause>>,
        size: PageSize,
        rows: u64,
    ) -> io::Result<bool> {
        let is_due = rows - self.asked >= u64::from(size.rows.get());
        let Some(pause) = pause.as_mut().filter(|_| size.asks && is_due) else { return Ok(true) };
        if self.sought.is_some() {
            return Ok(true);
        }
        self.asked = rows;
        match pause.turn()? {
            Turn::Next => {}
            Turn::Find(text) => self.sought = Some(text),
            Turn::Stop => return Ok(false),
        }
        Ok(true)
    }

    /// Reports an unsuccessful search at the end of a result.
    pub(super) fn end(self) {
        if let Some(sought) = self.sought {
            note(&format!("no further row contains {sought:?}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::print::{Cell, DisplayOptions, Format, Line};
    use types::Value;

    /// Returns these choices, and then always `Turn::Next`.
    #[derive(Debug, Default)]
    struct Answers(Vec<Turn>);

    impl Pause for Answers {
        fn turn(&mut self) -> io::Result<Turn> {
            Ok(self.0.pop().unwrap_or(Turn::Next))
        }
    }

    #[test]
    fn the_user_is_prompted_once_per_page_of_rows() {
        let mut pause: Option<Box<dyn Pause>> = Some(Box::new(Answers::default()));
        let size = PageSize { rows: 4.try_into().unwrap(), asks: true };
        let mut reader = Reader::default();
        // Pages of 1, 0, 3, 0 and 4 rows, each with the row count at the last prompt.
        for (rows, expected) in [(1, 0), (1, 0), (4, 4), (4, 4), (8, 8)] {
            assert!(reader.wants_more(&mut pause, size, rows).unwrap());
            assert_eq!(reader.asked, expected, "after {rows} rows");
        }
    }

    #[test]
    fn a_search_passes_over_rows_until_one_has_the_text() {
        let page = |values: [&str; 2]| {
            let line = |value: &str| Line {
                cells: vec![Cell::Value(Value::Text(value.to_owned()))],
                sibling: None,
            };
            Page { columns: vec![], lines: values.map(line).into() }
        };
        let answers = Answers(vec![Turn::Stop, Turn::Find("milk".to_owned())]);
        let mut pause: Option<Box<dyn Pause>> = Some(Box::new(answers));
        let size = PageSize { rows: 2.try_into().unwrap(), asks: true };
        let (mut reader, mut printer) =
            (Reader::default(), Printer::new(Format::Csv, DisplayOptions::PLAIN));
        let mut shown = String::new();
        for values in [["tea", "milk"], ["rice", "corn"], ["oats", "Milk"], ["salt", "tea"]] {
            shown += &reader.page(page(values), &mut printer);
            if !reader.wants_more(&mut pause, size, printer.rows()).unwrap() {
                break;
            }
        }
        assert_eq!(shown, "\ntea\nmilk\nMilk\n", "the user stops after the match");
        assert_eq!(printer.rows(), 6);
    }
}
