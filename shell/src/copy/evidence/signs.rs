//! A quick search of raw text for values that may have two readings.
//!
//! Each test looks at a window of bytes without a branch, so that the compiler vectorizes it. A
//! false alarm costs one more pass over the file. A missed value has no convention, so its row goes
//! to the error file.
#![expect(clippy::needless_bitwise_bool, reason = "a branch would prevent vectorization")]

use crate::copy::CopyError;
use crate::copy::input::Input;
use crate::copy::record::Layout;
use crate::copy::spelling::Convention;

const WINDOW: usize = 9;
/// Stands for the text before and after the input.
const MARGIN: [u8; WINDOW] = [b'\n'; WINDOW];

type Window = [u8; WINDOW];

/// What to search for, given the types of the columns and the options.
#[derive(Debug, Default)]
pub(super) struct Signs {
    dates: bool,
    numbers: Option<Numbers>,
    blobs: bool,
}

#[derive(Debug, Clone, Copy)]
enum Numbers {
    /// Commas are delimiters, so a number with a comma ends at this quote.
    Quoted(u8),
    Bare {
        is_point_decimal: bool,
    },
}

impl Signs {
    pub(super) fn new(layout: &Layout) -> Self {
        let mut signs = Self::default();
        for (place, column) in layout.columns.iter().enumerate() {
            let reader = layout.reader(place);
            match Convention::of(&column.kind).filter(|_| reader.convention.is_none()) {
                Some([Convention::DayFirst, _]) => signs.dates = reader.spelling.times.is_none(),
                Some([Convention::Hex, _]) => signs.blobs = true,
                Some(_) if !reader.spelling.has_separators() => {
                    signs.numbers = Some(match reader.dialect.delimiter {
                        _ if reader.is_json => Numbers::Quoted(b'"'),
                        b',' => Numbers::Quoted(reader.dialect.quote),
                        _ => Numbers::Bare { is_point_decimal: reader.is_point_decimal() },
                    });
                }
                _ => {}
            }
        }
        signs
    }

    /// Searches the rest of a regular file, and returns to the current position.
    pub(super) async fn are_in_file(&self, input: &mut Input) -> Result<bool, CopyError> {
        if !self.dates && self.numbers.is_none() && !self.blobs {
            return Ok(false);
        }
        let mut seam = MARGIN.to_vec();
        let test = |chunk: &[u8]| {
            seam.extend_from_slice(&chunk[..chunk.len().min(WINDOW)]);
            let is_found = self.are_in(&seam) || self.are_in(chunk);
            if chunk.len() > WINDOW {
                seam = chunk[chunk.len() - WINDOW..].to_vec();
            }
            seam.drain(..seam.len() - WINDOW);
            is_found
        };
        Ok(input.any_chunk(test).await? || self.are_in(&[&seam[..], &MARGIN].concat()))
    }

    pub(super) fn are_in(&self, text: &[u8]) -> bool {
        let has_number = match self.numbers {
            Some(Numbers::Quoted(quote)) => any(text, |it| is_quoted_comma(it, quote)),
            Some(Numbers::Bare { is_point_decimal: true }) => any(text, |it| is_group(it, b',')),
            Some(Numbers::Bare { .. }) => any(text, |it| is_group(it, b',') | is_group(it, b'.')),
            None => false,
        };
        has_number
            || (self.dates && any(text, is_date))
            || (self.blobs && any(text, |it| (it[0] == b'\\') & (it[1] == b'x')))
    }
}

fn any(text: &[u8], test: impl Fn(&Window) -> bool) -> bool {
    let windows = text.windows(WINDOW).map(|it| it.try_into().expect("a window has its length"));
    windows.fold(0, |found, window| found | u8::from(test(window))) != 0
}

fn digit(byte: u8) -> bool {
    byte.wrapping_sub(b'0') < 10
}

/// Matches `3/4/1990` and `3/04/1990` with any separator, and `04\/1990` from JSON.
fn is_date(it: &Window) -> bool {
    let is_separator = (it[1].wrapping_sub(b'-') < 3) & digit(it[0]) & digit(it[2]);
    let is_short = (it[3] == it[1]) & digit(it[4]);
    let is_long = (it[4] == it[1]) & digit(it[8]);
    let is_escaped = (it[3] == b'\\') & (it[4] == b'/') & digit(it[8]);
    ((is_separator & (is_short | is_long)) | is_escaped)
        & digit(it[5])
        & digit(it[6])
        & digit(it[7])
}

/// Matches `1,5"`, `1,50"` and `1,500"`.
fn is_quoted_comma(it: &Window, quote: u8) -> bool {
    let is_end =
        (it[3] == quote) | (digit(it[3]) & ((it[4] == quote) | (digit(it[4]) & (it[5] == quote))));
    digit(it[0]) & (it[1] == b',') & digit(it[2]) & is_end
}

/// Matches `1.234`, but neither `0.234` nor the seconds in `:01.234`.
fn is_group(it: &Window, separator: u8) -> bool {
    let is_start = (it[0] != b':') & digit(it[2]) & ((it[2] != b'0') | digit(it[1]));
    is_start & (it[3] == separator) & digit(it[4]) & digit(it[5]) & digit(it[6]) & !digit(it[7])
}
